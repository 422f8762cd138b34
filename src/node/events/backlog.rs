//! Backpressure for publishers. When too many events await broadcast or acknowledgement, new ones
//! are rejected before anything is stored. A node that is leaving rejects all.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::protocol::EventBacklog;

/// Maximum events that are accepted but not yet broadcast. The limits absorb a burst, and bound its memory.
pub const BACKLOG_EVENTS_MAX: usize = 4096;
/// Maximum payload bytes that are accepted but not yet broadcast.
pub const BACKLOG_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Counts the events that await broadcast, in the store and in the core. Clones share the count.
#[derive(Clone, Debug, Default)]
pub struct Backlog(Arc<Mutex<Waiting>>);

#[derive(Debug, Default)]
struct Waiting {
    /// Events that the store is still writing, which it does before the core may broadcast them. Each holds a `Place`.
    offered: EventBacklog,
    /// Events queued in the protocol core. Its flag `lagging` is set while too many are unacknowledged.
    core: EventBacklog,
    is_closed: bool,
    /// See [`Backlog::not_handed_over`].
    not_handed_over: usize,
    partly_handed_over: usize,
}

/// An event's slot in the backlog, released on drop.
#[derive(Debug)]
pub struct Place {
    backlog: Backlog,
    bytes: usize,
}

impl Backlog {
    /// Reserves a slot for a payload of `bytes`. Returns `None` if the backlog is full or closed.
    #[must_use]
    pub fn enter(&self, bytes: usize) -> Option<Place> {
        let mut waiting = self.waiting();
        let held = waiting.total();
        let full = waiting.is_closed || held.lagging || held.events >= BACKLOG_EVENTS_MAX;
        // The limit on bytes never refuses an event while the backlog is empty.
        if full || (held.events > 0 && held.bytes + bytes > BACKLOG_BYTES_MAX) {
            return None;
        }
        waiting.offered.events += 1;
        waiting.offered.bytes += bytes;
        drop(waiting);
        Some(Place {
            backlog: self.clone(),
            bytes,
        })
    }

    /// The current backlog.
    #[must_use]
    pub fn now(&self) -> EventBacklog {
        self.waiting().total()
    }

    /// Whether the node has begun to leave or restart.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.waiting().is_closed
    }

    /// After a leave or restart, the number of this node's at-least-once events that no other member
    /// had acknowledged in time. They may be lost unless the node returns with its store.
    #[must_use]
    pub fn not_handed_over(&self) -> usize {
        self.waiting().not_handed_over
    }

    /// After a leave or restart, the number of this node's at-least-once events that only some of the
    /// active members had acknowledged in time. They may be lost if those members stop too.
    #[must_use]
    pub fn partly_handed_over(&self) -> usize {
        self.waiting().partly_handed_over
    }

    pub(in crate::node) fn set_partly_handed_over(&self, count: usize) {
        self.waiting().partly_handed_over = count;
    }

    pub(in crate::node) fn set_not_handed_over(&self, count: usize) {
        self.waiting().not_handed_over = count;
    }

    /// Rejects all further events. Returns the number that have yet to reach the core.
    pub(in crate::node) fn close(&self) -> usize {
        let mut waiting = self.waiting();
        waiting.is_closed = true;
        waiting.offered.events
    }

    /// Updates the core's share of the backlog.
    pub(in crate::node) fn set_core(&self, core: EventBacklog) {
        self.waiting().core = core;
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Waiting {
    fn total(&self) -> EventBacklog {
        EventBacklog {
            events: self.offered.events + self.core.events,
            bytes: self.offered.bytes + self.core.bytes,
            lagging: self.core.lagging,
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut waiting = self.backlog.waiting();
        waiting.offered.events -= 1;
        waiting.offered.bytes -= self.bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_bounded_and_released_on_drop() {
        let backlog = Backlog::default();
        let mut places: Vec<Place> = (0..BACKLOG_EVENTS_MAX)
            .filter_map(|_| backlog.enter(10))
            .collect();
        assert_eq!(places.len(), BACKLOG_EVENTS_MAX);
        assert!(backlog.enter(0).is_none());
        places.pop();
        assert_eq!(backlog.now().bytes, 10 * (BACKLOG_EVENTS_MAX - 1));
        assert!(backlog.enter(BACKLOG_BYTES_MAX).is_none(), "too many bytes");
        places.clear();
        let large = backlog.enter(2 * BACKLOG_BYTES_MAX);
        assert!(large.is_some(), "one always has a place");
        assert!(backlog.enter(1).is_none());
        drop(large);
        backlog.set_core(EventBacklog {
            events: BACKLOG_EVENTS_MAX,
            ..EventBacklog::default()
        });
        assert!(backlog.enter(1).is_none(), "the core's count too");
        backlog.set_core(EventBacklog {
            lagging: true,
            ..EventBacklog::default()
        });
        assert!(backlog.enter(1).is_none(), "others lag behind");
        backlog.set_core(EventBacklog::default());
        assert!(backlog.enter(1).is_some());
    }
}
