//! Routes the core's output: notifications at once, and events and transmissions at each flush.

use super::Driver;
use super::events::log_stalls;
use crate::node::error::StopCause;
use crate::node::seeds::attempt::log_incompatible;
use crate::protocol::{Event, Notification};

impl Driver {
    pub(super) fn route(&mut self, notifications: Vec<Notification>) {
        for notification in notifications {
            match notification {
                Notification::Watch(action) => self.transport.defer(action),
                Notification::ReadEvents { stream, ranges } => self.events.read(stream, ranges),
                Notification::QueryReceived(query) => self.queries.dispatch(query),
            }
        }
    }

    /// Shares the coordinates with the handles. The core copies them at its next change.
    pub(super) fn publish_coordinates(&self) {
        self.coordinates
            .send_replace(self.core.node().coordinates().clone());
    }

    /// Publishes the snapshot, handles events, transmits and notifies watchers, in that order. A
    /// raised generation must be durable before it is sent, no ack waits while thousands of
    /// watchers are woken, and those must find the results in the snapshot and the log.
    /// Transmitting first would save a little CPU time, but a peer could then show a change before this node.
    pub(super) fn flush(&mut self) {
        let now = self.clock.now();
        self.publisher.count_refused(self.transport.refused());
        let encryption = self.transport.encryption();
        let published = self
            .publisher
            .update(self.core.node(), now, &self.clock, encryption);
        self.transport
            .exempt_members(self.publisher.address_revision(), now, || {
                self.publisher.addresses()
            });

        let mut outbox = self.core.take_output();
        for event in outbox.events.drain(..) {
            self.observer.event(&event);
            if event.is_measurement() {
                continue;
            }

            self.publisher.note(&event, self.clock.source.wall());
            self.events
                .on_event(&event, self.core.node(), &*self.observer);
            self.waiters.on_event(&event);
            self.on_event(&event);
            self.queries.on_event(event);
        }
        self.joins.forget_faults();
        if !self.is_acceptance_recorded && self.core.node().was_accepted() {
            self.is_acceptance_recorded = self.store.record_acceptance();
        }

        let changed_addresses = self.publisher.take_changed_addresses();
        if published.is_some() {
            self.conditions
                .review(&self.publisher.slot().load(), &changed_addresses);
        }
        if !changed_addresses.is_empty() {
            self.transport
                .update_peers(&self.publisher.slot().load(), &changed_addresses);
            self.record_run();
        }

        self.events.flush(self.core.node());
        self.transport.flush(outbox.transmits.drain(..), now);
        self.core.recycle(outbox);

        if let Some(published) = published {
            self.publisher.announce(published);
        }
        self.waiters.on_flushed();
    }

    fn on_event(&mut self, event: &Event) {
        match event {
            Event::Member(change) => self.conditions.on_event(change),
            Event::Join { address, outcome } => self.joins.settle(*address, outcome),
            Event::GenerationRaised(generation) => {
                let persisted = match self.renumbering.take() {
                    Some(renumbering) => {
                        // The store logs the events that it had queued before it returns.
                        let persisted = self.store.persist_renumbering(&renumbering);
                        self.events.log().renumber(&renumbering);
                        persisted
                    }
                    None => self.store.persist_generation(*generation),
                };
                if let Err(error) = persisted {
                    tracing::error!(%generation, %error, "cannot persist the generation");
                }
            }
            Event::KeyringChanged(ring) => {
                if let Err(error) = self.store.persist_keyring(ring) {
                    tracing::error!(%error, "cannot persist the keyring");
                }
                let primary = ring.primary_id();
                tracing::info!(keys = ring.keys().count(), %primary, "keyring changed");
                self.transport.set_ring(ring);
            }
            Event::EventStalls(stalls) => log_stalls(stalls),
            Event::EarlierEventsSkipped(origin) => {
                tracing::info!(%origin, "skipping events from before this member's first start");
            }
            Event::ForgottenWhileRunning => tracing::warn!(
                "this node was forgotten while it was running, and has rejoined; to remove \
                 it, stop it first"
            ),
            &Event::EventsNotHandedOver(events) => {
                self.events.backlog().set_not_handed_over(events);
                tracing::warn!(
                    events,
                    "stopping although no remaining member has acknowledged this node's last \
                     events; they may be lost unless it returns with its data directory"
                );
            }
            &Event::EventsPartlyHandedOver(events) => {
                self.events.backlog().set_partly_handed_over(events);
                tracing::warn!(
                    events,
                    "stopping although not all members have acknowledged this node's last \
                     events; they may be lost if the members that have them stop too"
                );
            }
            &Event::Reverted(renumbering) => {
                self.renumbering = Some(renumbering);
                tracing::warn!(
                    generation = %renumbering.next_generation(),
                    "the cluster knows a later state of this node, as after a revert to a \
                     snapshot; taking a new generation and resending unacknowledged events"
                );
            }
            Event::IncompatibleMember {
                name,
                address,
                wire,
            } => {
                log_incompatible(name, *address, *wire);
            }
            &Event::CheckpointReached(mark) => self.waiters.on_checkpoint_reached(mark),
            Event::CoordinatesRefreshed => {
                self.publish_coordinates();
                self.waiters.on_coordinates_refreshed();
            }
            Event::LeaveCompleted { .. } => self.stopped = Some(StopCause::Departed),
            _ => {}
        }
    }
}
