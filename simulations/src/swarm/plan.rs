//! A plan: everything about one run of a swarm, drawn from its seed before it begins.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom;
use rumord::protocol::{Config, Schedule};

use super::events::{Sending, draw_event_batches};
use super::fault::{Planned, Slot, name};
use super::generate::draw_faults;
use super::key_changes::{Rekeying, draw_rekeyings};
use super::metadata::{Saying, draw_metadata_changes};
use super::operations::{Operation, draw_operations};
use super::reports::{Reporting, draw_reports};
use super::script::Statement;
use super::{crash_loop, stalls, storage, turnover};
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

/// A node's start options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartPlan {
    /// The time since the start of the run.
    pub at: Duration,
    /// The nodes it joins through.
    pub join: Vec<Slot>,
    /// Clock drift in parts per million.
    pub drift_ppm: i32,
}

/// The cluster and fault schedule of one run.
#[derive(Clone, PartialEq, Debug)]
pub struct Plan {
    /// The random seed.
    pub seed: u64,
    /// The name of the configuration profile.
    pub profile: &'static str,
    /// The protocol's parameters.
    pub config: Config,
    /// Every link while faults happen.
    pub link: Link,
    /// The nodes.
    pub starts: Vec<StartPlan>,
    /// The faults, in time order.
    pub faults: Vec<Planned>,
    /// The metadata changes, in time order.
    pub sayings: Vec<Saying>,
    /// The user events, in time order.
    pub sendings: Vec<Sending>,
    /// The key changes, in time order.
    pub rekeyings: Vec<Rekeying>,
    /// The application reports, in time order.
    pub reportings: Vec<Reporting>,
    /// The time at which all faults end.
    pub ends: Duration,
    /// The nodes that must agree in the end; the others are down then.
    pub core: BTreeSet<Slot>,
}

impl Plan {
    /// The plan that follows from `seed`.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut plan = Self::draw_without_turnover(seed);

        let tolerance = plan.config.pause_tolerance;
        let pauses = stalls::draw(seed, plan.starts.len(), tolerance, plan.ends);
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

    /// The plan of `seed` without those, and without a crash loop.
    #[must_use]
    pub fn draw_base(seed: u64) -> Self {
        let mut rng = fork(seed, Consumer::Scenario);
        let nodes = rng.random_range(2..=NODES_MAX);
        let (profile, mut config) = draw_config(&mut rng);
        if rng.random_bool(0.3) {
            config.dead_retention = SHORT_RETENTION;
        }
        if rng.random_bool(0.3) {
            config.schedule = Schedule::RoundRobin;
        }
        let link = draw_link(profile, &mut rng);
        let starts = (0..nodes).map(|slot| draw_start(slot, nodes, &mut rng));
        let starts: Vec<_> = starts.collect();
        let begin = if rng.random_bool(0.3) { 0 } else { 30 };
        let begin = Duration::from_secs(begin);
        let faults = draw_faults(nodes, begin, config.pause_tolerance, &mut rng);
        let last = faults.last().map_or(begin, |planned| planned.at);
        let rest = Duration::from_millis(rng.random_range(100..20_000));
        let ends = last.max(Duration::from_millis(STARTS_WITHIN_MS)) + rest;
        Plan {
            seed,
            profile,
            config,
            link,
            starts,
            faults,
            sayings: draw_metadata_changes(seed, nodes, ends),
            sendings: draw_event_batches(seed, nodes, ends),
            rekeyings: draw_rekeyings(seed, nodes, ends),
            reportings: draw_reports(seed, nodes, ends),
            ends,
            core: draw_core(nodes, &mut rng),
        }
    }

    /// The commands of the run, in time order. They are not a field because `Plan` is exhaustive.
    pub(super) fn operations(&self) -> Vec<Operation> {
        draw_operations(self.seed, self.starts.len(), self.ends)
    }

    /// The load on the stores, likewise.
    pub(super) fn storage(&self) -> Vec<Statement> {
        storage::draw(self.seed, self.starts.len(), self.link, self.ends)
    }

    /// A copy with only the faults at these indices.
    #[must_use]
    pub fn keeping(&self, kept: &BTreeSet<usize>) -> Self {
        let faults = self.faults.iter().enumerate();
        let faults = faults.filter(|(number, _)| kept.contains(number));
        Plan {
            faults: faults.map(|(_, planned)| planned.clone()).collect(),
            ..self.clone()
        }
    }

    /// Whether the link corrupts packets, in which case convergence is not required.
    #[must_use]
    pub fn is_damaging(&self) -> bool {
        self.link.corrupted > 0.0
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let schedule = self.config.schedule.as_str();
        writeln!(
            f,
            "seed {}: {} nodes, profile {}, schedule {schedule}, dead retention {:?}, {}",
            self.seed,
            self.starts.len(),
            self.profile,
            self.config.dead_retention,
            LinkText(&self.link)
        )?;
        for (slot, start) in self.starts.iter().enumerate() {
            let join: Vec<_> = start.join.iter().map(|&slot| name(slot)).collect();
            let (name, at, drift) = (name(slot), start.at, start.drift_ppm);
            writeln!(
                f,
                "  {name} starts at {at:?}, joins [{}], drifts {drift} ppm",
                join.join(" ")
            )?;
        }
        for (number, planned) in self.faults.iter().enumerate() {
            writeln!(f, "  #{number} at {:?}: {}", planned.at, planned.fault)?;
        }
        for saying in &self.sayings {
            writeln!(f, "  at {:?}: {saying}", saying.at)?;
        }
        for sending in &self.sendings {
            writeln!(f, "  at {:?}: {sending}", sending.at)?;
        }
        for rekeying in &self.rekeyings {
            writeln!(f, "  at {:?}: {rekeying}", rekeying.at)?;
        }
        for reporting in &self.reportings {
            writeln!(f, "  at {:?}: {reporting}", reporting.at)?;
        }
        for operation in self.operations() {
            writeln!(f, "  at {:?}: {operation}", operation.at)?;
        }
        let mut ends = self.ends;
        for statement in self.storage() {
            match statement {
                Statement::Heal(at) => ends = at,
                other => writeln!(f, "  {other}")?,
            }
        }
        let core: Vec<_> = self.core.iter().map(|&slot| name(slot)).collect();
        write!(f, "  heals at {ends:?} around {}", core.join(" "))
    }
}

struct LinkText<'a>(&'a Link);

impl fmt::Display for LinkText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let link = self.0;
        let percent = |share: f64| (share * 1000.0).round() / 10.0;
        write!(f, "latency {:?}, ", link.latency.median)?;
        match link.loss {
            Loss::Independent(share) => write!(f, "loss {} %", percent(share))?,
            Loss::Bursty(bursts) => write!(
                f,
                "loss {} % in bursts of {:?}",
                percent(bursts.share),
                bursts.bad_mean
            )?,
        }
        write!(
            f,
            ", duplicated {} %, reordered {} % by {:?}, corrupted {} %",
            percent(link.duplicated),
            percent(link.reordered),
            link.reordered_by,
            percent(link.corrupted)
        )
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
    let latency = if profile == "wan" || rng.random_bool(0.1) {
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
    let mut sometimes = |chance: f64, most: f64| {
        let share = rng.random_range(0.0..most);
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

/// Every node but the first is given a node before it, so that all lists together make one
/// cluster; the first is given nobody, or itself and whoever comes.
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

/// Two at least; often all.
fn draw_core(nodes: usize, rng: &mut Xoshiro256PlusPlus) -> BTreeSet<Slot> {
    let all: Vec<Slot> = (0..nodes).collect();
    let size = if rng.random_bool(0.3) {
        nodes
    } else {
        rng.random_range(2..=nodes)
    };
    all.sample(rng, size).copied().collect()
}
