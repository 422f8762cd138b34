//! Fetches missing events over TCP, oldest series first.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation. A node's *head*
//! in a series is the last sequence number that it has delivered or skipped. A series' *link*
//! names the last event of the previous one. A peer *claims* events when it gives a sign of having them,
//! and *denies* them when it answers a fetch without having them.
//!
//! An origin's events are delivered in order, across its series too. Suppose that this node lacks the end of
//! series 1 and hears of series 2. Series 2 is then *blocked*, and is not fetched until series 1 is complete. If
//! events of series 2 are also within reach, they are *waiting*, and series 1 is *blocking* them. Missing events
//! that block others are given up sooner or later, whereas those that delay nothing can wait for their origin.
//!
//! All this concerns at-least-once events. An at-most-once event is fetched singly, and may be lost.
//!
//! The *search* for missing events asks one peer after another, in rounds. If no peer supplies
//! them, this node gives them up as lost and reports them as a [*gap*](super::gaps).

use std::time::Duration;

use rand::seq::IndexedRandom;

use super::fetch_queue::{FetchKey, FetchOutcome};
use crate::member::{Delivery, EventRef, NameHash};
use crate::protocol::context::{Context, Exchange};
use crate::protocol::events::receive::{is_local, may_exist};
use crate::protocol::events::series::write_window::WriteWindow;
use crate::protocol::events::series::{SEQUENCE_MAX, Series};
use crate::protocol::events::{UserEvents, has_ended};
use crate::protocol::interface::effects::ExchangeId;
use crate::protocol::stats::{EventCount, Queue, Rejection};
use crate::time::Instant;
use crate::util::situation;
use crate::wire::{EVENT_SPANS_MAX, EventAges, EventPull, EventSpan, EventValues, Message};

/// Maximum concurrent fetches.
const FETCHES_MAX: usize = 8;
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Random draws to find a member that was not asked yet.
const DRAWS: usize = 8;
/// As the `upto` of `skip_overtaken`, makes it give up only the events that this node already knows to exist.
const NO_FURTHER_EVENTS: u64 = 0;

impl UserEvents {
    /// Records that `source` has `event`, and schedules a fetch of it and its predecessors after
    /// `delay`. Returns whether anything is to be fetched.
    pub(crate) fn want(
        &mut self,
        cx: &mut Context,
        event: &EventRef,
        source: NameHash,
        delay: Duration,
    ) -> bool {
        let series = Series::of(event);
        let upto = event.sequence;
        if upto > SEQUENCE_MAX || !may_exist(cx, series) || is_local(cx, series) {
            return false;
        }

        if event.delivery == Delivery::AtLeastOnce {
            if upto <= self.sequencer.head(series) || self.is_obsolete(cx, series) {
                return false;
            }
            // A third member offers a blocked series. Marking it as waiting allows this node to give up the earlier
            // series that blocks it. An offer by the origin is no reason for that: while the origin is reachable it
            // can supply both series, and while it is not, giving up the earlier one gains nothing.
            if source != series.origin && self.sequencer.is_blocked(series) {
                situation::note("peer-offers-a-blocked-series");
                self.sequencer.note_waiting(series, upto);
            }
            // The origin has restarted or is gone, so its next events will be in a later series, which these must
            // precede. This only fixes the order and gives nothing up, so it applies whoever `source` is.
            if has_ended(cx, series) {
                self.sequencer.expect(series, upto);
                if self.sequencer.is_blocked(series) {
                    // `want_oldest` queues it in its turn, so a chain of blocked series takes one queue entry.
                    return true;
                }
            }
        }

        let queued = self
            .fetches
            .want(FetchKey::of(event), upto, source, cx.now + delay);
        if !queued {
            cx.count_dropped(Queue::EventPulls);
        } else if self.sequencer.is_blocking(series) && event.delivery == Delivery::AtLeastOnce {
            // The queue drops an entry once a whole round of peers has failed to supply it, as the claim may have
            // been false. Here the waiting events prove that the missing ones exist, so the entry must stay.
            self.fetches.mark_certain(&FetchKey::of(event));
        }
        queued
    }

    /// Queues the oldest incomplete series of `origin` unless it is queued already. If `source` is
    /// down and no event is waiting, the series is left to anti-entropy or the origin's return.
    pub(crate) fn want_oldest(&mut self, cx: &mut Context, origin: NameHash, source: NameHash) {
        let Some((series, upto)) = self.sequencer.first_incomplete(origin) else {
            return;
        };
        let event = series.event(upto);
        let is_worthwhile = cx.table.is_active(source) || self.sequencer.is_blocking(series);
        if is_worthwhile && self.fetches.wanted(&FetchKey::of(&event)).is_none() {
            self.want(cx, &event, source, Duration::ZERO);
        }
    }

    /// Whether fetching is paused because too many delivered events have yet to be written to disk.
    pub(super) fn is_throttled(&self) -> bool {
        self.write_window
            .as_ref()
            .is_some_and(WriteWindow::is_half_full)
    }

    fn may_fetch(&self, cx: &Context) -> bool {
        let running = cx
            .open_exchanges()
            .filter(|exchange| matches!(exchange, Exchange::EventPull { .. }));
        !self.fetches.is_empty() && !self.is_throttled() && running.count() < FETCHES_MAX
    }

    pub(crate) fn next_fetch_due(&self, cx: &Context) -> Option<Instant> {
        let blocked = |series| self.sequencer.is_blocked(series);
        self.may_fetch(cx).then(|| self.fetches.next_due(blocked))?
    }

    /// Starts the fetches that are due.
    pub(crate) fn start_fetches(&mut self, cx: &mut Context) {
        // Events may have arrived by another path since they were queued.
        let sequencer = &self.sequencer;
        let at_most_once = &self.at_most_once;
        self.fetches.retain(|key, upto| match key.single_event() {
            Some(event) => !at_most_once.has(&event),
            // The head of a blocked series cannot move yet. Once the sequencer knows that these
            // events exist, the entry is not needed: `want_oldest` queues it again in its turn.
            None if sequencer.is_blocked(key.series) => sequencer.known(key.series) < upto,
            None => sequencer.head(key.series) < upto,
        });

        while self.may_fetch(cx) {
            let Some((source, wanted)) = self.next_fetch(cx) else {
                return;
            };

            let spans: Vec<EventSpan> = wanted
                .iter()
                .map(|(key, upto)| self.span_of(key, *upto))
                .collect();
            let starts: Vec<_> = wanted
                .iter()
                .zip(&spans)
                .map(|(&(key, _), span)| (key, span.first))
                .collect();

            let exchange = cx.new_exchange_id();
            self.fetches.started(&starts, source, exchange);
            let Some(to) = cx.address_of(source) else {
                self.on_event_pull_failed(cx, exchange, source);
                continue;
            };

            let request = Message::EventPull(EventPull {
                sender: cx.sender(),
                wanted: spans.into(),
            });
            let purpose = Exchange::EventPull { member: source };
            cx.open_exchange(exchange, purpose, to, &[request], FETCH_TIMEOUT);
        }
    }

    /// Chooses a peer and the ranges to request from it. Peers that are known to have the events come
    /// first, then the origin, then random members.
    fn next_fetch(&mut self, cx: &mut Context) -> Option<(NameHash, Vec<(FetchKey, u64)>)> {
        let table = &cx.table;
        let rng = &mut cx.rngs.exchange;
        let usable = |member: NameHash| table.is_active(member);
        let propose_peer = |key: &FetchKey, asked: &[NameHash]| {
            let origin = key.series.origin;
            if usable(origin) && !asked.contains(&origin) {
                return Some(origin);
            }
            // If every draw hits a member that was asked already, the table is searched in order.
            let drawn = (0..DRAWS).filter_map(|_| table.active().choose(rng));
            drawn
                .chain(table.active())
                .copied()
                .find(|member| !asked.contains(member))
        };

        let blocked = |series| self.sequencer.is_blocked(series);
        self.fetches
            .take_due(cx.now, EVENT_SPANS_MAX, blocked, usable, propose_peer)
    }

    fn span_of(&self, key: &FetchKey, upto: u64) -> EventSpan {
        match key.single {
            Some(sequence) => EventSpan {
                delivery: Delivery::AtMostOnce,
                ..key.series.span(sequence, sequence)
            },
            None => key.series.span(self.sequencer.head(key.series) + 1, upto),
        }
    }

    /// Handles the first frame of the reply to a fetch, in which `member` states how long ago the
    /// requested events were published; see [`ages`](crate::protocol::events::series::ages).
    pub fn on_event_ages(
        &mut self,
        cx: &mut Context,
        exchange: ExchangeId,
        member: NameHash,
        ages: &EventAges,
    ) {
        // The peer has begun to reply, so it may have the events even if the rest times out.
        for key in self.fetches.running(exchange) {
            self.fetches.note_claim(&key, member);
        }

        // An origin whose host was reverted to a snapshot uses sequence numbers a second time; see `revert`. The
        // samples are hashes of its events. If one differs from this node's event of that number, the reply does not
        // continue the events that this node has, so none of it is taken. `check_reuse` tells the origin.
        if self.check_reuse(cx, &ages.samples) {
            cx.close_exchange(exchange);
            return self.on_event_pull_failed(cx, exchange, member);
        }

        // `member` has noticed such a revert, and has moved the last events of this series to a new one. Copies that
        // this node has buffered under the old numbers must go.
        if let Some(generation) = ages.renumbered {
            self.sequencer
                .note_renumbering(Series::new(member, generation));
        }
        self.apply_ages(cx, member, ages);
    }

    /// Handles one frame of events in the reply to a fetch.
    pub fn on_event_values(
        &mut self,
        cx: &mut Context,
        exchange: ExchangeId,
        member: NameHash,
        values: &EventValues,
    ) {
        let running = self.fetches.running(exchange);

        // The wire field `kept` has two uses. In the last frame, it lists the ranges that the peer
        // retains. In earlier frames, it lists links, whose events this node needs first.
        if !values.last {
            for link in values.kept.iter() {
                let event = Series::of_span(link).event(link.last);
                self.want(cx, &event, member, Duration::ZERO);
            }
        }

        for event in values.events.iter() {
            // Only requested events are accepted, and sequence numbers start at 1.
            if !running.contains(&FetchKey::of(&event.event_ref())) || event.sequence == 0 {
                cx.reject(Rejection::Event);
                continue;
            }
            cx.stats.events.add(EventCount::Pulled, 1);
            if self.accept(cx, event, member) {
                self.forward_announced(cx, event);
            }
        }

        if !values.last {
            return;
        }

        cx.close_exchange(exchange);
        for key in running {
            let mut outcome = self.outcome_of(&key, &values.kept);
            // If this node has already started a later series of the origin, it can no longer deliver this one in
            // order, and gives it up. It waits for a peer's answer first, because the answer brings the link, which
            // may reveal that earlier series are missing too. A busy peer sends no link, so its reply does not count.
            let is_at_least_once = key.single.is_none();
            let is_answered = outcome != FetchOutcome::Busy;
            if is_at_least_once
                && is_answered
                && self.skip_overtaken(cx, key.series, NO_FURTHER_EVENTS)
            {
                outcome = FetchOutcome::Complete;
            }
            self.finish_fetch(cx, &key, member, outcome);
        }
        self.start_fetches(cx);
    }

    /// Classifies a complete reply, given the ranges that the peer retains.
    fn outcome_of(&self, key: &FetchKey, retained: &[EventSpan]) -> FetchOutcome {
        if let Some(event) = key.single_event() {
            return if self.has(&event) {
                FetchOutcome::Complete
            } else {
                FetchOutcome::Failed
            };
        }

        let head = self.sequencer.head(key.series);
        if self.fetches.wanted(key).is_none_or(|wanted| wanted <= head) {
            return FetchOutcome::Complete;
        }

        // The fetch has made progress if the head has reached the first requested event. It also
        // has if the series is now blocked: the reply's link has revealed an earlier one to fetch.
        let has_advanced = self
            .fetches
            .requested_from(key)
            .is_some_and(|from| from <= head);
        if has_advanced || self.sequencer.is_blocked(key.series) {
            return FetchOutcome::Partial;
        }

        match retained
            .iter()
            .find(|span| Series::of_span(span) == key.series)
        {
            // A busy peer states no range for the series.
            None => FetchOutcome::Busy,
            // The peer is no further than this node.
            Some(span) if span.last <= head => FetchOutcome::Denied(None),
            // The peer no longer has the next event. The denial names the first one that it still has, so that
            // only the events before that one are given up.
            Some(span) if span.first > head + 1 => {
                FetchOutcome::Denied(Some(span.first.min(SEQUENCE_MAX)))
            }
            // The peer retains the next event, yet nothing was delivered.
            Some(_) => FetchOutcome::Failed,
        }
    }

    /// Records the outcome of a fetch from `member`, and gives up the events if they are lost.
    fn finish_fetch(
        &mut self,
        cx: &mut Context,
        key: &FetchKey,
        member: NameHash,
        outcome: FetchOutcome,
    ) {
        // This node gives events up once enough of the active members have denied them. The denial
        // of a member that has died since must not stand in for one that was never asked.
        self.fetches
            .retain_peers(key, |peer| cx.table.is_active(peer));
        let denials = self.fetches.ended(key, member, outcome, cx.now);
        // An at-most-once event may be lost, so this node reports neither a stuck transfer nor a
        // gap for it.
        if key.single.is_some() {
            return;
        }

        match outcome {
            FetchOutcome::Failed | FetchOutcome::Busy => {
                self.stalls.note_failure(key.series.origin, cx.now);
            }
            FetchOutcome::Complete | FetchOutcome::Partial => {
                self.stalls.note_progress(key.series.origin);
            }
            FetchOutcome::Denied(_) => {}
        }

        // Other peers have denied the events, but the fetch from `member` has failed, perhaps
        // because it has them and its reply is large. The search keeps waiting for `member` only if
        // it claims them, so this node asks for its heads over UDP. If that request does not fit
        // into a datagram, this node assumes the claim rather than give up events that may exist.
        let delays_search =
            outcome == FetchOutcome::Failed && denials.is_some_and(|denials| denials.members > 0);
        if delays_search && !self.ask_heads_over_udp(cx, member) {
            self.fetches.note_claim(key, member);
        }

        // `lost_upto` decides whether the denials and timeouts so far suffice to give events up.
        if let Some(upto) = denials.and_then(|denials| self.lost_upto(cx, key.series, &denials)) {
            self.skip(cx, key.series, upto);
            self.fetches.clear_denials(key);
        }
        self.want_oldest(cx, key.series.origin, member);
    }

    /// Handles a fetch whose stream ended without a complete reply.
    pub fn on_event_pull_failed(
        &mut self,
        cx: &mut Context,
        exchange: ExchangeId,
        member: NameHash,
    ) {
        for key in self.fetches.running(exchange) {
            self.finish_fetch(cx, &key, member, FetchOutcome::Failed);
        }
    }
}
