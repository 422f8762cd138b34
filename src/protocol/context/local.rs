//! The identity and counters of the local node.

use crate::member::{Generation, NameHash, NodeId, NodeName};
use crate::time::Instant;

/// The identity and counters of the local node.
#[derive(Clone, Debug)]
pub struct Local {
    pub name: NodeName,
    pub hash: NameHash,
    pub generation: Generation,
    pub node_id: NodeId,
    /// Start of the first probe period.
    pub first_period: Instant,
    /// Probe periods begun.
    pub periods: u64,
    /// The heartbeat version.
    pub version: u64,
    /// The time at which peers were sent the latest metadata, if there were any.
    pub metadata_sent_at: Option<Instant>,
}

impl Local {
    #[must_use]
    pub fn new(
        name: NodeName,
        generation: Generation,
        node_id: NodeId,
        first_period: Instant,
    ) -> Self {
        Local {
            hash: name.hash(),
            name,
            generation,
            node_id,
            first_period,
            periods: 0,
            version: 1,
            metadata_sent_at: None,
        }
    }
}
