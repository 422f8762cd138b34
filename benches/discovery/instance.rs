//! Generates service instances as a scheduler would register them, each with a UUID and a commit
//! hash that do not compress.

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rumord::member::{Health, ServiceInstance};
use serde_json::json;

pub const INSTANCES_PER_SERVICE: usize = 10;
/// The number of hexadecimal digits in each group of a UUID.
const UUID_GROUP_DIGITS: [usize; 5] = [8, 4, 4, 4, 12];
const COMMIT_HASH_DIGITS: usize = 40;

#[derive(Clone)]
pub struct Instance {
    /// The index of the agent that registers it.
    pub owner: usize,
    /// The number in the name of its service.
    pub service: usize,
    pub id: String,
    port: u16,
    /// `None` for an instance without tags and metadata.
    commit: Option<String>,
}

impl Instance {
    pub fn new(owner: usize, service: usize, rng: &mut Xoshiro256PlusPlus) -> Self {
        let port = rng.random_range(20_000..32_000);
        let mut hex = |digits: usize| -> String {
            (0..digits)
                .filter_map(|_| char::from_digit(rng.random_range(0..16), 16))
                .collect()
        };
        let uuid = UUID_GROUP_DIGITS.map(&mut hex).join("-");
        let id = format!("svc{service}-{uuid}");
        Instance {
            owner,
            service,
            id,
            port,
            commit: Some(hex(COMMIT_HASH_DIGITS)),
        }
    }

    /// The instance without tags and metadata.
    pub fn bare(self) -> Self {
        Instance {
            commit: None,
            ..self
        }
    }

    /// The body of its registration.
    pub fn definition(&self) -> String {
        let instance = self.published(Health::Passing);
        let definition = json!({
            "ID": instance.id, "Name": instance.name, "Port": instance.port,
            "Meta": instance.meta, "Tags": instance.tags,
            "Check": {"TTL": "1h", "Status": "passing"},
        });
        definition.to_string()
    }

    /// The instance as its owner gossips it.
    pub fn published(&self, health: Health) -> ServiceInstance {
        let name = format!("svc{}", self.service);
        let mut instance = ServiceInstance::new(&name, self.port)
            .with_id(&self.id)
            .with_health(health, "");
        if let Some(commit) = &self.commit {
            instance = instance
                .with_tag("traefik.enable=true")
                .with_tag(format!(
                    "traefik.http.routers.{name}.rule=Host(`{name}.example.com`)"
                ))
                .with_meta("commit", commit);
        }

        // Describe the check as an agent would after the registration in `definition`.
        let check = &mut instance.checks[0];
        check.id = format!("service:{}", self.id);
        check.name = format!("Service '{name}' check");
        check.kind = "ttl".into();
        instance
    }

    /// Whether a response mentions the instance.
    pub fn is_in(&self, body: &[u8]) -> bool {
        String::from_utf8_lossy(body).contains(&self.id)
    }
}

/// The route that lists a service's healthy instances.
pub fn health_path(service: usize) -> String {
    format!("/v1/health/service/svc{service}?passing")
}
