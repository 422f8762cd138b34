//! The writes of a process that are not durable yet. A crash loses them.

use std::collections::VecDeque;
use std::time::Duration;

use rumord::member::{EventRef, Generation};
use rumord::protocol::{Event, EventMark};
use rumord::time::Instant;

use crate::engine::store::sequence;

/// A received event or a gap, on its way to the store.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub event: Event,
    /// The first event that it is about, and the sequence number of the last.
    pub first: EventRef,
    pub last: u64,
    /// The generation in which the origin was listed as running when its event arrived.
    pub running_origin: Option<Generation>,
}

/// A disk that syncs its writes in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    pub stalled_until: Instant,
    /// Whether a sync is scheduled.
    pub is_syncing: bool,
    unsynced: VecDeque<(Instant, Write)>,
}

impl Disk {
    pub fn write(&mut self, now: Instant, latency: Duration, write: Write) {
        self.unsynced.push_back((now + latency, write));
    }

    /// The time at which the oldest write becomes durable.
    pub fn next_sync(&self) -> Option<Instant> {
        Some(self.unsynced.front()?.0.max(self.stalled_until))
    }

    /// Takes the oldest write if it is durable.
    pub fn pop_durable(&mut self, now: Instant) -> Option<Write> {
        self.next_sync().filter(|&at| at <= now)?;
        self.unsynced.pop_front().map(|(_, write)| write)
    }

    fn unsynced(&self) -> impl Iterator<Item = &Write> {
        self.unsynced.iter().map(|(_, write)| write)
    }

    /// The unsynced write of `event`, or of a gap that covers it.
    pub fn write_of(&self, event: &EventRef) -> Option<&Event> {
        let is_about = |it: &&Write| {
            (it.first.sequence..=it.last).contains(&event.sequence)
                && sequence(&it.first) == sequence(event)
        };
        self.unsynced().find(is_about).map(|it| &it.event)
    }

    /// The part of a high-water mark that a crash leaves. A mark is written with its events.
    pub fn durable_part(&self, EventMark { mut upto }: EventMark) -> Option<EventMark> {
        let is_alike = |it: &&Write| sequence(&it.first) == sequence(&upto);
        if let Some(lost) = self.unsynced().find(is_alike) {
            upto.sequence = upto.sequence.min(lost.first.sequence - 1);
        }
        (upto.sequence > 0).then_some(EventMark { upto })
    }
}
