//! Builds and publishes snapshots.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use tokio::sync::watch;

use super::clock::Clock;
use crate::member::{self, Incarnation, NameHash, NodeId, NodeName, Status, Version};
use crate::node::crypto::encryption::Encryption;
use crate::node::events::backlog::Backlog;
use crate::node::events::cursor;
use crate::node::events::store::Store;
use crate::node::options::Options;
use crate::node::snapshot::quality::{Quality, Record};
use crate::node::snapshot::{
    Explained, MemberView, NodeView, Readiness, Remembered, Snapshot, UnreachedView,
};
use crate::protocol::{
    Event, EventBacklog, MemberState, Node, NodeState, Rejection, Rival, Stats, UnreachedPair,
};
use crate::time::Instant;

/// Refresh interval of sampled values: phi, round-trip times, heartbeats and counters.
const SAMPLE_PERIOD: Duration = Duration::from_secs(1);
/// Above this size the cache is rebuilt, to drop explanations that the core has discarded.
const EXPLANATIONS_MAX: usize = 1024;

/// Builds a snapshot when the table has changed, and once a second for the samples.
pub(in crate::node) struct Publisher {
    slot: Arc<ArcSwap<Snapshot>>,
    cluster: String,
    local: NodeName,
    node_id: NodeId,
    bound: SocketAddr,
    started: SystemTime,
    index_base: u64,
    revision: u64,
    shown: NodeState,
    converged: watch::Sender<bool>,
    published_at: Instant,
    store: Arc<dyn Store>,
    explanations: Arc<BTreeMap<NameHash, Arc<Explained>>>,
    /// The evidence revision that `explanations` reflects.
    explained: u64,
    record: Record,
    backlog: Backlog,
    /// The encryption revision in the latest snapshot.
    encryption_revision: u64,
    /// Datagrams dropped by the rate limiter.
    refused: u64,
}

impl Publisher {
    /// Publishes the first snapshot.
    pub(in crate::node) fn new(
        core: &Node,
        options: &Options,
        bound: SocketAddr,
        clock: &Clock,
        encryption: &Encryption,
    ) -> Self {
        let now = clock.now();
        let base = cursor::base(&options.name, core.state().generation);
        let first = Snapshot {
            cluster: options.cluster.clone(),
            local: options.name.clone(),
            index: base + core.revision(),
            fingerprint: core.fingerprint(),
            agreement: core.agreement(now),
            unreached: Vec::new(),
            made: std::time::Instant::now(),
            members: Vec::new(),
            remembered: Vec::new(),
            explanations: Arc::default(),
            node: NodeView {
                node_id: options.node_id,
                bound,
                readiness: readiness(&core.state()),
                returning: false,
                rival: core.rival(),
                clock_skew: 0,
                isolated: false,
                local_health: 0,
                miss_rate: core.state().miss_rate,
                stream_answered: None,
                started: clock.wall_time(now),
                queued_updates: 0,
                queues: core.state().queues(),
                backlog: EventBacklog::default(),
                store: options.store.condition(),
                sealing: encryption.view(|_| None),
                quality: Quality::default(),
                stats: core.stats().clone(),
            },
        };
        let mut publisher = Publisher {
            slot: Arc::new(ArcSwap::from_pointee(first)),
            cluster: options.cluster.clone(),
            local: options.name.clone(),
            node_id: options.node_id,
            bound,
            started: clock.wall_time(now),
            index_base: base,
            revision: core.revision(),
            shown: core.state(),
            converged: watch::channel(false).0,
            published_at: now,
            store: Arc::clone(&options.store),
            explanations: Arc::default(),
            explained: 0,
            record: Record::default(),
            backlog: Backlog::default(),
            encryption_revision: encryption.revision(),
            refused: 0,
        };
        publisher.publish(core, now, clock, encryption);
        publisher
    }

    /// The event backlog that snapshots report.
    pub(in crate::node) fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    /// The cell that holds the latest snapshot.
    pub(in crate::node) fn slot(&self) -> &Arc<ArcSwap<Snapshot>> {
        &self.slot
    }

    /// Whether the newest snapshot shows that all members agree.
    pub(in crate::node) fn converged(&self) -> watch::Receiver<bool> {
        self.converged.subscribe()
    }

    /// The newest snapshot's index.
    pub(in crate::node) fn index(&self) -> u64 {
        self.index_base + self.revision
    }

    /// Publishes a snapshot if one is due. Returns the index if it has increased.
    pub(in crate::node) fn update(
        &mut self,
        core: &Node,
        now: Instant,
        clock: &Clock,
        encryption: &Encryption,
    ) -> Option<u64> {
        let state = core.state();
        let changed = core.revision() != self.revision;
        let turned = readiness(&state) != readiness(&self.shown)
            || state.isolated != self.shown.isolated
            || state.rival != self.shown.rival;
        let turned = turned || core.has_converged() != *self.converged.borrow();
        let turned = turned || encryption.revision() != self.encryption_revision;
        if !changed && !turned && now.since(self.published_at) < SAMPLE_PERIOD {
            return None;
        }
        let base = cursor::base(&self.local, state.generation);
        self.index_base = self.index_base.max(base);
        self.revision = core.revision();
        self.publish(core, now, clock, encryption);
        changed.then(|| self.index())
    }

    /// Updates the detector statistics for the next snapshot.
    pub(in crate::node) fn note(&mut self, event: &Event, now: SystemTime) {
        self.record.note(event, now);
    }

    /// Sets the total of datagrams dropped by the rate limiter.
    pub(in crate::node) fn count_refused(&mut self, refused: u64) {
        self.refused = refused;
    }

    /// The member addresses in the latest snapshot.
    pub(in crate::node) fn addresses(&self) -> Vec<SocketAddr> {
        let snapshot = self.slot.load();
        let members = snapshot.members.iter();
        members.filter_map(|member| member.address).collect()
    }

    fn stats(&self, core: &Node) -> Stats {
        let mut stats = core.stats().clone();
        stats.rejected.add(Rejection::Limit, self.refused);
        stats
    }

    /// Renews the explanations that have changed.
    fn explain(&mut self, core: &Node, now: Instant, clock: &Clock) {
        let revision = core.evidence_revision();
        if revision == self.explained {
            return;
        }
        let at = clock.wall_time(now);
        let mut all = (*self.explanations).clone();
        let mut since = self.explained;
        if all.len() > EXPLANATIONS_MAX {
            all.clear();
            since = 0;
        }
        let changed = core.explained_since(since, now);
        all.extend(changed.map(|(member, what)| (member, Explained { at, what }.into())));
        self.explained = revision;
        self.explanations = all.into();
    }

    fn publish(&mut self, core: &Node, now: Instant, clock: &Clock, encryption: &Encryption) {
        self.shown = core.state();
        self.published_at = now;
        self.explain(core, now, clock);
        let mut members: Vec<MemberView> = core
            .members(now)
            .map(|member| view(member, clock))
            .collect();
        let mut remembered: Vec<Remembered> = Vec::new();
        for member in core.remembered(now) {
            let last_seen = clock.wall_time(now).checked_sub(member.silence);
            let last_seen = last_seen.unwrap_or(SystemTime::UNIX_EPOCH);
            if member.stored {
                members.push(stored(&member, last_seen));
            }
            remembered.push(Remembered {
                name: member.name,
                address: member.address,
                node_id: member.node_id,
                generation: member.generation,
                last_seen,
            });
        }
        members.sort_by(|one, other| one.name.cmp(&other.name));
        remembered.sort_by(|one, other| one.name.cmp(&other.name));
        let sealing = encryption.view(|address| name_at(address, &members, &remembered));
        self.encryption_revision = encryption.revision();
        self.slot.store(Arc::new(Snapshot {
            cluster: self.cluster.clone(),
            local: self.local.clone(),
            index: self.index(),
            fingerprint: core.fingerprint(),
            agreement: core.agreement(now),
            unreached: core
                .unreached()
                .into_iter()
                .map(|pair| unreached(pair, clock))
                .collect(),
            made: std::time::Instant::now(),
            members,
            remembered,
            explanations: Arc::clone(&self.explanations),
            node: NodeView {
                node_id: self.node_id,
                bound: self.bound,
                readiness: readiness(&self.shown),
                returning: self.shown.returning,
                rival: self.shown.rival,
                clock_skew: self.shown.clock_skew,
                isolated: self.shown.isolated,
                local_health: self.shown.local_health,
                miss_rate: self.shown.miss_rate,
                stream_answered: self.shown.stream_answered_at.map(|at| clock.wall_time(at)),
                started: self.started,
                queued_updates: self.shown.queued_updates,
                queues: self.shown.queues(),
                backlog: self.backlog.now(),
                store: self.store.condition(),
                sealing,
                quality: self.record.quality(),
                stats: encryption.complete(self.stats(core)),
            },
        }));
        // Notify last, so that watchers see the new snapshot.
        self.converged.send_replace(core.has_converged());
    }
}

/// The member or cached peer at `address`.
fn name_at(
    address: SocketAddr,
    members: &[MemberView],
    remembered: &[Remembered],
) -> Option<NodeName> {
    let listed = members.iter().map(|it| (it.address, &it.name));
    let others = remembered.iter().map(|it| (Some(it.address), &it.name));
    let mut known = listed.chain(others);
    let (_, name) = known.find(|&(at, _)| at == Some(address))?;
    Some(name.clone())
}

fn readiness(state: &NodeState) -> Readiness {
    match state {
        NodeState { leaving: true, .. } => Readiness::Leaving,
        NodeState {
            forgotten: true, ..
        } => Readiness::Forgotten,
        NodeState { ready: true, .. } => Readiness::Ready,
        NodeState {
            rival: Some(Rival { prevails: true, .. }),
            ..
        } => Readiness::Conflict,
        NodeState {
            clock_ahead: true, ..
        } => Readiness::ClockAhead,
        _ => Readiness::Joining,
    }
}

fn view(member: MemberState, clock: &Clock) -> MemberView {
    let current = member.heartbeat.generation == member.generation;
    MemberView {
        address: member.metadata.as_ref().map(|metadata| metadata.address),
        version: if current {
            member.heartbeat.version
        } else {
            Default::default()
        },
        since: clock.wall_time(member.since),
        maintenance_until: member.maintenance_ends.map(|at| clock.wall_time(at)),
        name: member.name,
        status: member.status,
        local: member.local,
        node_id: member.node_id,
        generation: member.generation,
        incarnation: member.incarnation,
        phi: member.phi,
        rtt: member.round_trip,
        metadata: member.metadata,
        isolated_verdict: member.isolated_verdict,
        stored: false,
    }
}

fn unreached(pair: UnreachedPair, clock: &Clock) -> UnreachedView {
    UnreachedView {
        observer: pair.observer,
        subject: pair.subject,
        datagram: pair.datagram,
        stream: pair.stream,
        heard: pair.heard,
        since: clock.wall_time(pair.since),
        cause: pair.cause,
    }
}

/// A member that only an earlier run has seen.
fn stored(member: &member::Remembered, last_seen: SystemTime) -> MemberView {
    MemberView {
        name: member.name.clone(),
        address: Some(member.address),
        status: Status::Dead,
        local: false,
        node_id: member.node_id,
        generation: member.generation,
        version: Version::default(),
        incarnation: Incarnation::default(),
        phi: 0.0,
        rtt: None,
        since: last_seen,
        metadata: None,
        maintenance_until: None,
        isolated_verdict: false,
        stored: true,
    }
}
