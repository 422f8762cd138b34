//! Lets a scenario act as the application on a node: it runs commands, changes metadata and
//! addresses, reports traffic, and reads the resulting events.

use std::net::SocketAddr;
use std::time::Duration;

use rumord::internals::member::{MetadataError, NodeName, QueryError, ServiceChange, ServiceError};
use rumord::internals::protocol::{
    Command, Event, Input, MetadataChange, MetadataOutcome, ReceivedQuery, TrafficTally,
};

use super::World;
use crate::engine::process::{Process, ProcessId};

/// The events and received queries of all nodes, in time order.
#[derive(Default)]
pub(super) struct Output {
    events: Vec<(ProcessId, Event)>,
    pub(super) queries: Vec<(ProcessId, ReceivedQuery)>,
}

impl Output {
    pub(super) fn add_events(&mut self, id: ProcessId, events: &[Event]) {
        let is_per_probe =
            |event: &Event| matches!(event, Event::ProbeAnswered(_) | Event::Late(_));
        let kept = events.iter().filter(|event| !is_per_probe(event));
        self.events.extend(kept.map(|event| (id, event.clone())));
    }
}

impl World {
    /// Runs a command on a process. From then on, the world [keeps the output](Self::keep_output).
    pub fn command<'a>(&mut self, id: ProcessId, command: impl Into<Command<'a>>) {
        self.keep_output();
        self.feed(id, command);
    }

    /// Keeps the events and the received queries of all processes from now on, until they are taken.
    pub fn keep_output(&mut self) {
        self.output.get_or_insert_default();
    }

    /// Drains the kept events, which omit those about a single probe or deadline.
    pub fn take_events(&mut self) -> Vec<(ProcessId, Event)> {
        std::mem::take(&mut self.output.get_or_insert_default().events)
    }

    /// Drains the queries that processes have received.
    pub fn take_queries(&mut self) -> Vec<(ProcessId, ReceivedQuery)> {
        std::mem::take(&mut self.output.get_or_insert_default().queries)
    }

    /// Sends a query and returns its id. From then on, the world [keeps the output](Self::keep_output).
    ///
    /// # Errors
    /// The node refuses the query.
    pub fn start_query(
        &mut self,
        id: ProcessId,
        name: &str,
        payload: &[u8],
        members: &[NodeName],
        timeout: Duration,
    ) -> Result<u64, QueryError> {
        self.keep_output();
        self.call(id, |node, now, effects| {
            node.start_query(now, name, payload, members, timeout, effects)
        })
    }

    /// Changes the service instances of a node.
    ///
    /// # Errors
    /// The node refuses the changes.
    pub fn change_services(
        &mut self,
        id: ProcessId,
        changes: &[ServiceChange],
    ) -> Result<MetadataOutcome, ServiceError> {
        self.call(id, |node, now, effects| {
            node.change_services(now, changes, effects)
        })
    }

    /// Makes a node advertise `address`.
    ///
    /// # Panics
    /// The address cannot be advertised.
    pub fn advertise(&mut self, id: ProcessId, address: SocketAddr) {
        let outcome = self.call(id, |node, now, effects| {
            node.set_address(now, address, effects)
        });
        outcome.expect("the address can be advertised");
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
        self.advertise(id, address);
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

    /// Changes a node's metadata.
    ///
    /// # Panics
    /// The node refuses the change.
    #[track_caller]
    pub fn describe(&mut self, id: ProcessId, change: &MetadataChange) {
        self.try_describe(id, change)
            .expect("the metadata is valid");
    }

    /// Changes a node's metadata.
    ///
    /// # Errors
    /// The node refuses the change.
    pub fn try_describe(
        &mut self,
        id: ProcessId,
        change: &MetadataChange,
    ) -> Result<MetadataOutcome, MetadataError> {
        self.trace.note(
            self.now,
            Some(&self.processes[id.0]),
            "describe",
            format_args!("{}", summarize(change)),
        );
        self.call(id, |node, now, effects| {
            node.change_metadata(now, change, effects)
        })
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
        other => format!("{other:?}"),
    }
}
