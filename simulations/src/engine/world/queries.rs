//! Queries about the state of the simulated cluster.

use std::net::SocketAddr;
use std::sync::Arc;

use rumord::internals::member::{NodeName, Record, Status};
use rumord::internals::protocol::{Event, EventKind, MemberEvent, Stats};
use rumord::time::Instant;

use super::World;
use crate::engine::invariants::Violation;
use crate::engine::process::{Process, ProcessId};
use crate::net::network::Tally;

/// A member event emitted by a node.
#[derive(Clone, Copy, Debug)]
pub struct ObservedEvent<'a> {
    /// The world time of the event.
    pub at: Instant,
    /// The emitting process.
    pub observer: ProcessId,
    /// The event.
    pub event: &'a MemberEvent,
}

impl World {
    /// The number of deliveries and deadlines handled so far.
    #[must_use]
    pub fn events(&self) -> u64 {
        self.events
    }

    /// The world's time.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.now
    }

    /// A process.
    #[must_use]
    pub fn process(&self, id: ProcessId) -> &Process {
        &self.processes[id.0]
    }

    /// All processes that were ever started, in the order of starting.
    pub fn processes(&self) -> impl Iterator<Item = &Process> {
        self.processes.iter()
    }

    /// The processes, past and present, with the name of `process`, including itself.
    pub(crate) fn namesakes<'a>(
        &'a self,
        process: &'a Process,
    ) -> impl Iterator<Item = &'a Process> {
        self.processes().filter(|other| other.name == process.name)
    }

    /// The processes, past and present, whose name differs from that of `process`.
    pub(crate) fn others<'a>(&'a self, process: &'a Process) -> impl Iterator<Item = &'a Process> {
        self.processes().filter(|other| other.name != process.name)
    }

    /// The processes that have not ended.
    pub fn up(&self) -> impl Iterator<Item = &Process> {
        self.processes.iter().filter(|process| process.is_up())
    }

    /// The gossip address of a process.
    #[must_use]
    pub fn address(&self, id: ProcessId) -> SocketAddr {
        self.processes[id.0].address
    }

    /// The status that `observer` shows for the member of `subject`; `None` if it lists none.
    #[must_use]
    pub fn status(&self, observer: ProcessId, subject: ProcessId) -> Option<Status> {
        let name = &self.processes[subject.0].name;
        self.processes[observer.0].node.status_of(name)
    }

    /// The member list of every process that is up, as names and statuses.
    #[must_use]
    pub fn matrix(&self) -> Vec<(ProcessId, Vec<(NodeName, Status)>)> {
        let row = |process: &Process| {
            let shown = |record: &Arc<Record>| {
                let status = process.node.status_of(&record.name)?;
                Some((record.name.clone(), status))
            };
            (
                process.id,
                process.node.records().filter_map(shown).collect(),
            )
        };
        self.up().map(row).collect()
    }

    /// Whether all running members of each cluster list each other's current generation as alive.
    #[must_use]
    pub fn all_alive(&self) -> bool {
        self.up().all(|observer| {
            self.up()
                .filter(|subject| subject.cluster == observer.cluster)
                .all(|subject| shows_alive(observer, subject))
        })
    }

    /// Whether all other processes that are up show the member of `subject` with `status`.
    #[must_use]
    pub fn everyone_sees(&self, subject: ProcessId, status: Status) -> bool {
        let subject = &self.processes[subject.0];
        self.up()
            .filter(|observer| observer.name != subject.name && observer.cluster == subject.cluster)
            .all(|observer| observer.node.status_of(&subject.name) == Some(status))
    }

    /// Whether all other processes that are up show the member of `subject` as dead.
    #[must_use]
    pub fn everyone_marks_dead(&self, subject: ProcessId) -> bool {
        self.everyone_sees(subject, Status::Dead)
    }

    /// Whether all running members of its cluster list this generation and node id of `subject` as alive.
    #[must_use]
    pub fn everyone_sees_process(&self, subject: ProcessId) -> bool {
        let subject = &self.processes[subject.0];
        self.up()
            .filter(|observer| observer.cluster == subject.cluster)
            .all(|observer| shows_alive(observer, subject))
    }

    /// All member events of all processes.
    pub fn member_events(&self) -> impl Iterator<Item = ObservedEvent<'_>> {
        self.processes.iter().flat_map(|process| {
            let observer = process.id;
            process.events.iter().filter_map(move |(at, event)| {
                let Event::Member(event) = event else {
                    return None;
                };
                Some(ObservedEvent {
                    at: *at,
                    observer,
                    event,
                })
            })
        })
    }

    /// Drains all recorded member events in time order.
    pub fn take_member_events(&mut self) -> Vec<(Instant, ProcessId, MemberEvent)> {
        let mut observed = Vec::new();
        for process in &mut self.processes {
            let id = process.id;
            let member = |(at, event)| match event {
                Event::Member(event) => Some((at, id, event)),
                _ => None,
            };
            observed.extend(process.events.drain(..).filter_map(member));
        }
        observed.sort_by_key(|(at, _, _)| *at);
        observed
    }

    /// The events of `kind` about `subject` at or after `since`.
    pub fn member_events_of(
        &self,
        subject: ProcessId,
        kind: EventKind,
        since: Instant,
    ) -> impl Iterator<Item = ObservedEvent<'_>> {
        let name = &self.processes[subject.0].name;
        self.member_events().filter(move |observed| {
            observed.at >= since && observed.event.kind == kind && observed.event.member == *name
        })
    }

    /// Sums the counter that `read` selects over all processes, including stopped ones.
    pub fn total(&self, read: impl Fn(&Stats) -> u64) -> u64 {
        let count = |process: &Process| read(process.node.stats());
        self.processes.iter().map(count).sum()
    }

    /// The network's packet counters.
    #[must_use]
    pub fn tally(&self) -> &Tally {
        self.network.tally()
    }

    /// The number of datagrams that rules are holding back.
    #[must_use]
    pub fn held(&self) -> usize {
        self.network.held()
    }

    /// The trace, empty if none is written.
    #[must_use]
    pub fn trace(&self) -> &str {
        self.trace.text()
    }

    /// The recorded invariant violations.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        self.checker.violations()
    }
}

/// Whether `observer` lists the current generation and the node id of `subject` as alive.
fn shows_alive(observer: &Process, subject: &Process) -> bool {
    let generation = subject.node.state().generation;
    observer
        .node
        .record_of(&subject.name)
        .is_some_and(|record| {
            record.claim.process() == (generation, subject.node_id)
                && observer.node.status_of(&subject.name) == Some(Status::Alive)
        })
}
