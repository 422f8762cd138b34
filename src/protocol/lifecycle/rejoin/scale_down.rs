//! Removes the members of a cluster that is scaled down.
//!
//! A pod cannot tell a rollout from its removal, so it always announces a restart. If it does not
//! return, it is dead for a while and then counts as having left. A node that restarts meanwhile saves
//! such members among those that have left.

use std::time::Duration;

use super::history::History;
use crate::member::NameHash;
use crate::protocol::context::Context;

/// The time for which a member that has not returned is listed as dead. It is chosen so that the member counts as
/// having left within ten minutes of its announcement.
const DEAD_FOR: Duration = Duration::from_secs(480);

/// Decides which dead members were removed by a scale-down.
#[derive(Clone, Debug, Default)]
pub struct ScaleDowns {
    are_expected: bool,
}

impl ScaleDowns {
    /// Makes members that never return from an announced restart count as having left.
    pub fn expect(&mut self) {
        self.are_expected = true;
    }

    /// Whether the restart that `member` has announced may be its removal.
    pub(super) fn may_include(&self, cx: &Context, member: NameHash) -> bool {
        self.are_expected && cx.has_announced_restart(member)
    }

    /// The dead members that now count as having left.
    pub(super) fn departed(&self, cx: &Context, history: &History) -> Vec<NameHash> {
        let is_long_dead = |member| {
            let entry = cx.table.get(member);
            entry.is_some_and(|entry| cx.now.since(entry.since) >= DEAD_FOR)
        };

        let dead = cx.table.dead().iter().copied();

        // A member that the previous run already saved as having left need not wait again.
        dead.filter(|&member| self.may_include(cx, member))
            .filter(|&member| is_long_dead(member) || history.has_left_earlier(member))
            .collect()
    }
}
