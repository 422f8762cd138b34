//! Draws a plan from a seed: the cluster, its network, the faults and the workloads.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom;
use rumord::protocol::{Config, Schedule};

use super::definition::{Plan, StartPlan};
use super::events::draw_event_batches;
use super::fault::Slot;
use super::key_changes::draw_key_changes;
use super::metadata::draw_metadata_changes;
use super::random_faults::{draw_faults, draw_recurring_stalls};
use super::reports::draw_reports;
use super::{crash_loop, turnover};
use crate::net::link::{Bursts, Latency, Link, Loss};
use crate::rng::{Consumer, fork};

/// Maximum nodes per run.
const NODES_MAX: usize = 24;
/// Maximum join addresses per node.
const JOINS_MAX: usize = 4;
/// All nodes start within this time.
const STARTS_WITHIN_MS: u64 = 4000;
/// A retention short enough for tombstones to expire and state resets to occur within a run.
const SHORT_RETENTION: Duration = Duration::from_secs(60);
/// Maximum clock drift in parts per million.
const DRIFT_PPM_MAX: i32 = 200;
/// The share of runs with [`SHORT_RETENTION`].
const SHORT_RETENTION_SHARE: f64 = 0.3;
/// The share of runs that probe in round-robin order.
const ROUND_ROBIN_SHARE: f64 = 0.3;
/// The share of runs whose faults begin while the cluster forms. The others wait for [`WARM_UP`].
const EARLY_FAULTS_SHARE: f64 = 0.3;
const WARM_UP: Duration = Duration::from_secs(30);
/// The share of runs that have WAN latency although their profile is not meant for it.
const UNEXPECTED_WAN_SHARE: f64 = 0.1;
/// The share of runs in which every node is made to run in the end.
const ALL_SURVIVE_SHARE: f64 = 0.3;

impl Plan {
    /// The plan that follows from `seed`.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut plan = Self::draw_without_turnover(seed);

        let tolerance = plan.config.pause_tolerance;
        let pauses = draw_recurring_stalls(seed, plan.starts.len(), tolerance, plan.ends);
        plan.faults.extend(pauses);
        plan.faults.sort_by_key(|planned| planned.at);

        turnover::append(&mut plan);
        plan
    }

    /// The plan of `seed` without recurring stalls, a final departure or a late join.
    #[must_use]
    pub fn draw_without_turnover(seed: u64) -> Self {
        let mut plan = Self::draw_base(seed);
        if let Some(crash_loop) = crash_loop::draw(seed, plan.starts.len(), plan.ends) {
            plan.faults.extend(crash_loop.faults);
            plan.sendings.extend(crash_loop.sendings);
            plan.ends = crash_loop.ends;
            plan.config.event_retention =
                crash_loop.retention.unwrap_or(plan.config.event_retention);
        }
        plan
    }

    /// Like [`draw_without_turnover`](Self::draw_without_turnover), but also without a crash loop.
    #[must_use]
    pub fn draw_base(seed: u64) -> Self {
        let mut rng = fork(seed, Consumer::Scenario);
        let nodes = rng.random_range(2..=NODES_MAX);
        let (profile, mut config) = draw_config(&mut rng);
        if rng.random_bool(SHORT_RETENTION_SHARE) {
            config.dead_retention = SHORT_RETENTION;
        }
        if rng.random_bool(ROUND_ROBIN_SHARE) {
            config.schedule = Schedule::RoundRobin;
        }

        let link = draw_link(profile, &mut rng);
        let starts = (0..nodes).map(|slot| draw_start(slot, nodes, &mut rng));
        let starts: Vec<_> = starts.collect();

        let begin = if rng.random_bool(EARLY_FAULTS_SHARE) {
            Duration::ZERO
        } else {
            WARM_UP
        };
        let faults = draw_faults(nodes, begin, config.pause_tolerance, &mut rng);
        let last_fault = faults.last().map_or(begin, |planned| planned.at);
        let quiet_time = Duration::from_millis(rng.random_range(100..20_000));
        let ends = last_fault.max(Duration::from_millis(STARTS_WITHIN_MS)) + quiet_time;

        Plan {
            seed,
            profile,
            config,
            link,
            starts,
            faults,
            sayings: draw_metadata_changes(seed, nodes, ends),
            sendings: draw_event_batches(seed, nodes, ends),
            rekeyings: draw_key_changes(seed, nodes, ends),
            reportings: draw_reports(seed, nodes, ends),
            ends,
            core: draw_survivors(nodes, &mut rng),
        }
    }
}

fn draw_config(rng: &mut Xoshiro256PlusPlus) -> (&'static str, Config) {
    match rng.random_range(0..4) {
        0 => ("local", Config::local()),
        1 => ("wan", Config::wan()),
        _ => ("lan", Config::lan()),
    }
}

fn draw_link(profile: &str, rng: &mut Xoshiro256PlusPlus) -> Link {
    let latency = if profile == "wan" || rng.random_bool(UNEXPECTED_WAN_SHARE) {
        Latency::WAN
    } else {
        Latency::LAN
    };
    let loss = match rng.random_range(0..8) {
        0 | 1 => Loss::Independent(rng.random_range(0.01..0.1)),
        2 => Loss::Independent(rng.random_range(0.1..0.25)),
        3 => Loss::Bursty(Bursts {
            share: rng.random_range(0.02..0.1),
            bad_mean: Duration::from_millis(rng.random_range(50..1000)),
        }),
        _ => Loss::Independent(0.0),
    };

    // With this `chance`, a link affects up to `share_max` of its packets. Otherwise it affects none.
    let mut sometimes = |chance: f64, share_max: f64| {
        let share = rng.random_range(0.0..share_max);
        if rng.random_bool(chance) { share } else { 0.0 }
    };
    Link {
        latency,
        loss,
        duplicated: sometimes(0.3, 0.2),
        reordered: sometimes(0.3, 0.3),
        corrupted: sometimes(0.08, 0.02),
        reordered_by: Duration::from_millis(rng.random_range(1..300)),
        ..Link::LAN
    }
}

/// Draws how a node starts. Every node but the first joins through an earlier one, so that the join
/// lists connect the whole cluster. The first has an empty list, or one that begins with itself.
fn draw_start(slot: Slot, nodes: usize, rng: &mut Xoshiro256PlusPlus) -> StartPlan {
    let mut join = Vec::new();
    if slot > 0 {
        join.push(rng.random_range(0..slot));
    } else if rng.random_bool(0.5) {
        join.push(0);
    }
    if !join.is_empty() {
        for _ in 0..rng.random_range(0..JOINS_MAX) {
            let other = rng.random_range(0..nodes);
            if !join.contains(&other) {
                join.push(other);
            }
        }
    }

    StartPlan {
        at: Duration::from_millis(rng.random_range(0..STARTS_WITHIN_MS)),
        join,
        drift_ppm: rng.random_range(-DRIFT_PPM_MAX..=DRIFT_PPM_MAX),
    }
}

/// Draws the nodes that must agree in the end: at least two, and often all.
fn draw_survivors(nodes: usize, rng: &mut Xoshiro256PlusPlus) -> BTreeSet<Slot> {
    let all: Vec<Slot> = (0..nodes).collect();
    let size = if rng.random_bool(ALL_SURVIVE_SHARE) {
        nodes
    } else {
        rng.random_range(2..=nodes)
    };
    all.sample(rng, size).copied().collect()
}
