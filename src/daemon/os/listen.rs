//! Opens the sockets of the HTTP and DNS servers.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use rustix::io::Errno;
use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, UdpSocket};

/// The length of the accept queue. All clients with blocking queries may reconnect at once after a restart.
const BACKLOG: i32 = 4096;

/// An address to listen on.
#[derive(Clone, Copy)]
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    /// Whether `[::]` leaves IPv4 to another socket. Otherwise the system's default applies.
    pub(crate) only_v6: bool,
}

impl Endpoint {
    /// The endpoint for one of `all` the addresses of a server. `[::]` would conflict with `0.0.0.0` on the same port,
    /// so it leaves IPv4 to that address if both are listed.
    pub(crate) fn among(address: SocketAddr, all: &[SocketAddr]) -> Self {
        let has_ipv4 = all.contains(&(Ipv4Addr::UNSPECIFIED, address.port()).into());
        let only_v6 = has_ipv4 && address.is_ipv6() && address.ip().is_unspecified();
        Endpoint { address, only_v6 }
    }

    pub(crate) fn tcp(self) -> io::Result<TcpListener> {
        let socket = match self.socket(Type::STREAM) {
            // `[::]` stands for every address, so a kernel without IPv6 gets `0.0.0.0` instead. With `only_v6`, another
            // socket already has that.
            Err(error) if self.is_unsupported_wildcard(&error) && !self.only_v6 => {
                let address = (Ipv4Addr::UNSPECIFIED, self.address.port()).into();
                return Endpoint { address, ..self }.tcp();
            }
            socket => socket?,
        };
        // A restarted agent can then bind while its old connections are still closing.
        socket.set_reuse_address(true)?;
        socket.bind(&self.address.into())?;
        socket.listen(BACKLOG)?;
        TcpListener::from_std(socket.into())
    }

    pub(crate) fn udp(self) -> io::Result<UdpSocket> {
        let socket = self.socket(Type::DGRAM)?;
        socket.bind(&self.address.into())?;
        UdpSocket::from_std(socket.into())
    }

    /// Whether this is `[::]`, and `error` says that the kernel has no IPv6.
    pub(crate) fn is_unsupported_wildcard(self, error: &io::Error) -> bool {
        self.address.is_ipv6()
            && self.address.ip().is_unspecified()
            && Errno::from_io_error(error) == Some(Errno::AFNOSUPPORT)
    }

    fn socket(self, kind: Type) -> io::Result<Socket> {
        let socket = Socket::new(Domain::for_address(self.address), kind, None)?;
        socket.set_nonblocking(true)?;
        if self.only_v6 {
            socket.set_only_v6(true)?;
        }
        Ok(socket)
    }
}

/// Whether `wide` is a wildcard address whose socket also covers the specific address `other`. `[::]` covers IPv4 too.
/// Port 0 stands for a different port each time, so it covers nothing.
pub(crate) fn includes(wide: SocketAddr, other: SocketAddr) -> bool {
    wide.ip().is_unspecified()
        && wide.port() == other.port()
        && wide.port() != 0
        && (wide.is_ipv6() || other.is_ipv4())
        && !other.ip().is_unspecified()
}

/// A listening TCP socket of any process.
pub(crate) struct Listening {
    pub(crate) ip: IpAddr,
    /// The user id of the socket's owner.
    pub(crate) user: u32,
}

/// The listeners on the port and in the family of `address`. The list is empty on a system without Linux's `/proc`.
pub(crate) fn tcp_listeners(address: SocketAddr) -> Vec<Listening> {
    // The kernel's code for the state `LISTEN`.
    const LISTENING: &str = "0A";
    let table = match address {
        SocketAddr::V4(_) => "/proc/net/tcp",
        SocketAddr::V6(_) => "/proc/net/tcp6",
    };
    let port = format!(":{:04X}", address.port());

    let listener = |row: &str| {
        let columns = Vec::from_iter(row.split_whitespace());
        // A row begins with its number, the local and remote address, the state, three counters and the user id.
        let [_, local, _, LISTENING, _, _, _, user, ..] = columns[..] else {
            return None;
        };
        Some(Listening {
            ip: table_ip(local.strip_suffix(&port)?)?,
            user: user.parse().ok()?,
        })
    };
    let table = std::fs::read_to_string(table).unwrap_or_default();
    table.lines().filter_map(listener).collect()
}

/// Reads an address that the kernel has printed as 32-bit words in the host's byte order.
fn table_ip(hex: &str) -> Option<IpAddr> {
    let mut bytes = Vec::new();
    for start in (0..hex.len()).step_by(8) {
        bytes.extend(
            u32::from_str_radix(hex.get(start..start + 8)?, 16)
                .ok()?
                .to_ne_bytes(),
        );
    }
    let v4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from))
        .ok()
}
