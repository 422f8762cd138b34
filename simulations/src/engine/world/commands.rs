//! Lets a scenario act as the application: it runs commands and reads their notifications.

use std::net::SocketAddr;

use rumord::protocol::{Command, Notification};

use super::World;
use crate::engine::process::ProcessId;

impl World {
    /// Runs a command on a process. From the first call on, the world keeps all notifications for
    /// [`take_notifications`](Self::take_notifications).
    pub fn command(&mut self, id: ProcessId, command: Command<'_>) {
        self.call(id, command);
    }

    /// Like [`command`](Self::command), but also returns the notifications that it caused.
    pub(crate) fn call(
        &mut self,
        id: ProcessId,
        command: Command<'_>,
    ) -> &[(ProcessId, Notification)] {
        let earlier = self.keep_notifications().len();
        self.execute(id, command);
        &self.keep_notifications()[earlier..]
    }

    /// Keeps all notifications from now on, and returns those that have not been taken.
    pub(crate) fn keep_notifications(&mut self) -> &[(ProcessId, Notification)] {
        self.notifications.get_or_insert_default()
    }

    /// Gives the host of a running process a new address. The old one stops working at once.
    ///
    /// # Panics
    /// The address is in use.
    pub fn change_address(&mut self, id: ProcessId, address: SocketAddr) {
        self.add_address(id, address);
        let process = &mut self.processes[id.0];
        self.listeners.remove(&process.address);
        process.address = address;
        self.trace
            .note(self.now, Some(process), "move", format_args!("{address}"));
        self.execute(id, Command::SetAddress(address));
    }

    /// Makes a process reachable at an `address` that it does not advertise.
    ///
    /// # Panics
    /// Another process has the address.
    pub fn add_address(&mut self, id: ProcessId, address: SocketAddr) {
        let holder = self.listeners.insert(address, id);
        assert!(holder.is_none_or(|it| it == id), "{address} is taken");
    }

    /// Drains the notifications of all processes in time order.
    pub fn take_notifications(&mut self) -> Vec<(ProcessId, Notification)> {
        self.notifications
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }
}
