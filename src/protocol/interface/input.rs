//! The inputs with which a driver reports packets, time, resolved addresses and stored events to the core.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::effects::{ExchangeId, StreamId, WatchEnd};
use crate::member::{EventRef, NameHash, UserEvent};

/// Something that has happened outside the node: on the network, on a clock, in the resolver or in the store.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Input<'a> {
    /// A datagram was received.
    Datagram {
        /// The source address.
        from: SocketAddr,
        /// The payload.
        payload: &'a [u8],
    },
    /// A frame was received on an incoming stream.
    Request {
        /// The stream on which to answer.
        stream: StreamId,
        /// The source address.
        from: SocketAddr,
        /// The frame without its length prefix.
        frame: &'a [u8],
    },
    /// A frame was received on an outgoing stream.
    Reply {
        /// The stream.
        exchange: ExchangeId,
        /// The frame without its length prefix.
        frame: &'a [u8],
    },
    /// An incoming stream was closed, whether or not its answer was delivered.
    StreamClosed {
        /// The stream.
        stream: StreamId,
    },
    /// An outgoing stream ended, successfully or not.
    ExchangeEnded {
        /// The stream.
        exchange: ExchangeId,
    },
    /// Like [`ExchangeEnded`](Input::ExchangeEnded), for a connection that the peer's host refused. If its
    /// watches were closed too, a node that has no witnesses left can declare the member dead.
    ExchangeRefused {
        /// The stream.
        exchange: ExchangeId,
    },
    /// A connection that [`WatchAction::Connect`](crate::protocol::WatchAction::Connect) requested has ended.
    WatchEnded {
        /// The connection.
        exchange: ExchangeId,
        /// The way in which it ended.
        end: WatchEnd,
    },
    /// The application has called a member. That never changes a status. A failure triggers an early
    /// probe, at most once per period for each member and four times in total. Ignored for unlisted members.
    #[doc(hidden)]
    Traffic {
        /// The member's name hash.
        member: NameHash,
        /// The counts since the previous report.
        tally: TrafficTally,
    },

    /// The clock has reached the deadline. The only input that fires timers.
    Deadline,
    /// The wall clock was stepped.
    WallClock {
        /// The time since the Unix epoch.
        since_epoch: Duration,
    },

    /// Join addresses have been resolved. The node joins a cluster through them.
    Join {
        /// The addresses.
        addresses: &'a [SocketAddr],
    },
    /// The lookups of the join list have ended, so the node may found a cluster with its joiners. It drops
    /// the addresses from [`Join`](Input::Join) that are not among these.
    SeedsResolved(&'a [SocketAddr]),

    /// Events that were reported as [`Event::User`](crate::protocol::Event::User) are durable, so that they can be
    /// acknowledged.
    Stored {
        /// The stored events.
        events: &'a [EventRef],
    },
    /// The store did not log these received events, because their idempotency keys belong to others.
    /// Their origins are told so. Pass this before their [`Stored`](Input::Stored).
    EventsRejected(&'a [EventRef]),
    /// The store has accepted this many events that have yet to be [published](crate::protocol::Command::Publish).
    /// A leave or restart waits for them.
    EventsPending(usize),
    /// The store has answered a [`Notification::ReadEvents`](crate::protocol::Notification::ReadEvents).
    EventsRead {
        /// The stream named in the notification.
        stream: StreamId,
        /// The retained events of each range in sequence order, or `None` if the read failed. Each
        /// range may be cut off after its first retained event.
        events: Option<&'a [Arc<UserEvent>]>,
    },
}

/// The results of the application's own requests to a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TrafficTally {
    /// The number of successful requests.
    pub answered: u32,
    /// The number of failed requests.
    pub failed: u32,
}
