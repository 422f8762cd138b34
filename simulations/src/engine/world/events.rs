//! Publishes user events, answers reads from the event stores, and tells how far an event has spread.
//!
//! The origin of an event is the member that published it. A gap is a range of one origin's events
//! that a node has reported as missed.

use std::sync::Arc;

use rumord::internals::protocol::{Command, Input, Renumbering, StreamId};
use rumord::internals::situation;
use rumord::member::{Delivery, EventKey, EventName, EventRange, EventRef, Status, UserEvent};

use super::World;
use crate::engine::process::{Process, ProcessId};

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
        self.publish_keyed(id, delivery, None, bodies)
    }

    /// Like [`publish`](Self::publish), with an optional idempotency key.
    pub(crate) fn publish_keyed(
        &mut self,
        id: ProcessId,
        delivery: Delivery,
        key: Option<EventKey>,
        bodies: Vec<Vec<u8>>,
    ) -> Vec<EventRef> {
        let unix_ms = self.now_ms();
        let process = &mut self.processes[id.0];
        assert!(process.is_up(), "{} has stopped", process.name);
        let Ok(name) = EventName::new("deploy") else {
            return Vec::new();
        };

        let generation = process.node.state().generation;
        let last_sequence = process.sent.entry((generation, delivery)).or_insert(0);
        let events: Vec<Arc<UserEvent>> = bodies
            .into_iter()
            .map(|payload| {
                *last_sequence += 1;
                Arc::new(UserEvent {
                    origin: process.name.clone(),
                    generation,
                    delivery,
                    sequence: *last_sequence,
                    key,
                    unix_ms,
                    name: name.clone(),
                    payload,
                })
            })
            .collect();

        let references = events.iter().map(|event| event.event_ref()).collect();
        for event in &events {
            process.store.put_own(event, unix_ms);

            // An origin that was reverted to a snapshot may reuse a sequence number.
            let earlier = self.published.insert(event.event_ref(), Arc::clone(event));
            self.displaced
                .extend(earlier.map(|earlier| (earlier.event_ref(), earlier)));
        }

        let count = events.len();
        let guarantee = delivery.as_str();
        let process = Some(&self.processes[id.0]);
        self.trace.note(
            self.now,
            process,
            "publish",
            format_args!("{count} {guarantee}"),
        );
        self.feed(id, Command::Publish { events: &events });
        references
    }

    /// Gives new identities to the events that a process published after a revert to a snapshot.
    /// The events whose numbers it had reused get their entries in `published` back.
    pub(super) fn renumber(&mut self, id: ProcessId, renumbering: &Renumbering) {
        for (old, event) in self.processes[id.0].store.renumber(renumbering) {
            self.published.extend(self.displaced.remove_entry(&old));
            self.renumbered.insert(old, event.event_ref());
            self.published.insert(event.event_ref(), event);
        }
    }

    /// `event`, followed by the identities that renumberings gave it.
    pub(crate) fn identities(&self, event: EventRef) -> impl Iterator<Item = EventRef> {
        std::iter::successors(Some(event), |event| self.renumbered.get(event).copied())
    }

    /// Answers a core's read from its store.
    pub(super) fn read_events(&mut self, id: ProcessId, stream: StreamId, ranges: &[EventRange]) {
        let store = &self.processes[id.0].store;
        let cutoff_ms = self.retention_cutoff_ms();
        let events: Vec<_> = ranges
            .iter()
            .flat_map(|range| store.read(range, cutoff_ms))
            .collect();
        self.feed(
            id,
            Input::EventsRead {
                stream,
                events: Some(&events),
            },
        );
    }

    /// Records which events of a gap the process could not have fetched from any member.
    pub(super) fn note_unobtainable(&mut self, id: ProcessId, first: &EventRef, last: u64) {
        let node = &self.processes[id.0].node;
        let is_listed_active = |peer: &Process| {
            node.record_of(&peer.name).is_some_and(|record| {
                record.claim.status.is_active() && record.claim.node_id == peer.node_id
            })
        };

        let last = EventRef {
            sequence: last,
            ..*first
        };
        let gap = self.published.range(*first..=last);
        let unobtainable: Vec<EventRef> = gap
            .map(|(&event, _)| event)
            .filter(|event| {
                self.has_expired(event)
                    || !self
                        .up()
                        .any(|peer| peer.store.has(event) && is_listed_active(peer))
            })
            .collect();

        situation::note_if("gap-for-an-unobtainable-event", || !unobtainable.is_empty());
        situation::note_if("holder-has-lost-its-name", || {
            self.up().any(|peer| {
                peer.store.has(first)
                    && !is_listed_active(peer)
                    && node.status_of(&peer.name).is_some_and(Status::is_active)
            })
        });

        self.processes[id.0].store.unobtainable.extend(unobtainable);
    }

    /// Whether `event` is older than the retention period.
    pub(crate) fn has_expired(&self, event: &EventRef) -> bool {
        self.published
            .get(event)
            .is_some_and(|event| event.unix_ms < self.retention_cutoff_ms())
    }

    /// The send time before which events have expired, in milliseconds of world time.
    pub(super) fn retention_cutoff_ms(&self) -> u64 {
        let retention = self.options.config.event_retention.as_millis() as u64;
        self.now_ms().saturating_sub(retention)
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.now.as_nanos() / 1_000_000
    }

    /// Whether every process that is up and of the same cluster has `event`.
    #[must_use]
    pub fn everyone_has(&self, event: &EventRef) -> bool {
        let origin = self.published.get(event).map(|event| &event.origin);
        let origin = origin.and_then(|name| self.up().find(|process| process.name == *name));
        let is_in_cluster =
            |process: &&Process| origin.is_none_or(|origin| origin.cluster == process.cluster);

        let mut members = self.up().filter(is_in_cluster);
        members.all(|process| process.store.has(event))
    }

    /// Whether `sender` has acks for `event` from every running member and none are pending.
    #[must_use]
    pub fn sender_knows(&self, sender: ProcessId, event: &EventRef) -> bool {
        let sender = self.process(sender);
        let Some(state) = sender.node.delivery(event) else {
            return false;
        };

        let mut members = self
            .up()
            .filter(|process| process.cluster == sender.cluster);
        state.owed.is_empty() && members.all(|process| state.delivered.contains(&process.name))
    }
}
