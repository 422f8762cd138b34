//! The workload for the stores: slow disks, idempotency keys, bursts and expiring retentions.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rumord::member::{Delivery, EVENT_PAYLOAD_BYTES_MAX};

use super::fault::{Fault, Slot};
use super::script::{Batch, Statement, Step};
use crate::engine::world::Restart;
use crate::net::link::Link;
use crate::rng::{Consumer, fork};

/// The shortest retention that the settings allow.
const RETENTION_MIN: Duration = Duration::from_secs(60);
/// Bursts and long absences take long to simulate, so they occur only up to this cluster size.
const SMALL_CLUSTER: usize = 8;

struct ChangeWorkload {
    rng: Xoshiro256PlusPlus,
    nodes: usize,
    is_lossy: bool,
    ends: Duration,
    statements: Vec<Statement>,
}

/// Generates the workload for a run whose other faults end at `ends`. It may postpone that.
pub(super) fn draw(seed: u64, nodes: usize, link: Link, ends: Duration) -> Vec<Statement> {
    // A fourth stream of the event workload.
    let rng = fork(seed.rotate_left(48) ^ 2, Consumer::Sendings);
    let mut workload = ChangeWorkload {
        rng,
        nodes,
        is_lossy: link.loss.share() > 0.0,
        ends,
        statements: Vec::new(),
    };
    let if_small = |share| {
        if (2..=SMALL_CLUSTER).contains(&nodes) {
            share
        } else {
            0.0
        }
    };
    workload.sometimes(0.7, ChangeWorkload::slow_disks);
    workload.sometimes(0.4, ChangeWorkload::stalled_disk);
    workload.sometimes(0.3, ChangeWorkload::departure_after_events);
    workload.sometimes(0.5, ChangeWorkload::retried_keys);
    workload.sometimes(0.2, ChangeWorkload::short_retention);
    workload.sometimes(if_small(0.5), ChangeWorkload::burst);
    workload.sometimes(if_small(0.3), ChangeWorkload::long_absence);
    workload.sometimes(0.25, ChangeWorkload::simultaneous_leaves);
    workload.statements
}

impl ChangeWorkload {
    fn sometimes(&mut self, share: f64, part: fn(&mut Self)) {
        if self.rng.random_bool(share) {
            part(self);
        }
    }

    fn slow_disks(&mut self) {
        let latency = self.delay(9);
        self.statements.push(Statement::DiskLatency(latency));
    }

    /// Events arrive at a node whose disk hangs, and which may crash meanwhile.
    fn stalled_disk(&mut self) {
        let (at, origin, stalled) = (self.time(), self.node(), self.node());
        let length = 10 * self.delay(11);
        self.add(at, Step::StallDisk(stalled, length));
        self.publish(at, origin);
        if self.rng.random_bool(0.5) {
            self.restart(at + length / 2, stalled);
        }
    }

    /// An origin departs while its last events are being written.
    fn departure_after_events(&mut self) {
        let (at, origin) = (self.time(), self.node());
        self.publish(at, origin);
        let step = match self.rng.random_range(0..4) {
            0 => Step::AnnounceRestart(origin),
            1 => Step::HandOver(origin),
            _ => Step::Fault(Fault::Leave(origin)),
        };
        let at = at + self.delay(6);
        self.add(at, step);
        self.restart(at + Duration::from_secs(2), origin);
    }

    /// Two origins leave together while they reach only each other.
    fn simultaneous_leaves(&mut self) {
        let (at, origins) = (self.time(), [self.node(), self.node()]);
        let (cut, delay) = (10 * self.delay(10), 10 * self.delay(10));
        self.add(at, Step::Fault(Fault::Partition(origins.into(), cut)));
        for origin in origins {
            self.publish(at, origin);
            self.add(at + delay, Step::Fault(Fault::Leave(origin)));
            self.restart(at + delay + Duration::from_secs(8), origin);
        }
    }

    /// Clients retry on other nodes, from before the first copy has spread to long after.
    fn retried_keys(&mut self) {
        for key in 1..=self.rng.random_range(1..=3) {
            let (first, window) = (self.time(), self.delay(15));
            let requests = self.rng.random_range(2..=4);
            for request in 0..requests {
                let at = first + window * self.rng.random_range(0..10) / 10;
                let step = Step::PublishOnce(self.node(), key, 1 + request % 2);
                self.add(at, step);
            }
        }
    }

    fn short_retention(&mut self) {
        self.statements
            .push(Statement::EventRetention(RETENTION_MIN));
    }

    /// More events or bytes than a write window holds, while one node's disk or link is stalled.
    fn burst(&mut self) {
        let (at, origin) = (self.time(), self.node());
        let slow = (origin + self.rng.random_range(1..self.nodes)) % self.nodes;
        let length = Duration::from_secs(self.rng.random_range(5..20));
        let stall = match self.rng.random_bool(0.7) {
            true => Step::StallDisk(slow, length),
            false => Step::Fault(Fault::Outage(slow, length)),
        };
        self.add(at, stall);
        // Simulated TCP is too slow on a lossy link to carry the large ones within the time limit.
        let (events, bytes) = match self.rng.random() || self.is_lossy {
            true => (3000, 1),
            false => (48, EVENT_PAYLOAD_BYTES_MAX),
        };
        for second in 0..self.rng.random_range(3..=6) {
            let step = Step::Publish(origin, reliable(events, bytes));
            self.add(at + Duration::from_secs(second), step);
        }
    }

    /// A publisher returns when some or all retentions have passed, and publishes again.
    fn long_absence(&mut self) {
        self.statements
            .push(Statement::DeadRetention(RETENTION_MIN));
        let (at, absent, other) = (self.ends, self.node(), self.node());
        let second = Duration::from_secs(1);
        let back = at + second * self.rng.random_range(30..300);
        self.ends = back + 10 * second;
        self.statements.push(Statement::Heal(self.ends));
        self.short_retention();
        self.publish(at, absent);
        let departure = if self.rng.random() {
            Fault::Leave
        } else {
            Fault::Crash
        };
        self.add(at + 2 * second, Step::Fault(departure(absent)));
        self.publish(at + 5 * second, other);
        self.restart(back, absent);
        for origin in [absent, other] {
            self.publish(back + 5 * second, origin);
        }
    }

    fn publish(&mut self, at: Duration, origin: Slot) {
        let bytes = if self.rng.random_bool(0.2) { 5000 } else { 50 };
        let batch = reliable(self.rng.random_range(1..=6), bytes);
        self.add(at, Step::Publish(origin, batch));
    }

    fn restart(&mut self, at: Duration, slot: Slot) {
        self.add(at, Step::Fault(Fault::Restart(slot, Restart::default())));
    }

    fn add(&mut self, at: Duration, step: Step) {
        if at <= self.ends {
            self.statements.push(Statement::At(at, step));
        }
    }

    fn node(&mut self) -> Slot {
        self.rng.random_range(0..self.nodes)
    }

    fn time(&mut self) -> Duration {
        Duration::from_millis(self.rng.random_range(0..=self.ends.as_millis() as u64))
    }

    /// From 1 ms to two to the power of `log2_max`, uniform in its logarithm.
    fn delay(&mut self, log2_max: u32) -> Duration {
        Duration::from_millis(1 << self.rng.random_range(0..=log2_max))
    }
}

fn reliable(events: usize, bytes: usize) -> Batch {
    Batch {
        delivery: Delivery::AtLeastOnce,
        events,
        bytes,
    }
}
