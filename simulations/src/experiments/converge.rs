//! Measures how long a change takes to reach every member of a cluster.
//!
//! The simulated world follows each change with a *watch*, which keeps a *receipt* per member: when
//! the change arrived there, and after how many hops.

mod model;

use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rumord::protocol::{Config, MetadataChange, Schedule, Spreading};
use serde::{Deserialize, Serialize};

use self::model::{Prediction, predict};
use crate::engine::process::ProcessId;
use crate::engine::world::{WatchId, World};
use crate::environment::Environment;
use crate::environment::spec::Fanout;
use crate::experiments::catalog;
use crate::experiments::settled::Settled;
use crate::experiments::traffic::Traffic;
use crate::experiments::zones::ZoneResults;

/// The pause between changes, which lets the push rounds of the earlier one finish.
const GAP: Duration = Duration::from_millis(500);
/// The shortest time after which an incomplete change counts as lost.
pub const KNOWN_LATEST: Duration = Duration::from_secs(60);
/// The same timeout in probe periods. The longer of the two applies.
const TIMEOUT_PERIODS: u32 = 60;
/// The initial polling interval, which grows to [`POLL_MAX`]. It does not affect precision.
const POLL_MIN: Duration = Duration::from_millis(10);
/// See [`POLL_MIN`].
const POLL_MAX: Duration = Duration::from_millis(640);

/// Above this size, the first push round has a larger fanout.
pub(crate) const NARROW_MAX: usize = 2000;
/// Informed members are counted up to this round.
const ROUNDS_MAX: usize = 40;

/// The dissemination mechanism.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Spreader {
    /// rumord with its default settings.
    Product,
    /// Piggybacking only, with SWIM's probe order and all updates on every message.
    Infection,
}

impl Spreader {
    /// The length of one gossip round: the time in which a member passes a change on.
    pub(crate) fn round(self, environment: &Environment) -> Duration {
        match self {
            Spreader::Product => environment.config.push_delay + environment.typical_latency(),
            Spreader::Infection => environment.config.probe_period,
        }
    }

    fn config(self, base: Config) -> Config {
        match self {
            Spreader::Product => base,
            Spreader::Infection => Config {
                schedule: Schedule::RoundRobin,
                spreading: Spreading::Infection,
                ..base
            },
        }
    }
}

/// The kind of change that is measured.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    /// A member refutes a suspicion. Every member pushes that to several peers.
    Refutation,
    /// A member changes one of its tags.
    Tag,
    /// A service instance fails or recovers. Each member gets one copy along a tree.
    Health,
}

impl Change {
    /// The default kind. Refutations ignore zone boundaries, so a cluster with zones changes a tag.
    pub(crate) fn default_in(environment: &Environment) -> Self {
        match environment.spec.zones.len() {
            0 | 1 => Change::Refutation,
            _ => Change::Tag,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Change::Refutation => "refutation",
            Change::Tag => "tag change",
            Change::Health => "health change",
        }
    }
}

/// The parameters of one run.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Trial {
    /// The cluster size.
    pub nodes: usize,
    /// The share of datagrams that are lost, from 0 to 1.
    pub loss: f64,
    /// The number of changes.
    pub changes: usize,
    /// The number of concurrent changes, limited to half the cluster size.
    pub together: usize,
    /// The dissemination mechanism.
    pub spreader: Spreader,
    /// The number of peers in the first push round; adaptive if absent.
    pub fanout: Fanout,
    /// The seed of this run.
    pub seed: u64,
}

impl Trial {
    /// The largest number of changes that spread at the same time.
    pub(crate) fn concurrency(&self) -> usize {
        self.changes.min(self.together).min(self.nodes / 2).max(1)
    }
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

/// The result of one run, with the paths that the changes took.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Dissemination {
    /// The latencies.
    #[serde(flatten)]
    pub times: Times,
    /// The longest forwarding chain of each change that reached all members.
    #[serde(default)]
    pub hops: Vec<u32>,
    /// The members first informed in each round, summed over the changes. Round 0 has the origins.
    #[serde(default)]
    pub informed: Vec<u64>,
    /// Total bytes sent during the changes, including probes and headers.
    pub bytes: Option<u64>,
    /// The prediction, if the model covers the run.
    pub(crate) predicted: Option<Prediction>,
    #[serde(default)]
    pub(crate) zones: ZoneResults,
}

/// The time after which a change counts as lost.
pub(crate) fn timeout(environment: &Environment) -> Duration {
    KNOWN_LATEST.max(TIMEOUT_PERIODS * environment.config.probe_period)
}

/// Runs one trial. Members start with full tables, and each change is a random member's refutation.
#[must_use]
pub fn converge(trial: &Trial) -> Times {
    converge_in(&Environment::default(), trial, Change::Refutation).times
}

pub(crate) fn converge_in(
    environment: &Environment,
    trial: &Trial,
    change: Change,
) -> Dissemination {
    let environment = &environment.with_fanout(trial.fanout);
    let config = trial.spreader.config(environment.config.clone());
    let gap = GAP.max(3 * config.push_gap);
    let prepare = |world: &mut World, rng: &mut Xoshiro256PlusPlus| {
        if change == Change::Health {
            let instances_per_member = 1;
            catalog::preload(world, trial.nodes, instances_per_member, rng);
        }
    };
    let Settled {
        mut world,
        nodes,
        mut rng,
    } = Settled::prepared(
        environment,
        config,
        trial.nodes,
        trial.loss,
        trial.seed,
        prepare,
    );

    let before = Traffic::of(&world);
    let mut result = Dissemination {
        informed: vec![0; ROUNDS_MAX + 1],
        predicted: predict(environment, trial, change),
        ..Dissemination::default()
    };

    // Start the changes in batches, and let each batch spread before the next.
    let mut remaining = trial.changes;
    loop {
        let count = remaining.clamp(1, trial.concurrency());
        let watches = start_changes(change, &mut world, &nodes, count, &mut rng);
        wait_for(&mut world, &watches, timeout(environment));
        for watch in watches {
            result.record(&mut world, watch, trial.spreader.round(environment));
        }

        remaining = remaining.saturating_sub(count);
        if remaining == 0 {
            break;
        }
        // Up to a second more varies the phase of the next batch within the probe schedule.
        world.run_for(gap + Duration::from_micros(rng.random_range(0..1_000_000)));
    }
    if trial.spreader == Spreader::Product {
        // The retransmissions of the last changes are part of their cost.
        world.run_for(gap);
    }

    let sent = Traffic::of(&world).since(before);
    result.times.datagrams = sent.datagrams;
    result.bytes = Some(sent.bytes);
    result.zones.traffic = world.network.topology.traffic;
    result
}

/// Starts `count` changes, each at a different member.
fn start_changes(
    change: Change,
    world: &mut World,
    nodes: &[ProcessId],
    count: usize,
    rng: &mut Xoshiro256PlusPlus,
) -> Vec<WatchId> {
    let subjects = rand::seq::index::sample(rng, nodes.len(), count);
    let watches = subjects.iter().filter_map(|subject| {
        let accuser = (subject + rng.random_range(1..nodes.len())) % nodes.len();
        let subject = nodes[subject];
        let watch = match change {
            Change::Refutation => world.accuse(nodes[accuser], subject)?,
            Change::Tag => {
                let value = (catalog::own_metadata(world, subject).version + 1).to_string();
                let watch = world.watch_next_metadata(subject)?;
                world.describe(subject, &MetadataChange::Tag("v".into(), Some(value)));
                watch
            }
            Change::Health => {
                let only_instance = 0;
                let changes = [catalog::health_change(world, subject, only_instance)];
                let watch = world.watch_next_metadata(subject)?;
                world
                    .change_services(subject, &changes)
                    .expect("a health change is valid");
                watch
            }
        };
        world.record_receipts(watch);
        Some(watch)
    });
    watches.collect()
}

/// Runs until all changes have spread, or for `timeout`.
fn wait_for(world: &mut World, watches: &[WatchId], timeout: Duration) {
    let end = world.now() + timeout;
    let is_pending = |world: &World| watches.iter().any(|&id| world.known_after(id).is_none());
    let mut interval = POLL_MIN;
    while is_pending(world) && world.now() < end {
        world.run_for(interval);
        interval = (2 * interval).min(POLL_MAX);
    }
}

/// Counts each of `times` in the round in which it falls.
fn count_informed(counts: &mut [u64], times: impl IntoIterator<Item = Duration>, round: Duration) {
    for time in times {
        let round = time.as_nanos().div_ceil(round.as_nanos().max(1));
        if let Some(count) = counts.get_mut(round as usize) {
            *count += 1;
        }
    }
}

impl Dissemination {
    /// Adds the outcome of one change.
    fn record(&mut self, world: &mut World, watch: WatchId, round: Duration) {
        let receipts = world.take_receipts(watch);
        count_informed(
            &mut self.informed,
            receipts.iter().map(|(_, receipt)| receipt.after),
            round,
        );

        let Some(latency) = world.known_after(watch) else {
            self.times.lost += 1;
            return;
        };
        self.times.milliseconds.push(latency.as_secs_f64() * 1000.0);
        let longest_chain = receipts.iter().map(|(_, receipt)| receipt.hops).max();
        self.hops.extend(longest_chain);

        // The origin is the first member to have the change.
        if let Some(&(origin, _)) = receipts.iter().min_by_key(|(_, receipt)| receipt.after) {
            let delays = receipts.iter().map(|(id, receipt)| (*id, receipt.after));
            self.zones.record(world, origin, delays);
        }
    }
}
