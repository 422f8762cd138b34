//! Cached peers that are no longer in the member table.

use std::net::SocketAddr;
use std::time::Duration;

use super::{Generation, NodeId, NodeName};

/// A previously known member, cached for reconnecting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remembered {
    /// The name under which it was last known.
    pub name: NodeName,
    /// Its last gossip address.
    pub address: SocketAddr,
    /// The id of the node that owns the name.
    pub node_id: NodeId,
    /// The member's generation, which increases with each restart.
    pub generation: Generation,
    /// Time since it was last known to be alive.
    pub silence: Duration,
    /// Whether it was loaded from storage and has not been heard of since. Such a member is listed as dead for the
    /// dead-member retention period. The setting for that period is `dead_retention`.
    pub stored: bool,
}
