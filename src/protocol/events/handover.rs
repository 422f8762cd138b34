//! Finds the local events that would be lost if this node stopped now.

use super::UserEvents;
use super::series::{SEQUENCE_MAX, Series};
use crate::member::{Generation, NameHash, NodeName, Status};
use crate::protocol::context::Context;

impl UserEvents {
    /// Sets the number of local events that the caller's store has yet to publish.
    pub fn expect_events(&mut self, count: usize) {
        self.expected = count;
    }

    /// The number of retained local events that are owed to a member, and that none has stored.
    /// Members that have left do not count, and those that are `awaited` after a restart do.
    pub fn count_not_handed_over(&self, cx: &Context, awaited: &[NodeName]) -> usize {
        let listed = cx.table.iter().filter(|&(member, entry)| {
            member != cx.local.hash && entry.is_shown() && entry.shown_status() != Status::Left
        });
        let members = listed.map(|(member, _)| member);
        let members: Vec<_> = members.chain(awaited.iter().map(NodeName::hash)).collect();
        if members.is_empty() {
            return 0;
        }
        let generations = self.pending_acks.generations();
        let counts = generations.map(|generation| self.count_unstored(cx, generation, &members));
        counts.fold(self.expected, usize::saturating_add)
    }

    /// A member acknowledges the events from before it joined without having them, so each one
    /// vouches only for a range.
    fn count_unstored(&self, cx: &Context, generation: Generation, members: &[NameHash]) -> usize {
        let series = Series::new(cx.local.hash, generation);
        let range_of = |&member: &NameHash| {
            let after = self.last_before_meeting(series, member).unwrap_or(0);
            let acked = self.pending_acks.last_ack(generation, member);
            // Until it answers, a member may be older than this node knows. Earlier runs have asked.
            let is_current = generation == cx.local.generation;
            (if is_current { after.min(acked) } else { after }, acked)
        };
        let mut ranges: Vec<_> = members.iter().map(range_of).collect();
        ranges.push((SEQUENCE_MAX, SEQUENCE_MAX));
        ranges.sort_unstable();
        let (mut covered, mut count) = (ranges[0].0, 0);
        for (after, upto) in ranges {
            if covered < after {
                count += self.cache.span(&series.span(covered + 1, after)).count();
            }
            covered = covered.max(after).max(upto);
        }
        count
    }

    /// Whether local events await their first broadcast.
    pub fn is_broadcasting(&self) -> bool {
        self.broadcasts.backlog().0 > 0
    }

    /// Ends the backoff of all retries.
    pub fn hurry_retries(&mut self, cx: &Context) {
        self.pending_acks.hurry(cx.now + cx.config.event_patience);
    }
}
