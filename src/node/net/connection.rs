//! What the transport needs of a TCP connection.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::system::sockets;

/// A connection of the system or of an in-memory network. The default methods are those of the latter.
pub(in crate::node) trait Connection:
    AsyncRead + AsyncWrite + Unpin + Send
{
    /// Turns Nagle's algorithm off.
    fn set_nodelay(&self) -> io::Result<()> {
        Ok(())
    }

    /// Limits the unsent data in the kernel, where that is supported. Writes then follow the peer's
    /// progress closely, so that a slow link does not look like a stalled one.
    fn limit_unsent(&self) {}

    fn set_keepalive(&self, _interval: Duration) -> io::Result<()> {
        Ok(())
    }

    /// Closes the connection so that the peer sees an error.
    fn reset(self: Box<Self>) -> io::Result<()>;

    /// The underlying socket, or `None` for an in-memory connection.
    fn into_tcp(self: Box<Self>) -> Option<TcpStream> {
        None
    }
}

impl Connection for TcpStream {
    fn set_nodelay(&self) -> io::Result<()> {
        TcpStream::set_nodelay(self, true)
    }

    fn limit_unsent(&self) {
        // This is one chunk of `write_frame`, whose timeout applies per chunk.
        sockets::limit_unsent(&SockRef::from(self), 16 * 1024);
    }

    fn set_keepalive(&self, interval: Duration) -> io::Result<()> {
        let keepalive = TcpKeepalive::new()
            .with_time(interval)
            .with_interval(interval);
        SockRef::from(self).set_tcp_keepalive(&keepalive)
    }

    fn reset(self: Box<Self>) -> io::Result<()> {
        // With a linger time of zero, dropping the socket sends a reset instead of an orderly close.
        SockRef::from(&*self).set_linger(Some(Duration::ZERO))
    }

    fn into_tcp(self: Box<Self>) -> Option<TcpStream> {
        Some(*self)
    }
}
