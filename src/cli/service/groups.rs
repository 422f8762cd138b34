//! Instances grouped by service, with the number that receive traffic.
//!
//! An agent that loses most of its cluster at once may itself be the one that is cut off. The instances on the lost
//! members count as failed, but may still be running. If a service has nothing better, discovery returns them as a
//! *last resort*.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;

use crate::cli::client::requests::Instance;
use crate::cli::display::names::natural_order;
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
    /// The number of instances that are healthy enough to receive traffic. That can include those with a warning.
    pub(in crate::cli) healthy: usize,
    /// The number of instances that discovery returns because none is healthy.
    #[serde(skip_serializing_if = "is_zero")]
    pub(in crate::cli) last_resort: usize,
    pub(in crate::cli) total: usize,
    /// The member and reason of the worst instance. Empty if all are passing.
    pub(in crate::cli) reason: String,
    /// The instances in order of [`urgency`], the most urgent first. A [`Summary`] keeps only that one.
    #[serde(skip)]
    pub(in crate::cli) instances: Vec<Instance>,
}

impl Group {
    pub(in crate::cli) const HEADING: [&str; 5] =
        ["SERVICE", "STATUS", "HEALTHY", "TOTAL", "REASON"];

    /// Groups by service name, ignoring case as discovery does. The worst service comes first.
    pub(in crate::cli) fn all(instances: impl IntoIterator<Item = Instance>) -> Vec<Self> {
        let mut summary = Summary::default();
        for instance in instances {
            summary.count(&instance).push(instance);
        }
        summary.into_groups()
    }

    fn new(name: &str) -> Self {
        Group {
            name: name.to_owned(),
            status: Status::Down,
            healthy: 0,
            last_resort: 0,
            total: 0,
            reason: String::new(),
            instances: Vec::with_capacity(1),
        }
    }

    /// Sets the status and the reason, once all instances have been counted. Returns `None` for an empty group.
    fn finish(mut self) -> Option<Self> {
        self.instances
            .sort_by_cached_key(|instance| Reverse(urgency(instance)));
        let worst = self.instances.first()?;
        self.status = match (self.healthy, worst.severity()) {
            (0, _) => Status::Down,
            (_, Health::Passing) => Status::Passing,
            _ => Status::Degraded,
        };
        if self.status != Status::Passing {
            self.reason = format!("{}: {}", worst.member, worst.reason);
        }
        Some(self)
    }

    /// The group's row in a table with the columns of `HEADING`.
    pub(in crate::cli) fn cells(&self) -> [String; 5] {
        let reason = match self.instances.first() {
            Some(worst) if !self.reason.is_empty() => {
                escape(&format!("{}: {}", worst.member, worst.brief_reason()))
            }
            _ => "-".into(),
        };
        [
            escape(&self.name),
            self.status.as_str().into(),
            self.healthy.to_string(),
            self.total.to_string(),
            reason,
        ]
    }
}

/// Groups instances as they arrive, and keeps only the worst of each service.
#[derive(Default)]
pub(super) struct Summary {
    by_name: BTreeMap<String, Group>,
}

impl Summary {
    pub(super) fn add(&mut self, instance: Instance) {
        let kept = self.count(&instance);
        // `None` is less than any `Some`, so the first instance is always kept.
        if kept.first().map(urgency) < Some(urgency(&instance)) {
            kept.clear();
            kept.push(instance);
        }
    }

    /// Counts `instance` in its group, and returns the group's list so that the caller can decide whether to keep it.
    fn count(&mut self, instance: &Instance) -> &mut Vec<Instance> {
        let group = self.by_name.entry(instance.service.to_ascii_lowercase());
        let group = group.or_insert_with(|| Group::new(&instance.service));
        group.total += 1;
        group.healthy += usize::from(instance.routable);
        group.last_resort += usize::from(instance.last_resort);
        &mut group.instances
    }

    /// The worst service comes first.
    pub(super) fn into_groups(self) -> Vec<Group> {
        let mut groups = Vec::from_iter(self.by_name.into_values().filter_map(Group::finish));
        groups.sort_by(|a, b| (a.status.cmp(&b.status)).then(natural_order(&a.name, &b.name)));
        groups
    }
}

/// Ranks an instance by how well it explains its service's state. A last resort comes first, because it gets the
/// traffic. Then the agent's `rank` decides, which rises from passing through drained and warning to failing.
fn urgency(instance: &Instance) -> (bool, u8) {
    (instance.last_resort, instance.rank)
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
    fn a_summary_keeps_one_instance_of_each_service_and_shows_the_same() {
        let instances = || {
            (0..300).map(|number| {
                let service = ["Web", "web", "db"][number % 3];
                let health = ["passing", "warning", "critical", "passing"][number % 4];
                instance(service, &number.to_string(), health, &number.to_string())
            })
        };
        let mut summary = Summary::default();
        instances().for_each(|instance| summary.add(instance));
        let kept = summary.into_groups();
        let all = Group::all(instances());

        assert!(kept.iter().all(|group| group.instances.len() == 1));
        assert_eq!(json!(kept), json!(all));
        assert!(
            kept.iter()
                .map(Group::cells)
                .eq(all.iter().map(Group::cells))
        );
        assert_eq!(kept[0].cells().join(" "), "Web degraded 150 200 n1: 6");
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
