//! Tells whether the cluster spans several hosts. If it does, advertising a loopback address is a mistake. In a
//! cluster on one machine, it is correct.

use std::net::SocketAddr;

use super::Snapshot;
use crate::member::Status;
use crate::node::net::address::interfaces::is_of_this_host;

pub(crate) const LOOPBACK_REMEDY: &str = "bind it to a network address, with --bind for an agent or `Builder::bind` in a program (a host's own \
     name often resolves to loopback)";

impl Snapshot {
    pub(in crate::node) fn own_address(&self) -> Option<SocketAddr> {
        self.member(self.local.as_str())?.address
    }

    /// Whether a member advertises an address of another host. This consults the routing table.
    pub(crate) fn spans_hosts(&self) -> bool {
        // This node's own address is excluded explicitly. Behind NAT no interface has it, so it would look remote.
        let own = self.own_address().map(|address| address.ip());

        let members = self.members.iter();
        let listed = members.filter(|member| member.status != Status::Left && !member.stored);
        let mut ips = listed.filter_map(|member| Some(member.address?.ip()));
        ips.any(|ip| Some(ip) != own && is_of_this_host(ip) == Some(false))
    }
}

/// Whether one of the `seeds` is on another host. This consults the routing table.
pub(crate) fn has_remote_seed(seeds: &[SocketAddr]) -> bool {
    seeds
        .iter()
        .any(|seed| is_of_this_host(seed.ip()) == Some(false))
}
