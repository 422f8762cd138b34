//! Restores the heads, cached events, ages and gaps that an earlier run has stored, and lists the
//! heads to store for a later run.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation. A node's *head*
//! in a series is the last sequence number that it has delivered or skipped. A *mark* is a
//! stored head, and a *gap* is a range of events that the node has given up as lost.

use std::sync::Arc;
use std::time::Duration;

use super::UserEvents;
use super::origin::pending_acks::GENERATIONS_MAX;
use super::series::{SEQUENCE_MAX, Series};
use crate::member::{Delivery, EventRange, EventRef, UserEvent};
use crate::protocol::context::Context;
use crate::protocol::interface::saved::EventMark;

impl UserEvents {
    /// Restores the heads and the cache of an earlier run.
    pub fn on_restore_events(
        &mut self,
        cx: &mut Context,
        events: &[Arc<UserEvent>],
        marks: &[EventMark],
    ) {
        // A member that has run before must fetch what it has missed. Only a new one skips the events before its join.
        self.has_joined = true;
        for EventMark { upto } in marks {
            // Release 0.3.0 stored a mark with sequence number 0 for each origin that a new member knew. It is no
            // head. It says that the origin's later generations began after this member joined, so the member must
            // not skip their events as older than itself.
            if upto.sequence == 0 && upto.delivery == Delivery::AtLeastOnce {
                let owed_after = &mut self.first_starts.owed_after;
                owed_after.entry(upto.origin).or_insert(upto.generation);
                continue;
            }
            self.restore_head(cx, upto);
        }

        for event in events
            .iter()
            .filter(|event| event.delivery == Delivery::AtLeastOnce)
        {
            self.restore_head(cx, &event.event_ref());
            self.cache.insert(event, cx.now);
            self.retain_origin(cx, &event.origin);
        }
        self.trim_cache(cx);
    }

    /// Moves a head to `event`. If it is a local event, all members must acknowledge it again.
    pub(super) fn restore_head(&mut self, cx: &mut Context, event: &EventRef) {
        self.start_after(cx, event);

        // Only the highest few generations are retried. An earlier run whose clock was ahead may
        // have a higher generation than this run, and peers reject its events. Such a generation is
        // tracked only if there is room, so that it displaces none that peers accept.
        let has_room = event.generation <= cx.local.generation
            || self.pending_acks.generations().count() < GENERATIONS_MAX;
        if event.origin == cx.local.hash && event.delivery == Delivery::AtLeastOnce && has_room {
            self.pending_acks.restore(event.generation, event.sequence);
            // This makes `review_owed` schedule the retries.
            self.acks_revision += 1;
        }
    }

    /// Restores how old the events of earlier runs are. Call this after restoring the heads: later events get no age.
    pub fn restore_ages(&mut self, cx: &Context, ages: &[(EventRef, Duration)]) {
        for (event, age) in ages {
            if event.delivery == Delivery::AtLeastOnce && self.sequencer.has(event) {
                self.sequencer.note_age(event, *age, cx.now);
            }
        }
    }

    /// Records that the caller has a store, and restores the gaps of earlier runs. From now on, the write window limits
    /// the events that wait for the disk, and peers can fetch events that have left the cache.
    pub fn attach_store(&mut self, gaps: &[EventRange]) {
        self.write_window.get_or_insert_default();
        for gap in gaps {
            self.gaps
                .insert_local(Series::of(&gap.last_event()).span(gap.first, gap.last));
        }
    }

    /// Moves a head to `event` without reporting a gap: the node has those events, or they
    /// precede its first start.
    pub(super) fn start_after(&mut self, cx: &mut Context, event: &EventRef) {
        let series = Series::of(event);
        let sequence = event.sequence.min(SEQUENCE_MAX);
        if event.delivery == Delivery::AtMostOnce {
            self.at_most_once.start_after(series, sequence);
        } else if let Some(skipped) = self.sequencer.skip_to(series, sequence, cx.now) {
            self.deliver(cx, skipped.released);
        }
    }

    /// The mark of every known series, to be restored in a later run.
    pub fn event_marks(&self) -> impl Iterator<Item = EventMark> {
        let marks = self.sequencer.marks().chain(self.at_most_once.marks());
        marks.map(|upto| EventMark { upto })
    }
}
