//! Measures how long a failure detector takes to find crashes, and how often it accuses live members.
//!
//! A *mistake* is a period in which a live member is suspected or listed as dead. A [`Ledger`] counts
//! the mistakes by comparing each status change with the crashes that really happened.
//!
//! Evicting a member because its link is lossy is not a false death. Only scenarios give a member such
//! a link, so the other commands count every death of a running member as false.

use std::time::Duration;

use clap::ValueEnum;
use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rumord::time::Instant;
use serde::{Deserialize, Serialize};

use self::mistakes::Ledger;
pub use self::mistakes::{FalsePositive, Mistakes};
use crate::environment::Environment;
use crate::experiments::compare::implementation::{
    Change, Implementation, Member, Profile, Sent, Setting, View,
};
use crate::experiments::compare::measure::Protocol;
pub use crate::experiments::compare::mistakes;
use crate::experiments::stalls::{StallSchedule, Stalls};
use crate::net::link::{Bursts, Link, Loss};
use crate::rng::{Consumer, fork};

/// One in this many members crashes per round, so that large clusters get enough samples in few runs.
pub(crate) const CRASH_ONE_IN: usize = 128;
/// The warm-up before the first crash.
pub(crate) const WARM_UP: Duration = Duration::from_secs(30);
/// Members that crash together do so within this time.
const CRASH_WINDOW: Duration = Duration::from_secs(1);
/// The minimum time from a restart to the next crash. Up to a second is added at random.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// Timeout for a restart to reach all members.
const RESTART_TIMEOUT: Duration = Duration::from_secs(60);
/// The observation time after the last detection, in addition to the pause tolerance.
const FINAL_OBSERVATION: Duration = Duration::from_secs(10);
/// A crash not detected by all within this many pause tolerances counts as missed.
const MISSED_TOLERANCES: u32 = 24;
/// The share of the pause tolerance after a crash at which polling for verdicts starts.
const POLL_FROM_SHARE: f64 = 0.8;
/// The polling interval for detection.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The polling interval for restarts.
const RESTART_POLL: Duration = Duration::from_millis(100);
/// The interval at which status changes are collected between crashes.
const COLLECT_INTERVAL: Duration = Duration::from_secs(60);
/// Invariants are not checked in larger clusters.
const CHECKED_MAX: usize = 64;

/// The workload of a run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Workload {
    /// Members crash in rounds, and restart well before the next round.
    Crashes {
        /// The number of rounds.
        times: usize,
        /// Crashes per round.
        together: usize,
    },
    /// No crashes for this duration.
    Healthy(Duration),
}

/// The way in which members fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Failure {
    /// The host fails silently, so that only missed probes reveal it
    #[default]
    Host,
    /// The process is killed, and its host closes its connections
    Process,
}

/// The members among which a failing one is chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Victim {
    /// Any member
    #[default]
    Any,
    /// A member that never stalls
    Steady,
    /// A member with recurring stalls
    Stalling,
}

impl Victim {
    /// The number of such members in a cluster of `nodes`.
    pub fn candidates(self, nodes: usize, stalls: Option<Stalls>) -> usize {
        let stalling = stalls.map_or(0, |stalls| stalls.members.of(nodes));
        match self {
            Victim::Any => nodes,
            Victim::Steady => nodes.saturating_sub(stalling),
            Victim::Stalling => stalling,
        }
    }
}

/// Further options of a run, which are not part of the public [`DetectionTrial`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Method {
    pub failure: Failure,
    pub victim: Victim,
    /// Skips the invariant checks, which take most of the time in small clusters.
    pub unchecked: bool,
    /// Starts counting mistakes and traffic only after this time.
    pub warm_up: Duration,
    pub stalls: Option<Stalls>,
}

/// The parameters of one run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DetectionTrial {
    /// The protocol under test.
    pub protocol: Protocol,
    /// The protocol settings and the link latency.
    pub profile: Profile,
    /// The cluster size.
    pub nodes: usize,
    /// The share of datagrams that are lost, from 0 to 1.
    pub loss: f64,
    /// The mean length of a burst of loss. With `None`, datagrams are lost independently.
    pub burst: Option<Duration>,
    /// The workload of a run.
    pub course: Workload,
    /// The seed of this run.
    pub seed: u64,
}

impl DetectionTrial {
    fn link(&self, environment: &Environment) -> Link {
        let loss = match self.burst {
            Some(bad_mean) if self.loss > 0.0 => Loss::Bursty(Bursts {
                share: self.loss,
                bad_mean,
            }),
            _ => Loss::Independent(self.loss),
        };
        Link {
            loss,
            ..environment.link(self.loss)
        }
    }

    fn empty_cluster(&self, environment: &Environment, method: Method) -> Box<dyn Implementation> {
        self.protocol.empty_in(
            environment,
            &Setting {
                nodes: self.nodes,
                profile: self.profile,
                link: self.link(environment),
                seed: self.seed,
                recording: true,
                checked: self.nodes <= CHECKED_MAX && !method.unchecked,
            },
        )
    }
}

/// Detection times in seconds after a crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Crash {
    /// The first suspicion.
    pub suspected: Option<f64>,
    /// The first dead verdict (the detection time T_D of Chen, Toueg and Aguilera).
    pub declared: Option<f64>,
    /// The time until all members marked it dead.
    pub known: Option<f64>,
}

/// The result of one run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Finding {
    /// The detection times of each crash.
    pub crashes: Vec<Crash>,
    /// Live members that were suspected or declared dead.
    pub suspicions: Mistakes,
    /// Live members that were declared dead.
    pub deaths: Mistakes,
    /// Examples of false positives.
    pub told: Vec<FalsePositive>,
    /// Total running time of all members, in seconds.
    pub member_seconds: f64,
    /// Total datagrams sent.
    pub datagrams: u64,
    /// Total payload bytes sent.
    pub bytes: u64,
}

/// A [`Finding`], with further results that are not public.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Observation {
    #[serde(flatten)]
    pub finding: Finding,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stalling: Option<StallingTotals>,
}

/// Totals over the members that stall.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct StallingTotals {
    pub false_suspicions: usize,
    pub member_seconds: f64,
}

impl StallingTotals {
    /// False suspicions per stalling member and hour.
    pub fn per_hour(self) -> f64 {
        self.false_suspicions as f64 / self.member_seconds * 3600.0
    }
}

/// Runs one trial in a cluster with full tables. Crashes are silent host failures.
#[must_use]
pub fn detect(trial: &DetectionTrial) -> Finding {
    detect_in(&trial.profile.environment(), trial, Method::default()).finding
}

pub(crate) fn detect_in(
    environment: &Environment,
    trial: &DetectionTrial,
    method: Method,
) -> Observation {
    let mut run = Run::start(environment, trial, method);
    if !method.warm_up.is_zero() {
        run.warm_up();
    }

    match trial.course {
        Workload::Healthy(length) => run.observe_for(length),
        Workload::Crashes { times, together } => run.crash_in_rounds(times, together),
    }
    run.finish()
}

/// A member that has crashed.
struct Outage {
    member: Member,
    since: Instant,
    /// Whether it was already suspect when it crashed.
    was_suspected: bool,
    /// Seconds until all members marked it dead.
    known: Option<f64>,
}

/// A run in progress, with its results so far.
struct Run {
    implementation: Box<dyn Implementation>,
    members: Vec<Member>,
    pause_tolerance: Duration,
    rng: Xoshiro256PlusPlus,
    ledger: Ledger,
    crashes: Vec<Crash>,
    /// Seconds that each member was down.
    downtime: Vec<f64>,
    method: Method,
    stalls: Option<StallSchedule>,
    /// The end of the warm-up, and the traffic until then.
    measured_from: Instant,
    sent_before: Sent,
}

impl Run {
    fn start(environment: &Environment, trial: &DetectionTrial, method: Method) -> Self {
        let mut implementation = trial.empty_cluster(environment, method);
        let members = implementation.start_full(trial.nodes);
        let schedule =
            |stalls| StallSchedule::new(stalls, &members, implementation.now(), trial.seed);

        Run {
            stalls: method.stalls.map(schedule),
            members,
            implementation,
            pause_tolerance: match trial.protocol {
                Protocol::Rumord | Protocol::RoundRobin => environment.config.pause_tolerance,
                // Other protocols ignore rumord's settings. For them, this only scales the waits.
                _ => trial.profile.config().pause_tolerance,
            },
            rng: fork(trial.seed, Consumer::Scenario),
            ledger: Ledger::default(),
            crashes: Vec::new(),
            downtime: vec![0.0; trial.nodes],
            method,
            measured_from: Instant::ORIGIN,
            sent_before: Sent::default(),
        }
    }

    fn run_for(&mut self, length: Duration) {
        match &mut self.stalls {
            Some(stalls) => stalls.run_for(&mut *self.implementation, length),
            None => self.implementation.run_for(length),
        }
    }

    fn is_stalling(&self, member: Member) -> bool {
        self.stalls
            .as_ref()
            .is_some_and(|stalls| stalls.includes(member))
    }

    /// Lets the members measure their round trips and stalls, and discards what happened meanwhile.
    fn warm_up(&mut self) {
        self.observe_for(self.method.warm_up);
        self.ledger = Ledger::default();
        self.measured_from = self.implementation.now();
        self.sent_before = self.implementation.sent();
    }

    /// Passes new status changes to the ledger and returns them.
    fn collect_changes(&mut self) -> Vec<Change> {
        let changes = self.implementation.take_changes();
        for change in &changes {
            self.ledger.note(change);
        }
        changes
    }

    /// Runs for `length`, keeping only the ledger's totals.
    fn observe_for(&mut self, length: Duration) {
        let end = self.implementation.now() + length;
        while self.implementation.now() < end {
            let left = end.since(self.implementation.now());
            self.run_for(left.min(COLLECT_INTERVAL));
            self.collect_changes();
        }
    }

    fn random_delay(&mut self, longest: Duration) -> Duration {
        longest.mul_f64(self.rng.random::<f64>())
    }

    fn crash_in_rounds(&mut self, rounds: usize, together: usize) {
        // The offset varies the phase of the first crash within the probe schedule.
        let offset = self.random_delay(Duration::from_secs(2));
        self.observe_for(WARM_UP + offset);

        let mut victims = Vec::new();
        for round in 1..=rounds {
            victims = self.crash_and_await_detection(together);
            if round < rounds {
                self.restart(&victims);
                let rest = SETTLE_TIME + self.random_delay(Duration::from_secs(1));
                self.observe_for(rest);
            }
        }

        // The last round's victims stay down while the run watches for late mistakes.
        let rest = self.pause_tolerance + FINAL_OBSERVATION;
        self.observe_for(rest);
        for victim in victims {
            self.downtime[victim.0] += rest.as_secs_f64();
        }
    }

    /// Crashes `together` members, records their detection times, and returns them.
    fn crash_and_await_detection(&mut self, together: usize) -> Vec<Member> {
        self.collect_changes();
        let mut changes = Vec::new();
        let mut outages: Vec<Outage> = Vec::new();
        while outages.len() < together {
            if !outages.is_empty() {
                let pause = self.random_delay(CRASH_WINDOW / together as u32);
                self.run_for(pause);
                changes.extend(self.collect_changes());
            }

            let member = self.pick_victim(&outages);
            let since = self.implementation.now();
            let was_suspected = self.ledger.is_suspected(member);
            match self.method.failure {
                Failure::Host => self.implementation.crash(member),
                Failure::Process => self.implementation.kill(member),
            }
            self.ledger.crashed(member, since);
            outages.push(Outage {
                member,
                since,
                was_suspected,
                known: None,
            });
        }

        self.wait_until_known(&mut outages);
        let now = self.implementation.now();
        changes.extend(self.collect_changes());
        for outage in &outages {
            self.downtime[outage.member.0] += now.since(outage.since).as_secs_f64();
            self.crashes.push(detection_times(outage, &changes));
        }
        outages.into_iter().map(|outage| outage.member).collect()
    }

    /// Picks a random running member of the kind that should fail.
    fn pick_victim(&mut self, outages: &[Outage]) -> Member {
        loop {
            let member = self.members[self.rng.random_range(0..self.members.len())];
            let is_eligible = match self.method.victim {
                Victim::Any => true,
                Victim::Steady => !self.is_stalling(member),
                Victim::Stalling => self.is_stalling(member),
            };
            if is_eligible && outages.iter().all(|outage| outage.member != member) {
                return member;
            }
        }
    }

    /// Runs until all members mark every victim dead, or until the crashes count as missed.
    fn wait_until_known(&mut self, outages: &mut [Outage]) {
        let (Some(first), Some(last)) = (outages.first(), outages.last()) else {
            return;
        };
        let deadline = last.since + MISSED_TOLERANCES * self.pause_tolerance;

        // No verdict can come earlier, so skip polling until then.
        let earliest_verdict = first.since + self.pause_tolerance.mul_f64(POLL_FROM_SHARE);
        self.run_for(earliest_verdict.since(self.implementation.now()));

        loop {
            let now = self.implementation.now();
            for outage in outages.iter_mut().filter(|outage| outage.known.is_none()) {
                let is_known = self.implementation.is_held_dead(outage.member);
                outage.known = is_known.then(|| now.since(outage.since).as_secs_f64());
            }
            if now >= deadline || outages.iter().all(|outage| outage.known.is_some()) {
                return;
            }
            self.run_for(POLL_INTERVAL);
        }
    }

    /// Restarts the members and waits until all list them.
    fn restart(&mut self, victims: &[Member]) {
        for &victim in victims {
            self.implementation.restart(victim);
        }

        let deadline = self.implementation.now() + RESTART_TIMEOUT;
        let are_listed = |implementation: &dyn Implementation| {
            let mut victims = victims.iter();
            victims.all(|&victim| implementation.is_shown_alive(victim))
        };
        while self.implementation.now() < deadline && !are_listed(&*self.implementation) {
            self.run_for(RESTART_POLL);
        }

        self.collect_changes();
        self.ledger.returned();
    }

    fn stalling_totals(&self, seconds: f64) -> StallingTotals {
        let members = || {
            self.members
                .iter()
                .filter(|&&member| self.is_stalling(member))
        };
        StallingTotals {
            false_suspicions: members()
                .map(|&member| self.ledger.suspicions_of(member))
                .sum(),
            member_seconds: members()
                .map(|member| seconds - self.downtime[member.0])
                .sum(),
        }
    }

    fn finish(mut self) -> Observation {
        self.collect_changes();
        let now = self.implementation.now();
        let seconds = now.since(self.measured_from).as_secs_f64();
        let stalling = self.stalls.is_some().then(|| self.stalling_totals(seconds));

        let member_seconds = seconds * self.members.len() as f64;
        let sent = self.implementation.sent();
        let (suspicions, deaths, examples) = self.ledger.close(now);
        let finding = Finding {
            crashes: self.crashes,
            suspicions,
            deaths,
            told: examples,
            member_seconds: member_seconds - self.downtime.iter().sum::<f64>(),
            datagrams: sent.datagrams - self.sent_before.datagrams,
            bytes: sent.bytes - self.sent_before.bytes,
        };
        Observation { finding, stalling }
    }
}

/// Extracts a crash's detection times from `changes`.
fn detection_times(outage: &Outage, changes: &[Change]) -> Crash {
    let seconds_until = |view: View| {
        let is_verdict = |change: &&Change| {
            change.subject == outage.member && change.at >= outage.since && change.to >= view
        };
        let first = changes.iter().find(is_verdict)?;
        Some(first.at.since(outage.since).as_secs_f64())
    };

    let suspected = if outage.was_suspected {
        Some(0.0)
    } else {
        seconds_until(View::Suspect)
    };
    Crash {
        suspected,
        declared: seconds_until(View::Dead),
        known: outage.known,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_simultaneous_crash_has_its_own_detection_time() {
        let finding = detect(&DetectionTrial {
            protocol: Protocol::Rumord,
            profile: Profile::Lan,
            nodes: 30,
            loss: 0.0,
            burst: None,
            course: Workload::Crashes {
                times: 2,
                together: 3,
            },
            seed: 5,
        });
        assert_eq!(finding.crashes.len(), 6);
        for crash in &finding.crashes {
            let known = crash.known.expect("all know");
            assert!((5.0..7.0).contains(&known), "{crash:?}");
        }
        assert_eq!(finding.deaths, Mistakes::default());
    }
}
