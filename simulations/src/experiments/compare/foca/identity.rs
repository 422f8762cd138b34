//! The identity of a foca member.

use std::net::SocketAddrV4;

use serde::{Deserialize, Serialize};

/// An address and a restart counter. As in foca's `examples/foca_insecure_udp_agent.rs`, a member
/// declared down increments the counter and rejoins immediately.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Identity {
    /// The gossip address.
    pub address: SocketAddrV4,
    /// Increases with every renewal.
    pub bump: u64,
}

impl foca::Identity for Identity {
    type Addr = SocketAddrV4;

    fn renew(&self) -> Option<Self> {
        let bump = self.bump.wrapping_add(1);
        Some(Identity { bump, ..*self })
    }

    fn addr(&self) -> SocketAddrV4 {
        self.address
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.bump > adversary.bump
    }
}
