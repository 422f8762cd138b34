//! Lets a scenario act as the application: it runs commands and reads their notifications.

use rumord::protocol::{Command, Notification};

use super::World;
use crate::engine::process::ProcessId;

impl World {
    /// Runs a command on a process. From the first call on, the world keeps all notifications for
    /// [`take_notifications`](Self::take_notifications).
    pub fn command(&mut self, id: ProcessId, command: Command<'_>) {
        self.notifications.get_or_insert_default();
        self.execute(id, command);
    }

    /// Drains the notifications of all processes in time order.
    pub fn take_notifications(&mut self) -> Vec<(ProcessId, Notification)> {
        self.notifications
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }
}
