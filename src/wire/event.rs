//! User event messages: gossip, acknowledgements, high-water marks (heads) and fetches over TCP.
//!
//! The *origin* is the member that published an event. A *generation* is one run of its process. Its events of one
//! generation and delivery guarantee form a *sequence*, or *series*, in which they are numbered. A member's *head* in a
//! sequence is the number up to which it has no gaps.
//!
//! ```text
//!  gossip     A --Events------> some   in rounds; receivers forward events that are new to them
//!  ack        C --EventAcks---> B,A    aggregated acks, back along the first two incoming links
//!  retry      A --Events------> C      from the origin, to members that have not acknowledged
//!             A <--EventAcks--- C      C's high-water mark
//!  sync       A --EventHeads--> B      checksums on ping and ack differ although both were idle
//!             A <--EventHeads-- B      the heads where B is ahead; B fetches where A is ahead
//!  fetch      A --EventPull---> B      (stream) the ranges that A lacks
//!             A <--EventAges--- B      the ages of the events
//!             A <--EventValues- B      the events, and the ranges that B still retains
//! ```

use std::sync::Arc;

use bincode::{Decode, Encode};

use super::values::holders::Holders;
use super::values::list::List;
use super::values::peer::Sender;
use super::values::{Fingerprint, GenerationLow};
use crate::member::{
    Delivery, EventRef, Generation, NameHash, NodeId, NodeName, UserEvent, Version,
};

/// Maximum events per message.
pub const EVENTS_PER_MESSAGE_MAX: usize = 1024;
/// Maximum heads per message, chosen to fit a stream frame.
pub const EVENT_HEADS_MAX: usize = 8192;
/// Maximum ranges of events per request.
pub const EVENT_SPANS_MAX: usize = 64;
/// Maximum ages stated for one sequence.
pub(crate) const EVENT_AGES_MAX: usize = 128;

/// The high-water mark of one event sequence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct EventHead {
    /// The member that published the events.
    pub origin: NameHash,
    /// The origin's generation.
    pub generation: Generation,
    /// The delivery guarantee, which selects the sequence.
    pub delivery: Delivery,
    /// The highest sequence number received without gaps.
    pub upto: u64,
}

impl EventHead {
    /// The head whose last event is this one.
    #[must_use]
    pub fn at(event: &EventRef) -> Self {
        EventHead {
            origin: event.origin,
            generation: event.generation,
            delivery: event.delivery,
            upto: event.sequence,
        }
    }
}

/// A range of consecutive events.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct EventSpan {
    /// The member that published the events.
    pub origin: NameHash,
    /// The origin's generation.
    pub generation: Generation,
    /// The delivery guarantee, which selects the sequence.
    pub delivery: Delivery,
    /// The first sequence number.
    pub first: u64,
    /// The last sequence number, inclusive.
    pub last: u64,
}

/// An event as gossiped.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct GossipedEvent {
    /// The hop count, including this hop.
    pub hop: u8,
    /// Whether the origin collects acknowledgements for this and all earlier events.
    pub collects: bool,
    /// The event.
    pub what: EventContent,
}

/// An event or its announcement.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum EventContent {
    /// The complete event.
    Whole(Arc<UserEvent>),
    /// A reference for receivers to fetch. Used if the event is too large for a datagram or most
    /// members already have it.
    Announced(EventRef),
}

impl EventContent {
    /// The event's origin and sequence number.
    #[must_use]
    pub fn event_ref(&self) -> EventRef {
        match self {
            EventContent::Whole(event) => event.event_ref(),
            EventContent::Announced(event) => *event,
        }
    }
}

/// Events sent in a gossip round, or retransmitted by their origin with a request for acks.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Events {
    /// The sending member.
    pub sender: Sender,
    /// The sender's own heads that the receiver is to acknowledge to it.
    pub asked: List<EventHead, 4>,
    /// The events.
    pub items: List<GossipedEvent, EVENTS_PER_MESSAGE_MAX>,
}

/// Acknowledges events for the sender and for other members.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct EventAcks {
    /// The sending member.
    pub sender: Sender,
    /// The sender's high-water marks for the receiver's events.
    pub own: List<EventHead, 8>,
    /// Acknowledgements forwarded for other members.
    pub sets: List<AckSet, 16>,
}

/// Members that have all events up to a head.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct AckSet {
    /// The acknowledged high-water mark.
    pub head: EventHead,
    /// The acknowledging members.
    pub who: AckHolders,
}

/// A set of members, by index or by name, whichever is shorter and usable.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum AckHolders {
    /// Indexes into the alive members of a member table. Valid only for receivers whose table has the same fingerprint,
    /// which is a checksum of the table.
    Places {
        /// The table's fingerprint.
        table: Fingerprint,
        /// The indexes.
        holders: Holders,
    },
    /// Name hashes, used while tables are changing.
    Names(List<(NameHash, GenerationLow), 96>),
}

/// The sender's high-water marks, for anti-entropy.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct EventHeads {
    /// The sending member.
    pub sender: Sender,
    /// The heads. A response contains only those ahead of the request's.
    pub heads: List<EventHead, EVENT_HEADS_MAX>,
    /// Whether the receiver should reply with its own heads.
    pub asks: bool,
}

/// Requests missing events. Opens a stream.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct EventPull {
    /// The sending member.
    pub sender: Sender,
    /// The requested ranges.
    pub wanted: List<EventSpan, EVENT_SPANS_MAX>,
}

/// Answers a pull, in one or several frames.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct EventValues {
    /// The sending member.
    pub sender: Sender,
    /// The requested events, in request and sequence order.
    pub events: List<Arc<UserEvent>, EVENTS_PER_MESSAGE_MAX>,
    /// In the last frame, the retained range of each requested sequence that the sender knows. An
    /// empty range has `first > last`.
    ///
    /// In an earlier frame, each span ends at the last event that an origin sent before a requested generation. The
    /// receiver needs that to deliver the generations in order.
    pub kept: List<EventSpan, EVENT_SPANS_MAX>,
    /// Whether this is the last frame.
    pub last: bool,
}

/// Lower bounds on ages, in milliseconds, for the events that follow. They tell a member which events were sent before
/// it joined.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct EventAges {
    /// The intended recipient, and the milliseconds for which the sender has known it.
    pub recipient: Option<(NodeId, u64)>,
    pub series: List<SeriesAges, EVENT_SPANS_MAX>,
    /// Samples of the sender's own events that no member has acknowledged.
    pub samples: EventSamples,
    /// In the reply to a fetch, a requested generation whose last events the sender has published again as a new
    /// sequence, after its host was reverted to a snapshot.
    pub renumbered: Option<Generation>,
}

/// References to events, each with a hash of its content.
///
/// An origin whose host was reverted to a snapshot uses sequence numbers again. A receiver notices that if it has an
/// event with another hash under the same number. A message samples at most the predecessor of each event that it
/// carries, and three more: the predecessor of the first event that it mentions, the last that it mentions, and the
/// first unacknowledged one.
pub type EventSamples = List<(EventRef, u64), { EVENTS_PER_MESSAGE_MAX + 3 }>;

/// The ages within one at-least-once sequence.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct SeriesAges {
    pub origin: NodeName,
    pub generation: Generation,
    /// Sequence numbers, each with the age of the events up to it.
    pub ages: List<(u64, u64), EVENT_AGES_MAX>,
}

/// The sender's knowledge of the recipient, where that seems newer than the recipient's own. It tells a recipient that
/// its host was reverted to a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub(crate) struct Ahead {
    pub generation: Generation,
    /// The latest known heartbeat of that generation.
    pub version: Version,
    /// A sequence number under which two different events have arrived.
    pub reused: Option<u64>,
}
