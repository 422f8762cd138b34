//! Simulated TCP connections.
//!
//! ```text
//!  caller            callee
//!    |---- connect ---->|   one trip; if nobody listens, a refusal comes back
//!    |<-----------------|   one trip
//!    |---- request ---->|   one trip, plus transfer time and retransmissions
//!    |<----- answer ----|   the same; then the connection ends
//! ```
//!
//! A connection that a rule cuts ends with the caller's timeout.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use rumord::protocol::{ExchangeId, StreamId};

use crate::engine::process_id::ProcessId;

/// Identifies a connection. The callee sees it as the stream id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ConnectionId(u64);

impl ConnectionId {
    /// The callee's stream id.
    #[must_use]
    pub fn stream(self) -> StreamId {
        StreamId(self.0)
    }

    /// The connection that a callee calls `stream`.
    #[must_use]
    pub fn of(stream: StreamId) -> Self {
        ConnectionId(stream.0)
    }
}

/// Frames of a stream, in order.
pub type Frames = Vec<Vec<u8>>;

/// The next step of a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// The request to connect reaches the callee's host.
    Connect(Frames),
    /// The request reaches the callee.
    Request(Frames),
    /// The answer reaches the caller.
    Answer(Frames),
    /// The connection is refused or reset.
    Refused,
    /// The caller times out.
    Timeout,
}

/// One open connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Connection {
    /// The caller.
    pub caller: ProcessId,
    /// The caller's exchange id.
    pub exchange: ExchangeId,
    /// The caller's address.
    pub from: SocketAddr,
    /// The callee's address.
    pub to: SocketAddr,
    /// The callee, once it has accepted.
    pub callee: Option<ProcessId>,
}

/// All open connections.
#[derive(Debug, Default)]
pub struct Connections {
    open: BTreeMap<ConnectionId, Connection>,
    next_id: u64,
}

impl Connections {
    /// Registers a new connection and returns its id.
    pub fn open(&mut self, connection: Connection) -> ConnectionId {
        let id = ConnectionId(self.next_id);
        self.next_id += 1;
        self.open.insert(id, connection);
        id
    }

    /// An open connection.
    #[must_use]
    pub fn get(&self, id: ConnectionId) -> Option<Connection> {
        self.open.get(&id).copied()
    }

    /// Records the process that accepted a connection.
    pub fn accept(&mut self, id: ConnectionId, callee: ProcessId) {
        if let Some(connection) = self.open.get_mut(&id) {
            connection.callee = Some(callee);
        }
    }

    /// Ends a connection. Returns `None` if it had ended already.
    pub fn close(&mut self, id: ConnectionId) -> Option<Connection> {
        self.open.remove(&id)
    }

    /// Connections that `process` has accepted.
    #[must_use]
    pub fn accepted_by(&self, process: ProcessId) -> Vec<ConnectionId> {
        let accepted = |connection: &Connection| connection.callee == Some(process);
        self.open
            .iter()
            .filter(|(_, connection)| accepted(connection))
            .map(|(&id, _)| id)
            .collect()
    }

    /// Ends every connection that `process` has opened, and returns them.
    pub fn abandon(&mut self, process: ProcessId) -> Vec<(ConnectionId, Connection)> {
        let open = std::mem::take(&mut self.open);
        let (opened, others): (BTreeMap<_, _>, _) = open
            .into_iter()
            .partition(|(_, connection)| connection.caller == process);
        self.open = others;
        opened.into_iter().collect()
    }
}
