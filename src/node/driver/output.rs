//! Applies the core's output: snapshots, events and transmissions.

use std::sync::Arc;
use std::time::SystemTime;

use super::Driver;
use super::command::LeaveReport;
use crate::node::events::log::Logged;
use crate::node::events::store::Arrival;
use crate::node::net::outbound;
use crate::node::net::stream::StreamInput;
use crate::protocol::{Event, Transmit};
use crate::time::Instant;

impl Driver {
    /// Publishes the snapshot, handles events, notifies watchers and transmits, in that order.
    /// Callers must find their results in the snapshot, watchers must find the events in the log,
    /// and a raised generation must be durable before it is sent.
    pub(super) fn flush(&mut self) {
        let now = self.clock.now();
        self.publisher.count_refused(self.rate_limiter.refused());
        let changed = self
            .publisher
            .update(&self.core, now, &self.clock, &self.encryption);
        let publisher = &self.publisher;
        let addresses = || publisher.addresses();
        self.rate_limiter.follow(publisher.index(), now, addresses);
        let mut outbox = std::mem::take(&mut self.outbox);
        let logged = |event: &Event| matches!(event, Event::Member(_));
        let grown = outbox.events.iter().any(logged);
        for event in &outbox.events {
            self.observer.event(event);
            self.publisher.note(event, SystemTime::now());
            self.on_event(event);
        }
        if let Some(index) = changed {
            self.changed.send_replace(index);
            self.on_table_changed();
        }
        if grown {
            self.store.wake();
        }
        if std::mem::take(&mut self.marks_due) {
            self.note_marks();
        }
        self.hand_over_arrivals();
        self.flush_watches(now);
        for transmit in outbox.transmits.drain(..) {
            self.transmit(transmit, now);
        }
        outbox.clear();
        self.outbox = outbox;
        // Reply only now that the change is in the snapshot.
        for reply in self.described.drain(..) {
            reply();
        }
    }

    fn on_event(&mut self, event: &Event) {
        match event {
            Event::Join { address, outcome } => {
                self.marks_due = true;
                self.joins.settle(*address, outcome);
            }
            Event::GenerationRaised(generation) => {
                if let Err(error) = self.store.persist_generation(*generation) {
                    tracing::error!(%generation, %error, "cannot persist the generation");
                }
            }
            &Event::LeaveCompleted {
                acknowledged,
                expected,
            } => {
                for reply in self.leaving.drain(..) {
                    // The caller may have stopped waiting.
                    let _ = reply.send(LeaveReport {
                        acknowledged,
                        expected,
                    });
                }
                self.stopped = true;
            }
            Event::Member(event) => {
                let what = Logged::Member(event.clone());
                self.events.append(SystemTime::now(), what);
                self.log_health(&event.member);
            }
            Event::User(event) => {
                self.marks.advance(&event.event_ref());
                self.arrivals.push(Arrival::Event(Arc::clone(event)));
            }
            Event::UserMissed { first, last } => self.on_gap(first, *last),
            Event::KeyringChanged(ring) => self.use_ring(ring),
            Event::KeyringPolled(report) => self.report_keyrings(report),
            Event::Examined(report) => self.report_paths(report),
            Event::KeyringSet(_)
            | Event::MetadataSet(_)
            | Event::StartedOver { .. }
            | Event::ProbeAnswered(_)
            | Event::Late(_)
            | Event::Mistake { .. }
            | Event::ClockSkew { .. } => {}
        }
    }

    fn transmit(&mut self, transmit: Transmit, now: Instant) {
        match transmit {
            Transmit::Datagram { to, payload } => {
                let Some(mut payload) = self.encryption.encrypt_datagram(to, payload) else {
                    return;
                };
                let copy = self.checksums.protect_datagram(to, &mut payload, now);
                self.udp.send(&payload, to, now);
                if let Some(copy) = copy {
                    self.udp.send(&copy, to, now);
                }
            }
            Transmit::Open {
                exchange,
                to,
                frames,
                timeout,
            } => {
                let mut frames = self.encryption.encrypt_request(to, frames);
                self.checksums.protect_request(to, &mut frames, now);
                self.open(outbound::Request {
                    exchange,
                    to,
                    frames,
                    timeout,
                });
            }
            Transmit::Answer { stream, frames } => {
                let mut frames = self.encryption.encrypt_reply(stream, frames);
                self.checksums.protect_reply(stream, &mut frames);
                if let Some(reply) = self.answers.remove(&stream) {
                    // The peer may have disconnected.
                    let _ = reply.send(frames.into());
                }
            }
        }
    }

    fn open(&mut self, request: outbound::Request) {
        while self.opened.try_join_next().is_some() {}
        let inputs = self.stream_sender.clone();
        let permits = Arc::clone(&self.outbound);
        self.opened.spawn(async move {
            match permits.try_acquire_owned() {
                Ok(_permit) => outbound::run(request, inputs).await,
                Err(_) => {
                    let exchange = request.exchange;
                    // An error means that the driver has stopped.
                    let _ = inputs.send(StreamInput::Ended { exchange }).await;
                }
            }
        });
    }
}
