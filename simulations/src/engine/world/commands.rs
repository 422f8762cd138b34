//! Lets a scenario act as the application on a node: it runs commands, changes metadata and
//! addresses, reports traffic, and reads the resulting notifications.

use std::net::SocketAddr;

use rumord::protocol::{Command, Input, MetadataChange, Notification, TrafficTally};

use super::World;
use crate::engine::process::{Process, ProcessId};

impl World {
    /// Runs a command on a process without returning its outcome.
    ///
    /// A node reports outcomes as notifications. From the first command on, the world keeps all of
    /// them for [`take_notifications`](Self::take_notifications).
    pub fn command(&mut self, id: ProcessId, command: Command<'_>) {
        self.command_with_outcome(id, command);
    }

    /// Runs a command and returns its immediate outcome: the notifications emitted while it ran.
    /// They also remain for [`take_notifications`](Self::take_notifications).
    pub(crate) fn command_with_outcome(
        &mut self,
        id: ProcessId,
        command: Command<'_>,
    ) -> &[(ProcessId, Notification)] {
        let earlier_count = self.keep_notifications().len();
        self.execute(id, command);
        &self.keep_notifications()[earlier_count..]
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
        let previous = self.listeners.insert(address, id);
        assert!(
            previous.is_none_or(|other| other == id),
            "{address} is taken"
        );
    }

    /// Drains the notifications of all processes in time order.
    pub fn take_notifications(&mut self) -> Vec<(ProcessId, Notification)> {
        self.notifications
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }

    /// Reports successful and failed application requests from `observer` to `subject`.
    pub fn report_traffic(
        &mut self,
        observer: ProcessId,
        subject: ProcessId,
        answered: u32,
        failed: u32,
    ) {
        let member = self.processes[subject.0].name.hash();
        self.trace.note(
            self.now,
            Some(&self.processes[observer.0]),
            "report",
            format_args!("{subject}: {answered} answered, {failed} failed"),
        );

        let tally = TrafficTally { answered, failed };
        let input = Input::Traffic { member, tally };
        self.feed(observer, input);
    }

    /// Changes a node's metadata. The result is emitted as an event.
    pub fn describe(&mut self, id: ProcessId, change: &MetadataChange) {
        self.trace.note(
            self.now,
            Some(&self.processes[id.0]),
            "describe",
            format_args!("{}", summarize(change)),
        );
        self.feed(id, Input::Describe { change });
    }

    /// Whether every running member has the complete latest metadata of `subject`.
    #[must_use]
    pub fn everyone_reads(&self, subject: ProcessId) -> bool {
        let subject = self.process(subject);
        let latest = subject.node.own_metadata();
        let has_latest = |observer: &Process| {
            let record = observer.node.record_of(&subject.name);
            record.and_then(|record| record.current_metadata()) == latest
        };
        self.up()
            .filter(|process| process.cluster == subject.cluster)
            .all(has_latest)
    }
}

/// Describes a change for the trace.
fn summarize(change: &MetadataChange) -> String {
    match change {
        MetadataChange::Tags(tags) => {
            let bytes: usize = tags
                .iter()
                .map(|(key, value)| key.len() + value.len())
                .sum();
            format!("{} tags of {bytes} bytes", tags.len())
        }
        MetadataChange::PutService(service) => format!("service {}", service.name),
        MetadataChange::RemoveService(name) => format!("no service {name}"),
        MetadataChange::BeginMaintenance(lease) => format!("maintenance {:?}", lease.length),
        MetadataChange::EndMaintenance => "no maintenance".to_owned(),
    }
}
