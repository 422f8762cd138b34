//! Keeps a host that returns after a long absence from giving its old events to the members that have joined since.
//!
//! A member skips the events that are older than its first start, and learns their ages from the peer that sends
//! them. Ages normally come from the monotonic clock, which a reboot resets. A rebooted host has only its wall clock
//! to tell how old its stored events are. If that clock is wrong, a member could skip an event that it must deliver.
//!
//! A member therefore skips an event by the wall clock only if two independent signs show that it joined later:
//!
//! 1. The sender's wall clock places the event before the member's first start.
//! 2. The two are *strangers*: neither is in the member table that the other saved in its last run.
//!
//! A wrong clock can fake the first sign, and a partition that hid the two from each other can fake the second. An
//! event is skipped by mistake only if both happen together.
//!
//! Each side checks its own saved table. The sender's is not enough: an old member that had left the cluster for a
//! while is missing from it, but that member's own table still has the sender.
//!
//! The second sign holds only for this pair of members, so the recipient neither keeps the ages nor passes them on.

use std::time::Duration;

use super::FirstStarts;
use crate::member::{Delivery, NameHash};
use crate::protocol::context::Context;
use crate::protocol::events::UserEvents;
use crate::protocol::events::series::ages::{Ages, Moment};
use crate::protocol::events::series::{SEQUENCE_MAX, Series};
use crate::protocol::interface::saved::StoredAges;
use crate::time::Instant;
use crate::wire::{EventSpan, SeriesAges};

/// Marks an age on the wire as a wall-clock age, by being added to its sequence number. No event has such a number.
const WALL_CLOCK: u64 = SEQUENCE_MAX + 1;

impl FirstStarts {
    /// Whether `member` is missing from the table that this node saved in its last run.
    fn is_stranger(&self, member: NameHash) -> bool {
        self.peers.get(&member).is_none_or(|peer| !peer.was_saved)
    }

    /// The wall-clock ages to send to `member` for the events in `span`, or none unless it is a stranger. Each pair
    /// says that the events up to a (marked) sequence number are at least so many milliseconds old.
    pub(super) fn wall_clock_ages_for(
        &self,
        member: NameHash,
        span: &EventSpan,
        now: Instant,
    ) -> impl Iterator<Item = (u64, u64)> {
        let ages = self.wall_clock_ages.get(&Series::of_span(span));
        let ages = ages.filter(|_| self.is_stranger(member));
        let checkpoints = ages.map(|ages| ages.covering(span.first, span.last, now));
        let checkpoints = checkpoints.into_iter().flatten();
        checkpoints.map(|(upto, age_ms)| (WALL_CLOCK + upto, age_ms))
    }

    /// The wall-clock ages among those that `sender` has stated, or none unless it is a stranger.
    pub(super) fn wall_clock_ages_in(
        &self,
        stated: &SeriesAges,
        sender: NameHash,
        now: Instant,
    ) -> Ages {
        let mut ages = Ages::default();
        for &(number, age_ms) in stated.ages.iter() {
            if let Some(upto) = number.checked_sub(WALL_CLOCK)
                && self.is_stranger(sender)
            {
                ages.note(upto, Duration::from_millis(age_ms), now);
            }
        }
        ages
    }
}

impl UserEvents {
    /// Restores the wall-clock ages. Call this after restoring the *heads*, the last event that this node has of each
    /// series, because only the events up to a head get an age.
    pub fn restore_wall_clock_ages(&mut self, cx: &Context, stored: &StoredAges) {
        // `wall_clock_member` is the time since this member's first start. If this host has rebooted, it is all that
        // the member has to compare a sender's ages with.
        self.first_starts.local_by_wall_clock = stored
            .wall_clock_member
            .map(|age| Moment::before(cx.now, age));

        // This node's own events may have expired from the store, and their ages with them. A new member would still
        // learn from the head that they existed, fail to fetch them, and report them as lost. They were all published
        // before the downtime, so they are at least that old, and that age lets the new member skip them instead.
        let own_heads = self
            .sequencer
            .marks()
            .filter(|head| head.origin == cx.local.hash);
        let own_ages = own_heads.filter_map(|head| Some((head, stored.wall_clock_downtime?)));

        for (event, age) in stored.wall_clock_events.iter().copied().chain(own_ages) {
            if event.delivery == Delivery::AtLeastOnce && self.sequencer.has(&event) {
                let ages = self.first_starts.wall_clock_ages.entry(Series::of(&event));
                ages.or_default().note(event.sequence, age, cx.now);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{Generation, NodeId, Remembered};
    use crate::protocol::context::testing::{identity, member};
    use crate::protocol::events::tests::{event, receiver, series};

    fn remember(state: &mut UserEvents, cx: &Context, number: u8) {
        let saved = Remembered {
            name: identity(number).name,
            address: ([10, 0, 0, number], 7480).into(),
            node_id: NodeId(1),
            generation: Generation(1),
            silence: Duration::ZERO,
            stored: true,
        };
        state.note_remembered(cx, &[saved]);
    }

    /// Whether member 3, which is a minute old, skips an event that the rebooted member 2 offers.
    fn is_skipped(wall_clock_age: u64, holder_saved: u8, recipient_saved: u8) -> bool {
        let stored = StoredAges {
            wall_clock_events: vec![(series(9).event(1), Duration::from_secs(wall_clock_age))],
            ..StoredAges::default()
        };
        let (mut holder, mut cx) = receiver();
        remember(&mut holder, &cx, holder_saved);
        holder.on_restore_events(&mut cx, &[event(9, 1)], &[]);
        holder.restore_wall_clock_ages(&cx, &stored);
        let stated = holder.ages_for(&cx, member(3), &[series(9).span(1, 1)]);

        let (mut recipient, mut cx) = receiver();
        remember(&mut recipient, &cx, recipient_saved);
        recipient.set_first_start(&cx, Duration::from_secs(60));
        recipient.apply_ages(&mut cx, member(2), &stated);

        let passed_on = recipient.ages_for(&cx, member(4), &[series(9).span(1, 1)]);
        let mut ages = passed_on
            .series
            .iter()
            .flat_map(|series| series.ages.iter());
        assert!(ages.all(|&(_, age_ms)| age_ms == 0));
        recipient.has(&series(9).event(1))
    }

    #[test]
    fn an_event_is_skipped_only_if_the_clock_and_the_saved_members_agree() {
        const OTHER: u8 = 7;
        assert!(is_skipped(61, OTHER, OTHER));
        assert!(!is_skipped(59, OTHER, OTHER), "a partition");
        assert!(!is_skipped(1 << 30, 3, OTHER), "a wrong clock");
        assert!(
            !is_skipped(1 << 30, OTHER, 2),
            "a wrong clock, and a member that had left"
        );
    }
}
