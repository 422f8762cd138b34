//! Keeps events from before a member's first start away from it.
//!
//! A joiner starts after the heads of its seed, but those are incomplete if the seed is itself new
//! or behind, and a node that others contact gets none. An event that is not broadcast live is
//! therefore skipped if its timestamp precedes the first start. Wherever the clocks are in doubt, it
//! is delivered.

use std::time::Duration;

use super::UserEvents;
use super::series::Series;
use crate::member::{EventRef, UserEvent};
use crate::protocol::context::Context;
use crate::protocol::stats::EventCount;
use crate::time::Instant;

/// Clock samples have a resolution of one second, so a smaller lag is noise.
const LAG_MIN: Duration = Duration::from_secs(2);

/// The time at which this member came into existence.
#[derive(Clone, Copy, Debug)]
pub struct FirstStart {
    unix_ms: u64,
    /// The member's age at `noted`.
    age: Duration,
    noted: Instant,
    /// The most by which a member's clock was seen to be behind the local one.
    lag: Duration,
}

impl FirstStart {
    fn age(&self, now: Instant) -> Duration {
        self.age.saturating_add(now.since(self.noted))
    }

    /// Whether a timestamp precedes the first start. One that is too old for its event to be
    /// retained comes from a wrong clock.
    fn follows(&self, cx: &Context, unix_ms: u64) -> bool {
        let before = Duration::from_millis(self.unix_ms.saturating_sub(unix_ms));
        let apparent_age = before.saturating_add(self.age(cx.now));
        before > self.lag && apparent_age <= 2 * cx.config.event_retention
    }
}

impl UserEvents {
    /// Sets the first start, which was `age` ago.
    pub fn set_first_start(&mut self, cx: &Context, unix_ms: u64, age: Duration) {
        self.first_start = Some(FirstStart {
            unix_ms,
            age,
            noted: cx.now,
            lag: Duration::ZERO,
        });
    }

    /// Records that a member's clock is `ahead` of the local one by this many seconds.
    pub fn note_clock(&mut self, ahead: i32) {
        let lag = Duration::from_secs(ahead.min(0).unsigned_abs().into());
        if let Some(start) = self.first_start.as_mut().filter(|_| lag >= LAG_MIN) {
            start.lag = start.lag.max(lag + Duration::from_secs(1));
        }
    }

    /// Skips `event` and all earlier ones of its origin if it precedes the first start. Returns
    /// whether it did.
    pub(super) fn skip_if_before_start(&mut self, cx: &mut Context, event: &UserEvent) -> bool {
        let reference = event.event_ref();
        let is_earlier = |start: FirstStart| start.follows(cx, event.unix_ms);
        if !self.first_start.is_some_and(is_earlier)
            || self.sequencer.has(&reference)
            || self.cache.has_origin(reference.origin)
        {
            return false;
        }
        while let Some((series, known)) = self.sequencer.first_incomplete(reference.origin)
            && series < Series::of(&reference)
        {
            self.start_after(cx, &series.event(known));
        }
        self.start_after(cx, &reference);
        cx.stats.events.add(EventCount::Old, 1);
        self.answer_ack_requests(cx);
        true
    }

    /// Whether the unobtainable events up to `last` evidently precede the first start, and so are no
    /// loss: a later generation was skipped already, or they can only have expired by age.
    pub(super) fn was_never_owed(&self, cx: &Context, last: &EventRef) -> bool {
        let (series, retention) = (Series::of(last), cx.config.event_retention);
        let is_young = |start: FirstStart| start.age(cx.now) < retention;
        let expiry = series.generation.0.saturating_add(retention.as_secs());
        let has_expired = !self.has_start && Some(expiry) < cx.wall.seconds(cx.now);
        self.first_start.is_some_and(is_young)
            && self.sequencer.head(series) == 0
            && !self.cache.has_origin(series.origin)
            && !self.gaps.has_local(series.origin)
            && (has_expired || self.sequencer.started_after(series).next().is_some())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::receive::Freshness;
    use super::super::tests::{event, receiver};
    use super::*;
    use crate::member::WireRange;
    use crate::protocol::context::testing::member;

    const START_MS: u64 = 1_800_000_000_000;

    /// Whether an event from `before` seconds before the first start is delivered.
    fn is_delivered(before: u64, ahead: i32, freshness: Freshness) -> bool {
        let (mut state, mut cx) = receiver(WireRange::CURRENT);
        state.set_first_start(&cx, START_MS, Duration::ZERO);
        state.note_clock(ahead);
        let mut event = event(9, 1);
        Arc::make_mut(&mut event).unix_ms = START_MS - 1000 * before;
        state.accept(&mut cx, &event, member(1), freshness);
        assert!(state.has(&event.event_ref()));
        !cx.take_events().is_empty()
    }

    #[test]
    fn an_earlier_event_is_skipped_unless_the_clocks_are_in_doubt() {
        assert!(is_delivered(0, 0, Freshness::Unknown));
        assert!(!is_delivered(1, -1, Freshness::Unknown));
        assert!(is_delivered(1, 0, Freshness::Live));
        assert!(is_delivered(60, -60, Freshness::Unknown));
        assert!(!is_delivered(62, -60, Freshness::Unknown));
        assert!(is_delivered(START_MS / 1000, 0, Freshness::Unknown));
    }
}
