//! The protocol's messages and their responses.
//!
//! Each member has a *record* in the member *table*. A *generation* is one run of a member's process. A *stream* is a
//! TCP connection, and `..` marks a message that may come in several parts.
//!
//! ```text
//!  probe      A --Ping--------> B      one member per period
//!             A <--Ack--------- B
//!
//!  indirect   A --PingReq-----> H      B did not answer A in time
//!                               H --Ping--> B
//!                               H <--Ack--- B
//!             A <--RelayedAck-- H      B is alive
//!             A <--Nack-------- H      H cannot reach B either; counts as evidence
//!
//!  reverse    A --PingReq(A)--> H      on demand: tests whether H can reach A
//!                               H --Ping--> A      over a stream if A sent `Extension::BY_STREAM`
//!             A <--RelayedAck-- H
//!
//!  mistaken   A --Ping(B)-----> C      another node or generation has B's address
//!             A <--WrongTarget- C      the probe counts as missed; carries C's record
//!
//!  push       A --News--------> some   changes, in rounds; not answered
//!
//!  stream     A --Ping--------> B      where datagrams fail; also once a minute
//!             A <--Ack--------- B
//!
//!  join       A --Join--------> B      (stream) A's own record
//!             A <--Table.. ---- B      admitted: all records, in frames
//!             A <--Refused----- B      or why not
//!             A <--Superseded-- B      or: that generation was used; retry with a higher one
//!             A <--Busy-------- B      or: overloaded; try one of these members
//!
//!  sync       A --Digest-------> B     tables differ though neither changed lately; see `exchange`
//!             A <--Difference..- B     (over a stream, B may answer Busy instead)
//!             A --Delta..------> B
//!             A <--Difference..- B
//!
//!  large      A --News--------> B      an announcement: metadata too large for a datagram
//!             B --Pull--------> A      (stream) once per member and version
//!             B <--Values------ A
//!
//!  events     A --Events------> some   user events, in rounds; see `event`
//!
//!  keys       A --KeyringPush-> B      in encrypted clusters; see `keyring`
//!             A <-KeyringSummary B
//!
//!  query      A --QueryRequest-> B     repeated until B has an answer; see `query`
//!             A <--QueryStatus-- B
//! ```
//!
//! Ping, PingReq, Ack and News carry [`Gossip`]: the sender's table fingerprint, updates, and the
//! members known to hold that table.

pub(super) mod fast_path;
pub(super) mod fragment;
pub(super) mod watch;

use std::net::SocketAddr;

use bincode::{Decode, Encode};

use super::checkpoint::Checkpoint;
use super::event::{
    EventAcks, EventAges, EventHeads, EventPull, EventSamples, EventValues, Events,
};
use super::exchange::{Delta, Difference, Digest};
use super::extension::coordinate::CoordinateExchange;
use super::extension::{EXTENSIONS_MAX, Extension};
use super::keyring::{KeyringPush, KeyringSummary};
use super::large::{Announcement, Pull, Values};
use super::packing::PART_BYTES_MAX;
use super::query::{QueryRequest, QueryStatus};
use super::values::heartbeats::Heartbeats;
use super::values::holders::Holders;
use super::values::list::List;
use super::values::peer::{Sender, Target};
use super::values::update::{RecordUpdate, StatusUpdate};
use super::values::{
    Centiseconds, Fingerprint, Flags, MissRate, PeriodPhase, ProbeSeq, RefusalCode,
};
use super::{Carrier, DecodeError, codec};
use crate::member::{Generation, NodeId};

/// Piggybacked gossip.
#[derive(Clone, PartialEq, Debug, Default, Encode, Decode)]
pub struct Gossip {
    /// The fingerprint, or checksum, of the sender's table.
    pub fingerprint: Fingerprint,
    /// Facts about the sender's table.
    pub flags: Flags,
    /// Changes, most urgent first.
    pub updates: List<Update, 128>,
    /// Heartbeats of other members.
    pub heartbeats: Heartbeats,
    /// Other members known to hold the sender's table.
    pub holders: Holders,
    /// Optional fields. Receivers skip unknown tags.
    pub extensions: List<Extension, EXTENSIONS_MAX>,
}

/// A direct probe.
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct Ping {
    /// The sending member.
    pub sender: Sender,
    /// The probe's sequence number, echoed in the response.
    pub seq: ProbeSeq,
    /// The member to probe.
    pub target: Target,
    /// The sender's position in its probe schedule.
    pub period: PeriodPhase,
    /// Piggybacked gossip.
    pub gossip: Gossip,
}

/// Acknowledges a [`Ping`].
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct Ack {
    /// The sending member.
    pub sender: Sender,
    /// The sequence number of the ping.
    pub seq: ProbeSeq,
    /// The sender's position in its probe schedule.
    pub period: PeriodPhase,
    /// Piggybacked gossip.
    pub gossip: Gossip,
}

/// Requests an indirect probe.
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct PingReq {
    /// The sending member.
    pub sender: Sender,
    /// The probe's sequence number, echoed in the response.
    pub seq: ProbeSeq,
    /// The member to probe.
    pub target: Target,
    /// Piggybacked gossip.
    pub gossip: Gossip,
}

/// Reports that an indirect probe got no ack.
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct Nack {
    /// The sending member.
    pub sender: Sender,
    /// The sequence number of the ping-req.
    pub seq: ProbeSeq,
    /// The share of the sender's probes of live members that go unanswered. It weights this nack.
    pub miss_rate: MissRate,
    /// Time since the target last answered the sender.
    pub answered: Centiseconds,
    /// Optional fields. Receivers skip unknown tags.
    pub extensions: List<Extension, EXTENSIONS_MAX>,
}

/// Reports that an indirect probe was acknowledged.
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct RelayedAck {
    /// The indirect prober.
    pub sender: Sender,
    /// The sequence number of the ping-req.
    pub seq: ProbeSeq,
    /// Optional fields. Receivers skip unknown tags.
    pub extensions: List<Extension, EXTENSIONS_MAX>,
}

/// Rejects a ping meant for another member or generation.
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct WrongTarget {
    /// The sending member.
    pub sender: Sender,
    /// The sequence number of the ping.
    pub seq: ProbeSeq,
    /// The responder's record, if the reply stays within the size of the ping.
    pub updates: List<Update, 1>,
}

/// Pushes membership updates.
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct News {
    /// The sending member.
    pub sender: Sender,
    /// The updates.
    pub gossip: Gossip,
}

/// Requests to join the cluster. Opens a stream.
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct Join {
    /// The joiner's own record.
    pub record: RecordUpdate,
    /// Optional fields. Receivers skip unknown tags.
    pub extensions: List<Extension, EXTENSIONS_MAX>,
}

/// Part of a table: answers a join.
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct Table {
    /// The sending member.
    pub sender: Sender,
    /// Some records.
    pub records: List<RecordUpdate, 4096>,
    /// Whether this is the last part.
    pub last: bool,
}

/// Declines a join or an anti-entropy stream because the sender is overloaded.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Busy {
    /// Addresses of random alive members to try instead.
    pub others: List<SocketAddr, 8>,
    /// Optional fields. Receivers skip unknown tags.
    pub extensions: List<Extension, EXTENSIONS_MAX>,
}

/// Rejects a join.
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct Refused {
    /// Why the joiner is not admitted.
    pub reason: RefusalCode,
    /// The conflicting record, in a name conflict.
    pub holder: List<RecordUpdate, 1>,
}

/// Asks a joining node to retry with a higher generation, because its own was already used.
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct Superseded {
    /// The last known generation.
    pub generation: Generation,
}

/// One assertion about a member.
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub enum Update {
    /// The full record, for members the receiver may not know.
    Record(RecordUpdate),
    /// Only the status, for members it knows.
    Status(StatusUpdate),
    /// The record without its tags and services, if those are too large for a datagram.
    Announced(Announcement),
}

impl MessageKind {
    /// The kind under which metrics count this one. Two kinds merely add data to another kind, and count as that
    /// kind.
    #[must_use]
    pub const fn counted_as(self) -> Self {
        match self {
            MessageKind::AgedEvents => MessageKind::Events,
            MessageKind::SampledAcks => MessageKind::EventAcks,
            other => other,
        }
    }
}

/// Declares the message enum with its type bytes, names and dispatch.
macro_rules! messages {
    ($($(#[$doc:meta])* $kind:ident($body:ty) = $byte:literal, $word:literal;)+) => {
        /// Any message.
        #[derive(Clone, PartialEq, Debug)]
        #[allow(clippy::large_enum_variant, reason = "built, sent or handled once, never stored")]
        pub enum Message { $($(#[$doc])* $kind($body),)+ }

        /// The type byte of a message.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        #[repr(u8)]
        pub enum MessageKind { $($(#[$doc])* $kind = $byte,)+ }

        impl MessageKind {
            /// Every kind.
            pub const ALL: &'static [MessageKind] = &[$(MessageKind::$kind,)+];

            /// The kind with this type byte.
            #[must_use]
            pub const fn from_wire(byte: u8) -> Option<Self> {
                match byte { $($byte => Some(MessageKind::$kind),)+ _ => None }
            }

            /// The name used in traces and metrics.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(MessageKind::$kind => $word,)+ }
            }
        }

        impl Message {
            /// Its kind.
            #[must_use]
            pub const fn kind(&self) -> MessageKind {
                match self { $(Message::$kind(_) => MessageKind::$kind,)+ }
            }

            pub(super) fn encode_body(&self, bytes: &mut Vec<u8>) {
                match self { $(Message::$kind(body) => codec::encode_into(body, bytes),)+ }
            }

            pub(super) fn decode_body(
                kind: MessageKind,
                body: &[u8],
                carrier: Carrier,
            ) -> Result<Self, DecodeError> {
                match kind {
                    $(MessageKind::$kind => codec::decode(body, carrier).map(Message::$kind),)+
                }
            }
        }
    };
}

messages! {
    // Probes.
    /// See [`Ping`].
    Ping(Ping) = 1, "ping";
    /// See [`Ack`].
    Ack(Ack) = 2, "ack";
    /// See [`PingReq`].
    PingReq(PingReq) = 3, "ping-req";
    /// See [`Nack`].
    Nack(Nack) = 4, "nack";
    /// See [`RelayedAck`].
    RelayedAck(RelayedAck) = 5, "relayed-ack";
    /// See [`WrongTarget`].
    WrongTarget(WrongTarget) = 6, "wrong-target";

    // Gossip and anti-entropy.
    /// See [`News`].
    News(News) = 7, "news";
    /// See [`Digest`].
    Digest(Digest) = 8, "digest";
    /// See [`Difference`].
    Difference(Difference) = 9, "difference";
    /// See [`Delta`].
    Delta(Delta) = 10, "delta";
    /// See [`Checkpoint`].
    Checkpoint(Checkpoint) = 54, "checkpoint";
    /// The reply of a member whose table has reached the checkpoint. The `Target` names that member.
    /// A member that has not reached it sends no reply.
    CheckpointReached(Target) = 55, "checkpoint-reached";

    // Joining.
    /// See [`Join`].
    Join(Join) = 16, "join";
    /// See [`Table`].
    Table(Table) = 17, "table";
    /// See [`Busy`].
    Busy(Busy) = 18, "busy";
    /// See [`Refused`].
    Refused(Refused) = 19, "refused";
    /// See [`Superseded`].
    Superseded(Superseded) = 20, "superseded";
    /// The id and address of a node that has started again, for the peers that left together with it.
    Returned((NodeId, SocketAddr)) = 53, "returned";

    // Large metadata.
    /// See [`Pull`].
    Pull(Pull) = 32, "pull";
    /// A part of metadata that exceeds the limits of a record. After the parts comes [`Values`], which holds only as
    /// much of that metadata as fits a record.
    MetadataPart(List<u8, PART_BYTES_MAX>) = 62, "metadata-part";
    /// See [`Values`].
    Values(Values) = 33, "values";

    // User events.
    /// See [`Events`].
    Events(Events) = 40, "events";
    /// [`Events`] sent by the member that published them, with their ages.
    AgedEvents((EventAges, Events)) = 60, "aged-events";
    /// See [`EventAcks`].
    EventAcks(EventAcks) = 41, "event-acks";
    /// [`EventAcks`] sent to the events' publisher, with a hash of the last event that they cover.
    SampledAcks((EventSamples, EventAcks)) = 61, "sampled-acks";
    /// See [`EventHeads`].
    EventHeads(EventHeads) = 42, "event-heads";
    /// See [`EventPull`].
    EventPull(EventPull) = 43, "event-pull";
    /// The first frame of the reply to an [`EventPull`].
    EventAges(EventAges) = 59, "event-ages";
    /// See [`EventValues`].
    EventValues(EventValues) = 44, "event-values";

    // Keys.
    /// See [`KeyringPush`].
    KeyringPush(KeyringPush) = 48, "keyring-told";
    /// See [`KeyringSummary`].
    KeyringSummary(KeyringSummary) = 49, "keyring-held";

    // Queries.
    /// See [`QueryRequest`].
    QueryRequest(QueryRequest) = 56, "query-request";
    /// See [`QueryStatus`].
    QueryStatus(QueryStatus) = 57, "query-status";

    // Network coordinates.
    /// See [`CoordinateExchange`].
    Coordinate(CoordinateExchange) = 58, "coordinate";
}
