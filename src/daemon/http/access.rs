//! Access rules that follow from the listen address and the security settings.
//!
//! In *DNS rebinding*, a web page points its own host name at this agent, and so reaches it through a local browser.
//! Its requests still carry that name in `Host`, which is why the header is checked.

pub(crate) mod anonymous;

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};

use axum::extract::Request;
use axum::http::header;
use axum::http::uri::Authority;

use super::state::Writes;
use crate::daemon::settings::HttpWrites;

/// The `Host` header values that the server accepts. A loopback server restricts them to prevent DNS rebinding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Hosts {
    /// Only loopback names and addresses.
    Loopback,
    /// Any host.
    Any,
}

/// The origin of a connection. Every request has it as an extension, in an `Arc`.
pub(crate) struct Peer {
    pub(crate) ip: IpAddr,
    /// The rule of the address that accepted the connection.
    pub(crate) hosts: Hosts,
    /// Whether any request on the connection came from an HTTP health check that an agent runs for a service.
    pub(crate) is_check: AtomicBool,
}

impl Peer {
    /// Whether the client is a program on this host. A health check does not count, because the response becomes its
    /// output, which is gossiped to every member.
    pub(crate) fn is_local(&self) -> bool {
        is_loopback(self.ip) && !self.is_check.load(Ordering::Relaxed)
    }
}

impl Writes {
    /// Resolves the `http_writes` setting for a server on `address`. `identifies_writers` says that tokens, client
    /// certificates or `http_write_from` decide who may write.
    ///
    /// Returns `None` if the setting is `on`, but that would expose unauthenticated writes to the network.
    pub(crate) fn on(
        address: SocketAddr,
        setting: HttpWrites,
        identifies_writers: bool,
    ) -> Option<Self> {
        let is_safe = is_loopback(address.ip()) || identifies_writers;
        match setting {
            HttpWrites::On if !is_safe => None,
            HttpWrites::On => Some(Writes::On),
            HttpWrites::Auto if is_safe => Some(Writes::On),
            HttpWrites::Auto | HttpWrites::Off => Some(Writes::Off),
        }
    }
}

impl Hosts {
    /// The rule for a server on `address`.
    pub(crate) fn of(address: SocketAddr) -> Self {
        if is_loopback(address.ip()) {
            Hosts::Loopback
        } else {
            Hosts::Any
        }
    }
}

/// Whether `is_allowed` accepts every host that `request` names. Browsers always send `Host`, so a
/// request without it, such as an HTTP/1.0 health check, is safe.
pub(crate) fn names_only(request: &Request, is_allowed: impl Fn(&str) -> bool) -> bool {
    let named = request.headers().get_all(header::HOST).iter();
    // A request line such as `GET http://host/path` names a host too.
    let target = request
        .uri()
        .authority()
        .map(|authority| Some(authority.as_str()));
    let mut hosts = named.map(|host| host.to_str().ok()).chain(target);
    hosts.all(|host| {
        host.and_then(bare_host)
            .is_some_and(|host| is_allowed(&host))
    })
}

/// The host of `HOST[:PORT]`, in lower case and without brackets.
pub(crate) fn bare_host(text: &str) -> Option<String> {
    let authority = text.parse::<Authority>().ok();
    let authority = authority.filter(|authority| !authority.as_str().contains('@'))?;
    let name = authority.host();
    let bare = name
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    Some(bare.unwrap_or(name).to_ascii_lowercase())
}

pub(crate) fn is_loopback(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::settings::HttpSecurity;

    #[test]
    fn writes_need_loopback_or_authentication() {
        let nobody = HttpSecurity::default();
        let tokens = HttpSecurity {
            tokens: Some("tokens".into()),
            ..HttpSecurity::default()
        };
        let hidden = HttpSecurity {
            certificate: Some("certificate".into()),
            key: Some("key".into()),
            ..HttpSecurity::default()
        };
        let mutual = HttpSecurity {
            client_ca: Some("authorities".into()),
            ..hidden.clone()
        };
        let (on, off) = (Some(Writes::On), Some(Writes::Off));
        for (address, security, expected) in [
            ("127.0.0.1:1", &nobody, [on, on]),
            ("[::ffff:127.0.0.2]:1", &nobody, [on, on]),
            ("0.0.0.0:1", &nobody, [off, None]),
            ("[::]:1", &nobody, [off, None]),
            ("192.0.2.1:1", &hidden, [off, None]),
            ("192.0.2.1:1", &tokens, [on, on]),
            ("192.0.2.1:1", &mutual, [on, on]),
        ] {
            let address = address.parse().expect("valid");
            let decided = [HttpWrites::Auto, HttpWrites::On]
                .map(|setting| Writes::on(address, setting, security.authenticates()));
            assert_eq!(decided, expected, "{address} {security:?}");
            let never = Writes::on(address, HttpWrites::Off, security.authenticates());
            assert_eq!(never, off);
        }
    }
}
