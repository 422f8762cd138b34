//! The grace periods of members that have announced a restart, by the local clock.
//!
//! During its grace period, a member may be silent without being suspected. The period is local state, which
//! affects neither merges nor the table's fingerprint. It belongs to one process, so the next generation ends it.

use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::context::{Context, ProcessKey};
use crate::time::Instant;

/// The longest grace period of an announced restart.
const RESTART_GRACE_MAX: Duration = Duration::from_secs(60);

impl Context {
    /// The time for which a member may be silent after it has announced a restart.
    pub fn restart_grace(&self) -> Duration {
        (2 * self.config.pause_tolerance).min(RESTART_GRACE_MAX)
    }

    /// Starts the grace period of `member`. Each process gets one, so replays cannot extend it.
    pub fn begin_restart_grace(&mut self, member: NameHash) {
        if let (Some(process), None) = (self.process_of(member), self.grace_end(member)) {
            let ends_at = self.now + self.restart_grace();
            self.restarts.insert(member, (process, ends_at));
        }
    }

    /// Records that `process` announced its restart to an earlier run of this node, and has
    /// this much of its grace period `left`.
    pub fn restore_restart(&mut self, member: NameHash, process: ProcessKey, left: Duration) {
        let ends_at = self.now + left.min(self.restart_grace());
        self.restarts.insert(member, (process, ends_at));
    }

    /// The rest of the grace period of `member`, if it is restarting.
    pub fn restart_grace_left(&self, member: NameHash) -> Option<Duration> {
        let end = self.grace_end(member)?;
        self.is_restarting(member).then(|| end.since(self.now))
    }

    /// Whether `member` has announced a restart, and has not returned from it.
    pub fn has_announced_restart(&self, member: NameHash) -> bool {
        self.is_restarting(member) || self.is_restart_overdue(member)
    }

    /// Whether the grace period of `member` has ended, and it has neither returned as a new process nor answered a
    /// request sent since. Such an answer would show that the old process is still running.
    pub fn is_restart_overdue(&self, member: NameHash) -> bool {
        self.grace_end(member)
            .is_some_and(|end| self.now >= end && self.answered_at(member) < Some(end))
    }

    /// Whether `member` is active and within its grace period.
    pub fn is_restarting(&self, member: NameHash) -> bool {
        self.grace_end(member).is_some_and(|end| self.now < end) && self.table.is_active(member)
    }

    /// The end of the grace period of the process that the table lists as `member`.
    fn grace_end(&self, member: NameHash) -> Option<Instant> {
        let &(process, end) = self.restarts.get(&member)?;
        (self.process_of(member) == Some(process)).then_some(end)
    }

    /// The process that the table lists as `member`.
    pub fn process_of(&self, member: NameHash) -> Option<ProcessKey> {
        Some(self.table.get(member)?.record.claim.process())
    }
}
