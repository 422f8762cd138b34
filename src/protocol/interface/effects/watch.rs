//! The socket operations of exit detection.

use std::net::SocketAddr;

use super::{ExchangeId, StreamId};

/// An operation on a *watch*: an idle TCP connection that the kernel closes when the process at the
/// other end exits.
///
/// Apply these before the transmits of the same call. Both ends need TCP keepalive, and neither may
/// half-close the connection or time it out.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum WatchAction {
    /// Connect and send a frame. Pass received frames as `Input::Reply`, and report the end as
    /// `Input::WatchEnded`.
    Connect {
        /// The id of the connection.
        exchange: ExchangeId,
        /// The watched member's address.
        to: SocketAddr,
        /// The request.
        frame: Vec<u8>,
    },
    /// Send the last frame of the handshake.
    Confirm {
        /// The connection.
        exchange: ExchangeId,
        /// The watched member's address.
        to: SocketAddr,
        /// The confirmation.
        frame: Vec<u8>,
    },
    /// Close an outgoing connection.
    Close {
        /// The connection.
        exchange: ExchangeId,
    },
    /// Answer a request but keep reading its stream until a `Transmit::Answer` ends it. If that has
    /// no frames, reset the connection, so that its end does not look like an exit.
    Accept {
        /// The stream on which the request arrived.
        stream: StreamId,
        /// The answer.
        frame: Vec<u8>,
    },
}

/// The way in which an outgoing watch connection ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum WatchEnd {
    /// The peer closed it in an orderly way (FIN).
    Closed,
    /// The attempt to connect was refused (`ECONNREFUSED`).
    Refused,
    /// Anything else, such as a reset, a timeout or a local error.
    Failed,
}
