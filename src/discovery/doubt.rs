//! The evidence about a lost member that may still be running.
//!
//! To gossip, a blocked port looks the same as hosts that have died. A node that misses most of its cluster
//! therefore holds the missing members in *doubt*, and connects to their instances. Lookups offer those
//! that accept as a last resort.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// The evidence about a member in doubt.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct Doubt {
    /// The IP addresses of its instances at which no port accepts connections, in canonical form.
    pub(crate) unreachable: BTreeSet<IpAddr>,
    /// The ports at its other IP addresses that accept none, in the same form.
    pub(crate) unreachable_ports: BTreeSet<SocketAddr>,
    /// Whether this node lost the member by losing contact with all of its peers. The failed connections then prove
    /// nothing, because this node's own network may be down.
    pub(crate) is_hidden: bool,
}

impl Doubt {
    /// Whether connections to an instance have failed. One without an `address` is never tried.
    pub(crate) fn rules_out(&self, address: Option<SocketAddr>) -> bool {
        address.is_some_and(|address| {
            let ip = address.ip().to_canonical();
            self.unreachable.contains(&ip)
                || self
                    .unreachable_ports
                    .contains(&(ip, address.port()).into())
        })
    }
}
