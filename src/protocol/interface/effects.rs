//! The outputs of the core, in a buffer that the caller owns. The core does no I/O itself. Its caller, the *driver*,
//! sends the bytes and acts on the events.
//!
//! A member's *generation* grows with each restart, and its *incarnation* each time that it refutes a suspicion. An
//! `Event` is a report to the driver. A *user event* is an application's message to the cluster, and its *origin* is
//! the member that published it.

mod delivery;
mod evidence;
mod notification;
mod paths;
mod watch;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::member::{
    Coordinate, EventRef, Generation, Incarnation, KeyId, Keyring, NodeName, QueryReply,
    Remembered, Status, UserEvent, WireRange,
};
use crate::protocol::stats::{ProbeLoad, labels};

pub use delivery::{EventStall, Renumbering};
pub use evidence::{
    Accusation, Allowance, AllowanceBasis, CasePhase, CaseReport, Decision, Evidence, Explanation,
    HeartbeatReport, OwnReport, PhiSample, ProbeReport, ProbeWay, Refutation, RefutationReport,
    Thresholds, TrafficReport, VerdictReport, WitnessReport,
};
pub use notification::{Notification, QueryToken, ReceivedQuery};
pub use paths::{Inquiry, PathReport, PathsReport};
pub use watch::{WatchAction, WatchEnd};

/// A stream that this node opened, numbered by the core.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct ExchangeId(pub u64);

/// A stream that a peer opened, numbered by the driver.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct StreamId(pub u64);

/// Bytes to be sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Transmit {
    /// Send one datagram.
    Datagram {
        /// The destination address.
        to: SocketAddr,
        /// The whole payload, at most `datagram_bytes_max` long.
        payload: Vec<u8>,
    },
    /// Open a stream, send the frames, and hand every frame that comes back to the core as
    /// `Input::Reply`; report the end as `Input::ExchangeEnded`.
    Open {
        /// The id of the stream in subsequent inputs.
        exchange: ExchangeId,
        /// The destination address.
        to: SocketAddr,
        /// The request, in order.
        frames: Vec<Vec<u8>>,
        /// The timeout of the whole exchange.
        timeout: Duration,
    },
    /// Answer a request that came as `Input::Request`, then close the stream.
    Answer {
        /// The stream on which the request arrived.
        stream: StreamId,
        /// The frames of the answer, in order. If there are none, the stream is just closed.
        frames: Vec<Vec<u8>>,
    },
}

labels! {
    /// The kind of membership change.
    EventKind {
        /// A member joined, or returned after being dead or having left.
        MemberUp = "member-up",
        /// A member is suspected.
        MemberSuspect = "member-suspect",
        /// A member is dead.
        MemberDead = "member-dead",
        /// A member left gracefully.
        MemberLeft = "member-left",
        /// A member was removed for good. The member reports this too if it is running.
        MemberForgotten = "member-forgotten",
        /// A member started a new generation before the old one was seen to end.
        MemberRestarted = "member-restarted",
        /// A member's address, tags or services changed, or a suspicion was refuted.
        MemberUpdated = "member-updated",
        /// Two processes claim one name.
        Conflict = "conflict",
        /// This node lost or regained contact with everybody.
        Isolated = "isolated",
    }
}

/// A change in the local membership table.
#[derive(Clone, PartialEq, Debug)]
pub struct MemberEvent {
    /// The kind of membership change.
    pub kind: EventKind,
    /// The member's name.
    pub member: NodeName,
    /// The member's address, if known.
    pub address: Option<SocketAddr>,
    /// For a conflict the address of the other process, when known.
    pub rival: Option<SocketAddr>,
    /// The member's generation.
    pub generation: Generation,
    /// The member's incarnation, which grows with each refutation.
    pub incarnation: Incarnation,
    /// The previous status, or `None` for a new member.
    pub from: Option<Status>,
    /// The new status.
    pub to: Status,
    /// The evidence for a change to suspect or dead.
    pub evidence: Option<Evidence>,
}

/// The outcome of a join attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum JoinOutcome {
    /// The peer admitted this node and sent its table.
    Joined {
        /// The resulting number of alive and suspect members, including this node.
        members: usize,
    },
    /// The address is this node's own.
    Itself,
    /// The peer refused the join.
    Refused(RefusalReason),
    /// The peer did not answer.
    Unreachable,
}

labels! {
    /// The reason why a join was refused.
    RefusalReason {
        /// The peer belongs to another cluster.
        Cluster = "cluster",
        /// A running process holds the name.
        NameConflict = "name-conflict",
        /// The generation is more than a day ahead of the peer's clock.
        FutureGeneration = "future-generation",
        /// The peer does not accept this node's record or its wire version.
        Record = "record",
        /// This node does not speak the peer's wire version.
        Version = "version",
        /// The member was removed from the cluster, and needs a new generation to come back.
        Forgotten = "forgotten",
        /// The peer is leaving, is overloaded, or has yet to learn this node's new address.
        Unavailable = "unavailable",
        /// The peer uses another key, or only one side uses encryption.
        Key = "key",
    }
}

/// The effect of a change to the local metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MetadataOutcome {
    /// The metadata already had this value.
    Unchanged,
    /// An item was added.
    Added,
    /// An item was replaced or removed.
    Changed,
    /// The item to remove does not exist.
    Absent,
}

/// The keys that a member holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeysHeld {
    /// The keys accepted for decryption, ordered by id.
    pub keys: Vec<KeyId>,
    /// The key used for encryption.
    pub primary: KeyId,
}

/// The result of a keyring poll.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyringReport {
    /// The keyring of this node.
    pub ring: Arc<Keyring>,
    /// The keys of each alive member including this node, sorted by name.
    pub held: Vec<(NodeName, KeysHeld)>,
    /// Members that are presumed alive but did not answer, sorted. They include those known only
    /// from an earlier run, if this node has just restarted, has found none of them, or is alone.
    pub silent: Vec<NodeName>,
}

/// Something that has happened in the node. The variants that the caller must persist say so.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub enum Event {
    // Other members.
    /// The membership table changed.
    Member(MemberEvent),
    /// A suspicion or death was refuted within the same generation, so it was a false positive.
    Mistake {
        /// The member's name.
        member: NodeName,
        /// Suspect or dead.
        status: Status,
        /// The time for which this node showed that status.
        lasted: Duration,
    },
    /// This member has announced that it will restart. It may be reported more than once.
    RestartAnnounced(NodeName),
    /// A running member was refused, because it has no wire version in common with this node. Reported at most
    /// once a minute.
    #[doc(hidden)]
    IncompatibleMember {
        /// Its name.
        name: NodeName,
        /// Its gossip address.
        address: SocketAddr,
        /// The versions that it speaks.
        wire: WireRange,
    },

    // This node.
    /// The node starts without contacting these members of its previous run, because it left them and has a new join
    /// list. It has moved to another cluster, or else its cluster's only seed was replaced.
    #[doc(hidden)]
    SavedMembersIgnored(Vec<Remembered>),
    /// A join attempt ended.
    Join {
        /// The address that was tried.
        address: SocketAddr,
        /// The attempt's outcome.
        outcome: JoinOutcome,
    },
    /// Peers knew a later state of this node, as after a revert to a snapshot. It publishes again the
    /// events whose numbers may have been used before. Persist their new numbers together with the
    /// [generation](Event::GenerationRaised) that follows.
    #[doc(hidden)]
    Reverted(Renumbering),
    /// The local generation was raised past one that the cluster remembers. Persist it before
    /// sending anything from this [`Outgoing`].
    GenerationRaised(Generation),
    /// This node learned that it was forgotten, and has taken a new generation.
    ForgottenWhileRunning,
    /// This node was suspended for so long that it discarded its table and is rejoining.
    StartedOver {
        /// The length of the suspension.
        slept: Duration,
    },
    /// The local wall clock has diverged from the other members' clocks, or agrees with them again.
    ClockSkew {
        /// The seconds by which the clock is ahead; negative if it is behind.
        seconds: i32,
        /// Whether the skew exceeds the limit.
        wrong: bool,
    },
    /// The keyring changed. Persist it and switch to it before sending anything from this
    /// [`Outgoing`].
    #[doc(hidden)]
    KeyringChanged(Arc<Keyring>),

    // User events.
    /// A user event from another member, in its origin's sequence order. It is acknowledged once
    /// the caller confirms it with [`Input::Stored`](crate::protocol::Input::Stored).
    User(Arc<UserEvent>),
    /// Events of another member are lost, because no member retains them any more.
    UserMissed {
        /// The first lost event.
        first: EventRef,
        /// The sequence number of the last lost event.
        last: u64,
    },
    /// Events that this member has published are skipped, because they precede this node's first start.
    EarlierEventsSkipped(NodeName),
    /// The set of stalled transfers of events has changed to this.
    #[doc(hidden)]
    EventStalls(Vec<EventStall>),
    /// A leave or restart ends although no other member has acknowledged this many local events.
    EventsNotHandedOver(usize),
    /// A leave or restart ends although only some active members have acknowledged this many local events.
    EventsPartlyHandedOver(usize),

    // The results of commands and queries.
    /// The leave is complete or has timed out.
    LeaveCompleted {
        /// The number of members that acknowledged it.
        acknowledged: usize,
        /// The number of members that were notified.
        expected: usize,
    },
    /// A local query has its result for one recipient.
    QueryReplied {
        /// The query's id.
        id: u64,
        /// The recipient and its result.
        reply: QueryReply,
    },
    /// All recipients of a local query have been reported.
    QueryFinished {
        /// The query's id.
        id: u64,
    },
    /// Every [`AwaitCheckpoint`](crate::protocol::Command::AwaitCheckpoint) with this mark or a lower one has
    /// succeeded.
    CheckpointReached(u64),
    /// A keyring poll has ended.
    #[doc(hidden)]
    KeyringPolled(KeyringReport),
    /// A path diagnosis has ended. It has no paths if a state reset interrupted it.
    #[doc(hidden)]
    Examined(PathsReport),
    /// All earlier refreshes of the coordinates have completed.
    CoordinatesRefreshed,

    // Measurements.
    /// A probe was answered after this time.
    ProbeAnswered(Duration),
    /// A deadline was handled this much after it was due.
    Late(Duration),
    /// The rate limit has dropped probes, or the factor by which congestion slows probing has changed. Reported at most
    /// once per probe period.
    #[doc(hidden)]
    ProbeLoad(ProbeLoad),
    /// The local coordinate was updated from a probe.
    #[doc(hidden)]
    CoordinateMoved(Coordinate),
    /// A member's metadata was updated from a gossiped patch.
    MetadataPatched,
    /// A member's metadata was fetched whole, because no patch applied.
    MetadataFetched,
    /// This many payload bytes went to members of other zones. Reported at most once per probe period.
    ///
    /// The receivers are alive or suspect, and both sides have tags. Packet headers, encryption, exit watches
    /// and the traffic of locks are not counted.
    SentToOtherZones(u64),
}

impl Event {
    /// Whether the event only feeds metrics. Such events are frequent.
    #[must_use]
    pub fn is_measurement(&self) -> bool {
        matches!(
            self,
            Event::ProbeAnswered(_)
                | Event::Late(_)
                | Event::ProbeLoad(_)
                | Event::CoordinateMoved(_)
                | Event::MetadataPatched
                | Event::MetadataFetched
                | Event::SentToOtherZones(_)
        )
    }
}

/// The output of a node: bytes for its peers, and events for its application.
#[derive(Clone, Debug, Default)]
pub struct Outgoing {
    /// The bytes to send, in order.
    pub transmits: Vec<Transmit>,
    /// The events to report, in order.
    pub events: Vec<Event>,
}

impl Outgoing {
    /// Discards the contents and keeps the allocations.
    pub fn clear(&mut self) {
        self.transmits.clear();
        self.events.clear();
    }
}

/// The output of one or more calls. The caller drains the buffer and reuses it.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct Effects {
    /// Bytes to send and events to report.
    pub outbox: Outgoing,
    /// Work for the driver, in order.
    pub notifications: Vec<Notification>,
}

impl Effects {
    /// Creates an empty buffer.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Empties the buffer and keeps its allocations.
    pub fn clear(&mut self) {
        self.outbox.clear();
        self.notifications.clear();
    }
}
