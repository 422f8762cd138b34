//! Finds the cluster again after a restart, a long partition or a long suspension.
//!
//! The node pings its *cached* peers, which are former members that the table no longer lists. A cached peer is either
//! *stored*, and shown to readers as dead, or *hidden*, and kept only for its address. A *saved* peer is one that the
//! previous run passed to this one. The *search* is the time in which the node waits for such peers, before it takes
//! its table for the whole cluster. The [parent module](super) has an example.
//!
//! A cached address may belong to anybody by now, so it only receives an empty ping. A reply
//! from a known member leads to an ordinary join. Only seeds, the join addresses, lead to unknown members.
//!
//! Forgotten members are not probed, with one exception. A node that forgets a dead member while at
//! least half of its table is gone may be on the small side of a partition. For as long as dead members are
//! retained, and across restarts, it sends that member an occasional ping that only the same process can answer.
//!
//! # Modules
//!
//! Each has a type that owns its state. [`Rejoin`] runs the steps that involve several of them.
//!
//! | Module | Job |
//! |---|---|
//! | [`join_list`] | Decides whether a run returns to the previous cluster |
//! | [`history`] | Knows whether this node was a member, and who had left |
//! | [`scale_down`] | Counts members that never return from a restart as having left |
//! | [`peer_cache`] | Keeps and pings the addresses of former members |
//! | [`time_limits`] | Decides for how long each saved peer is awaited |
//! | [`left_together`] | Announces the return to peers that left at the same time |
//! | [`search`] | Decides when this node has found its cluster |
//! | [`renames`] | Recognises saved peers under new names |
//!
//! [`last_view`] collects from them what the next run needs.

pub(super) mod history;
pub(super) mod join_list;
pub(super) mod last_view;
pub(super) mod left_together;
pub(super) mod peer_cache;
pub(super) mod renames;
pub(super) mod scale_down;
pub(super) mod search;
pub(super) mod time_limits;

use std::net::SocketAddr;
use std::time::Duration;

use super::become_ready;
use super::seeds::Seeds;
use crate::member::{NameHash, NodeId, NodeName, Record, Remembered, StatusClaim};
use crate::protocol::context::{Context, RunState, Timer};
use crate::protocol::events::UserEvents;
use crate::protocol::interface::effects::ExchangeId;
use crate::protocol::interface::saved::{LastView, PeerRole, Peers, SavedState};
use crate::protocol::membership::Membership;
use crate::protocol::probe::Prober;
use crate::protocol::table::MEMBERS_MAX;
use crate::time::Instant;
use crate::util::situation;
use crate::wire::Gossip;
use history::History;
use join_list::JoinList;
use left_together::LeftTogether;
use peer_cache::PeerCache;
use renames::Renames;
use scale_down::ScaleDowns;
use search::{RETURN_TIMEOUT, Search};
use time_limits::TimeLimits;

/// The time for which input is discarded after a long suspension, to drain stale queues. Messages from before the
/// suspension could bring back members that the cluster has since forgotten.
const DISCARD_FOR: Duration = Duration::from_secs(1);

/// This node's record of its former cluster, and its search for it.
#[derive(Clone, Debug, Default)]
pub struct Rejoin {
    pub join_list: JoinList,
    pub history: History,
    pub scale_downs: ScaleDowns,
    pub cache: PeerCache,
    pub limits: TimeLimits,
    left_together: LeftTogether,
    pub search: Search,
    renames: Renames,
    /// Input before this time was queued during a suspension and is discarded.
    discard_until: Instant,
}

impl Rejoin {
    /// Creates the state of a node that knows of no former cluster.
    pub(super) fn new(cx: &Context) -> Self {
        let mut rejoin = Rejoin::default();
        rejoin.search.update_has_table(cx);
        rejoin
    }

    /// Adopts the members and the last view of the previous run, and starts looking for those members.
    pub fn restore(&mut self, cx: &mut Context, saved: &SavedState) {
        if let Some(view) = &saved.last_run.view {
            self.history.restore(view);
        }

        let empty = LastView::default();
        let view = saved.last_run.view.as_ref().unwrap_or(&empty);
        self.limits.restore(view);
        self.left_together = LeftTogether::restored(cx, &view.seen(PeerRole::LeftTogether));

        for peer in view.seen(PeerRole::Forgotten) {
            self.cache.remember_forgotten(peer, cx.now);
        }
        self.cache_members(cx, &saved.members);
        for name in view.names(PeerRole::Renamed) {
            self.cache.note_renamed(name.hash());
        }

        self.start_search(cx, &view.names(PeerRole::Awaited));

        // After this node's own leave, a missing peer has probably left too, unless it announced a restart.
        if saved.last_run.has_left {
            self.limits.await_announced_restarts_only();
        }
    }

    /// Starts looking for the `peers` that were active before a long suspension.
    pub(super) fn on_wake_up(&mut self, cx: &mut Context, peers: &[Remembered]) {
        self.discard_until = cx.now + DISCARD_FOR;
        if !peers.is_empty() {
            self.history.presume_running_peers();
            self.cache_members(cx, peers);
            self.start_search(cx, &[]);
        }

        // This timer pings the cached peers. Replies to any earlier ping would be discarded.
        cx.timers.set(Timer::Return, cx.now, DISCARD_FOR);
    }

    /// Whether incoming messages may have been queued during a suspension.
    pub fn discards_input(&self, cx: &Context) -> bool {
        cx.now < self.discard_until
    }

    fn cache_members(&mut self, cx: &mut Context, members: &[Remembered]) {
        for peer in members.iter().take(MEMBERS_MAX) {
            let mut peer = peer.clone();
            let member = peer.name.hash();

            // The last run saved this peer both as a member and as having left. It had announced a restart and not
            // returned, so it may have been scaled down. It is hidden, but still probed.
            if self.history.has_left_earlier(member) {
                let grace_left = Duration::ZERO;
                cx.restore_restart(member, (peer.generation, peer.node_id), grace_left);
                peer.stored = false;
            }
            if member != cx.local.hash {
                self.cache.remember(peer, cx.now);
            }
        }
    }

    /// Starts the search for the cached peers, including those that the previous run still `awaited`.
    fn start_search(&mut self, cx: &mut Context, awaited: &[NodeName]) {
        self.cache.follow_table(cx);
        let mut peers = Vec::from_iter(self.remembered(cx, cx.now));
        peers.retain(|peer| !self.cache.was_renamed(peer.name.hash()));
        self.search
            .expect_peers(cx, &mut self.history, &peers, awaited);

        // A node id reveals a renamed peer only if it was unique among the peers that were active until the end. Those
        // are the expected peers, and the ones that left at the same time as this node.
        let expected = peers
            .iter()
            .filter(|peer| self.search.expects(peer.name.hash()));
        let last_active = expected.chain(self.left_together.peers());
        self.renames.note_shared_ids(cx, last_active);

        if self.history.was_member() {
            let had_running_peers = self.history.peers() == Peers::Running;
            let was_running = |member| had_running_peers && self.search.expects(member);
            self.limits.start(cx, &peers, was_running);
        }

        // The first pings go out at once, rather than in the next probe period.
        if !self.cache.is_empty() {
            cx.timers.set(Timer::Return, cx.now, Duration::ZERO);
        }
    }

    /// The stored peers that may still be running, although the table does not list them. A node gives up on them
    /// after [`RETURN_TIMEOUT`], but only if it has met a stored peer again and is neither alone nor in a minority.
    /// Operations that must reach every member, such as a key rotation, take them into account until then.
    pub fn awaited(&self, cx: &Context) -> Vec<NodeName> {
        // A node that has met no former peer may itself be cut off, however long it has waited and whichever new
        // members have joined it. If it gave up, a key rotation would go ahead without those peers and split the
        // cluster.
        let is_back = self.cache.has_met_stored()
            && !cx.table.active().is_empty()
            && !self.is_in_minority(cx);
        if is_back && !self.cache.is_expecting(cx.now, RETURN_TIMEOUT) {
            return Vec::new();
        }

        let stored = self.remembered(cx, cx.now).filter(|peer| peer.stored);
        stored.map(|peer| peer.name).collect()
    }

    /// The cached peers that are missing and were not forgotten, ordered by name hash. A hidden peer is returned as
    /// stored while the search waits for it, so that an operator can see it and forget it.
    pub fn remembered(&self, cx: &Context, now: Instant) -> impl Iterator<Item = Remembered> {
        self.cache
            .iter(now)
            .filter(move |&(member, _)| is_missing(cx, member) && !self.cache.was_forgotten(member))
            .map(|(member, peer)| Remembered {
                stored: peer.stored || self.search.expects(member),
                ..peer
            })
    }

    /// A record for `member`, if it is missing and is either a stored peer or one that the search waits for.
    pub fn stored_record(&self, cx: &Context, member: NameHash) -> Option<Record> {
        let former = self.cache.get(member)?;
        let is_shown = (former.stored || self.search.expects(member)) && is_missing(cx, member);

        is_shown.then(|| Record {
            name: former.name.clone(),
            claim: StatusClaim::alive(former.generation, former.node_id),
            metadata: None,
        })
    }

    /// Updates the cache and probes some of its addresses. Runs once per period.
    pub fn probe_cached_peers(&mut self, cx: &mut Context, prober: &mut Prober, seeds: &Seeds) {
        self.drop_obsolete_peers(cx);
        self.limits.expire_saved_windows(cx);
        self.cache.cache_expiring_members(cx);
        self.cache.follow_table(cx);

        if !self.cache.is_empty() && cx.run_state != RunState::Leaving {
            self.cache.ping_some(cx, prober, seeds);
        }
    }

    /// Stops waiting for the peers that will not return under their saved names.
    pub(super) fn drop_obsolete_peers(&mut self, cx: &mut Context) {
        // The peers that left together with this node are not cached, but may be renamed too.
        let stored = self.remembered(cx, cx.now).filter(|peer| peer.stored);
        let missing = Vec::from_iter(stored.chain(self.left_together.peers().iter().cloned()));
        self.renames.follow(
            cx,
            &mut self.cache,
            &mut self.left_together,
            &mut self.search,
            &missing,
        );

        for member in self.limits.expire_ephemeral_peers(cx) {
            situation::note("saved-ephemeral-peer-expires");
            self.cache.forget(member);
            self.search.stop_expecting(member);
            // Readers no longer see the peer, so the table needs a new revision although no record has changed.
            cx.table.note_seen_change();
        }
    }

    /// Announces this node's return to the peers that left together with it. Runs once per period.
    pub fn announce_return(&mut self, cx: &mut Context, seeds: &Seeds) {
        self.left_together
            .on_period(cx, seeds, self.search.has_table());
    }

    /// Whether the announcement that `node_id` has returned at `address` is from a saved peer that is still absent.
    pub(super) fn is_returning_peer(
        &self,
        cx: &Context,
        node_id: NodeId,
        address: SocketAddr,
    ) -> bool {
        // If this node missed the sender's leave, it has the sender as a stored peer instead. Its pings are for the
        // saved name, so they do not find a sender that has returned under a new one.
        let is_stored = self.cache.has_stored(node_id) && !self.renames.is_shared(node_id);
        let mut peers = self.left_together.peers().iter();
        let is_saved = is_stored || peers.any(|peer| peer.node_id == node_id);

        // After a change of address, a node may receive its own announcement.
        let is_other = cx.address_of(cx.local.hash) != Some(address);

        is_saved && is_other && cx.active_at(address).is_none()
    }

    /// Ends the search and the waits for restarts once they are over. Runs after every call into the core.
    ///
    /// The end of the search makes a joining node ready, unless it `is_outsider`: it must not answer as a member, for
    /// example because the cluster refuses it.
    pub(super) fn review(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        events: &mut UserEvents,
        is_outsider: bool,
    ) {
        // A departing node is no longer ready. It keeps `has_table`, so that it still answers lookups, such as who owns
        // a key, until it exits.
        if cx.run_state != RunState::Leaving {
            self.search
                .track_contact(cx, membership, &self.history, &self.limits);
            let has_ended = self.search.end_if_over(cx, &self.history, &self.cache);
            if has_ended && !is_outsider {
                become_ready(cx, events);
            }
            self.search.update_has_table(cx);
        }

        self.limits.prune_awaited_restarts(cx, &self.cache);
        self.history.note_others(!cx.is_alone());
    }

    /// Handles the `gossip` that precedes the table in the reply to the join `exchange`. It says whether the sender
    /// still lacks members itself, and which restarts it awaits. A node without a table awaits those too.
    pub fn on_join_news(&mut self, cx: &Context, exchange: ExchangeId, gossip: &Gossip) {
        self.search.on_table_mark(cx, exchange, gossip);
        if !self.search.has_table() {
            self.limits.adopt_awaited_restarts(cx, gossip);
        }
    }

    /// Updates the search after the reply to a join has been merged, and before the node is ready.
    pub fn on_table(
        &mut self,
        cx: &mut Context,
        exchange: ExchangeId,
        sender: NameHash,
        is_outsider: bool,
    ) {
        // This comes before the early return, because it also drops what `on_join_news` has noted about the exchange.
        let kind = self.search.classify_table(cx, exchange, sender);
        // A node that already had its cluster's table has no search to update.
        if self.search.has_table() && !self.search.is_active() {
            return;
        }

        self.drop_obsolete_peers(cx);
        self.search
            .on_table(cx, &self.history, &self.limits, kind, is_outsider);
    }

    /// Searches for `members`, which this node had to declare dead without reaching anybody.
    pub fn expect_lost(&mut self, cx: &Context, members: &[NameHash]) {
        for &member in members {
            situation::note("isolation-outlasts-the-records");
            self.history.presume_running_peers();
            self.search.expect(cx, member);
        }
    }

    /// The dead members that now count as having left, because they announced a restart and never returned.
    pub fn scaled_down(&self, cx: &Context) -> Vec<NameHash> {
        self.scale_downs.departed(cx, &self.history)
    }

    /// Whether this node has met a former peer, but still waits for most of its cluster.
    pub fn is_in_minority(&self, cx: &Context) -> bool {
        self.search.is_in_minority(cx, &self.history, &self.limits)
    }

    /// Whether this node should ask a member for its table.
    pub(super) fn needs_table(&self, cx: &Context) -> bool {
        self.search.needs_table(cx, &self.history, &self.limits)
    }
}

/// Whether the table neither lists `member` nor has its tombstone.
fn is_missing(cx: &Context, member: NameHash) -> bool {
    let entry = cx.table.get(member);
    entry.is_none_or(|entry| !entry.listed && !entry.is_forgotten())
}

/// The active members, as peers that were last seen `silence` ago.
pub fn active_peers(cx: &Context, silence: Duration) -> Vec<Remembered> {
    let active = cx.table.active().iter();
    active
        .filter_map(|&member| cache_entry(cx, member, silence))
        .map(|peer| Remembered {
            stored: true,
            ..peer
        })
        .collect()
}

/// Describes a listed member that was last seen `silence` ago as a hidden peer.
fn cache_entry(cx: &Context, member: NameHash, silence: Duration) -> Option<Remembered> {
    let record = &cx.table.get(member)?.record;
    Some(Remembered {
        name: record.name.clone(),
        address: cx.address_of(member)?,
        node_id: record.claim.node_id,
        generation: record.claim.generation,
        silence,
        stored: false,
    })
}
