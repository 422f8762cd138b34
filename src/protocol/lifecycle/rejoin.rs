//! Finds the cluster again after a restart, a long partition or a long suspension.
//!
//! A cached address may belong to anybody by now, so it only receives an empty ping. Any reply
//! leads to an ordinary join.

use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::Lifecycle;
use super::join::send_join;
use super::seeds::Origin;
use crate::member::{NameHash, NodeName, Record, Remembered, Standing, Status};
use crate::protocol::context::{Context, Exchange, Life};
use crate::protocol::probe::{Prober, Purpose};
use crate::protocol::stats::Queue;
use crate::protocol::table::MEMBERS_MAX;
use crate::time::Instant;
use crate::wire::{Fingerprint, Flags, Gossip, Target};

/// The number of cached addresses probed per period by the whole cluster.
const CONTACTS_PER_PERIOD: f64 = 6.0;
/// The time for which a restarted node looks for its former peers before it assumes that it is
/// alone.
const RETURN_PATIENCE: Duration = Duration::from_secs(30);
/// The number of members to rejoin through after a reset, in addition to the seeds.
const KNOWN_MAX: usize = 16;
/// The time for which input is discarded after a long suspension, to drain stale queues.
const DISCARD_FOR: Duration = Duration::from_secs(1);

impl Lifecycle {
    /// Rejoins through the seeds and the `known` addresses after a long suspension.
    pub fn rejoin(&mut self, cx: &mut Context, known: Vec<SocketAddr>) {
        self.discard_until = cx.now + DISCARD_FOR;
        for address in known {
            self.seeds.add(address, cx.now, Origin::Requested);
        }
        self.seeds.resume(cx.now);
        self.try_seeds(cx);
    }

    /// Adds the members known to an earlier run to the cache.
    pub fn restore_peers(&mut self, cx: &mut Context, members: &[Remembered]) {
        let room = MEMBERS_MAX;
        for member in members.iter().take(room) {
            if member.name.hash() != cx.local.hash {
                self.peer_cache.remember(member.clone(), cx.now);
            }
        }
        self.prune_cache(cx);
    }

    /// Whether this node has restarted and not yet found any member of its earlier run.
    pub fn is_returning(&self, cx: &Context) -> bool {
        cx.table.active().is_empty() && self.peer_cache.is_expecting(cx.now, RETURN_PATIENCE)
    }

    /// The members of an earlier run that may still be running, although the table does not list
    /// them. A node gives up on them after [`RETURN_PATIENCE`], but only if it has found another
    /// member of that run and is not alone.
    pub fn awaited(&self, cx: &Context) -> Vec<NodeName> {
        let is_back = self.peer_cache.has_met_stored() && !cx.table.active().is_empty();
        if is_back && !self.peer_cache.is_expecting(cx.now, RETURN_PATIENCE) {
            return Vec::new();
        }
        let stored = self.remembered(cx, cx.now).filter(|it| it.stored);
        stored.map(|it| it.name).collect()
    }

    /// The cached former members that the table does not list, ordered by name hash.
    pub fn remembered(&self, cx: &Context, now: Instant) -> impl Iterator<Item = Remembered> {
        self.peer_cache
            .iter(now)
            .filter(move |&(member, _)| is_missing(cx, member))
            .map(|(_, remembered)| remembered)
    }

    /// The last record of `member`, if it is shown only because an earlier run knew it.
    pub fn stored_record(&self, cx: &Context, member: NameHash) -> Option<Record> {
        let former = self.peer_cache.get(member);
        let former = former.filter(|it| it.stored && is_missing(cx, member))?;
        Some(Record {
            name: former.name.clone(),
            standing: Standing::alive(former.generation, former.node_id),
            metadata: None,
        })
    }

    /// A counter that grows when the peer cache changes.
    pub fn cache_revision(&self) -> u64 {
        self.peer_cache.revision()
    }

    /// Updates the cache and probes some of its addresses. Runs once per period.
    pub fn probe_cached_peers(&mut self, cx: &mut Context, prober: &mut Prober) {
        self.cache_expiring_members(cx);
        self.prune_cache(cx);
        if self.peer_cache.is_empty() || cx.life == Life::Leaving {
            return;
        }
        let share = CONTACTS_PER_PERIOD / cx.table.size() as f64;
        let extra = cx.rngs.remembered.random::<f64>() < share.fract();
        let contacts = share as usize + usize::from(extra);
        let due = self.peer_cache.due(cx.now);
        let chosen: Vec<NameHash> = due
            .sample(&mut cx.rngs.remembered, contacts)
            .copied()
            .collect();
        for member in chosen {
            self.ping_cached_peer(cx, prober, member);
        }
    }

    /// Caches the addresses of dead members whose retention is ending.
    fn cache_expiring_members(&mut self, cx: &Context) {
        if cx.table.dead().is_empty() {
            return;
        }
        let retention = cx.table.retention();
        for &member in cx.table.dead() {
            let Some(entry) = cx.table.get(member) else {
                continue;
            };
            let record = &entry.record;
            let silence = cx.now.since(entry.since);
            let over = silence >= retention && record.standing.status == Status::Dead;
            let (true, Some(metadata)) = (over, record.current_metadata()) else {
                continue;
            };
            let remembered = Remembered {
                name: record.name.clone(),
                address: metadata.address,
                node_id: record.standing.node_id,
                generation: record.standing.generation,
                silence,
                stored: false,
            };
            self.peer_cache.remember(remembered, cx.now);
        }
    }

    fn prune_cache(&mut self, cx: &mut Context) {
        if self.peer_cache.is_empty() {
            return;
        }
        let (table, retention, now) = (&cx.table, cx.table.retention(), cx.now);
        self.peer_cache.note_active(|it| table.is_active(it));
        let is_replaced = |member| {
            let about_to_go = |since| now.since(since) >= retention;
            table.get(member).is_some_and(|entry| {
                let active = entry.record.standing.status.is_active();
                entry.is_forgotten() || (entry.listed && (active || !about_to_go(entry.since)))
            })
        };
        let dropped = self.peer_cache.tidy(now, retention, is_replaced);
        (0..dropped).for_each(|_| cx.count_dropped(Queue::Remembered));
    }

    pub(super) fn ping_cached_peer(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        member: NameHash,
    ) {
        let Some(former) = self.peer_cache.get(member) else {
            return;
        };
        let (address, generation) = (former.address, former.generation);
        if cx.has_active_at(address, member) {
            return;
        }
        self.peer_cache.asked(member, cx.now);
        let target = Target { member, generation };
        let purpose = Purpose::Remembered { address };
        let gossip = Gossip {
            fingerprint: Fingerprint(cx.table.fingerprint()),
            flags: Flags { quiet: false },
            ..Gossip::default()
        };
        prober.ping_with(
            cx,
            (address, target),
            purpose,
            cx.config.ack_timeout,
            gossip,
        );
    }

    /// Joins through the cached address of `member`, at which a node of this cluster has answered.
    pub fn on_cached_peer_reply(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        address: SocketAddr,
    ) {
        self.peer_cache.answered(member, cx.now);
        let asks = |exchange: &Exchange| match *exchange {
            Exchange::Join { address: asked, .. } => asked == address,
            _ => false,
        };
        let asking = cx.open_exchanges().any(asks);
        if !asking && cx.life != Life::Leaving && !cx.has_active_at(address, member) {
            send_join(cx, address, address);
        }
    }
}

/// Whether the table neither lists `member` nor has its tombstone.
fn is_missing(cx: &Context, member: NameHash) -> bool {
    let held = cx.table.get(member);
    held.is_none_or(|held| !held.listed && !held.is_forgotten())
}

/// The addresses of some active members, to rejoin through after a reset.
pub fn sample_addresses(cx: &mut Context) -> Vec<SocketAddr> {
    let members = cx.table.active().sample(&mut cx.rngs.join, KNOWN_MAX);
    members
        .filter_map(|&member| cx.address_of(member))
        .collect()
}
