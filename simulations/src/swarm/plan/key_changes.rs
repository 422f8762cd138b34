//! The workload of changes to the keyring, which holds the cluster's encryption keys.
//!
//! Frames are not encrypted here, but keyrings are replicated as usual and must converge after any
//! sequence of changes.

use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rumord::internals::member::KeyringChange;

use super::fault::{Slot, name};
use crate::engine::world::ring_key;
use crate::rng::{Consumer, fork};

/// Maximum changes per run.
const CHANGES_MAX: usize = 5;
/// The number of distinct keys.
const KEYS: u8 = 4;

/// A scheduled change or poll of the cluster's keyring.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PlannedKeyChange {
    /// The time since the start of the run.
    pub at: Duration,
    /// The node that acts.
    pub slot: Slot,
    /// The keyring operation.
    pub what: Step,
}

/// The keyring operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// A key is installed.
    Install(u8),
    /// A key is used, if it is installed.
    Use(u8),
    /// A key is removed, if it is installed and not used.
    Remove(u8),
    /// Every member is asked which keys it holds.
    Poll,
}

impl Step {
    /// All coverage labels.
    pub const WORDS: [&'static str; 4] = ["install", "use", "remove", "poll"];

    /// The coverage label.
    #[must_use]
    pub fn word(self) -> &'static str {
        let index = match self {
            Step::Install(_) => 0,
            Step::Use(_) => 1,
            Step::Remove(_) => 2,
            Step::Poll => 3,
        };
        Self::WORDS[index]
    }

    /// The keyring change; `None` for a poll.
    #[must_use]
    pub fn change(self) -> Option<KeyringChange> {
        Some(match self {
            Step::Install(number) => KeyringChange::Install(ring_key(number)),
            Step::Use(number) => KeyringChange::Use(ring_key(number).id()),
            Step::Remove(number) => KeyringChange::Remove(ring_key(number).id()),
            Step::Poll => return None,
        })
    }
}

impl fmt::Display for PlannedKeyChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = name(self.slot);
        let word = self.what.word();
        match self.what {
            Step::Install(number) | Step::Use(number) | Step::Remove(number) => {
                write!(f, "{name} is told to {word} key {number}")
            }
            Step::Poll => write!(f, "{name} asks who holds which keys"),
        }
    }
}

/// Generates the workload up to `ends`, in time order.
#[must_use]
pub fn draw_key_changes(seed: u64, nodes: usize, ends: Duration) -> Vec<PlannedKeyChange> {
    let mut rng = fork(seed, Consumer::Rekeyings);
    let count = rng.random_range(0..=CHANGES_MAX);

    let mut changes: Vec<_> = (0..count)
        .map(|_| {
            let number = rng.random_range(0..KEYS);
            PlannedKeyChange {
                at: ends.mul_f64(rng.random_range(0.1..1.0)),
                slot: rng.random_range(0..nodes),
                what: match rng.random_range(0..8) {
                    0..3 => Step::Install(number),
                    3 | 4 => Step::Use(number),
                    5 | 6 => Step::Remove(number),
                    _ => Step::Poll,
                },
            }
        })
        .collect();

    changes.sort_by_key(|change| change.at);
    changes
}
