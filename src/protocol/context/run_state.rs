//! The lifecycle state of a node.

/// The lifecycle state of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RunState {
    /// No join address has answered yet.
    Joining,
    /// The node is a member of the cluster.
    Ready,
    /// Another process holds the name, so the node neither gossips nor probes.
    Silent,
    /// The node is announcing a leave or a restart, or has done so.
    Leaving,
}

impl RunState {
    /// The initial state. A node with join addresses waits to be admitted.
    #[must_use]
    pub const fn at_start(joins: bool) -> Self {
        if joins {
            RunState::Joining
        } else {
            RunState::Ready
        }
    }
}
