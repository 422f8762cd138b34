//! Reverts a publishing member of the converged core to a snapshot of its memory.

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
/// The prefix of this check's payloads. The next byte is the event's number.
const MARKER: &[u8] = b"no";
const INVARIANT: &str = "a-revert-loses-no-event";

impl Run<'_> {
    /// Checks that the events before and after the revert reach every other member once, in order.
    pub(super) fn check_snapshot(&mut self, convergence: &mut Convergence) -> Result<(), Failure> {
        let rng = &mut fork(self.script.seed.rotate_left(24), Consumer::Scenario);
        let origin = convergence.core.choose(rng).copied();
        let Some(origin) = origin.filter(|_| rng.random::<f64>() < self.script.revert_chance)
        else {
            return Ok(());
        };

        // Events that are in transit at the snapshot may arrive twice, so they have no number.
        let in_transit = vec![vec![0; 2]; rng.random_range(0..3)];
        self.world
            .publish(origin, Delivery::AtLeastOnce, in_transit);
        let Some(snapshot) = self.world.snapshot(origin) else {
            return Ok(());
        };

        let others: Vec<_> = convergence
            .core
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
        for _ in 0..2 {
            total = self.publish_numbered(copy, total, rng);
            self.advance(self.world.now() + Duration::from_millis(1 << rng.random_range(0..12)))?;
        }

        self.coverage.count("fleet", "running-revert");
        convergence.core = [&others[..], &[copy]].concat();
        self.await_numbered(&others, total)
    }

    /// Publishes some events, numbered from `first`. Returns the next number.
    fn publish_numbered(&mut self, origin: ProcessId, first: u8, rng: &mut impl Rng) -> u8 {
        let end = first + rng.random_range(1..=6);
        let padding = vec![0; if rng.random_bool(0.3) { 5000 } else { 0 }];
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
