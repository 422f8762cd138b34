//! Keeps a host that returns after a long absence from giving its old events to the members that have joined since.
//!
//! After a reboot, only the wall clock tells the ages of the stored events, and it may be wrong. A host therefore
//! states those ages only to a *stranger*: a member that was missing from its last table. That alone proves nothing
//! either, because a partition can hide a member. A stranger skips an event that these ages place before its first
//! start. If it has rebooted too, it takes that start from its own wall clock.
//!
//! The ages hold only for their recipient, which neither keeps them nor passes them on. It also ignores those of a
//! member that it has saved itself, because a member that has left is missing from the tables although it is not
//! new.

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

/// Added to the sequence number of a wall-clock age on the wire. No event has such a number.
const WALL_CLOCK: u64 = SEQUENCE_MAX + 1;

impl FirstStarts {
    fn is_stranger(&self, member: NameHash) -> bool {
        self.peers.get(&member).is_none_or(|peer| !peer.was_saved)
    }

    /// The wall-clock ages of `span` that `member` may use, in their wire form.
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

    /// The wall-clock ages in a message from `sender`, if this node may use them.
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
    /// Restores the wall-clock ages. The heads must have been restored.
    pub fn restore_wall_clock_ages(&mut self, cx: &Context, stored: &StoredAges) {
        self.first_starts.local_by_wall_clock = stored
            .wall_clock_member
            .map(|age| Moment::before(cx.now, age));

        // This node's own events may have expired here, and would then reach a new member as a gap.
        let own = self
            .sequencer
            .marks()
            .filter(|head| head.origin == cx.local.hash);
        let own = own.filter_map(|head| Some((head, stored.wall_clock_downtime?)));

        for (event, age) in stored.wall_clock_events.iter().copied().chain(own) {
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
