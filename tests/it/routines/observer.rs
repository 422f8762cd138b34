//! The observer, which judges every routine.
//!
//! It derives the [`truth`] from the routine's steps, and never asks a member what to expect. The
//! [`rules`] compare each [`sample`] with that truth. A difference is a *lapse*, and a lapse that
//! lasts longer than the rules allow is a *fault*. Times come from tokio's clock, which is virtual
//! for embedded nodes and real for agents.
//!
//! | A client may see | For how long |
//! |---|---|
//! | An answer that omits a running instance which was already known | Never |
//! | An answer that lacks a new instance, or offers a withdrawn one | Briefly |
//! | An answer that the agent's own leave has emptied | Never; the agent must keep offering its last instance |
//! | Other errors | Briefly, while the member starts or exits |
//! | A key with two owners or none | Briefly; a crashed owner keeps its keys for the pause tolerance |
//! | A lost or repeated event, or one that is older than its receiver | Never |
//! | The death of a running member | Never |
//! | A problem | Not at the end, unless it concerns a host that is off |
//!
//! "Briefly" is 2 s of virtual time for embedded nodes. For agents it is 8 s, and their timeouts are
//! raised to 20 s. They get another 8 s to notice a crash, because overload delays verdicts. A routine
//! may name an exception only if the manual states it.

mod exception;
mod report;
mod rules;
pub mod sample;
mod tests;
mod truth;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use support::BOUND;
use tokio::time::Instant;

pub use exception::Exception;
use report::{Lapse, Report, Span};
use rules::{Allowed, Rules, Seen};
use sample::{Instance, Questions, Sample};
use truth::Truth;
pub use truth::{Phase, Step};

const SETTLE_POLL: Duration = Duration::from_millis(25);

#[derive(Clone, Copy)]
pub struct Limits {
    /// The longest lapse that counts as brief.
    pub brief: Duration,
    /// The members' setting of that name.
    pub pause_tolerance: Duration,
    /// How much later a busy machine may notice a crash. See "Overload" in docs/reference/verdicts.md.
    pub overload: Duration,
}

/// A handle that a routine shares with its samplers.
#[derive(Clone)]
pub struct Observer(Arc<Mutex<State>>);

struct State {
    limits: Limits,
    started: Instant,
    truth: Truth,
    exceptions: Vec<Exception>,
    is_ending: bool,
    /// The number of changes of the truth or the questions, and the time of the latest.
    version: u64,
    changed: Instant,
    /// The members that have been sampled since that change.
    sampled: BTreeSet<String>,
    seen: BTreeMap<String, Seen>,
    /// The lapses in each member's latest sample, each with the time from which it counts, if it does.
    lapses: BTreeMap<String, BTreeMap<Lapse, Option<Instant>>>,
    report: Report,
}

/// Keeps an exception in force until it is dropped.
#[must_use = "the exception ends on drop"]
pub struct Excuse(Observer, Exception);

impl Observer {
    pub fn new(limits: Limits) -> Self {
        Observer(Arc::new(Mutex::new(State {
            limits,
            started: Instant::now(),
            truth: Truth::default(),
            exceptions: Vec::new(),
            is_ending: false,
            version: 0,
            changed: Instant::now(),
            sampled: BTreeSet::new(),
            seen: BTreeMap::new(),
            lapses: BTreeMap::new(),
            report: Report::default(),
        })))
    }

    /// Records a step that the routine is about to take.
    pub fn record(&self, member: &str, step: Step) {
        self.state().record(member, &step);
    }

    /// Records that `member` is about to publish an event, and returns a name for the event.
    pub fn record_event(&self, member: &str) -> String {
        let name = format!("event-{}", self.state().truth.events.len() + 1);
        self.record(member, Step::Publish(&name));
        name
    }

    /// Records how long a command took, which has just ended.
    pub fn record_command(&self, name: String, started: Instant) {
        let mut state = self.state();
        let span = state.span_since(started);
        state.report.commands.push((name, span));
    }

    pub fn excuse(&self, exception: Exception) -> Excuse {
        self.state().exceptions.push(exception);
        Excuse(self.clone(), exception)
    }

    pub fn time_since_last_step(&self) -> Duration {
        self.state().changed.elapsed()
    }

    /// Takes a sample of `member` with `ask`, and judges it.
    pub fn observe(&self, member: &str, ask: impl FnOnce(&Questions) -> Sample) {
        let state = self.state();
        let version = state.version;
        let questions = Questions {
            services: state.truth.services.clone(),
            wants_problems: state.is_ending,
        };
        drop(state);
        let sample = ask(&questions);
        self.state().judge(member, &sample, version);
    }

    /// Judges a successful answer to the proxy on the host of `member`, which keeps it until the next one.
    pub fn observe_proxy(&self, member: &str, service: &str, offered: BTreeSet<Instance>) {
        self.state().judge_proxy(member, service, offered);
    }

    /// Calls `wait` until every running member's answers are true. If that never happens, the
    /// remaining lapses are faults and the result is false.
    #[must_use]
    pub fn settle(&self, mut wait: impl FnMut(Duration)) -> bool {
        let started = Instant::now();
        let bound = BOUND + self.state().limits.pause_tolerance;
        while !self.state().try_settle() {
            if started.elapsed() > bound {
                self.state().give_up(started);
                return false;
            }
            wait(SETTLE_POLL);
        }
        self.record_command("settle".into(), started);
        true
    }

    /// From now on, the cluster settles only once its problems have cleared.
    pub fn expect_no_problems(&self) {
        let mut state = self.state();
        state.is_ending = true;
        state.note_change();
    }

    pub fn running(&self) -> Vec<String> {
        self.state().truth.running().cloned().collect()
    }

    pub fn report(&self) -> Report {
        self.state().report.clone()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // The report is also printed after a panic.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Excuse {
    fn drop(&mut self) {
        self.0.state().exceptions.retain(|it| *it != self.1);
    }
}

impl State {
    fn record(&mut self, member: &str, step: &Step) {
        self.truth.apply(member, step);
        self.note_change();
        let seen = self.seen.entry(member.into()).or_default();
        match step {
            Step::Install => *seen = Seen::default(),
            Step::Enter(Phase::Stopped | Phase::Crashed) => {
                seen.instances.clear();
                seen.owners.clear();
                self.lapses.remove(member);
            }
            _ => {}
        }
        let up = self.truth.instances_up();
        for seen in self.seen.values_mut() {
            seen.instances.retain(|it| up.contains(it));
        }
    }

    fn note_change(&mut self) {
        self.version += 1;
        self.changed = Instant::now();
        self.sampled.clear();
    }

    fn judge(&mut self, member: &str, sample: &Sample, version: u64) {
        let is_current = version == self.version;
        if is_current {
            self.sampled.insert(member.into());
        }
        let mut rules = Rules {
            truth: &self.truth,
            exceptions: &self.exceptions,
            limits: self.limits,
            viewer: member,
            is_current,
            lapses: BTreeMap::new(),
        };
        let seen = self.seen.get_mut(member).expect("the member is installed");
        rules.check_lookups(sample, seen);
        rules.check_log(&sample.log, seen);
        rules.check_owners(&self.seen);
        rules.check_problems(&sample.problems);
        self.track(member, rules.lapses);
    }

    fn judge_proxy(&mut self, member: &str, service: &str, offered: BTreeSet<Instance>) {
        let mut rules = Rules {
            truth: &self.truth,
            exceptions: &self.exceptions,
            limits: self.limits,
            viewer: member,
            is_current: true,
            lapses: BTreeMap::new(),
        };
        let seen = self.seen.get_mut(member).expect("the member is installed");
        let held = seen.proxied.entry(service.into()).or_default();
        rules.check_proxy_update(held, &offered);
        *held = offered;

        let span = self.span_since(Instant::now());
        for (lapse, allowed) in rules.lapses {
            if allowed == Allowed::Never {
                self.report.faults.insert(lapse, span);
            }
        }
    }

    /// Replaces the lapses of `member`, and reports those that have lasted too long.
    fn track(&mut self, member: &str, lapses: BTreeMap<Lapse, Allowed>) {
        let earlier = self.lapses.remove(member).unwrap_or_default();
        for (lapse, allowed) in lapses {
            let since = earlier.get(&lapse).copied().flatten();
            let since = (allowed != Allowed::ForNow).then(|| since.unwrap_or_else(Instant::now));
            if let Some(since) = since {
                let span = self.span_since(since);
                let longest = self.report.longest.entry(lapse.kind).or_default();
                *longest = span.length.max(*longest);
                if allowed == Allowed::Never || span.length > self.limits.brief {
                    self.report.faults.insert(lapse.clone(), span);
                }
            }
            self.lapses
                .entry(member.into())
                .or_default()
                .insert(lapse, since);
        }
    }

    fn try_settle(&mut self) -> bool {
        let is_settled =
            self.lapses.is_empty() && self.truth.running().all(|it| self.sampled.contains(it));
        if is_settled {
            self.truth.settle();
        }
        is_settled
    }

    fn give_up(&mut self, waiting_since: Instant) {
        let span = self.span_since(waiting_since);
        for lapse in self.lapses.values().flat_map(BTreeMap::keys) {
            self.report.faults.entry(lapse.clone()).or_insert(span);
        }
    }

    fn span_since(&self, start: Instant) -> Span {
        Span {
            start: start - self.started,
            length: start.elapsed(),
        }
    }
}
