//! Dissemination latency by cluster size.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rumord::protocol::{Config, Schedule, Spreading};
use serde::{Deserialize, Serialize};

use crate::engine::process::ProcessId;
use crate::engine::world::{WatchId, World};
use crate::experiments::settled::Settled;

/// Time between the end of a change and the next one: all its rounds are over.
const GAP: Duration = Duration::from_millis(500);
/// A change that is not known after this has been lost.
pub const KNOWN_LATEST: Duration = Duration::from_secs(60);
/// The initial polling interval, which grows to [`POLL_MAX`]. It does not affect precision.
const POLL_MIN: Duration = Duration::from_millis(10);
/// See [`POLL_MIN`].
const POLL_MAX: Duration = Duration::from_millis(640);

/// The dissemination mechanism.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Spreader {
    /// rumord with its default settings.
    Product,
    /// Piggybacking only, with SWIM's probe order and all updates on every message.
    Infection,
}

impl Spreader {
    fn config(self) -> Config {
        match self {
            Spreader::Product => Config::lan(),
            Spreader::Infection => Config {
                schedule: Schedule::RoundRobin,
                spreading: Spreading::Infection,
                ..Config::lan()
            },
        }
    }
}

/// The parameters of one run.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Trial {
    /// The cluster size.
    pub nodes: usize,
    /// Share of datagrams that is lost, 0 to 1.
    pub loss: f64,
    /// The number of changes.
    pub changes: usize,
    /// The number of concurrent changes, limited to half the cluster size.
    pub together: usize,
    /// The dissemination mechanism.
    pub spreader: Spreader,
    /// The seed of this run.
    pub seed: u64,
}

/// The result of one run.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Times {
    /// Milliseconds until each change reached all members.
    pub milliseconds: Vec<f64>,
    /// Changes that did not reach all members in time.
    pub lost: usize,
    /// Total datagrams sent during the changes, including probes.
    pub datagrams: u64,
}

/// Runs one trial. Members start with full tables, and each change is a random member's refutation.
#[must_use]
pub fn converge(trial: &Trial) -> Times {
    let config = trial.spreader.config();
    let Settled {
        mut world,
        nodes,
        mut rng,
    } = Settled::new(config, trial.nodes, trial.loss, trial.seed);
    let before = world.tally().sent;
    let mut times = Times::default();
    let mut left = trial.changes;
    loop {
        let count = left.min(trial.together).min(nodes.len() / 2).max(1);
        let watches = change(&mut world, &nodes, count, &mut rng);
        times.take(&mut world, &watches);
        left = left.saturating_sub(count);
        if left == 0 {
            break;
        }
        world.run_for(GAP + Duration::from_micros(rng.random_range(0..1_000_000)));
    }
    times.datagrams = world.tally().sent - before;
    times
}

/// Starts `count` changes, each at a member of its own.
fn change(
    world: &mut World,
    nodes: &[ProcessId],
    count: usize,
    rng: &mut Xoshiro256PlusPlus,
) -> Vec<WatchId> {
    let subjects = rand::seq::index::sample(rng, nodes.len(), count);
    let watched = subjects.iter().filter_map(|subject| {
        let accuser = (subject + rng.random_range(1..nodes.len())) % nodes.len();
        world.accuse(nodes[accuser], nodes[subject])
    });
    watched.collect()
}

impl Times {
    /// Waits for all changes to spread and records their latencies.
    fn take(&mut self, world: &mut World, watches: &[WatchId]) {
        let end = world.now() + KNOWN_LATEST;
        let missing = |world: &World| watches.iter().any(|&id| world.known_after(id).is_none());
        let mut look = POLL_MIN;
        while missing(world) && world.now() < end {
            world.run_for(look);
            look = (2 * look).min(POLL_MAX);
        }
        for &watch in watches {
            match world.known_after(watch) {
                Some(length) => self.milliseconds.push(length.as_secs_f64() * 1000.0),
                None => self.lost += 1,
            }
        }
    }
}
