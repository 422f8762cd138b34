//! The gossip sockets: UDP and TCP on one port.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, UdpSocket};

use super::address::interfaces::wildcard_like;
use super::address::{AddressSpec, DEFAULT_GOSSIP_PORT, Host};
use super::memory::VirtualHost;
use super::tcp::Listener;
use super::udp::Udp;
use crate::node::error::StartError;
use crate::system::sockets::allow_rebinding;

/// Requested size of the UDP send and receive buffers. They hold the bursts that arrive while the driver is busy.
const BUFFER_BYTES: usize = 2 * 1024 * 1024;
/// Connections that may wait to be accepted.
const BACKLOG: i32 = 256;
/// With port 0, how many free UDP ports are tried until their TCP port is free too.
const PORT_TRIES: usize = 64;

/// Where the gossip sockets listen.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct Listening {
    pub(in crate::node) address: SocketAddr,
    /// Whether `address` is the IPv6 wildcard and accepts IPv4 too.
    pub(in crate::node) is_dual_stack: bool,
}

impl Listening {
    /// Whether the sockets can talk to addresses of the family of `ip`.
    pub(in crate::node) fn supports(self, ip: IpAddr) -> bool {
        self.is_dual_stack || ip.is_ipv4() == self.address.is_ipv4()
    }

    /// The address to report. For dual-stack sockets it is the wildcard of the advertised family.
    pub(in crate::node) fn reported(self, advertised: SocketAddr) -> SocketAddr {
        if self.is_dual_stack {
            SocketAddr::new(wildcard_like(advertised.ip()), self.address.port())
        } else {
            self.address
        }
    }
}

/// The UDP socket and the TCP listener.
#[derive(Debug)]
pub(in crate::node) struct Sockets {
    pub(in crate::node) udp: Udp,
    pub(in crate::node) tcp: Listener,
    pub(in crate::node) listening: Listening,
}

impl Sockets {
    /// Binds both on an in-memory host, at the port of `spec` or else the default one.
    pub(in crate::node) fn in_memory(
        host: &VirtualHost,
        spec: &AddressSpec,
    ) -> Result<Self, StartError> {
        let port = spec.port().filter(|&port| port != 0);
        let address = SocketAddr::new(host.ip, port.unwrap_or(DEFAULT_GOSSIP_PORT));
        let bound = host.bind(address.port());
        let (udp, tcp) = bound.map_err(|source| StartError::Bind { address, source })?;
        Ok(Sockets {
            udp: Udp::in_memory(udp),
            tcp: Listener::Memory(tcp),
            listening: Listening {
                address,
                is_dual_stack: false,
            },
        })
    }

    /// Binds both. Port 0 selects a port that is free for both. Blocks if `spec` is a host name.
    pub(in crate::node) fn bind(spec: &AddressSpec) -> Result<Self, StartError> {
        let address =
            spec.listen_address(DEFAULT_GOSSIP_PORT)
                .map_err(|source| StartError::Address {
                    setting: "bind",
                    source,
                })?;
        // "Any address" means both families, which takes one dual-stack IPv6 socket. A host may have IPv6 disabled.
        if spec.host == Host::Any {
            let address = (Ipv6Addr::UNSPECIFIED, address.port()).into();
            match bind_free_pair(Listening {
                address,
                is_dual_stack: true,
            }) {
                Ok(sockets) => return Ok(sockets),
                Err(error) => tracing::debug!(%error, "cannot listen on IPv6; trying IPv4 only"),
            }
        }
        bind_free_pair(Listening {
            address,
            is_dual_stack: false,
        })
        .map_err(|source| StartError::Bind { address, source })
    }
}

fn bind_free_pair(listening: Listening) -> io::Result<Sockets> {
    if listening.address.port() == 0 {
        // The last try is the one below, whose error is returned.
        for _ in 1..PORT_TRIES {
            match bind_pair(listening) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                outcome => return outcome,
            }
        }
    }
    bind_pair(listening)
}

fn bind_pair(mut listening: Listening) -> io::Result<Sockets> {
    let udp = bind_udp(listening)?;
    listening.address = udp.local_addr()?;
    Ok(Sockets {
        tcp: Listener::System(bind_tcp(listening)?),
        udp: Udp::new(udp)?,
        listening,
    })
}

/// Leaves `SO_REUSEADDR` off: a second agent on the port must fail, not share the datagrams.
fn bind_udp(listening: Listening) -> io::Result<UdpSocket> {
    let socket = new_socket(listening, Type::DGRAM)?;
    // A smaller buffer only leaves less room for bursts.
    let _ = socket.set_recv_buffer_size(BUFFER_BYTES);
    let _ = socket.set_send_buffer_size(BUFFER_BYTES);
    socket.bind(&listening.address.into())?;
    UdpSocket::from_std(socket.into())
}

fn bind_tcp(listening: Listening) -> io::Result<TcpListener> {
    let socket = new_socket(listening, Type::STREAM)?;
    // A restarted agent must get its port while the connections of the last run are still in `TIME_WAIT`.
    allow_rebinding(&socket)?;
    socket.bind(&listening.address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

fn new_socket(listening: Listening, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(listening.address), kind, None)?;
    if listening.address.is_ipv6() {
        socket.set_only_v6(!listening.is_dual_stack)?;
    }
    socket.set_nonblocking(true)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_sockets_share_a_port_and_a_second_pair_is_refused() {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let first = Sockets::bind(&any.into()).expect("a free port");
        assert!(std::net::TcpStream::connect(first.listening.address).is_ok());
        assert!(std::net::UdpSocket::bind(first.listening.address).is_err());
        let error = Sockets::bind(&first.listening.address.into())
            .expect_err("taken")
            .to_string();
        assert!(
            error.contains(&first.listening.address.to_string()),
            "{error}"
        );
    }

    #[tokio::test]
    async fn an_ipv6_address_can_be_bound() {
        let any = SocketAddr::from(([0, 0, 0, 0, 0, 0, 0, 1], 0));
        let sockets = Sockets::bind(&any.into()).expect("a free port");
        assert!(sockets.listening.address.is_ipv6());
    }
}
