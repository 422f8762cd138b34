//! The grace periods of members that have announced a restart, by the local clock.
//!
//! A grace period is outside the merge order and the fingerprint. It belongs to one process, so the
//! next generation ends it.

use std::time::Duration;

use super::{Context, Instance};
use crate::member::NameHash;

/// The longest grace period of an announced restart.
const RESTART_GRACE_MAX: Duration = Duration::from_secs(60);

impl Context {
    /// The time for which a member may be silent after it has announced a restart.
    pub fn restart_grace(&self) -> Duration {
        (2 * self.config.pause_tolerance).min(RESTART_GRACE_MAX)
    }

    /// Starts the grace period of `member`. Each process gets one, so replays cannot extend it.
    pub fn begin_restart_grace(&mut self, member: NameHash) {
        if let Some(entry) = self.table.get(member) {
            let instance = entry.record.standing.instance();
            if self.restarts.get(&member).is_none_or(|it| it.0 != instance) {
                let ends_at = self.now + self.restart_grace();
                self.restarts.insert(member, (instance, ends_at));
            }
        }
    }

    /// Records that the process `instance` announced its restart to an earlier run of this node.
    pub fn restore_restart(&mut self, member: NameHash, instance: Instance) {
        self.restarts.insert(member, (instance, self.now));
    }

    /// Whether `member` has neither returned nor answered since the end of its grace period.
    pub fn is_restart_overdue(&self, member: NameHash) -> bool {
        self.restarts
            .get(&member)
            .is_some_and(|&(instance, ends_at)| {
                let listed = self
                    .table
                    .get(member)
                    .map(|it| it.record.standing.instance());
                listed == Some(instance)
                    && self.now >= ends_at
                    && self.answered_at(member).is_none_or(|at| at < ends_at)
            })
    }

    /// Whether `member` is active and within its grace period.
    pub fn is_restarting(&self, member: NameHash) -> bool {
        let Some(&(instance, ends_at)) = self.restarts.get(&member) else {
            return false;
        };
        let standing = self.table.get(member).map(|entry| entry.record.standing);
        self.now < ends_at
            && standing.is_some_and(|it| it.instance() == instance && it.status.is_active())
    }
}
