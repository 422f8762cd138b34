//! Recent incidents that leave no trace in the member table. The agent reports a problem if they recur.
//!
//! A member *refutes* a suspect or dead verdict by showing that its process still runs. A *stall* is a time in which
//! this process did not run, which shows as a late timer. Long stalls count as incidents. Shorter ones matter if they
//! are frequent, so the lengths of stalls are also added up.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use crate::member::{NodeName, Status};
use crate::node::SendFailures;
use crate::protocol::{Event, EventKind, MemberEvent};

/// The time for which an incident counts towards such a problem.
pub(crate) const WINDOW: Duration = Duration::from_mins(30);
/// The time for which failed sends count.
const SENDS_WINDOW: Duration = Duration::from_secs(30);
/// The time for which a member counts as restarting after it has left or announced a restart.
pub(crate) const RESTART_TIME: Duration = Duration::from_secs(60);
/// The time over which the agent's own stalls are added up.
pub(crate) const STALLS_WINDOW: Duration = Duration::from_mins(2);
/// A running member refutes a suspicion sooner than this, so a longer one shows that it was paused.
const PAUSE_MIN: Duration = Duration::from_millis(250);
/// The lateness of timers from which a stall is an incident.
const STALL_MIN: Duration = Duration::from_secs(1);
/// The lateness of a timer from which it counts towards [`Incidents::stalled_for`].
const COUNTED_LATENESS_MIN: Duration = Duration::from_millis(250);
/// The most that one late timer adds to [`Incidents::stalled_for`].
const COUNTED_LATENESS_MAX: Duration = Duration::from_secs(1);
/// Maximum incidents kept; the oldest are dropped.
const INCIDENTS_MAX: usize = 4096;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Incident {
    /// The member was suspect or dead, and returned without a restart.
    Pause(NodeName),
    /// The member restarted without leaving or announcing it.
    Crash(NodeName),
    /// This process did not run.
    Stall,
}

/// A leave or an announced restart.
#[derive(Clone)]
struct Departure {
    at: Instant,
    kind: DepartureKind,
    has_returned: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum DepartureKind {
    Leave,
    Restart,
}

#[derive(Clone, Default)]
pub(crate) struct Incidents {
    recent: VecDeque<(Instant, Incident)>,
    /// The latest departure of each member. It keeps a planned restart from counting as a crash.
    departures: BTreeMap<NodeName, Departure>,
    /// The members that have been alive during this run and are now suspect or dead, with the time.
    failures: BTreeMap<NodeName, Instant>,
    /// The member that has just refuted a verdict. Its next event is that return, and must not count as a crash.
    refuting: Option<NodeName>,
    sends: VecDeque<(Instant, SendFailures)>,
    /// The late timers that `stalled_for` adds up, with their capped lateness.
    stalls: VecDeque<(Instant, Duration)>,
}

/// The length of the stall that `event` reveals, if it is long enough to be an incident. `StartedOver` reports a
/// suspension so long that the node has discarded its member table.
pub(super) fn stall(event: &Event) -> Option<Duration> {
    match *event {
        Event::Late(length) | Event::StartedOver { slept: length } if length >= STALL_MIN => {
            Some(length)
        }
        _ => None,
    }
}

impl Incidents {
    pub(crate) fn add(&mut self, at: Instant, incident: Incident) {
        if self.recent.len() >= INCIDENTS_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((at, incident));
    }

    pub(crate) fn on_late_timer(&mut self, lateness: Duration) {
        if lateness >= COUNTED_LATENESS_MIN {
            self.stalls
                .push_back((Instant::now(), lateness.min(COUNTED_LATENESS_MAX)));
        }
    }

    pub(super) fn on_refutation(&mut self, member: &NodeName, lasted: Duration) {
        self.refuting = Some(member.clone());
        if lasted >= PAUSE_MIN {
            self.add(Instant::now(), Incident::Pause(member.clone()));
        }
    }

    pub(super) fn on_member(&mut self, event: &MemberEvent) {
        self.track_failure(event);

        let member = &event.member;
        let is_refutation = self.refuting.take().as_ref() == Some(member);
        match (event.kind, event.from) {
            // A member that never returns from an announced restart is finally shown as left. That is no new departure.
            (EventKind::MemberLeft, Some(Status::Dead)) if self.awaited_for(member).is_some() => {}
            (EventKind::MemberLeft, _) => self.on_departure(member),
            // A known member has a new process. That was a crash, unless it had left or announced the restart.
            (EventKind::MemberRestarted | EventKind::MemberUp, Some(from)) if !is_refutation => {
                match self
                    .departures
                    .get_mut(member)
                    .filter(|departure| !departure.has_returned)
                {
                    Some(departure) => departure.has_returned = true,
                    // The member had left, although this node has no record of the departure.
                    None if from == Status::Left => {}
                    None => self.add(Instant::now(), Incident::Crash(member.clone())),
                }
            }
            _ => {}
        }
    }

    fn track_failure(&mut self, event: &MemberEvent) {
        if matches!(event.to, Status::Alive | Status::Left) {
            self.failures.remove(&event.member);
        } else if event.from == Some(Status::Alive) {
            self.failures.insert(event.member.clone(), Instant::now());
        }

        // No event tells when a dead member drops out of the table, so the map needs a bound.
        if self.failures.len() > INCIDENTS_MAX {
            let oldest = self.failures.values().min().copied();
            self.failures.retain(|_, at| Some(*at) != oldest);
        }
    }

    pub(crate) fn on_departure(&mut self, member: &NodeName) {
        self.add_departure(member, DepartureKind::Leave);
    }

    pub(super) fn on_announced_restart(&mut self, member: &NodeName) {
        self.add_departure(member, DepartureKind::Restart);
    }

    fn add_departure(&mut self, member: &NodeName, kind: DepartureKind) {
        let departure = Departure {
            at: Instant::now(),
            kind,
            has_returned: false,
        };
        self.departures.insert(member.clone(), departure);
    }

    /// The time since `member` announced a restart from which it has not returned.
    pub(crate) fn awaited_for(&self, member: &NodeName) -> Option<Duration> {
        let departure = self.departures.get(member)?;
        let is_awaited = departure.kind == DepartureKind::Restart && !departure.has_returned;
        is_awaited.then(|| departure.at.elapsed())
    }

    pub(super) fn on_send_failures(&mut self, failures: &SendFailures) {
        self.sends.push_back((Instant::now(), failures.clone()));
    }

    /// Drops what no longer counts.
    pub(super) fn expire(&mut self) {
        self.recent.retain(|(at, _)| at.elapsed() < WINDOW);
        self.sends.retain(|(at, _)| at.elapsed() < SENDS_WINDOW);
        self.stalls.retain(|(at, _)| at.elapsed() < STALLS_WINDOW);
        self.departures
            .retain(|_, departure| departure.at.elapsed() < WINDOW);
    }

    /// The number of times that each incident has occurred.
    pub(crate) fn counts(&self) -> BTreeMap<&Incident, usize> {
        let mut counts = BTreeMap::new();
        for (_, incident) in &self.recent {
            *counts.entry(incident).or_default() += 1;
        }
        counts
    }

    /// Whether this node saw `member` fail, instead of finding it failed when it joined.
    pub(crate) fn has_seen_failure(&self, member: &NodeName) -> bool {
        self.failures.contains_key(member)
    }

    /// Whether `member` has just been stopped on purpose.
    pub(crate) fn is_restarting(&self, member: &NodeName) -> bool {
        self.departures
            .get(member)
            .is_some_and(|departure| departure.at.elapsed() < RESTART_TIME)
    }

    /// The sum of the agent's recent stalls. Each counts for at most a second, so that only frequent ones
    /// add up.
    pub(crate) fn stalled_for(&self) -> Duration {
        self.stalls.iter().map(|&(_, length)| length).sum()
    }

    /// The recent reports of failed sends. Each covers one interval.
    pub(crate) fn send_failures(&self) -> impl Iterator<Item = &SendFailures> {
        self.sends.iter().map(|(_, failures)| failures)
    }

    /// Drops the pauses and crashes of the members that `is_excused` selects.
    pub(crate) fn excuse(&mut self, is_excused: impl Fn(&NodeName) -> bool) {
        self.recent.retain(|(_, incident)| match incident {
            Incident::Pause(member) | Incident::Crash(member) => !is_excused(member),
            Incident::Stall => true,
        });
    }
}
