//! Coverage counters, which show what a swarm has exercised.
//!
//! A counter has a group and a label, such as `fault` and `crash`. A swarm that leaves a required
//! counter at zero has not tested that feature, even if all its runs pass.

use std::collections::BTreeMap;
use std::fmt;

use rumord::internals::protocol::{
    Direction, Event, EventKind, JoinOutcome, ProbeKind, ProbeOutcome, SuspicionOutcome,
};
use rumord::internals::wire::MessageKind;
use serde::{Deserialize, Serialize};

use super::plan::events::Batch;
use super::plan::fault::{ANNOUNCE_RESTART, Fault};
use super::plan::key_changes::KeyChange;
use super::plan::metadata::MetadataEdit;
use super::plan::operations::{FleetOperation, OperationKind};
use crate::engine::world::World;
use crate::net::network::Dropped;

/// A counter, given by its group and its label.
type Item = (&'static str, &'static str);

/// Counts over one run, or over a swarm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Coverage {
    /// The counts by group, then by label.
    counts: BTreeMap<String, BTreeMap<String, u64>>,
}

impl Coverage {
    /// Adds one to a counter.
    pub fn count(&mut self, group: &'static str, label: &'static str) {
        self.add(group, label, 1);
    }

    fn add(&mut self, group: &str, label: &str, amount: u64) {
        let labels = self.counts.entry(group.to_owned()).or_default();
        *labels.entry(label.to_owned()).or_insert(0) += amount;
    }

    /// Adds another run's counts.
    pub fn merge(&mut self, other: &Coverage) {
        for (group, label, amount) in other.counts() {
            self.add(group, label, amount);
        }
    }

    /// All counts with their groups and labels, sorted.
    pub fn counts(&self) -> impl Iterator<Item = (&str, &str, u64)> {
        self.counts.iter().flat_map(|(group, labels)| {
            let labels = labels.iter();
            labels.map(move |(label, &amount)| (group.as_str(), label.as_str(), amount))
        })
    }

    /// Adds the messages, probes, events and packet faults of a world since it began. A second call
    /// would count them again.
    pub fn take_in(&mut self, world: &World) {
        for process in world.processes() {
            let stats = process.node.stats();
            for ((direction, kind, _), amount) in stats.messages.iter() {
                if direction == Direction::Received {
                    self.add("message", kind.as_str(), amount);
                }
            }
            for ((kind, outcome), amount) in stats.probes.iter() {
                self.add("probe", kind.as_str(), amount);
                self.add("outcome", outcome.as_str(), amount);
            }
            for (outcome, amount) in stats.suspicions.iter() {
                self.add("suspicion", outcome.as_str(), amount);
            }
            for (_, event) in &process.events {
                self.count_event(event);
            }
        }

        self.add("event", "watched", world.accepted_watches());

        let tally = world.tally();
        for (reason, &amount) in &tally.dropped {
            self.add("lost", reason.as_str(), amount);
        }
        self.add("link", "duplicated", tally.duplicated);
        self.add("link", "delayed", tally.delayed);
        self.add("link", "damaged", tally.damaged);
    }

    fn count_event(&mut self, event: &Event) {
        match event {
            Event::Member(event) => self.count("event", event.kind.as_str()),
            Event::Join { outcome, .. } => self.count("join", join_label(outcome)),
            Event::GenerationRaised(_) => self.count("event", "generation-raised"),
            Event::LeaveCompleted { .. } => self.count("event", "leave-completed"),
            Event::User(_) => self.count("event", "user"),
            Event::UserMissed { .. } => self.count("event", "user-missed"),
            Event::ClockSkew { .. } => self.count("event", "clock-skew"),
            Event::StartedOver { .. } => self.count("event", "started-over"),
            Event::Mistake { status, .. } => self.count("mistake", status.as_str()),
            Event::KeyringChanged(_) => self.count("event", "keyring-changed"),
            Event::KeyringPolled(_) => self.count("event", "keyring-polled"),
            Event::Examined(_) => self.count("event", "examined"),
            Event::QueryReplied { reply, .. } => self.count("query", reply.outcome.as_str()),
            Event::ForgottenWhileRunning => self.count("event", "forgotten-while-running"),
            Event::Reverted(_) => self.count("event", "reverted"),
            Event::EarlierEventsSkipped(_) => self.count("event", "skipped-by-age"),
            Event::EventsNotHandedOver(_) => self.count("event", "not-handed-over"),
            Event::EventsPartlyHandedOver(_) => self.count("event", "partly-handed-over"),
            // `missing` requires none of the others.
            _ => {}
        }
    }

    /// Counts the events that a process does not keep.
    pub(crate) fn count_measurement(&mut self, event: &Event) {
        match event {
            Event::MetadataPatched => self.count("metadata", "patched"),
            Event::MetadataFetched => self.count("metadata", "fetched"),
            Event::CoordinateMoved(_) => self.count("event", "coordinate-moved"),
            _ => {}
        }
    }

    pub(crate) fn amount(&self, group: &str, label: &str) -> u64 {
        let labels = self.counts.get(group);
        labels
            .and_then(|labels| labels.get(label))
            .copied()
            .unwrap_or(0)
    }

    /// The required items that were never covered.
    #[must_use]
    pub fn missing(&self) -> Vec<Item> {
        let mut missing = [
            required_faults(),
            required_commands(),
            required_events(),
            required_workloads(),
            required_protocol_activity(),
            required_network_effects(),
        ]
        .concat();
        missing.retain(|&(group, label)| self.amount(group, label) == 0);
        missing
    }
}

/// The counters of one group.
fn items(group: &'static str, labels: impl IntoIterator<Item = &'static str>) -> Vec<Item> {
    labels.into_iter().map(|label| (group, label)).collect()
}

/// Every kind of fault, new and repeated idempotency keys, and some rare results of faults.
fn required_faults() -> Vec<Item> {
    let situations = [
        "metadata-arrives-in-fragments",
        "refusal-without-an-exit",
        "peers-that-left-together-meet",
        "unsynced-writes-are-lost",
    ];
    [
        items("fault", Fault::WORDS),
        items("fault", [ANNOUNCE_RESTART, "stall-disk"]),
        items("key", ["new", "known"]),
        items("fault", ["firewall"]),
        items("situation", situations),
    ]
    .concat()
}

/// Every kind of metadata change, command and fleet operation.
fn required_commands() -> Vec<Item> {
    [
        items("saying", MetadataEdit::WORDS),
        items("command", OperationKind::ALL.map(OperationKind::label)),
        items("command", FleetOperation::ALL.map(FleetOperation::label)),
        items(
            "fleet",
            ["other-settings", "revert", "running-revert", "calm-clone"],
        ),
    ]
    .concat()
}

/// What nodes must have told their applications.
fn required_events() -> Vec<Item> {
    let events = [
        "forgotten-while-running",
        "reverted",
        "skipped-by-age",
        "not-handed-over",
        "partly-handed-over",
    ];
    [
        items("event", events),
        items("metadata", ["patched", "fetched"]),
        items(
            "query",
            ["responded", "no-handler", "timed-out", "unreachable"],
        ),
        items("event", ["coordinate-moved", "watched"]),
    ]
    .concat()
}

/// Every kind of user event, keyring change and traffic report.
fn required_workloads() -> Vec<Item> {
    [
        items("sending", Batch::WORDS),
        items("rekeying", KeyChange::WORDS),
        items("reporting", ["failed", "answered"]),
    ]
    .concat()
}

/// Every kind of message, member event and probe, and the results of probes, suspicions and joins.
fn required_protocol_activity() -> Vec<Item> {
    let messages = MessageKind::ALL.iter().map(|kind| kind.as_str());
    let events = EventKind::ALL.iter().map(|kind| kind.as_str());
    let probes = ProbeKind::ALL.iter().map(|kind| kind.as_str());
    let probe_outcomes = ProbeOutcome::ALL.iter().map(|outcome| outcome.as_str());
    let suspicions = SuspicionOutcome::ALL.iter().map(|outcome| outcome.as_str());
    let joins = [
        "joined",
        "itself",
        "unreachable",
        "name-conflict",
        "future-generation",
    ];
    [
        items("message", messages),
        items("event", events),
        items("event", ["generation-raised", "leave-completed"]),
        items("probe", probes),
        items("outcome", probe_outcomes),
        items("suspicion", suspicions),
        items("mistake", ["suspect", "dead"]),
        items("join", joins),
    ]
    .concat()
}

/// What the network must have done to packets.
fn required_network_effects() -> Vec<Item> {
    let drops = [
        Dropped::Loss,
        Dropped::Cut,
        Dropped::NoListener,
        Dropped::Outage,
    ];
    [
        items("lost", drops.map(|reason| reason.as_str())),
        items("link", ["duplicated", "delayed", "damaged"]),
    ]
    .concat()
}

fn join_label(outcome: &JoinOutcome) -> &'static str {
    match outcome {
        JoinOutcome::Joined { .. } => "joined",
        JoinOutcome::Itself => "itself",
        JoinOutcome::Unreachable => "unreachable",
        JoinOutcome::Refused(reason) => reason.as_str(),
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut group = "";
        for (next_group, label, amount) in self.counts() {
            if next_group != group {
                let start = if group.is_empty() { "" } else { "\n" };
                write!(f, "{start}  {next_group:<10}")?;
                group = next_group;
            }
            write!(f, " {label} {amount}")?;
        }
        Ok(())
    }
}
