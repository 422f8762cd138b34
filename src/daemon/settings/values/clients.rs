//! The clients that an entry of `http_write_from` or `dns_forward_from` admits.

use std::net::{IpAddr, Ipv6Addr, UdpSocket};

use ipnet::IpNet;

use super::invalid;

/// The word for [`Clients::ThisHost`].
pub(crate) const THIS_HOST: &str = "self";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Clients {
    Network(IpNet),
    /// Loopback, and the other addresses that this host has at the time of a request.
    ThisHost,
    Address(IpAddr),
}

impl Clients {
    /// Parses a network in CIDR notation, a single IP address, or [`THIS_HOST`].
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text.eq_ignore_ascii_case(THIS_HOST) {
            return Ok(Clients::ThisHost);
        }

        if let Ok(ip) = text.parse::<IpAddr>() {
            let ip = ip.to_canonical();
            // As a listen address, 0.0.0.0 means all addresses. Here it would match no client.
            if ip.is_unspecified() {
                return Err(invalid("network", text, &format!("{ip}/0 for all hosts")));
            }
            return Ok(Clients::Address(ip));
        }

        let expected = "one such as 172.17.0.0/16, an IP address, or self for this host";
        match text.parse::<IpNet>() {
            // A network of one host counts as an address, so that it ranks as narrower than `self`.
            Ok(network) if network.prefix_len() == network.max_prefix_len() => {
                Ok(Clients::Address(network.addr()))
            }
            Ok(network) => Ok(Clients::Network(network)),
            Err(_) => Err(invalid("network", text, expected)),
        }
    }

    pub(crate) fn contains(&self, peer: IpAddr) -> bool {
        let peer = peer.to_canonical();
        match self {
            Clients::Network(network) => network.contains(&peer),
            Clients::ThisHost => peer.is_loopback() || is_routed_to_this_host(peer),
            Clients::Address(ip) => *ip == peer,
        }
    }

    /// Of two entries that contain a client, the narrower one has the higher value.
    pub(super) fn narrowness(&self) -> u32 {
        match self {
            Clients::Network(network) => network.prefix_len().into(),
            Clients::ThisHost => u32::MAX - 1,
            Clients::Address(_) => u32::MAX,
        }
    }
}

/// Whether replies to `ip` stay on this host. Connecting a UDP socket only consults the routing table.
///
/// The list of interfaces is not used, because it is too slow to read for each query. It also has link-local and
/// duplicate addresses, which another host may be using.
fn is_routed_to_this_host(ip: IpAddr) -> bool {
    // The test is whether a socket that is connected to `ip` can have `ip` as its source too.
    // - For IPv4, the socket is bound to `ip`. If that is foreign, connecting fails, even with `ip_nonlocal_bind`.
    // - For IPv6, that would succeed, so the kernel is left to choose the source. It takes the destination if that is
    //   its own address (RFC 6724).
    let source = match ip {
        IpAddr::V4(_) => ip,
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let routed = UdpSocket::bind((source, 0)).and_then(|socket| {
        // The port is arbitrary, since nothing is sent.
        socket.connect((ip, 1))?;
        socket.local_addr()
    });
    routed.is_ok_and(|local| local.ip() == ip)
}
