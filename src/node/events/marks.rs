//! High-water marks that keep a store from logging an event twice.
//!
//! Each member numbers the events that it publishes, with one sequence per generation (one run of that member) and
//! delivery guarantee. A *mark* is the highest number seen in one such sequence.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::member::{Delivery, EventRef, Generation, NameHash};
use crate::protocol::EventMark;

/// Generations per member for which at-most-once events are tracked; events of older generations
/// count as seen. At-least-once events have no such limit.
pub const MARK_GENERATIONS_MAX: usize = 4;

type Key = (NameHash, Delivery, Generation);

/// The highest sequence number seen for each origin, delivery guarantee and generation.
#[derive(Clone, Debug, Default)]
pub struct Marks {
    marks: BTreeMap<Key, Mark>,
    /// A logical clock for least-recently-used eviction.
    clock: u64,
}

#[derive(Clone, Copy, Debug)]
struct Mark {
    /// The highest sequence number seen.
    upto: u64,
    /// The logical clock at the last advance.
    updated: u64,
}

impl Marks {
    /// Maximum marks. This exceeds the number of sequences that the core tracks.
    pub(crate) const CAPACITY: usize = 65_536;

    /// Creates a set from stored marks.
    #[must_use]
    pub fn of(marks: &[EventMark]) -> Self {
        let mut all = Marks::default();
        marks.iter().for_each(|mark| all.advance(&mark.upto));
        all
    }

    /// Whether `event` was already seen or skipped.
    #[must_use]
    pub fn know(&self, event: &EventRef) -> bool {
        match self.marks.get(&key(event)) {
            Some(mark) => event.sequence <= mark.upto,
            None if event.delivery == Delivery::AtLeastOnce => false,
            None => {
                // If newer generations fill the limit, this one's mark may have been evicted. The event then counts as
                // seen, because a repeat would break the guarantee of at most once, whereas a loss does not.
                let newer = self.marks.range(generations_from(event, event.generation));
                newer.count() >= MARK_GENERATIONS_MAX
            }
        }
    }

    /// Marks `event` and its predecessors as seen.
    pub fn advance(&mut self, event: &EventRef) {
        if self.know(event) {
            return;
        }
        self.clock += 1;
        let mark = Mark {
            upto: event.sequence,
            updated: self.clock,
        };
        if self.marks.insert(key(event), mark).is_none()
            && let Some(evicted) = self.excess(event)
        {
            self.marks.remove(&evicted);
        }
    }

    /// Moves a mark back, so that `event` and its successors count as unseen.
    pub(crate) fn rewind(&mut self, event: &EventRef) {
        if self.know(event) {
            self.marks.remove(&key(event));
            // Sequences begin at 1, so a rewind to the first event leaves no mark.
            if let Some(sequence @ 1..) = event.sequence.checked_sub(1) {
                self.advance(&EventRef { sequence, ..*event });
            }
        }
    }

    /// The mark to evict, if adding one for `event` exceeded a limit.
    fn excess(&self, event: &EventRef) -> Option<Key> {
        if event.delivery == Delivery::AtMostOnce {
            let mut generations = self.marks.range(generations_from(event, Generation(0)));
            // Skip the newest generations, which may stay. At most one more exists.
            if let Some((&oldest, _)) = generations.nth_back(MARK_GENERATIONS_MAX) {
                return Some(oldest);
            }
        }
        if self.marks.len() <= Self::CAPACITY {
            return None;
        }
        let stalest = self.marks.iter().min_by_key(|(_, mark)| mark.updated);
        stalest.map(|(&key, _)| key)
    }

    /// The highest sequence number seen in the sequence of `event`, or 0.
    #[must_use]
    pub fn upto(&self, event: &EventRef) -> u64 {
        self.marks.get(&key(event)).map_or(0, |mark| mark.upto)
    }

    /// Iterates over all marks.
    pub fn iter(&self) -> impl Iterator<Item = EventMark> {
        let marks = self.marks.iter();
        marks.map(|(&(origin, delivery, generation), mark)| EventMark {
            upto: EventRef {
                origin,
                generation,
                delivery,
                sequence: mark.upto,
            },
        })
    }
}

fn key(event: &EventRef) -> Key {
    (event.origin, event.delivery, event.generation)
}

/// The keys with the origin and delivery guarantee of `event`, from the generation `first` on.
fn generations_from(event: &EventRef, first: Generation) -> RangeInclusive<Key> {
    (event.origin, event.delivery, first)..=(event.origin, event.delivery, Generation(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::NodeName;

    fn event(origin: &str, generation: u64, sequence: u64) -> EventRef {
        let origin: NodeName = origin.parse().expect("valid");
        EventRef {
            origin: origin.hash(),
            generation: Generation(generation),
            delivery: Delivery::AtLeastOnce,
            sequence,
        }
    }

    #[test]
    fn at_least_once_events_are_tracked_for_every_generation() {
        let mut marks = Marks::default();
        (2..=100).for_each(|generation| marks.advance(&event("n1", generation, 7)));
        assert_eq!(marks.iter().count(), 99);
        assert!(marks.know(&event("n1", 2, 7)) && !marks.know(&event("n1", 2, 8)));
        assert!(!marks.know(&event("n1", 1, 1)));
    }

    #[test]
    fn at_most_once_events_are_tracked_for_four_generations() {
        let event = |origin, generation, sequence| EventRef {
            delivery: Delivery::AtMostOnce,
            ..event(origin, generation, sequence)
        };
        let mut marks = Marks::default();
        assert!(!marks.know(&event("n1", 1, 1)));
        for generation in 1..=5 {
            marks.advance(&event("n1", generation, 7));
            marks.advance(&event("n1", generation, 3));
        }
        assert_eq!(marks.iter().count(), MARK_GENERATIONS_MAX);
        assert!(marks.know(&event("n1", 2, 7)) && !marks.know(&event("n1", 2, 8)));
        assert!(marks.know(&event("n1", 1, 99)), "too old");
        assert!(!marks.know(&event("n1", 6, 1)) && !marks.know(&event("n2", 1, 1)));
        let other = EventRef {
            delivery: Delivery::AtLeastOnce,
            ..event("n1", 5, 1)
        };
        assert!(!marks.know(&other), "a separate stream");
        let again = Marks::of(&marks.iter().collect::<Vec<_>>());
        assert!(again.know(&event("n1", 5, 7)) && !again.know(&event("n1", 5, 8)));
    }

    #[test]
    fn the_number_of_origins_is_bounded() {
        let mut marks = Marks::default();
        for n in 0..Marks::CAPACITY + 1 {
            marks.advance(&event(&format!("n{n}"), 1, 1));
        }
        assert_eq!(marks.iter().count(), Marks::CAPACITY);
        assert!(!marks.know(&event("n0", 1, 1)), "least recently used");
    }
}
