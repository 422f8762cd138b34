//! Immutable snapshots of the node's state.
//!
//! The *driver*, the task that runs the protocol core, publishes them, and all other tasks read them. A *row* is one
//! member's entry in the table. A member's *metadata* is its address, tags and services.

pub(super) mod authority;
pub(super) mod doubts;
pub(super) mod instances;
pub(super) mod interests;
pub(super) mod loopback;
pub(super) mod outages;
pub(super) mod quality;
pub(super) mod rings;
pub(super) mod row_history;
pub(super) mod selection;
pub(super) mod service_cache;
pub(super) mod tracker;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::member::{
    Generation, Incarnation, Metadata, NameHash, NodeId, NodeName, Status, Version,
};
use crate::node::crypto::encryption::SealingView;
use crate::protocol::{
    AgreementState, ClusterView, EventBacklog, Explanation, Queue, Reach, ReachCause, Rival, Stats,
};
use authority::Authority;
use quality::Quality;

/// A consistent view of the node and its member table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Snapshot {
    /// The cluster's name.
    pub cluster: String,
    /// This node's name.
    pub local: NodeName,
    /// Counts changes of name, address, status, generation, incarnation, tags, services, maintenance and doubt
    /// (whether a lost member may still be running). It never decreases, even across restarts. Each node counts in
    /// its own range, so indexes from different nodes are not comparable.
    pub index: u64,
    /// Equal on two nodes exactly when their tables are equal (suspect counted as alive).
    pub fingerprint: u64,
    /// The progress of convergence on this table.
    #[doc(hidden)]
    pub agreement: AgreementState,
    /// Reported broken paths, sorted by observer and subject.
    #[doc(hidden)]
    pub unreached: Vec<UnreachedView>,
    /// The monotonic time at which the snapshot was taken.
    pub made: std::time::Instant,
    /// All listed members, this node included, sorted by name.
    pub members: Vec<MemberView>,
    /// Cached peers that are not in the table but are still contacted, sorted by name. Those loaded
    /// from the store also appear in `members`, marked `stored`.
    #[doc(hidden)]
    pub remembered: Vec<Remembered>,
    /// Detector evidence about members that this node monitors, recently suspected or declared
    /// dead, or whose status recently changed by gossip.
    #[doc(hidden)]
    pub explanations: Arc<BTreeMap<NameHash, Arc<Explained>>>,
    /// This node itself.
    pub node: NodeView,
    /// Decides which lookups this snapshot may answer.
    pub(crate) authority: Authority,
}

/// The evidence about one member at a point in time.
#[derive(Clone, Debug, PartialEq)]
pub struct Explained {
    /// The time to which the ages in the explanation refer.
    pub at: SystemTime,
    /// The evidence.
    pub what: Explanation,
}

impl Snapshot {
    /// How many members have `status`.
    #[must_use]
    pub fn count(&self, status: Status) -> usize {
        self.members
            .iter()
            .filter(|member| member.status == status)
            .count()
    }

    /// Whether the node can be expected to list every running member: it is ready, and no longer
    /// looking for its cluster.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.node.readiness == Readiness::Ready && !self.node.returning
    }

    /// The node's cluster view, which tells whether its member list is complete.
    #[must_use]
    pub fn view(&self) -> ClusterView {
        match self.node.readiness {
            // The node cannot reach its cluster. It can report what it knows, but not that something does not exist.
            Readiness::Ready if self.node.isolated => ClusterView::Alone,
            // The node expects the table of its cluster within seconds.
            Readiness::Ready | Readiness::Joining if self.node.returning => ClusterView::Searching,
            Readiness::Ready => ClusterView::Whole,
            // The node has never joined, was refused, has lost its name or is leaving.
            _ => ClusterView::Outsider,
        }
    }

    /// Whether the node answers discovery requests and is not leaving. A node that is
    /// [alone](ClusterView::Alone) does, although its member list may be incomplete and its ring empty.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        matches!(self.view(), ClusterView::Alone | ClusterView::Whole)
    }

    /// The running members whose first metadata is overdue. They are the rows that have an address but no metadata,
    /// because until then a row without metadata shows no address.
    ///
    /// Large metadata arrives shortly after the news of its member. Until then, a restarted member is listed with its
    /// previous tags and instances. A new member's metadata is overdue after two probe periods, until it arrives or the
    /// member is dead. `rumord doctor` names such members.
    pub(crate) fn overdue_members(&self) -> impl Iterator<Item = &MemberView> {
        // `queues` pairs each queue with its length. While that of the metadata fetches is empty, no metadata can be
        // overdue, so the scan ends at once.
        let is_fetching = !self.node.queues.contains(&(Queue::MetadataPulls, 0));
        let members = self.members.iter().take_while(move |_| is_fetching);
        members.filter(|member| member.lacks_metadata() && member.address.is_some())
    }

    /// Whether the node is in a cluster with other running members.
    pub(crate) fn has_peers(&self) -> bool {
        self.view() == ClusterView::Whole && self.agreement.alive > 1
    }

    /// Whether the table lists another member that this run has learned of.
    pub(crate) fn has_met_members(&self) -> bool {
        self.members
            .iter()
            .any(|member| !member.local && !member.stored)
    }

    /// Number of broken paths on which UDP fails, entirely or for large datagrams.
    #[must_use]
    pub fn unreached_by_datagram(&self) -> usize {
        let lost = |pair: &&UnreachedView| pair.datagram != Reach::Reachable;
        self.unreached.iter().filter(lost).count()
    }

    /// Number of broken paths on which TCP fails.
    #[must_use]
    pub fn unreached_by_stream(&self) -> usize {
        let lost = |pair: &&UnreachedView| pair.stream == Reach::Unreachable;
        self.unreached.iter().filter(lost).count()
    }

    /// The evidence about `member`, if any is retained.
    #[must_use]
    #[doc(hidden)]
    pub fn explanation(&self, member: &NodeName) -> Option<&Arc<Explained>> {
        self.explanations.get(&member.hash())
    }

    /// Time since this node's table last changed.
    #[must_use]
    pub fn stable_for(&self) -> Duration {
        self.agreement.stable_for + tokio::time::Instant::from_std(self.made).elapsed()
    }

    /// The member of this name, ignoring case. A long name may be given in full or
    /// [shortened](NodeName::shorten).
    #[must_use]
    pub fn member(&self, name: &str) -> Option<&MemberView> {
        let name = NodeName::shorten(name).ok()?;
        let exact = position(&self.members, &name)
            .ok()
            .map(|at| &self.members[at]);
        let is_named =
            |member: &&MemberView| member.name.as_str().eq_ignore_ascii_case(name.as_str());
        exact.or_else(|| self.members.iter().find(is_named))
    }
}

/// The position of the row with exactly this `name`, or else the one at which it would be inserted.
pub(super) fn position(members: &[MemberView], name: &NodeName) -> Result<usize, usize> {
    members.binary_search_by(|row| row.name.cmp(name))
}

/// One row of the table.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberView {
    /// The name that identifies the member in the cluster.
    pub name: NodeName,
    /// Gossip address; unknown until the member's metadata has arrived or is overdue.
    pub address: Option<SocketAddr>,
    /// Status in this node's view.
    pub status: Status,
    /// Whether it is this node.
    pub local: bool,
    /// Identifies the node that holds the name.
    pub node_id: NodeId,
    /// Restart number.
    pub generation: Generation,
    /// Sampled heartbeat version.
    pub version: Version,
    /// The counter that the member raises to refute a suspicion or a false death, as in SWIM.
    pub incarnation: Incarnation,
    /// Sampled suspicion level (0 to 1e6). A healthy member exceeds x in at most about 10^-x of
    /// samples, and a suspect or dead member has at least the threshold of its status.
    pub phi: f64,
    /// Sampled smoothed round-trip time; `None` before the first ack.
    pub rtt: Option<Duration>,
    /// When this node learnt of the present status.
    pub since: SystemTime,
    /// Tags, services and wire versions. A member that restarts keeps the previous ones until the next
    /// have arrived.
    pub metadata: Option<Arc<Metadata>>,
    /// The end of the member's current maintenance, if any. The metadata has the reason.
    pub maintenance_until: Option<SystemTime>,
    /// Whether this node decided the status while isolated. Such a status is not gossiped.
    pub isolated_verdict: bool,
    /// Whether the member is known only from the store. This node alone lists it as dead, since the
    /// time it was last seen.
    pub stored: bool,
}

impl MemberView {
    /// Whether the member is running, but the metadata of its current process is still on the way.
    pub(super) fn awaits_metadata(&self) -> bool {
        let shown = self
            .metadata
            .as_ref()
            .map(|metadata| (metadata.generation, metadata.node_id));
        self.status.is_active() && shown != Some((self.generation, self.node_id))
    }

    /// Whether the member is running, and has no metadata at all.
    pub(super) fn lacks_metadata(&self) -> bool {
        self.status.is_active() && self.metadata.is_none()
    }

    /// The generation to which the metadata belongs. After a restart, it lags until the new metadata has arrived.
    pub(crate) fn described_generation(&self) -> Generation {
        self.metadata
            .as_ref()
            .map_or(self.generation, |metadata| metadata.generation)
    }

    /// Whether the member has asked to be forgotten some time after its death or leave.
    pub(crate) fn is_ephemeral(&self) -> bool {
        self.metadata
            .as_deref()
            .and_then(Metadata::ephemeral_retention)
            .is_some()
    }
}

/// A broken path to a member that is alive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreachedView {
    /// The member that reported the problem.
    pub observer: NodeName,
    /// The member it cannot reach.
    pub subject: NodeName,
    /// Reachability over UDP.
    pub datagram: Reach,
    /// Reachability over TCP.
    pub stream: Reach,
    /// Whether datagrams of the subject arrive at the observer.
    pub heard: bool,
    /// The time at which the problem began.
    pub since: SystemTime,
    /// The likely cause.
    pub cause: ReachCause,
}

/// This node's own state.
#[derive(Clone, Debug)]
pub struct NodeView {
    /// Distinguishes a restart from another node with the same name.
    pub node_id: NodeId,
    /// The address of the gossip sockets. If they listen on both IP families, this is the wildcard
    /// of the family advertised at startup.
    pub bound: SocketAddr,
    /// Whether the node is ready, or why not.
    pub readiness: Readiness,
    /// Whether the node is still looking for the members of its cluster or their metadata, as after a
    /// restart. Meanwhile `members` may be incomplete. Also set once the node has stopped without
    /// leaving.
    pub returning: bool,
    /// Another process that is known to run under this node's name.
    #[doc(hidden)]
    pub rival: Option<Rival>,
    /// Seconds by which the wall clock is ahead of the cluster's median; negative if behind.
    pub clock_skew: i32,
    /// Whether the node has lost contact with all members, or has not found them after a restart.
    pub isolated: bool,
    /// Local health score, from 0 (healthy) to 8 (timers are always late).
    pub local_health: u32,
    /// Fraction of probes of live members that timed out.
    pub miss_rate: f64,
    /// Time of the last reply on an outbound TCP connection.
    pub stream_answered: Option<SystemTime>,
    /// When the process started the node.
    pub started: SystemTime,
    /// Updates waiting to be pushed.
    pub queued_updates: usize,
    /// Lengths of the core's other queues.
    #[doc(hidden)]
    pub queues: [(Queue, usize); 8],
    /// Sampled backlog of user events awaiting delivery.
    #[doc(hidden)]
    pub backlog: EventBacklog,
    /// Sampled health of the store.
    #[doc(hidden)]
    pub store: StoreCondition,
    /// The state of gossip encryption.
    #[doc(hidden)]
    pub sealing: SealingView,
    /// Failure detector statistics.
    #[doc(hidden)]
    pub quality: Quality,
    /// Counters.
    #[doc(hidden)]
    pub stats: Stats,
}

/// Whether a node is ready to serve clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Readiness {
    /// Has not yet exchanged tables with any join address; keeps trying.
    Joining,
    /// Every join address refused this node's generation as ahead of the clock.
    ClockAhead,
    /// Another process holds this node's name, so this node stays silent or is not admitted.
    Conflict,
    /// The node is a working member.
    Ready,
    /// The node is leaving, or has [stopped](crate::node::Node::stop_cause) for any reason.
    Leaving,
}

/// A cached peer: a former member, or one loaded from the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remembered {
    /// The name under which it was last known.
    pub name: NodeName,
    /// Gossip address.
    pub address: SocketAddr,
    /// Identifies the node that held the name.
    pub node_id: NodeId,
    /// Restart number.
    pub generation: Generation,
    /// When it was last known to be alive.
    pub last_seen: SystemTime,
}

/// The health of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreCondition {
    /// The current write error, if any. Data still in memory is not lost.
    pub failure: Option<String>,
    /// Writes that failed since the start.
    pub failures: u64,
    /// Entries of the log that are not written yet.
    pub unsaved_events: u64,
    /// Received events that are not written yet.
    pub unsaved_arrivals: u64,
    /// Number of stored idempotency keys.
    pub keys: u64,
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::member::{SharedTags, WireRange};

    /// A member without tags or services.
    pub(in crate::node) fn member(name: &str, status: Status) -> MemberView {
        let (generation, node_id) = (Generation(1), NodeId(1));
        let address = SocketAddr::from(([127, 0, 0, 1], 7480));
        MemberView {
            name: name.parse().expect("valid"),
            address: Some(address),
            status,
            local: false,
            node_id,
            generation,
            version: Version(1),
            incarnation: Incarnation(0),
            phi: 0.0,
            rtt: None,
            since: SystemTime::UNIX_EPOCH,
            metadata: Some(Arc::new(Metadata {
                generation,
                node_id,
                version: 0,
                address,
                tags: SharedTags::default(),
                services: Vec::new(),
                wire: WireRange { min: 1, max: 1 },
                maintenance: None,
            })),
            maintenance_until: None,
            isolated_verdict: false,
            stored: false,
        }
    }

    /// The snapshot of a node without peers.
    pub(in crate::node) fn empty() -> Snapshot {
        Snapshot {
            cluster: "default".into(),
            local: "n1".parse().expect("valid"),
            index: 0,
            fingerprint: 0,
            agreement: AgreementState {
                fingerprint: 0,
                alive: 1,
                agree: 1,
                laggards: Vec::new(),
                converged: true,
                stable_for: Duration::ZERO,
            },
            unreached: Vec::new(),
            made: std::time::Instant::now(),
            members: Vec::new(),
            remembered: Vec::new(),
            explanations: Arc::default(),
            authority: Authority::default(),
            node: NodeView {
                node_id: NodeId(1),
                bound: SocketAddr::from(([127, 0, 0, 1], 7480)),
                readiness: Readiness::Ready,
                returning: false,
                rival: None,
                clock_skew: 0,
                isolated: false,
                local_health: 0,
                miss_rate: 0.0,
                stream_answered: None,
                started: SystemTime::UNIX_EPOCH,
                queued_updates: 0,
                queues: [(Queue::Relays, 0); 8],
                backlog: EventBacklog::default(),
                store: StoreCondition::default(),
                sealing: SealingView::default(),
                quality: Quality::default(),
                stats: Stats::default(),
            },
        }
    }
}
