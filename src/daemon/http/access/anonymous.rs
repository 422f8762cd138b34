//! Decides what clients may do without a token or certificate.
//!
//! The setting `http_write_from` lists the networks that may write, each with its *scopes*, the kinds of request that
//! it may make. Only the connection's peer address grants these rights. Headers can take them away, because two kinds
//! of program send requests on behalf of others, even from a listed network: browsers, which add `Origin` to a write,
//! and rumord's own health checks, whose request is chosen by whoever registers them.

use std::net::IpAddr;
use std::sync::atomic::Ordering;

use axum::extract::Request;
use axum::http::header;
use thiserror::Error;

use super::{Hosts, Peer, names_only};
use crate::daemon::credentials::scope::Scopes;
use crate::daemon::settings::{AgentConfig, HttpReads, HttpWrites, WriteNetworks};
use crate::member::Attribute;

/// Top-level domains in which nobody can register a public name.
const PRIVATE_DOMAINS: [&str; 3] = ["internal", "local", "localhost"];

/// The access rules that come from an agent's settings.
pub(crate) struct Rules {
    pub(crate) anonymous: Anonymous,
    pub(crate) reads: HttpReads,
    pub(crate) writes: HttpWrites,
    /// The setting `http_hosts`: further names that clients may use for this agent in the `Host` header.
    hosts: Vec<String>,
}

#[cfg(test)]
impl Default for Rules {
    fn default() -> Self {
        Rules {
            anonymous: Anonymous::Unrestricted,
            reads: HttpReads::Auto,
            writes: HttpWrites::Auto,
            hosts: Vec::new(),
        }
    }
}

impl Rules {
    pub(crate) fn of(settings: &AgentConfig) -> Self {
        Rules {
            anonymous: Anonymous::of(settings),
            reads: settings.http_reads,
            writes: settings.http_writes,
            hosts: settings.http_hosts.clone(),
        }
    }

    /// Whether a loopback address serves `request` because its host is in `http_hosts`. A request with `Origin` never
    /// qualifies, so listing a name does not let browsers write.
    pub(crate) fn is_for_listed_host(&self, request: &Request) -> bool {
        let is_listed = |host: &str| {
            self.hosts
                .iter()
                .any(|listed| listed == host.trim_end_matches('.'))
        };
        !request.headers().contains_key(header::ORIGIN) && names_only(request, is_listed)
    }
}

fn zone_of(settings: &AgentConfig) -> String {
    let zone = settings.dns_zone.to_string();
    zone.trim_end_matches('.').to_ascii_lowercase()
}

/// A reason why a route needs a credential, even from a client whose address allows other requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Restriction {
    /// The read shows event payloads or the output of handlers. By default, it needs a credential beyond loopback.
    Private,
    /// The write could take over the cluster, so it needs a credential from every address.
    Privileged,
}

/// The rule for writes without credentials.
pub(crate) enum Anonymous {
    /// Tokens or certificates identify clients, and no networks are listed. A client's address makes no difference.
    Unrestricted,
    /// Nothing identifies clients, so only loopback addresses accept writes.
    OnLoopback,
    /// The networks in `http_write_from` may write within their scopes, if the request names this agent as its host.
    From(WriteNetworks, OwnNames),
}

/// The host names that stand for this agent, in lower case and without a final dot.
pub(crate) struct OwnNames {
    listed: Vec<String>,
    member: String,
    zone: String,
}

/// The reason why `http_write_from` grants a request nothing.
#[derive(Debug, Error)]
pub(crate) enum Unlisted {
    #[error("{0} may not write without a token; add its network to the agent's http_write_from")]
    Peer(IpAddr),
    #[error(
        "a write without a token is refused under this host name, which prevents DNS rebinding; \
         use the agent's IP address, or add the name to its http_hosts"
    )]
    Host,
    #[error("a health check may not write without a token; call the API from a program instead")]
    Check,
}

impl Anonymous {
    fn of(settings: &AgentConfig) -> Self {
        if !settings.identifies_writers() {
            return Anonymous::OnLoopback;
        }
        if settings.http_write_from.is_empty() {
            return Anonymous::Unrestricted;
        }
        // The member's name may be a shortened form of its full name, which a tag then holds.
        let full_name = settings.tags.get(Attribute::FullName.key());
        let member = full_name.map_or(settings.name.as_str(), String::as_str);
        let names = OwnNames {
            listed: settings.http_hosts.clone(),
            member: member.to_ascii_lowercase(),
            zone: zone_of(settings),
        };
        Anonymous::From(settings.http_write_from.clone(), names)
    }

    /// Whether the address that `peer` connected to accepts no writes at all.
    pub(crate) fn is_read_only_for(&self, peer: &Peer) -> bool {
        matches!(self, Anonymous::OnLoopback) && peer.hosts != Hosts::Loopback
    }

    /// The scopes that a write has because of its network. `None` if no networks are listed.
    pub(crate) fn scopes_of(
        &self,
        peer: &Peer,
        request: &Request,
    ) -> Option<Result<Scopes, Unlisted>> {
        let Anonymous::From(networks, names) = self else {
            return None;
        };
        let is_browser = request.headers().contains_key(header::ORIGIN);
        let scopes = match networks.scopes_of(peer.ip) {
            None => Err(Unlisted::Peer(peer.ip)),
            Some(_) if peer.is_check.load(Ordering::Relaxed) => Err(Unlisted::Check),
            Some(_) if !names_only(request, |host| names.include(host, is_browser)) => {
                Err(Unlisted::Host)
            }
            Some(scopes) => Ok(scopes.clone()),
        };
        Some(scopes)
    }
}

impl OwnNames {
    /// Whether `host` is safe from DNS rebinding, in which a web page points its own name at this agent. A public
    /// page cannot have a private name, but a host in the local network can claim one, so browsers may not use those.
    fn include(&self, host: &str, is_browser: bool) -> bool {
        let host = host.trim_end_matches('.');
        let is_fixed = host.parse::<IpAddr>().is_ok()
            || host == "localhost"
            || self.listed.iter().any(|name| name == host);
        let is_in = |domain: &str| {
            host.strip_suffix(domain)
                .is_some_and(|prefix| prefix.ends_with('.'))
        };
        let is_private = !host.contains('.')
            || host == self.member
            || is_in(&self.zone)
            || PRIVATE_DOMAINS.into_iter().any(is_in);
        is_fixed || (is_private && !is_browser)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_no_page_controls_are_the_agents_own() {
        let names = OwnNames {
            listed: vec!["agent.example.net".into()],
            member: "n1.example.net".into(),
            zone: "consul".into(),
        };
        for (host, from_program, from_browser) in [
            ("172.17.0.1", true, true),
            ("fd00::1", true, true),
            ("localhost", true, true),
            ("agent.example.net.", true, true),
            ("consul", true, false),
            ("n1.example.net", true, false),
            ("consul.service.consul.", true, false),
            ("host.docker.internal", true, false),
            ("evil.example", false, false),
            ("evil.notconsul", false, false),
            ("a.internal.evil.example", false, false),
            ("a.agent.example.net", false, false),
            ("172.17.0.1.evil.example", false, false),
        ] {
            let found = [false, true].map(|is_browser| names.include(host, is_browser));
            assert_eq!(found, [from_program, from_browser], "{host}");
        }
    }
}
