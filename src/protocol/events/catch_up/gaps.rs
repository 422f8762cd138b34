//! Decides when events are lost, and reports the loss locally and to their origin.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation. A *gap* is a
//! range of a series that a node has given up as lost. To *skip* is to move past such a range, so that the events
//! after it can be delivered.
//!
//! A receiver sends its gaps to the origin, which echoes them as confirmation. Until then the
//! receiver withholds its acknowledgements, so the origin's retries also drive the retransmission of
//! the report. A restarted origin has forgotten the reports and receives them again.
//!
//! The *search* for missing events asks one peer after another. A peer *denies* an event when it
//! answers a fetch without having it. An origin is *running* if it is alive and has not restarted
//! since the event. Missing events count as lost:
//!
//! - at once, if the origin and every other member deny them. If the origin is running, five
//!   denials including its own suffice.
//! - 30 s after the first denial, if a running origin denies them, or else all alive members do, up
//!   to 32 and including the origin if it is alive.
//! - after they have blocked later events for 10 minutes while fetches failed.
//! - as soon as a member has answered a fetch, if they are *overtaken*: this node has already
//!   started a later series, because their origin lost its data directory and could not refer back
//!   to them.
//!
//! A fetch that times out is no denial, because the peers that have the events are the ones whose
//! replies are large and slow. The search waits for such a peer only while the events have not expired
//! and the peer *claims* them, that is, gives some sign of having them.
//! It stops waiting for any other peer after about a minute, unless most peers are that silent.
//!
//! Time that this node spends isolated or waiting for its disk does not count. If only a dead
//! origin has an event, the search waits for its return, unless a later event of that origin is
//! known.
//!
//! One loss goes unreported. An origin restarts without its data and with its clock set back, so its new series has a
//! lower generation than its old one, and publishes before it reaches anyone who knew its earlier run. A member that
//! joined after the old series takes the new one for older still, and so for events from before its own first start,
//! unless a peer sends them with their ages. The manual's `event-delivery.md` lists the other unreported losses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::fetch_queue::{ASKED_MAX, Denials, FetchKey};
use crate::member::{Delivery, EventRange, EventRef, Generation, NameHash, NodeName};
use crate::protocol::context::Context;
use crate::protocol::events::receive::{accept_sender, may_exist};
use crate::protocol::events::series::Series;
use crate::protocol::events::series::ages::Moment;
use crate::protocol::events::{UserEvents, has_ended};
use crate::protocol::interface::effects::Event;
use crate::protocol::stats::EventCount;
use crate::time::Instant;
use crate::util::situation;
use crate::wire::{EventSpan, Extension, News};

/// Denials after which an event that its running origin lacks is lost at once.
const DENIALS_MIN: usize = 5;
/// How long to keep asking after the first denial, in case a peer with the events turns up.
const DENIED_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a missing event may block later ones when fetches fail without an answer.
const BLOCKED_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum gaps remembered of this node, and of all other members together.
const LOCAL_MAX: usize = 4096;
const REPORTED_MAX: usize = 16_384;

/// Lost events, and events that may turn out to be lost.
#[derive(Clone, Debug, Default)]
pub struct Gaps {
    /// This node's gaps, each with the generation of the origin that confirmed it.
    local: BTreeMap<EventSpan, Option<Generation>>,
    /// Gaps that other members reported in this node's events.
    reported: BTreeSet<(EventSpan, NameHash)>,
    /// The origins whose fetches are failing.
    searches: BTreeMap<NameHash, Search>,
}

/// The timers of the search for one origin's missing events. They carry over a skip, so that
/// consecutive expired series time out together.
#[derive(Clone, Copy, Debug)]
struct Search {
    /// The generation of the missing events. A delivery in this or an earlier generation ends the search.
    generation: Generation,
    /// The first denial. Fetches that failed before it do not start the timeout, because they did
    /// not show whether any peer has the events.
    denied_at: Option<Instant>,
    /// The first denial since the last skip.
    searched_at: Option<Instant>,
    /// The first failure while later events were waiting.
    blocked_at: Option<Instant>,
}

impl Gaps {
    /// Records a gap of this node. At the limit, the oldest gap is dropped, a confirmed one if possible.
    pub fn insert_local(&mut self, gap: EventSpan) {
        if self.local.len() >= LOCAL_MAX {
            let oldest = self
                .local
                .iter()
                .min_by_key(|(gap, confirmed_by)| (confirmed_by.is_none(), gap.generation));
            if let Some((&oldest, _)) = oldest {
                self.local.remove(&oldest);
            }
        }
        self.local.insert(gap, None);
    }

    /// The local gaps in the events of `origin`, each with the generation that confirmed it.
    fn local_of(&self, origin: NameHash) -> impl Iterator<Item = (EventSpan, Option<Generation>)> {
        let from = Series::new(origin, Generation(0)).span(0, 0);
        let gaps = self.local.range(from..).map(|(&gap, &by)| (gap, by));
        gaps.take_while(move |(gap, _)| gap.origin == origin)
    }

    /// The local gaps that the current generation of `origin` has yet to confirm.
    fn unconfirmed(&self, cx: &Context, origin: NameHash) -> impl Iterator<Item = EventSpan> {
        self.local_of(origin)
            .filter(move |&(_, by)| by != cx.target(origin).map(|target| target.generation))
            .map(|(gap, _)| gap)
    }

    /// The generation of `origin` that confirmed the local gaps in its events, if there are any.
    pub fn confirmed_by(&self, origin: NameHash) -> Option<Generation> {
        self.local_of(origin).find_map(|(_, by)| by)
    }

    /// Whether `origin` knows of all local gaps in its events. An acknowledgement covers skipped
    /// events too, so an origin that did not know of a gap would count its events as delivered.
    pub fn may_acknowledge(&self, cx: &Context, origin: NameHash) -> bool {
        self.unconfirmed(cx, origin).next().is_none()
    }

    /// The members that reported the local `event` as lost.
    pub fn members_missing(&self, event: &EventRef) -> BTreeSet<NameHash> {
        let covering = self.reported.iter().filter(|(gap, _)| {
            gap.generation == event.generation && (gap.first..=gap.last).contains(&event.sequence)
        });
        covering.map(|&(_, member)| member).collect()
    }

    /// Ends the search for the origin's events after an event of `series` was delivered.
    pub fn note_progress(&mut self, series: Series) {
        let search = self.searches.get(&series.origin);
        if search.is_some_and(|search| series.generation <= search.generation) {
            self.searches.remove(&series.origin);
        }
    }

    /// Records a fetch that failed or was denied, and starts the timeouts that apply.
    fn note_failure(
        &mut self,
        series: Series,
        is_denied: bool,
        is_blocking: bool,
        now: Instant,
    ) -> Search {
        let earlier = self.searches.get(&series.origin);
        situation::note_if("first-denial-follows-failed-fetches", || {
            is_denied && earlier.is_some_and(|search| search.denied_at.is_none())
        });

        let denied_now = is_denied.then_some(now);
        let blocked_at = earlier.and_then(|search| search.blocked_at).unwrap_or(now);
        let search = Search {
            generation: series.generation,
            denied_at: earlier.and_then(|search| search.denied_at).or(denied_now),
            searched_at: earlier.and_then(|search| search.searched_at).or(denied_now),
            blocked_at: is_blocking.then_some(blocked_at),
        };
        self.searches.insert(series.origin, search);
        search
    }

    /// Carries the search over to the events after a skip. A delivery in any generation then ends it.
    fn note_skip(&mut self, origin: NameHash) {
        if let Some(search) = self.searches.get_mut(&origin) {
            search.generation = Generation(u64::MAX);
            search.searched_at = None;
        }
    }

    pub fn clear_searches(&mut self) {
        self.searches.clear();
    }
}

impl UserEvents {
    /// After a fetch that failed or was denied, the sequence number up to which `series` is lost,
    /// if any.
    pub(super) fn lost_upto(
        &mut self,
        cx: &Context,
        series: Series,
        denials: &Denials,
    ) -> Option<u64> {
        // An earlier series of the origin is still incomplete, and must be decided first.
        if self.sequencer.is_blocked(series) {
            return None;
        }

        let active = cx.table.active().len();
        let dead = cx.table.dead().len();
        let origin_is_up = cx.table.is_active(series.origin);
        let origin_is_running = origin_is_up && !has_ended(cx, series);
        let is_blocking = self.sequencer.is_blocking(series);
        let search = self
            .gaps
            .note_failure(series, denials.members > 0, is_blocking, cx.now);
        let elapsed = |since: Option<Instant>, timeout: Duration| {
            since.is_some_and(|at| cx.now.since(at) >= timeout)
        };

        let upto = match denials.first {
            // A peer retains the series from `first` on, so only the events before it can be lost.
            Some(first) => first - 1,
            // The running origin itself does not know these events, so it has not sent them yet. If
            // this node skipped their numbers, it would later drop the real events as duplicates.
            None if origin_is_running && denials.by_origin => return None,
            // Later events are waiting, or the origin itself no longer has these.
            None if is_blocking || denials.by_origin => self.sequencer.known(series),
            // The origin may yet return with them, and waiting delays nothing.
            None => return None,
        };

        // The origin's denial can end the search without a timeout. A running origin retains its events for as long
        // as a typical member does, so a few more denials suffice. A restarted one may have lost events that others
        // still have, so every peer must deny them, and a dead peer, which cannot, rules this out.
        let is_certain = denials.by_origin
            && (denials.members >= active + dead
                || (origin_is_running && denials.members >= DENIALS_MIN));

        // Events that are older than the retention period are not worth waiting for an unresponsive peer.
        let cutoff = Moment::before(cx.now, cx.config.event_retention);
        let expired_upto = self
            .sequencer
            .ages(series)
            .and_then(|ages| ages.last_before(cutoff));
        let has_expired = expired_upto.is_some_and(|expired| expired >= upto);
        // Peers whose fetches fail, and for which the search no longer waits.
        let silent = self
            .fetches
            .count_silent(&FetchKey::of_series(series), has_expired);

        // `denied_at` survives a skip. If this node has given up events 1 to 5 and now misses 6,
        // the timeout may have passed before any peer was asked for 6. So enough peers must also
        // have been asked since the skip or, if the origin is running, enough time must have
        // passed.
        let is_searched = denials.members + silent >= ASKED_MAX.min(active).max(1)
            || (origin_is_running && elapsed(search.searched_at, DENIED_TIMEOUT));
        // An origin that is up is the likeliest to have the events, so its own denial is required.
        let is_denied = is_searched && (denials.by_origin || !origin_is_up);
        situation::note_if("search-outlasts-its-timeout", || {
            !is_searched && elapsed(search.denied_at, DENIED_TIMEOUT)
        });

        let is_lost = is_certain
            || (is_denied && elapsed(search.denied_at, DENIED_TIMEOUT))
            || elapsed(search.blocked_at, BLOCKED_TIMEOUT);
        // The gap ends before the first event that has arrived.
        let buffered = self.sequencer.first_buffered(series);
        is_lost.then(|| buffered.map_or(upto, |next| upto.min(next - 1)))
    }

    /// Ends the searches for which nothing is being fetched. Time spent isolated or waiting for the
    /// local disk says nothing about whether an event is obtainable.
    pub(crate) fn expire_searches(&mut self, cx: &Context) {
        let fetching = !cx.table.active().is_empty() && !self.is_throttled();
        self.gaps
            .searches
            .retain(|&origin, _| fetching && self.fetches.wants_from(origin));
    }

    /// Whether a later series has started, so that `series` can no longer be delivered in order.
    /// This happens when an origin restarts without its store. It no longer knows its last series, so nothing tells
    /// the receivers to wait for that one.
    ///
    /// This node's own series are never overtaken. When it gets back events of its own that it had lost, it has
    /// already logged its later ones, so it delivers the earlier ones late.
    pub(crate) fn is_overtaken(&self, cx: &Context, series: Series) -> bool {
        if series.origin == cx.local.hash {
            return false;
        }
        let Some(later) = self.sequencer.started_after(series).next() else {
            return false;
        };

        // A generation above the origin's current one predates a clock correction, so it is not really
        // later.
        may_exist(cx, Series::new(series.origin, later))
    }

    /// Gives up on the known events of `series`, at least `upto`, if it is overtaken and no earlier one
    /// is pending. Returns whether it did. Call this once its link, which names the last event
    /// of the previous series, has had the chance to arrive, because that reveals earlier losses.
    pub(crate) fn skip_overtaken(&mut self, cx: &mut Context, series: Series, upto: u64) -> bool {
        let upto = upto.max(self.sequencer.known(series));
        let is_lost = upto > self.sequencer.head(series)
            && self.is_overtaken(cx, series)
            && !self.sequencer.is_blocked(series);
        situation::note_if("overtaken-series-follows-a-missing-one", || {
            self.sequencer.is_blocked(series)
                && self.sequencer.started_after(series).next().is_some()
        });
        if is_lost {
            self.skip(cx, series, upto);
        }
        is_lost
    }

    /// Gives up on `series` up to `upto`, reports the gap and delivers what was waiting.
    pub(crate) fn skip(&mut self, cx: &mut Context, series: Series, upto: u64) {
        // Events from before this member's first start are skipped without a report.
        let is_loss = !self.was_never_owed(cx, series);
        let Some(skipped) = self.sequencer.skip_to(series, upto, cx.now) else {
            return;
        };

        self.gaps.note_skip(series.origin);
        self.stalls.note_progress(series.origin);
        if is_loss {
            let (first, last) = skipped.gap.into_inner();
            // A peer can claim a huge range, which must not overflow the counter.
            let counter_room = u64::MAX - cx.stats.events.get(EventCount::Missed);
            let missed = (last - first + 1).min(counter_room);
            cx.stats.events.add(EventCount::Missed, missed);
            cx.emit(Event::UserMissed {
                first: series.event(first),
                last,
            });
            self.gaps.insert_local(series.span(first, last));
            self.send_gap_report(cx, series.origin);
        }

        self.deliver(cx, skipped.released);
        self.answer_ack_requests(cx);
    }

    /// Reports `events` to their origins as missed, before an ack can cover them. The store has refused them, because
    /// their idempotency keys belong to other events.
    pub fn reject_events(&mut self, cx: &mut Context, events: &[EventRef]) {
        for event in events
            .iter()
            .filter(|event| event.delivery == Delivery::AtLeastOnce)
        {
            self.gaps
                .insert_local(Series::of(event).span(event.sequence, event.sequence));
        }
        for origin in BTreeSet::from_iter(events.iter().map(|event| event.origin)) {
            self.send_gap_report(cx, origin);
        }
    }

    /// Sends `origin` as many unconfirmed gaps as fit into one message.
    pub(crate) fn send_gap_report(&mut self, cx: &mut Context, origin: NameHash) {
        let gaps = self
            .gaps
            .unconfirmed(cx, origin)
            .take(Extension::EVENT_GAPS_MAX)
            .collect();
        self.send_gaps(cx, origin, gaps);
    }

    fn send_gaps(&mut self, cx: &mut Context, member: NameHash, gaps: Vec<EventSpan>) {
        if !gaps.is_empty() && cx.table.is_active(member) {
            self.send_extension(cx, member, Extension::event_gaps(gaps));
        }
    }

    /// Handles a gap report or its confirmation, if `news` carries one.
    pub fn on_gap_report(&mut self, cx: &mut Context, news: &News) {
        let gaps = news
            .gossip
            .extensions
            .iter()
            .find_map(Extension::as_event_gaps);
        let Some(gaps) = gaps else { return };
        if !accept_sender(cx, &news.sender) {
            return;
        }

        let member = news.sender.member;
        let generation = news.sender.generation;
        let mut echo = Vec::new();
        let mut is_newly_confirmed = false;
        for gap in gaps {
            if gap.origin == cx.local.hash {
                // A report of a gap in this node's events.
                self.gaps.reported.insert((gap, member));
                if self.gaps.reported.len() > REPORTED_MAX {
                    self.gaps.reported.pop_first();
                }
                echo.push(gap);
            } else if gap.origin == member
                && let Some(confirmed_by) = self.gaps.local.get_mut(&gap)
            {
                // The origin's echo of this node's report.
                is_newly_confirmed |= *confirmed_by != Some(generation);
                *confirmed_by = Some(generation);
            }
        }

        self.send_gaps(cx, member, echo);
        // Report the gaps that did not fit before, and send the acks that were withheld.
        if is_newly_confirmed {
            self.send_gap_report(cx, member);
            self.answer_ack_requests(cx);
        }
    }

    /// The gaps that members reported in this node's events, oldest first.
    pub fn reported_gaps(&self, cx: &Context) -> Vec<(NodeName, EventRange)> {
        let named = self.gaps.reported.iter().filter_map(|&(gap, member)| {
            let range =
                EventRange::new(cx.local.name.clone(), gap.generation, gap.first..=gap.last);
            Some((cx.name_of(member)?, range))
        });
        named.collect()
    }
}
