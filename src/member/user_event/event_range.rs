//! Ranges of at-least-once events.

use std::ops::RangeInclusive;

use crate::member::{Delivery, EventRef, Generation, NodeName};

/// Consecutive at-least-once events from one generation of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct EventRange {
    /// The member that sent the events.
    pub origin: NodeName,
    /// The origin's generation at that time.
    pub generation: Generation,
    /// The first sequence number.
    pub first: u64,
    /// The last sequence number, inclusive.
    pub last: u64,
}

impl EventRange {
    /// Creates a range.
    #[must_use]
    pub fn new(origin: NodeName, generation: Generation, sequences: RangeInclusive<u64>) -> Self {
        let (first, last) = sequences.into_inner();
        EventRange {
            origin,
            generation,
            first,
            last,
        }
    }

    /// Whether the range includes `event`.
    #[must_use]
    pub fn contains(&self, event: &EventRef) -> bool {
        (event.origin, event.generation) == (self.origin.hash(), self.generation)
            && event.delivery == Delivery::AtLeastOnce
            && (self.first..=self.last).contains(&event.sequence)
    }

    /// The last event of the range.
    #[must_use]
    pub fn last_event(&self) -> EventRef {
        EventRef {
            origin: self.origin.hash(),
            generation: self.generation,
            delivery: Delivery::AtLeastOnce,
            sequence: self.last,
        }
    }
}
