//! Flow control between the network and the store.
//!
//! A node can fetch events faster than its disk accepts them. The window bounds the at-least-once
//! events that were delivered but not yet confirmed as durable, and with them the memory in use.

use std::collections::BTreeMap;

use super::Series;
use crate::member::{Delivery, EventRef, UserEvent};

/// Events and payload bytes at which the window is full.
const EVENTS_MAX: usize = 8192;
const BYTES_MAX: usize = 8 << 20;

/// The events on their way to the store.
#[derive(Clone, Debug, Default)]
pub struct WriteWindow {
    /// The payload size of each event.
    events: BTreeMap<EventRef, usize>,
    bytes: usize,
}

impl WriteWindow {
    pub fn insert(&mut self, event: &UserEvent) {
        let bytes = event.payload.len();
        self.bytes += bytes;
        self.bytes -= self.events.insert(event.event_ref(), bytes).unwrap_or(0);
    }

    /// Removes `event` and its predecessors from the same origin and generation.
    pub fn confirm(&mut self, event: &EventRef) {
        debug_assert_eq!(event.delivery, Delivery::AtLeastOnce);
        let range = Series::of(event).event(0)..=*event;
        while let Some((&confirmed, &bytes)) = self.events.range(range.clone()).next() {
            self.events.remove(&confirmed);
            self.bytes -= bytes;
        }
    }

    /// Whether new fetches must wait, which leaves room for the reply to a running one.
    pub fn is_half_full(&self) -> bool {
        self.events.len() > EVENTS_MAX / 2 || self.bytes > BYTES_MAX / 2
    }

    /// Whether received events must be refused. They are fetched again later.
    pub fn is_full(&self) -> bool {
        self.events.len() >= EVENTS_MAX || self.bytes >= BYTES_MAX
    }
}
