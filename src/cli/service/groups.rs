//! Instances grouped by service, with the number that receive traffic.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;

use crate::cli::api::Instance;
use crate::cli::names::natural_order;
use crate::cli::output::escape;
use crate::member::Health;

/// The state of a whole service, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::cli) enum Status {
    /// No instance is healthy. Discovery returns at most a last resort.
    Down,
    /// Discovery returns some, but not all instances are passing.
    Degraded,
    Passing,
}

impl Status {
    pub(in crate::cli) const fn as_str(self) -> &'static str {
        match self {
            Status::Down => "down",
            Status::Degraded => "degraded",
            Status::Passing => "passing",
        }
    }
}

/// The instances of one service.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct Group {
    pub(in crate::cli) name: String,
    pub(in crate::cli) status: Status,
    /// The number of healthy instances that discovery returns.
    pub(in crate::cli) healthy: usize,
    /// The number of instances that discovery returns because none is healthy.
    #[serde(skip_serializing_if = "is_zero")]
    pub(in crate::cli) last_resort: usize,
    pub(in crate::cli) total: usize,
    /// The member and reason of the worst instance. Empty if all are passing.
    pub(in crate::cli) reason: String,
    /// The worst first, unless there is a last resort.
    #[serde(skip)]
    pub(in crate::cli) instances: Vec<Instance>,
}

impl Group {
    pub(in crate::cli) const HEADING: [&str; 5] =
        ["SERVICE", "STATUS", "HEALTHY", "TOTAL", "REASON"];

    /// Groups by service name, ignoring case as discovery does. The worst service comes first.
    pub(in crate::cli) fn all(instances: impl IntoIterator<Item = Instance>) -> Vec<Self> {
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        for instance in instances {
            let name = instance.service.to_ascii_lowercase();
            by_name.entry(name).or_default().push(instance);
        }
        let mut groups: Vec<_> = by_name.into_values().filter_map(Group::new).collect();
        groups.sort_by(|a, b| (a.status.cmp(&b.status)).then(natural_order(&a.name, &b.name)));
        groups
    }

    fn new(mut instances: Vec<Instance>) -> Option<Self> {
        let name = instances.first()?.service.to_string();
        let healthy = instances.iter().filter(|one| one.routable).count();
        let last_resort = instances.iter().filter(|one| one.last_resort).count();

        instances.sort_by_cached_key(|one| Reverse((one.last_resort, one.rank)));
        let worst = instances.first()?;
        let status = match (healthy, worst.severity()) {
            (0, _) => Status::Down,
            (_, Health::Passing) => Status::Passing,
            _ => Status::Degraded,
        };
        Some(Group {
            name,
            status,
            healthy,
            last_resort,
            total: instances.len(),
            reason: match status {
                Status::Passing => String::new(),
                _ => format!("{}: {}", worst.member, worst.reason),
            },
            instances,
        })
    }

    pub(in crate::cli) fn cells(&self) -> [String; 5] {
        [
            escape(&self.name),
            self.status.as_str().into(),
            self.healthy.to_string(),
            self.total.to_string(),
            match self.instances.first().filter(|_| !self.reason.is_empty()) {
                Some(worst) => escape(&format!("{}: {}", worst.member, worst.brief_reason())),
                None => "-".into(),
            },
        ]
    }
}

fn is_zero(count: &usize) -> bool {
    *count == 0
}

/// The names of the services with this status.
pub(in crate::cli) fn names(groups: &[Group], status: Status) -> Vec<String> {
    let selected = groups.iter().filter(|group| group.status == status);
    selected.map(|group| group.name.clone()).collect()
}

#[cfg(test)]
pub(in crate::cli) mod tests {
    use serde_json::json;

    use super::*;

    /// An instance on `n1`, which is routable unless it is critical.
    pub(in crate::cli) fn instance(
        service: &str,
        id: &str,
        health: &str,
        reason: &str,
    ) -> Instance {
        let ranks = ["passing", "drained", "warning", "critical"];
        let instance = json!({
            "service": service, "id": id, "member": "n1", "address": "::1", "port": 80,
            "weight": 1, "tags": [], "meta": {}, "health": health, "reason": reason,
            "routable": health != "critical", "checks": [], "drained": false,
            "rank": ranks.iter().position(|rank| *rank == health),
        });
        serde_json::from_value(instance).expect("an instance")
    }

    #[test]
    fn a_last_resort_explains_its_service() {
        let offered = Instance {
            last_resort: true,
            ..instance("db", "db-2", "critical", "offered")
        };
        let groups = Group::all([instance("db", "db-1", "critical", "dead"), offered]);
        assert_eq!(
            (groups[0].last_resort, &*groups[0].reason),
            (1, "n1: offered")
        );
    }

    #[test]
    fn healthy_instances_are_those_that_discovery_returns() {
        let avoided = Instance {
            routable: false,
            ..instance("WEB", "web-2", "warning", "the member is suspect")
        };
        let groups = Group::all([
            instance("api", "api", "passing", ""),
            instance("cache", "cache", "warning", "slow"),
            instance("web", "web-1", "passing", ""),
            avoided,
            instance("zk", "zk", "critical", "refused"),
        ]);
        let rows: Vec<_> = groups.iter().map(|it| it.cells().join(" ")).collect();
        assert_eq!(
            rows,
            [
                "zk down 0 1 n1: refused",
                "cache degraded 1 1 n1: slow",
                "web degraded 1 2 n1: the member is suspect",
                "api passing 1 1 -",
            ]
        );
    }
}
