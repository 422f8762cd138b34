//! Finds the cluster again after a restart, a long partition or a long suspension.
//!
//! The node pings its cached peers, which are former members that the table no longer lists. The [parent
//! module](super) defines *saved*, *cached*, *stored* and *hidden* peers.
//!
//! A cached address may belong to anybody by now, so it only receives an empty ping. A reply
//! from a known member leads to an ordinary join. Only seeds lead to unknown members.
//!
//! Forgotten members are not probed, with one exception. A node that forgets a dead member while at
//! least half of its table is gone may be on the small side of a partition. For the dead retention,
//! and across restarts, it sends that member an occasional ping that only the same process can answer.

mod join_list;
mod last_view;
pub(super) mod left_together;
pub(super) mod peer_cache;
mod renames;
pub(super) mod saved_peers;
pub(super) mod search;

use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;

use self::search::RETURN_TIMEOUT;
use super::Lifecycle;
use super::seeds::Attempt;
use crate::member::{NameHash, NodeName, Record, Remembered, Status, StatusClaim};
use crate::protocol::common::favour_latest;
use crate::protocol::context::{Context, RunState, Timer};
use crate::protocol::probe::{Prober, Purpose};
use crate::protocol::stats::Queue;
use crate::protocol::table::MEMBERS_MAX;
use crate::time::Instant;
use crate::wire::{Extension, Fingerprint, Flags, Gossip, Target};

/// The number of cached addresses probed per period by the whole cluster.
const CONTACTS_PER_PERIOD: f64 = 6.0;
/// The time for which input is discarded after a long suspension, to drain stale queues.
const DISCARD_FOR: Duration = Duration::from_secs(1);

impl Lifecycle {
    /// Rejoins through the seeds and the former `peers` after a long suspension.
    pub fn rejoin(&mut self, cx: &mut Context, peers: &[Remembered]) {
        self.discard_until = cx.now + DISCARD_FOR;
        if !peers.is_empty() {
            self.presume_running_peers();
            self.restore_peers(cx, peers);
        }

        cx.timers.set(Timer::Return, cx.now, DISCARD_FOR);
        self.seeds.resume(cx.now);
        self.try_seeds(cx);
    }

    /// Caches `members`, and starts looking for them. They are the saved members, or those that were active before a
    /// long suspension.
    pub fn restore_peers(&mut self, cx: &mut Context, members: &[Remembered]) {
        for peer in members.iter().take(MEMBERS_MAX) {
            let mut peer = peer.clone();
            let member = peer.name.hash();

            // The last run saved this peer both as a member and as having left. It had announced a restart and not
            // returned, so it may have been scaled down. It is hidden, but still probed.
            if self.has_left_earlier(member) {
                cx.restore_restart(member, (peer.generation, peer.node_id), Duration::ZERO);
                peer.stored = false;
            }
            if member != cx.local.hash {
                self.peer_cache.remember(peer, cx.now);
            }
        }

        self.restore_renames();
        self.prune_cache(cx);

        let mut peers = Vec::from_iter(self.remembered(cx, cx.now));
        peers.retain(|peer| !self.peer_cache.was_renamed(peer.name.hash()));
        self.expect_peers(cx, &peers);
        self.note_shared_ids(cx, &peers);
        self.start_saved_peer_limits(cx, &peers);

        if !self.peer_cache.is_empty() {
            cx.timers.set(Timer::Return, cx.now, Duration::ZERO);
        }
    }

    /// Whether `responder` is a present or former member that was not forgotten. A reply from any other node does not
    /// show that this node has found its cluster. The address may have passed to a host of another cluster, along
    /// with a host name that is derived from it.
    pub fn is_acquainted(&self, cx: &Context, responder: NameHash) -> bool {
        match cx.table.get(responder) {
            Some(entry) => !entry.is_forgotten(),
            None => {
                self.peer_cache.get(responder).is_some()
                    && !self.peer_cache.was_forgotten(responder)
            }
        }
    }

    /// The stored peers that may still be running, although the table does not list them. A node gives up on them
    /// after [`RETURN_TIMEOUT`], but only if it has met a stored peer again and is neither alone nor in a minority.
    pub fn awaited(&self, cx: &Context) -> Vec<NodeName> {
        // A node that has met no former peer may itself be cut off, however long it has waited and whichever new
        // members have joined it. If it gave up, a key rotation would go ahead without those peers and split the
        // cluster.
        let is_back = self.peer_cache.has_met_stored()
            && !cx.table.active().is_empty()
            && !self.is_in_minority(cx);
        if is_back && !self.peer_cache.is_expecting(cx.now, RETURN_TIMEOUT) {
            return Vec::new();
        }

        let stored = self.remembered(cx, cx.now).filter(|peer| peer.stored);
        stored.map(|peer| peer.name).collect()
    }

    /// The cached peers that are missing and were not forgotten, ordered by name hash. A hidden peer is returned as
    /// stored while the search waits for it, so that an operator can see it and forget it.
    pub fn remembered(&self, cx: &Context, now: Instant) -> impl Iterator<Item = Remembered> {
        self.peer_cache
            .iter(now)
            .filter(move |&(member, _)| {
                is_missing(cx, member) && !self.peer_cache.was_forgotten(member)
            })
            .map(|(member, peer)| Remembered {
                stored: peer.stored || self.expects(member),
                ..peer
            })
    }

    /// A record for `member`, if it is missing and is either a stored peer or one that the search waits for.
    pub fn stored_record(&self, cx: &Context, member: NameHash) -> Option<Record> {
        let former = self.peer_cache.get(member)?;
        let is_shown = (former.stored || self.expects(member)) && is_missing(cx, member);

        is_shown.then(|| Record {
            name: former.name.clone(),
            claim: StatusClaim::alive(former.generation, former.node_id),
            metadata: None,
        })
    }

    /// A counter that grows when the peer cache changes.
    pub fn cache_revision(&self) -> u64 {
        self.peer_cache.revision()
    }

    /// Updates the cache and probes some of its addresses. Runs once per period.
    pub fn probe_cached_peers(&mut self, cx: &mut Context, prober: &mut Prober) {
        self.drop_obsolete_saved_peers(cx);
        self.expire_saved_windows(cx);
        self.cache_expiring_members(cx);
        self.prune_cache(cx);
        if self.peer_cache.is_empty() || cx.run_state == RunState::Leaving {
            return;
        }

        // This node's share of the cluster's probes is rounded at random, which keeps its mean.
        let share = CONTACTS_PER_PERIOD / cx.table.size() as f64;
        let rounds_up = cx.rngs.remembered.random::<f64>() < share.fract();
        let contacts = share as usize + usize::from(rounds_up);

        let due = self.peer_cache.due(cx.now);
        for member in favour_latest(&due, contacts, &mut cx.rngs.remembered) {
            self.ping_cached_peer(cx, prober, member);
        }
    }

    /// Caches the addresses of dead members whose retention is ending.
    fn cache_expiring_members(&mut self, cx: &Context) {
        for &member in cx.table.dead() {
            let entry = cx.table.get(member);
            if entry.is_some_and(|entry| cx.now.since(entry.since) >= cx.table.retention()) {
                self.cache_dead_member(cx, member);
            }
        }
    }

    /// Caches the address of a dead member that this node is about to forget, if the node may be on the smaller side
    /// of a partition. If both sides forgot each other and kept no address, neither would ping the other after the
    /// repair.
    pub fn before_forgetting(&mut self, cx: &Context, member: NameHash) {
        let is_half_gone = cx.table.iter().count() >= 2 * cx.table.size();
        if is_half_gone {
            self.cache_dead_member(cx, member);
        }
    }

    /// Caches the address of `member` if it is dead, since it may only be cut off.
    fn cache_dead_member(&mut self, cx: &Context, member: NameHash) {
        if let Some(entry) = cx.table.get(member)
            && entry.record.claim.status == Status::Dead
            && let Some(peer) = cache_entry(cx, member, cx.now.since(entry.since))
        {
            self.peer_cache.remember(peer, cx.now);
        }
    }

    /// Drops the cached peers for which the table has taken over, and those beyond the cache's limit.
    fn prune_cache(&mut self, cx: &mut Context) {
        if self.peer_cache.is_empty() {
            return;
        }

        let table = &cx.table;
        let retention = table.retention();
        let now = cx.now;
        self.peer_cache
            .note_active(|member| table.is_active(member));

        let is_replaced = |member, is_stored| {
            let Some(entry) = table.get(member) else {
                return false;
            };
            // A tombstone replaces a stored peer at once. A hidden peer, such as one that `before_forgetting` has
            // cached, stays for as long as the tombstone is listed.
            if entry.is_forgotten() {
                return is_stored || !entry.listed;
            }

            // The table is about to drop a dead member whose retention is ending, so its cached address stays.
            let is_active = entry.record.claim.status.is_active();
            let is_expiring = now.since(entry.since) >= retention;
            entry.listed && (is_active || !is_expiring)
        };

        let dropped = self.peer_cache.prune(now, retention, is_replaced);
        for _ in 0..dropped {
            cx.count_dropped(Queue::Remembered);
        }
    }

    /// Sends an empty ping to the cached address of `member`, unless it is active there.
    pub(super) fn ping_cached_peer(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        member: NameHash,
    ) {
        let Some(former) = self.peer_cache.get(member) else {
            return;
        };
        let address = former.address;
        let generation = former.generation;
        if cx.has_active_at(address, member) {
            return;
        }

        self.peer_cache.note_probed(member, cx.now);
        let target = Target { member, generation };
        let purpose = Purpose::Remembered { address };

        let mut gossip = Gossip {
            fingerprint: Fingerprint(cx.table.fingerprint()),
            flags: Flags { quiet: false },
            ..Gossip::default()
        };
        // The mark tells a new process at a forgotten member's address not to wait for this cluster. A node that
        // is still trying a seed omits it, because that process may be the rebuilt seed, which this node will join.
        if !self.is_acquainted(cx, member) && !self.seeds.is_trying_any() {
            let mark = Extension::mark(Extension::TARGET_FORGOTTEN);
            gossip.extensions.push(mark);
        }

        prober.ping_with(
            cx,
            (address, target),
            purpose,
            cx.config.ack_timeout,
            gossip,
        );
    }

    /// Joins through the cached address of `member`, at which a known member has answered.
    pub fn on_cached_peer_reply(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        address: SocketAddr,
    ) {
        self.expect_cluster(cx);

        // A node that has yielded its name pauses before it asks for admission again.
        if cx.now < self.conflict.rejoin_at {
            return;
        }

        let is_scheduled = self.seeds.discover(address, cx.now, Attempt::UnlessKnown);
        if is_scheduled {
            self.peer_cache.note_answered(member, cx.now);
            self.try_seeds(cx);
        }
    }
}

/// Whether the table neither lists `member` nor has its tombstone.
pub(super) fn is_missing(cx: &Context, member: NameHash) -> bool {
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
pub(super) fn cache_entry(cx: &Context, member: NameHash, silence: Duration) -> Option<Remembered> {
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
