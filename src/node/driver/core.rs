//! The protocol core with its buffered output.

use crate::protocol::{Effects, Node, Notification, Outgoing};

/// Collects the events and transmissions of all calls between two flushes.
pub(super) struct Core {
    node: Node,
    effects: Effects,
}

impl Core {
    pub(super) fn new(node: Node) -> Self {
        let effects = Effects::new();
        Core { node, effects }
    }

    pub(super) fn node(&self) -> &Node {
        &self.node
    }

    /// Runs `operation`, and returns its result and notifications. Any call can produce those, because
    /// any call can find that the node was suspended and reset it.
    #[must_use]
    pub(super) fn call<T>(
        &mut self,
        operation: impl FnOnce(&mut Node, &mut Effects) -> T,
    ) -> (T, Vec<Notification>) {
        let result = operation(&mut self.node, &mut self.effects);
        (result, std::mem::take(&mut self.effects.notifications))
    }

    pub(super) fn take_output(&mut self) -> Outgoing {
        std::mem::take(&mut self.effects.outbox)
    }

    /// Reuses the allocations of the output that was just taken.
    pub(super) fn recycle(&mut self, mut outbox: Outgoing) {
        outbox.clear();
        self.effects.outbox = outbox;
    }
}
