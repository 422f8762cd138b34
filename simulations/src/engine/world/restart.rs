//! The identity that a node keeps across a restart.

use rumord::member::Generation;

/// The generation of a restarted node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GenerationChoice {
    /// Above the last one and not below the clock, as a node with a data directory does it.
    Next,
    /// The clock's seconds, as a node without one does it.
    Clock,
    /// A fixed generation.
    Exactly(Generation),
}

/// The node id of a restarted node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NodeIdChoice {
    /// The previous id and peer cache, restored from a data directory.
    Kept,
    /// A new id, as without a data directory or on another machine.
    Fresh,
}

/// The address of a restarted node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressChoice {
    /// The previous address.
    Kept,
    /// An unused address.
    Fresh,
}

/// The identity that a node keeps across a restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Restart {
    /// The choice of generation.
    pub generation: GenerationChoice,
    /// The choice of node id.
    pub node_id: NodeIdChoice,
    /// The choice of address.
    pub address: AddressChoice,
}

impl Default for Restart {
    /// A node with a data directory on the same machine.
    fn default() -> Self {
        Restart {
            generation: GenerationChoice::Next,
            node_id: NodeIdChoice::Kept,
            address: AddressChoice::Kept,
        }
    }
}
