//! Gauges of the lock group. They stay at zero on agents that are not voters.

use metrics::{describe_gauge, gauge};

#[derive(Clone, Copy, Default)]
pub(crate) struct LockGauges {
    pub(crate) is_voter: bool,
    pub(crate) is_leader: bool,
    pub(crate) has_quorum: bool,
    pub(crate) held: usize,
    pub(crate) lacks_group: bool,
}

impl LockGauges {
    /// Sets the gauges in the current recorder.
    pub(crate) fn record(self) {
        for (name, value, help) in [
            (
                "rumord_lock_voter",
                usize::from(self.is_voter),
                "1 if this agent is a voter of the lock group.",
            ),
            (
                "rumord_lock_leader",
                usize::from(self.is_leader),
                "1 if this voter leads the lock group.",
            ),
            (
                "rumord_lock_quorum",
                usize::from(self.has_quorum),
                "1 if this voter works and reaches a leader that has a majority.",
            ),
            (
                "rumord_lock_group_missing",
                usize::from(self.lacks_group),
                "1 if this agent runs with --voter and no live member belongs to a lock group.",
            ),
            (
                "rumord_locks_held",
                self.held,
                "Locks held in the cluster, as known to this voter.",
            ),
        ] {
            describe_gauge!(name, help);
            gauge!(name).set(value as f64);
        }
    }
}
