//! Lets a new member skip the events that were published before its first start.
//!
//! A member is *owed* every event from its first start on: it must deliver the event or report it as
//! lost. A *series* is the events that one member, their *origin*, sent in one generation. A member's *node id*
//! survives its restarts, so it tells a restarted member from a new one with the same name.
//!
//! A joiner begins each series after the last event that its *seed*, the member that answered its join, has. That is
//! too early if the seed is itself new or behind, and a node that joins because others contact it has no seed at all.
//! Fetch replies and retries therefore state the [ages](crate::protocol::events::series::ages) of their events, and a
//! member skips an event only if it is known to be older than the member. An event without an age is delivered. A
//! sender that has rebooted relies on its [wall clock](wall_clock).
//!
//! A virtual machine's clock stands still while it is paused, so a member may be older than it
//! thinks. Three rules keep it from skipping events that it is owed:
//!
//! - The sender of the ages also states for how long it has known the member. The member is at least
//!   that old.
//! - The member skips no event once it has delivered an earlier one of the same series.
//! - The member skips no event of an origin that has answered it and restarted afterwards, if the
//!   event follows that restart.
//!
//! The rules fail only if three conditions hold together: the member's clock stood still for longer
//! than the member had run, the member has no event of the series, and the sender of the ages had
//! not yet met the member when the event was published. The loss is then not reported.
//!
//! The opposite error loses nothing: a member may be given events from before its first start. That can happen if it
//! has been reverted to a snapshot, if its generation is lower than that of the last node with its name, or if it has
//! rebooted and their sender has not. Outside Linux and macOS, every restart counts as a reboot.

mod wall_clock;

use std::collections::BTreeMap;
use std::time::Duration;

use super::fetch_queue::FetchKey;
use crate::member::{Generation, NameHash, NodeId, NodeName, Remembered};
use crate::protocol::context::Context;
use crate::protocol::events::UserEvents;
use crate::protocol::events::receive::{is_local, may_exist};
use crate::protocol::events::series::ages::{Ages, Moment};
use crate::protocol::events::series::{SEQUENCE_MAX, Series};
use crate::protocol::interface::effects::Event;
use crate::protocol::table::MEMBERS_MAX;
use crate::time::Instant;
use crate::util::situation;
use crate::wire::{EVENT_AGES_MAX, EventAges, EventSamples, EventSpan, Sender, SeriesAges};

/// Two monotonic clocks are assumed to differ in rate by at most one part in this many.
const DRIFT_PARTS: u64 = 1000;
/// Allows for the rounding of ages to milliseconds at each hop.
const ROUNDING_MS: u64 = 5;

/// The first starts of this member and of its peers.
#[derive(Clone, Debug, Default)]
pub struct FirstStarts {
    /// This member's first start by the monotonic clock. It is unknown after a reboot or a revert to a snapshot.
    pub local: Option<Moment>,
    /// The same by the [wall clock](wall_clock).
    pub local_by_wall_clock: Option<Moment>,
    /// For some origins, a generation after which every event is owed, whatever its age.
    pub owed_after: BTreeMap<NameHash, Generation>,
    peers: BTreeMap<NameHash, KnownPeer>,
    /// The ages of the events of earlier runs, by the [wall clock](wall_clock).
    wall_clock_ages: BTreeMap<Series, Ages>,
}

/// A lower bound on the age of one member, and the generation that first answered this node.
#[derive(Clone, Copy, Debug)]
struct KnownPeer {
    /// The generation of the member's latest process.
    generation: Generation,
    node_id: NodeId,
    /// The earliest time at which the member is known to have had its node id.
    since: Moment,
    /// The first generation with that node id that has answered this process.
    answered: Option<Generation>,
    /// Whether the last run saved the member with that node id.
    was_saved: bool,
}

impl KnownPeer {
    fn new(generation: Generation, node_id: NodeId, since: Moment) -> Self {
        KnownPeer {
            generation,
            node_id,
            since,
            answered: None,
            was_saved: false,
        }
    }

    /// Whether the member began `generation` after it had answered this process.
    fn began_after_answer(&self, generation: Generation) -> bool {
        self.answered.is_some_and(|answered| answered < generation) && generation == self.generation
    }
}

impl FirstStarts {
    /// Drops what is known about `member`.
    pub fn forget(&mut self, member: NameHash) {
        self.peers.remove(&member);
    }
}

impl UserEvents {
    /// Sets the first start, which was `age` ago.
    pub fn set_first_start(&mut self, cx: &Context, age: Duration) {
        self.first_starts.local = Some(Moment::before(cx.now, age));
    }

    /// Updates the known age of `member` after its record has changed.
    pub fn note_member(&mut self, cx: &Context, member: NameHash) {
        let Some(entry) = cx.table.get(member) else {
            return;
        };

        let (generation, node_id) = entry.record.claim.process();
        let peer = match self.first_starts.peers.get(&member) {
            // A restart under the same node id keeps the member's age.
            Some(&peer) if peer.node_id == node_id => KnownPeer { generation, ..peer },
            // Another node has taken this name, with a lower generation than the known one. It may have run unseen
            // for any time, so it counts as infinitely old.
            Some(peer) if generation < peer.generation => {
                KnownPeer::new(generation, node_id, Moment::before(cx.now, Duration::MAX))
            }
            // The node is new here, so it is known only since its current status began.
            _ => KnownPeer::new(
                generation,
                node_id,
                Moment::before(entry.since, Duration::ZERO),
            ),
        };
        self.first_starts.peers.insert(member, peer);
    }

    /// Records that `sender` has answered this process.
    pub fn note_answer(&mut self, sender: &Sender) {
        let peer = self.first_starts.peers.get_mut(&sender.member);
        if let Some(peer) = peer.filter(|peer| peer.generation == sender.generation) {
            peer.answered.get_or_insert(sender.generation);
        }
    }

    /// Records that an earlier run knew `members`.
    pub fn note_remembered(&mut self, cx: &Context, members: &[Remembered]) {
        let now = Moment::before(cx.now, Duration::ZERO);
        for member in members.iter().take(MEMBERS_MAX) {
            let peer = KnownPeer {
                was_saved: true,
                ..KnownPeer::new(member.generation, member.node_id, now)
            };
            self.first_starts.peers.insert(member.name.hash(), peer);
        }
    }

    /// Restores for how long the members of an earlier run have been known.
    pub fn restore_peer_ages(&mut self, cx: &Context, ages: &[(NodeName, Duration)]) {
        for (name, age) in ages {
            if let Some(peer) = self.first_starts.peers.get_mut(&name.hash()) {
                peer.since = Moment::before(cx.now, *age).min(peer.since);
            }
        }
    }

    /// The time for which `member` has been known under its current node id.
    pub fn peer_age(&self, member: NameHash, now: Instant) -> Option<Duration> {
        let peer = self.first_starts.peers.get(&member)?;
        Some(Duration::from_millis(peer.since.age_ms(now)))
    }

    /// The last event of `series` from before this node learnt of `member`. `None` if an earlier run
    /// already knew the member.
    pub(crate) fn last_before_meeting(&self, series: Series, member: NameHash) -> Option<u64> {
        let peer = self.first_starts.peers.get(&member)?;
        if peer.was_saved {
            return None;
        }
        self.sequencer.ages(series)?.last_before(peer.since)
    }

    /// The ages of the events in `spans`, to be sent to `member` together with how long this node has known it. The
    /// caller fills in the fields that detect reverts, `samples` and `renumbered`.
    pub(crate) fn ages_for(
        &self,
        cx: &Context,
        member: NameHash,
        spans: &[EventSpan],
    ) -> EventAges {
        let peer = self.first_starts.peers.get(&member);
        let series = spans.iter().filter_map(|span| {
            let ages = self.sequencer.ages(Series::of_span(span))?;
            let mut ages = ages.covering(span.first, span.last, cx.now);
            ages.extend(self.first_starts.wall_clock_ages_for(member, span, cx.now));
            ages.truncate(EVENT_AGES_MAX);
            Some(SeriesAges {
                origin: self.origin_name(cx, span.origin)?,
                generation: span.generation,
                ages: ages.into(),
            })
        });
        EventAges {
            recipient: peer.map(|peer| (peer.node_id, peer.since.age_ms(cx.now))),
            series: series.collect::<Vec<_>>().into(),
            samples: EventSamples::default(),
            renumbered: None,
        }
    }

    /// Records the ages that `sender` has stated, and skips the events that precede the first start.
    pub(crate) fn apply_ages(&mut self, cx: &mut Context, sender: NameHash, stated: &EventAges) {
        // This member is at least as old as the peer has known it, whatever its own clock says.
        if let Some((node_id, age_ms)) = stated.recipient
            && node_id == cx.local.node_id
        {
            let known_since = Moment::before(cx.now, Duration::from_millis(age_ms));
            let starts = &mut self.first_starts;
            for start in [&mut starts.local, &mut starts.local_by_wall_clock] {
                *start = start.map(|start| start.min(known_since));
            }
        }

        for series_ages in stated.series.iter() {
            let series = Series::new(series_ages.origin.hash(), series_ages.generation);
            // The table may have stopped showing this generation since the fetch began. Requested events are accepted
            // all the same, and so are their ages.
            let key = FetchKey::of_series(series);
            let is_known = may_exist(cx, series) || self.fetches.wanted(&key).is_some();
            if !is_known || is_local(cx, series) || self.is_obsolete(cx, series) {
                continue;
            }
            situation::note_if("ages-beyond-the-listed-generation", || {
                !may_exist(cx, series)
            });

            let checkpoints = series_ages.ages.iter();
            for &(upto, age_ms) in checkpoints.filter(|&&(upto, _)| upto <= SEQUENCE_MAX) {
                let age = Duration::from_millis(age_ms);
                self.sequencer.note_age(&series.event(upto), age, cx.now);
            }

            // Each kind of age gives the last event from before the first start, and either suffices to skip it.
            // Ages by the monotonic clock are compared only with a start by that clock.
            let starts = &self.first_starts;
            let by_uptime = self
                .sequencer
                .ages(series)
                .and_then(|ages| self.last_before(cx, starts.local?, series, ages));
            let by_wall_clock = starts
                .local
                .or(starts.local_by_wall_clock)
                .and_then(|start| {
                    let ages = starts.wall_clock_ages_in(series_ages, sender, cx.now);
                    self.last_before(cx, start, series, &ages)
                });
            if let Some(upto) = by_uptime.max(by_wall_clock) {
                self.skip_before_start(cx, &series_ages.origin, series, upto);
            }
        }
    }

    /// Skips the events of `series` up to `upto`, and all earlier series, without reporting them as lost.
    fn skip_before_start(
        &mut self,
        cx: &mut Context,
        origin: &NodeName,
        series: Series,
        upto: u64,
    ) {
        // A cached event was delivered, and every event after a delivered one is owed.
        let has_delivered = self.cache.first_of(series).is_some();
        if has_delivered || upto <= self.sequencer.head(series) {
            return;
        }

        cx.emit(Event::EarlierEventsSkipped(origin.clone()));
        // The origin's earlier series are older still, and would block this one if they stayed incomplete.
        while let Some((earlier, last_sequence)) = self.sequencer.first_incomplete(series.origin)
            && earlier < series
        {
            self.start_after(cx, &earlier.event(last_sequence));
        }
        self.start_after(cx, &series.event(upto));
        // Skipped events can be acknowledged, which ends the origin's retries.
        self.answer_ack_requests(cx);
    }

    /// The last event of `series` that `ages` place before this member's `start`. `None` also if the whole
    /// series is owed, whatever its ages say.
    fn last_before(&self, cx: &Context, start: Moment, series: Series, ages: &Ages) -> Option<u64> {
        let owed_after = self.first_starts.owed_after.get(&series.origin);
        let origin = self.first_starts.peers.get(&series.origin);
        // The second test is the third rule in the module header: this process was running when the series began.
        let is_owed = owed_after.is_some_and(|&generation| generation < series.generation)
            || origin.is_some_and(|peer| peer.began_after_answer(series.generation));

        // Take the highest age that this member may have, so that a doubtful event is delivered rather than skipped.
        let own_age_ms = start.age_ms(cx.now);
        let own_age_max =
            Duration::from_millis(own_age_ms + own_age_ms / DRIFT_PARTS + ROUNDING_MS);
        let last = ages.last_before(Moment::before(cx.now, own_age_max))?;

        situation::note_if("owed-events-seem-older-than-the-member", || is_owed);
        (!is_owed).then_some(last)
    }

    /// Whether `series` precedes the first start, because a later one of its origin began before it.
    pub(super) fn was_never_owed(&self, cx: &Context, series: Series) -> bool {
        // A lower generation normally means earlier events, but not if the origin lost its data and
        // its clock went back. So if a peer has sent the events with their ages, this node trusts
        // the ages. It has already skipped the events that they place before its first start, and
        // must deliver the rest or report them as lost.
        if self.sequencer.arrived_with_ages(series) {
            return false;
        }

        self.sequencer
            .started_after(series)
            .map(|generation| Series::new(series.origin, generation))
            .filter(|&later| may_exist(cx, later))
            .find_map(|later| {
                self.last_before(
                    cx,
                    self.first_starts.local?,
                    later,
                    self.sequencer.ages(later)?,
                )
            })
            .is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::context::testing::member;
    use crate::protocol::events::tests::{event, receiver, series};
    use crate::protocol::{Event, EventMark};

    /// The origin's generation in the table of [`receiver`], and the one before it.
    const CURRENT: u64 = 9;
    const PREVIOUS: u64 = 8;

    /// What a peer states about the first event of a series, in seconds.
    #[derive(Clone, Copy)]
    struct Stated {
        /// The age of the event.
        age: u64,
        /// For how long the peer has known this member.
        known_for: u64,
    }

    /// An event from long before the first start of a [`newcomer`], from a peer that has just met it.
    const OLD_EVENT: Stated = Stated {
        age: 600,
        known_for: 0,
    };

    /// A member whose first start was a minute ago.
    fn newcomer() -> (UserEvents, Context) {
        let (mut state, cx) = receiver();
        state.set_first_start(&cx, Duration::from_secs(60));
        (state, cx)
    }

    /// Applies a peer's statement about the first event of the origin's `generation`.
    fn state_age(state: &mut UserEvents, cx: &mut Context, generation: u64, stated: Stated) {
        let Stated { age, known_for } = stated;
        let ages = SeriesAges {
            origin: event(generation, 1).origin.clone(),
            generation: Generation(generation),
            ages: vec![(1, 1000 * age)].into(),
        };
        let stated = EventAges {
            recipient: Some((cx.local.node_id, 1000 * known_for)),
            series: vec![ages].into(),
            samples: EventSamples::default(),
            renumbered: None,
        };
        state.apply_ages(cx, event(generation, 1).origin.hash(), &stated);
    }

    /// States the age of the origin's first event, and returns whether it is then delivered.
    fn is_delivered(state: &mut UserEvents, cx: &mut Context, stated: Stated) -> bool {
        state_age(state, cx, CURRENT, stated);
        state.accept(cx, &event(CURRENT, 1), member(1));
        cx.take_events() == [Event::User(event(CURRENT, 1))]
    }

    #[test]
    fn only_an_event_that_is_older_than_the_member_is_skipped() {
        struct Case {
            age: u64,
            known_for: u64,
            expected: bool,
        }
        let cases = [
            Case {
                age: 59,
                known_for: 0,
                expected: true,
            },
            Case {
                age: 61,
                known_for: 0,
                expected: false,
            },
            // The member's clock stood still, so it is older than it thinks.
            Case {
                age: 600,
                known_for: 601,
                expected: true,
            },
        ];
        for Case {
            age,
            known_for,
            expected,
        } in cases
        {
            let (mut state, mut cx) = newcomer();
            let delivered = is_delivered(&mut state, &mut cx, Stated { age, known_for });
            assert_eq!(delivered, expected, "{age} s");
        }
        let (mut state, mut cx) = receiver();
        assert!(
            is_delivered(&mut state, &mut cx, OLD_EVENT),
            "no first start"
        );
    }

    #[test]
    fn the_events_of_marked_origins_are_owed() {
        for (generation, expected) in [(PREVIOUS, true), (CURRENT, false)] {
            let (mut state, mut cx) = newcomer();
            // A mark with sequence number 0 makes the origin's later generations owed.
            let upto = series(generation).event(0);
            state.on_restore_events(&mut cx, &[], &[EventMark { upto }]);
            assert_eq!(is_delivered(&mut state, &mut cx, OLD_EVENT), expected);
        }
    }

    #[test]
    fn a_generation_that_follows_an_answer_of_its_origin_is_owed() {
        for (answered, expected) in [
            (Some(PREVIOUS), true),
            (Some(CURRENT), false),
            (None, false),
        ] {
            let (mut state, mut cx) = newcomer();
            state.note_member(&cx, series(CURRENT).origin);
            let peer = state
                .first_starts
                .peers
                .get_mut(&series(CURRENT).origin)
                .unwrap();
            peer.generation = Generation(CURRENT);
            peer.answered = answered.map(Generation);
            assert_eq!(is_delivered(&mut state, &mut cx, OLD_EVENT), expected);
        }
    }

    #[test]
    fn no_event_is_skipped_after_an_earlier_one_was_delivered() {
        let (mut state, mut cx) = newcomer();
        state.accept(&mut cx, &event(CURRENT, 1), member(1));
        state.skip_before_start(&mut cx, &event(CURRENT, 1).origin, series(CURRENT), 2);
        assert!(state.accept(&mut cx, &event(CURRENT, 2), member(1)));
    }

    #[test]
    fn a_generation_before_a_skipped_one_leaves_no_gap() {
        let (mut state, mut cx) = newcomer();
        assert!(!is_delivered(&mut state, &mut cx, OLD_EVENT));
        state.accept(&mut cx, &event(PREVIOUS, 1), member(1));
        assert!(state.has(&series(PREVIOUS).event(1)));
        assert_eq!(cx.take_events(), []);
    }

    #[test]
    fn a_lower_generation_leaves_a_gap_only_if_a_peer_with_the_event_says_that_it_is_young() {
        struct Case {
            age: u64,
            peer_has_event: bool,
            is_missed: bool,
        }
        let cases = [
            Case {
                age: 10,
                peer_has_event: true,
                is_missed: true,
            },
            Case {
                age: 700,
                peer_has_event: true,
                is_missed: false,
            },
            // A peer that has skipped the event itself counts the age from that moment.
            Case {
                age: 10,
                peer_has_event: false,
                is_missed: false,
            },
        ];
        for Case {
            age,
            peer_has_event,
            is_missed,
        } in cases
        {
            let (mut state, mut cx) = newcomer();
            assert!(!is_delivered(&mut state, &mut cx, OLD_EVENT));

            state_age(&mut state, &mut cx, PREVIOUS, Stated { age, known_for: 0 });
            if peer_has_event {
                state.accept(&mut cx, &event(PREVIOUS, 1), member(1));
            }
            state.skip_overtaken(&mut cx, series(PREVIOUS), 1);

            let first = series(PREVIOUS).event(1);
            let gap = is_missed.then_some(Event::UserMissed { first, last: 1 });
            assert!(state.has(&first));
            let mut events = cx.take_events();
            events.retain(|event| !matches!(event, Event::EarlierEventsSkipped(_)));
            assert_eq!(events, Vec::from_iter(gap), "{age} s, {peer_has_event}");
        }
    }
}
