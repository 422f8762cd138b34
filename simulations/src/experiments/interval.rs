//! Lifeguard's interval experiment (Dadgar, Phillips and Currey, "Lifeguard: Local Health Awareness
//! for More Accurate Failure Detection", DSN 2018): some members are slow again and again, and one
//! that is not crashes.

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
const AFTERWARDS: Duration = Duration::from_secs(20);
/// The crash comes in this part of the experiment.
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
    /// Dead verdicts about live members, from the observer's own evidence (FP).
    pub wrong: u64,
    /// False deaths of members that were never slow (FP-).
    pub wrong_healthy: u64,
    /// Times that a never-slow member was marked dead, including through gossip.
    pub held_healthy: u64,
    /// Suspicions of members that were never slow, by their deciders' own evidence.
    pub suspected_healthy: u64,
    /// From the crash until somebody declared it dead, in seconds.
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
/// Fewer than two members are left that are not slow.
#[must_use]
pub fn interval(trial: &Experiment) -> Finding {
    interval_in(&Environment::default(), 0.0, trial)
}

pub(crate) fn interval_in(environment: &Environment, loss: f64, trial: &Experiment) -> Finding {
    assert!(trial.slow + 2 <= trial.nodes, "{} are slow", trial.slow);
    let setting = Setting::of(environment, trial.nodes, loss, trial.seed);
    let mut contender = trial.protocol.empty_in(environment, &setting);
    let members = contender.start_full(trial.nodes);
    contender.run_for(WARM_UP);
    contender.take_changes();
    let mut rng = fork(trial.seed, Consumer::Scenario);
    let victim = members[rng.random_range(trial.slow..members.len())];
    let crash_after = trial.lasting.mul_f64(CRASH_WITHIN * rng.random::<f64>());
    let mut begins: BTreeSet<(Duration, Member)> = BTreeSet::new();
    for &member in &members[..trial.slow] {
        let whole = trial.length + trial.between;
        let phase = if trial.apart {
            rng.random::<f64>()
        } else {
            0.0
        };
        begins.insert((whole.mul_f64(phase), member));
    }
    let (since, sent) = (contender.now(), contender.sent());
    let mut crashed = None;
    while let Some((begin, member)) = begins.pop_first() {
        if crashed.is_none() && begin >= crash_after {
            crashed = Some(crash(contender.as_mut(), victim, since + crash_after));
        }
        if begin >= trial.lasting {
            continue;
        }
        run_to(contender.as_mut(), since + begin);
        match trial.anomaly {
            Anomaly::Pause => contender.pause(member, trial.length),
            Anomaly::Blocked => contender.block_io(member, trial.length),
        }
        begins.insert((begin + trial.length + trial.between, member));
    }
    let crashed = crashed.unwrap_or_else(|| crash(contender.as_mut(), victim, since + crash_after));
    run_to(contender.as_mut(), since + trial.lasting);
    let load = contender.sent();
    contender.run_for(AFTERWARDS.max(4 * environment.config.pause_tolerance));
    let changes = contender.take_changes();
    Finding {
        member_seconds: trial.nodes as f64 * trial.lasting.as_secs_f64(),
        datagrams: load.datagrams - sent.datagrams,
        bytes: load.bytes - sent.bytes,
        ..judge(&changes, trial.slow, victim, crashed)
    }
}

fn run_to(contender: &mut dyn Implementation, at: Instant) {
    let left = at.since(contender.now());
    if left > Duration::ZERO {
        contender.run_for(left);
    }
}

fn crash(contender: &mut dyn Implementation, victim: Member, at: Instant) -> Instant {
    run_to(contender, at);
    contender.crash(victim);
    contender.now()
}

/// Counts the verdicts. The first `slow` members were the slow ones.
fn judge(changes: &[Change], slow: usize, victim: Member, crashed: Instant) -> Finding {
    let mut found = Finding::default();
    for change in changes {
        let Change { at, subject, .. } = *change;
        let (dead, own) = (change.to == View::Dead, change.why.is_some());
        if subject == victim && at >= crashed {
            if dead && found.declared.is_none() {
                found.declared = Some(at.since(crashed).as_secs_f64());
            }
            continue;
        }
        let healthy = subject.0 >= slow;
        found.wrong += u64::from(dead && own);
        found.wrong_healthy += u64::from(dead && own && healthy);
        found.held_healthy += u64::from(dead && healthy);
        found.suspected_healthy += u64::from(change.to == View::Suspect && own && healthy);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_are_counted_by_whom_they_are_about_and_who_decided() {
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
        let crashed = Instant::from_nanos(8_000_000_000);
        let found = judge(&changes, 2, Member(7), crashed);
        assert_eq!(
            (found.wrong, found.wrong_healthy, found.held_healthy),
            (3, 2, 3)
        );
        assert_eq!(found.suspected_healthy, 1);
        assert_eq!(found.declared, Some(2.0));
    }
}
