//! Finds what one target, a handler or webhook that receives problems, has not been told yet.
//!
//! A `Ledger` says which problems the target believes to be open. Every agent sends its own problems, but only the
//! target's *candidates*, up to three agents, send those of the cluster. `Peers::turn` is set if this agent is one.
//! Candidates gossip their ledgers in a `Report`, so that they do not repeat each other's messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::key::{self, Key};
use super::ledger::{Ledger, Record};
use super::message::{self, Item};
use super::reports::{Peers, Report};
use super::schedule::{Change, Schedule, State};
use crate::api::{Problem, ProblemKind};
use crate::daemon::handlers::Recipient;
use crate::daemon::services::cluster_catalog::View;
use crate::daemon::services::cluster_catalog::table::ServiceTable;
use crate::member::{Health, Status};
use crate::node::MemberView;
use crate::store::outbox::{PROBLEM_KIND, Subject};
use crate::telemetry::incidents::{Incidents, RESTART_TIME};

/// The time for which a former candidate keeps its ledger, so that its successor can copy it.
const HANDOVER: Duration = Duration::from_secs(60);
/// Further problems wait until others have ended. This bounds the size of the gossiped report and of a message.
const PROBLEMS_MAX: usize = 1000;

pub(super) struct Sender {
    pub(super) recipient: Recipient,
    schedule: Schedule,
    /// The problems that exist as far as this agent knows.
    current: BTreeMap<Key, Problem>,
    /// The last time at which this agent was a candidate.
    candidate_at: Duration,
}

impl Sender {
    pub(super) fn new(recipient: Recipient) -> Self {
        Sender {
            schedule: Schedule::new(recipient.after),
            recipient,
            current: BTreeMap::new(),
            candidate_at: Duration::ZERO,
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.recipient.target.name
    }

    /// Takes the problems that the agent has `listed` at `now`, and returns the body of a message if one is due.
    pub(super) fn step(
        &mut self,
        now: Duration,
        listed: Vec<Problem>,
        peers: &Peers<'_>,
        record: &mut Record,
        view: &View,
        incidents: &Incidents,
    ) -> Option<String> {
        let snapshot = &view.snapshot;

        // A candidate learns what the others have delivered. So does a former one that has a message queued, which may
        // have become redundant. Any other agent drops the cluster's entries once a successor could have copied them.
        if peers.turn.is_some() || !record.queued.of_cluster().is_empty() {
            self.candidate_at = now;
            for (_, report) in &peers.reports {
                record.delivered.merge(&report.delivered);
            }
        } else if now > self.candidate_at + HANDOVER && snapshot.has_peers() {
            record.forget_cluster();
        }

        let told = record.told();
        self.update_current(listed, &told, view, incidents);

        let unsent = self.unsent(now, &told, peers, view);
        let due = self.schedule.due(now, unsent, peers.turn.unwrap_or(0));
        let items = Vec::from_iter(due.into_iter().filter_map(|(key, state)| {
            let sequence = told.sequence(&key).checked_add(1)?;
            record.queued.note(key.clone(), sequence);
            let problem = match state {
                State::Open => self.current.get(&key)?.clone(),
                State::Ended => message::ended(&key, snapshot)?,
            };
            Some(Item {
                key,
                state,
                sequence,
                problem,
            })
        }));

        record.prune(|key| peers.has_open(key));
        (!items.is_empty()).then(|| message::body(self.name(), items, snapshot))
    }

    /// The report for the other agents: the cluster's delivered changes, and the open problems that this agent still
    /// sees.
    pub(super) fn report(&self, record: &Record) -> Report {
        let delivered = record.delivered.of_cluster();
        let listed = delivered
            .open_keys()
            .filter(|key| self.current.contains_key(key));
        Report {
            listed: BTreeSet::from_iter(listed.cloned()),
            delivered,
        }
    }

    /// Replaces `current` with the `listed` problems that concern this target.
    fn update_current(
        &mut self,
        listed: Vec<Problem>,
        told: &Ledger,
        view: &View,
        incidents: &Incidents,
    ) {
        // A restarting member's failing checks are not listed for a minute, although nothing has repaired them. Its
        // open problems are therefore carried over, so that they do not seem to end.
        let is_restarting = |name: &String| {
            name.parse()
                .is_ok_and(|name| incidents.is_restarting(&name))
        };
        self.current
            .retain(|key, problem| told.is_open(key) && problem.members.iter().any(is_restarting));

        // The filter applies only to new problems. An open one has not ended if the filter or a member's tags change.
        let local = view.snapshot.local.as_str();
        let keyed = listed
            .into_iter()
            .flat_map(|problem| key::split(problem, local));
        let (open, mut new): (Vec<_>, Vec<_>) = keyed.partition(|(key, _)| told.is_open(key));
        new.retain(|(key, problem)| self.selects(key, problem, view));
        new.truncate(PROBLEMS_MAX.saturating_sub(open.len()));
        self.current.extend(open.into_iter().chain(new));
    }

    /// Whether the target's filter takes `problem`. The kind in the key counts too: a partition has `member-dead` keys,
    /// so a filter for `member-dead` also selects it.
    fn selects(&self, key: &Key, problem: &Problem, view: &View) -> bool {
        let names = [
            problem.kind.as_str(),
            key.kind().map_or("", ProblemKind::as_str),
        ];
        let takes = |member: &str| {
            let metadata = view
                .snapshot
                .member(member)
                .and_then(|member| member.metadata.as_ref());
            let tags = metadata.map(|metadata| &metadata.tags as _);
            let subject = |name| Subject {
                kind: PROBLEM_KIND,
                name,
                tags,
            };
            names
                .into_iter()
                .any(|name| self.recipient.target.filter.takes(&subject(name)))
        };
        // A filter can require tags. A problem that names no member is judged by those of this agent.
        if problem.members.is_empty() {
            return takes(view.snapshot.local.as_str());
        }

        // A service's problem names only the host of its worst instance, so the other failing hosts are tried too.
        let table = ServiceTable::of(view);
        let instances = problem
            .service
            .iter()
            .flat_map(|service| table.instances(service));
        let mut failing = instances.filter(|instance| instance.health() != Health::Passing);
        problem.members.iter().any(|member| takes(member))
            || failing.any(|instance| takes(instance.host.member.name.as_str()))
    }

    /// The problems that have begun or ended since the target was `told`.
    fn unsent(&self, now: Duration, told: &Ledger, peers: &Peers<'_>, view: &View) -> Vec<Change> {
        let begun = self.current.keys().filter(|key| !told.is_open(key));

        let listed_elsewhere = peers.listed();
        // A problem's absence proves its end only if this agent would otherwise see it. The agent must be looking for
        // it, know its kind (a newer release may have sent it), and have run long enough for it to appear.
        let would_see = |key: &Key| {
            let is_looking = key.is_own() || peers.turn.is_some();
            is_looking
                && key.kind().is_some()
                && now > RESTART_TIME
                && !may_be_on_unknown_host(key, view)
        };
        let is_gone =
            |key: &Key| !self.current.contains_key(key) && !listed_elsewhere.contains(key);
        let ended = told
            .open_keys()
            .filter(|key| would_see(key) && is_gone(key));

        let begun = begun.map(|key| (key.clone(), State::Open));
        begun
            .chain(ended.map(|key| (key.clone(), State::Ended)))
            .collect()
    }
}

/// Whether `key` is about a service that only seems to be gone. An agent that has started after a member's death may
/// have no record of that member's services.
fn may_be_on_unknown_host(key: &Key, view: &View) -> bool {
    let is_unknown =
        |member: &MemberView| member.status == Status::Dead && member.metadata.is_none();
    key.kind() == Some(ProblemKind::ServiceDown)
        && ServiceTable::of(view)
            .instances(key.subject())
            .next()
            .is_none()
        && view.snapshot.members.iter().any(is_unknown)
}
