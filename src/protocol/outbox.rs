//! The outputs of the core: transmits and events, in a buffer that the caller owns.

mod evidence;
mod paths;
mod watch;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::member::{
    EventRef, Generation, Incarnation, KeyId, Keyring, KeyringError, MetadataError, NodeName,
    Status, UserEvent,
};

use super::stats::labels;

pub use evidence::{
    Accusation, Allowance, AllowanceBasis, CasePhase, CaseReport, Decision, Evidence, Explanation,
    HeartbeatReport, OwnReport, PhiSample, ProbeReport, ProbeWay, Refutation, RefutationReport,
    Thresholds, TrafficReport, VerdictReport, WitnessReport,
};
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

/// An event for the caller. Variants that require an action say so.
#[derive(Clone, PartialEq, Debug)]
pub enum Event {
    /// The membership table changed.
    Member(MemberEvent),
    /// A join attempt ended.
    Join {
        /// The address.
        address: SocketAddr,
        /// The outcome of a join attempt.
        outcome: JoinOutcome,
    },
    /// A suspicion or death was refuted within the same generation, so it was a false positive.
    Mistake {
        /// The member's name.
        member: NodeName,
        /// Suspect or dead.
        status: Status,
        /// The time for which this node showed that status.
        lasted: Duration,
    },
    /// A probe was answered after this time.
    ProbeAnswered(Duration),
    /// A deadline was handled this much after it was due.
    Late(Duration),
    /// The local wall clock has diverged from the other members' clocks, or agrees with them again.
    /// This is only informational.
    ClockSkew {
        /// The seconds by which the clock is ahead; negative if it is behind.
        seconds: i32,
        /// Whether the skew exceeds the limit.
        wrong: bool,
    },
    /// The local generation was raised past one that the cluster remembers. Persist it before
    /// sending anything from this outbox.
    GenerationRaised(Generation),
    /// The result of a metadata change. After an error the metadata is unchanged.
    MetadataSet(Result<MetadataOutcome, MetadataError>),
    /// This node was suspended for so long that it discarded its table and is rejoining.
    StartedOver {
        /// The length of the suspension.
        slept: Duration,
    },
    /// A user event from another member, in its origin's sequence order. It is acknowledged once
    /// the caller confirms it with [`Input::Stored`](super::Input::Stored).
    User(Arc<UserEvent>),
    /// Events of another member are lost, because no member retains them any more.
    UserMissed {
        /// The first lost event.
        first: EventRef,
        /// The sequence number of the last lost event.
        last: u64,
    },
    /// The keyring changed. Persist it and switch to it before sending anything from this outbox.
    KeyringChanged(Arc<Keyring>),
    /// The result of a keyring change, and whether it had an effect. After an error the keyring is
    /// unchanged.
    KeyringSet(Result<bool, KeyringError>),
    /// The result of a keyring poll.
    KeyringPolled(KeyringReport),
    /// The result of a path diagnosis. It has no paths if a state reset interrupted the diagnosis.
    Examined(PathsReport),
    /// The leave is complete or has timed out.
    LeaveCompleted {
        /// The number of members that acknowledged it.
        acknowledged: usize,
        /// The number of members that were notified.
        expected: usize,
    },
}

/// Outputs of one or more calls of `Node::handle`. The caller empties it and passes it again.
#[derive(Clone, Debug, Default)]
pub struct Outbox {
    /// The bytes to send, in order.
    pub transmits: Vec<Transmit>,
    /// The events to report, in order.
    pub events: Vec<Event>,
}

impl Outbox {
    /// Creates an empty outbox.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Empties the outbox and keeps its allocations.
    pub fn clear(&mut self) {
        self.transmits.clear();
        self.events.clear();
    }
}
