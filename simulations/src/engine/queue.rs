//! The queue of scheduled events, which fixes the order of simultaneous ones.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use rumord::time::Instant;

/// The order of simultaneous events.
///
/// Deliveries come before deadlines, because a node handles all received input before its timers.
/// Faults come between them, so that a pause that ends now ends before the deadlines.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Class {
    /// A delivery to a node.
    Delivery,
    /// A fault begins or ends.
    Fault,
    /// A node's clock has reached its deadline.
    Deadline,
}

/// A queue ordered by (instant, class, sequence): items of one class that are due at one instant
/// are first in, first out.
///
/// The heap holds only keys, because moving whole packets would cost more than comparing them.
#[derive(Debug)]
pub struct Queue<T> {
    heap: BinaryHeap<Reverse<Key>>,
    items: Vec<Option<T>>,
    free_slots: Vec<usize>,
    sequence: u64,
}

/// The sort key of an item, and its index in `items`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Key {
    at: Instant,
    class: Class,
    sequence: u64,
    slot: usize,
}

impl<T> Queue<T> {
    /// An empty queue.
    #[must_use]
    pub fn new() -> Self {
        Queue {
            heap: BinaryHeap::new(),
            items: Vec::new(),
            free_slots: Vec::new(),
            sequence: 0,
        }
    }

    /// Schedules `item` for the time `at`.
    pub fn push(&mut self, at: Instant, class: Class, item: T) {
        let slot = match self.free_slots.pop() {
            Some(slot) => {
                self.items[slot] = Some(item);
                slot
            }
            None => {
                self.items.push(Some(item));
                self.items.len() - 1
            }
        };
        self.heap.push(Reverse(Key {
            at,
            class,
            sequence: self.sequence,
            slot,
        }));
        self.sequence += 1;
    }

    /// The due time of the next item.
    #[must_use]
    pub fn next_at(&self) -> Option<Instant> {
        self.heap.peek().map(|Reverse(key)| key.at)
    }

    /// Takes the next item, with the instant it is due.
    pub fn pop(&mut self) -> Option<(Instant, T)> {
        let Reverse(Key { at, slot, .. }) = self.heap.pop()?;
        let item = self.items[slot].take()?;
        self.free_slots.push(slot);
        Some((at, item))
    }

    /// Removes the next item if it is due by `end`.
    pub fn pop_until(&mut self, end: Instant) -> Option<(Instant, T)> {
        if self.next_at()? > end {
            return None;
        }
        self.pop()
    }

    /// All items, in no order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.items.iter().flatten()
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deliveries_come_before_faults_before_deadlines_then_first_in_first_out() {
        let mut queue = Queue::new();
        let early = Instant::from_nanos(1);
        let late = Instant::from_nanos(2);
        queue.push(late, Class::Delivery, "late");
        queue.push(early, Class::Deadline, "deadline");
        queue.push(early, Class::Fault, "fault");
        queue.push(early, Class::Delivery, "first");
        queue.push(early, Class::Delivery, "second");

        let order: Vec<_> = std::iter::from_fn(|| queue.pop())
            .map(|(_, item)| item)
            .collect();
        assert_eq!(order, ["first", "second", "fault", "deadline", "late"]);

        queue.push(late, Class::Fault, "again");
        assert_eq!(queue.iter().collect::<Vec<_>>(), [&"again"]);
        assert_eq!(queue.pop(), Some((late, "again")));
        assert_eq!(queue.pop(), None);
    }
}
