//! The address that others are told when the operator names none.

use std::net::SocketAddr;

use super::interfaces;
use crate::node::error::StartError;

/// The address under which others reach the socket bound to `bound`: itself, or for a wildcard the
/// best address of this host's interfaces. Any kind will do, because hosts exist that have only a
/// public, a carrier-grade or a unique local address (grafana/loki#8634, hashicorp/consul#725).
pub(in crate::node) fn detect(bound: SocketAddr) -> Result<SocketAddr, StartError> {
    if !bound.ip().is_unspecified() {
        return Ok(bound);
    }
    let all = interfaces::list().map_err(StartError::Interfaces)?;
    interfaces::best(
        all.iter()
            .filter(|interface| interface.ip.is_ipv4() == bound.is_ipv4()),
    )
    .map(|ip| SocketAddr::new(ip, bound.port()))
    .ok_or(StartError::NoAddress)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// hashicorp/consul#9241, #15823: the wildcard itself was told to others.
    #[test]
    fn a_wildcard_is_resolved_and_anything_else_kept() {
        let wildcard = SocketAddr::from(([0, 0, 0, 0], 7480));
        let found = detect(wildcard).expect("every host has a loopback address");
        assert!(!found.ip().is_unspecified());
        assert_eq!(found.port(), 7480);
        let given = SocketAddr::from(([127, 0, 0, 9], 1));
        assert_eq!(detect(given).ok(), Some(given));
    }
}
