//! Keeps events from before a member's first start away from it.
//!
//! A joiner starts after the heads of its seed, but those are incomplete if the seed is itself new
//! or behind, and a node that others contact gets none. When the node first meets an origin, an event
//! that is not broadcast live is therefore skipped if its timestamp precedes the first start.
//!
//! Clocks can be wrong, so the node first asks an alive origin for its clock and allows for the
//! offset. Timestamps decide nothing once the node knows the origin: it has delivered one of its
//! events, has seen it alive for a while, or has its heads from the origin itself. A mark with sequence
//! number 0 carries this knowledge to the next run, so a restart does not shorten the introduction.

use std::collections::BTreeMap;
use std::time::Duration;

use super::UserEvents;
use super::sequencer::SERIES_MAX;
use super::series::Series;
use crate::member::{EventRef, Generation, NameHash, NodeName, UserEvent};
use crate::protocol::command::Notification;
use crate::protocol::context::Context;
use crate::time::Instant;

/// Clock samples have a resolution of one second, so a smaller offset is noise.
const OFFSET_MIN: i32 = 2;
/// Clock samples wrap around after this many seconds. A clock that seems ahead by more than
/// `AHEAD_MAX` may therefore be behind, and is taken to be, so that no event is lost.
const CLOCK_PERIOD: i32 = 1 << 16;
const AHEAD_MAX: i32 = 3600;
/// The time in which an alive origin makes its earlier events known.
const INTRODUCTION: Duration = Duration::from_secs(10);
/// How long an event waits for its origin's clock, and the interval between requests for it.
const CLOCK_PATIENCE: Duration = Duration::from_secs(5);
const CLOCK_RETRY: Duration = Duration::from_millis(500);

/// The state of the request for an origin's clock.
#[derive(Clone, Copy, Debug)]
enum OriginClock {
    Asked {
        first: Instant,
        last: Instant,
    },
    /// The seconds by which it is at least ahead of the local clock; negative if it is behind.
    Offset(i32),
}

/// The time at which this member came into existence.
#[derive(Clone, Debug)]
pub struct FirstStart {
    unix_ms: u64,
    /// The member's age at `noted`.
    age: Duration,
    noted: Instant,
    /// The lowest offset of any member's clock, at most zero.
    slowest: i32,
    /// Whether a member's clock was seen to be ahead of the local one.
    has_fast_clock: bool,
    /// The origins whose events may precede the first start.
    clocks: BTreeMap<NameHash, OriginClock>,
    /// Those that are to be asked now.
    requests: Vec<NameHash>,
    /// The members that were active, but not yet known, at `reviewed`.
    introduced: Vec<NameHash>,
    reviewed: Instant,
}

impl FirstStart {
    fn age(&self, now: Instant) -> Duration {
        self.age.saturating_add(now.since(self.noted))
    }

    /// Whether a timestamp from a clock that is `offset` seconds ahead precedes the first start. One
    /// that is too old for its event to be retained comes from a wrong clock.
    fn follows(&self, cx: &Context, unix_ms: u64, offset: i32) -> bool {
        let before = Duration::from_millis(self.unix_ms.saturating_sub(unix_ms));
        let apparent_age = before.saturating_add(self.age(cx.now));
        unix_ms < self.unix_ms.saturating_add_signed(1000 * i64::from(offset))
            && apparent_age <= 2 * cx.config.event_retention
    }

    /// Whether a timestamp may precede the first start: it seems to, or a clock is known to be
    /// ahead, or it lies in the future.
    fn may_follow(&self, cx: &Context, unix_ms: u64) -> bool {
        let after = Duration::from_millis(unix_ms.saturating_sub(self.unix_ms));
        let is_future = after.saturating_sub(self.age(cx.now)).as_secs() >= OFFSET_MIN as u64;
        let offset = match self.has_fast_clock || is_future {
            true => AHEAD_MAX,
            false => 0,
        };
        self.follows(cx, unix_ms, offset)
    }

    /// The offset of the origin's clock. The slowest clock stands in for an unknown one.
    fn offset_of(&self, origin: NameHash) -> i32 {
        match self.clocks.get(&origin) {
            Some(&OriginClock::Offset(offset)) => offset,
            _ => self.slowest,
        }
    }

    /// Asks for the clock of `origin`, unless that is done or has failed.
    fn ask_for_clock(&mut self, now: Instant, origin: NameHash) {
        let first = match self.clocks.get(&origin) {
            None => now,
            Some(&OriginClock::Asked { first, last })
                if now.since(first) < CLOCK_PATIENCE && now.since(last) >= CLOCK_RETRY =>
            {
                first
            }
            Some(_) => return,
        };
        let asked = OriginClock::Asked { first, last: now };
        self.clocks.insert(origin, asked);
        self.requests.push(origin);
    }
}

impl UserEvents {
    /// Sets the first start, which was `age` ago. `peers` need no introduction.
    pub fn set_first_start(
        &mut self,
        cx: &Context,
        unix_ms: u64,
        age: Duration,
        peers: &[NodeName],
    ) {
        self.first_start = Some(FirstStart {
            unix_ms,
            age,
            noted: cx.now,
            slowest: 0,
            has_fast_clock: false,
            clocks: BTreeMap::new(),
            requests: Vec::new(),
            introduced: Vec::new(),
            reviewed: cx.now,
        });
        for peer in peers {
            self.owe_after(peer.hash(), Generation(0));
        }
    }

    /// Records that the events of `origin` after `generation` are owed, whatever their timestamps.
    pub(super) fn owe_after(&mut self, origin: NameHash, generation: Generation) {
        let known = self.owed_after.entry(origin).or_insert(generation);
        *known = generation.min(*known);
    }

    /// Records that the node starts after the heads of `seed`, which are complete for the events of
    /// its current generation.
    pub(super) fn note_seed(&mut self, cx: &Context, seed: NameHash) {
        if let Some(seed) = cx.target(seed).filter(|_| self.first_start.is_some()) {
            self.owe_after(seed.member, Generation(seed.generation.0.saturating_sub(1)));
        }
    }

    /// The marks from which a later run learns the known origins.
    pub(super) fn known_origin_marks(&self) -> impl Iterator<Item = EventRef> {
        let known = self.owed_after.iter();
        known.map(|(&origin, &generation)| Series::new(origin, generation).event(0))
    }

    /// Records that the clock of `member` is `ahead` of the local one by this many seconds.
    pub fn note_clock(&mut self, member: NameHash, ahead: i32) {
        let Some(start) = &mut self.first_start else {
            return;
        };
        // The lowest offset that fits the sample loses no event.
        let offset = match ahead {
            _ if ahead.abs() < OFFSET_MIN => 0,
            ..=AHEAD_MAX => ahead - 1,
            _ => ahead - 1 - CLOCK_PERIOD,
        };
        start.slowest = start.slowest.min(offset);
        start.has_fast_clock |= offset > 0;
        match start.clocks.get_mut(&member) {
            Some(OriginClock::Offset(known)) => *known = offset.min(*known),
            Some(clock) => *clock = OriginClock::Offset(offset),
            None => {}
        }
    }

    /// Ends the introduction of origins, and forgets the first start once no earlier event is retained.
    pub(super) fn review_first_start(&mut self, cx: &Context) {
        self.first_start.take_if(|start| {
            start.age(cx.now) > 2 * cx.config.event_retention || self.owed_after.len() > SERIES_MAX
        });
        let Some(start) = &mut self.first_start else {
            return self.owed_after.clear();
        };
        if cx.now.since(start.reviewed) >= INTRODUCTION {
            start.clocks.retain(|&it, _| cx.table.is_active(it));
            let introduced = start.introduced.drain(..);
            let done = introduced.filter(|&origin| !self.fetches.wants_from(origin));
            self.owed_after.extend(done.map(|it| (it, Generation(0))));
            let is_new = |origin: &NameHash| {
                *origin != cx.local.hash && self.owed_after.get(origin) != Some(&Generation(0))
            };
            start.introduced = cx.table.active().iter().copied().filter(is_new).collect();
            start.reviewed = cx.now;
        }
    }

    /// The first start, if the events of `series` may precede it.
    fn first_start_for(&self, series: Series) -> Option<&FirstStart> {
        let owed_after = self.owed_after.get(&series.origin);
        let is_owed = owed_after.is_some_and(|&it| it < series.generation);
        let start = self.first_start.as_ref();
        start.filter(|_| !is_owed && !self.cache.has_origin(series.origin))
    }

    /// Whether `event` must wait, because its origin's clock decides whether it precedes the first
    /// start. Asks for that clock.
    pub(super) fn needs_clock(&mut self, cx: &Context, event: &UserEvent) -> bool {
        let reference = event.event_ref();
        let start = self.first_start_for(Series::of(&reference));
        let is_in_doubt = start.is_some_and(|it| it.may_follow(cx, event.unix_ms))
            && cx.table.is_active(reference.origin)
            && !self.sequencer.has(&reference);
        if let Some(start) = self.first_start.as_mut().filter(|_| is_in_doubt) {
            start.ask_for_clock(cx.now, reference.origin);
        }
        is_in_doubt && self.awaits_clock(cx, reference.origin)
    }

    /// Whether the clock of `origin` was requested and may still arrive.
    pub(super) fn awaits_clock(&self, cx: &Context, origin: NameHash) -> bool {
        let clock = self
            .first_start
            .as_ref()
            .and_then(|it| it.clocks.get(&origin));
        matches!(clock, Some(&OriginClock::Asked { first, .. }) if cx.now.since(first) < CLOCK_PATIENCE)
    }

    /// Takes the members that are to be asked for their clock.
    pub fn take_clock_requests(&mut self) -> Vec<NameHash> {
        let start = self.first_start.as_mut();
        start.map_or_else(Vec::new, |it| std::mem::take(&mut it.requests))
    }

    /// Skips `event` and all earlier ones of its origin if it precedes the first start. Returns
    /// whether it did.
    pub(super) fn skip_if_before_start(&mut self, cx: &mut Context, event: &UserEvent) -> bool {
        let reference = event.event_ref();
        let start = self.first_start_for(Series::of(&reference));
        let follows =
            |it: &FirstStart| it.follows(cx, event.unix_ms, it.offset_of(reference.origin));
        if !start.is_some_and(follows) || self.sequencer.has(&reference) {
            return false;
        }
        if self.sequencer.head(Series::of(&reference)) == 0 {
            cx.notify(Notification::EarlierEventsSkipped(event.origin.clone()));
        }
        while let Some((series, known)) = self.sequencer.first_incomplete(reference.origin)
            && series < Series::of(&reference)
        {
            self.start_after(cx, &series.event(known));
        }
        self.start_after(cx, &reference);
        self.answer_ack_requests(cx);
        true
    }

    /// Whether the unobtainable events up to `last` evidently precede the first start, and so are no
    /// loss: a later generation was skipped already, or they can only have expired by age.
    pub(super) fn was_never_owed(&self, cx: &Context, last: &EventRef) -> bool {
        let (series, retention) = (Series::of(last), cx.config.event_retention);
        let is_young = |start: &FirstStart| start.age(cx.now) < retention;
        let expiry = series.generation.0.saturating_add(retention.as_secs());
        let has_expired = !self.has_start && Some(expiry) < cx.wall.seconds(cx.now);
        self.first_start_for(series).is_some_and(is_young)
            && self.sequencer.head(series) == 0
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
    use crate::protocol::context::testing::{context, member};

    const START_MS: u64 = 1_800_000_000_000;

    fn newcomer() -> (UserEvents, Context) {
        let (mut state, cx) = receiver(WireRange::CURRENT);
        state.set_first_start(&cx, START_MS, Duration::ZERO, &[]);
        (state, cx)
    }

    /// Whether an event from `before` seconds before the first start is delivered.
    fn is_delivered(
        (mut state, mut cx): (UserEvents, Context),
        before: u64,
        freshness: Freshness,
    ) -> bool {
        let mut event = event(9, 1);
        Arc::make_mut(&mut event).unix_ms = START_MS - 1000 * before;
        state.accept(&mut cx, &event, member(1), freshness);
        if !state.take_clock_requests().is_empty() {
            assert!(!state.has(&event.event_ref()));
            cx.now = cx.now + CLOCK_PATIENCE;
            state.accept(&mut cx, &event, member(1), freshness);
        }
        assert!(state.has(&event.event_ref()));
        !cx.take_events().is_empty()
    }

    #[test]
    fn an_earlier_event_is_skipped_unless_the_clocks_are_in_doubt() {
        for (before, ahead, freshness, expected) in [
            (0, 0, Freshness::Unknown, true),
            (1, -1, Freshness::Unknown, false),
            (1, 0, Freshness::Live, true),
            (60, -60, Freshness::Unknown, true),
            (62, -60, Freshness::Unknown, false),
            (START_MS / 1000, 0, Freshness::Unknown, true),
        ] {
            let mut node = newcomer();
            node.0.note_clock(member(2), ahead);
            assert_eq!(
                is_delivered(node, before, freshness),
                expected,
                "{before} s"
            );
        }
    }

    #[test]
    fn the_measured_clock_of_the_origin_decides() {
        for (ahead, expected) in [(0, false), (-120, true), (CLOCK_PERIOD - 36_000, true)] {
            let (mut state, mut cx) = newcomer();
            let mut old = event(9, 1);
            Arc::make_mut(&mut old).unix_ms = START_MS - 60_000;
            state.accept(&mut cx, &old, member(1), Freshness::Unknown);
            assert_eq!(state.take_clock_requests(), [old.origin.hash()]);
            state.note_clock(NameHash::from_wire([7; 8]), -3600);
            state.note_clock(old.origin.hash(), ahead);
            assert_eq!(is_delivered((state, cx), 60, Freshness::Unknown), expected);
        }
    }

    #[test]
    fn a_fast_clock_lets_no_earlier_event_through() {
        // The origin's clock is a minute ahead.
        for (stamp, age, is_sampled, expected) in [
            (57, 1, false, false),
            (60, 1, false, true),
            (30, 45, true, false),
            (61, 45, true, true),
        ] {
            let (mut state, mut cx) = newcomer();
            state.set_first_start(&cx, START_MS, Duration::from_secs(age), &[]);
            let mut event = event(9, 1);
            Arc::make_mut(&mut event).unix_ms = START_MS + 1000 * stamp;
            let origin = event.origin.hash();
            if is_sampled {
                state.note_clock(origin, 60);
            }
            state.accept(&mut cx, &event, member(1), Freshness::Unknown);
            assert_eq!(state.take_clock_requests(), [origin]);
            state.note_clock(origin, 60);
            state.accept(&mut cx, &event, member(1), Freshness::Unknown);
            assert!(state.has(&event.event_ref()));
            assert_eq!(!cx.take_events().is_empty(), expected, "{stamp} s");
        }
    }

    #[test]
    fn a_restart_keeps_the_known_origins_and_adds_none() {
        for reviews in 0..3 {
            let (mut state, mut cx) = newcomer();
            for _ in 0..reviews {
                cx.now = cx.now + INTRODUCTION;
                state.review_first_start(&cx);
            }
            let marks: Vec<_> = state.event_marks().collect();
            let (mut state, mut cx) = newcomer();
            state.on_restore_events(&mut cx, &[], &marks);
            let delivered = is_delivered((state, cx), 120, Freshness::Unknown);
            assert_eq!(delivered, reviews == 2, "{reviews} reviews");
        }
    }

    #[test]
    fn the_clock_of_a_known_origin_decides_nothing() {
        let (mut state, mut cx) = newcomer();
        for _ in 0..2 {
            cx.now = cx.now + INTRODUCTION;
            state.review_first_start(&cx);
        }
        assert!(is_delivered((state, cx), 120, Freshness::Unknown));

        let origin = [event(9, 1).origin.clone()];
        for (is_listed, peers, expected) in [
            (true, &origin[..], true),
            (true, &[], false),
            (false, &origin, true),
            (false, &[], false),
        ] {
            let (mut state, listing) = newcomer();
            let cx = if is_listed { listing } else { context(0, 1) };
            state.set_first_start(&cx, START_MS, Duration::ZERO, peers);
            assert_eq!(is_delivered((state, cx), 120, Freshness::Unknown), expected);
        }
    }
}
