//! The extensible input and output types of [`Node::handle_command`](super::Node::handle_command).
//!
//! [`Input`], [`Outbox`] and [`Event`](super::Event) are exhaustive, so they cannot grow without
//! breaking callers. New operations are added to [`Command`] and new results to [`Notification`].

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::outbox::{ExchangeId, StreamId, WatchAction, WatchEnd};
use super::{Input, MetadataOutcome, Outbox, ProbeLoad};
use crate::member::{
    Attribute, Coordinate, EventRange, EventRef, Generation, MetadataError, NodeName, QueryError,
    QueryReply, Remembered, ServiceChange, ServiceError, UserEvent,
};
use crate::wire::QueryHeader;

/// An operation on a node. [`Node::start`](super::Node::start) does the work of those that configure or
/// restore a new node, in the right order.
#[derive(Debug)]
#[non_exhaustive]
pub enum Command<'a> {
    /// Handles an [`Input`].
    Input(Input<'a>),
    /// Changes the advertised address within the current generation and announces it to the
    /// cluster. The node must already receive at the new address. The result is reported as
    /// [`Notification::AddressSet`].
    SetAddress(SocketAddr),
    /// Drops the join addresses from [`Input::Join`] that are not among these. This also says that
    /// the lookups of the join list have ended, so that the node may found a cluster with its joiners.
    RetainSeeds(&'a [SocketAddr]),
    /// Like [`Input::ExchangeEnded`], for a connection that the peer's host refused. If its
    /// watches were closed too, a node that has no witnesses left can declare the member dead.
    ExchangeRefused(ExchangeId),
    /// Changes the local service instances atomically. The result is reported as
    /// [`Notification::ServicesChanged`].
    ChangeServices(&'a [ServiceChange]),
    /// Sets an attribute of the local member. The result is reported as
    /// [`Event::MetadataSet`](super::Event::MetadataSet).
    SetAttribute(Attribute, &'a str),
    /// Like [`Input::Forget`], but without waiting for the probe, so it also works on an
    /// isolated node. A member that is still running returns with a new generation.
    ForceForget(&'a NodeName),
    /// Like [`Input::Leave`], for a process that will be started again at once. Members keep its
    /// status and services for twice their pause tolerance, at most a minute, and then resume
    /// failure detection. The result is reported as
    /// [`Event::LeaveCompleted`](super::Event::LeaveCompleted), after which the caller stops the
    /// node.
    AnnounceRestart {
        /// The maximum wait for acks. The announcement is limited to a quarter of the grace period.
        timeout: Duration,
    },
    /// Declares that members also announce a restart when they are removed for good, as pods do. One
    /// that does not return then counts as having left after some minutes.
    ExpectScaleDowns,
    /// Turns on exit detection. The caller must then execute every [`Notification::Watch`], and
    /// therefore pass all inputs as commands.
    EnableWatches,
    /// Reports the end of a connection that [`WatchAction::Connect`] requested.
    WatchEnded {
        /// The connection.
        exchange: ExchangeId,
        /// The way in which it ended.
        end: WatchEnd,
    },
    /// Fetches missing and outdated [coordinates](super::Node::coordinates), then reports
    /// [`Notification::CoordinatesRefreshed`].
    RefreshCoordinates,
    /// Sends a query. The result is reported at once as [`Notification::QueryStarted`]. Until the
    /// query has finished, every input must be passed as a command.
    Query {
        /// The name by which members choose a handler.
        name: &'a str,
        /// The handlers' input.
        payload: &'a [u8],
        /// The recipients, which may include this node.
        members: &'a [NodeName],
        /// The maximum wait for responses.
        timeout: Duration,
    },
    /// Declares that the caller handles [`Notification::QueryReceived`]. Until then the node tells
    /// origins that it has no handler. From now on, every input must be passed as a command.
    ServeQueries,
    /// Answers a [`Notification::QueryReceived`]. Only the first answer counts.
    AnswerQuery {
        /// The token from the notification.
        token: QueryToken,
        /// The handler's result.
        answer: QueryAnswer,
    },
    /// Declares that the caller stores events. The node then requests events that have left its
    /// cache with [`Notification::ReadEvents`], and pauses delivery while many events await
    /// [`Input::Stored`]. From now on, [`Input::Request`] must be passed as a command.
    AttachEventStore {
        /// The gaps that earlier runs reported.
        gaps: &'a [EventRange],
    },
    /// Names the origins of the unexpired events in the attached store. Their events are offered to
    /// peers even if the table does not list them.
    OfferEventsOf(&'a [NodeName]),
    /// Sets the time of this member's first start, so that it skips events that are known to be
    /// older. Pass this at startup, unless the time is unknown.
    SetFirstStart {
        /// The wall-clock time, which is ignored.
        unix_ms: u64,
        /// The time that has passed since. Too low a value loses events.
        age: Duration,
        /// Origins whose events are never skipped.
        peers: &'a [NodeName],
    },
    /// Restores the [`last_view`](super::Node::last_view) of the previous run. Pass this before
    /// [`Input::Remember`]. Without it, the node presumes that its recent peers are running.
    RestoreView(&'a super::LastView),
    /// States that stored at-least-once events, and their predecessors, are at least this old.
    /// Other events of earlier runs count as new, so a new member may receive them.
    RestoreEventAges(&'a [(EventRef, Duration)]),
    /// States for how long the members from [`Input::Remember`] have been known. Pass this along with
    /// the ages of events, or a member whose clock stood still may skip events that it is owed.
    RestorePeerAges(&'a [(NodeName, Duration)]),
    /// Restores [`Node::last_handed_over`](super::Node::last_handed_over) of an earlier run. Without
    /// it, a leave waits until the members have acknowledged that run's events again.
    RestoreHandover(EventRef),
    /// Sets the number of accepted events that have yet to be passed to [`Input::Publish`]. A leave
    /// or restart waits for them.
    ExpectEvents(usize),
    /// States that the store did not log these received events, because their idempotency keys belong
    /// to others. Their origins are told so. Pass this before their [`Input::Stored`].
    RejectEvents(&'a [EventRef]),
    /// Finds out whether every alive member has all that this node has now, or something newer, and
    /// then reports [`Notification::CheckpointReached`]. This works only while the table keeps
    /// changing; use [`Input::AwaitAgreement`] along with it.
    AwaitCheckpoint {
        /// Names the present state of the table, and must grow with it, as its revision does. An
        /// earlier mark continues the wait for that state.
        mark: u64,
        /// The maximum wait.
        length: Duration,
    },
    /// Answers a [`Notification::ReadEvents`].
    EventsRead {
        /// The stream named in the notification.
        stream: StreamId,
        /// The retained events of each range in sequence order, or `None` if the read failed. Each
        /// range may be cut off after its first retained event.
        events: Option<&'a [Arc<UserEvent>]>,
    },
    /// Sets one tag of the local member, or removes it. The result is reported as
    /// [`Event::MetadataSet`](super::Event::MetadataSet).
    SetTag(&'a str, Option<&'a str>),
    /// Hands over the local events as [`Input::Leave`] does, but announces nothing, so that members
    /// list the node as dead once it stops. The end is reported as
    /// [`Event::LeaveCompleted`](super::Event::LeaveCompleted), after which the caller stops the node.
    HandOver {
        /// The maximum wait for the members to store the events.
        timeout: Duration,
    },
}

impl<'a> From<Input<'a>> for Command<'a> {
    fn from(input: Input<'a>) -> Self {
        Command::Input(input)
    }
}

/// A result that has no [`Event`](super::Event) variant.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub enum Notification {
    /// The result of [`Command::SetAddress`]. After an error the address is unchanged.
    AddressSet(Result<MetadataOutcome, MetadataError>),
    /// A socket operation for exit detection. Occurs only after [`Command::EnableWatches`].
    Watch(WatchAction),
    /// The local coordinate was updated from a probe.
    CoordinateMoved(Coordinate),
    /// All earlier [`Command::RefreshCoordinates`] have completed.
    CoordinatesRefreshed,
    /// The result of [`Command::Query`]: the query's id, or the reason it was refused.
    QueryStarted(Result<u64, QueryError>),
    /// The result of a local query for one of its recipients.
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
    /// A new query has arrived. Should be answered with [`Command::AnswerQuery`].
    QueryReceived(ReceivedQuery),
    /// The result of [`Command::ChangeServices`]. After an error nothing has changed.
    ServicesChanged(Result<MetadataOutcome, ServiceError>),
    /// Probes were shed or the back-off factor has changed. Sent at most once per probe period.
    ProbeLoad(ProbeLoad),
    /// A peer needs events from the store. Must be answered with [`Command::EventsRead`].
    ReadEvents {
        /// The stream on which the peer is waiting.
        stream: StreamId,
        /// The events to read.
        ranges: Vec<EventRange>,
    },
    /// A member's metadata was updated from a gossiped patch.
    MetadataPatched,
    /// A member's metadata was fetched whole, because no patch applied.
    MetadataFetched,
    /// The set of stalled transfers of events has changed to this.
    EventStalls(Vec<EventStall>),
    /// Events of this origin are skipped because they precede the first start.
    EarlierEventsSkipped(NodeName),
    /// This node learned that it was forgotten, and has taken a new generation.
    ForgottenWhileRunning,
    /// A leave or restart ends although no other member has acknowledged this many local events.
    EventsNotHandedOver(usize),
    /// Peers knew a later state of this node, as after a revert to a snapshot. It has taken a new
    /// generation, and publishes again the events whose numbers may have been used before.
    Reverted(Renumbering),
    /// The waits of [`Command::AwaitCheckpoint`] with this mark or a lower one have succeeded.
    CheckpointReached(u64),
    /// This member has announced that it will restart. It may be reported more than once.
    RestartAnnounced(NodeName),
    /// A leave or restart ends although only some active members have acknowledged this many local events.
    EventsPartlyHandedOver(usize),
    /// The node starts without contacting these saved members, because it left them and has a new join
    /// list. It has moved to another cluster, or else its cluster's only seed was replaced.
    SavedMembersIgnored(Vec<Remembered>),
    /// This many payload bytes went to members of other zones. Sent at most once per probe period.
    ///
    /// The receivers are alive or suspect, and both sides have tags. Packet headers, encryption, exit watches
    /// and the traffic of locks are not counted.
    SentToOtherZones(u64),
    /// A running member was refused, because it has no wire version in common with this node. Sent at most once
    /// a minute.
    IncompatibleMember {
        /// Its name.
        name: NodeName,
        /// Its gossip address.
        address: SocketAddr,
        /// The versions that it speaks.
        wire: crate::member::WireRange,
    },
}

/// New identities for the last at-least-once events of a local generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Renumbering {
    /// The first of the events. It need not exist.
    pub first: EventRef,
    /// The generation in which they are numbered from 1. The node continues in the next one.
    pub to: Generation,
}

impl Renumbering {
    /// The new identity of `event`, if it is affected.
    #[must_use]
    pub fn apply(&self, event: &EventRef) -> Option<EventRef> {
        let offset = event.sequence.checked_sub(self.first.sequence)?;
        let sequence = event.sequence;
        (*event
            == EventRef {
                sequence,
                ..self.first
            })
        .then_some(EventRef {
            generation: self.to,
            sequence: offset + 1,
            ..*event
        })
    }

    /// The generation in which the node continues.
    #[must_use]
    pub fn next_generation(&self) -> Generation {
        Generation(self.to.0 + 1)
    }
}

/// A transfer of at-least-once events that makes no progress.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum EventStall {
    /// This alive member does not acknowledge the local events.
    Delivery(NodeName),
    /// Fetches of this origin's events fail.
    Fetch(NodeName),
}

impl fmt::Display for EventStall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EventStall::Delivery(member) => {
                write!(f, "{member} does not acknowledge this node's events")
            }
            EventStall::Fetch(origin) => write!(f, "the events of {origin} cannot be fetched"),
        }
    }
}

/// Identifies a [`ReceivedQuery`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QueryToken(pub(super) QueryHeader);

/// A query for the local handler.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ReceivedQuery {
    /// The token for [`Command::AnswerQuery`].
    pub token: QueryToken,
    /// The member that sent the query.
    pub origin: NodeName,
    /// The query's id on the origin.
    pub id: u64,
    /// The query's name.
    pub name: String,
    /// The handler's input.
    pub payload: Vec<u8>,
    /// The time until the origin stops waiting.
    pub timeout: Duration,
}

/// A handler's result.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum QueryAnswer {
    /// A response of at most [`QUERY_BYTES_MAX`](crate::member::QUERY_BYTES_MAX).
    Response(Vec<u8>),
    /// The reason why the handler failed.
    Failed(String),
    /// No handler accepts the query.
    NoHandler,
}

/// The output of one or more commands. The caller drains the buffer and reuses it.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct Effects {
    /// Bytes to send and events to report.
    pub outbox: Outbox,
    /// Further results, in order.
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
