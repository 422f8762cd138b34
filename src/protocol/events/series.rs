//! A *series*: the events that one member, their *origin*, sent in one generation. Events are
//! numbered from 1, ordered and acknowledged per series.

pub(super) mod ages;
pub(super) mod at_most_once;
pub(super) mod cache;
pub(super) mod sequencer;
pub(super) mod write_window;

use std::ops::{Bound, Range, RangeInclusive};
use std::sync::Arc;

use crate::member::{Delivery, EventRef, Generation, NameHash, UserEvent};
use crate::wire::{EventHead, EventSpan};

/// Larger sequence numbers are rejected, which keeps arithmetic on them from overflowing.
pub const SEQUENCE_MAX: u64 = u64::MAX / 2;

/// The events that one member sent in one generation. The constructors of events, heads and spans
/// below refer to its at-least-once sequence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Series {
    pub origin: NameHash,
    pub generation: Generation,
}

impl Series {
    pub fn new(origin: NameHash, generation: Generation) -> Self {
        Series { origin, generation }
    }

    pub fn of(event: &EventRef) -> Self {
        Series::new(event.origin, event.generation)
    }

    pub fn of_head(head: &EventHead) -> Self {
        Series::new(head.origin, head.generation)
    }

    pub fn of_span(span: &EventSpan) -> Self {
        Series::new(span.origin, span.generation)
    }

    /// The key range of all series of `origin`.
    pub fn all_of(origin: NameHash) -> RangeInclusive<Self> {
        Series::new(origin, Generation(0))..=Series::new(origin, Generation(u64::MAX))
    }

    /// The key range of the origin's earlier series.
    pub fn earlier(self) -> Range<Self> {
        Series::new(self.origin, Generation(0))..self
    }

    /// The key range of the origin's later series.
    pub fn later(self) -> (Bound<Self>, Bound<Self>) {
        let last = Series::new(self.origin, Generation(u64::MAX));
        (Bound::Excluded(self), Bound::Included(last))
    }

    pub fn event(self, sequence: u64) -> EventRef {
        EventRef {
            origin: self.origin,
            generation: self.generation,
            delivery: Delivery::AtLeastOnce,
            sequence,
        }
    }

    /// A statement that a node has the events up to `upto`.
    pub fn head(self, upto: u64) -> EventHead {
        EventHead::at(&self.event(upto))
    }

    pub fn span(self, first: u64, last: u64) -> EventSpan {
        EventSpan {
            origin: self.origin,
            generation: self.generation,
            delivery: Delivery::AtLeastOnce,
            first,
            last,
        }
    }
}

/// The result of offering a received event for delivery.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Offered {
    /// The event is new. Contains the events to deliver now, or none if it was buffered.
    New(Vec<Arc<UserEvent>>),
    /// The event was seen before.
    Duplicate,
    /// A later event was already delivered.
    Late,
    /// The event is too far ahead, or there is no room for it.
    Refused,
    /// The event's series is no longer tracked.
    Obsolete,
}
