//! Routes the core's output: notifications at once, and events and transmissions at each flush.
//!
//! The *core* is the protocol's state machine, which does no I/O. A *notification* asks the driver for work, and an
//! *event* reports what has happened. A *generation* numbers the runs of a member, and the core may raise its own.

use super::Driver;
use super::events::log_stalls;
use super::publisher::Published;
use crate::member::Generation;
use crate::node::error::StopCause;
use crate::node::seeds::attempt::log_incompatible;
use crate::protocol::{Event, Notification};
use crate::time::Instant;

impl Driver {
    /// Passes each piece of work that the core asks for to the part that does it.
    pub(super) fn route(&mut self, notifications: Vec<Notification>) {
        for notification in notifications {
            match notification {
                // A watch is an idle TCP connection, whose end shows that a peer's process has exited.
                Notification::Watch(action) => self.transport.defer(action),
                Notification::ReadEvents { stream, ranges } => self.events.read(stream, ranges),
                Notification::QueryReceived(query) => self.queries.dispatch(query),
            }
        }
    }

    /// Shares the network coordinates with the handles. The clone is cheap, because the core copies the data only at
    /// its next change.
    pub(super) fn publish_coordinates(&self) {
        self.coordinates
            .send_replace(self.core.node().coordinates().clone());
    }

    /// Carries out what the core has output since the last flush.
    pub(super) fn flush(&mut self) {
        // The snapshot comes first, or a peer could show a change before this node does.
        let now = self.clock.now();
        let published = self.publish_snapshot(now);

        // Events precede transmissions, because a raised generation must be durable before it is sent.
        let mut outbox = self.core.take_output();
        for event in outbox.events.drain(..) {
            self.dispatch(event);
        }
        // The causes of failed connections were kept only to explain the join events that were just dispatched.
        self.joins.forget_faults();
        self.record_acceptance();
        self.review_snapshot(published);
        self.events.flush(self.core.node());

        self.transport.flush(outbox.transmits.drain(..), now);
        self.core.recycle(outbox);

        // The tasks that watch snapshots are woken last, so that no ack waits for thousands of them.
        if let Some(published) = published {
            self.publisher.announce(published);
        }
        self.waiters.on_flushed();
    }

    /// Publishes a snapshot if one is due, and exempts its members from the rate limit.
    fn publish_snapshot(&mut self, now: Instant) -> Option<Published> {
        self.publisher.count_refused(self.transport.refused());
        let encryption = self.transport.encryption();
        let published = self
            .publisher
            .update(self.core.node(), now, &self.clock, encryption);

        // The revision saves collecting the addresses while they are unchanged.
        let revision = self.publisher.address_revision();
        self.transport
            .exempt_members(revision, now, || self.publisher.addresses());
        published
    }

    /// Tells the store once that a member has accepted this run's generation, so that no later run takes a lower one.
    fn record_acceptance(&mut self) {
        if !self.is_acceptance_recorded && self.core.node().was_accepted() {
            // A store whose queue is full declines, and the next flush tries again.
            self.is_acceptance_recorded = self.store.record_acceptance();
        }
    }

    /// Warns of the problems that a new snapshot shows, and saves the run if members have come, gone or moved.
    fn review_snapshot(&mut self, published: Option<Published>) {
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
    }

    /// Shows `event` to every part, each of which picks the kinds that concern it.
    fn dispatch(&mut self, event: Event) {
        self.observer.event(&event);
        // Measurements are frequent, and only feed the observer's metrics.
        if event.is_measurement() {
            return;
        }

        self.publisher.note(&event, self.clock.source.wall());
        self.events
            .on_event(&event, self.core.node(), &*self.observer);
        self.waiters.on_event(&event);
        self.on_event(&event);
        log(&event);
        self.queries.on_event(event);
    }

    fn on_event(&mut self, event: &Event) {
        match event {
            Event::Member(change) => self.conditions.on_event(change),
            Event::Join { address, outcome } => self.joins.settle(*address, outcome),
            // `GenerationRaised` follows, and saves both.
            Event::Reverted(renumbering) => self.renumbering = Some(*renumbering),
            Event::GenerationRaised(generation) => self.persist_generation(*generation),
            Event::KeyringChanged(ring) => {
                if let Err(error) = self.store.persist_keyring(ring) {
                    tracing::error!(%error, "cannot persist the keyring");
                }
                self.transport.set_ring(ring);
            }
            Event::EventsNotHandedOver(count) => self.events.backlog().set_not_handed_over(*count),
            Event::EventsPartlyHandedOver(count) => {
                self.events.backlog().set_partly_handed_over(*count);
            }
            Event::CoordinatesRefreshed => {
                // The callers read the coordinates as soon as they are woken.
                self.publish_coordinates();
                self.waiters.on_coordinates_refreshed();
            }
            Event::LeaveCompleted { .. } => self.stopped = Some(StopCause::Departed),
            _ => {}
        }
    }

    /// Waits until `generation` is durable. If it was raised because the virtual machine was reverted to an earlier
    /// state, the node's latest events have reused sequence numbers. Their new numbers are saved in the same write.
    fn persist_generation(&mut self, generation: Generation) {
        let persisted = match self.renumbering.take() {
            Some(renumbering) => {
                // This call first appends the store's queued events to the log. The log is renumbered afterwards, so
                // that those events are included.
                let persisted = self.store.persist_renumbering(&renumbering);
                self.events.log().renumber(&renumbering);
                persisted
            }
            None => self.store.persist_generation(generation),
        };
        if let Err(error) = persisted {
            tracing::error!(%generation, %error, "cannot persist the generation");
        }
    }
}

/// Logs `event` if the operator should know of it.
fn log(event: &Event) {
    match event {
        Event::KeyringChanged(ring) => {
            let primary = ring.primary_id();
            tracing::info!(keys = ring.keys().count(), %primary, "keyring changed");
        }
        Event::EventStalls(stalls) => log_stalls(stalls),
        Event::EarlierEventsSkipped(origin) => {
            tracing::info!(%origin, "skipping events from before this member's first start");
        }
        Event::ForgottenWhileRunning => tracing::warn!(
            "this node was forgotten while it was running, and has rejoined; to remove \
             it, stop it first"
        ),
        &Event::EventsNotHandedOver(events) => tracing::warn!(
            events,
            "stopping although no remaining member has acknowledged this node's last \
             events; they may be lost unless it returns with its data directory"
        ),
        &Event::EventsPartlyHandedOver(events) => tracing::warn!(
            events,
            "stopping although not all members have acknowledged this node's last \
             events; they may be lost if the members that have them stop too"
        ),
        &Event::Reverted(renumbering) => tracing::warn!(
            generation = %renumbering.next_generation(),
            "the cluster knows a later state of this node, as after a revert to a \
             snapshot; taking a new generation and resending unacknowledged events"
        ),
        Event::IncompatibleMember {
            name,
            address,
            wire,
        } => log_incompatible(name, *address, *wire),
        _ => {}
    }
}
