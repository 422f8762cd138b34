//! Recurring stalls, so that the other faults also strike members whose stalls have been learned.

use std::time::Duration;

use rand::RngExt;

use super::fault::{Fault, Planned};
use crate::rng::{Consumer, fork};

/// The share of runs with recurring stalls.
const SHARE: f64 = 0.3;
const MEMBERS_MAX: usize = 3;
/// The limit for one member, which keeps a plan small enough to shrink.
const STALLS_MAX: usize = 12;

/// Draws a series of pauses for a few members, if this run has any. All are over by `ends`.
pub fn draw(seed: u64, nodes: usize, tolerance: Duration, ends: Duration) -> Vec<Planned> {
    let mut rng = fork(!seed, Consumer::Hosts);
    let mut pauses = Vec::new();
    if !rng.random_bool(SHARE) {
        return pauses;
    }

    for _ in 0..rng.random_range(1..=MEMBERS_MAX) {
        let slot = rng.random_range(0..nodes);
        // Some stalls exceed half the tolerance, which is the most that the detector allows.
        let longest_ms = tolerance.mul_f64(rng.random_range(0.02..0.7)).as_millis() as u64;
        let gap_ms_max = rng.random_range(2000..20_000);

        let mut at = Duration::from_secs(rng.random_range(0..=ends.as_secs() / 2));
        for _ in 0..STALLS_MAX {
            let length = Duration::from_millis(rng.random_range(longest_ms / 4..=longest_ms));
            if at + length > ends {
                break;
            }
            pauses.push(Planned {
                at,
                fault: Fault::Pause(slot, length),
            });
            at += length + Duration::from_millis(rng.random_range(gap_ms_max / 10..gap_ms_max));
        }
    }
    pauses
}
