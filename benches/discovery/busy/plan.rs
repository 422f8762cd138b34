//! The seeded workload, which is the same for every program.

use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use support::flags::Flags;

const INSTANCES_PER_SERVICE: usize = 10;

pub struct Plan {
    pub agents: usize,
    pub instances: Vec<Instance>,
    /// The service that each agent's watcher follows.
    pub watched: Vec<usize>,
    /// The instances whose checks fail, one per `interval`.
    pub failures: Vec<Instance>,
    pub interval: Duration,
}

impl Plan {
    pub fn new(flags: &Flags) -> Self {
        let agents: usize = flags.number("--busy-agents", 100).max(2);
        let per_agent: usize = flags.number("--busy-instances", 50).max(1);
        let rate: u32 = flags.number("--busy-rate", 10).max(1);
        let seconds: usize = flags.number("--busy-seconds", 15).max(1);
        let services = (agents * per_agent).div_ceil(INSTANCES_PER_SERVICE);
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
        let instances: Vec<_> = (0..agents * per_agent)
            .map(|number| Instance::new(number / per_agent, number % services, &mut rng))
            .collect();
        let mut failures = instances.clone();
        failures.shuffle(&mut rng);
        failures.truncate(rate as usize * seconds);
        Plan {
            agents,
            instances,
            watched: (0..agents).map(|agent| agent % services).collect(),
            failures,
            interval: Duration::from_secs(1) / rate,
        }
    }

    /// How often the failures change a watcher's result.
    pub fn watched_changes(&self) -> usize {
        let watchers = |failed: &Instance| {
            self.watched
                .iter()
                .filter(|&&it| it == failed.service)
                .count()
        };
        self.failures.iter().map(watchers).sum()
    }
}

#[derive(Clone)]
pub struct Instance {
    pub owner: usize,
    pub service: usize,
    pub id: String,
    /// The body of its registration.
    pub definition: String,
}

impl Instance {
    /// An instance as a scheduler would register it. Its UUID and commit hash do not compress.
    fn new(owner: usize, service: usize, rng: &mut Xoshiro256PlusPlus) -> Self {
        let port = rng.random_range(20_000..32_000);
        let mut hex = |digits: usize| -> String {
            (0..digits)
                .filter_map(|_| char::from_digit(rng.random_range(0..16), 16))
                .collect()
        };
        let name = format!("svc{service}");
        let id = format!("{name}-{}", [8, 4, 4, 4, 12].map(&mut hex).join("-"));
        let rule = format!("traefik.http.routers.{name}.rule=Host(`{name}.example.com`)");
        let definition = json!({
            "ID": id, "Name": name, "Port": port, "Meta": {"commit": hex(40)},
            "Tags": ["traefik.enable=true", rule], "Check": {"TTL": "1h", "Status": "passing"},
        });
        Instance {
            owner,
            service,
            id,
            definition: definition.to_string(),
        }
    }
}

/// The route that lists a service's healthy instances.
pub fn health_path(service: usize) -> String {
    format!("/v1/health/service/svc{service}?passing")
}
