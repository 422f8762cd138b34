//! Read-only views of a node, for snapshots, simulators and tests.
//!
//! A member is *listed* while the table shows it: when it is alive or suspect, and for `dead_retention` after it has
//! died or left. A member that an operator has *forgotten* (removed for good) is not listed.
//!
//! A *generation* numbers the runs of a member. A member *holds* this node's table if its own table is equal to it.

mod saving;

use std::sync::Arc;
use std::time::Duration;

use super::Node;
use super::common::heartbeat_phi::ArrivalWindow;
use super::context::{PeriodStart, RunState};
use super::events::{DeliveryState, EventBacklog};
use super::gossip::{AgreementState, UnreachedPair};
use super::interface::effects::{EventStall, Explanation};
use super::lifecycle::{ClusterView, Forgetting, Rival};
use super::stats::{Queue, Stats};
use super::table::Entry;
use crate::member::{
    EventRange, EventRef, Generation, HeartbeatState, Incarnation, Keyring, Metadata, NameHash,
    NodeId, NodeName, Record, Remembered, Status, keyed_hash,
};
use crate::time::Instant;

/// The hash domain of the state hash, which is never sent.
const STATE_DOMAIN: u64 = 16;

/// One listed member, as this node sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberState {
    /// The member's name.
    pub name: NodeName,
    /// Status shown to readers.
    pub status: Status,
    /// Whether it is this node.
    pub local: bool,
    /// The id of the process that holds the name.
    pub node_id: NodeId,
    /// The member's incarnation, which grows each time that it refutes a suspicion or a report of its death.
    pub incarnation: Incarnation,
    /// The member's generation.
    pub generation: Generation,
    /// The latest known heartbeat.
    pub heartbeat: HeartbeatState,
    /// The metadata, once it has arrived. A member that restarts keeps the previous one until then.
    pub metadata: Option<Arc<Metadata>>,
    /// The end of the member's maintenance by the local clock, if it is in one. The metadata has
    /// the reason.
    pub maintenance_ends: Option<Instant>,
    /// The start of the current status, by the local clock.
    pub since: Instant,
    /// The suspicion level. A healthy member exceeds x in at most about 10^-x of samples, and a
    /// suspect or dead member has at least the threshold of its status. At most `PHI_MAX`.
    pub phi: f64,
    /// Smoothed round trip.
    pub round_trip: Option<Duration>,
    /// Whether this node declared the member dead during isolation, without gossiping it.
    pub isolated_verdict: bool,
}

/// A position in the history of one node's member table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableCursor(u64);

/// The condition of this node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct NodeState {
    /// Whether the node has joined, or serves [alone](ClusterView::Alone), and is not leaving.
    pub ready: bool,
    /// Whether the node is still looking for the members of its cluster, as after a restart.
    pub returning: bool,
    /// Whether the node is leaving or has left.
    pub leaving: bool,
    /// Whether the members that it tries to join refuse its generation as ahead of their clocks.
    pub clock_ahead: bool,
    /// Whether the node has lost contact with all members.
    pub isolated: bool,
    /// While the node is evicted for packet loss, the time at which its recovery test starts.
    pub quarantine_ends: Option<Instant>,
    /// The local health score, from 0 (healthy) to 8 (timers are always late).
    pub local_health: u32,
    /// The share of probes of live members that time out.
    pub miss_rate: f64,
    /// The time of the latest reply on an outgoing stream.
    pub stream_answered_at: Option<Instant>,
    /// The number of updates being disseminated.
    pub queued_updates: usize,
    /// The number of user events waiting for a push round.
    pub queued_events: usize,
    /// The number of user events retained for other members.
    pub kept_events: usize,
    /// The number of user events waiting for earlier ones.
    pub held_events: usize,
    /// The number of members being asked directly to acknowledge events.
    pub owed_members: usize,
    /// The number of suspect and dead verdicts that this node holds back while a partition heals.
    pub held_verdicts: usize,
    /// The number of open suspicions.
    pub cases: usize,
    /// The number of pings in flight on behalf of other members.
    pub relaying: usize,
    /// The number of pending probes, including those that have timed out.
    pub open_probes: usize,
    /// The number of open outgoing streams.
    pub streams: usize,
    /// The number of pending metadata fetches.
    pub wanted_metadata: usize,
    /// The number of event sequences with gaps to fetch.
    pub wanted_events: usize,
    /// The generation. It is raised only to supersede a silent earlier one, or to return after
    /// being forgotten.
    pub generation: Generation,
    /// Another process that is known to run under its name.
    #[doc(hidden)]
    pub rival: Option<Rival>,
    /// The seconds by which the wall clock is ahead of the median of the known clocks.
    pub clock_skew: i32,
}

impl NodeState {
    /// The current size of each bounded queue.
    #[must_use]
    #[doc(hidden)]
    pub fn queues(&self) -> [(Queue, usize); 8] {
        [
            (Queue::EventForwarding, self.queued_events),
            (Queue::EventPulls, self.wanted_events),
            (Queue::MetadataPulls, self.wanted_metadata),
            (Queue::HeldVerdicts, self.held_verdicts),
            (Queue::Cases, self.cases),
            (Queue::Relays, self.relaying),
            (Queue::Probes, self.open_probes),
            (Queue::Streams, self.streams),
        ]
    }
}

impl Node {
    /// The status shown for `name`, or `None` if the member is not listed.
    #[must_use]
    pub fn status_of(&self, name: &NodeName) -> Option<Status> {
        let entry = self
            .cx
            .table
            .get(name.hash())
            .filter(|entry| entry.is_shown())?;
        Some(entry.shown_status())
    }

    /// Whether a member has accepted this run's generation, by admitting or probing this node.
    pub(crate) fn was_accepted(&self) -> bool {
        self.subsystems.lifecycle.joins.was_accepted()
    }

    /// The condition of this node.
    #[must_use]
    pub fn state(&self) -> NodeState {
        // An `Outsider` is not a member: it has never joined, was refused, has lost its name or is leaving. A pending
        // `handover` is the first step of a departure, in which the node passes its events on to the others.
        let isolated = self.view() == ClusterView::Alone;
        NodeState {
            ready: (self.cx.run_state == RunState::Ready || isolated)
                && self.view() != ClusterView::Outsider
                && !self.subsystems.lifecycle.handover.is_pending(),
            returning: self.is_returning(),
            leaving: self.cx.run_state == RunState::Leaving
                || self.subsystems.lifecycle.handover.is_pending(),
            clock_ahead: self.subsystems.lifecycle.joins.clock.is_ahead(&self.cx),
            isolated,
            quarantine_ends: self.subsystems.membership.quarantine_ends(),
            local_health: self.cx.health.score(),
            miss_rate: self.cx.loss.share(),
            stream_answered_at: self.subsystems.prober.stream_answered_at(),
            queued_updates: self.subsystems.piggyback.gossip.queued_updates(),
            queued_events: self.subsystems.piggyback.events.queued_count(),
            kept_events: self.subsystems.piggyback.events.retained_count(),
            held_events: self.subsystems.piggyback.events.held_count(),
            owed_members: self.subsystems.piggyback.events.retrying_count(),
            held_verdicts: self.subsystems.membership.deferred_count(),
            cases: self.subsystems.membership.suspicion_count(),
            relaying: self.subsystems.prober.relay_count(),
            open_probes: self.subsystems.prober.pending_count(),
            streams: self.cx.exchange_count(),
            wanted_metadata: self.cx.announced.len(),
            wanted_events: self.subsystems.piggyback.events.gap_count(),
            generation: self.cx.local.generation,
            rival: self.subsystems.lifecycle.conflict.rival(&self.cx),
            clock_skew: self.subsystems.prober.clock_skew(),
        }
    }
}

#[doc(hidden)]
impl Node {
    /// All listed members including this node, ordered by name hash.
    pub fn members(&self, now: Instant) -> impl Iterator<Item = MemberState> + '_ {
        self.cx
            .table
            .iter()
            .filter(|(_, entry)| entry.is_shown())
            .map(move |(member, entry)| self.member_state(member, entry, now))
    }

    /// One listed member.
    #[must_use]
    pub fn member(&self, member: NameHash, now: Instant) -> Option<MemberState> {
        let entry = self.cx.table.get(member).filter(|entry| entry.is_shown())?;
        Some(self.member_state(member, entry, now))
    }

    /// The current position in the history of the table, for [`changed_since`](Self::changed_since).
    #[must_use]
    pub fn table_cursor(&self) -> TableCursor {
        TableCursor(self.cx.table.revision())
    }

    /// The members that were added, changed or removed after `cursor`, possibly with repetitions.
    /// Heartbeats, phi and round trips are not changes. After `None`, read all
    /// [`members`](Self::members) again.
    #[must_use]
    pub fn changed_since(&self, cursor: TableCursor) -> Option<impl Iterator<Item = NameHash>> {
        self.cx.table.changed_since(cursor.0)
    }

    fn member_state(
        &self,
        member: NameHash,
        entry: &Entry<ArrivalWindow>,
        now: Instant,
    ) -> MemberState {
        let local = member == self.cx.local.hash;
        MemberState {
            name: entry.record.name.clone(),
            status: entry.shown_status(),
            local,
            node_id: entry.record.claim.node_id,
            incarnation: entry.record.claim.incarnation,
            generation: entry.record.claim.generation,
            heartbeat: entry.heartbeat(),
            metadata: entry.shown_metadata().cloned(),
            maintenance_ends: self.cx.window_end(member, now),
            since: self.subsystems.membership.shown_since(member, entry),
            phi: if local {
                0.0
            } else {
                self.subsystems.membership.phi(&self.cx, member, entry, now)
            },
            round_trip: self
                .cx
                .contact(member)
                .and_then(|contact| contact.round_trip.mean()),
            isolated_verdict: entry.isolated_verdict,
        }
    }

    /// The gossiped records of all listed and forgotten members including this node, ordered by
    /// name hash. They do not reflect verdicts made during isolation.
    pub fn records(&self) -> impl Iterator<Item = &Arc<Record>> + '_ {
        self.cx
            .table
            .iter()
            .filter(|(_, entry)| entry.listed)
            .map(|(_, entry)| &entry.record)
    }

    /// The record of `name`, or `None` if the member is not listed.
    #[must_use]
    pub fn record_of(&self, name: &NodeName) -> Option<&Arc<Record>> {
        let entry = self
            .cx
            .table
            .get(name.hash())
            .filter(|entry| entry.is_shown())?;
        Some(&entry.record)
    }

    /// The start of this node's first probe period, by its own clock.
    #[must_use]
    pub fn first_period(&self) -> PeriodStart {
        PeriodStart {
            at: self.cx.local.first_period,
            number: 0,
        }
    }

    /// This node's cluster view, which tells whether its member table is complete.
    #[must_use]
    pub fn view(&self) -> ClusterView {
        self.subsystems.lifecycle.views.current()
    }

    /// The view by which service lookups are answered. It differs from [`view`](Node::view) only while the node
    /// announces a leave or a restart, during which it keeps the view that it had.
    #[must_use]
    pub fn lookup_view(&self) -> ClusterView {
        self.subsystems.lifecycle.views.for_lookups()
    }

    /// Whether the table lacks a peer that may be restarting along with this node. The node must not say
    /// that a service does not exist meanwhile, even if its view is whole.
    #[must_use]
    pub fn awaits_restarts(&self) -> bool {
        self.subsystems.lifecycle.rejoin.limits.awaits_restarts()
    }

    /// The longest round trip that does not count as a sign of congestion.
    pub(crate) fn round_trip_max(&self) -> Duration {
        self.cx.backoff.path_max()
    }

    /// The address of `member`, if its large metadata was announced and the fetch is overdue.
    pub(crate) fn address_without_metadata(
        &self,
        member: NameHash,
    ) -> Option<std::net::SocketAddr> {
        if self.cx.announced.is_overdue(member) {
            self.cx.address_of(member)
        } else {
            None
        }
    }

    /// A hash that is equal on nodes with equal tables. Suspect members count as alive.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        self.cx.table.fingerprint()
    }

    /// A counter that grows with every change visible to a reader of the table.
    #[must_use]
    pub fn revision(&self) -> u64 {
        // Readers also see the cached former members.
        self.cx.table.revision() + self.subsystems.lifecycle.rejoin.cache.revision()
    }

    /// A hash of all state that affects future behaviour, for model checkers. It excludes counters,
    /// recorded evidence and the time of the last call, so equal nodes behave alike unless one is
    /// suspended long enough to reset. It costs as much as formatting the whole node.
    #[must_use]
    pub fn state_hash(&self) -> u64 {
        let mut node = self.clone();
        node.cx.now = Instant::ORIGIN;
        node.cx.stats = Stats::default();
        node.cx.table.clear_caches();
        node.subsystems.membership.clear_ledger();
        keyed_hash(STATE_DOMAIN, format!("{node:?}").as_bytes())
    }

    /// The counters since the node started.
    #[must_use]
    pub fn stats(&self) -> &Stats {
        &self.cx.stats
    }

    /// The limits and counters of the probe budget.
    #[must_use]
    pub fn probe_load(&self) -> super::ProbeLoad {
        self.subsystems.prober.load(&self.cx)
    }

    /// The progress of the members towards holding this node's table. The *laggards* are those not known to hold it.
    #[must_use]
    pub fn agreement(&self, now: Instant) -> AgreementState {
        let gossip = &self.subsystems.piggyback.gossip;
        let alive = self.cx.table.alive();
        // Looking for laggards is skipped if there can be none.
        let all_hold_table =
            gossip.agreeing() == alive && !self.subsystems.membership.is_isolated();
        let mut laggards = if all_hold_table {
            Vec::new()
        } else {
            gossip.laggards(&self.cx, now)
        };

        let agree = alive - laggards.len();
        // A member that nobody waits for, as during maintenance, is not named. It does not count as agreeing either.
        laggards.retain(|laggard| self.cx.is_awaited(laggard.name.hash()));
        AgreementState {
            agree,
            laggards,
            ..self.agreement_summary(now)
        }
    }

    /// Like [`agreement`](Self::agreement), but without the cost of listing the laggards.
    pub(crate) fn agreement_summary(&self, now: Instant) -> AgreementState {
        AgreementState {
            fingerprint: self.cx.table.fingerprint(),
            alive: self.cx.table.alive(),
            agree: self.agreeing(),
            laggards: Vec::new(),
            converged: self.has_converged(),
            stable_for: now.since(self.cx.table.changed_at()),
        }
    }

    /// Whether all members are known to have held this node's table, and this node is a connected
    /// member of the cluster. A member that is down during a maintenance window is left out.
    #[must_use]
    pub fn has_converged(&self) -> bool {
        self.subsystems.piggyback.gossip.all_agree(&self.cx) && self.subsystems.is_connected()
    }

    /// The members for which [`Command::AwaitCheckpoint`](super::Command::AwaitCheckpoint) is still
    /// waiting, sorted by name.
    #[must_use]
    pub fn checkpoint_laggards(&self) -> Vec<NodeName> {
        self.subsystems.checkpoints.laggards(&self.cx)
    }

    /// Whether the node will reset its state when it is next called at `now`. That happens after a
    /// suspension of more than a quarter of the tombstone lifetime. A driver should then discard
    /// whatever is queued in its sockets.
    #[must_use]
    pub fn has_overslept(&self, now: Instant) -> bool {
        self.cx.has_overslept(now)
    }

    /// The current metadata of this node, with the version under which it is gossiped.
    #[must_use]
    pub fn own_metadata(&self) -> Option<&Arc<Metadata>> {
        self.cx.own_metadata()
    }

    /// The keyring of this node, or `None` if encryption is off.
    #[must_use]
    pub fn keyring(&self) -> Option<&Arc<Keyring>> {
        self.subsystems.piggyback.keys.keyring()
    }

    /// The records of the other members that are known to have held this node's table.
    pub fn known_holders(&self) -> impl Iterator<Item = &Arc<Record>> + '_ {
        self.subsystems.piggyback.gossip.known_holders(&self.cx)
    }

    /// The number of members known to have held this node's table, including itself.
    #[must_use]
    pub fn agreeing(&self) -> usize {
        self.subsystems.piggyback.gossip.agreeing()
    }

    /// The pairs of active members with a reported blocked path, sorted by name.
    #[must_use]
    pub fn unreached(&self) -> Vec<UnreachedPair> {
        self.subsystems.piggyback.gossip.unreached(&self.cx)
    }

    /// The status of `name` with its reason and all recorded evidence. Returns `None` if the member
    /// is not listed.
    #[must_use]
    pub fn explain(&self, name: &NodeName, now: Instant) -> Option<Explanation> {
        self.subsystems.membership.explain(&self.cx, name, now)
    }

    /// The decision behind the suspect or dead status of `name`. `None` for other members, and if
    /// the status arrived without it: on joining or through anti-entropy.
    #[must_use]
    pub fn decision(&self, name: &NodeName) -> Option<super::Decision> {
        super::membership::decision(&self.cx, name)
    }

    /// The silence that this node allows `name` before it raises a suspicion. `None` unless the member is
    /// alive or suspect.
    #[must_use]
    pub fn allowance(&self, name: &NodeName) -> Option<super::Allowance> {
        self.status_of(name).filter(|status| status.is_active())?;
        Some(self.subsystems.membership.allowance(&self.cx, name.hash()))
    }

    /// The share of recent probes that were lost, if this node's own host is the likely cause. That is so if its link has
    /// been found faulty, or if the loss lasts, affects most of its peers (at least two), and also occurs within its
    /// own zone.
    #[must_use]
    pub fn host_loss(&self) -> Option<f64> {
        self.subsystems.membership.host_loss(&self.cx)
    }

    /// The members whose [decision](Self::decision) says that their process has exited.
    pub fn exited_members(&self) -> impl Iterator<Item = NodeName> {
        self.cx
            .exited_members()
            .filter_map(|member| self.cx.name_of(member))
    }

    pub(crate) fn has_announced_restart(&self, member: NameHash) -> bool {
        self.cx.has_announced_restart(member)
    }

    /// Whether `member` has answered none of this node's probes for a probe period, whatever its status.
    pub(crate) fn is_silent(&self, member: NameHash) -> bool {
        let began = self.subsystems.membership.suspicion_start(member);
        began.is_some_and(|began| self.cx.now.since(began) >= self.cx.config.probe_period)
    }

    /// The members whose exit this node would notice at once.
    pub fn watched(&self) -> impl Iterator<Item = NodeName> + '_ {
        let members = self.subsystems.watches.outgoing.established();
        members.filter_map(|member| self.cx.name_of(member))
    }

    /// A counter that grows whenever evidence is recorded.
    #[must_use]
    pub fn evidence_revision(&self) -> u64 {
        self.subsystems.membership.evidence_revision()
    }

    /// The explanations of members with evidence recorded after `revision`, ordered by name hash.
    pub fn explained_since(
        &self,
        revision: u64,
        now: Instant,
    ) -> impl Iterator<Item = (NameHash, Explanation)> + '_ {
        self.subsystems
            .membership
            .explained_since(&self.cx, revision, now)
    }

    /// The phi of this node's open suspicion of `name`, or `None` if there is none.
    #[must_use]
    pub fn case_phi(&self, name: &NodeName) -> Option<f64> {
        self.subsystems.membership.case_phi(name)
    }

    /// Another process known to run under this node's name.
    #[must_use]
    pub fn rival(&self) -> Option<Rival> {
        self.subsystems.lifecycle.conflict.rival(&self.cx)
    }

    /// The progress of forgetting `name`.
    #[must_use]
    pub fn forgetting(&self, name: &NodeName) -> Forgetting {
        self.subsystems.lifecycle.forgetting(&self.cx, name)
    }

    /// The forgotten members, whose entries are gossiped but not shown.
    pub(crate) fn forgotten_members(&self) -> impl Iterator<Item = &NodeName> {
        let entries = self.cx.table.iter().map(|(_, entry)| entry);
        entries
            .filter(|entry| entry.is_forgotten())
            .map(|entry| &entry.record.name)
    }

    /// Whether this node is still looking for the members of its cluster, as after a restart. Until
    /// then its table may lack running members.
    #[must_use]
    pub fn is_returning(&self) -> bool {
        let search = &self.subsystems.lifecycle.rejoin.search;
        search.is_returning(&self.cx)
    }

    /// The cached former members that the table does not list, ordered by name hash.
    pub fn remembered(&self, now: Instant) -> impl Iterator<Item = Remembered> + '_ {
        self.subsystems.lifecycle.rejoin.remembered(&self.cx, now)
    }

    /// The delivery progress of an event that this node sent, in this or an earlier generation.
    /// Returns `None` for events of other members and for at-most-once events.
    #[must_use]
    pub fn delivery(&self, event: &EventRef) -> Option<DeliveryState> {
        self.subsystems.piggyback.events.delivery(&self.cx, event)
    }

    /// The ranges of this node's events that members have reported as lost, oldest first.
    #[must_use]
    pub fn reported_gaps(&self) -> Vec<(NodeName, EventRange)> {
        self.subsystems.piggyback.events.reported_gaps(&self.cx)
    }

    /// The deliveries and fetches of user events that make no progress, sorted.
    #[must_use]
    pub fn event_stalls(&self) -> &[EventStall] {
        self.subsystems.piggyback.events.stalls()
    }

    /// The name of an origin that is in the table or has retained events.
    #[must_use]
    pub fn event_origin(&self, origin: NameHash) -> Option<NodeName> {
        let events = &self.subsystems.piggyback.events;
        events.origin_name(&self.cx, origin)
    }

    /// The members with which small TCP messages passed in the last diagnosis of the network paths, but full-sized
    /// segments did not.
    #[must_use]
    pub fn lost_segments(&self) -> &[NodeName] {
        self.subsystems.prober.lost_segments()
    }

    /// The cluster-wide settings of this node, and of the members that stated theirs in the last
    /// diagnosis.
    #[must_use]
    pub fn shared_settings(&self) -> &[(NodeName, super::SharedSettings)] {
        self.subsystems.prober.shared_settings()
    }

    /// The local events that have not been sent yet, and whether receivers lag behind.
    #[must_use]
    pub fn event_backlog(&self) -> EventBacklog {
        self.subsystems.piggyback.events.event_backlog()
    }
}
