//! The checks of a scenario file that wait for a state of the member tables: `status` and `agreement`.
//!
//! A check names *observers*, whose tables it reads, and the members that it looks up in them.

use rumord::member::Status;
use rumord_scenario::{Check, Expected};

use super::cluster::Cluster;
use super::member_status;
use crate::engine::world::World;

/// A `status` or `agreement` check that has not held yet.
pub struct Condition<'a> {
    pub check: &'a Check,
    /// The index of the pair of observer and member that failed last. The check is evaluated after
    /// every simulated event, and starting at that pair usually ends the evaluation at once.
    cursor: usize,
}

impl<'a> Condition<'a> {
    pub fn new(check: &'a Check) -> Self {
        Condition { check, cursor: 0 }
    }

    /// Whether the check holds now for every pair of a running observer and a member.
    pub fn holds(&mut self, world: &World, cluster: &Cluster) -> bool {
        let Some(reference) = self.first_observer(cluster) else {
            return false;
        };
        let fingerprint =
            |member: usize| world.process(cluster.processes[member]).node.fingerprint();
        let needs_agreement = matches!(self.check.expected, Expected::Agreement {});
        let pairs = self.check.observers.len() * self.check.members.len();

        for _ in 0..pairs {
            let (observer, _) = self.pair();
            let table_differs = needs_agreement && fingerprint(observer) != fingerprint(reference);
            if cluster.running[observer] && (table_differs || !self.pair_holds(world, cluster)) {
                return false;
            }
            self.cursor = (self.cursor + 1) % pairs;
        }
        true
    }

    /// Explains why [`holds`](Self::holds) has just returned false.
    pub fn obstacle(&self, world: &World, cluster: &Cluster) -> String {
        let (observer, member) = self.pair();
        let names = &cluster.timeline.names;
        if self.first_observer(cluster).is_none() {
            return "no observer is running".to_owned();
        }
        if self.pair_holds(world, cluster) {
            return format!("the table of {} differs", names[observer]);
        }

        let status = world.status(cluster.processes[observer], cluster.processes[member]);
        format!(
            "{} lists {} as {}",
            names[observer],
            names[member],
            status.map_or("unknown", |status| status.as_str())
        )
    }

    /// The first observer that is running.
    fn first_observer(&self, cluster: &Cluster) -> Option<usize> {
        self.check
            .observers
            .iter()
            .copied()
            .find(|&observer| cluster.running[observer])
    }

    /// The observer and the member at the cursor.
    fn pair(&self) -> (usize, usize) {
        let Check {
            observers, members, ..
        } = self.check;
        (
            observers[self.cursor / members.len()],
            members[self.cursor % members.len()],
        )
    }

    /// Whether the observer at the cursor lists the member as the check expects.
    fn pair_holds(&self, world: &World, cluster: &Cluster) -> bool {
        let (observer, member) = self.pair();
        let table = &world.process(cluster.processes[observer]).node;
        let process = world.process(cluster.processes[member]);
        let listed = table.status_of(&process.name);
        let running = cluster.running[member];

        let expected = match self.check.expected {
            Expected::Status { .. } if self.check.running_only && !running => return true,
            Expected::Status { status } => member_status(status),
            // Agreement requires that exactly the running members are listed as active.
            _ if running => Status::Alive,
            _ => return listed.is_none_or(|status| !status.is_active()),
        };
        if expected != Status::Alive {
            // A member never accuses itself, so its view counts only if it is the sole observer.
            return listed == Some(expected)
                || (observer == member && self.check.observers.len() > 1);
        }

        // An alive record of an earlier process does not count.
        let current_instance = (process.node.state().generation, process.node_id);
        listed == Some(expected)
            && table
                .record_of(&process.name)
                .is_some_and(|record| record.claim.process() == current_instance)
    }
}
