//! Coverage counters, which show what a swarm has exercised.

use std::collections::BTreeMap;
use std::fmt;

use rumord::protocol::{
    Direction, Event, EventKind, JoinOutcome, Notification, ProbeKind, ProbeOutcome, RefusalReason,
    SuspicionOutcome, WatchAction,
};
use rumord::wire::MessageKind;
use serde::{Deserialize, Serialize};

use super::plan::events::PlannedEvents;
use super::plan::fault::{ANNOUNCE_RESTART, Fault};
use super::plan::key_changes::Step as KeyChange;
use super::plan::metadata::MetadataEdit;
use super::plan::operations::{FleetOperation, OperationKind};
use super::plan::reports::PlannedReport;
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
    pub fn count(&mut self, group: &'static str, word: &'static str) {
        self.add(group, word, 1);
    }

    fn add(&mut self, group: &str, word: &str, amount: u64) {
        let words = self.counts.entry(group.to_owned()).or_default();
        *words.entry(word.to_owned()).or_insert(0) += amount;
    }

    /// Adds another run's counts.
    pub fn merge(&mut self, other: &Coverage) {
        for (group, word, amount) in other.counts() {
            self.add(group, word, amount);
        }
    }

    /// All counts with their groups and words, sorted.
    pub fn counts(&self) -> impl Iterator<Item = (&str, &str, u64)> {
        self.counts.iter().flat_map(|(group, words)| {
            let words = words.iter();
            words.map(move |(word, &amount)| (group.as_str(), word.as_str(), amount))
        })
    }

    /// Counts everything that a world has seen since it began.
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
            Event::MetadataSet(_) => self.count("event", "metadata-set"),
            Event::ClockSkew { .. } => self.count("event", "clock-skew"),
            Event::StartedOver { .. } => self.count("event", "started-over"),
            Event::Mistake { status, .. } => self.count("mistake", status.as_str()),
            Event::KeyringChanged(_) => self.count("event", "keyring-changed"),
            Event::KeyringPolled(_) => self.count("event", "keyring-polled"),
            Event::Examined(_) => self.count("event", "examined"),
            Event::KeyringSet(_) | Event::ProbeAnswered(_) | Event::Late(_) => {}
        }
    }

    pub(crate) fn count_notification(&mut self, notification: &Notification) {
        match notification {
            Notification::QueryReplied { reply, .. } => self.count("query", reply.outcome.as_str()),
            Notification::ForgottenWhileRunning => self.count("event", "forgotten-while-running"),
            Notification::Reverted(_) => self.count("event", "reverted"),
            Notification::EarlierEventsSkipped(_) => self.count("event", "skipped-by-age"),
            Notification::EventsNotHandedOver(_) => self.count("event", "not-handed-over"),
            Notification::EventsPartlyHandedOver(_) => self.count("event", "partly-handed-over"),
            Notification::MetadataPatched => self.count("metadata", "patched"),
            Notification::MetadataFetched => self.count("metadata", "fetched"),
            Notification::CoordinateMoved(_) => self.count("event", "coordinate-moved"),
            Notification::Watch(WatchAction::Accept { .. }) => self.count("event", "watched"),
            _ => {}
        }
    }

    pub(crate) fn amount(&self, group: &str, word: &str) -> u64 {
        let words = self.counts.get(group);
        words
            .and_then(|words| words.get(word))
            .copied()
            .unwrap_or(0)
    }

    /// The required items that were never covered.
    #[must_use]
    pub fn missing(&self) -> Vec<Item> {
        let mut required: Vec<Item> = Vec::new();
        required.extend(Fault::WORDS.map(|word| ("fault", word)));
        required.push(("fault", ANNOUNCE_RESTART));
        required.extend([("fault", "stall-disk"), ("key", "new"), ("key", "known")]);
        required.extend([
            ("fault", "firewall"),
            ("situation", "metadata-arrives-in-fragments"),
            ("situation", "refusal-without-an-exit"),
            ("situation", "peers-that-left-together-meet"),
        ]);
        required.push(("situation", "unsynced-writes-are-lost"));

        required.extend(MetadataEdit::WORDS.map(|word| ("saying", word)));
        required.extend(OperationKind::ALL.map(|kind| ("command", kind.label())));
        required.extend(FleetOperation::ALL.map(|operation| ("command", operation.label())));
        required.extend(
            ["other-settings", "revert", "running-revert", "calm-clone"]
                .map(|word| ("fleet", word)),
        );

        let events = [
            "forgotten-while-running",
            "reverted",
            "skipped-by-age",
            "not-handed-over",
            "partly-handed-over",
        ];
        required.extend(events.map(|word| ("event", word)));
        required.extend(["patched", "fetched"].map(|word| ("metadata", word)));
        let outcomes = ["responded", "no-handler", "timed-out", "unreachable"];
        required.extend(outcomes.map(|word| ("query", word)));
        required.extend(["coordinate-moved", "watched"].map(|word| ("event", word)));

        required.extend(PlannedEvents::WORDS.map(|word| ("sending", word)));
        required.extend(KeyChange::WORDS.map(|word| ("rekeying", word)));
        required.extend(PlannedReport::WORDS.map(|word| ("reporting", word)));
        required.extend(
            MessageKind::ALL
                .iter()
                .map(|kind| ("message", kind.as_str())),
        );
        required.extend(EventKind::ALL.iter().map(|kind| ("event", kind.as_str())));
        required.extend(["generation-raised", "leave-completed"].map(|word| ("event", word)));
        required.extend(ProbeKind::ALL.iter().map(|kind| ("probe", kind.as_str())));
        required.extend(
            ProbeOutcome::ALL
                .iter()
                .map(|outcome| ("outcome", outcome.as_str())),
        );
        required.extend(
            SuspicionOutcome::ALL
                .iter()
                .map(|outcome| ("suspicion", outcome.as_str())),
        );
        required.extend(["suspect", "dead"].map(|word| ("mistake", word)));

        let joins = [
            "joined",
            "itself",
            "unreachable",
            "name-conflict",
            "future-generation",
        ];
        required.extend(joins.map(|word| ("join", word)));

        let lost = [
            Dropped::Loss,
            Dropped::Cut,
            Dropped::NoListener,
            Dropped::Outage,
        ];
        required.extend(lost.map(|reason| ("lost", reason.as_str())));
        required.extend(["duplicated", "delayed", "damaged"].map(|word| ("link", word)));

        required.retain(|&(group, word)| self.amount(group, word) == 0);
        required
    }
}

fn join_label(outcome: &JoinOutcome) -> &'static str {
    match outcome {
        JoinOutcome::Joined { .. } => "joined",
        JoinOutcome::Itself => "itself",
        JoinOutcome::Unreachable => "unreachable",
        JoinOutcome::Refused(RefusalReason::Unavailable) => "unavailable",
        JoinOutcome::Refused(reason) => reason.as_str(),
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut group = "";
        for (next_group, word, amount) in self.counts() {
            if next_group != group {
                let start = if group.is_empty() { "" } else { "\n" };
                write!(f, "{start}  {next_group:<10}")?;
                group = next_group;
            }
            write!(f, " {word} {amount}")?;
        }
        Ok(())
    }
}
