//! Draws a script from a seed: the cluster, its network, the faults and the workloads.
//!
//! A script is drawn in two stages. The *outline* has the cluster and the *numbered faults*, which
//! `replay --faults` can select. The second stage adds commands, outages, sites and trials. Its draws
//! do not depend on the selection, so leaving out a fault changes nothing else.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rumord::protocol::Schedule;

use super::fault::{Fault, Slot};
use super::operations::draw_operations;
use super::script::{MemberSettings, Profile, Script, Statement, Step, Trial};
use super::{crash_loop, outages, random_faults, sites, storage, turnover, workloads};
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
/// The share of runs in which settings differ. It is also the share of members in such a run that
/// get other settings.
const DIFFERING_SHARE: f64 = 0.3;
/// The shares of runs that end with a reverted publisher, and with a clone beside its original.
const REVERTED_SHARE: f64 = 0.2;
const CLONED_SHARE: f64 = 0.3;
/// The share of runs with each of the trials `Forget` and `Deploy`.
const TRIAL_SHARE: f64 = 0.15;
/// The longest notice of a restart is two to this power in milliseconds, or 4 s.
const ANNOUNCED_LOG2_MS_MAX: u32 = 12;
/// The share of crashes and restarts that are announced.
const ANNOUNCED_SHARE: f64 = 0.5;
/// Rotating the run's seed by these numbers of bits gives the settings and the trials their own
/// random streams.
const SETTINGS_SEED_ROTATION: u32 = 8;
const TRIALS_SEED_ROTATION: u32 = 40;

impl Script {
    /// The run that follows from `seed`.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        complete(draw_outline(seed))
    }

    /// The run of `seed` with only these of its numbered faults. They count from 0, in time order.
    #[must_use]
    pub fn draw_keeping(seed: u64, faults: &BTreeSet<usize>) -> Self {
        let mut outline = draw_outline(seed);
        let mut is_kept = (0..).map(|number| faults.contains(&number));
        outline.steps.retain(|(_, step)| match step {
            Step::Fault(_) => is_kept.next() == Some(true),
            _ => true,
        });
        complete(outline)
    }
}

/// The numbered faults of `seed`, in the order of their numbers.
pub(crate) fn numbered_faults(seed: u64) -> Vec<Statement> {
    let steps = draw_outline(seed).steps.into_iter();
    let faults = steps.filter(|(_, step)| matches!(step, Step::Fault(_)));
    faults.map(|(at, step)| Statement::At(at, step)).collect()
}

/// The first stage. The crash loop and the turnover begin at the end of the script, and postpone it.
fn draw_outline(seed: u64) -> Script {
    let rng = &mut fork(seed, Consumer::Scenario);
    let mut script = draw_cluster(seed, rng);

    let begin = if rng.random_bool(EARLY_FAULTS_SHARE) {
        Duration::ZERO
    } else {
        WARM_UP
    };
    let last_fault = random_faults::add(&mut script, begin, rng);
    let quiet_time = Duration::from_millis(rng.random_range(100..20_000));
    script.ends = last_fault.max(Duration::from_millis(STARTS_WITHIN_MS)) + quiet_time;
    script.down = draw_down(script.nodes, rng);

    workloads::add(&mut script);
    crash_loop::append(&mut script);
    random_faults::add_recurring_stalls(&mut script);
    turnover::append(&mut script);
    script
}

/// The second stage.
fn complete(mut script: Script) -> Script {
    announce_restarts(&mut script);
    // Steps of the same time run in this order, whichever generator added them first.
    script.steps.sort_by_key(|(at, step)| match step {
        Step::Start(..) => (*at, 0),
        Step::Fault(_) => (*at, 1),
        Step::AnnounceRestart(_) => (*at, 2),
        _ => (*at, 3),
    });

    vary_settings(&mut script);
    for operation in draw_operations(script.seed, script.nodes, script.ends) {
        let step = Step::Operate(operation.slot, operation.kind, operation.seed);
        script.add(operation.at, step);
    }
    storage::add(&mut script);
    outages::append(&mut script);
    sites::append(&mut script);
    append_command_trials(&mut script);
    script
}

/// Draws the settings, the network and the starts of the nodes.
fn draw_cluster(seed: u64, rng: &mut Xoshiro256PlusPlus) -> Script {
    let nodes = rng.random_range(2..=NODES_MAX);
    let profile = match rng.random_range(0..4) {
        0 => Profile::Local,
        1 => Profile::Wan,
        _ => Profile::Lan,
    };
    let mut config = profile.config();
    if rng.random_bool(SHORT_RETENTION_SHARE) {
        config.dead_retention = SHORT_RETENTION;
    }
    if rng.random_bool(ROUND_ROBIN_SHARE) {
        config.schedule = Schedule::RoundRobin;
    }

    let mut script = Script {
        seed,
        profile,
        config,
        link: draw_link(profile, rng),
        detects_exits: seed.is_multiple_of(2),
        awaits_convergence: seed.is_multiple_of(2),
        revert_chance: REVERTED_SHARE,
        clone_chance: CLONED_SHARE,
        ..Script::new(nodes)
    };
    for slot in 0..nodes {
        let join = draw_join_list(slot, nodes, rng);
        let at = Duration::from_millis(rng.random_range(0..STARTS_WITHIN_MS));
        let drift_ppm = rng.random_range(-DRIFT_PPM_MAX..=DRIFT_PPM_MAX);
        script.add(at, Step::Start(slot, join, drift_ppm));
    }
    script
}

fn draw_link(profile: Profile, rng: &mut Xoshiro256PlusPlus) -> Link {
    let latency = if profile == Profile::Wan || rng.random_bool(UNEXPECTED_WAN_SHARE) {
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

/// Every node but the first joins through an earlier one, so that the join lists connect the whole
/// cluster. The first has no list, or one that begins with itself.
fn draw_join_list(slot: Slot, nodes: usize, rng: &mut Xoshiro256PlusPlus) -> Option<Vec<Slot>> {
    let first = match slot {
        0 => rng.random_bool(0.5).then_some(0)?,
        _ => rng.random_range(0..slot),
    };

    let mut join = vec![first];
    for _ in 0..rng.random_range(0..JOINS_MAX) {
        let other = rng.random_range(0..nodes);
        if !join.contains(&other) {
            join.push(other);
        }
    }
    Some(join)
}

/// Draws the nodes that are down in the end. At least two survive, and often all.
fn draw_down(nodes: usize, rng: &mut Xoshiro256PlusPlus) -> BTreeSet<Slot> {
    let all: Vec<Slot> = (0..nodes).collect();
    let count = if rng.random_bool(ALL_SURVIVE_SHARE) {
        nodes
    } else {
        rng.random_range(2..=nodes)
    };
    let survivors: Vec<Slot> = all.sample(rng, count).copied().collect();
    (0..nodes).filter(|it| !survivors.contains(it)).collect()
}

/// Gives some members other settings. Tolerances only grow, because a shorter one would justify
/// more deaths.
fn vary_settings(script: &mut Script) {
    let rng = &mut fork(
        script.seed.rotate_left(SETTINGS_SEED_ROTATION),
        Consumer::Scenario,
    );
    if !rng.random_bool(DIFFERING_SHARE) {
        return;
    }
    let usual = script.config.pause_tolerance;
    for slot in 0..script.nodes {
        if rng.random_bool(DIFFERING_SHARE) {
            let settings = MemberSettings {
                pause_tolerance: usual.mul_f64(rng.random_range(1.0..2.0)),
                dead_retention: Duration::from_secs(60 << rng.random_range(0..3)),
            };
            script.settings.insert(slot, settings);
        }
    }
}

/// Announces half of the crashes and restarts, some too late for the acks to arrive.
fn announce_restarts(script: &mut Script) {
    for (at, step) in script.steps.clone() {
        let Step::Fault(Fault::Crash(slot) | Fault::Restart(slot, _)) = step else {
            continue;
        };
        // The choice depends only on the fault's time, so leaving out other faults does not change it.
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(at.as_nanos() as u64);
        if rng.random_bool(ANNOUNCED_SHARE) {
            let lead = Duration::from_millis(1 << rng.random_range(0..=ANNOUNCED_LOG2_MS_MAX));
            script.add(at.saturating_sub(lead), Step::AnnounceRestart(slot));
        }
    }
}

/// Adds a trial of forgetting a running member, or of a deployment, to some scripts.
fn append_command_trials(script: &mut Script) {
    let rng = &mut fork(
        script.seed.rotate_left(TRIALS_SEED_ROTATION),
        Consumer::Scenario,
    );
    let mut survivors = Vec::from_iter(script.survivors());
    survivors.shuffle(rng);
    let [one, other, ..] = survivors[..] else {
        return;
    };

    for trial in [Trial::Forget(one, other), Trial::Deploy(one)] {
        if rng.random_bool(TRIAL_SHARE) {
            script.trials.push(trial);
        }
    }
}
