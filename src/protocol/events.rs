//! User events: reliable broadcast, ordered per origin.
//!
//! The events that a member (the *origin*) sends in one generation form a *series*, numbered from 1.
//! A node's *head* in a series is the sequence number up to which it has delivered or skipped the
//! events. A *gap* is a range of events that it has given up as lost. A *run* is one process of a
//! member, from its start to its stop. The table *lists* a member, in any status, until the member's
//! tombstone expires.
//!
//! Four mechanisms deliver an at-least-once event, each covering the misses of the one before:
//!
//! 1. `broadcast` gossips it over UDP, and `acks` aggregates acknowledgements on the way back.
//! 2. `retry` has the origin contact every alive member that has not acknowledged it.
//! 3. `anti_entropy` compares heads between any two members, which also works without the origin,
//!    even after it has `departed` from the table.
//! 4. `fetch` requests whatever those reveal as missing over TCP. `serve` answers from the `cache`
//!    or from the node's store.
//!
//! At-most-once events are only broadcast. An origin completes a `handover` before it leaves, and
//! renumbers its latest events after a `revert` of its host to a snapshot.
//!
//! # Order across generations
//!
//! Every message that carries the first event of a series also carries its *link*: the last event
//! of the origin's previous series. A receiver does not start a series before it has reached the
//! link. Fetching the previous series reveals the next link, so catch-up walks back through any
//! number of generations and then delivers forwards.
//!
//! # Invariants
//!
//! - A node delivers each event at most once, in the origin's (generation, sequence) order.
//! - After joining, a node's head passes another member's event only by delivering it or by
//!   reporting a gap (`gaps`), unless the event precedes the node's `first_start`.
//! - Heads never expire. Only their number is limited.
//! - A node acknowledges an event only when it is durable, and a gap only when the origin has
//!   confirmed the gap report. An acknowledgement therefore also covers all earlier series.

mod broadcast;
mod catch_up;
mod origin;
mod receive;
mod restore;
mod revert;
mod series;
mod stalls;
#[cfg(test)]
mod tests;

use super::common::SyncTrigger;
use super::config::Config;
use super::context::{Context, Timer};
use super::interface::effects::StreamId;
use super::stats::EventCount;
use crate::member::{EventRef, NameHash, NodeName};
use crate::time::{Instant, TokenBucket};
use crate::util::sorted::SortedMap;
use crate::wire::{EventPull, HEADER_BYTES};
use broadcast::queue::BroadcastQueue;
use catch_up::anti_entropy::{CachedChecksums, HeadExchange, JoinHeads};
use catch_up::departed::Origins;
use catch_up::fetch_queue::{FetchKey, FetchQueue};
use catch_up::first_start::FirstStarts;
use catch_up::gaps::Gaps;
use origin::acks::Collection;
use origin::pending_acks::PendingAcks;
use origin::retry::{AckRequest, Revisions};
use receive::Route;
use revert::Reverts;
use series::Series;
use series::at_most_once::AtMostOnce;
use series::cache::EventCache;
use series::sequencer::Sequencer;
use series::write_window::WriteWindow;
use stalls::Stalls;

pub use broadcast::fits_datagram;

// For the test of the table in `limits`.
#[cfg(test)]
pub use {
    broadcast::queue::{FORWARDED_MAX, OWN_MAX},
    catch_up::fetch_queue::WANTED_MAX,
    origin::acks::COLLECTIONS_MAX,
    origin::retry::ACK_REQUESTS_MAX,
    receive::ANNOUNCED_MAX,
    series::cache::CACHE_MAX,
    series::sequencer::SERIES_MAX,
};

/// Upper bound of a message's size without its events. It is reserved in every datagram.
const EVENTS_FIXED_BYTES: usize = HEADER_BYTES + 40;
/// The hop count of an event as its origin sends it.
const HOP_FIRST: u8 = 1;
/// The hop count of an event that must not be forwarded.
const HOP_LAST: u8 = u8::MAX;
/// How long an at-most-once event waits for its predecessors, in hop latencies (`event_link`).
const REORDER_WAIT_HOPS: u32 = 25;
/// Rate and burst limit for serving fetches, in bytes.
const SERVE_RATE: u32 = 8 << 20;

/// The delivery progress of an event that this node sent. A member that reported the event as lost
/// is in neither list; see [`Node::reported_gaps`](super::Node::reported_gaps).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeliveryState {
    /// Alive members, including this one, that have the event or joined after it.
    pub delivered: Vec<NodeName>,
    /// Alive and dead members that have not acknowledged it.
    pub owed: Vec<NodeName>,
}

/// The local events that await broadcast, and whether receivers lag behind.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct EventBacklog {
    /// The number of events.
    pub events: usize,
    /// Their total payload size.
    pub bytes: usize,
    /// Whether so many events are unacknowledged by alive members that publishers must wait.
    pub lagging: bool,
}

/// The state of the event subsystem.
#[derive(Clone, Debug)]
pub struct UserEvents {
    /// Keeps the head of each series, and puts at-least-once events in order.
    sequencer: Sequencer,
    at_most_once: AtMostOnce,
    gaps: Gaps,
    /// Whether the node has joined before. If not, it skips all events that precede its join.
    has_joined: bool,
    /// Whether the node has found its cluster to be out of reach. It then stops holding its broadcasts back for a
    /// join.
    is_alone: bool,
    /// When this node and its peers first started. A member skips the events from before its first start.
    first_starts: FirstStarts,
    reverts: Reverts,
    /// Local events that the caller's store has yet to publish.
    unpublished: usize,
    /// The last local event that an earlier run saw stored by its peers, so that a leave need not wait for it
    /// again.
    handed_over: Option<EventRef>,
    /// The origins of the retained events, which may have gone from the table.
    origins: Origins,
    /// The transfers that make no progress.
    stalls: Stalls,
    /// Limits the events that wait for the disk. Present if the caller has attached a store.
    write_window: Option<WriteWindow>,

    broadcasts: BroadcastQueue,
    /// Limits the bytes of all datagrams that this subsystem sends.
    budget: TokenBucket,
    last_broadcast_at: Instant,
    /// Announced events being fetched, to be forwarded on arrival.
    announced: SortedMap<EventRef, Route>,

    /// Which members have yet to acknowledge the local events.
    pending_acks: PendingAcks,
    /// Incremented whenever a member may have become due for a retry, so that
    /// [`Self::review_owed`] searches the table again.
    acks_revision: u64,
    /// The revisions at the last search for such members.
    searched_revisions: Option<Revisions>,
    /// The earliest time for the next batch of retries.
    retry_at: Instant,
    /// The number of members that have acknowledged the local event whose acknowledgements are being collected.
    collected: usize,
    /// Acknowledgements being aggregated for other origins.
    collections: SortedMap<Series, Collection>,
    /// Origins waiting for a direct acknowledgement.
    ack_requests: SortedMap<Series, AckRequest>,

    fetches: FetchQueue,
    cache: EventCache,
    serve_budget: TokenBucket,
    /// Peers' fetches that are waiting for the store.
    reads: SortedMap<StreamId, EventPull>,

    /// Decides when differing checksums start an exchange of heads.
    repair: SyncTrigger,
    head_exchange: Option<HeadExchange>,
    cached_checksums: Option<CachedChecksums>,
    /// Whether the ping being answered carried a checksum, so that the ack must carry one too.
    owes_checksum: bool,
    /// The heads of a join reply whose table is still arriving.
    join_heads: Option<JoinHeads>,
}

/// The bytes available for events in one datagram.
fn datagram_room(cx: &Context) -> usize {
    cx.datagram_budget().saturating_sub(EVENTS_FIXED_BYTES)
}

/// Whether the origin of `series` has moved on to a later generation.
fn is_superseded(cx: &Context, series: Series) -> bool {
    cx.target(series.origin)
        .is_some_and(|origin| origin.generation > series.generation)
}

/// Whether `origin` is dead, has left or is unknown. The table may then lack its last generations.
fn is_absent(cx: &Context, origin: NameHash) -> bool {
    origin != cx.local.hash && !cx.table.is_active(origin)
}

/// Whether no more events of `series` are to be expected from its origin.
fn has_ended(cx: &Context, series: Series) -> bool {
    is_superseded(cx, series) || is_absent(cx, series.origin)
}

impl UserEvents {
    pub fn new(config: &Config) -> Self {
        UserEvents {
            sequencer: Sequencer::new(),
            at_most_once: AtMostOnce::new(config.event_link * REORDER_WAIT_HOPS),
            gaps: Gaps::default(),
            has_joined: false,
            is_alone: false,
            first_starts: FirstStarts::default(),
            reverts: Reverts::default(),
            unpublished: 0,
            handed_over: None,
            origins: Origins::default(),
            stalls: Stalls::default(),
            write_window: None,

            broadcasts: BroadcastQueue::default(),
            budget: TokenBucket::new(config.event_rate, config.event_burst),
            last_broadcast_at: Instant::ORIGIN,
            announced: SortedMap::new(),

            pending_acks: PendingAcks::default(),
            acks_revision: 0,
            searched_revisions: None,
            retry_at: Instant::ORIGIN,
            collected: 0,
            collections: SortedMap::new(),
            ack_requests: SortedMap::new(),

            fetches: FetchQueue::default(),
            cache: EventCache::new(config.event_retention),
            serve_budget: TokenBucket::new(SERVE_RATE, SERVE_RATE),
            reads: SortedMap::new(),

            repair: SyncTrigger::new(config.mismatch_timeout),
            head_exchange: None,
            cached_checksums: None,
            owes_checksum: false,
            join_heads: None,
        }
    }

    /// Whether no timer is needed. This fast path runs after every input.
    fn is_idle(&self) -> bool {
        self.broadcasts.len() == 0
            && !self.at_most_once.is_waiting()
            && self.collections.is_empty()
            && self.pending_acks.collecting.is_none()
            && self.pending_acks.retries() == 0
            && self.fetches.is_empty()
            && self.head_exchange.is_none()
    }

    /// Sets the event timer to the earliest deadline.
    pub fn arm_events(&self, cx: &mut Context) {
        let next = self.next_event_due(cx);
        cx.timers.arm(Timer::Events, cx.now, next);
    }

    fn next_event_due(&self, cx: &Context) -> Option<Instant> {
        if self.is_idle() {
            return None;
        }
        let deadlines = [
            self.next_broadcast_due(cx),
            self.at_most_once.next_release(),
            self.next_collection_due(),
            self.next_retry_due(cx),
            self.next_fetch_due(cx),
            self.head_exchange.map(|exchange| exchange.deadline),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Handles the event timer.
    pub fn on_events_due(&mut self, cx: &mut Context) {
        let released = self.at_most_once.release_due(cx.now);
        self.deliver(cx, released);
        if !self.defers_broadcasts(cx) {
            self.send_broadcasts(cx);
        }
        self.send_due_ack_sets(cx);
        self.send_retries(cx);
        self.expire_head_exchange(cx);
        self.start_fetches(cx);
    }

    /// Expires old state and restarts abandoned fetches. Runs once per probe period.
    pub fn tidy_events(&mut self, cx: &mut Context) {
        self.sequencer
            .make_room(|origin| cx.table.get(origin).is_some());
        self.expire_origins(cx);
        self.report_stalls(cx);
        // An announced event whose fetch was abandoned will not arrive, and so need not be forwarded.
        self.announced
            .retain(|event, _| self.fetches.wanted(&FetchKey::of(event)).is_some());

        // The remaining steps have nothing to do on a node that has seen no events.
        if self.sequencer.is_empty() && self.cache.holds_nothing() {
            return;
        }
        self.trim_cache(cx);
        self.stop_retrying_future_generation(cx);

        // Missing events are fetched from their origin itself, unless a fetch is already queued.
        for origin in self.sequencer.incomplete_origins() {
            self.want_oldest(cx, origin, origin);
        }
        self.expire_searches(cx);
        self.settle_events(cx);
    }

    /// After the clock was set back, an earlier run may have a higher generation than this one.
    /// Peers reject its events, so their retries end once the events have left the cache.
    fn stop_retrying_future_generation(&mut self, cx: &Context) {
        if let Some((generation, _)) = self.pending_acks.newest()
            && generation > cx.local.generation
            && self
                .cache
                .first_of(Series::new(cx.local.hash, generation))
                .is_none()
        {
            self.pending_acks.remove_generation(generation);
        }
    }

    fn trim_cache(&mut self, cx: &mut Context) {
        let dropped = self.cache.trim(cx.now);
        cx.stats.events.add(EventCount::Expired, dropped as u64);
    }

    /// Drops the state of a member that was removed from the table. Its at-least-once events are
    /// still delivered and served.
    pub fn forget_events_of(&mut self, member: NameHash) {
        self.at_most_once.clear_pending(member);
        self.pending_acks.drop_member(member);
        self.first_starts.forget(member);
        self.collections.retain(|series, _| series.origin != member);
        self.ack_requests
            .retain(|series, _| series.origin != member);
    }

    /// The local events that have not been sent yet, and whether receivers lag behind.
    pub fn event_backlog(&self) -> EventBacklog {
        let (events, bytes) = self.broadcasts.backlog();
        EventBacklog {
            events,
            bytes,
            lagging: self.cache.is_full(),
        }
    }

    /// The number of events waiting to be pushed.
    pub fn queued_count(&self) -> usize {
        self.broadcasts.len()
    }

    /// The number of events retained for other members.
    pub fn retained_count(&self) -> usize {
        self.cache.len()
    }

    /// The number of events waiting for earlier ones.
    pub fn held_count(&self) -> usize {
        self.sequencer.buffered() + self.at_most_once.buffered()
    }

    /// The number of members being asked directly for an ack.
    pub fn retrying_count(&self) -> usize {
        self.pending_acks.retries()
    }

    /// The number of ranges waiting to be fetched. These are not yet gaps in the sense of being lost.
    pub fn gap_count(&self) -> usize {
        self.fetches.len()
    }

    /// Records that the node has joined: from now on it must deliver every event or report a gap.
    pub fn on_ready(&mut self) {
        self.has_joined = true;
    }

    /// Whether the node has never joined, and so will skip the events that its seed already has.
    pub fn is_new_member(&self) -> bool {
        !self.has_joined
    }

    /// Records whether the node has found its cluster to be out of reach.
    pub fn set_alone(&mut self, is_alone: bool) {
        self.is_alone = is_alone;
    }

    /// Drops all transfers in progress. Received events stay known.
    pub fn reset(&mut self, cx: &Context) {
        self.broadcasts.drop_forwarded();
        self.fetches = FetchQueue::default();
        self.gaps.clear_searches();
        self.collections.clear();
        self.ack_requests.clear();
        self.announced.clear();
        self.repair = SyncTrigger::new(cx.config.mismatch_timeout);
        self.head_exchange = None;
        self.join_heads = None;
        self.has_joined = true;
    }
}
