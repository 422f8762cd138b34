//! Keeps and pings the addresses of former members that the table no longer lists.
//!
//! A *stored* peer is shown to readers as dead until its retention ends. A *hidden* peer is kept only so that its
//! address can be probed. The [lifecycle module](crate::protocol::lifecycle) has an example.
//!
//! The *retention* is the time for which the table *lists* a dead member. A *forgotten* member was removed from the
//! cluster, and the table keeps a *tombstone* in its place. A peer's *silence* is the time since it was last seen.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;

use super::cache_entry;
use crate::member::{NameHash, NodeId, NodeName, Remembered, Status};
use crate::protocol::common::favour_latest;
use crate::protocol::context::Context;
use crate::protocol::lifecycle::seeds::Seeds;
use crate::protocol::probe::{Prober, Purpose};
use crate::protocol::stats::Queue;
use crate::time::Instant;
use crate::wire::{Extension, Fingerprint, Flags, Gossip, Target};

/// The maximum number of hidden peers. The most recently seen stay.
pub const ADDRESSES_MAX: usize = 256;
/// The number of cached addresses probed per period by the whole cluster. Each node takes its share, so the traffic
/// does not grow with the cluster.
const CONTACTS_PER_PERIOD: f64 = 6.0;
/// The silence after which an address is probed less often. By then it is unlikely to be a restart or a brief outage.
const SLOW_PROBES_AFTER: Duration = Duration::from_secs(600);
/// The probe interval for such an address.
const SILENT_PAUSE: Duration = Duration::from_secs(30);
/// The pause before an address that has replied is probed again. The reply leads to a join, which may be refused.
const ANSWERED_PAUSE: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
struct CachedPeer {
    member: Remembered,
    /// The time at which the peer was cached. `member.silence` is its silence up to then.
    noted_at: Instant,
    /// The time since which this run has had no reply from the address.
    silent_since: Instant,
    /// The earliest time of the next probe.
    due: Instant,
    /// Whether the member is forgotten although this run has no tombstone for it: an earlier run forgot it, or it
    /// had asked to be forgotten soon after it stops, and that time has passed.
    was_forgotten: bool,
    /// Whether its node id has been active under another name.
    was_renamed: bool,
}

/// The cached peers by name hash.
#[derive(Clone, Debug, Default)]
pub struct PeerCache {
    peers: BTreeMap<NameHash, CachedPeer>,
    /// Counts the changes that readers can see.
    revision: u64,
    /// Whether a stored peer has been active since the last one was added. Until then, this node may be cut off itself.
    has_met_stored: bool,
}

impl PeerCache {
    /// Adds `member` to the cache.
    pub(super) fn remember(&mut self, member: Remembered, now: Instant) {
        if member.stored {
            self.revision += 1;
            self.has_met_stored = false;
        }

        let cached = CachedPeer {
            noted_at: now,
            silent_since: now,
            due: now,
            was_forgotten: false,
            was_renamed: false,
            member,
        };
        self.peers.insert(cached.member.name.hash(), cached);
    }

    /// Adds a member that an earlier run has forgotten.
    pub(super) fn remember_forgotten(&mut self, member: Remembered, now: Instant) {
        let name = member.name.hash();
        self.remember(member, now);
        self.forget(name);
    }

    /// Hides `member` and marks it as forgotten. It is still probed, in case it was only cut off.
    pub(super) fn forget(&mut self, member: NameHash) {
        if let Some(cached) = self.peers.get_mut(&member) {
            self.revision += u64::from(cached.hide());
            cached.was_forgotten = true;
        }
    }

    /// Hides `member`, which runs under another name now. Unlike with a forgotten member, a reply from any process
    /// that has the former name still leads to a join.
    pub(super) fn note_renamed(&mut self, member: NameHash) {
        if let Some(cached) = self.peers.get_mut(&member) {
            self.revision += u64::from(cached.hide());
            cached.was_renamed = true;
        }
    }

    pub(super) fn was_renamed(&self, member: NameHash) -> bool {
        self.peers
            .get(&member)
            .is_some_and(|cached| cached.was_renamed)
    }

    /// The former names of the renamed peers.
    pub(super) fn renamed(&self) -> Vec<NodeName> {
        let renamed = self.peers.values().filter(|cached| cached.was_renamed);
        renamed.map(|cached| cached.member.name.clone()).collect()
    }

    /// Whether a stored peer has `node_id`.
    pub(super) fn has_stored(&self, node_id: NodeId) -> bool {
        let mut peers = self.peers.values().map(|cached| &cached.member);
        peers.any(|peer| peer.stored && peer.node_id == node_id)
    }

    pub(super) fn was_forgotten(&self, member: NameHash) -> bool {
        self.peers
            .get(&member)
            .is_some_and(|cached| cached.was_forgotten)
    }

    /// Records whether any stored peer is active again.
    pub(super) fn note_active(&mut self, is_active: impl Fn(NameHash) -> bool) {
        self.has_met_stored |= self
            .peers
            .iter()
            .any(|(&member, cached)| cached.member.stored && is_active(member));
    }

    /// Whether a stored peer has been active since the last one was added.
    pub(super) fn has_met_stored(&self) -> bool {
        self.has_met_stored
    }

    /// Drops peers that the table replaces, and hides those silent for `retention`. Returns the number
    /// of hidden peers dropped because of the limit.
    ///
    /// `is_replaced` gets each peer's name hash, and whether it is stored.
    fn prune(
        &mut self,
        now: Instant,
        retention: Duration,
        is_replaced: impl Fn(NameHash, bool) -> bool,
    ) -> usize {
        self.peers.retain(|&member, cached| {
            // A forgotten peer is dropped after the retention. Any other is only hidden then, and still probed.
            let has_expired = cached.was_forgotten && cached.silence(now) >= retention;
            !has_expired && !is_replaced(member, cached.member.stored)
        });

        let mut hidden = Vec::new();
        for (&member, cached) in &mut self.peers {
            let silence = cached.silence(now);
            if silence >= retention && cached.hide() {
                self.revision += 1;
            }
            if !cached.member.stored {
                hidden.push((silence, member));
            }
        }

        hidden.sort_unstable();
        let surplus = hidden.split_off(hidden.len().min(ADDRESSES_MAX));
        for (_, member) in &surplus {
            self.peers.remove(member);
        }
        surplus.len()
    }

    /// All peers as of `now`, ordered by name hash.
    pub(super) fn iter(&self, now: Instant) -> impl Iterator<Item = (NameHash, Remembered)> + '_ {
        self.peers.iter().map(move |(&member, cached)| {
            let silence = cached.silence(now);
            let remembered = Remembered {
                silence,
                ..cached.member.clone()
            };
            (member, remembered)
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    /// Whether any stored peer was added less than `timeout` ago.
    pub(super) fn is_expecting(&self, now: Instant, timeout: Duration) -> bool {
        self.peers
            .values()
            .any(|cached| cached.member.stored && now.since(cached.noted_at) < timeout)
    }

    /// The peers that may be probed at `now`, the most recently seen first.
    fn due(&self, now: Instant) -> Vec<NameHash> {
        let due = self.peers.iter().filter(|(_, cached)| cached.due <= now);
        let mut due: Vec<_> = due
            .map(|(&member, cached)| (cached.silence(now), member))
            .collect();
        due.sort_unstable();
        due.into_iter().map(|(_, member)| member).collect()
    }

    /// The last known state of `member`.
    pub(super) fn get(&self, member: NameHash) -> Option<&Remembered> {
        self.peers.get(&member).map(|cached| &cached.member)
    }

    /// Records a probe of `member`.
    fn note_probed(&mut self, member: NameHash, now: Instant) {
        if let Some(cached) = self.peers.get_mut(&member)
            && now.since(cached.silent_since) >= SLOW_PROBES_AFTER
        {
            cached.due = now + SILENT_PAUSE;
        }
    }

    /// Records a reply from the address of `member`.
    pub fn note_answered(&mut self, member: NameHash, now: Instant) {
        if let Some(cached) = self.peers.get_mut(&member) {
            cached.silent_since = now;
            cached.due = now + ANSWERED_PAUSE;
        }
    }

    /// Whether `responder` is a present or former member that was not forgotten. A reply from any other node does not
    /// show that this node has found its cluster. The address may have passed to a host of another cluster, along
    /// with a host name that is derived from it.
    pub fn is_acquainted(&self, cx: &Context, responder: NameHash) -> bool {
        match cx.table.get(responder) {
            Some(entry) => !entry.is_forgotten(),
            None => self.get(responder).is_some() && !self.was_forgotten(responder),
        }
    }

    /// Caches the addresses of dead members whose retention is ending.
    pub(super) fn cache_expiring_members(&mut self, cx: &Context) {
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
        // The table's entries include the dead and departed members, whereas its size counts only the active ones.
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
            self.remember(peer, cx.now);
        }
    }

    /// Drops the cached peers for which the table has taken over, and those beyond the cache's limit.
    pub(super) fn follow_table(&mut self, cx: &mut Context) {
        if self.is_empty() {
            return;
        }

        let table = &cx.table;
        let retention = table.retention();
        let now = cx.now;
        self.note_active(|member| table.is_active(member));

        let is_replaced = |member, is_stored| {
            let Some(entry) = table.get(member) else {
                return false;
            };
            // A tombstone replaces a stored peer at once. A hidden peer, such as one that `before_forgetting` has
            // cached, stays for as long as the tombstone is listed.
            if entry.is_forgotten() {
                return is_stored || !entry.listed;
            }

            // A listed member needs no cached address, unless it is gone and the table is about to drop it.
            let is_active = entry.record.claim.status.is_active();
            let is_expiring = now.since(entry.since) >= retention;
            entry.listed && (is_active || !is_expiring)
        };

        let dropped = self.prune(now, retention, is_replaced);
        for _ in 0..dropped {
            cx.count_dropped(Queue::Remembered);
        }
    }

    /// Pings this node's share of the addresses that are due.
    pub(super) fn ping_some(&mut self, cx: &mut Context, prober: &mut Prober, seeds: &Seeds) {
        // The share is rounded at random, which keeps its mean.
        let share = CONTACTS_PER_PERIOD / cx.table.size() as f64;
        let rounds_up = cx.rngs.remembered.random::<f64>() < share.fract();
        let contacts = share as usize + usize::from(rounds_up);

        let due = self.due(cx.now);
        // The peers that were seen last are the most likely to be running, so they get further draws on top.
        for member in favour_latest(&due, contacts, &mut cx.rngs.remembered) {
            self.ping(cx, prober, seeds, member);
        }
    }

    /// Sends an empty ping to the cached address of `member`, unless it is active there.
    pub fn ping(&mut self, cx: &mut Context, prober: &mut Prober, seeds: &Seeds, member: NameHash) {
        let Some(former) = self.get(member) else {
            return;
        };
        let address = former.address;
        let generation = former.generation;
        if cx.has_active_at(address, member) {
            return;
        }

        self.note_probed(member, cx.now);
        let target = Target { member, generation };
        let purpose = Purpose::Remembered { address };

        // The ping carries no updates, because the address may belong to anybody by now. Without `quiet`, the receiver
        // does not take a differing fingerprint, the hash of the table, as proof that it has missed an update.
        let mut gossip = Gossip {
            fingerprint: Fingerprint(cx.table.fingerprint()),
            flags: Flags { quiet: false },
            ..Gossip::default()
        };
        // A lone process that is pinged under its name concludes that it has a cluster, and waits for the table. If the
        // member was forgotten, a new process at its address would wait in vain, so the mark tells it not to. A node
        // that is still trying a join address omits the mark: the process may be that seed, rebuilt, and this node will
        // then join it.
        if !self.is_acquainted(cx, member) && !seeds.is_trying_any() {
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

    /// A counter of the changes visible to readers.
    pub fn revision(&self) -> u64 {
        self.revision
    }
}

impl CachedPeer {
    /// Hides the peer. Returns whether it was stored.
    fn hide(&mut self) -> bool {
        std::mem::take(&mut self.member.stored)
    }

    fn silence(&self, now: Instant) -> Duration {
        self.member.silence.saturating_add(now.since(self.noted_at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::Generation;

    const HOUR: Duration = Duration::from_hours(1);

    fn member(n: u16, silence: Duration, stored: bool) -> Remembered {
        Remembered {
            name: format!("n{n}").parse().expect("valid"),
            address: ([127, 0, 0, 1], n).into(),
            node_id: NodeId(n.into()),
            generation: Generation(1),
            silence,
            stored,
        }
    }

    #[test]
    fn a_silent_address_is_probed_every_half_minute_after_ten_minutes() {
        let mut cache = PeerCache::default();
        let start = Instant::ORIGIN;
        cache.remember(member(1, HOUR, false), start);
        let hash = member(1, HOUR, false).name.hash();
        cache.note_probed(hash, start);
        assert_eq!(cache.due(start).len(), 1, "at a constant rate at first");

        let later = start + SLOW_PROBES_AFTER;
        cache.note_probed(hash, later);
        assert!(cache.due(later + SILENT_PAUSE / 2).is_empty());
        assert_eq!(cache.due(later + SILENT_PAUSE).len(), 1);

        cache.note_answered(hash, later);
        assert!(cache.due(later + ANSWERED_PAUSE / 2).is_empty());
        cache.note_probed(hash, later + ANSWERED_PAUSE);
        assert_eq!(cache.due(later + ANSWERED_PAUSE).len(), 1);
    }

    #[test]
    fn stored_peers_are_hidden_after_the_retention_and_hidden_peers_are_bounded() {
        let mut cache = PeerCache::default();
        let start = Instant::ORIGIN;
        for n in 0..300 {
            cache.remember(member(n, HOUR * u32::from(n % 30), true), start);
        }

        let revision = cache.revision();
        let stored =
            |cache: &PeerCache, now| cache.iter(now).filter(|(_, peer)| peer.stored).count();
        cache.prune(start, 24 * HOUR, |_, _| false);
        assert_eq!(
            (stored(&cache, start), cache.iter(start).count()),
            (240, 300)
        );
        assert_eq!(cache.revision(), revision + 60);

        let later = start + 24 * HOUR;
        let dropped = cache.prune(later, 24 * HOUR, |_, _| false);
        assert_eq!(dropped, 300 - ADDRESSES_MAX);
        assert_eq!(stored(&cache, later), 0);
        assert_eq!(cache.iter(later).count(), ADDRESSES_MAX);
        let oldest = cache.iter(later).map(|(_, peer)| peer.silence).max();
        assert!(oldest < Some(53 * HOUR), "{oldest:?}");
    }

    #[test]
    fn listed_members_leave_the_cache() {
        let mut cache = PeerCache::default();
        cache.remember(member(1, HOUR, true), Instant::ORIGIN);
        let hash = member(1, HOUR, true).name.hash();
        cache.prune(Instant::ORIGIN, 24 * HOUR, |member, _| member == hash);
        assert!(cache.is_empty());
        assert_eq!(cache.get(hash), None);
    }
}
