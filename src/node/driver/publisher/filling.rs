//! Keeps a node from trusting its first table before it has the members' metadata.
//!
//! A join reply only announces the largest metadata. Without it, the node would find no services and
//! claim every key.

use std::time::Duration;

use crate::node::snapshot::MemberView;
use crate::protocol::NodeState;
use crate::time::Instant;

/// Maximum wait while the node is not isolated. It allows for several failed fetches, and for noticing
/// isolation.
const PATIENCE: Duration = Duration::from_secs(30);

/// The progress of the table that makes a node ready.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Filling {
    NoTable,
    Until(Instant),
    Done,
}

impl Filling {
    /// Ends a wait that has timed out. Returns whether it did.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        let has_expired = matches!(*self, Filling::Until(end) if end <= now);
        if has_expired {
            *self = Filling::Done;
        }
        has_expired
    }

    /// Advances to a snapshot with `members`. Returns whether the node waits for metadata, or is
    /// leaving without having had a whole table.
    pub(super) fn advance(
        &mut self,
        state: &NodeState,
        members: &[MemberView],
        now: Instant,
    ) -> bool {
        let is_missing = || {
            members
                .iter()
                .any(|it| it.is_present() && it.metadata.is_none())
        };
        *self = match *self {
            _ if state.leaving => return *self != Filling::Done,
            _ if !state.ready || state.returning => Filling::NoTable,
            Filling::NoTable if is_missing() => Filling::Until(now + PATIENCE),
            Filling::Until(_) if is_missing() && state.isolated => Filling::Until(now + PATIENCE),
            Filling::Until(end) if is_missing() => Filling::Until(end),
            _ => Filling::Done,
        };
        matches!(self, Filling::Until(_))
    }
}
