//! Everything besides the catalog that decides the response to a query.
//!
//! A client's source address decides whether its queries are forwarded. Linux accepts an IPv6 datagram that forges one
//! of the host's own addresses, unless a firewall drops it. With `self` in `dns_forward_from`, the forger can then
//! cause a lookup, but the response stays on the host.

pub(super) mod policy;

use std::net::{IpAddr, SocketAddr};

use self::policy::Policy;
use super::zone::Zone;

#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) zone: &'a Zone,
    pub(super) policy: Policy,
    /// The addresses of this agent's HTTP listeners.
    pub(super) http: &'a [SocketAddr],
    pub(super) client: Client,
    pub(super) recursion: Recursion,
}

/// The sender of a query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Client {
    pub(super) transport: Transport,
    /// The source address, in canonical form.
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
    /// Only the host names of instances.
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
