//! Resolves join addresses to socket addresses.
//!
//! Host names use the system resolver, and SRV lookups follow `/etc/resolv.conf`. A node that is bound to one address
//! family ignores records of the other.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use thiserror::Error;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::srv;
use crate::node::error::StartError;
use crate::node::net::address::interfaces::route_source;
use crate::node::net::address::{AddressSpec, DEFAULT_GOSSIP_PORT, Host};
use crate::node::net::memory::VirtualHost;
use crate::node::net::resolver::{Resolver, Stale};
use crate::node::net::sockets::Listening;

/// Lookup timeout. The system resolver waits 5 s per server, so this outlasts two dead ones.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(15);
const TIMED_OUT: &str = "no name server answered in time";
/// Maximum addresses used per name. One that answers is enough to join, so the bound is generous.
const ADDRESSES_MAX: usize = 64;

/// A join address did not resolve to any usable address.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{address} cannot be resolved ({reason}); check the name and the DNS server")]
pub struct ResolveError {
    /// The address as given.
    pub address: String,
    /// The syntax error, the resolver's error, or the missing IP family.
    pub reason: String,
}

/// A parsed join address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::node) enum JoinAddress {
    /// An IP address and port.
    Literal(SocketAddr),
    /// A host name (A and AAAA records) and a port.
    Hosts(String, u16),
    /// An SRV name.
    Service(String),
}

impl JoinAddress {
    /// Parses the syntax of [`AddressSpec`]. A name that starts with `_` is an SRV name, because no
    /// host name does (RFC 952, RFC 2782). A port alone means this host.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let spec = text
            .parse::<AddressSpec>()
            .map_err(|error| error.to_string())?;
        let port = spec.port().unwrap_or(DEFAULT_GOSSIP_PORT);
        match &spec.host {
            Host::Name(name) if !name.starts_with('_') => {
                Ok(JoinAddress::Hosts(name.clone(), port))
            }
            Host::Name(name) if spec.port().is_none() => Ok(JoinAddress::Service(name.clone())),
            Host::Name(_) => Err("SRV records supply the port; omit the port".into()),
            Host::Network(..) => Err("expected one host, not a network".into()),
            Host::Any => Ok(JoinAddress::Literal((Ipv4Addr::LOCALHOST, port).into())),
            Host::Ip(_) | Host::Scoped(..) => spec
                .listen_address(port)
                .map(JoinAddress::Literal)
                .map_err(|error| error.to_string()),
        }
    }
}

/// The join addresses that need no lookup.
pub(in crate::node) fn literals(join: &[String]) -> Vec<SocketAddr> {
    let literal = |text: &String| match JoinAddress::parse(text) {
        Ok(JoinAddress::Literal(address)) => Some(address),
        _ => None,
    };
    join.iter().filter_map(literal).collect()
}

/// The IP families that a node's sockets support.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::node) enum Family {
    V4,
    V6,
    Both,
}

impl Family {
    pub(in crate::node) fn of(listening: Listening) -> Self {
        match listening.address {
            _ if listening.is_dual_stack => Family::Both,
            SocketAddr::V4(_) => Family::V4,
            SocketAddr::V6(_) => Family::V6,
        }
    }

    /// The addresses in `found` that the node can use, IPv4 first and without duplicates.
    fn reachable(self, mut found: Vec<SocketAddr>) -> Result<Vec<SocketAddr>, String> {
        if found.is_empty() {
            return Err("the name has no address".into());
        }
        let has_route = |address: &SocketAddr| route_source(*address).is_some();
        match self {
            Family::V4 => found.retain(SocketAddr::is_ipv4),
            Family::V6 => found.retain(SocketAddr::is_ipv6),
            // A dual-stack socket does not mean that the host has a route in both families.
            Family::Both if found.iter().any(has_route) => found.retain(has_route),
            // Without any route the network may not be up yet, so the core keeps trying all addresses.
            Family::Both => {}
        }
        if found.is_empty() {
            let family = if self == Family::V4 { "IPv4" } else { "IPv6" };
            return Err(format!(
                "it has no {family} address, and this node listens only on {family}; use \
                 --bind :PORT to listen on both families"
            ));
        }
        found.sort();
        found.dedup();
        found.truncate(ADDRESSES_MAX);
        Ok(found)
    }
}

/// Rejects SRV names in a build that cannot resolve them, where joining would never succeed.
pub(in crate::node) fn check(join: &[String]) -> Result<(), StartError> {
    let service = |text: &&String| matches!(JoinAddress::parse(text), Ok(JoinAddress::Service(_)));
    match join.iter().find(service) {
        Some(text) if !cfg!(feature = "srv") => Err(StartError::Service(text.clone())),
        _ => Ok(()),
    }
}

/// Resolves `text` to the addresses usable with `family`, sorted and without duplicates.
pub(in crate::node) async fn resolve(
    text: &str,
    family: Family,
) -> Result<Vec<SocketAddr>, ResolveError> {
    look_up(text)
        .await
        .and_then(|found| family.reachable(found))
        .map_err(|reason| ResolveError {
            address: text.to_owned(),
            reason,
        })
}

/// Resolves `text` among the hosts of an in-memory network.
pub(super) fn resolve_in_memory(
    text: &str,
    host: &VirtualHost,
) -> Result<Vec<SocketAddr>, ResolveError> {
    let failed = |reason| ResolveError {
        address: text.to_owned(),
        reason,
    };
    match JoinAddress::parse(text).map_err(failed)? {
        JoinAddress::Literal(address) => Ok(vec![address]),
        JoinAddress::Hosts(name, port) => {
            Ok(vec![(host.switch.fabric().address_of(&name), port).into()])
        }
        JoinAddress::Service(_) => Err(failed("an in-memory network has no SRV records".into())),
    }
}

async fn look_up(text: &str) -> Result<Vec<SocketAddr>, String> {
    match JoinAddress::parse(text)? {
        JoinAddress::Literal(address) => Ok(vec![address]),
        JoinAddress::Hosts(host, port) => look_up_host(&host, port).await,
        JoinAddress::Service(name) => look_up_service(&name).await,
    }
}

async fn look_up_host(host: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    // With `Stale::Refuse`, a slow lookup is awaited instead of being replaced by the name's previous addresses.
    static RESOLVER: Resolver = Resolver::new();
    let found = timeout(RESOLVE_TIMEOUT, RESOLVER.resolve(host, port, Stale::Refuse));
    found.await.map_err(|_| TIMED_OUT)?
}

/// Resolves the targets of the SRV records of `name`. It fails, with the last error, only if none of them resolves.
async fn look_up_service(name: &str) -> Result<Vec<SocketAddr>, String> {
    // Allow for search domains that time out before the right one is tried.
    let targets = timeout(RESOLVE_TIMEOUT * 3, srv::hosts(name))
        .await
        .map_err(|_| TIMED_OUT)??;
    let mut lookups = JoinSet::new();
    for (host, port) in targets {
        lookups.spawn(async move {
            // The trailing dot bypasses the search domains.
            let found = look_up_host(&format!("{host}."), port).await;
            found.map_err(|error| format!("{host}: {error}"))
        });
    }
    let mut addresses = Vec::new();
    let mut reason = String::new();
    while let Some(done) = lookups.join_next().await {
        match done {
            Ok(Ok(found)) => addresses.extend(found),
            Ok(Err(error)) => reason = error,
            Err(error) => reason = error.to_string(),
        }
    }
    if addresses.is_empty() {
        Err(reason)
    } else {
        Ok(addresses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> JoinAddress {
        JoinAddress::parse(text).expect("valid")
    }

    #[test]
    fn addresses_are_read_with_and_without_port() {
        let literal = |text: &str| JoinAddress::Literal(text.parse().expect("valid"));
        assert_eq!(parse("10.0.0.1:99"), literal("10.0.0.1:99"));
        assert_eq!(parse("10.0.0.1"), literal("10.0.0.1:7480"));
        assert_eq!(parse("[fd00::1]:99"), literal("[fd00::1]:99"));
        assert_eq!(parse("[10.0.0.1]:99"), literal("10.0.0.1:99"));
        assert_eq!(parse(":99"), literal("127.0.0.1:99"));
        assert_eq!(parse("fd00::1"), literal("[fd00::1]:7480"));
        assert_eq!(parse("[fd00::1]"), literal("[fd00::1]:7480"));
        assert_eq!(parse("n1.lan:99"), JoinAddress::Hosts("n1.lan".into(), 99));
        assert_eq!(parse("n1.lan"), JoinAddress::Hosts("n1.lan".into(), 7480));
    }

    #[tokio::test]
    async fn names_resolve_and_errors_quote_the_input() {
        let found = resolve("localhost:99", Family::V4)
            .await
            .expect("localhost resolves");
        assert_eq!(found, ["127.0.0.1:99".parse().expect("valid")]);
        let error = resolve("no such host!", Family::V4)
            .await
            .expect_err("nonsense");
        assert!(error.to_string().contains("no such host!"), "{error}");
        let error = resolve("_rumord._tcp.x:1", Family::V4)
            .await
            .expect_err("a port");
        assert!(error.to_string().contains("omit the port"), "{error}");
    }

    #[test]
    fn a_name_with_an_underscore_in_front_is_a_service() {
        let service = |text: &str| JoinAddress::Service(text.into());
        for text in ["_rumord._tcp.example.org", "_rumord._tcp.example.org."] {
            assert_eq!(parse(text), service(text));
        }
        let host = JoinAddress::Hosts("web_1".into(), 7480);
        assert_eq!(parse("web_1"), host, "containers have such names");
    }

    /// grafana/dskit#185, hashicorp/consul#6531: addresses of the other family timed out on every
    /// attempt.
    #[test]
    fn addresses_of_an_unsupported_family_are_skipped() {
        let parsed = |texts: &[&str]| -> Vec<SocketAddr> {
            texts
                .iter()
                .map(|text| text.parse().expect("valid"))
                .collect()
        };
        let both = ["[fd00::2]:1", "10.0.0.1:1", "[fd00::1]:1", "[fd00::1]:1"];
        assert_eq!(
            Family::V6.reachable(parsed(&both)),
            Ok(parsed(&["[fd00::1]:1", "[fd00::2]:1"]))
        );
        assert_eq!(
            Family::V4.reachable(parsed(&both)),
            Ok(parsed(&["10.0.0.1:1"]))
        );
        let error = Family::V6.reachable(parsed(&["10.0.0.1:1"]));
        assert!(error.is_err_and(|reason| reason.contains("--bind")));
    }
}
