//! Reports on the delivery of at-least-once events.
//!
//! The member that publishes an event is its *origin*. It numbers its events within a *generation*, which grows with
//! each restart.

use std::fmt;

use crate::member::{EventRef, Generation, NodeName};

/// New identities for the last at-least-once events of a local generation. A node that was reverted to a snapshot may
/// have used their numbers before, so it publishes them again under an unused generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Renumbering {
    /// The identity from which on the events of its generation are renumbered. It is only a bound, so there may be no
    /// such event.
    pub first: EventRef,
    /// The generation in which they are numbered from 1. The node continues in the next one.
    pub to: Generation,
}

impl Renumbering {
    /// The new identity of `event`, if it is affected.
    #[must_use]
    pub fn apply(&self, event: &EventRef) -> Option<EventRef> {
        let offset = event.sequence.checked_sub(self.first.sequence)?;

        // The event belongs to the same series as `first` if the two differ only in their sequence numbers.
        let in_this_series = EventRef {
            sequence: event.sequence,
            ..self.first
        };
        (*event == in_this_series).then_some(EventRef {
            generation: self.to,
            sequence: offset + 1,
            ..*event
        })
    }

    /// The generation in which the node continues.
    #[must_use]
    pub fn next_generation(&self) -> Generation {
        Generation(self.to.0 + 1)
    }
}

/// A transfer of at-least-once events that makes no progress.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum EventStall {
    /// This alive member does not acknowledge the local events.
    Delivery(NodeName),
    /// Fetches of this origin's events fail.
    Fetch(NodeName),
}

impl fmt::Display for EventStall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EventStall::Delivery(member) => {
                write!(f, "{member} does not acknowledge this node's events")
            }
            EventStall::Fetch(origin) => write!(f, "the events of {origin} cannot be fetched"),
        }
    }
}
