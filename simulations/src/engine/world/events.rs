//! Publishing and storing user events.

use std::sync::Arc;
use std::time::Duration;

use rumord::member::{Delivery, EventName, EventRange, EventRef, UserEvent};
use rumord::protocol::{Command, Event, Input, StreamId};

use super::World;
use crate::engine::process::{Process, ProcessId};
use crate::engine::store;

impl World {
    /// Publishes one event per body through a process.
    ///
    /// # Panics
    /// The process has stopped.
    pub fn publish(
        &mut self,
        id: ProcessId,
        delivery: Delivery,
        bodies: Vec<Vec<u8>>,
    ) -> Vec<EventRef> {
        let process = &mut self.processes[id.0];
        assert!(process.is_up(), "{} has stopped", process.name);
        let Ok(name) = EventName::new("deploy") else {
            return Vec::new();
        };
        let generation = process.node.state().generation;
        let unix_ms = self.now.as_nanos() / 1_000_000;
        let sent = process.sent.entry((generation, delivery)).or_insert(0);
        let events: Vec<Arc<UserEvent>> = bodies
            .into_iter()
            .map(|payload| {
                *sent += 1;
                Arc::new(UserEvent {
                    origin: process.name.clone(),
                    generation,
                    delivery,
                    sequence: *sent,
                    key: None,
                    unix_ms,
                    name: name.clone(),
                    payload,
                })
            })
            .collect();
        let references = events.iter().map(|event| event.event_ref()).collect();
        for event in &events {
            process.store.put_own(event);
            self.published.insert(event.event_ref(), Arc::clone(event));
        }
        let (count, word) = (events.len(), delivery.as_str());
        let process = Some(&self.processes[id.0]);
        self.trace
            .note(self.now, process, "publish", format_args!("{count} {word}"));
        self.feed(id, Input::Publish { events: &events });
        references
    }

    /// Restores the events in the data directory of `last`.
    pub(super) fn restore_events(&mut self, id: ProcessId, last: ProcessId) {
        let left = &self.processes[last.0];
        let (events, marks) = (left.store.restored(), store::marks(&left.node));
        let mut own = store::EventStore::of(id, Some(&left.store));
        let end = left.ended_at.unwrap_or(self.now);
        for (at, event) in &left.events {
            if let Event::Member(change) = event {
                let longest = own.acquaintance.entry(change.member.clone()).or_default();
                *longest = end.since(*at).max(*longest);
            }
        }
        self.processes[id.0].store = own;
        let (events, marks) = (&events[..], &marks[..]);
        self.feed(id, Input::RestoreEvents { events, marks });
    }

    /// Tells a core about its store, unless that has been done.
    pub(super) fn attach_store(&mut self, id: ProcessId) {
        let Some(gaps) = self.processes[id.0].store.attach().map(<[_]>::to_vec) else {
            return;
        };
        let (now_ms, cutoff) = (self.now.as_nanos() / 1_000_000, self.retention_cutoff_ms());
        let process = &mut self.processes[id.0];
        let unix_ms = *process.store.first_start_ms.get_or_insert(now_ms);
        let age = Duration::from_millis(now_ms - unix_ms);
        let local = process.clock.local(self.now);
        let origins = process.store.origins(cutoff);
        let mut commands = vec![
            Command::AttachEventStore { gaps: &gaps },
            Command::OfferEventsOf(&origins),
        ];
        // No event precedes the start of the world, and large clusters are spared the state.
        if now_ms > 0 {
            commands.push(Command::SetFirstStart {
                unix_ms,
                age,
                peers: &[],
            });
        }
        for command in commands {
            process
                .node
                .handle_command(local, command, &mut self.effects);
        }
    }

    /// Answers a core's read from its store.
    pub(super) fn read_events(&mut self, id: ProcessId, stream: StreamId, ranges: &[EventRange]) {
        let (store, cutoff) = (&self.processes[id.0].store, self.retention_cutoff_ms());
        let events: Vec<_> = ranges
            .iter()
            .flat_map(|range| store.read(range, cutoff))
            .collect();
        self.execute(
            id,
            Command::EventsRead {
                stream,
                events: Some(&events),
            },
        );
    }

    /// Records which events of a gap the process could not have fetched from any member.
    pub(super) fn note_unobtainable(&mut self, id: ProcessId, first: &EventRef, last: u64) {
        let node = &self.processes[id.0].node;
        let alive = |peer: &Process| {
            node.record_of(&peer.name)
                .is_some_and(|it| it.standing.status.is_active())
        };
        let gap = self.published.range(
            *first..=EventRef {
                sequence: last,
                ..*first
            },
        );
        let unobtainable: Vec<EventRef> = gap
            .map(|(&event, _)| event)
            .filter(|event| !self.up().any(|peer| peer.store.has(event) && alive(peer)))
            .collect();
        self.processes[id.0].store.unobtainable.extend(unobtainable);
    }

    /// Whether `event` is older than the retention period.
    pub(crate) fn has_expired(&self, event: &EventRef) -> bool {
        self.published
            .get(event)
            .is_some_and(|it| it.unix_ms < self.retention_cutoff_ms())
    }

    fn retention_cutoff_ms(&self) -> u64 {
        let retention = self.options.config.event_retention.as_millis() as u64;
        (self.now.as_nanos() / 1_000_000).saturating_sub(retention)
    }

    /// Whether every process that is up and of the same cluster has `event`.
    #[must_use]
    pub fn everyone_has(&self, event: &EventRef) -> bool {
        let origin = self.published.get(event).map(|event| &event.origin);
        let origin = origin.and_then(|name| self.up().find(|process| process.name == *name));
        let of_cluster =
            |process: &&Process| origin.is_none_or(|origin| origin.cluster == process.cluster);
        let mut all = self.up().filter(of_cluster);
        all.all(|process| process.store.has(event))
    }

    /// Whether `sender` has acks for `event` from every running member and none are pending.
    #[must_use]
    pub fn sender_knows(&self, sender: ProcessId, event: &EventRef) -> bool {
        let sender = self.process(sender);
        let Some(state) = sender.node.delivery(event) else {
            return false;
        };
        let mut all = self
            .up()
            .filter(|process| process.cluster == sender.cluster);
        state.owed.is_empty() && all.all(|process| state.delivered.contains(&process.name))
    }
}
