//! The batches of user events that a script can publish.

use rand::{Rng, RngExt};
use rumord::member::Delivery;

/// The largest payload that travels in a datagram. A larger one is fetched at each hop of its
/// broadcast.
pub const DATAGRAM_PAYLOAD_BYTES: usize = 1200;
/// Maximum events in a random batch, unless it is part of a burst.
pub(super) const EVENTS_MAX: usize = 6;

/// Events that are published together.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Batch {
    pub delivery: Delivery,
    pub events: usize,
    /// The size of each payload.
    pub bytes: usize,
}

impl Batch {
    /// All coverage labels.
    pub const WORDS: [&'static str; 4] = [
        "at-most-once",
        "large-at-most-once",
        "at-least-once",
        "large-at-least-once",
    ];

    pub const fn at_least_once(events: usize, bytes: usize) -> Self {
        Batch {
            delivery: Delivery::AtLeastOnce,
            events,
            bytes,
        }
    }

    /// The coverage label.
    pub fn word(self) -> &'static str {
        let is_large = self.bytes > DATAGRAM_PAYLOAD_BYTES;
        let index = match self.delivery {
            Delivery::AtMostOnce if is_large => 1,
            Delivery::AtMostOnce => 0,
            Delivery::AtLeastOnce if is_large => 3,
            Delivery::AtLeastOnce => 2,
        };
        Self::WORDS[index]
    }

    /// Payloads that are distinct for each `number`.
    pub fn bodies(self, number: usize) -> Vec<Vec<u8>> {
        let body = |event: usize| vec![(number * EVENTS_MAX + event) as u8; self.bytes];
        (0..self.events).map(body).collect()
    }
}

/// Draws a payload size that usually fits in a datagram, and sometimes must be fetched.
pub(super) fn draw_small_or_large(rng: &mut impl Rng) -> usize {
    const SMALL_BYTES: usize = 50;
    const LARGE_BYTES: usize = 5000;
    const LARGE_SHARE: f64 = 0.2;

    if rng.random_bool(LARGE_SHARE) {
        LARGE_BYTES
    } else {
        SMALL_BYTES
    }
}
