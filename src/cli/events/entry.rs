//! Reads an entry of the event log or the history, and describes it for `watch`, `history` and `top`.
//!
//! The history consists of the log's events and of *notes*, which record other facts, such as a change made through
//! the API or a broken network path.

use serde::Deserialize;
use serde_json::Value;

use crate::api::{
    EventFields, Evidence, GAP_KIND, Gap, HealthEvent, MemberEvent, UserEvent, describe_drain,
};
use crate::cli::Failure;
use crate::cli::client::Client;
use crate::cli::client::requests::read;
use crate::cli::display::names::FullNames;
use crate::cli::output::escape;
use crate::cli::service::short_reason;

/// Characters of a payload that are shown on a line.
const PAYLOAD_SHOWN: usize = 80;

/// An entry of any kind, including those that only a newer agent knows.
#[derive(Deserialize)]
pub(crate) struct Entry {
    /// This is 0 for a note, which has no id.
    #[serde(default)]
    pub(crate) id: u64,
    pub(crate) time: String,
    pub(crate) kind: String,
    pub(crate) member: Option<String>,
    /// This is `None` for a note, and for an event of an unknown form.
    #[serde(skip)]
    pub(crate) fields: Option<EventFields>,
}

impl Entry {
    /// # Errors
    /// The entry lacks a time or a kind.
    pub(crate) fn read(json: &Value) -> Result<Self, Failure> {
        Ok(Entry {
            fields: EventFields::deserialize(json).ok(),
            ..read(json)?
        })
    }

    /// Restores the full names of the member and of the origin, which is an event's sender. The log has a shortened
    /// form of very long names.
    pub(crate) fn with_full_names(mut self, names: &mut FullNames, client: &Client) -> Self {
        let origin = match &mut self.fields {
            Some(EventFields::User(event)) => Some(&mut event.origin),
            Some(EventFields::Gap(gap)) => Some(&mut gap.origin),
            _ => None,
        };
        for name in self.member.iter_mut().chain(origin) {
            names.expand(client, name);
        }
        self
    }

    /// The member, followed by the instance if the entry is about one.
    pub(crate) fn subjects(&self) -> Vec<String> {
        let instance = match &self.fields {
            Some(EventFields::Health(event)) => Some(&event.instance),
            _ => None,
        };
        self.member
            .iter()
            .chain(instance)
            .map(|name| escape(name))
            .collect()
    }

    /// The text that follows the member in `watch`. It starts with a space unless it is empty.
    pub(crate) fn details(&self) -> String {
        escape(&match &self.fields {
            Some(EventFields::Member(event)) => {
                let address = event.address.map(|address| format!(" {address}"));
                address.unwrap_or_default() + &status_change(event)
            }
            Some(EventFields::Health(event)) => {
                let change = format!("{} -> {}", event.previous.as_str(), event.health.as_str());
                format!(" {} {change} {}", event.instance, event.reason)
                    .trim_end()
                    .into()
            }
            Some(EventFields::User(event)) => user_event(event),
            Some(EventFields::Gap(gap)) => lost_events(&self.kind, gap),
            None => String::new(),
        })
    }

    /// The text that follows the [`subjects`](Self::subjects) in `history` and `top`. It starts with a space unless
    /// it is empty.
    pub(crate) fn summary(&self) -> String {
        match &self.fields {
            Some(EventFields::Member(event)) => {
                escape(&(status_change(event) + &changed_keys(event)))
            }
            Some(EventFields::Health(event)) => escape(health_change(event).trim_end()),
            _ => self.details(),
        }
    }
}

/// ` suspect -> dead phi=9.8 rule=own`
fn status_change(event: &MemberEvent) -> String {
    let to = &event.to;
    let change = match event.from.as_deref().unwrap_or("new") {
        from if from == to => format!(" {to}"),
        from => format!(" {from} -> {to}"),
    };
    change + &event.evidence.as_ref().map(evidence).unwrap_or_default()
}

/// `phi` is the failure detector's suspicion level, and `rule` the source of the change. The witnesses are the peers
/// whose probes failed too.
fn evidence(evidence: &Evidence) -> String {
    let mut text = format!(" phi={} rule={}", Value::from(evidence.phi), evidence.rule);
    if let Some(reporter) = &evidence.told_by {
        text += &format!(" told-by={reporter}");
    }

    // The witnesses and the silence are known only if a failure detector made the decision: this node's, which leaves a
    // `report`, or that of the member in `decided_by`.
    if evidence.report.is_some() || evidence.decided_by.is_some() {
        text += &format!(
            " witnesses={} silence={}ms",
            evidence.witnesses, evidence.silence_ms
        );
    }
    text
}

/// Lists what an update has changed, as in ` tag:zone added instance:db-1`. Only the key of an instance is preceded by
/// a verb: `added`, `changed` or `removed`.
fn changed_keys(event: &MemberEvent) -> String {
    let describe = |key: &String| {
        let id = key.strip_prefix("instance:");
        let instances = event
            .instances
            .iter()
            .filter(|instance| id == Some(&instance.id));
        let changes = Vec::from_iter(instances.map(|instance| &*instance.change)).join(" and ");
        format!(" {}", format!("{changes} {key}").trim_start())
    };
    event.keys.iter().map(describe).collect()
}

/// ` passing -> critical disk full`. If an operator has drained the instance, the drain replaces the new health.
fn health_change(event: &HealthEvent) -> String {
    let state = match &event.drain_note {
        Some(note) => describe_drain(note),
        None => format!(
            "{} {}",
            event.health.as_str(),
            short_reason(&event.reason, &event.instance)
        ),
    };
    format!(" {} -> {state}", event.previous.as_str())
}

/// ` deploy from n1 #4 at-least-once: v1`
fn user_event(event: &UserEvent) -> String {
    let mut text = format!(
        " {} from {} #{} {}",
        event.name, event.origin, event.sequence, event.delivery
    );
    // An event that is already in the log has lost its idempotency key to this one.
    if let Some(overruled) = &event.overruled {
        text += &format!(" overrules event {}", overruled.id);
    }

    match (event.payload.as_deref(), &event.payload_base64) {
        (Some(""), _) | (None, None) => {}
        (Some(payload), _) => {
            text += ": ";
            text.extend(payload.chars().take(PAYLOAD_SHOWN));
            if payload.chars().count() > PAYLOAD_SHOWN {
                text += "...";
            }
        }
        (None, Some(base64)) => {
            // Four base64 characters encode three bytes.
            let bytes = base64.trim_end_matches('=').len() * 3 / 4;
            text += &format!(": {bytes} bytes");
        }
    }
    text
}

/// Describes events that were not delivered. They were either lost, as in ` lost #3 to #9 from n1 (generation 7)`, or
/// another event had the same idempotency key, as in ` deploy from n2 #4 lost its key to event 17`.
fn lost_events(kind: &str, gap: &Gap) -> String {
    let origin = &gap.origin;
    let first = gap.first_sequence;
    let mut text = String::new();
    if kind == GAP_KIND {
        let generation = gap.origin_generation;
        text += &format!(
            " lost #{first} to #{} from {origin} (generation {generation})",
            gap.last_sequence
        );
    }
    if let Some(rejected) = &gap.rejected {
        let winner = rejected.winner_id;
        text += &format!(
            " {} from {origin} #{first} lost its key to event {winner}",
            rejected.name
        );
    }
    text
}
