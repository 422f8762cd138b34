//! Plays the timed faults and checks of a scenario file for one cluster size and loss rate, and
//! records the results.
//!
//! A *condition* is a check that waits for a state of the member tables. The *final agreement* is a
//! condition that is added to the file's own: all tables must be equal in the end.
//!
//! The figures `false deaths` and `unexplained deaths` count members. `alive set changes per observer`
//! counts how often a member became alive or stopped being alive in one table, so a suspicion and its
//! refutation are two changes.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use rumord::internals::protocol::SuspicionOutcome;
use rumord::internals::wire::SealingMode;
use rumord_scenario::{Check, Expected, Kind, Timeline};

use super::cluster::{CHECKED_MAX, Cluster, EventTotals, LEAVE_TIME};
use super::conditions::Condition;
use super::member_status;
use super::verdicts::{DeathCause, Verdicts};
use crate::engine::world::{Checking, OnViolation, Options, World};
use crate::environment::Environment;
use crate::experiments::traffic::Traffic;
use crate::scenarios::stage::Stage;

/// The interval at which member events are moved to the compact verdict log.
const COLLECT_INTERVAL: Duration = Duration::from_secs(1);

/// How long each condition took to hold, or why it did not, by the index of its check.
type Waits = BTreeMap<usize, Result<Duration, String>>;

/// An action on the timeline, with the index of its fault or check.
#[derive(Clone, Copy)]
enum Step {
    Begin(usize),
    FinishLeave(usize),
    End(usize),
    Publish,
    Check(usize),
    /// Keeps the run going until this time.
    Wait,
}

/// Records the figures on `stage` and returns the failed expectations. `labels` has one entry for
/// each of the file's checks.
pub fn play(
    stage: &mut Stage,
    environment: &Environment,
    timeline: &Timeline,
    labels: &[String],
    loss: f64,
) -> Vec<String> {
    stage.replace_world(new_world(environment, timeline, loss, stage.seed()));
    let world = &mut stage.world;
    let mut cluster = match Cluster::start(world, timeline) {
        Ok(cluster) => cluster,
        Err(failure) => return vec![failure],
    };

    let start = world.now();
    let traffic_before = Traffic::of(world);
    let suspicions_before = suspicions_raised(world);

    // Tables cannot agree if a fault divides the cluster for good.
    let final_agreement = (!timeline.stays_divided()).then(|| Check::final_agreement(timeline));
    let checks: Vec<&Check> = timeline.checks.iter().chain(&final_agreement).collect();
    let mut verdicts = Verdicts::new(timeline);
    let waits = run_steps(world, &mut cluster, &checks, &mut verdicts);
    let EventTotals {
        published,
        undelivered,
    } = cluster.await_delivery(world);
    verdicts.collect(world, start);

    let traffic = Traffic::of(world).since(traffic_before);
    let raised = suspicions_raised(world) - suspicions_before;
    let member_seconds = world.now().since(start).as_secs_f64() * timeline.nodes() as f64;
    let mut failures = Vec::from_iter(world.violations().first().map(ToString::to_string));

    stage.record("members", timeline.nodes());
    failures.extend(record_checks(stage, &checks, labels, &verdicts, &waits));
    failures.extend(record_deaths(stage, environment, &verdicts));
    stage.record(
        "alive set changes per observer",
        verdicts.describe_alive_changes(),
    );

    stage.record("suspicions raised", raised);
    if let Some(limit) = timeline.bounds.suspicions.filter(|&limit| raised > limit) {
        failures.push(format!("{raised} suspicions exceed the bound of {limit}"));
    }

    if published > 0 {
        stage.record(
            "events",
            format!("{published} published, {undelivered} undelivered"),
        );
    }
    if undelivered > 0 && final_agreement.is_some() {
        failures.push(format!("{undelivered} events did not reach all members"));
    }

    if member_seconds > 0.0 {
        record_traffic(stage, timeline, traffic, member_seconds);
    }
    failures
}

fn record_traffic(stage: &mut Stage, timeline: &Timeline, traffic: Traffic, member_seconds: f64) {
    let (bytes, mode) = match timeline.is_encrypted() {
        // The bytes already include the overhead if the cipher really ran.
        true if uses_cipher(timeline) => (traffic.bytes, "encrypted"),
        true => (traffic.encrypted_bytes(), "encrypted"),
        false => (traffic.bytes, "unencrypted"),
    };
    stage.record(
        "bytes per member and second",
        format!("{:.0}, {mode}", bytes as f64 / member_seconds),
    );
}

/// Records the result of each check, and describes those that failed.
fn record_checks(
    stage: &mut Stage,
    checks: &[&Check],
    labels: &[String],
    verdicts: &Verdicts,
    waits: &Waits,
) -> Vec<String> {
    let mut failures = Vec::new();
    let seconds = |time: Duration| format!("{:.3} s", time.as_secs_f64());
    for (index, check) in checks.iter().enumerate() {
        let result = match check.expected {
            Expected::Reported { status } => verdicts
                .first_reports(check, member_status(status))
                .map(seconds),
            Expected::Deaths { at_most } => verdicts
                .count_deaths(check, at_most)
                .map(|count| count.to_string()),
            _ => waits[&index].clone().map(seconds),
        };

        // The final agreement is not in the file, so `labels` has no entry for it.
        let label = labels.get(index).unwrap_or(&check.label);
        stage.record_as(&check.label, label, result.as_deref().unwrap_or("failed"));
        failures.extend(
            result
                .err()
                .map(|reason| format!("{}{label}: {reason}", check.location)),
        );
    }
    failures
}

/// Records the deaths, and describes the first that no fault explains.
fn record_deaths(
    stage: &mut Stage,
    environment: &Environment,
    verdicts: &Verdicts,
) -> Option<String> {
    let unexplained = verdicts.unexplained_deaths(&environment.config);
    stage.record("members declared dead", verdicts.summary());

    let false_deaths = verdicts.count_running_members_dead_by(DeathCause::FalseVerdict);
    let evictions = verdicts.count_running_members_dead_by(DeathCause::Eviction);
    if evictions > 0 {
        stage.record("members evicted for packet loss", evictions);
    }
    stage.record_as(
        "members falsely declared dead",
        "false deaths",
        false_deaths,
    );
    // The manual documents this key for the unexplained deaths in exported files.
    stage.record_as("false deaths", "unexplained deaths", unexplained.len());
    unexplained
        .first()
        .map(|death| format!("unexplained death: {death}"))
}

/// Encryption is slow, so it runs only where it must reject corrupt packets. Otherwise its overhead
/// is just added to the traffic.
fn uses_cipher(timeline: &Timeline) -> bool {
    timeline.is_encrypted()
        && timeline
            .faults
            .iter()
            .any(|fault| matches!(fault.kind, Kind::Flip { .. }))
}

fn new_world(environment: &Environment, timeline: &Timeline, loss: f64, seed: u64) -> World {
    let options = Options {
        checking: if timeline.nodes() <= CHECKED_MAX {
            Checking::Everything
        } else {
            Checking::Nothing
        },
        sealing: if uses_cipher(timeline) {
            SealingMode::Require
        } else {
            SealingMode::Accept
        },
        on_violation: OnViolation::Keep,
        ..environment.options(loss, seed)
    };
    environment.world(timeline.nodes(), options)
}

fn suspicions_raised(world: &World) -> u64 {
    world.total(|stats| stats.suspicions.get(SuspicionOutcome::Raised))
}

/// All steps in time order. At the same instant, earlier faults come first and checks last.
fn schedule(timeline: &Timeline, checks: &[&Check]) -> VecDeque<(Duration, Step)> {
    let mut steps = Vec::new();
    for (index, fault) in timeline.faults.iter().enumerate() {
        steps.push((fault.at, Step::Begin(index)));
        if matches!(fault.kind, Kind::Leave {}) {
            let exit = fault
                .until
                .unwrap_or(Duration::MAX)
                .min(fault.at + LEAVE_TIME);
            steps.push((exit, Step::FinishLeave(index)));
        }
        steps.push(match fault.until {
            Some(until) => (until, Step::End(index)),
            // Give a permanent fault the time to show its effects.
            None => (fault.at + timeline.agreement_within, Step::Wait),
        });
    }

    let events = (timeline.end.as_secs_f64() * timeline.events_per_second) as u32;
    steps.extend((0..events).map(|event| (timeline.end * event / events, Step::Publish)));

    for (index, check) in checks.iter().enumerate() {
        steps.push(match check.expected {
            Expected::Agreement {} | Expected::Status { .. } => (check.at, Step::Check(index)),
            _ => (check.deadline.unwrap_or(check.at), Step::Wait),
        });
    }

    steps.push((timeline.end, Step::Wait));
    steps.sort_by_key(|&(at, _)| at);
    steps.into()
}

/// The advice for a final agreement that has failed while a member is still evicted.
fn describe_eviction(world: &World) -> Option<String> {
    let evicted = world
        .up()
        .find(|process| process.node.state().quarantine_ends.is_some())?;
    Some(format!(
        "; {} was evicted for packet loss and is still waiting to return, so raise `bounds.agreement_seconds`",
        evicted.name
    ))
}

/// Runs all steps, and goes on until every condition has held or missed its deadline.
fn run_steps(
    world: &mut World,
    cluster: &mut Cluster,
    checks: &[&Check],
    verdicts: &mut Verdicts,
) -> Waits {
    let start = world.now();
    let mut steps = schedule(cluster.timeline, checks);
    let mut pending = Vec::new();
    let mut results = Waits::new();
    loop {
        let now = world.now().since(start);
        let due = steps.partition_point(|&(at, _)| at <= now);
        for (_, step) in steps.drain(..due) {
            match step {
                Step::Begin(fault) => cluster.begin(world, fault),
                Step::FinishLeave(fault) => cluster.finish_leave(world, fault),
                Step::End(fault) => cluster.end(world, fault),
                Step::Publish => cluster.publish(world),
                Step::Check(index) => pending.push((index, Condition::new(checks[index]))),
                Step::Wait => {}
            }
        }

        // Settle each condition that holds or has run out of time.
        pending.retain_mut(|(index, condition)| {
            let waited = now - condition.check.at;
            if condition.holds(world, cluster) {
                results.insert(*index, Ok(waited));
            } else if condition
                .check
                .deadline
                .is_none_or(|deadline| deadline <= now)
            {
                let mut obstacle = condition.obstacle(world, cluster);
                let is_final_agreement = *index == cluster.timeline.checks.len();
                if is_final_agreement {
                    obstacle.extend(describe_eviction(world));
                }
                results.insert(*index, Err(format!("not within {waited:?} ({obstacle})")));
            }
            !results.contains_key(index)
        });

        // Run until the next step or deadline, but stop as soon as a condition holds.
        let deadlines = pending
            .iter()
            .filter_map(|(_, condition)| condition.check.deadline);
        let Some(next) = deadlines.chain(steps.front().map(|&(at, _)| at)).min() else {
            return results;
        };
        world.run_until(COLLECT_INTERVAL.min(next - now), |world| {
            pending
                .iter_mut()
                .any(|(_, condition)| condition.holds(world, cluster))
        });
        verdicts.collect(world, start);
    }
}
