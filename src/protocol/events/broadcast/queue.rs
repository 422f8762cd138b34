//! The FIFO queue of local and forwarded events that await broadcast.
//!
//! An event is sent in one or more *rounds*. A *link* names the last event of the origin's previous
//! generation, and precedes the first event of the next.

use std::collections::VecDeque;
use std::time::Duration;

use crate::member::{Delivery, EventRef, NameHash};
use crate::time::Instant;
use crate::wire;
use crate::wire::{EventContent, GossipedEvent};

/// Maximum queued events of other members. Further ones are not forwarded.
pub const FORWARDED_MAX: usize = 8192;
/// Maximum bytes of those events.
const FORWARDED_BYTES_MAX: usize = 8 << 20;
/// Maximum queued local events. Members fetch further ones after a retry.
pub const OWN_MAX: usize = 16_384;
/// The number of rounds of a broadcast that is not repeated.
pub const SINGLE_ROUND: usize = 1;

/// A queued event.
#[derive(Clone, Debug)]
pub struct Broadcast {
    /// The event or its announcement, as it is put into a datagram.
    pub item: GossipedEvent,
    /// Whether this node is the origin.
    pub own: bool,
    /// The peer that it came from, which does not need it back.
    pub source: Option<NameHash>,
    /// The total number of rounds.
    pub rounds: usize,
    /// The number of rounds completed.
    pub round: usize,
    /// Sent directly before the event, in the same datagram.
    link: Option<GossipedEvent>,
    due: Instant,
    bytes: usize,
}

impl Broadcast {
    /// Creates a broadcast of `rounds` rounds, the first at `due`. A local event has no `source`.
    #[must_use]
    pub fn new(item: GossipedEvent, source: Option<NameHash>, rounds: usize, due: Instant) -> Self {
        Broadcast {
            bytes: wire::gossiped_event_bytes(&item),
            own: source.is_none(),
            item,
            source,
            rounds,
            round: 0,
            link: None,
            due,
        }
    }

    pub fn with_link(mut self, link: Option<GossipedEvent>) -> Self {
        self.bytes += link.as_ref().map_or(0, wire::gossiped_event_bytes);
        self.link = link;
        self
    }

    /// The items to put into a datagram.
    pub fn items(&self) -> impl Iterator<Item = &GossipedEvent> {
        self.link.iter().chain([&self.item])
    }

    fn payload_bytes(&self) -> usize {
        match &self.item.what {
            EventContent::Whole(event) => event.payload.len(),
            EventContent::Announced(_) => 0,
        }
    }
}

/// The events that await broadcast.
#[derive(Clone, Debug, Default)]
pub struct BroadcastQueue {
    /// Events waiting for their first round. The counters below cover only these.
    unsent: VecDeque<Broadcast>,
    /// Events waiting for a repeat, by due time.
    repeats: VecDeque<Broadcast>,
    /// The number of local events.
    own: usize,
    /// The payload size of the local events.
    own_bytes: usize,
    /// The encoded size of the other members' events.
    forwarded_bytes: usize,
}

impl BroadcastQueue {
    /// Queues an event. Returns false if the queue is full.
    pub fn push(&mut self, broadcast: Broadcast) -> bool {
        let forwarded = self.unsent.len() - self.own;
        let has_room = if broadcast.own {
            self.own < OWN_MAX
        } else {
            forwarded < FORWARDED_MAX && self.forwarded_bytes < FORWARDED_BYTES_MAX
        };
        if has_room {
            self.count_in(&broadcast);
            self.unsent.push_back(broadcast);
        }
        has_room
    }

    fn count_in(&mut self, broadcast: &Broadcast) {
        if broadcast.own {
            self.own += 1;
            self.own_bytes += broadcast.payload_bytes();
        } else {
            self.forwarded_bytes += broadcast.bytes;
        }
    }

    fn count_out(&mut self, broadcast: &Broadcast) {
        if broadcast.own {
            self.own -= 1;
            self.own_bytes -= broadcast.payload_bytes();
        } else {
            self.forwarded_bytes -= broadcast.bytes;
        }
    }

    /// The time of the next broadcast.
    #[must_use]
    pub fn next_due(&self) -> Option<Instant> {
        let due = |queue: &VecDeque<Broadcast>| queue.front().map(|broadcast| broadcast.due);
        due(&self.unsent)
            .into_iter()
            .chain(due(&self.repeats))
            .min()
    }

    /// Takes up to `max` events of one round that are due by `until` and fit into `room` bytes. The
    /// first is taken even if it does not fit.
    pub fn take(&mut self, until: Instant, room: usize, max: usize) -> Vec<Broadcast> {
        // Events that have never been sent go before repeats.
        let is_first_round = self.unsent.front().is_some_and(|next| next.due <= until);
        let mut taken: Vec<Broadcast> = Vec::new();
        let mut bytes = 0;
        loop {
            let queue = if is_first_round {
                &mut self.unsent
            } else {
                &mut self.repeats
            };
            let joins_batch = queue.front().is_some_and(|next| {
                let is_same_round = taken.first().is_none_or(|first| first.round == next.round);
                let fits = taken.is_empty() || bytes + next.bytes <= room;
                next.due <= until && is_same_round && fits && taken.len() < max
            });
            if !joins_batch {
                return taken;
            }

            let Some(next) = queue.pop_front() else {
                return taken;
            };
            if is_first_round {
                self.count_out(&next);
            }
            bytes += next.bytes;
            taken.push(next);
        }
    }

    /// Requeues sent events that have rounds left, due after `pause`.
    pub fn requeue(&mut self, batch: Vec<Broadcast>, now: Instant, pause: Duration) {
        for mut broadcast in batch {
            broadcast.round += 1;
            broadcast.due = now + pause;
            // Only the first round collects acknowledgements.
            broadcast.item.collects = false;
            // `FORWARDED_MAX` also limits the repeats, including those of local events. Further ones are dropped.
            if broadcast.round < broadcast.rounds && self.repeats.len() < FORWARDED_MAX {
                self.repeats.push_back(broadcast);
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
            && self.unsent.iter().any(|broadcast| {
                broadcast.own && broadcast.item.what.event_ref().delivery == Delivery::AtLeastOnce
            })
    }

    /// The number of queued events.
    #[must_use]
    pub fn len(&self) -> usize {
        self.unsent.len() + self.repeats.len()
    }

    /// Drops the events that `selects` accepts.
    pub fn remove(&mut self, selects: impl Fn(&EventRef) -> bool) {
        let stays = |broadcast: &Broadcast| !selects(&broadcast.item.what.event_ref());
        self.repeats.retain(stays);
        let (kept, removed): (_, VecDeque<_>) = self.unsent.drain(..).partition(stays);
        self.unsent = kept;
        for broadcast in &removed {
            self.count_out(broadcast);
        }
    }

    /// Drops all forwarded events and repeats.
    pub fn drop_forwarded(&mut self) {
        self.repeats.clear();
        self.unsent.retain(|broadcast| broadcast.own);
        self.forwarded_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{EventRef, Generation};

    const MS: Duration = Duration::from_millis(1);

    fn announced(sequence: u64) -> GossipedEvent {
        GossipedEvent {
            hop: 1,
            collects: true,
            what: EventContent::Announced(EventRef {
                origin: NameHash::from_wire([1; 8]),
                generation: Generation(1),
                delivery: Delivery::AtLeastOnce,
                sequence,
            }),
        }
    }

    fn rounds_and_sequences(taken: &[Broadcast]) -> Vec<(usize, u64)> {
        taken
            .iter()
            .map(|broadcast| (broadcast.round, broadcast.item.what.event_ref().sequence))
            .collect()
    }

    #[test]
    fn events_are_batched_in_order_and_repeated() {
        let mut queue = BroadcastQueue::default();
        let now = Instant::ORIGIN;
        for number in 1..=3 {
            assert!(queue.push(Broadcast::new(announced(number), None, 2, now)));
        }
        assert_eq!(queue.backlog(), (3, 0));

        let bytes = wire::gossiped_event_bytes(&announced(1));
        let first = queue.take(now, 2 * bytes, 9);
        assert_eq!(rounds_and_sequences(&first), [(0, 1), (0, 2)]);
        queue.requeue(first, now, 100 * MS);

        let rest = queue.take(now, 0, 9);
        assert_eq!(
            rounds_and_sequences(&rest),
            [(0, 3)],
            "even if it does not fit"
        );
        queue.requeue(rest, now + MS, 100 * MS);
        assert_eq!((queue.backlog().0, queue.len()), (0, 3));
        assert_eq!(queue.next_due(), Some(now + 100 * MS));

        let again = queue.take(now + 101 * MS, 9000, 9);
        assert_eq!(rounds_and_sequences(&again), [(1, 1), (1, 2), (1, 3)]);
        assert!(again.iter().all(|repeat| !repeat.item.collects));
        queue.requeue(again, now, MS);
        assert_eq!(queue.len(), 0);
    }

    #[test]
    fn forwarded_events_are_bounded_and_cause_no_backpressure() {
        let mut queue = BroadcastQueue::default();
        let now = Instant::ORIGIN;
        let from = Some(NameHash::from_wire([2; 8]));
        let forward = |queue: &mut BroadcastQueue, number: u64| {
            queue.push(Broadcast::new(announced(number), from, 1, now))
        };
        let accepted = (0..2 * FORWARDED_MAX as u64).filter(|&number| forward(&mut queue, number));
        assert_eq!(accepted.count(), FORWARDED_MAX);
        assert_eq!(queue.backlog(), (0, 0));
        assert!(queue.push(Broadcast::new(announced(1), None, 1, now)));
        queue.drop_forwarded();
        assert_eq!((queue.len(), queue.backlog().0), (1, 1));
    }
}
