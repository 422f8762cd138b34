//! The history of status changes in a run of a scenario file, and the checks on it: when members
//! were reported, how often they died, and whether a fault explains each death.
//!
//! Here a *verdict* is any status change in one member's table, and that member is its *observer*.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rumord::member::{Generation, Incarnation, NodeName, Status};
use rumord::protocol::{Config, EventKind, MemberEvent};
use rumord::time::Instant;
use rumord_scenario::{Check, Timeline, has, index};

use crate::engine::world::World;

/// Probe periods after an outage in which a running suspicion may still end in a verdict.
const GRACE_PERIODS: u32 = 3;
/// Outages closer together than this many probe periods count as one.
const MERGE_PERIODS: f64 = 1.5;
/// The rule that a verdict's evidence names when a member is evicted for packet loss.
const EVICTION_RULE: &str = "degraded";

/// A status change in one observer's table.
struct Verdict {
    at: Duration,
    observer: usize,
    member: usize,
    status: Status,
}

/// The reason that a running process was declared dead. The agent's statistics separate the two in
/// the same way.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DeathCause {
    FalseVerdict,
    /// The member was evicted for packet loss.
    Eviction,
}

/// Identifies one death, however many observers report it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Death {
    member: usize,
    generation: Generation,
    incarnation: Incarnation,
}

/// All verdicts of a run, oldest first.
pub struct Verdicts<'a> {
    timeline: &'a Timeline,
    log: Vec<Verdict>,
    /// The deaths of running processes.
    deaths_while_running: BTreeMap<Death, DeathCause>,
    /// The number of times that a member entered or left each observer's set of alive members.
    alive_changes: BTreeMap<usize, usize>,
}

impl<'a> Verdicts<'a> {
    pub fn new(timeline: &'a Timeline) -> Self {
        Verdicts {
            timeline,
            log: Vec::new(),
            deaths_while_running: BTreeMap::new(),
            alive_changes: BTreeMap::new(),
        }
    }

    /// Drains the world's member events. The timeline began at `start`. Call this before any
    /// process starts or ends.
    pub fn collect(&mut self, world: &mut World, start: Instant) {
        use EventKind::{MemberDead, MemberSuspect};
        let events = world.take_member_events();
        // Every observer reports every death, so a search of the processes for each report is too slow.
        let running = LazyCell::new(|| running_generations(world));

        for (at, observer, event) in events {
            let observer = index(world.process(observer).name.as_str());
            let was_alive = event.from == Some(Status::Alive);
            let is_alive = event.to == Status::Alive;
            if at >= start
                && was_alive != is_alive
                && let Some(observer) = observer
            {
                *self.alive_changes.entry(observer).or_default() += 1;
            }

            // Events that only repeat a status are left out. A restart counts as a change.
            let is_verdict = match event.to {
                Status::Suspect => event.kind == MemberSuspect,
                Status::Dead => event.kind == MemberDead,
                status => event.from != Some(status) || event.kind == EventKind::MemberRestarted,
            };
            if is_verdict
                && let Some(observer) = observer
                && let Some(member) = index(event.member.as_str())
            {
                if event.to == Status::Dead && running.contains(&(&event.member, event.generation))
                {
                    self.note_death_while_running(member, &event);
                }
                self.log.push(Verdict {
                    at: at.since(start),
                    observer,
                    member,
                    status: event.to,
                });
            }
        }
    }

    /// Records the cause of the death of a process that is in fact running.
    fn note_death_while_running(&mut self, member: usize, event: &MemberEvent) {
        // A death is an eviction if any observer reports it as one.
        let death = Death {
            member,
            generation: event.generation,
            incarnation: event.incarnation,
        };
        let cause = self
            .deaths_while_running
            .entry(death)
            .or_insert(DeathCause::FalseVerdict);
        if event
            .evidence
            .as_ref()
            .is_some_and(|evidence| evidence.rule == EVICTION_RULE)
        {
            *cause = DeathCause::Eviction;
        }
    }

    /// The verdicts with `status` that concern the observers, members and time window of `check`.
    fn matching(&self, check: &Check, status: Status) -> impl Iterator<Item = &Verdict> {
        let window = check.at..=check.deadline.unwrap_or(Duration::MAX);
        self.log.iter().filter(move |verdict| {
            verdict.status == status
                && window.contains(&verdict.at)
                && has(&check.observers, verdict.observer)
                && has(&check.members, verdict.member)
        })
    }

    fn deaths(&self) -> impl DoubleEndedIterator<Item = &Verdict> {
        self.log
            .iter()
            .filter(|verdict| verdict.status == Status::Dead)
    }

    /// The time until each member of `check` was given `status` by some observer.
    pub fn first_reports(&self, check: &Check, status: Status) -> Result<Duration, String> {
        let mut missing: BTreeSet<usize> = check.members.iter().copied().collect();
        let mut longest = Duration::ZERO;
        for verdict in self.matching(check, status) {
            let is_first_report = missing.remove(&verdict.member);
            if is_first_report {
                longest = longest.max(verdict.at - check.at);
            }
        }

        match missing.first() {
            Some(&member) => Err(format!(
                "{} was not reported {} in time",
                self.timeline.names[member],
                status.as_str()
            )),
            None => Ok(longest),
        }
    }

    /// The highest number of times that one observer declared one member dead. The error describes
    /// the first verdict that exceeds `at_most`.
    pub fn count_deaths(&self, check: &Check, at_most: usize) -> Result<usize, String> {
        let mut counts = BTreeMap::new();
        for verdict in self.matching(check, Status::Dead) {
            let count = counts
                .entry((verdict.observer, verdict.member))
                .or_insert(0);
            *count += 1;
            if *count > at_most {
                return Err(self.describe(verdict));
            }
        }
        Ok(counts.into_values().max().unwrap_or(0))
    }

    /// The number of members declared dead, with the times of the first and the last verdict.
    pub fn summary(&self) -> String {
        let count = self
            .deaths()
            .map(|verdict| verdict.member)
            .collect::<BTreeSet<_>>()
            .len();
        match self.deaths().next().zip(self.deaths().next_back()) {
            Some((first, last)) => format!(
                "{count}, at {:.3} to {:.3} s",
                first.at.as_secs_f64(),
                last.at.as_secs_f64()
            ),
            None => count.to_string(),
        }
    }

    /// The mean and the highest number of changes to an observer's set of alive members.
    pub fn describe_alive_changes(&self) -> String {
        let total: usize = self.alive_changes.values().sum();
        let mean = total as f64 / self.timeline.nodes() as f64;
        let most = self.alive_changes.values().max().unwrap_or(&0);
        format!("{mean:.1} on average, at most {most}")
    }

    /// The number of members that were declared dead for `cause` while they were running.
    pub fn count_running_members_dead_by(&self, cause: DeathCause) -> usize {
        let members: BTreeSet<_> = self
            .deaths_while_running
            .iter()
            .filter(|&(_, &recorded)| recorded == cause)
            .map(|(death, _)| death.member)
            .collect();
        members.len()
    }

    /// Describes the first death of each member that no fault explains.
    pub fn unexplained_deaths(&self, config: &Config) -> Vec<String> {
        let mut reported_members = BTreeSet::new();
        let mut descriptions = Vec::new();
        for verdict in self.deaths() {
            if self.is_explained(verdict, config) {
                continue;
            }
            let is_first = reported_members.insert(verdict.member);
            if is_first {
                descriptions.push(self.describe(verdict));
            }
        }
        descriptions
    }

    /// Whether a fault explains a death: the member restarted without its data, or an outage hid it
    /// from the observer for the pause tolerance. An outage is a series of such faults with short gaps.
    fn is_explained(&self, verdict: &Verdict, config: &Config) -> bool {
        let merge_gap = config.probe_period.mul_f64(MERGE_PERIODS);
        let mut outage: Option<(Duration, Duration)> = None;
        let mut faults = self
            .timeline
            .faults
            .iter()
            .filter(|fault| self.timeline.hides(fault, verdict.observer, verdict.member));
        faults.any(|fault| {
            // Extend the current outage by this fault, or start a new one.
            let until = fault.until.unwrap_or(Duration::MAX);
            let (from, to) = match outage {
                Some((from, to)) if fault.at < to.saturating_add(merge_gap) => {
                    (from, to.max(until))
                }
                _ => (fault.at, until),
            };
            outage = Some((from, to));

            // A member with a new identity is admitted only once its predecessor is dead.
            let replaced =
                fault.kind.is_fatal() && self.timeline.stateless.contains(&verdict.member);

            // A verdict may follow the end of the outage, and later still if the process had ended.
            let grace = GRACE_PERIODS * config.probe_period
                + 2 * config.pause_tolerance * u32::from(fault.kind.is_fatal());
            let justifies_death = replaced || to - from >= config.pause_tolerance;
            justifies_death && (from..=to.saturating_add(grace)).contains(&verdict.at)
        })
    }

    fn describe(&self, verdict: &Verdict) -> String {
        let names = &self.timeline.names;
        format!(
            "{} declared {} dead at {:.3} s",
            names[verdict.observer],
            names[verdict.member],
            verdict.at.as_secs_f64()
        )
    }
}

/// The name and generation of each running process.
fn running_generations(world: &World) -> BTreeSet<(&NodeName, Generation)> {
    world
        .up()
        .map(|process| (&process.name, process.node.state().generation))
        .collect()
}
