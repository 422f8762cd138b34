//! Lifeguard's interval experiment (Dadgar, Phillips and Currey, "Lifeguard: Local Health Awareness
//! for More Accurate Failure Detection", DSN 2018).
//!
//! Some members stall repeatedly, and one healthy member crashes. A run counts the false verdicts and
//! measures how long the crash takes to detect.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rumord::time::Instant;
use serde::{Deserialize, Serialize};

use crate::environment::Environment;
use crate::experiments::compare::implementation::{Change, Implementation, Member, Setting, View};
use crate::experiments::compare::measure::Protocol;
use crate::rng::{Consumer, fork};

/// The warm-up before the first stall.
const WARM_UP: Duration = Duration::from_secs(30);
/// The minimum observation time after the last stall.
const FINAL_OBSERVATION: Duration = Duration::from_secs(20);
/// The crash happens at a random time within this first share of the experiment.
const CRASH_WITHIN: f64 = 0.5;

/// The type of stall.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Anomaly {
    /// The process is suspended. It then handles queued packets, followed by its timers.
    Pause,
    /// Timers run while IO is blocked, as in the paper.
    Blocked,
}

impl Anomaly {
    /// All names accepted on the command line.
    pub const WORDS: [&'static str; 2] = ["pause", "blocked"];

    /// The name used on the command line.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        Self::WORDS[self as usize]
    }

    /// Parses a name.
    #[must_use]
    pub fn from_word(word: &str) -> Option<Self> {
        let all = [Anomaly::Pause, Anomaly::Blocked];
        all.into_iter().find(|anomaly| anomaly.as_str() == word)
    }
}

/// The parameters of one run.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Experiment {
    /// The protocol under test.
    pub protocol: Protocol,
    /// The type of stall.
    pub anomaly: Anomaly,
    /// The cluster size.
    pub nodes: usize,
    /// The number of slow members. At least two must stay healthy.
    pub slow: usize,
    /// The length of each stall (D).
    pub length: Duration,
    /// The interval between stalls (I).
    pub between: Duration,
    /// The duration of the experiment.
    pub lasting: Duration,
    /// Whether members stall at independent times.
    pub apart: bool,
    /// The seed of this run.
    pub seed: u64,
}

/// The result of one run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Finding {
    /// Dead verdicts about live members, from the observer's own evidence (the paper's FP).
    pub wrong: u64,
    /// False deaths of members that were never slow (the paper's FP-).
    pub wrong_healthy: u64,
    /// Times that a never-slow member was marked dead, including through gossip.
    pub held_healthy: u64,
    /// Suspicions of members that were never slow, from the observer's own evidence.
    pub suspected_healthy: u64,
    /// Seconds from the crash until the first member declared the victim dead.
    pub declared: Option<f64>,
    /// Total running time of all members, in seconds.
    pub member_seconds: f64,
    /// Total datagrams sent.
    pub datagrams: u64,
    /// Total payload bytes sent.
    pub bytes: u64,
}

/// Executes one run.
///
/// # Panics
/// If fewer than two members are healthy.
#[must_use]
pub fn interval(trial: &Experiment) -> Finding {
    let loss = 0.0;
    interval_in(&Environment::default(), loss, trial)
}

pub(crate) fn interval_in(environment: &Environment, loss: f64, trial: &Experiment) -> Finding {
    assert!(trial.slow + 2 <= trial.nodes, "{} are slow", trial.slow);

    let setting = Setting::of(environment, trial.nodes, loss, trial.seed);
    let mut implementation = trial.protocol.empty_in(environment, &setting);
    let members = implementation.start_full(trial.nodes);
    implementation.run_for(WARM_UP);
    implementation.take_changes();

    // The first `trial.slow` members stall, and one of the others crashes.
    let mut rng = fork(trial.seed, Consumer::Scenario);
    let victim = members[rng.random_range(trial.slow..members.len())];
    let crash_after = trial.lasting.mul_f64(CRASH_WITHIN * rng.random::<f64>());

    // The next stall of each slow member, as an offset from the start of the experiment.
    let mut stall_starts: BTreeSet<(Duration, Member)> = BTreeSet::new();
    for &member in &members[..trial.slow] {
        let cycle = trial.length + trial.between;
        let phase = if trial.apart {
            rng.random::<f64>()
        } else {
            0.0
        };
        stall_starts.insert((cycle.mul_f64(phase), member));
    }

    // Play the stalls in time order, and insert the crash before the first that follows it.
    let start = implementation.now();
    let sent_before = implementation.sent();
    let mut crashed_at = None;
    while let Some((offset, member)) = stall_starts.pop_first() {
        if crashed_at.is_none() && offset >= crash_after {
            crashed_at = Some(crash(implementation.as_mut(), victim, start + crash_after));
        }
        if offset >= trial.lasting {
            continue;
        }

        run_to(implementation.as_mut(), start + offset);
        match trial.anomaly {
            Anomaly::Pause => implementation.pause(member, trial.length),
            Anomaly::Blocked => implementation.block_io(member, trial.length),
        }
        stall_starts.insert((offset + trial.length + trial.between, member));
    }

    // Without slow members, the loop has not crashed the victim.
    let crashed_at =
        crashed_at.unwrap_or_else(|| crash(implementation.as_mut(), victim, start + crash_after));
    run_to(implementation.as_mut(), start + trial.lasting);
    let sent_after = implementation.sent();
    implementation.run_for(FINAL_OBSERVATION.max(4 * environment.config.pause_tolerance));

    let changes = implementation.take_changes();
    Finding {
        member_seconds: trial.nodes as f64 * trial.lasting.as_secs_f64(),
        datagrams: sent_after.datagrams - sent_before.datagrams,
        bytes: sent_after.bytes - sent_before.bytes,
        ..count_verdicts(&changes, trial.slow, victim, crashed_at)
    }
}

fn run_to(implementation: &mut dyn Implementation, at: Instant) {
    let left = at.since(implementation.now());
    if left > Duration::ZERO {
        implementation.run_for(left);
    }
}

/// Runs until `at`, crashes `victim`, and returns the time of the crash.
fn crash(implementation: &mut dyn Implementation, victim: Member, at: Instant) -> Instant {
    run_to(implementation, at);
    implementation.crash(victim);
    implementation.now()
}

/// Counts the verdicts. The first `slow` members were the slow ones.
fn count_verdicts(changes: &[Change], slow: usize, victim: Member, crashed_at: Instant) -> Finding {
    let mut finding = Finding::default();
    for change in changes {
        let Change { at, subject, .. } = *change;
        let is_dead = change.to == View::Dead;
        let is_own_verdict = change.why.is_some();

        // Verdicts about the crashed member are correct. All others are false.
        if subject == victim && at >= crashed_at {
            if is_dead && finding.declared.is_none() {
                finding.declared = Some(at.since(crashed_at).as_secs_f64());
            }
            continue;
        }

        let is_healthy = subject.0 >= slow;
        finding.wrong += u64::from(is_dead && is_own_verdict);
        finding.wrong_healthy += u64::from(is_dead && is_own_verdict && is_healthy);
        finding.held_healthy += u64::from(is_dead && is_healthy);
        finding.suspected_healthy +=
            u64::from(change.to == View::Suspect && is_own_verdict && is_healthy);
    }
    finding
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_are_counted_by_subject_and_source_of_evidence() {
        let change = |seconds: u64, subject, to, own: bool| Change {
            at: Instant::from_nanos(seconds * 1_000_000_000),
            observer: Member(9),
            subject: Member(subject),
            to,
            why: own.then(String::new),
        };
        let changes = [
            change(1, 0, View::Dead, true),
            change(1, 0, View::Dead, false),
            change(2, 4, View::Suspect, true),
            change(3, 4, View::Dead, true),
            change(4, 4, View::Dead, false),
            change(5, 7, View::Dead, true),
            change(10, 7, View::Dead, true),
            change(11, 7, View::Dead, false),
        ];
        let crashed_at = Instant::from_nanos(8_000_000_000);
        let finding = count_verdicts(&changes, 2, Member(7), crashed_at);
        assert_eq!(
            (finding.wrong, finding.wrong_healthy, finding.held_healthy),
            (3, 2, 3)
        );
        assert_eq!(finding.suspected_healthy, 1);
        assert_eq!(finding.declared, Some(2.0));
    }
}
