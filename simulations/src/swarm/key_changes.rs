//! What operators do with the keys while faults happen; and that all hold one ring in the end.
//!
//! Frames are not sealed here: the ring is spread, merged and compared as it is in a sealed
//! cluster, and whatever is done to it, in whatever order, must come out the same everywhere.

use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rumord::member::KeyringChange;

use super::fault::{Slot, name};
use crate::engine::process::ProcessId;
use crate::engine::world::{World, ring_key};
use crate::rng::{Consumer, fork};

/// Most changes of a run.
const REKEYINGS_MAX: usize = 5;
/// Keys that there are.
const KEYS: u8 = 4;

/// An operator changes the keys, or asks who holds which.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rekeying {
    /// When, since the run began.
    pub at: Duration,
    /// Through whom.
    pub slot: Slot,
    /// What.
    pub what: Step,
}

/// What is done.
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
    /// The words for all, for counting.
    pub const WORDS: [&'static str; 4] = ["install", "use", "remove", "poll"];

    /// The word for it.
    #[must_use]
    pub fn word(self) -> &'static str {
        let place = match self {
            Step::Install(_) => 0,
            Step::Use(_) => 1,
            Step::Remove(_) => 2,
            Step::Poll => 3,
        };
        Self::WORDS[place]
    }

    /// The change of the ring; none for a question.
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

impl fmt::Display for Rekeying {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, word) = (name(self.slot), self.what.word());
        match self.what {
            Step::Install(number) | Step::Use(number) | Step::Remove(number) => {
                write!(f, "{name} is told to {word} key {number}")
            }
            Step::Poll => write!(f, "{name} asks who holds which keys"),
        }
    }
}

/// Changes through `nodes` up to `ends`, in the order of time.
#[must_use]
pub fn draw_rekeyings(seed: u64, nodes: usize, ends: Duration) -> Vec<Rekeying> {
    let mut rng = fork(seed, Consumer::Rekeyings);
    let count = rng.random_range(0..=REKEYINGS_MAX);
    let mut rekeyings: Vec<_> = (0..count)
        .map(|_| {
            let number = rng.random_range(0..KEYS);
            Rekeying {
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
    rekeyings.sort_by_key(|rekeying| rekeying.at);
    rekeyings
}

/// Whether all of the core hold one ring.
///
/// # Errors
/// Who holds another.
pub fn pending(world: &World, core: &[ProcessId]) -> Result<(), String> {
    let ring = |id: ProcessId| world.process(id).node.keyring();
    let Some((&first, others)) = core.split_first() else {
        return Ok(());
    };
    let sum = |id| ring(id).map(|ring| ring.sum());
    match others.iter().find(|&&id| sum(id) != sum(first)) {
        None => Ok(()),
        Some(&other) => Err(format!(
            "{} and {} hold different rings of keys",
            world.process(first).name,
            world.process(other).name
        )),
    }
}
