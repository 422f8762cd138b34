//! The FIFO queue of local and forwarded events that await broadcast.

use std::collections::VecDeque;
use std::time::Duration;

use crate::member::{Delivery, EventRef, NameHash};
use crate::time::Instant;
use crate::wire::{self, ToldEvent, ToldWhat};

/// Maximum queued events of other members. Further ones are not forwarded.
pub const FORWARDED_MAX: usize = 8192;
/// Maximum bytes of those events.
const FORWARDED_BYTES_MAX: usize = 8 << 20;
/// Maximum queued local events. Members fetch further ones after a retry.
pub const OWN_MAX: usize = 16_384;

/// A queued event.
#[derive(Clone, Debug)]
pub struct Broadcast {
    /// The event or its announcement.
    pub told: ToldEvent,
    /// Whether this node is the origin.
    pub own: bool,
    /// The peer that it came from, which is skipped.
    pub source: Option<NameHash>,
    /// The total number of rounds.
    pub rounds: usize,
    /// The number of rounds completed.
    pub round: usize,
    /// Sent directly before the event, in the same datagram.
    link: Option<ToldEvent>,
    due: Instant,
    bytes: usize,
}

impl Broadcast {
    /// Creates a broadcast of `rounds` rounds, the first at `due`.
    #[must_use]
    pub fn new(told: ToldEvent, source: Option<NameHash>, rounds: usize, due: Instant) -> Self {
        Broadcast {
            bytes: wire::told_event_bytes(&told),
            own: source.is_none(),
            told,
            source,
            rounds,
            round: 0,
            link: None,
            due,
        }
    }

    pub fn with_link(mut self, link: Option<ToldEvent>) -> Self {
        self.bytes += link.as_ref().map_or(0, wire::told_event_bytes);
        self.link = link;
        self
    }

    /// The items to put into a datagram.
    pub fn items(&self) -> impl Iterator<Item = &ToldEvent> {
        self.link.iter().chain([&self.told])
    }

    fn payload(&self) -> usize {
        match &self.told.what {
            ToldWhat::Whole(event) => event.payload.len(),
            ToldWhat::Announced(_) => 0,
        }
    }
}

/// The events that await broadcast.
#[derive(Clone, Debug, Default)]
pub struct BroadcastQueue {
    /// Events waiting for their first round.
    first: VecDeque<Broadcast>,
    /// Events waiting for a repeat, by due time.
    later: VecDeque<Broadcast>,
    own: usize,
    own_bytes: usize,
    forwarded_bytes: usize,
}

impl BroadcastQueue {
    /// Queues an event. Returns false if the queue is full.
    pub fn push(&mut self, item: Broadcast) -> bool {
        let forwarded = self.first.len() - self.own;
        let room = if item.own {
            self.own < OWN_MAX
        } else {
            forwarded < FORWARDED_MAX && self.forwarded_bytes < FORWARDED_BYTES_MAX
        };
        if room {
            self.count_in(&item);
            self.first.push_back(item);
        }
        room
    }

    fn count_in(&mut self, item: &Broadcast) {
        if item.own {
            self.own += 1;
            self.own_bytes += item.payload();
        } else {
            self.forwarded_bytes += item.bytes;
        }
    }

    fn count_out(&mut self, item: &Broadcast) {
        if item.own {
            self.own -= 1;
            self.own_bytes -= item.payload();
        } else {
            self.forwarded_bytes -= item.bytes;
        }
    }

    /// The time of the next broadcast.
    #[must_use]
    pub fn next_due(&self) -> Option<Instant> {
        let due = |queue: &VecDeque<Broadcast>| queue.front().map(|item| item.due);
        due(&self.first).into_iter().chain(due(&self.later)).min()
    }

    /// Takes up to `max` events of one round that are due by `until` and fit into `room` bytes. The
    /// first is taken even if it does not fit.
    pub fn take(&mut self, until: Instant, room: usize, max: usize) -> Vec<Broadcast> {
        let due = |queue: &VecDeque<Broadcast>| queue.front().is_some_and(|it| it.due <= until);
        let is_first = due(&self.first);
        let mut taken: Vec<Broadcast> = Vec::new();
        let mut bytes = 0;
        loop {
            let queue = if is_first {
                &mut self.first
            } else {
                &mut self.later
            };
            let fits = queue.front().is_some_and(|next| {
                let same = taken.first().is_none_or(|it| it.round == next.round);
                let small = taken.is_empty() || bytes + next.bytes <= room;
                next.due <= until && same && small && taken.len() < max
            });
            if !fits {
                return taken;
            }
            let Some(next) = queue.pop_front() else {
                return taken;
            };
            if is_first {
                self.count_out(&next);
            }
            bytes += next.bytes;
            taken.push(next);
        }
    }

    /// Requeues sent events that have rounds left, due after `gap`.
    pub fn requeue(&mut self, items: Vec<Broadcast>, now: Instant, gap: Duration) {
        for mut item in items {
            item.round += 1;
            item.due = now + gap;
            // Only the first round collects acknowledgements.
            item.told.collects = false;
            if item.round < item.rounds && self.later.len() < FORWARDED_MAX {
                self.later.push_back(item);
            }
        }
    }

    /// The number and payload size of local events waiting for their first round.
    #[must_use]
    pub fn backlog(&self) -> (usize, usize) {
        (self.own, self.own_bytes)
    }

    /// Whether local at-least-once events are queued.
    #[must_use]
    pub fn has_local_at_least_once(&self) -> bool {
        self.own > 0
            && self.first.iter().any(|item| {
                item.own && item.told.what.event_ref().delivery == Delivery::AtLeastOnce
            })
    }

    /// The number of queued events.
    #[must_use]
    pub fn len(&self) -> usize {
        self.first.len() + self.later.len()
    }

    /// Drops the events that `selects` accepts.
    pub fn remove(&mut self, selects: impl Fn(&EventRef) -> bool) {
        let stays = |item: &Broadcast| !selects(&item.told.what.event_ref());
        self.later.retain(stays);
        let (kept, removed): (_, VecDeque<_>) = self.first.drain(..).partition(stays);
        self.first = kept;
        removed.iter().for_each(|item| self.count_out(item));
    }

    /// Drops all forwarded events and repeats.
    pub fn drop_forwarded(&mut self) {
        self.later.clear();
        self.first.retain(|item| item.own);
        self.forwarded_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{EventRef, Generation};

    const MS: Duration = Duration::from_millis(1);

    fn announced(sequence: u64) -> ToldEvent {
        ToldEvent {
            hop: 1,
            collects: true,
            what: ToldWhat::Announced(EventRef {
                origin: NameHash::from_wire([1; 8]),
                generation: Generation(1),
                delivery: Delivery::AtLeastOnce,
                sequence,
            }),
        }
    }

    fn numbers(taken: &[Broadcast]) -> Vec<(usize, u64)> {
        let number = |it: &Broadcast| (it.round, it.told.what.event_ref().sequence);
        taken.iter().map(number).collect()
    }

    #[test]
    fn events_are_batched_in_order_and_repeated() {
        let (mut queue, now) = (BroadcastQueue::default(), Instant::ORIGIN);
        for number in 1..=3 {
            assert!(queue.push(Broadcast::new(announced(number), None, 2, now)));
        }
        assert_eq!(queue.backlog(), (3, 0));
        let bytes = wire::told_event_bytes(&announced(1));
        let first = queue.take(now, 2 * bytes, 9);
        assert_eq!(numbers(&first), [(0, 1), (0, 2)]);
        queue.requeue(first, now, 100 * MS);
        let rest = queue.take(now, 0, 9);
        assert_eq!(numbers(&rest), [(0, 3)], "even if it does not fit");
        queue.requeue(rest, now + MS, 100 * MS);
        assert_eq!((queue.backlog().0, queue.len()), (0, 3));
        assert_eq!(queue.next_due(), Some(now + 100 * MS));
        let again = queue.take(now + 101 * MS, 9000, 9);
        assert_eq!(numbers(&again), [(1, 1), (1, 2), (1, 3)]);
        assert!(again.iter().all(|it| !it.told.collects));
        queue.requeue(again, now, MS);
        assert_eq!(queue.len(), 0);
    }

    #[test]
    fn forwarded_events_are_bounded_and_cause_no_backpressure() {
        let (mut queue, now) = (BroadcastQueue::default(), Instant::ORIGIN);
        let from = Some(NameHash::from_wire([2; 8]));
        let passed = |queue: &mut BroadcastQueue, number: u64| {
            queue.push(Broadcast::new(announced(number), from, 1, now))
        };
        let taken = (0..2 * FORWARDED_MAX as u64).filter(|&number| passed(&mut queue, number));
        assert_eq!(taken.count(), FORWARDED_MAX);
        assert_eq!(queue.backlog(), (0, 0));
        assert!(queue.push(Broadcast::new(announced(1), None, 1, now)));
        queue.drop_forwarded();
        assert_eq!((queue.len(), queue.backlog().0), (1, 1));
    }
}
