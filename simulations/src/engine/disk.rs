//! The writes of a process that are not durable yet. A crash loses them.
//!
//! A write is a received user event, or a gap: a range of events that the node has reported as
//! missed. A sequence is the numbered events of one origin, generation and delivery guarantee.

use std::collections::VecDeque;
use std::time::Duration;

use rumord::internals::protocol::{Event, EventMark};
use rumord::member::{EventRef, Generation};
use rumord::time::Instant;

use crate::engine::store::sequence;

/// A received event or a gap, on its way to the store.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub event: Event,
    /// The event, or the first event of the gap.
    pub first: EventRef,
    /// The sequence number of the last event that the write covers.
    pub last: u64,
    /// The generation in which the origin was listed as running when its event arrived.
    pub running_origin: Option<Generation>,
}

/// A disk that syncs its writes in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    /// No write completes before this time.
    pub stalled_until: Instant,
    /// Whether a sync is scheduled.
    pub is_syncing: bool,
    /// The writes, oldest first, each with the time at which it becomes durable unless the disk stalls.
    unsynced: VecDeque<(Instant, Write)>,
}

impl Disk {
    pub fn write(&mut self, now: Instant, latency: Duration, write: Write) {
        self.unsynced.push_back((now + latency, write));
    }

    /// The time at which the oldest write becomes durable.
    pub fn next_sync(&self) -> Option<Instant> {
        let &(durable_at, _) = self.unsynced.front()?;
        Some(durable_at.max(self.stalled_until))
    }

    /// Takes the oldest write if it is durable.
    pub fn pop_durable(&mut self, now: Instant) -> Option<Write> {
        if self.next_sync()? > now {
            return None;
        }
        self.unsynced.pop_front().map(|(_, write)| write)
    }

    fn unsynced(&self) -> impl Iterator<Item = &Write> {
        self.unsynced.iter().map(|(_, write)| write)
    }

    /// The unsynced write of `event`, or of a gap that covers it.
    pub fn write_of(&self, event: &EventRef) -> Option<&Event> {
        let covers_event = |write: &&Write| {
            (write.first.sequence..=write.last).contains(&event.sequence)
                && sequence(&write.first) == sequence(event)
        };
        self.unsynced().find(covers_event).map(|write| &write.event)
    }

    /// The part of a high-water mark that survives a crash. A mark is written with its events, so it
    /// falls back to just before the first unsynced write of its sequence. `None` if nothing is left.
    pub fn durable_part(&self, mark: EventMark) -> Option<EventMark> {
        let EventMark { mut upto } = mark;
        let is_same_sequence = |write: &&Write| sequence(&write.first) == sequence(&upto);
        if let Some(lost) = self.unsynced().find(is_same_sequence) {
            upto.sequence = upto.sequence.min(lost.first.sequence - 1);
        }
        (upto.sequence > 0).then_some(EventMark { upto })
    }
}
