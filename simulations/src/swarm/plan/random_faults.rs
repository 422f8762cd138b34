//! Draws the independent random faults of a run, and its recurring stalls.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rumord::internals::protocol::RELEASE_UNIX_SECONDS;
use rumord::member::Generation;

use super::fault::{Fault, Slot};
use super::script::Script;
use crate::engine::process::Lateness;
use crate::engine::world::{AddressChoice, GenerationChoice, NodeIdChoice, Restart};
use crate::net::rules::TransportFilter;
use crate::rng::{Consumer, fork};

/// Maximum faults per run, excluding restarts after crashes.
const FAULTS_MAX: usize = 16;
/// The longest time between two faults.
const GAP_MS_MAX: u64 = 12_000;
/// The share of crashes, leaves and clock steps that are followed by a restart.
const RESTARTED_SHARE: f64 = 0.7;
/// The share of restarts that keep the address.
const SAME_ADDRESS_SHARE: f64 = 0.7;
/// The longest time from a crash, leave or clock step to the restart that follows it.
const DOWN_MS_MAX: u64 = 25_000;
/// The largest mean lag of slow timers.
const LATE_MS_MAX: u64 = 150;
/// The period of a coarse timer.
const TICK: Duration = Duration::from_micros(15_625);
/// The largest clock step is two to this power in seconds, or 17 years.
const STEP_LOG2_MAX: f64 = 29.0;
/// The longest time between two restarts of a rolling deployment.
const DEPLOY_MS_MAX: u64 = 4000;
/// The generation of a node whose clock is far behind.
const EARLY_GENERATION: Generation = Generation(RELEASE_UNIX_SECONDS + 60);

/// The share of runs with recurring stalls.
const STALLING_RUNS_SHARE: f64 = 0.3;
const STALLING_MEMBERS_MAX: usize = 3;
/// The most stalls of one member, which keeps a script small enough to shrink.
const STALLS_MAX: usize = 12;

/// Adds faults from `begin` on, and returns the time of the last.
pub fn add(script: &mut Script, begin: Duration, rng: &mut Xoshiro256PlusPlus) -> Duration {
    let mut at = begin;
    let mut last_restart = begin;
    for _ in 0..rng.random_range(1..=FAULTS_MAX) {
        at += Duration::from_millis(rng.random_range(1..GAP_MS_MAX));
        let fault = draw_fault(script.nodes, script.config.pause_tolerance, rng);

        if let Fault::Crash(slot) | Fault::Leave(slot) | Fault::StepClock(slot, _) = fault
            && rng.random_bool(RESTARTED_SHARE)
        {
            let back = at + Duration::from_millis(rng.random_range(1..DOWN_MS_MAX));
            script.add_fault(back, Fault::Restart(slot, draw_restart(rng)));
            last_restart = last_restart.max(back);
        }
        script.add_fault(at, fault);
    }
    at.max(last_restart)
}

fn draw_fault(nodes: usize, tolerance: Duration, rng: &mut Xoshiro256PlusPlus) -> Fault {
    let slot: Slot = rng.random_range(0..nodes);
    let other = (slot + rng.random_range(1..nodes)) % nodes;
    let length = draw_length(tolerance, rng);

    match rng.random_range(0..25) {
        0 | 1 => Fault::Crash(slot),
        2 => Fault::Restart(slot, draw_restart(rng)),
        3 => Fault::Leave(slot),
        4 => Fault::Pause(slot, length),
        5 => Fault::JoinAll(slot),
        6 => Fault::Outage(slot, length),
        7 => Fault::BlockIo(slot, length),
        8 => Fault::ShortOutages(slot, rng.random_range(3..20)),
        9 => Fault::OneWayCut(slot, other, draw_transport(rng), length),
        10 => Fault::Cut(slot, other, draw_transport(rng), length),
        11 | 12 => Fault::Partition(draw_side(nodes, rng), length),
        13 => Fault::Deafen(slot, draw_transport(rng), length),
        14 => Fault::Mute(slot, draw_transport(rng), length),
        15 => Fault::Hold(slot, other, length),
        16 => Fault::Lossy(slot, rng.random_range(0.3..1.0), length),
        17 => Fault::Starve(slot, 2 * length),
        18 => Fault::SlowTimers(slot, draw_lateness(rng), 2 * length),
        19 | 20 => Fault::StepClock(slot, draw_step(rng)),
        21 => Fault::Deploy(draw_gap(rng), draw_deploy_restart(rng)),
        22 | 23 => Fault::Forget(other, slot),
        _ => Fault::Duplicate(slot, length),
    }
}

/// Draws a fault's duration. At least half are shorter than the pause tolerance, and so must be
/// harmless.
fn draw_length(tolerance: Duration, rng: &mut Xoshiro256PlusPlus) -> Duration {
    let is_short = rng.random_bool(0.5);
    let tolerances_max = if is_short { 0.9 } else { 5.0 };
    let millis = tolerance.as_millis() as f64 * rng.random_range(0.01..tolerances_max);
    Duration::from_millis(millis as u64)
}

fn draw_lateness(rng: &mut Xoshiro256PlusPlus) -> Lateness {
    match rng.random_range(0..3) {
        0 => Lateness::Grid(TICK),
        _ => Lateness::Mean(Duration::from_millis(rng.random_range(1..LATE_MS_MAX))),
    }
}

/// A clock step of seconds to years, in either direction.
fn draw_step(rng: &mut Xoshiro256PlusPlus) -> i64 {
    let size = libm::exp2(rng.random_range(0.0..STEP_LOG2_MAX)) as i64;
    if rng.random_bool(0.5) { size } else { -size }
}

fn draw_gap(rng: &mut Xoshiro256PlusPlus) -> Duration {
    Duration::from_millis(rng.random_range(100..DEPLOY_MS_MAX))
}

fn draw_transport(rng: &mut Xoshiro256PlusPlus) -> TransportFilter {
    match rng.random_range(0..4) {
        0 => TransportFilter::Datagrams,
        1 => TransportFilter::Streams,
        _ => TransportFilter::Everything,
    }
}

/// Draws one side of a partition.
fn draw_side(nodes: usize, rng: &mut Xoshiro256PlusPlus) -> BTreeSet<Slot> {
    let size = rng.random_range(1..nodes);
    let first = rng.random_range(0..nodes);
    (first..first + size).map(|slot| slot % nodes).collect()
}

/// Draws how the nodes of a deployment restart. They keep their addresses, because no join address
/// would work if all moved.
fn draw_deploy_restart(rng: &mut Xoshiro256PlusPlus) -> Restart {
    Restart {
        address: AddressChoice::Kept,
        ..draw_restart(rng)
    }
}

/// Draws how a node restarts. A node that keeps its id has kept its data directory, which also
/// stores the generation, so it always takes the next one.
fn draw_restart(rng: &mut Xoshiro256PlusPlus) -> Restart {
    let address = if rng.random_bool(SAME_ADDRESS_SHARE) {
        AddressChoice::Kept
    } else {
        AddressChoice::Fresh
    };
    let (node_id, generation) = match rng.random_range(0..5) {
        0 => (NodeIdChoice::Fresh, GenerationChoice::Next),
        1 => (NodeIdChoice::Fresh, GenerationChoice::Clock),
        2 => (
            NodeIdChoice::Fresh,
            GenerationChoice::Exactly(EARLY_GENERATION),
        ),
        _ => (NodeIdChoice::Kept, GenerationChoice::Next),
    };
    Restart {
        generation,
        node_id,
        address,
    }
}

/// Adds a series of pauses for a few members to some scripts. All are over by the script's end.
///
/// They let the other faults strike members whose stalls the detector has learned.
pub fn add_recurring_stalls(script: &mut Script) {
    let mut rng = fork(!script.seed, Consumer::Hosts);
    if !rng.random_bool(STALLING_RUNS_SHARE) {
        return;
    }

    let tolerance = script.config.pause_tolerance;
    let ends = script.ends;
    for _ in 0..rng.random_range(1..=STALLING_MEMBERS_MAX) {
        let slot = rng.random_range(0..script.nodes);
        // Some stalls exceed half the tolerance, which is the most that the detector allows.
        let longest_ms = tolerance.mul_f64(rng.random_range(0.02..0.7)).as_millis() as u64;
        let gap_ms_max = rng.random_range(2000..20_000);

        let mut at = Duration::from_secs(rng.random_range(0..=ends.as_secs() / 2));
        for _ in 0..STALLS_MAX {
            let length = Duration::from_millis(rng.random_range(longest_ms / 4..=longest_ms));
            if at + length > ends {
                break;
            }
            script.add_fault(at, Fault::Pause(slot, length));
            at += length + Duration::from_millis(rng.random_range(gap_ms_max / 10..gap_ms_max));
        }
    }
}
