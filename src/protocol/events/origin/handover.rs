//! Finds the local events that could be lost if this node stopped now.
//!
//! Any single member that has stored an event may be stopping too. An event therefore counts as handed
//! over only once every active member that is owed it has stored it. If it is owed only to absent
//! members, one of those must have stored it.
//!
//! A member is *owed* the events that were published after it joined. A *series* is the events that this
//! node sent in one generation. The *awaited* members are those that an earlier run of this node knew and that may
//! still be running, although the table does not list them. A *required* member must itself have stored the events
//! that it is owed. The caller chooses those, and they are normally the active members.
//!
//! A member that returns only after this node has stopped waiting fetches the events from the others. The progress
//! of the handover is saved every few seconds, so after a crash the count of remaining events may include those of
//! the last 5 s although they were handed over.

use crate::member::{EventRef, Generation, NameHash, NodeName, Status};
use crate::protocol::context::Context;
use crate::protocol::events::UserEvents;
use crate::protocol::events::series::{SEQUENCE_MAX, Series};
use crate::wire::EventSpan;

/// The events of a series that one member has stored: those after `after`, up to `upto`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct StoredRange {
    after: u64,
    upto: u64,
}

/// The members that have not left, and the `awaited` ones.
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
        self.unpublished = count;
    }

    /// Restores the result of [`Self::last_handed_over`] in an earlier run.
    pub fn restore_handover(&mut self, cx: &Context, upto: EventRef) {
        let is_of_earlier_run =
            upto.origin == cx.local.hash && upto.generation < cx.local.generation;
        self.handed_over = is_of_earlier_run.then_some(upto);
    }

    /// The number of local events that a `required` member lacks, or that no member has.
    pub fn count_not_handed_over(
        &self,
        cx: &Context,
        awaited: &[NodeName],
        required: &dyn Fn(NameHash) -> bool,
    ) -> usize {
        let members = recipients(cx, awaited);
        // Without other members, nobody is owed anything.
        if members.is_empty() {
            return 0;
        }
        let remaining = self.remaining(cx, &members, required);
        remaining.count().saturating_add(self.unpublished)
    }

    /// The local event up to which nothing remains to be handed over. Its sequence number is 0 if the first event of
    /// a series remains.
    pub fn last_handed_over(&self, cx: &Context, awaited: &[NodeName]) -> Option<EventRef> {
        let (generation, head) = self.pending_acks.newest()?;
        let members = recipients(cx, awaited);
        let is_active = |member| cx.table.is_active(member);
        let event = match self.remaining(cx, &members, &is_active).next() {
            Some(first) => Series::of(&first).event(first.sequence - 1),
            None => Series::new(cx.local.hash, generation).event(head),
        };
        Some(event)
    }

    /// The retained local events that remain to be handed over to `members`, oldest first.
    fn remaining(
        &self,
        cx: &Context,
        members: &[NameHash],
        required: &dyn Fn(NameHash) -> bool,
    ) -> impl Iterator<Item = EventRef> {
        let generations = self.pending_acks.generations();
        generations
            .flat_map(move |generation| self.uncovered(cx, generation, members, required))
            .flat_map(|span| self.cache.span(&span))
            .map(|event| event.event_ref())
            .filter(|&event| self.handed_over.is_none_or(|last| event > last))
    }

    /// The spans of `generation` that no member has stored, or that a `required` member lacks.
    ///
    /// A member acknowledges the events from before it joined without having them. Its ack therefore
    /// proves only that it has stored the range from its join to that ack.
    ///
    /// For example, A has stored events 1 to 3, and B joined after event 5 and has acknowledged 8. If neither is
    /// required, the spans are 4 to 5 and everything from 9 on. If A is required, everything from 4 on remains.
    fn uncovered(
        &self,
        cx: &Context,
        generation: Generation,
        members: &[NameHash],
        required: &dyn Fn(NameHash) -> bool,
    ) -> Vec<EventSpan> {
        let series = Series::new(cx.local.hash, generation);
        let mut ranges = Vec::new();
        // Some required member lacks the events after `end`.
        let mut end = SEQUENCE_MAX;
        for &member in members {
            // The last event from before this node met the member. If that is unknown, all events count as owed.
            let after = self.last_before_meeting(series, member).unwrap_or(0);
            let acked = self.pending_acks.last_ack(generation, member);
            // `after` only says when this node met the member, which may have joined earlier and so
            // be owed earlier events. Its range therefore starts no later than its ack.
            ranges.push(StoredRange {
                after: after.min(acked),
                upto: acked,
            });
            if required(member) {
                end = end.min(after.max(acked));
            }
        }

        // The events after `end` remain to be handed over, whoever else has stored them.
        for range in &mut ranges {
            range.after = range.after.min(end);
            range.upto = range.upto.min(end);
        }
        // This empty range makes the loop below emit the span after the last real one.
        ranges.push(StoredRange {
            after: SEQUENCE_MAX,
            upto: SEQUENCE_MAX,
        });
        ranges.sort_unstable();

        // No member is owed the events before the first range.
        let mut covered = ranges[0].after;
        let mut spans = Vec::new();
        for StoredRange { after, upto } in ranges {
            if covered < after {
                spans.push(series.span(covered + 1, after));
            }
            covered = covered.max(upto);
        }
        spans
    }

    /// Whether local events await their first broadcast.
    pub fn is_broadcasting(&self) -> bool {
        let (events, _bytes) = self.broadcasts.backlog();
        events > 0
    }

    /// Ends the backoff of all retries.
    pub fn hurry_retries(&mut self, cx: &Context) {
        self.pending_acks.hurry(cx.now + cx.config.event_patience);
    }
}
