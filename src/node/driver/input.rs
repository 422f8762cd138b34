//! Calls the core and routes its notifications. Any call can produce them, because any call can
//! find that the node was suspended and reset it.

use super::Driver;
use crate::protocol::{Command, Effects, Input, Notification};
use crate::time::Instant;

impl Driver {
    pub(super) fn handle(&mut self, now: Instant, input: Input<'_>) {
        for notification in self.call_core(now, input.into()) {
            self.on_notification(notification);
        }
    }

    pub(super) fn execute(&mut self, command: Command<'_>) {
        for notification in self.call_core(self.clock.now(), command) {
            self.on_notification(notification);
        }
    }

    /// Runs `command`. Its events and transmissions wait in the outbox for the next flush.
    pub(super) fn call_core(&mut self, now: Instant, command: Command<'_>) -> Vec<Notification> {
        let mut effects = Effects::new();
        effects.outbox = std::mem::take(&mut self.outbox);
        self.core.handle_command(now, command, &mut effects);
        self.outbox = effects.outbox;
        effects.notifications
    }

    pub(super) fn on_notification(&mut self, notification: Notification) {
        self.observer.notification(&notification);
        match notification {
            Notification::ReadEvents { stream, ranges } => self.read_events(stream, ranges),
            Notification::Watch(action) => self.watches.pending.push(action),
            Notification::CoordinatesRefreshed => self.on_coordinates_refreshed(),
            other => self.queries.route(other),
        }
    }
}
