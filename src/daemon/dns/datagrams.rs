//! A UDP socket that replies from the address that was queried. With a wildcard bind the kernel
//! might pick another source address, and the resolver would discard the reply.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::SocketAddr;
use std::os::fd::AsRawFd;

use nix::cmsg_space;
use nix::libc::{in_pktinfo, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::answer::STREAM_BYTES_MAX;

/// The socket and its receive buffers.
pub(super) struct Datagrams {
    socket: UdpSocket,
    bytes: Vec<u8>,
    control: Vec<u8>,
}

/// A query's source address, and the local address it was sent to.
pub(super) struct Client {
    pub(super) from: SockaddrStorage,
    destination: Option<Destination>,
}

enum Destination {
    V4(in_pktinfo),
    V6(in6_pktinfo),
}

impl Datagrams {
    pub(super) async fn bind(address: SocketAddr) -> io::Result<Self> {
        let socket = UdpSocket::bind(address).await?;
        match address.is_ipv4() {
            true => setsockopt(&socket, sockopt::Ipv4PacketInfo, &true),
            false => setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true),
        }?;
        Ok(Datagrams {
            socket,
            bytes: vec![0; usize::from(STREAM_BYTES_MAX)],
            control: cmsg_space!(in_pktinfo, in6_pktinfo),
        })
    }

    /// Receives one datagram.
    pub(super) async fn receive(&mut self) -> io::Result<(&[u8], Client)> {
        let Datagrams {
            socket,
            bytes,
            control,
        } = self;
        let socket = &*socket;
        let next = || take(socket, bytes, control);
        let (length, client) = socket.async_io(Interest::READABLE, next).await?;
        Ok((&self.bytes[..length], client))
    }

    /// Sends a reply without blocking.
    pub(super) fn answer(&self, answer: &[u8], client: &Client) -> io::Result<()> {
        let destination = client
            .destination
            .as_ref()
            .map(|destination| match destination {
                Destination::V4(info) => ControlMessage::Ipv4PacketInfo(info),
                Destination::V6(info) => ControlMessage::Ipv6PacketInfo(info),
            });
        let (descriptor, flags) = (self.socket.as_raw_fd(), MsgFlags::empty());
        self.socket.try_io(Interest::WRITABLE, || {
            let pieces = [IoSlice::new(answer)];
            let to = Some(&client.from);
            sendmsg(descriptor, &pieces, destination.as_slice(), flags, to)?;
            Ok(())
        })
    }
}

fn take(socket: &UdpSocket, bytes: &mut [u8], control: &mut [u8]) -> io::Result<(usize, Client)> {
    let mut pieces = [IoSliceMut::new(bytes)];
    let (descriptor, flags) = (socket.as_raw_fd(), MsgFlags::empty());
    let received = recvmsg::<SockaddrStorage>(descriptor, &mut pieces, Some(control), flags)?;
    let from = received.address.ok_or(io::ErrorKind::AddrNotAvailable)?;
    // Clear the interface index, because the return route may use another interface.
    let destination = received.cmsgs()?.find_map(|info| match info {
        ControlMessageOwned::Ipv4PacketInfo(info) => Some(Destination::V4(in_pktinfo {
            ipi_ifindex: 0,
            ..info
        })),
        ControlMessageOwned::Ipv6PacketInfo(info) => Some(Destination::V6(in6_pktinfo {
            ipi6_ifindex: 0,
            ..info
        })),
        _ => None,
    });
    Ok((received.bytes, Client { from, destination }))
}
