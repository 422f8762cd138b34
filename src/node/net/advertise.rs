//! Chooses the address that a node advertises, and keeps it current.
//!
//! An address that the operator gave never changes. If the operator gave an interface or a network, the node
//! *follows* it: it takes whichever address the host has there. Otherwise the address is detected: the source of
//! the route to the join addresses, else of the default route, else the best interface address.
//!
//! A detected address changes with the routes until a peer has used it, which *confirms* it. After that it changes
//! only when the host loses it, or when peers reach the node exclusively at other addresses. The node remembers the
//! address that it has left as a *former* one, and returns to it once it works again and the routes use it.
//!
//! Tunnels, such as WireGuard, have rules of their own, because the cluster's traffic must not bypass them. Once a
//! peer has used a tunnel's address, the node follows that interface. If the tunnel vanishes, the node moves only
//! to a network that it shares directly with most peers, never to a route through a gateway. It returns when the
//! routes to the peers use the tunnel again. A tunnel that only stands in for a lost address is left when that
//! address returns.
//!
//! Among interface addresses, private ones come before public ones, and container bridges and loopback come last.
//! A configured interface or network is followed only within one address family. The node warns if the host loses a
//! fixed address.
//!
//! A node may be suspected briefly while it changes its address.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::address::interfaces::{
    DEFAULT_ROUTE_TARGETS, is_of_this_host, own_source, route_source,
};
use super::address::{AddressSpec, Host, interfaces};
use super::sockets::Listening;
use crate::node::error::{AddressError, StartError};
use crate::time::Instant;

/// Maximum number of peers whose routes are looked up, and of alternative addresses counted.
const CANDIDATES_MAX: usize = 16;
/// Probe periods without traffic to an address that no peer has used, before it is replaced.
const UNCONFIRMED_PERIODS: u32 = 2;
/// The same for an address that has worked before. It is longer, because a short outage must not move the node.
const CONFIRMED_PERIODS: u32 = 10;
/// Probe periods for which an address counts as in use after its latest datagram.
const IN_USE_PERIODS: u32 = 4;
/// Minimum interval between periodic reviews. They need no timer of their own, because the driver
/// wakes at least once per probe period.
const REVIEW_INTERVAL: Duration = Duration::from_millis(500);

/// Why an address was chosen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::node) enum Reason {
    Configured,
    Bound,
    RouteTo(IpAddr),
    DefaultRoute,
    BestInterface,
    ReachedThere,
    Renumbered,
    Restored,
    SharedNetwork,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Reason::Configured => "selected by --advertise",
            Reason::Bound => "selected by --bind",
            Reason::RouteTo(peer) => return write!(f, "source address of the route to {peer}"),
            Reason::DefaultRoute => "source address of the default route",
            Reason::BestInterface => "best interface address; there is no default route",
            Reason::ReachedThere => "peers reach this address but not the previous one",
            Reason::Renumbered => "the interface has a new address",
            Reason::Restored => "the route to the cluster uses this former address again",
            Reason::SharedNetwork => "the tunnel is gone, and the peers are on this network",
        })
    }
}

/// The advertised address and the policy that maintains it.
#[derive(Debug)]
pub(in crate::node) struct Advertised {
    address: SocketAddr,
    /// Where the gossip sockets are bound, which decides the usable IP families.
    listening: Listening,
    policy: Policy,
    /// Whether the host had the address at the last check.
    is_local: bool,
    /// The interface of a detected address, if that is a tunnel. It moves into `Policy::Tunnel` once a peer has used
    /// the address.
    tunnel: Option<AddressSpec>,
    reason: Reason,
    /// Peers whose routes decide a detected address.
    targets: Vec<SocketAddr>,
    /// The resolved join addresses. Unlike `targets`, they are never replaced by the members' addresses.
    join_addresses: Vec<SocketAddr>,
    /// The detected addresses that the node had to give up, oldest first.
    former: Vec<Former>,
    traffic: InboundTraffic,
    review_at: Instant,
}

#[derive(Debug)]
struct Former {
    ip: IpAddr,
    /// Whether peers had stopped reaching the address, and none has reached it since. The routes alone cannot show that
    /// it works again, so the node does not return to it meanwhile.
    is_unreached: bool,
}

#[derive(PartialEq, Debug)]
enum Policy {
    /// Never changes, and belongs to this host, so its loss deserves a warning.
    Fixed,
    /// Never changes, and belongs to a NAT gateway, a load balancer or an in-memory host.
    Forwarded,
    /// Follows an interface or network.
    Interface(AddressSpec),
    /// Follows a detected tunnel that a peer has used.
    Tunnel(AddressSpec),
    /// Chooses by the routes, and by the addresses at which peers reach the node.
    Detect,
}

impl Policy {
    /// The tunnel that has `address`, if this policy has detected it.
    fn tunnel_of(&self, address: SocketAddr) -> Option<AddressSpec> {
        if *self != Policy::Detect {
            return None;
        }
        interfaces::tunnel_with(address.ip()).map(AddressSpec::interface)
    }
}

impl Advertised {
    /// Chooses the first address from `spec`, the setting `advertise`. If that names no host, the node advertises the
    /// address that it is bound to, or detects one if that is a wildcard.
    fn select(
        spec: Option<AddressSpec>,
        listening: Listening,
        targets: &[SocketAddr],
    ) -> Result<(SocketAddr, Reason, Policy), StartError> {
        let bound = listening.address;
        let port = spec
            .as_ref()
            .and_then(AddressSpec::port)
            .unwrap_or(bound.port());
        let (mut address, reason, policy) = match spec.filter(|spec| spec.host != Host::Any) {
            Some(spec) => {
                let (address, policy) =
                    configured(spec, listening).map_err(|source| StartError::Address {
                        setting: "advertise",
                        source,
                    })?;
                (address, Reason::Configured, policy)
            }
            None if bound.ip().is_unspecified() => {
                let (ip, reason) = detect(listening, targets)?;
                (SocketAddr::new(ip, port), reason, Policy::Detect)
            }
            None => (bound, Reason::Bound, Policy::Fixed),
        };
        address.set_port(port);
        Ok((address, reason, policy))
    }

    /// Fails if [`choose`](Self::choose) would.
    pub(in crate::node) fn check(
        spec: Option<AddressSpec>,
        listening: Listening,
        targets: &[SocketAddr],
    ) -> Result<(), StartError> {
        Self::select(spec, listening, targets).map(drop)
    }

    /// Chooses the first address and logs the reason. Blocks if `spec` is a host name.
    pub(in crate::node) fn choose(
        spec: Option<AddressSpec>,
        listening: Listening,
        mut targets: Vec<SocketAddr>,
    ) -> Result<Self, StartError> {
        targets.truncate(CANDIDATES_MAX);
        let (address, reason, policy) = Self::select(spec, listening, &targets)?;
        tracing::info!(%address, reason = reason.to_string(), "advertising the gossip address");
        warn_if_unreachable(address, listening);
        Ok(Advertised {
            address,
            listening,
            tunnel: policy.tunnel_of(address),
            policy,
            is_local: true,
            reason,
            join_addresses: targets.clone(),
            targets,
            former: Vec::new(),
            traffic: InboundTraffic::default(),
            review_at: Instant::ORIGIN,
        })
    }

    /// Advertises the bound address without ever consulting the system.
    pub(in crate::node) fn in_memory(listening: Listening) -> Result<Self, StartError> {
        Ok(Advertised {
            policy: Policy::Forwarded,
            ..Self::choose(None, listening, Vec::new())?
        })
    }

    pub(in crate::node) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Adds resolved join addresses to the peers whose routes count. Only the newest `CANDIDATES_MAX` are kept.
    pub(in crate::node) fn add_targets(&mut self, targets: &[SocketAddr]) {
        for known in [&mut self.targets, &mut self.join_addresses] {
            for target in targets.iter().take(CANDIDATES_MAX) {
                if !known.contains(target) {
                    known.push(*target);
                }
            }
            known.drain(..known.len().saturating_sub(CANDIDATES_MAX));
        }
    }

    /// Notes that a datagram of this cluster arrived at the local address `to`.
    pub(in crate::node) fn observe(
        &mut self,
        from: IpAddr,
        to: IpAddr,
        is_member: bool,
        now: Instant,
    ) {
        // Traffic within this host says nothing about other hosts.
        if from == to || !is_routable(to) {
            return;
        }
        if to == self.address.ip() {
            self.traffic = InboundTraffic::confirmed();
        } else if is_member {
            self.traffic.note_elsewhere(to, now);
            if let Some(former) = self.former.iter_mut().find(|former| former.ip == to) {
                former.is_unreached = false;
            }
        }
    }

    pub(in crate::node) fn is_review_due(&self, now: Instant) -> bool {
        now >= self.review_at
    }

    /// Whether a route to a target starts elsewhere than at a detected address that no peer has used yet. This is much
    /// cheaper than a review, which may list all interfaces.
    pub(in crate::node) fn may_be_outdated(&self) -> bool {
        let mut sources = self
            .targets
            .iter()
            .filter_map(|&target| route_source(target));
        self.policy == Policy::Detect
            && !self.traffic.is_confirmed
            && sources.any(|source| source != self.address.ip())
    }

    /// Checks the address against the host's network, and proposes a better one if there is one.
    /// `members` are the addresses of the other members, active ones first.
    pub(in crate::node) fn review(
        &mut self,
        members: impl Iterator<Item = SocketAddr>,
        probe_period: Duration,
        now: Instant,
    ) -> Option<(SocketAddr, Reason)> {
        self.review_at = now + REVIEW_INTERVAL;
        if self.policy == Policy::Forwarded {
            return None;
        }
        self.check_still_local();
        // A tunnel is followed only once a peer has used it. Until then it may be an unrelated VPN that merely holds
        // the default route.
        if self.traffic.is_in_use()
            && let Some(tunnel) = self.tunnel.take()
        {
            self.policy = Policy::Tunnel(tunnel);
        }

        let (ip, reason) = match &self.policy {
            Policy::Detect => self.detect_again(members, probe_period, now)?,
            Policy::Tunnel(tunnel) => self.follow_tunnel(tunnel, members)?,
            Policy::Interface(spec) if !self.is_local => self.renumbered(spec)?,
            Policy::Interface(_) | Policy::Fixed | Policy::Forwarded => return None,
        };
        (ip != self.address.ip()).then(|| (SocketAddr::new(ip, self.address.port()), reason))
    }

    /// The present address of an interface or network that has lost the advertised one.
    fn renumbered(&self, spec: &AddressSpec) -> Option<(IpAddr, Reason)> {
        // The interface's other family would cut off peers that lack it.
        let same_family = |ip: IpAddr| ip.is_ipv4() == self.address.is_ipv4();
        Some((spec.interface_address(same_family)?, Reason::Renumbered))
    }

    /// The address of `tunnel` or of a network shared with the `members`, if the node should move there.
    fn follow_tunnel(
        &self,
        tunnel: &AddressSpec,
        members: impl Iterator<Item = SocketAddr>,
    ) -> Option<(IpAddr, Reason)> {
        // The host has the address, and the node has not moved to a shared network, so it is still on the tunnel.
        if self.is_local && self.reason != Reason::SharedNetwork {
            return None;
        }

        let mut peers = self.remote(members);
        if peers.is_empty() {
            peers.clone_from(&self.join_addresses);
        }

        let tunnel_address = self.renumbered(tunnel);
        if self.is_local {
            // The node has left the tunnel for a shared network. That network may have the peers' prefix only by
            // chance, so the node returns as soon as the routes use the tunnel again.
            let (source, _) = by_route(self.listening, &peers)?;
            return tunnel_address.filter(|&(ip, _)| ip == source);
        }
        // The host has lost the address. The node takes the tunnel's present one, or else a shared network.
        tunnel_address
            .or_else(|| Some((interfaces::shared_with_most(&peers)?, Reason::SharedNetwork)))
    }

    /// Some of the `members` that are on other hosts.
    fn remote(&self, members: impl Iterator<Item = SocketAddr>) -> Vec<SocketAddr> {
        let remote =
            members.filter(|member| member.ip() != self.address.ip() && is_routable(member.ip()));
        remote.take(CANDIDATES_MAX).collect()
    }

    /// Records that the node now advertises an address proposed by [`review`](Self::review).
    pub(in crate::node) fn adopt(&mut self, address: SocketAddr, reason: Reason) {
        let previous = std::mem::replace(&mut self.address, address);
        tracing::info!(
            %address,
            %previous,
            reason = reason.to_string(),
            "advertised address changed"
        );

        // A node that returns to a former address forgets that one and all that it took afterwards. Otherwise it
        // remembers the address that it leaves, unless that was only a guess that no peer ever used.
        if let Some(index) = self
            .former
            .iter()
            .position(|former| former.ip == address.ip())
        {
            self.former.truncate(index);
        } else if self.former.len() < CANDIDATES_MAX
            && (self.traffic.is_confirmed || !self.is_local)
        {
            self.former.push(Former {
                ip: previous.ip(),
                // If the host still has the address, the node is leaving it because peers do not reach it.
                is_unreached: self.is_local,
            });
        }

        self.is_local = true;
        // A new address on the same interface does not change whether that interface is a tunnel.
        if reason != Reason::Renumbered {
            // If the node may return to a former address, a tunnel only stands in for that. It is then not followed,
            // because a node that follows a tunnel ignores former addresses.
            let is_fallback = self.former.iter().any(|former| !former.is_unreached);
            self.tunnel = self.policy.tunnel_of(address).filter(|_| !is_fallback);
        }
        self.reason = reason;
        self.traffic = match reason {
            Reason::ReachedThere => InboundTraffic::confirmed(),
            // A former address counts as confirmed, but is given up quickly if peers do not use it again.
            Reason::Restored => InboundTraffic {
                is_on_trial: true,
                ..InboundTraffic::confirmed()
            },
            _ => InboundTraffic::default(),
        };
    }

    fn check_still_local(&mut self) {
        let address = self.address;
        let is_local = is_of_this_host(address.ip()).unwrap_or(self.is_local);
        match (std::mem::replace(&mut self.is_local, is_local), is_local) {
            (true, false) if self.policy == Policy::Fixed => tracing::warn!(
                %address,
                "this host lost the configured gossip address; restore it, or restart with another \
                 --advertise or --bind"
            ),
            (true, false) => tracing::warn!(%address, "this host lost the advertised address"),
            (false, true) => tracing::info!(%address, "this host has the advertised address again"),
            _ => {}
        }
    }

    /// The address that `Policy::Detect` would choose now, which may be the present one. `None` also keeps that.
    fn detect_again(
        &mut self,
        members: impl Iterator<Item = SocketAddr>,
        probe_period: Duration,
        now: Instant,
    ) -> Option<(IpAddr, Reason)> {
        // The traffic of peers is better evidence than any route, so it comes first.
        let alternative = self.traffic.alternative(probe_period, now);
        if let Some(ip) = alternative.filter(|ip| is_of_this_host(*ip) == Some(true)) {
            return Some((ip, Reason::ReachedThere));
        }
        // A lost tunnel address gets the rules for tunnels even if no peer has used it yet.
        if !self.is_local
            && let Some(tunnel) = &self.tunnel
        {
            return self.follow_tunnel(tunnel, members);
        }

        // An address that works is given up only for a former one.
        let is_settled = self.is_local && self.traffic.is_confirmed;
        if is_settled && self.former.is_empty() {
            return None;
        }

        let remote = self.remote(members);
        if let Some(ip) = self.restored(&remote) {
            return Some((ip, Reason::Restored));
        }
        if is_settled {
            return None;
        }

        // A node without remote members chooses as it did at its start.
        if remote.is_empty() {
            return detect(self.listening, &self.targets).ok();
        }
        // If the address is lost or was only a guess, the routes to the members decide instead of the earlier targets.
        if !self.is_local || self.reason == Reason::BestInterface {
            self.targets = remote;
        }
        // While no route leads to the cluster, no other address would be better.
        by_route(self.listening, &self.targets)
    }

    /// A former address that the routes to the join addresses or to the `members` use again. Neither list suffices
    /// alone: a seed has no join addresses, and the members may all have moved to other addresses too.
    fn restored(&self, members: &[SocketAddr]) -> Option<IpAddr> {
        let is_routed = |ip| {
            let mut routes = [&self.join_addresses[..], members]
                .into_iter()
                .filter_map(|targets| by_route(self.listening, targets));
            routes.any(|(source, _)| source == ip)
        };
        self.former
            .iter()
            .filter(|former| !former.is_unreached)
            .map(|former| former.ip)
            .find(|&ip| is_of_this_host(ip) == Some(true) && is_routed(ip))
    }
}

/// The local addresses at which peers have been reaching this node.
#[derive(Debug, Default)]
struct InboundTraffic {
    /// Whether another host has ever used the advertised address.
    is_confirmed: bool,
    /// Whether the node has returned to a former address, and no host has used it since.
    /// The peers may not have their own addresses back yet, so only `UNCONFIRMED_PERIODS` of silence are tolerated.
    is_on_trial: bool,
    /// The arrivals at each other address since the advertised one was last used.
    elsewhere: BTreeMap<IpAddr, Arrivals>,
}

#[derive(Debug)]
struct Arrivals {
    first: Instant,
    latest: Instant,
}

impl InboundTraffic {
    fn confirmed() -> Self {
        InboundTraffic {
            is_confirmed: true,
            ..Self::default()
        }
    }

    /// Whether another host has used the address since the node took it.
    fn is_in_use(&self) -> bool {
        self.is_confirmed && !self.is_on_trial
    }

    fn note_elsewhere(&mut self, ip: IpAddr, now: Instant) {
        if self.elsewhere.len() < CANDIDATES_MAX || self.elsewhere.contains_key(&ip) {
            let arrivals = Arrivals {
                first: now,
                latest: now,
            };
            self.elsewhere.entry(ip).or_insert(arrivals).latest = now;
        }
    }

    /// An address that is in use while the advertised one receives nothing. Every member is probed about once per
    /// period, so a longer silence means that the probes do not arrive.
    ///
    /// The time counts from the first arrival until now, and not until the latest one. Waiting for another datagram
    /// would bring the peers closer to declaring this node dead.
    fn alternative(&self, probe_period: Duration, now: Instant) -> Option<IpAddr> {
        let periods = if self.is_in_use() {
            CONFIRMED_PERIODS
        } else {
            UNCONFIRMED_PERIODS
        };
        self.elsewhere
            .iter()
            .filter(|(_, arrivals)| now.since(arrivals.first) >= probe_period * periods)
            .filter(|(_, arrivals)| now.since(arrivals.latest) <= probe_period * IN_USE_PERIODS)
            .max_by_key(|(_, arrivals)| arrivals.latest)
            .map(|(ip, _)| *ip)
    }
}

/// Resolves the address that the operator gave, and chooses its policy.
fn configured(
    spec: AddressSpec,
    listening: Listening,
) -> Result<(SocketAddr, Policy), AddressError> {
    let address = spec.resolve(listening.address.port(), |ip| listening.supports(ip))?;
    // Only sockets that are bound to a wildcard also receive at an interface's later addresses.
    let policy = if spec.selects_interface() && listening.address.ip().is_unspecified() {
        Policy::Interface(spec)
    } else if is_of_this_host(address.ip()) == Some(true) {
        Policy::Fixed
    } else {
        Policy::Forwarded
    };
    Ok((address, policy))
}

fn detect(listening: Listening, targets: &[SocketAddr]) -> Result<(IpAddr, Reason), StartError> {
    // The targets match only a default route. Nothing is sent to them, so the port is arbitrary.
    let by_default_route = || {
        let (ip, _) = by_route(
            listening,
            &DEFAULT_ROUTE_TARGETS.map(|ip| SocketAddr::new(ip, 1)),
        )?;
        Some((ip, Reason::DefaultRoute))
    };
    if let Some(choice) = by_route(listening, targets).or_else(by_default_route) {
        return Ok(choice);
    }
    let all = interfaces::list().map_err(StartError::Interfaces)?;
    let best = interfaces::best(
        all.iter()
            .filter(|interface| listening.supports(interface.ip)),
    );
    Ok((best.ok_or(StartError::NoAddress)?, Reason::BestInterface))
}

/// The source address of the routes to most of the `targets`. Ties go to the first. IPv4
/// is preferred, because peers are more likely to listen on it.
fn by_route(listening: Listening, targets: &[SocketAddr]) -> Option<(IpAddr, Reason)> {
    let routes: Vec<_> = targets
        .iter()
        .filter(|target| listening.supports(target.ip()))
        .filter_map(|target| Some((own_source(*target)?, Reason::RouteTo(target.ip()))))
        .filter(|(source, _)| is_routable(*source))
        .collect();
    let votes = |ip: IpAddr| routes.iter().filter(|(source, _)| *source == ip).count();
    // `max_by_key` takes the last of equal items.
    routes
        .iter()
        .copied()
        .rev()
        .max_by_key(|(source, _)| (source.is_ipv4(), votes(*source)))
}

/// Whether another host could use `ip`. An IPv6 link-local address needs a zone, which differs
/// from host to host.
fn is_routable(ip: IpAddr) -> bool {
    let needs_zone = matches!(ip, IpAddr::V6(v6) if v6.is_unicast_link_local());
    !(ip.is_loopback() || ip.is_unspecified() || needs_zone)
}

fn warn_if_unreachable(address: SocketAddr, listening: Listening) {
    let bound = listening.address;
    if bound.ip().is_unspecified() && !is_routable(address.ip()) {
        tracing::warn!(
            %address,
            "other hosts cannot reach the advertised address; choose another with --advertise"
        );
    }
    if !listening.supports(address.ip()) {
        tracing::warn!(
            %address,
            %bound,
            "the advertised and bound addresses are of different IP families; unless a gateway \
             translates between them, use --bind :PORT to listen on both"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(1);

    fn ip(host: u8) -> IpAddr {
        [192, 0, 2, host].into()
    }

    fn at(periods: u32) -> Instant {
        Instant::default() + PERIOD * periods
    }

    fn on_loopback(spec: Option<&str>) -> Advertised {
        let listening = Listening {
            address: ([127, 0, 0, 1], 7600).into(),
            is_dual_stack: false,
        };
        let spec = spec.map(|text| text.parse().expect("valid"));
        Advertised::choose(spec, listening, Vec::new()).expect("an address")
    }

    #[test]
    fn missing_parts_come_from_the_bound_address() {
        for (spec, expected) in [
            (None, "127.0.0.1:7600"),
            (Some("127.0.0.9"), "127.0.0.9:7600"),
            (Some(":99"), "127.0.0.1:99"),
        ] {
            assert_eq!(on_loopback(spec).address().to_string(), expected);
        }
    }

    #[test]
    fn an_unused_address_is_replaced_on_time_and_a_working_one_outlasts_an_outage() {
        let (mut unused, mut working) = (InboundTraffic::default(), InboundTraffic::confirmed());
        unused.note_elsewhere(ip(2), at(0));
        working.note_elsewhere(ip(2), at(0));
        assert_eq!(unused.alternative(PERIOD, at(1)), None);
        assert_eq!(unused.alternative(PERIOD, at(2)), Some(ip(2)));
        assert!((0..60).all(|time| working.alternative(PERIOD, at(time)).is_none()));
    }

    #[test]
    fn a_restored_address_is_given_up_early_unless_a_peer_reaches_it() {
        for is_reached in [true, false] {
            let mut advertised = on_loopback(None);
            advertised.adopt((ip(1), 7600).into(), Reason::Restored);
            if is_reached {
                advertised.observe(ip(8), ip(1), true, at(0));
            }

            advertised.observe(ip(9), ip(2), true, at(0));
            let alternative = advertised
                .traffic
                .alternative(PERIOD, at(UNCONFIRMED_PERIODS));
            assert_eq!(alternative.is_none(), is_reached);
        }
    }

    #[test]
    fn only_traffic_from_remote_members_suggests_another_address() {
        let mut advertised = on_loopback(None);
        advertised.address.set_ip(ip(1));
        let mut observe = |from, to, is_member, time| {
            advertised.observe(ip(from), ip(to), is_member, at(time));
            advertised.traffic.alternative(PERIOD, at(time))
        };
        for time in 0..10 {
            assert_eq!(observe(9, 2, false, time), None, "not a member");
            assert_eq!(observe(2, 2, true, time), None, "this host");
        }
        assert_eq!(observe(9, 2, true, 10), None);
        assert_eq!(observe(9, 2, true, 10 + UNCONFIRMED_PERIODS), Some(ip(2)));
        assert_eq!(
            observe(8, 1, false, 20),
            None,
            "the advertised address works"
        );
        assert_eq!(observe(9, 2, true, 20), None);
        assert_eq!(observe(9, 2, true, 19 + CONFIRMED_PERIODS), None);
        assert_eq!(observe(9, 2, true, 20 + CONFIRMED_PERIODS), Some(ip(2)));
    }
}
