//! The latency and cost of gossip while service instances keep failing and recovering.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;
use rumord::internals::protocol::{Direction, Transport};
use rumord::internals::wire::MessageKind;
use serde::{Deserialize, Serialize};

use super::catalog::{health_change, preload};
use super::converge::timeout;
use super::settled::Settled;
use super::traffic::wire_bytes;
use super::zones::ZoneResults;
use crate::engine::process::ProcessId;
use crate::engine::world::World;
use crate::environment::Environment;

/// A number of instances that always fits into the metadata of one member.
pub const INSTANCES_MAX: u16 = 500;
/// The polling interval after the last change. It does not affect precision.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The parameters of one run.
#[derive(Clone, Copy, Debug)]
pub struct Trial {
    pub nodes: usize,
    pub loss: f64,
    /// Instances per member.
    pub instances: usize,
    /// The number of changes, which occur at random times within `duration`.
    pub changes: usize,
    pub duration: Duration,
    /// The number of members that crash just before the first change.
    pub crashed: usize,
    pub seed: u64,
}

/// The result of one run. Rates cover the trial's duration. Counts also include the wait for the last
/// changes to spread.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Outcome {
    /// The time that each change took to reach all running members.
    pub milliseconds: Vec<f64>,
    /// Changes that did not reach all of them in time.
    pub lost: usize,
    /// Bytes sent per running member and second.
    pub bytes: f64,
    /// Bytes sent per second by the member that sent most.
    pub bytes_busiest: f64,
    /// Datagrams sent per running member and second.
    pub datagrams: f64,
    /// Requests for the whole metadata of a member.
    pub fetches: u64,
    /// Anti-entropy syncs started.
    pub syncs: u64,
    /// Running members that any node declared dead.
    pub false_deaths: usize,
    #[serde(default)]
    pub zones: ZoneResults,
}

/// Runs one trial in a cluster whose members already know all instances.
pub fn measure(environment: &Environment, trial: &Trial) -> Outcome {
    let Settled {
        mut world,
        mut nodes,
        mut rng,
    } = Settled::prepared(
        environment,
        environment.config.clone(),
        trial.nodes,
        trial.loss,
        trial.seed,
        |world, rng| preload(world, trial.nodes, trial.instances, rng),
    );

    nodes.shuffle(&mut rng);
    for id in nodes.drain(..trial.crashed) {
        world.fail_host(id);
    }
    world.track_versions();

    let sent = |world: &World, id| wire_bytes(world.process(id).node.stats());
    let bytes_before: Vec<u64> = nodes.iter().map(|&id| sent(&world, id)).collect();
    let datagrams_before = world.tally().sent;
    change_health(&mut world, &nodes, trial, &mut rng);

    // Take the rates now, so that the quiet wait below does not lower them.
    let seconds = trial.duration.as_secs_f64();
    let members = nodes.len() as f64;
    let rate = |(&id, before): (_, u64)| (sent(&world, id) - before) as f64 / seconds;
    let byte_rates: Vec<f64> = nodes.iter().zip(bytes_before).map(rate).collect();
    let datagrams = (world.tally().sent - datagrams_before) as f64 / seconds / members;

    // Wait for the last changes to reach all members.
    let end = world.now() + timeout(environment);
    while world.versions.pending() > 0 && world.now() < end {
        world.run_for(POLL_INTERVAL);
    }

    let mut zones = ZoneResults {
        traffic: world.network.topology.traffic,
        ..ZoneResults::default()
    };
    for (owner, receipts) in &world.versions.last_receipts {
        zones.record(&world, *owner, receipts.iter().copied());
    }

    let latencies = world.versions.latencies.iter();
    let fetch = (Direction::Sent, MessageKind::Pull, Transport::Stream);
    Outcome {
        lost: trial.changes.saturating_sub(latencies.len()),
        milliseconds: latencies
            .map(|latency| latency.as_secs_f64() * 1000.0)
            .collect(),
        bytes: byte_rates.iter().sum::<f64>() / members,
        bytes_busiest: byte_rates.into_iter().fold(0.0, f64::max),
        datagrams,
        fetches: world.total(|stats| stats.messages.get(fetch)),
        syncs: world.total(|stats| stats.exchanges),
        false_deaths: world.versions.false_deaths.len(),
        zones,
    }
}

/// Changes the health of instances at random times throughout the trial's duration.
///
/// While any instance is failing, half of the changes are recoveries. The others toggle a random instance.
fn change_health(
    world: &mut World,
    nodes: &[ProcessId],
    trial: &Trial,
    rng: &mut Xoshiro256PlusPlus,
) {
    let start = world.now();
    let time = |_| start + trial.duration.mul_f64(rng.random());
    let mut times: Vec<_> = (0..trial.changes).map(time).collect();
    times.sort_unstable();

    // Instances are numbered across all members. This list of their numbers stays sorted.
    let mut failed = Vec::new();
    for at in times {
        world.run_for(at.since(world.now()));
        let is_recovery = !failed.is_empty() && rng.random::<bool>();
        let instance = if is_recovery {
            failed[rng.random_range(0..failed.len())]
        } else {
            rng.random_range(0..nodes.len() * trial.instances)
        };
        match failed.binary_search(&instance) {
            Ok(position) => _ = failed.remove(position),
            Err(position) => failed.insert(position, instance),
        }

        let owner = nodes[instance / trial.instances];
        let change = [health_change(world, owner, instance % trial.instances)];
        world
            .change_services(owner, &change)
            .expect("a health change is valid");
    }
    world.run_for((start + trial.duration).since(world.now()));
}
