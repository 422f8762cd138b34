//! The host's interface addresses and routes.
//!
//! A *floating* address moves between hosts, as the virtual IP of a failover pair does. It is useful as a join
//! address, but a node must not advertise it, because it may later lead to another host.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use ipnet::IpNet;

/// Documentation addresses (RFC 5737, RFC 3849), which normally match only a default route. They
/// are looked up in the routing table and never contacted.
pub(crate) const DEFAULT_ROUTE_TARGETS: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(203, 0, 113, 254)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0xffff, 0, 0, 0, 1)),
];
/// Name prefixes of bridges for local containers and virtual machines. Their addresses are usually
/// the same on every host.
const LOCAL_BRIDGES: [&str; 9] = [
    "br-", "cni", "docker", "incusbr", "lxcbr", "lxdbr", "podman", "veth", "virbr",
];

/// One address of a network interface.
#[derive(Clone, Debug)]
pub(crate) struct Interface {
    pub(crate) name: String,
    pub(crate) ip: IpAddr,
    pub(super) is_up: bool,
    network: IpNet,
    is_tunnel: bool,
}

impl Interface {
    /// The name without the label of an alias, such as the `:1` of `eth0:1`.
    fn device(&self) -> &str {
        self.name.split(':').next().unwrap_or_default()
    }

    fn is_local_bridge(&self) -> bool {
        LOCAL_BRIDGES
            .iter()
            .any(|prefix| self.name.starts_with(prefix))
    }

    /// Whether the prefix covers more than this one address.
    fn has_network(&self) -> bool {
        self.network.prefix_len() < self.network.max_prefix_len()
    }
}

/// Lists all interface addresses, each interface's primary address first.
pub(crate) fn list() -> io::Result<Vec<Interface>> {
    let convert = |interface: if_addrs::Interface| {
        let ip = interface.ip();
        let prefix_length = match &interface.addr {
            if_addrs::IfAddr::V4(address) => address.prefixlen,
            if_addrs::IfAddr::V6(address) => address.prefixlen,
        };
        Interface {
            ip,
            is_up: interface.is_oper_up(),
            network: IpNet::new(ip, prefix_length).unwrap_or(ip.into()),
            is_tunnel: interface.is_p2p(),
            name: interface.name,
        }
    };
    Ok(if_addrs::get_if_addrs()?.into_iter().map(convert).collect())
}

/// Whether an interface of this host has the address `ip`. Returns `None` if the interfaces cannot
/// be listed.
#[must_use]
pub fn is_of_this_host(ip: IpAddr) -> Option<bool> {
    // All of 127.0.0.0/8 is local, whatever the interface lists. The route to a local address usually starts at that
    // address, which is a shortcut: listing is slow on a host with thousands of containers.
    if ip.is_loopback() || route_source(SocketAddr::new(ip, 1)) == Some(ip) {
        return Some(true);
    }
    Some(list().ok()?.iter().any(|interface| interface.ip == ip))
}

/// The name of the point-to-point interface that has the address `ip`. WireGuard, Tailscale and other `tun`
/// devices are such interfaces.
pub(crate) fn tunnel_with(ip: IpAddr) -> Option<String> {
    let mut interfaces = list().ok()?.into_iter();
    let tunnel = interfaces.find(|interface| interface.ip == ip && interface.is_tunnel)?;
    Some(tunnel.name)
}

/// This host's address on a network that contains more than half of the `peers`, and is neither a tunnel nor a
/// local bridge.
pub(in crate::node) fn shared_with_most(peers: &[SocketAddr]) -> Option<IpAddr> {
    let is_shared = |interface: &Interface| {
        let neighbours = peers.iter().filter(|peer| {
            interface.network.contains(&peer.ip()) && route_source(**peer) == Some(interface.ip)
        });
        !interface.is_tunnel && !interface.is_local_bridge() && 2 * neighbours.count() > peers.len()
    };
    Some(list().ok()?.into_iter().find(is_shared)?.ip)
}

/// The source address of the route to `target`, if there is a route. Connecting a UDP socket only
/// consults the routing table; no packet is sent. Callers that have only an IP address pass the arbitrary port 1.
pub(in crate::node) fn route_source(target: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((wildcard_like(target.ip()), 0)).ok()?;
    socket.connect(target).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Like [`route_source`], but avoids a floating address. If this host currently holds a floating `target`, the
/// route to it starts at that very address, so the host's primary address is returned instead.
pub(crate) fn own_source(target: SocketAddr) -> Option<IpAddr> {
    let source = route_source(target)?;
    if source != target.ip() || source.is_loopback() {
        return Some(source);
    }

    let default_source = DEFAULT_ROUTE_TARGETS
        .into_iter()
        .find(|ip| ip.is_ipv4() == source.is_ipv4())
        .and_then(|ip| route_source(SocketAddr::new(ip, 1)));
    let mut interfaces = list().unwrap_or_default();
    // Autoconfigured addresses may change at any time, so none of them may replace `source`, which an operator has
    // listed. `source` itself stays in the list, because `primary_address` looks it up there.
    let autoconfigured = autoconfigured_addresses();
    interfaces.retain(|other| other.ip == source || !autoconfigured.contains(&other.ip));
    Some(primary_address(&interfaces, source, default_source).unwrap_or(source))
}

/// The IPv6 addresses from SLAAC or DHCPv6. Only Linux tells them from static ones.
fn autoconfigured_addresses() -> Vec<IpAddr> {
    // The kernel's `IFA_F_PERMANENT`, which an address without a limited lifetime has.
    const PERMANENT: u32 = 0x80;
    let table = std::fs::read_to_string("/proc/thread-self/net/if_inet6").unwrap_or_default();
    let parse = |line: &str| {
        let mut columns = line.split_whitespace();
        let bits = u128::from_str_radix(columns.next()?, 16).ok()?;
        // The interface's number, the prefix length and the scope come between.
        let flags = u32::from_str_radix(columns.nth(3)?, 16).ok()?;
        (flags & PERMANENT == 0).then(|| Ipv6Addr::from_bits(bits).into())
    };
    table.lines().filter_map(parse).collect()
}

/// The primary address to use instead of `ip`, or `None` if `ip` does not look like a floating address.
///
/// An address counts as primary if its prefix covers a network or it is the source of the default route. Any other
/// address is taken for floating. It is replaced by a primary address whose network contains it, or else by one on
/// its interface. The order of the addresses proves nothing, because a floating one may be listed first.
///
/// A floating address that has a network's prefix is not recognised here. In IPv4 that is harmless, because Linux
/// routes to it from the first address of that network. In IPv6, nothing tells the two apart.
fn primary_address(
    interfaces: &[Interface],
    ip: IpAddr,
    default_source: Option<IpAddr>,
) -> Option<IpAddr> {
    let is_default = |address: &Interface| Some(address.ip) == default_source;
    let is_primary = |address: &Interface| address.has_network() || is_default(address);
    let floating = interfaces
        .iter()
        .find(|floating| floating.ip == ip && !is_primary(floating))?;

    let is_usable = |other: &Interface| {
        other.ip.is_ipv4() == ip.is_ipv4()
            && !other.ip.is_loopback()
            && scope_rank(other.ip).is_some()
    };
    // Another interface's network may contain `ip` by chance: when `ip` belongs to a tunnel, which has its own
    // address range, or when that network is a container bridge's private range.
    let shares_network = |other: &Interface| {
        other.network.contains(&ip) && !floating.is_tunnel && !other.is_local_bridge()
    };

    let primary = interfaces
        .iter()
        .filter(|other| is_primary(other) && is_usable(other))
        .filter(|other| other.device() == floating.device() || shares_network(other))
        // Prefer an address whose network contains `ip`, and then the source of the default route.
        .min_by_key(|other| (!other.network.contains(&ip), !is_default(other)))?;
    Some(primary.ip)
}

/// The wildcard address of the same family as `ip`.
pub(in crate::node) fn wildcard_like(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    }
}

/// The address that other hosts are most likely to reach. Ties go to the first one listed.
pub(crate) fn best<'a>(interfaces: impl IntoIterator<Item = &'a Interface>) -> Option<IpAddr> {
    let ranked = interfaces.into_iter().filter_map(|interface| {
        let ip = interface.ip;
        // Earlier fields weigh more, and `false` is better. An interface that is down still beats a local bridge,
        // because it may come up, whereas other hosts never reach the bridge.
        let rank = (
            ip.is_loopback(),
            interface.is_local_bridge(),
            !interface.is_up,
            ip.is_ipv6(),
            scope_rank(ip)?,
        );
        Some((rank, ip))
    });
    ranked.min_by_key(|(rank, _)| *rank).map(|(_, ip)| ip)
}

/// Lower is better; `None` for an unusable address. Public and carrier-grade addresses qualify
/// because some hosts have nothing else (grafana/loki#8634, hashicorp/consul#725).
fn scope_rank(ip: IpAddr) -> Option<u8> {
    match ip {
        _ if ip.is_unspecified() || ip.is_multicast() => None,
        IpAddr::V4(v4) if v4.is_link_local() => None,
        IpAddr::V6(v6) if v6.is_unicast_link_local() => None,
        IpAddr::V4(v4) if v4.is_private() => Some(0),
        IpAddr::V6(v6) if v6.is_unique_local() => Some(0),
        // Carrier-grade NAT (RFC 6598) is reachable only within one provider's network or an overlay such as
        // Tailscale, so it comes last.
        IpAddr::V4(v4) if matches!(v4.octets(), [100, 64..128, ..]) => Some(2),
        _ => Some(1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `NAME IP/BITS`.
    fn interface(text: &str) -> Interface {
        let (name, address) = text.split_once(' ').unwrap();
        let network: IpNet = address.parse().unwrap();
        Interface {
            name: name.into(),
            ip: network.addr(),
            is_up: true,
            network,
            is_tunnel: name.starts_with("wg"),
        }
    }

    #[test]
    fn only_an_added_address_without_a_network_is_replaced() {
        // The first address of each host is the source of its default route, and the last is in its join list.
        for (host, expected) in [
            ("eth0 10.0.0.1/24, eth0 10.0.0.9/32", "10.0.0.1"),
            ("eth0 10.0.0.1/24, eth0:1 192.0.2.9/32", "10.0.0.1"),
            ("eth0 10.0.0.1/32, eth0 192.0.2.9/32", "10.0.0.1"),
            (
                "eth0 10.0.0.1/24, eth0 10.0.1.1/24, eth0 10.0.1.9/32",
                "10.0.1.1",
            ),
            (
                "eth0 10.0.0.1/24, eth1 10.0.1.1/24, vrrp.1 10.0.1.9/32",
                "10.0.1.1",
            ),
            (
                "eth0 10.0.0.1/24, eth0 fe80::1/64, eth0 fd00::1/64, eth0 fd01::9/128",
                "fd00::1",
            ),
            ("eth0 10.0.0.1/24, eth1 10.0.1.1/24", "10.0.1.1"),
            ("eth0 10.0.0.1/24, eth0 10.0.1.1/24", "10.0.1.1"),
            ("eth0 10.0.0.1/24, eth1 10.0.1.1/32", "10.0.1.1"),
            (
                "eth0 10.0.0.1/24, docker0 172.17.0.1/16, eth1 172.17.5.1/32",
                "172.17.5.1",
            ),
            (
                "eth0 10.0.0.1/31, lo 10.9.9.9/32, lo 10.0.1.1/32",
                "10.0.1.1",
            ),
            ("eth0 10.0.0.1/8, wg0 10.0.1.1/32", "10.0.1.1"),
            (
                "eth0 10.0.0.1/31, lo 127.0.0.1/8, lo 10.0.1.1/32",
                "10.0.1.1",
            ),
        ] {
            let interfaces = Vec::from_iter(host.split(", ").map(interface));
            let listed = interfaces.last().unwrap().ip;
            let default_source = Some(interfaces[0].ip);

            let chosen = primary_address(&interfaces, listed, default_source).unwrap_or(listed);
            assert_eq!(chosen.to_string(), expected, "{host}");
        }
    }

    #[test]
    fn the_source_of_the_default_route_is_never_replaced() {
        for host in [
            "eth0 192.0.2.9/32, eth0 10.0.0.1/32",
            "eth0 192.168.5.1/24, eth0 10.0.0.1/32",
            "eth1 10.1.0.1/8, eth0 10.0.0.1/32",
            "eth0 fd00::9/128, eth0 fd00::1/128",
        ] {
            let interfaces = Vec::from_iter(host.split(", ").map(interface));
            let own = interfaces.last().unwrap().ip;

            assert_eq!(primary_address(&interfaces, own, Some(own)), None, "{host}");
        }
    }

    #[test]
    fn addresses_are_ranked_by_how_likely_peers_reach_them() {
        let worst_first = [
            ("eth0", "169.254.1.1", true),
            ("eth0", "fe80::1", true),
            ("lo", "::1", true),
            ("lo", "127.0.0.1", true),
            ("docker0", "172.17.0.1", true),
            ("eth1", "10.0.0.1", false),
            ("eth0", "2001:db8::1", true),
            ("eth0", "fd00::1", true),
            ("eth0", "100.64.1.1", true),
            ("eth0", "192.0.2.1", true),
            ("eth0", "192.168.1.5", true),
        ]
        .map(|(name, ip, is_up)| Interface {
            is_up,
            ..interface(&format!("{name} {ip}/24"))
        });
        assert_eq!(best(&worst_first[..2]), None);
        for last in 2..worst_first.len() {
            assert_eq!(best(&worst_first[..=last]), Some(worst_first[last].ip));
        }
    }

    #[test]
    fn a_route_lookup_sends_nothing() {
        let target = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        let address = target.local_addr().expect("bound");
        assert_eq!(route_source(address), Some(address.ip()));
        target.send_to(b"first", address).expect("sent");
        assert_eq!(
            target.recv_from(&mut [0; 8]).expect("received"),
            (5, address)
        );
    }
}
