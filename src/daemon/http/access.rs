//! Access rules that follow from the listen address and the security settings.

use std::net::{IpAddr, SocketAddr};

use super::state::Writes;
use crate::daemon::settings::{HttpSecurity, HttpWrites};

/// The `Host` header values that the server accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Hosts {
    /// Only loopback names and addresses.
    Loopback,
    /// Any host.
    Any,
}

impl Writes {
    /// Resolves `setting` for a server on `address`. `auto` enables writes on loopback or with
    /// authentication. Returns `None` if `on` would expose unauthenticated writes to the network.
    #[must_use]
    pub fn decide(
        setting: HttpWrites,
        address: SocketAddr,
        security: &HttpSecurity,
    ) -> Option<Self> {
        let is_safe = is_loopback(address.ip()) || security.authenticates();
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

pub(crate) fn is_loopback(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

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
                .map(|setting| Writes::decide(setting, address, security));
            assert_eq!(decided, expected, "{address} {security:?}");
            let never = Writes::decide(HttpWrites::Off, address, security);
            assert_eq!(never, off);
        }
    }
}
