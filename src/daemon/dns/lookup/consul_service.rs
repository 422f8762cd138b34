//! `consul.service.consul`, where Consul's clients look for an agent. It names this agent's HTTP
//! API, because members do not know whether or where their peers serve theirs.
//!
//! The address is the first of these that serves HTTP: the one that received the query, the member's, and any
//! other in `http`.
//!
//! The agent gives a loopback address only to local clients, and only if it serves HTTP nowhere else.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::daemon::dns::context::Context;

/// The name of the service, and of the only zone that has it.
pub(super) const CONSUL: &str = "consul";

/// The HTTP port and its best address in each family for this client, or `None` if the client can
/// reach no listener. `advertised` is the member's address.
///
/// Loopback is the last resort even for a local client, which may be a forwarder such as dnsmasq
/// that asks on behalf of containers or other hosts.
pub(crate) fn endpoint(cx: Context<'_>, advertised: Option<IpAddr>) -> Option<(u16, Vec<IpAddr>)> {
    let bound = cx.http.iter().map(|listener| listener.ip().to_canonical());
    let loopback = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let preferred = cx.client.local.into_iter().chain(advertised);
    let ips = preferred.chain(bound).chain(loopback);
    let mut served: Vec<_> = ips
        .filter(|&ip| !ip.is_unspecified() && !needs_scope(ip))
        .filter_map(|ip| {
            let listener = cx.http.iter().find(|listener| accepts(listener, ip))?;
            Some((ip, listener.port()))
        })
        .collect();
    let is_local = cx.client.ip.is_loopback() || Some(cx.client.ip) == cx.client.local;
    if !is_local || served.iter().any(|(ip, _)| !ip.is_loopback()) {
        served.retain(|(ip, _)| !ip.is_loopback());
    }
    let &(best, port) = served.first()?;
    // An SRV record has one port, so the other family's address must use the same.
    let other = served
        .iter()
        .find(|&&(ip, other_port)| ip.is_ipv4() != best.is_ipv4() && other_port == port);
    let ips = [best].into_iter().chain(other.map(|&(ip, _)| ip));
    Some((port, ips.collect()))
}

/// Whether `listener` accepts connections to the local address `ip`. `[::]` is dual-stack.
fn accepts(listener: &SocketAddr, ip: IpAddr) -> bool {
    match listener.ip().to_canonical() {
        own if own.is_unspecified() => own.is_ipv6() || ip.is_ipv4(),
        own => own == ip,
    }
}

/// Whether `ip` is useless without an interface name, which a record cannot carry.
fn needs_scope(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}
