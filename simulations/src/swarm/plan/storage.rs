//! The workload for the stores: slow disks, idempotency keys, bursts and expiring retentions.
//!
//! A *store* is where a node keeps its user events on disk. An *origin* is their publisher.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rumord::internals::member::EVENT_PAYLOAD_BYTES_MAX;

use super::events::{Batch, EVENTS_MAX, draw_small_or_large};
use super::fault::{Fault, Slot};
use super::script::{Script, Step};
use crate::engine::world::Restart;
use crate::rng::{Consumer, fork};

/// The shortest retention that the settings allow.
const RETENTION_MIN: Duration = Duration::from_secs(60);
/// Bursts and long absences take long to simulate, so they occur only up to this cluster size.
const SMALL_CLUSTER: usize = 8;
/// The two kinds of batch of which a burst consists.
const MANY_TINY_EVENTS: Batch = Batch::at_least_once(3000, 1);
const LARGEST_EVENTS: Batch = Batch::at_least_once(48, EVENT_PAYLOAD_BYTES_MAX);

/// Adds the workload to a script.
struct StorageWorkload<'a> {
    script: &'a mut Script,
    rng: Xoshiro256PlusPlus,
}

/// Adds the workload to `script`. A long absence postpones the script's end.
pub(crate) fn add(script: &mut Script) {
    // The altered seed gives a stream that is independent of the other event workloads'.
    let rng = fork(script.seed.rotate_left(48) ^ 2, Consumer::UserEvents);
    let is_small = script.nodes <= SMALL_CLUSTER;
    let if_small = |share| if is_small { share } else { 0.0 };
    let mut workload = StorageWorkload { script, rng };

    // Each part occurs independently, in the given share of runs.
    workload.sometimes(0.7, StorageWorkload::slow_disks);
    workload.sometimes(0.4, StorageWorkload::stalled_disk);
    workload.sometimes(0.3, StorageWorkload::departure_after_events);
    workload.sometimes(0.5, StorageWorkload::retried_keys);
    workload.sometimes(0.2, StorageWorkload::short_retention);
    workload.sometimes(if_small(0.5), StorageWorkload::burst);
    workload.sometimes(if_small(0.3), StorageWorkload::long_absence);
    workload.sometimes(0.25, StorageWorkload::simultaneous_leaves);
}

impl StorageWorkload<'_> {
    fn sometimes(&mut self, share: f64, part: fn(&mut Self)) {
        if self.rng.random_bool(share) {
            part(self);
        }
    }

    fn slow_disks(&mut self) {
        self.script.disk_latency = self.draw_delay(9);
    }

    /// Events arrive at a node whose disk hangs, and which may crash meanwhile.
    fn stalled_disk(&mut self) {
        let at = self.draw_time();
        let origin = self.draw_node();
        let stalled = self.draw_node();
        let length = 10 * self.draw_delay(11);
        self.add(at, Step::StallDisk(stalled, length));
        self.publish(at, origin);
        let crashes = self.rng.random_bool(0.5);
        if crashes {
            self.restart(at + length / 2, stalled);
        }
    }

    /// An origin departs while its last events are being written.
    fn departure_after_events(&mut self) {
        let at = self.draw_time();
        let origin = self.draw_node();
        self.publish(at, origin);
        let step = match self.rng.random_range(0..4) {
            0 => Step::AnnounceRestart(origin),
            1 => Step::HandOver(origin),
            _ => Step::Fault(Fault::Leave(origin)),
        };
        let at = at + self.draw_delay(6);
        self.add(at, step);
        self.restart(at + Duration::from_secs(2), origin);
    }

    /// Two origins leave together while they reach only each other.
    fn simultaneous_leaves(&mut self) {
        let at = self.draw_time();
        let origins = [self.draw_node(), self.draw_node()];
        let cut = 10 * self.draw_delay(10);
        let delay = 10 * self.draw_delay(10);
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
            let first = self.draw_time();
            let window = self.draw_delay(15);
            let requests = self.rng.random_range(2..=4);
            for request in 0..requests {
                let at = first + window * self.rng.random_range(0..10) / 10;
                // Retries alternate between two bodies.
                let body = 1 + request % 2;
                let step = Step::PublishOnce(self.draw_node(), key, body);
                self.add(at, step);
            }
        }
    }

    fn short_retention(&mut self) {
        self.script.config.event_retention = RETENTION_MIN;
    }

    /// More events or bytes than a node may have waiting for its disk, while one
    /// node's disk or link is stalled.
    fn burst(&mut self) {
        let at = self.draw_time();
        let origin = self.draw_node();
        let slow = (origin + self.rng.random_range(1..self.script.nodes)) % self.script.nodes;
        let length = Duration::from_secs(self.rng.random_range(5..20));
        let stalls_disk = self.rng.random_bool(0.7);
        let stall = if stalls_disk {
            Step::StallDisk(slow, length)
        } else {
            Step::Fault(Fault::Outage(slow, length))
        };
        self.add(at, stall);

        // Simulated TCP is too slow on a lossy link to carry large events within the time limit.
        let is_lossy = self.script.link.loss.share() > 0.0;
        let batch = if self.rng.random() || is_lossy {
            MANY_TINY_EVENTS
        } else {
            LARGEST_EVENTS
        };
        for second in 0..self.rng.random_range(3..=6) {
            let step = Step::Publish(origin, batch);
            self.add(at + Duration::from_secs(second), step);
        }
    }

    /// A publisher returns when some or all retentions have passed, and publishes again.
    fn long_absence(&mut self) {
        self.script.config.dead_retention = RETENTION_MIN;
        let at = self.script.ends;
        let absent = self.draw_node();
        let other = self.draw_node();
        let second = Duration::from_secs(1);
        let back = at + second * self.rng.random_range(30..300);
        self.script.ends = back + 10 * second;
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
        let bytes = draw_small_or_large(&mut self.rng);
        let batch = Batch::at_least_once(self.rng.random_range(1..=EVENTS_MAX), bytes);
        self.add(at, Step::Publish(origin, batch));
    }

    fn restart(&mut self, at: Duration, slot: Slot) {
        self.add(at, Step::Fault(Fault::Restart(slot, Restart::default())));
    }

    /// Adds a step, unless it would fall after the end of the faults.
    fn add(&mut self, at: Duration, step: Step) {
        if at <= self.script.ends {
            self.script.add(at, step);
        }
    }

    fn draw_node(&mut self) -> Slot {
        self.rng.random_range(0..self.script.nodes)
    }

    fn draw_time(&mut self) -> Duration {
        Duration::from_millis(
            self.rng
                .random_range(0..=self.script.ends.as_millis() as u64),
        )
    }

    /// Draws a power of two, from 1 ms to 2^`log2_max` ms.
    fn draw_delay(&mut self, log2_max: u32) -> Duration {
        Duration::from_millis(1 << self.rng.random_range(0..=log2_max))
    }
}
