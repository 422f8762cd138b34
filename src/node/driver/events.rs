//! Connects the core's event subsystem to the store.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::oneshot;

use super::Driver;
use crate::member::{EventRange, EventRef, UserEvent};
use crate::node::events::log::Logged;
use crate::node::events::store::{Arrival, Durable};
use crate::protocol::{Command, Input, StreamId};

/// The result of a store read for the peer on a stream; `None` if the read failed.
pub(super) type EventsRead = (StreamId, Option<Vec<Arc<UserEvent>>>);

/// Timeout for such a read. The peer has given up by then.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum store confirmations handled per wake-up.
const DURABLE_BATCH_MAX: usize = 64;

impl Driver {
    /// Starts a store read for the peer on `stream`.
    pub(super) fn read_events(&mut self, stream: StreamId, ranges: Vec<EventRange>) {
        let (reply, events) = oneshot::channel();
        self.store.read_events(ranges, reply);
        self.event_reads.spawn(async move {
            let events = tokio::time::timeout(READ_TIMEOUT, events).await;
            (stream, events.ok().and_then(Result::ok))
        });
    }

    pub(super) fn attach_store(&mut self) {
        let gaps = &self.store.load_gaps();
        self.execute(Command::AttachEventStore { gaps });
    }

    pub(super) fn on_events_read(&mut self, (stream, events): EventsRead) {
        self.execute(Command::EventsRead {
            stream,
            events: events.as_deref(),
        });
    }

    /// Logs that the events from `first` to the sequence number `last` are lost.
    pub(super) fn on_gap(&mut self, first: &EventRef, last: u64) {
        let upto = EventRef {
            sequence: last,
            ..*first
        };
        self.marks.advance(&upto);
        let mut names = self
            .core
            .members(self.clock.now())
            .map(|member| member.name);
        let origin = names.find(|name| name.hash() == first.origin);
        drop(names);
        tracing::warn!(
            origin = origin.as_ref().map(|name| name.as_str()),
            generation = %first.generation,
            first = first.sequence,
            last,
            "lost events that have expired or cannot be obtained in order; consider raising \
             event_retention or event_retention_size"
        );
        // The gap must follow the events that precede it.
        self.hand_over_arrivals();
        if let Some(origin) = origin {
            let gap = EventRange::new(origin, first.generation, first.sequence..=last);
            if self.store.receive_gap(&gap) {
                return;
            }
            self.events.append(SystemTime::now(), Logged::Gap(gap));
            self.store.wake();
        }
        self.arrivals.push(Arrival::Missed(upto));
    }

    pub(super) fn on_durable(&mut self, durable: Durable) {
        let now = self.clock.now();
        match durable {
            Durable::Own(events) => {
                let (events, permits): (Vec<Arc<UserEvent>>, Vec<_>) = events.into_iter().unzip();
                let input = Input::Publish { events: &events };
                self.handle(now, input);
                // Count the events in the core before releasing their slots.
                self.backlog.set_core(self.core.event_backlog());
                drop(permits);
            }
            Durable::Received(events) => {
                let input = Input::Stored { events: &events };
                self.handle(now, input);
            }
        }
    }

    /// Handles queued results from the store, which a UDP flood would otherwise starve.
    pub(super) fn take_durable_batch(&mut self) {
        for _ in 0..DURABLE_BATCH_MAX {
            let Ok(durable) = self.durable.try_recv() else {
                break;
            };
            self.on_durable(durable);
        }
        while let Some(Ok(read)) = self.event_reads.try_join_next() {
            self.on_events_read(read);
        }
        self.backlog.set_core(self.core.event_backlog());
    }

    /// Persists the positions at which this node joined, so that its next run does not fetch
    /// earlier events. Call this only after the core's delivered events are in `arrivals`, or the
    /// store would take them for duplicates.
    pub(super) fn note_marks(&mut self) {
        let publishing = (self.local, self.core.state().generation);
        for mark in self.core.event_marks() {
            if (mark.upto.origin, mark.upto.generation) != publishing
                && !self.marks.know(&mark.upto)
            {
                self.marks.advance(&mark.upto);
                self.arrivals.push(Arrival::Missed(mark.upto));
            }
        }
    }

    /// Passes received events to the store, which confirms them with [`Durable::Received`].
    pub(super) fn hand_over_arrivals(&mut self) {
        if !self.arrivals.is_empty() {
            self.store.receive(std::mem::take(&mut self.arrivals));
        }
    }
}
