//! The work that the core asks of its driver.

use std::time::Duration;

use super::StreamId;
use super::watch::WatchAction;
use crate::member::{EventRange, NodeName};
use crate::wire::QueryHeader;

/// Work that the driver must do. Each kind occurs only if the driver has offered it in
/// [`Startup`](crate::protocol::Startup).
#[derive(Clone, PartialEq, Debug)]
pub enum Notification {
    /// Open, use or close a connection for exit detection.
    Watch(WatchAction),
    /// Read events that a peer needs from the store, and pass them in as
    /// [`Input::EventsRead`](crate::protocol::Input::EventsRead).
    ReadEvents {
        /// The stream on which the peer is waiting.
        stream: StreamId,
        /// The events to read.
        ranges: Vec<EventRange>,
    },
    /// Run the handler of a query, and pass in its result as
    /// [`Command::AnswerQuery`](crate::protocol::Command::AnswerQuery).
    QueryReceived(ReceivedQuery),
}

/// Identifies a [`ReceivedQuery`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QueryToken(pub(in crate::protocol) QueryHeader);

/// A query for the local handler.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ReceivedQuery {
    /// The token for the answer.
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
