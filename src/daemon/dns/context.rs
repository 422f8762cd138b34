//! Everything that decides the response to a DNS query, besides the catalog of members and services.
//!
//! A client's source address decides whether its queries for other zones are forwarded. The setting `dns_forward_from`
//! lists the allowed sources, in which `self` stands for the host's own addresses.
//!
//! Such a source can be forged: Linux accepts an IPv6 datagram from outside that claims one of the host's addresses,
//! unless a firewall drops it. The forger can then cause a lookup, but the response stays on the host.

pub(super) mod policy;

use std::net::{IpAddr, SocketAddr};

use self::policy::Policy;
use super::zone::Zone;

#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) zone: &'a Zone,
    pub(super) policy: Policy,
    /// The addresses of this agent's HTTP listeners, which Consul's clients look up as `consul.service.consul`.
    pub(super) http: &'a [SocketAddr],
    pub(super) client: Client,
    pub(super) recursion: Recursion,
}

/// The sender of a query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Client {
    pub(super) transport: Transport,
    /// The source address, in canonical form: an IPv4-mapped address counts as IPv4.
    pub(super) ip: IpAddr,
    /// The destination address in canonical form, if it is known.
    pub(super) local: Option<IpAddr>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

/// The lookups at recursors, the upstream name servers, that a client may cause.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Recursion {
    /// None, because no recursors are configured.
    Off,
    /// Only the host names that service instances have registered as their addresses.
    HostNames,
    /// Any name outside the zone.
    Full,
}

impl Client {
    pub(super) fn new(transport: Transport, ip: IpAddr, local: Option<IpAddr>) -> Self {
        let local = local.map(|ip| ip.to_canonical());
        Client {
            transport,
            ip: ip.to_canonical(),
            local: local.filter(|ip| !ip.is_unspecified()),
        }
    }
}

impl<'a> Context<'a> {
    /// The context of an agent with the default policy, and without HTTP or recursors.
    pub(super) fn new(zone: &'a Zone, client: Client) -> Self {
        Context {
            zone,
            policy: Policy::default(),
            http: &[],
            client,
            recursion: Recursion::Off,
        }
    }
}
