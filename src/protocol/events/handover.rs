//! Finds the local events that would be lost if this node stopped now.

use super::UserEvents;
use super::series::{SEQUENCE_MAX, Series};
use crate::member::{Generation, NameHash, Status};
use crate::protocol::context::Context;

/// The other members that have not left, with their generations.
fn recipients(cx: &Context) -> impl Iterator<Item = (NameHash, Generation)> {
    cx.table.iter().filter_map(|(member, entry)| {
        let standing = entry.record.standing;
        let stays = entry.is_shown() && standing.status != Status::Left;
        (stays && member != cx.local.hash).then_some((member, standing.generation))
    })
}

impl UserEvents {
    /// Sets the number of local events that the caller's store has yet to publish.
    pub fn expect_events(&mut self, count: usize) {
        self.expected = count;
    }

    /// The number of retained local events that no remaining member has acknowledged. It is zero if
    /// no member remains.
    pub fn count_not_handed_over(&self, cx: &Context) -> usize {
        if recipients(cx).next().is_none() {
            return 0;
        }
        let unacknowledged = self.pending_acks.generations().map(|generation| {
            let acked = recipients(cx).map(|by| self.pending_acks.acked(generation, by));
            let first = acked.max().unwrap_or(0) + 1;
            let span = Series::new(cx.local.hash, generation).span(first, SEQUENCE_MAX);
            self.cache.span(&span).count()
        });
        unacknowledged.fold(self.expected, usize::saturating_add)
    }

    /// Whether every local event was broadcast, and acknowledged if it needs that.
    pub fn has_handed_over(&self, cx: &Context) -> bool {
        self.broadcasts.backlog().0 == 0 && self.count_not_handed_over(cx) == 0
    }

    /// Ends the backoff of all retries.
    pub fn hurry_retries(&mut self, cx: &Context) {
        self.pending_acks.hurry(cx.now + cx.config.event_patience);
    }
}
