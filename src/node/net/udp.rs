//! The gossip UDP socket, which replies from the address that a peer contacted.
//!
//! On a wildcard socket the kernel picks the source address by route. If the peer contacted another
//! address of this host, its firewall or NAT would not recognise such a reply.

pub(crate) mod send_failures;

use std::io;
use std::net::{IpAddr, SocketAddr};

use socket2::SockRef;
use tokio::net::UdpSocket;

use self::send_failures::SendTally;
use super::memory;
use super::recent::Recent;
use crate::system::packet_info;
use crate::time::Instant;

/// Maximum datagrams discarded at a time; more than the largest kernel buffer holds.
const DISCARD_MAX: usize = 1 << 20;

/// The length and addresses of a received datagram.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct Received {
    pub(in crate::node) bytes: usize,
    pub(in crate::node) from: SocketAddr,
    /// The local address it was sent to. Known only on a wildcard socket.
    pub(in crate::node) to: Option<IpAddr>,
}

#[derive(Debug)]
enum Socket {
    System(UdpSocket),
    /// A socket of an in-memory network, whose nodes all run in this process.
    Memory(memory::Socket),
}

impl Socket {
    /// Returns the length, the sender, and the local address if it is known.
    fn try_receive(
        &mut self,
        buffer: &mut [u8],
    ) -> io::Result<(usize, SocketAddr, Option<IpAddr>)> {
        match self {
            Socket::System(socket) => packet_info::try_receive(socket, buffer),
            Socket::Memory(socket) => socket
                .try_receive(buffer)
                .map(|(length, from)| (length, from, None)),
        }
    }
}

/// A non-blocking UDP socket. Callers never see IPv4-mapped addresses.
#[derive(Debug)]
pub(in crate::node) struct Udp {
    socket: Socket,
    is_ipv6: bool,
    /// The local address that each peer last contacted.
    contacted: Recent<IpAddr>,
    pub(in crate::node) tally: SendTally,
}

impl Udp {
    pub(super) fn new(socket: UdpSocket) -> io::Result<Self> {
        let address = socket.local_addr()?;
        if address.ip().is_unspecified()
            && let Err(error) = packet_info::enable(&socket)
        {
            tracing::warn!(%error, "cannot choose the source address of UDP replies");
        }
        Ok(Udp::around(Socket::System(socket), address.is_ipv6()))
    }

    pub(super) fn in_memory(socket: memory::Socket) -> Self {
        Udp::around(Socket::Memory(socket), false)
    }

    fn around(socket: Socket, is_ipv6: bool) -> Self {
        Udp {
            socket,
            is_ipv6,
            contacted: Recent::new(),
            tally: SendTally::default(),
        }
    }

    /// Waits until a receive may return a datagram or an error.
    pub(in crate::node) async fn readable(&mut self) {
        match &mut self.socket {
            Socket::System(socket) => drop(socket.readable().await),
            Socket::Memory(socket) => socket.readable().await,
        }
    }

    pub(in crate::node) fn try_receive(
        &mut self,
        buffer: &mut [u8],
        now: Instant,
    ) -> io::Result<Received> {
        let (bytes, from, to) = self.socket.try_receive(buffer)?;
        let from = canonical(from);
        if let Some(to) = to {
            self.contacted.insert(from, to, now);
        }
        Ok(Received {
            bytes,
            from,
            to: to.map(|ip| ip.to_canonical()),
        })
    }

    /// Sends a datagram. A full buffer or a missing route counts as packet loss.
    pub(in crate::node) fn send(&mut self, payload: &[u8], to: SocketAddr, now: Instant) {
        let socket = match &self.socket {
            Socket::System(socket) => socket,
            Socket::Memory(socket) => return socket.send(payload, to),
        };
        let destination = match to {
            SocketAddr::V4(v4) if self.is_ipv6 => (v4.ip().to_ipv6_mapped(), v4.port()).into(),
            _ => to,
        };
        // Reply from the address that the peer contacted. That fails if the host has lost the address since, and
        // the plain send below then lets the kernel choose.
        if let Some(source) = self.contacted.get(to, now)
            && packet_info::try_send(socket, payload, source, destination).is_ok()
        {
            return self.tally.count(to, Ok(payload.len()));
        }
        // This bypasses Tokio, which refuses to send until it has first polled the socket.
        let result = SockRef::from(socket).send_to(payload, &destination.into());
        self.tally.count(
            to,
            result.inspect_err(|error| tracing::debug!(%to, %error, "UDP send failed")),
        );
    }

    /// Discards the datagrams queued in the kernel. After a long suspend, they could bring back members that the
    /// cluster has forgotten.
    pub(in crate::node) fn discard_queued(&mut self, buffer: &mut [u8]) {
        for _ in 0..DISCARD_MAX {
            match self.socket.try_receive(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Ok(_) | Err(_) => {}
            }
        }
    }
}

/// Unmaps the address of an IPv4 peer of a dual-stack socket, so that a member has one address.
pub(super) fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_new_socket_sends_at_once() {
        let peer = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        peer.set_read_timeout(Some(support::BOUND)).unwrap();
        let mut udp = Udp::new(UdpSocket::bind("127.0.0.1:0").await.unwrap()).unwrap();
        udp.send(b"ping", peer.local_addr().unwrap(), Instant::ORIGIN);
        assert_eq!(peer.recv(&mut [0; 8]).unwrap(), 4);
    }
}
