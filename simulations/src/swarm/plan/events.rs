//! The workload of user events: batches of random size, with either delivery guarantee.

use std::fmt;
use std::time::Duration;

use rand::{Rng, RngExt};
use rumord::internals::member::{Delivery, EVENT_PAYLOAD_BYTES_MAX};

use super::fault::{Slot, name};
use crate::rng::{Consumer, fork};

/// Maximum batches per run.
const BATCHES_MAX: usize = 8;
/// The largest payload that travels in a datagram. A larger one is fetched at each hop of its
/// broadcast.
pub const DATAGRAM_PAYLOAD_BYTES: usize = 1200;
/// Maximum events per batch.
const EVENTS_MAX: usize = 6;
/// The share of random batches with at-least-once delivery.
const AT_LEAST_ONCE_SHARE: f64 = 0.7;

/// A batch of events to publish.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlannedEvents {
    /// The time since the start of the run.
    pub at: Duration,
    /// The node that acts.
    pub slot: Slot,
    /// The delivery guarantee.
    pub delivery: Delivery,
    /// The number of events.
    pub events: usize,
    /// The payload size.
    pub bytes: usize,
}

impl PlannedEvents {
    /// All coverage labels.
    pub const WORDS: [&'static str; 4] = [
        "at-most-once",
        "large-at-most-once",
        "at-least-once",
        "large-at-least-once",
    ];

    /// The coverage label.
    #[must_use]
    pub fn word(&self) -> &'static str {
        self.batch().word()
    }

    /// Payloads that are distinct for each `number`.
    #[must_use]
    pub fn bodies(&self, number: usize) -> Vec<Vec<u8>> {
        self.batch().bodies(number)
    }

    pub(crate) fn batch(&self) -> Batch {
        Batch {
            delivery: self.delivery,
            events: self.events,
            bytes: self.bytes,
        }
    }
}

/// Events that are published together.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Batch {
    pub delivery: Delivery,
    pub events: usize,
    /// The size of each payload.
    pub bytes: usize,
}

impl Batch {
    /// The coverage label.
    pub fn word(self) -> &'static str {
        let [
            at_most_once,
            large_at_most_once,
            at_least_once,
            large_at_least_once,
        ] = PlannedEvents::WORDS;
        let is_large = self.bytes > DATAGRAM_PAYLOAD_BYTES;
        match self.delivery {
            Delivery::AtMostOnce if is_large => large_at_most_once,
            Delivery::AtMostOnce => at_most_once,
            Delivery::AtLeastOnce if is_large => large_at_least_once,
            Delivery::AtLeastOnce => at_least_once,
        }
    }

    /// Payloads that are distinct for each `number`.
    pub fn bodies(self, number: usize) -> Vec<Vec<u8>> {
        let body = |event: usize| vec![(number * EVENTS_MAX + event) as u8; self.bytes];
        (0..self.events).map(body).collect()
    }
}

impl fmt::Display for PlannedEvents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = name(self.slot);
        let word = self.delivery.as_str();
        let events = self.events;
        let bytes = self.bytes;
        write!(f, "{name} is sent {events} events {word} of {bytes} bytes")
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

/// Generates the workload up to `ends`, in time order.
#[must_use]
pub fn draw_event_batches(seed: u64, nodes: usize, ends: Duration) -> Vec<PlannedEvents> {
    let mut rng = fork(seed, Consumer::Sendings);
    let count = rng.random_range(0..=BATCHES_MAX);

    let mut batches: Vec<_> = (0..count)
        .map(|_| PlannedEvents {
            at: ends.mul_f64(rng.random_range(0.05..1.0)),
            slot: rng.random_range(0..nodes),
            delivery: if rng.random_bool(AT_LEAST_ONCE_SHARE) {
                Delivery::AtLeastOnce
            } else {
                Delivery::AtMostOnce
            },
            events: rng.random_range(1..=EVENTS_MAX),
            bytes: match rng.random_range(0..10) {
                0..7 => rng.random_range(0..=300),
                7 | 8 => rng.random_range(300..=1300),
                _ => rng.random_range(1300..=EVENT_PAYLOAD_BYTES_MAX),
            },
        })
        .collect();

    batches.sort_by_key(|batch| batch.at);
    batches
}
