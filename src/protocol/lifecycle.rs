//! How members enter and leave the cluster.
//!
//! # Joining
//!
//! A node [`join`]s through its [`seeds`] over TCP and receives the full table. The other side runs [`admission`],
//! which first probes any other process that has the joiner's name. Nodes that start together admit each other
//! ([`founding`]). A node whose clock is ahead is refused ([`refused_clock`]).
//!
//! # Keeping a name
//!
//! A node answers the [`claims`] that others make about its name, if necessary by taking a new [`generation`]. If two
//! processes share a name, the lower one yields it ([`conflict`]). A node can also change its [`address`].
//!
//! # Departing
//!
//! A member departs by a graceful [`leave`], after the [`handover`] of its events. An operator can make the cluster
//! [`forget`] a stopped member, and one that never returns from a restart may count as a [`scale_down`].
//!
//! # Returning
//!
//! A node saves its [`last_view`] of the cluster, and the [`join_list`] decides whether the next run returns there. A
//! node that has lost all members tries to [`rejoin`] through its [`peer_cache`]. It waits for its [`saved_peers`],
//! follows their [`renames`], and announces its return to those that [`left_together`] with it. Its [`search`] and
//! its contact with members decide its [`cluster_view`].
//!
//! # Terms
//!
//! A *run* lasts from one start of a node to its stop. A member is *listed* while the table has a record of it whose
//! retention has not ended. It is *missing* if the table neither lists it nor has its tombstone. These words describe
//! the peers that a node knows of outside its table:
//!
//! - A *saved* peer is one that a run passes to the next in its [`SavedState`](super::interface::saved::SavedState).
//! - A *cached* peer is one whose address this run keeps in the [`peer_cache`], in order to ping it. Saved members
//!   are cached at the start, and dead members when their retention ends. Each cached peer is stored or hidden.
//! - A *stored* peer is a cached peer that readers see, as dead with the rule `stored`. Saved members start as stored
//!   peers. So do the active members when a node drops its table after a long suspension.
//! - A *hidden* peer is a cached peer that is kept only for its address. A stored peer becomes hidden when it has
//!   been silent for the retention, or is renamed or forgotten.
//!
//! For example, A saves B and restarts. It caches B as a stored peer, and pings it. If B returns, the table lists it
//! and the cache drops it. If B stays silent for the retention, A hides it but keeps pinging it.
//!
//! *Remembered* is not a further state. [`Remembered`](crate::member::Remembered) is the type that describes any of
//! these peers, and [`Lifecycle::remembered`] returns the cached peers that are missing and were not forgotten.
//!
//! *View* has two uses. The *last view* is what a run saves about its cluster. The *cluster view* says whether the
//! table is complete enough to answer queries from.
//!
//! Only this subsystem changes the node's [`RunState`](super::RunState) and generation.

mod address;
mod cluster_view;
mod conflict;
mod forget;
mod join;
mod leave;
mod rejoin;
mod scale_down;
mod seeds;
#[cfg(test)]
mod tests;

use super::context::{Context, RunState};
use super::interface::effects::{ExchangeId, StreamId};
use super::interface::saved::LastView;
use super::interface::startup::JoinEntry;
use super::stats::Rejection;
use crate::member::{NameHash, NodeId};
use crate::time::{Instant, TokenBucket};
use crate::util::sorted::{SortedMap, SortedSet};
use crate::wire::{Join, RefusalCode};
use conflict::Conflict;
use forget::{Confirmations, Stage};
use join::admission::Admission;
use join::generation::{Presence, RaiseBackoff};
use join::refused_clock::RefusedClock;
use leave::Leaving;
use leave::handover::Handover;
use rejoin::left_together::LeftTogether;
use rejoin::peer_cache::PeerCache;
use rejoin::saved_peers::SavedPeers;
use rejoin::search::{ContactSeries, Search};
use seeds::Seeds;

pub use cluster_view::ClusterView;
pub use conflict::Rival;
pub use forget::Forgetting;
pub use join::admission::{JOINS_PER_SECOND, check_generation, redirect_joiner};
pub use join::{JoinRoute, become_ready};
pub use leave::{Departure, notify_successor};
pub use rejoin::active_peers;

// For the test of the table in `limits`.
#[cfg(test)]
pub use {
    forget::LIVENESS_CHECKS_MAX, forget::REMOVALS_MAX, join::admission::ADMISSIONS_MAX,
    rejoin::left_together::LEFT_TOGETHER_MAX, rejoin::peer_cache::ADDRESSES_MAX,
    seeds::JOIN_ADDRESSES_MAX,
};

/// Joins, admits, leaves and forgets.
#[derive(Clone, Debug)]
pub struct Lifecycle {
    started_at: Instant,
    /// The join list at the start.
    join_list: Vec<JoinEntry>,
    seeds: Seeds,
    peer_cache: PeerCache,
    /// Whether a member has admitted this node.
    admitted: bool,
    /// Whether this run or an earlier one has listed another member.
    has_known_others: bool,
    /// Whether this node will skip the events that its seed already has, as of the last command.
    is_new_member: bool,
    view: ClusterView,
    /// The cluster view by which lookups are answered. It equals `view`, except that a departure does not change it.
    lookup_view: ClusterView,
    /// Whether this node is ready and no longer searches for its cluster. A departing node keeps the value that it had.
    has_table: bool,
    /// What this node knew of its cluster before the latest search. `None` if it was not a member then.
    last_view: Option<LastView>,
    search: Option<Search>,
    /// The latest contacts from a cluster while this node was alone or joining.
    contact_series: Option<ContactSeries>,
    saved_peers: SavedPeers,
    left_together: LeftTogether,
    /// The node ids that several members had at the end of the last run.
    shared_ids: SortedSet<NodeId>,
    /// Whether a member that never returns from an announced restart counts as having left.
    expects_scale_downs: bool,
    /// The open joins whose table was announced as partial.
    partial_replies: SortedSet<ExchangeId>,
    /// The earliest time of the next join through a member.
    next_member_join_at: Instant,
    raises: RaiseBackoff,
    presence: Presence,
    refused_clock: RefusedClock,
    /// The metadata version that introduced the current address; 0 if it never changed.
    address_version: u32,
    /// Whether this node has received its own join request and not yet the answer.
    has_received_own_join: bool,
    /// Input before this time was queued during a suspension and is discarded.
    discard_until: Instant,
    /// The joiners that wait while the holder of their name is probed.
    admissions: SortedMap<StreamId, Admission>,
    /// The join requests of other nodes that wait until this node has tried its own seeds.
    held_joins: SortedMap<StreamId, Join>,
    /// Whether the caller has yet to resolve the host names in the join list for the first time.
    awaits_lookup: bool,
    join_budget: TokenBucket,
    conflict: Conflict,
    handover: Option<Handover>,
    /// The number of events that the handover has given up.
    events_given_up: usize,
    leaving: Option<Leaving>,
    /// The members that this node was asked to forget.
    removals: SortedMap<NameHash, Stage>,
    confirmations: Confirmations,
}

impl Lifecycle {
    /// Creates the state of a node that has not contacted anybody.
    pub fn new(cx: &Context) -> Self {
        let view = match cx.run_state {
            RunState::Ready => ClusterView::Whole,
            _ => ClusterView::Outsider,
        };

        Lifecycle {
            started_at: cx.now,
            join_list: Vec::new(),
            seeds: Seeds::new(cx.config.join_retry),
            peer_cache: PeerCache::default(),
            awaits_lookup: false,
            admitted: false,
            has_known_others: false,
            is_new_member: cx.run_state == RunState::Joining,
            view,
            lookup_view: view,
            has_table: cx.run_state == RunState::Ready,
            last_view: None,
            search: None,
            contact_series: None,
            saved_peers: SavedPeers::default(),
            left_together: LeftTogether::default(),
            shared_ids: SortedSet::new(),
            expects_scale_downs: false,
            partial_replies: SortedSet::new(),
            next_member_join_at: Instant::ORIGIN,
            raises: RaiseBackoff::default(),
            presence: Presence::default(),
            refused_clock: RefusedClock::default(),
            address_version: 0,
            has_received_own_join: false,
            discard_until: Instant::ORIGIN,
            admissions: SortedMap::new(),
            held_joins: SortedMap::new(),
            join_budget: TokenBucket::new(JOINS_PER_SECOND, JOINS_PER_SECOND),
            conflict: Conflict::default(),
            handover: None,
            events_given_up: 0,
            leaving: None,
            removals: SortedMap::new(),
            confirmations: Confirmations::new(),
        }
    }

    /// Refuses pending admissions and abandons removals in progress.
    pub fn reset(&mut self, cx: &mut Context) {
        for (stream, _) in std::mem::take(&mut self.admissions) {
            cx.refuse(stream, RefusalCode::UNAVAILABLE, None);
        }
        for (stream, _) in std::mem::take(&mut self.held_joins) {
            cx.refuse(stream, RefusalCode::UNAVAILABLE, None);
        }

        self.removals.clear();
        self.confirmations.reset();
    }

    /// The reason to reject all incoming messages, if there is one.
    pub fn input_rejection(&self, cx: &Context) -> Option<Rejection> {
        (cx.now < self.discard_until).then_some(Rejection::Stale)
    }
}
