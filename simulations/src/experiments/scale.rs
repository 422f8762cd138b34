//! The memory and time needed to simulate a cluster with full tables.

use std::time::{Duration, Instant as WallInstant};

use rumord::time::Instant;

use crate::engine::world::{Checking, Options, Recording};
use crate::environment::{Environment, memory};

/// The field of `/proc/self/status` with the current resident memory.
const RESIDENT: &str = "VmRSS:";
/// The field with its peak.
const RESIDENT_PEAK: &str = "VmHWM:";

/// A member crashes this long before the end, leaving time for detection.
pub(crate) fn detection_time(environment: &Environment) -> Duration {
    environment.config.pause_tolerance + 10 * environment.config.probe_period
}

/// The result of a run. Wall-clock times and memory depend on the machine.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Scale {
    /// Setup time in wall-clock seconds.
    pub setup: f64,
    /// Run time in wall-clock seconds.
    pub wall: f64,
    /// The number of deliveries and deadlines handled.
    pub events: u64,
    /// Process memory before setup, in bytes, if available.
    pub empty: Option<u64>,
    /// Peak process memory in bytes, if available.
    pub peak: Option<u64>,
    /// Virtual seconds until all members detected the crash; `None` if they did not.
    pub buried: Option<f64>,
    /// Whether all tables are equal at the end.
    pub agreed: bool,
}

/// Runs `nodes` members with full tables for `length`, during which one host fails.
#[must_use]
pub fn scale(nodes: usize, length: Duration, seed: u64) -> Scale {
    let loss = 0.0;
    scale_in(&Environment::default(), nodes, loss, length, seed, || ())
}

/// Calls `on_second` after each virtual second.
pub(crate) fn scale_in(
    environment: &Environment,
    nodes: usize,
    loss: f64,
    length: Duration,
    seed: u64,
    on_second: impl Fn(),
) -> Scale {
    let detection = detection_time(environment);

    let memory_before = memory(RESIDENT);
    let started = WallInstant::now();
    let mut world = environment.world(
        nodes,
        Options {
            recording: Recording::Nothing,
            checking: Checking::Nothing,
            ..environment.options(loss, seed)
        },
    );
    let members = world.start_full(nodes);
    let setup = started.elapsed().as_secs_f64();

    // Run the healthy cluster until the crash.
    let started = WallInstant::now();
    let end = Instant::ORIGIN + length;
    let crash_at = Instant::ORIGIN + length.saturating_sub(detection);
    let step = |now: Instant, until: Instant| until.since(now).min(Duration::from_secs(1));
    while world.now() < crash_at {
        world.run_for(step(world.now(), crash_at));
        on_second();
    }

    // Fail one host, and run to the end even if it is detected earlier.
    let victim = members[0];
    world.fail_host(victim);
    let mut detected_after = None;
    while world.now() < end {
        let length = step(world.now(), end);
        let next = world.now() + length;
        if detected_after.is_none() {
            let detected = world.run_until(length, |world| world.everyone_marks_dead(victim));
            detected_after = detected.map(|_| world.now().since(crash_at));
        }
        world.run_for(next.since(world.now()));
        on_second();
    }

    let mut fingerprints = world.up().map(|process| process.node.fingerprint());
    let first = fingerprints.next();
    Scale {
        setup,
        wall: started.elapsed().as_secs_f64(),
        events: world.events(),
        empty: memory_before,
        peak: memory(RESIDENT_PEAK),
        buried: detected_after.map(|length| length.as_secs_f64()),
        agreed: fingerprints.all(|fingerprint| Some(fingerprint) == first),
    }
}

/// Reads a memory statistic of this process from `/proc`, in bytes.
fn memory(field: &str) -> Option<u64> {
    memory::number("/proc/self/status", field).map(|kibibytes| kibibytes * 1024)
}
