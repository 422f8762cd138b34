//! Reverts a publishing member of the converged cluster to a snapshot of its memory.
//!
//! The member publishes events after the snapshot, and the revert makes it forget that it did. It
//! then publishes more. Each payload carries a number, so that the check can see whether every other
//! member has all events once and in order.

use std::time::Duration;

use rand::seq::IndexedRandom;
use rand::{Rng, RngExt};
use rumord::member::Delivery;

use super::run::{POLL_INTERVAL, Run};
use crate::engine::process::ProcessId;
use crate::rng::{Consumer, fork};
use crate::swarm::checks::failure::Failure;
use crate::swarm::checks::liveness;
use crate::swarm::checks::liveness::Convergence;

/// The range of the time that the revert discards, in seconds.
const DISCARDED_SECONDS: std::ops::Range<u64> = 0..20;
/// Rotating the run's seed by this many bits gives the seed of this check's draws.
const SEED_ROTATION: u32 = 24;
/// The number of batches that are published after the revert.
const BATCHES_AFTER_REVERT: usize = 2;
/// Each is followed by a pause of two to one of these powers in milliseconds, so up to about 2 s.
const PAUSE_LOG2_MS: std::ops::Range<i32> = 0..12;
/// The share of batches whose events are too large for a datagram, and their padding.
const LARGE_SHARE: f64 = 0.3;
const LARGE_BYTES: usize = 5000;
/// The prefix of this check's payloads. The next byte is the event's number.
const MARKER: &[u8] = b"no";
const INVARIANT: &str = "a-revert-loses-no-event";

impl Run<'_> {
    /// In some runs, reverts a member and checks its events. The reverted process takes the place
    /// of the original in `convergence`.
    pub(super) fn check_snapshot(&mut self, convergence: &mut Convergence) -> Result<(), Failure> {
        let rng = &mut fork(
            self.script.seed.rotate_left(SEED_ROTATION),
            Consumer::Scenario,
        );
        let Some(&origin) = convergence.survivors.choose(rng) else {
            return Ok(());
        };
        let is_reverted = rng.random::<f64>() < self.script.revert_chance;
        if !is_reverted {
            return Ok(());
        }

        // Events that are in transit at the snapshot may arrive twice, so they have no number.
        let in_transit = vec![vec![0; 2]; rng.random_range(0..3)];
        self.world
            .publish(origin, Delivery::AtLeastOnce, in_transit);
        let Some(snapshot) = self.world.snapshot(origin) else {
            return Ok(());
        };

        let others: Vec<_> = convergence
            .survivors
            .iter()
            .copied()
            .filter(|&id| id != origin)
            .collect();
        let discarded = self.publish_numbered(origin, 0, rng);
        self.await_numbered(&others, discarded)?;
        self.advance(self.world.now() + Duration::from_secs(rng.random_range(DISCARDED_SECONDS)))?;

        self.world.crash(origin);
        let Some(copy) = self.world.resume_snapshot(snapshot) else {
            return Ok(());
        };
        self.application.catalog.inherit(copy, origin);
        self.application.queries.inherit(copy, origin);

        let mut total = discarded;
        for _ in 0..BATCHES_AFTER_REVERT {
            total = self.publish_numbered(copy, total, rng);
            let pause = Duration::from_millis(1 << rng.random_range(PAUSE_LOG2_MS));
            self.advance(self.world.now() + pause)?;
        }

        self.coverage.count("fleet", "running-revert");
        convergence.survivors = [&others[..], &[copy]].concat();
        self.await_numbered(&others, total)
    }

    /// Publishes some events, numbered from `first`. Returns the next number.
    fn publish_numbered(&mut self, origin: ProcessId, first: u8, rng: &mut impl Rng) -> u8 {
        let end = first + rng.random_range(1..=6);
        let is_large = rng.random_bool(LARGE_SHARE);
        let padding = vec![0; if is_large { LARGE_BYTES } else { 0 }];
        let bodies = (first..end).map(|number| [MARKER, &[number], &padding].concat());
        self.world
            .publish(origin, Delivery::AtLeastOnce, bodies.collect());
        end
    }

    /// Waits until `members` have exactly the events numbered below `end`.
    fn await_numbered(&mut self, members: &[ProcessId], end: u8) -> Result<(), Failure> {
        let deadline = self.world.now() + liveness::CONVERGENCE_TIMEOUT;
        for &id in members {
            loop {
                let process = self.world.process(id);
                let payloads = process.store.events().iter().map(|event| &event.payload);
                let marked = payloads.filter_map(|payload| payload.strip_prefix(MARKER));
                let numbers: Vec<u8> = marked.map(|rest| rest[0]).collect();
                if numbers.iter().copied().eq(0..end) {
                    break;
                }
                if self.world.now() >= deadline {
                    let detail = format!("{} has {numbers:?} of {end} events", process.name);
                    return Err(self.failed(INVARIANT, detail));
                }
                self.advance(self.world.now() + POLL_INTERVAL)?;
            }
        }
        Ok(())
    }
}
