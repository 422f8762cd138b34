//! A UDP socket that replies from the address that was queried. With a wildcard bind the kernel
//! might pick another source address, and the resolver would discard the reply.

use std::io;
use std::net::{IpAddr, SocketAddr};

use tokio::io::Interest;
use tokio::net::UdpSocket;

use crate::daemon::dns::answer::STREAM_BYTES_MAX;
use crate::daemon::os::listen::Endpoint;
use crate::system::packet_info;

/// The socket and its receive buffer.
pub(super) struct Datagrams {
    socket: UdpSocket,
    buffer: Vec<u8>,
}

/// A query's source address, and on a wildcard socket the local address it was sent to.
pub(super) struct Sender {
    pub(crate) from: SocketAddr,
    pub(crate) to: Option<IpAddr>,
}

impl Datagrams {
    pub(crate) fn bind(endpoint: Endpoint) -> io::Result<Self> {
        let socket = endpoint.udp()?;
        if endpoint.address.ip().is_unspecified()
            && let Err(error) = packet_info::enable(&socket)
        {
            tracing::warn!(%error, "cannot choose the source address of DNS responses");
        }
        let buffer = vec![0; usize::from(STREAM_BYTES_MAX)];
        Ok(Datagrams { socket, buffer })
    }

    /// Receives one datagram.
    pub(crate) async fn receive(&mut self) -> io::Result<(&[u8], Sender)> {
        let next = || packet_info::try_receive(&self.socket, &mut self.buffer);
        let (length, from, to) = self.socket.async_io(Interest::READABLE, next).await?;
        Ok((&self.buffer[..length], Sender { from, to }))
    }

    /// Sends a reply without blocking.
    pub(crate) fn answer(&self, answer: &[u8], sender: &Sender) -> io::Result<usize> {
        // If the system refuses this source address, the kernel chooses one.
        if let Some(source) = sender.to
            && let Ok(sent) = packet_info::try_send(&self.socket, answer, source, sender.from)
        {
            return Ok(sent);
        }
        self.socket.try_send_to(answer, sender.from)
    }
}
