//! The workload of the busy cluster, which is drawn from a fixed seed and so is the same for every program.
//!
//! A *watcher* is a client that follows one service with blocking queries.

use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;
use support::flags::Flags;

use crate::instance::{INSTANCES_PER_SERVICE, Instance};

/// The workload parameters of one table of results.
pub struct Setup {
    pub name: &'static str,
    /// The number of Consul's agents that are servers.
    servers: usize,
    /// Blocking queries per agent.
    watches: usize,
    /// Instances per agent.
    instances: usize,
    /// Whether the instances have no tags and no metadata.
    is_bare: bool,
    /// Changes per second.
    rate: u32,
}

const LARGE_HOSTS: Setup = Setup {
    name: "large",
    servers: 1,
    watches: 1,
    instances: 50,
    is_bare: false,
    rate: 10,
};

pub const SETUPS: [Setup; 3] = [
    LARGE_HOSTS,
    Setup {
        name: "watched",
        servers: 3,
        watches: 20,
        ..LARGE_HOSTS
    },
    Setup {
        name: "small",
        servers: 1,
        watches: 0,
        instances: 1,
        is_bare: true,
        rate: 5,
    },
];

/// The replacement of an instance by a new one of the same service, on the same agent.
pub struct Deployment {
    pub old: Instance,
    pub new: Instance,
}

/// The cluster, its instances and the changes to them.
pub struct Plan {
    pub agents: usize,
    /// The number of Consul's agents that are servers.
    pub servers: usize,
    pub instances: Vec<Instance>,
    /// The service that each watcher follows. The agents get the watchers in turn.
    pub watched: Vec<usize>,
    /// The instances whose checks fail, one per `interval`.
    pub failures: Vec<Instance>,
    /// The replacements, also one per `interval`.
    pub deployments: Vec<Deployment>,
    pub interval: Duration,
}

impl Plan {
    pub fn new(flags: &Flags, setup: &Setup) -> Self {
        let Setup {
            servers, watches, ..
        } = *setup;
        let agents: usize = flags.number("--busy-agents", 100).max(2);
        let per_agent: usize = flags.number("--busy-instances", setup.instances).max(1);
        let rate: u32 = flags.number("--busy-rate", setup.rate).max(1);
        let seconds: usize = flags.number("--busy-seconds", 15).max(1);
        let services = (agents * per_agent).div_ceil(INSTANCES_PER_SERVICE);

        let create = |owner, service, rng: &mut _| {
            let instance = Instance::new(owner, service, rng);
            if setup.is_bare {
                instance.bare()
            } else {
                instance
            }
        };
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
        let instances: Vec<_> = (0..agents * per_agent)
            .map(|number| create(number / per_agent, number % services, &mut rng))
            .collect();

        let mut sample = || {
            let mut sample = instances.clone();
            sample.shuffle(&mut rng);
            sample.truncate(rate as usize * seconds);
            sample
        };
        let failures = sample();
        let replaced = sample();
        let deploy = |old: Instance| {
            let new = create(old.owner, old.service, &mut rng);
            Deployment { old, new }
        };

        // Each agent watches a range of consecutive services.
        let watched_service = |watcher: usize| {
            let agent = watcher % agents;
            let nth_of_agent = watcher / agents;
            (agent * watches + nth_of_agent) % services
        };

        Plan {
            agents,
            servers: servers.min(agents),
            instances,
            watched: (0..agents * watches).map(watched_service).collect(),
            failures,
            deployments: replaced.into_iter().map(deploy).collect(),
            interval: Duration::from_secs(1) / rate,
        }
    }

    /// How often the failures change a watcher's result.
    pub fn watched_changes(&self) -> usize {
        let watchers = |failed: &Instance| {
            self.watched
                .iter()
                .filter(|&&service| service == failed.service)
                .count()
        };
        self.failures.iter().map(watchers).sum()
    }
}
