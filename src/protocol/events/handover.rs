//! Finds the local events that would be lost if this node stopped now.

use super::UserEvents;
use super::series::{SEQUENCE_MAX, Series};
use crate::member::{EventRef, Generation, NameHash, NodeName, Status};
use crate::protocol::context::Context;
use crate::wire::EventSpan;

/// The members that have not left, and those that are `awaited` after a restart.
fn recipients(cx: &Context, awaited: &[NodeName]) -> Vec<NameHash> {
    let listed = cx.table.iter().filter(|&(member, entry)| {
        member != cx.local.hash && entry.is_shown() && entry.shown_status() != Status::Left
    });
    let members = listed.map(|(member, _)| member);
    members.chain(awaited.iter().map(NodeName::hash)).collect()
}

impl UserEvents {
    /// Sets the number of local events that the caller's store has yet to publish.
    pub fn expect_events(&mut self, count: usize) {
        self.expected = count;
    }

    /// Restores the result of [`Self::last_handed_over`] in an earlier run.
    pub fn restore_handover(&mut self, cx: &Context, upto: EventRef) {
        self.handed_over = Some(upto)
            .filter(|it| it.origin == cx.local.hash && it.generation < cx.local.generation);
    }

    /// The number of local events that are owed to a member, and that none has stored.
    pub fn count_not_handed_over(&self, cx: &Context, awaited: &[NodeName]) -> usize {
        let members = recipients(cx, awaited);
        if members.is_empty() {
            return 0;
        }
        self.unstored(cx, &members)
            .count()
            .saturating_add(self.expected)
    }

    /// The local event up to which nothing remains to be handed over.
    pub fn last_handed_over(&self, cx: &Context, awaited: &[NodeName]) -> Option<EventRef> {
        let (generation, head) = self.pending_acks.newest()?;
        Some(match self.unstored(cx, &recipients(cx, awaited)).next() {
            Some(first) => Series::of(&first).event(first.sequence - 1),
            None => Series::new(cx.local.hash, generation).event(head),
        })
    }

    /// The retained local events that one of `members` is owed and none has, oldest first.
    fn unstored(&self, cx: &Context, members: &[NameHash]) -> impl Iterator<Item = EventRef> {
        let generations = self.pending_acks.generations();
        generations
            .flat_map(|generation| self.uncovered(cx, generation, members))
            .flat_map(|span| self.cache.span(&span))
            .map(|event| event.event_ref())
            .filter(|&event| Some(event) > self.handed_over)
    }

    /// A member acknowledges the events from before it joined without having them, so each one
    /// vouches only for a range. Returns the spans between and after those ranges.
    fn uncovered(
        &self,
        cx: &Context,
        generation: Generation,
        members: &[NameHash],
    ) -> Vec<EventSpan> {
        let series = Series::new(cx.local.hash, generation);
        let range_of = |&member: &NameHash| {
            let after = self.last_before_meeting(series, member).unwrap_or(0);
            let acked = self.pending_acks.last_ack(generation, member);
            // Until it answers, a member may be older than this node knows.
            (after.min(acked), acked)
        };
        let mut ranges: Vec<_> = members.iter().map(range_of).collect();
        ranges.push((SEQUENCE_MAX, SEQUENCE_MAX));
        ranges.sort_unstable();
        let (mut covered, mut spans) = (ranges[0].0, Vec::new());
        for (after, upto) in ranges {
            if covered < after {
                spans.push(series.span(covered + 1, after));
            }
            covered = covered.max(upto);
        }
        spans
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
