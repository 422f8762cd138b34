//! The protocol core with its buffered output.

use crate::protocol::{Command, Effects, Event, Node, Notification, Outbox};
use crate::time::Instant;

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

    /// Runs `command` and returns its notifications. Any call can produce them, because any call
    /// can find that the node was suspended and reset it.
    #[must_use]
    pub(super) fn call<'a>(
        &mut self,
        now: Instant,
        command: impl Into<Command<'a>>,
    ) -> Vec<Notification> {
        self.node
            .handle_command(now, command.into(), &mut self.effects);
        std::mem::take(&mut self.effects.notifications)
    }

    /// Finds the result of a command among the latest events.
    pub(super) fn latest<T>(&self, pick: impl Fn(&Event) -> Option<T>) -> Option<T> {
        self.effects.outbox.events.iter().rev().find_map(pick)
    }

    pub(super) fn take_output(&mut self) -> Outbox {
        std::mem::take(&mut self.effects.outbox)
    }

    /// Reuses the allocations of the output that was just taken.
    pub(super) fn recycle(&mut self, mut outbox: Outbox) {
        outbox.clear();
        self.effects.outbox = outbox;
    }
}
