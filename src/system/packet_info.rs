//! Reads and sets the local address of a datagram (`IP_PKTINFO`, `IPV6_PKTINFO`).
//!
//! A socket that listens on all addresses needs this to reply from the address that the peer contacted. Otherwise the
//! kernel picks the source by route, and the peer's firewall or NAT may not recognise the reply.

pub(crate) use platform::{enable, try_receive, try_send};

#[cfg(any(target_os = "linux", target_os = "macos"))]
mod platform {
    use std::io::{self, IoSlice, IoSliceMut};
    use std::net::{IpAddr, SocketAddr};
    use std::os::fd::AsRawFd;

    use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
    use nix::sys::socket::{
        ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg,
        setsockopt, sockopt,
    };
    use tokio::io::Interest;
    use tokio::net::UdpSocket;

    /// Room for the control messages, aligned for their headers.
    #[repr(align(8))]
    struct ControlBuffer([u8; 128]);

    /// Makes `socket` report the local address of each datagram.
    pub(crate) fn enable(socket: &UdpSocket) -> io::Result<()> {
        match socket.local_addr()? {
            SocketAddr::V4(_) => setsockopt(socket, sockopt::Ipv4PacketInfo, &true)?,
            SocketAddr::V6(_) => setsockopt(socket, sockopt::Ipv6RecvPacketInfo, &true)?,
        }
        Ok(())
    }

    /// Returns the length, the sender and, if enabled, the local address of the next datagram.
    pub(crate) fn try_receive(
        socket: &UdpSocket,
        buffer: &mut [u8],
    ) -> io::Result<(usize, SocketAddr, Option<IpAddr>)> {
        socket.try_io(Interest::READABLE, || {
            let mut buffers = [IoSliceMut::new(buffer)];
            let mut control = ControlBuffer([0; 128]);
            let message = recvmsg::<SockaddrStorage>(
                socket.as_raw_fd(),
                &mut buffers,
                Some(&mut control.0),
                MsgFlags::empty(),
            )?;

            let from = message.address.and_then(|address| {
                let v4 = address
                    .as_sockaddr_in()
                    .map(|&v4| SocketAddr::V4(v4.into()));
                v4.or_else(|| {
                    address
                        .as_sockaddr_in6()
                        .map(|&v6| SocketAddr::V6(v6.into()))
                })
            });
            let local = message.cmsgs()?.find_map(|control| match control {
                ControlMessageOwned::Ipv4PacketInfo(info) => {
                    // `s_addr` is already in network byte order.
                    Some(info.ipi_addr.s_addr.to_ne_bytes().into())
                }
                ControlMessageOwned::Ipv6PacketInfo(info) => Some(info.ipi6_addr.s6_addr.into()),
                _ => None,
            });

            Ok((
                message.bytes,
                from.ok_or(io::ErrorKind::AddrNotAvailable)?,
                local,
            ))
        })
    }

    /// Sends a datagram from the local address `source`. The route still selects the interface.
    pub(crate) fn try_send(
        socket: &UdpSocket,
        payload: &[u8],
        source: IpAddr,
        to: SocketAddr,
    ) -> io::Result<usize> {
        let send = |control: ControlMessage<'_>| {
            let buffers = [IoSlice::new(payload)];
            let to = SockaddrStorage::from(to);
            let flags = MsgFlags::empty();
            sendmsg(socket.as_raw_fd(), &buffers, &[control], flags, Some(&to))
                .map_err(io::Error::from)
        };

        // The interface index 0 means any. IPv4 takes the source from `ipi_spec_dst`, and ignores `ipi_addr`.
        match source {
            IpAddr::V4(ip) => send(ControlMessage::Ipv4PacketInfo(&in_pktinfo {
                ipi_ifindex: 0,
                ipi_spec_dst: in_addr {
                    s_addr: u32::from_ne_bytes(ip.octets()),
                },
                ipi_addr: in_addr { s_addr: 0 },
            })),
            IpAddr::V6(ip) => send(ControlMessage::Ipv6PacketInfo(&in6_pktinfo {
                ipi6_ifindex: 0,
                ipi6_addr: in6_addr {
                    s6_addr: ip.octets(),
                },
            })),
        }
    }
}

/// Other systems leave the choice of the source address to the kernel.
#[cfg(not(any(target_os = "linux", target_os = "macos")))]
mod platform {
    use std::io;
    use std::net::{IpAddr, SocketAddr};

    use tokio::net::UdpSocket;

    pub(crate) fn enable(_socket: &UdpSocket) -> io::Result<()> {
        Ok(())
    }

    pub(crate) fn try_receive(
        socket: &UdpSocket,
        buffer: &mut [u8],
    ) -> io::Result<(usize, SocketAddr, Option<IpAddr>)> {
        let (bytes, from) = socket.try_recv_from(buffer)?;
        Ok((bytes, from, None))
    }

    pub(crate) fn try_send(
        socket: &UdpSocket,
        payload: &[u8],
        _source: IpAddr,
        to: SocketAddr,
    ) -> io::Result<usize> {
        socket.try_send_to(payload, to)
    }
}
