//! Entries of the event log. The store and handlers use the same format.
//!
//! The origin of a user event is the member that sent it, and its generation identifies one run of that member.
//! A sender can give an event an idempotency key, so that a retry is not delivered twice. If two different events use
//! the same key, one wins. The loser is *overruled* if this log already has it, and *rejected* if it arrives later.
//!
//! A drain takes a service instance out of discovery without deregistering it.

use std::borrow::Cow;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::schema::{labels, one_of, schemas};
use crate::api::{Evidence, schema};
use crate::member::Health;
use crate::protocol;

/// The kind of a user event.
pub(crate) const USER_KIND: &str = "user";
/// The kind of an idempotency key conflict.
pub(crate) const CONFLICT_KIND: &str = "conflict";
/// The kind of an entry that reports lost events.
pub(crate) const GAP_KIND: &str = "gap";
/// The kind of a change of a service instance's health.
pub(crate) const HEALTH_KIND: &str = "service-health";

/// An entry in the event log. Fields that do not apply to its kind are absent. A `conflict` with
/// `member` is a name conflict; one with `overruled` is the winner of two events that used the same
/// idempotency key, and one with `rejected` names a loser that arrived after its winner.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Event {
    /// The position in this node's log. Ids increase and are never reused, even after a restart.
    pub(crate) id: u64,
    #[schema(format = DateTime)]
    pub(crate) time: String,
    #[schema(value_type = EventKind)]
    pub(crate) kind: Cow<'static, str>,
    #[serde(flatten)]
    pub(crate) what: EventFields,
}

/// The fields that depend on the kind.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
#[serde(untagged)]
pub(crate) enum EventFields {
    Member(Box<MemberEvent>),
    User(Box<UserEvent>),
    Gap(Gap),
    Health(Box<HealthEvent>),
}

/// A change to the member table.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct MemberEvent {
    pub(crate) member: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    pub(crate) address: Option<SocketAddr>,
    /// For a name conflict, the address of the other process.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    pub(crate) other_address: Option<SocketAddr>,
    pub(crate) generation: u64,
    // A counter that the member raises to refute a suspicion.
    pub(crate) incarnation: u32,
    // `from` and `to` are the member's status before and after the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = schema::Status)]
    pub(crate) from: Option<Cow<'static, str>>,
    #[schema(value_type = schema::Status)]
    pub(crate) to: Cow<'static, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) evidence: Option<Evidence>,
    /// For `member-updated`, up to 16 changed keys: `tag:KEY`, `instance:ID`, `health:ID` or
    /// `node-checks`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) keys: Vec<String>,
    /// The number of further changed keys, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) more_keys: Option<usize>,
    /// The meaning of each `instance:ID` in `keys`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) instances: Vec<InstanceChange>,
}

/// A change of a service instance's definition.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct InstanceChange {
    pub(crate) id: String,
    pub(crate) service: String,
    /// `added`, `changed` or `removed`.
    pub(crate) change: Cow<'static, str>,
}

/// A user event.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct UserEvent {
    /// The cluster-wide id, by which every node deduplicates the event.
    pub(crate) uid: String,
    pub(crate) name: String,
    /// The payload, if it is valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) payload: Option<String>,
    /// The payload, if it is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(content_encoding = "base64", nullable = false)]
    pub(crate) payload_base64: Option<String>,
    /// The member that sent the event.
    pub(crate) origin: String,
    pub(crate) origin_generation: u64,
    /// The sequence number within the origin's generation and delivery mode.
    pub(crate) sequence: u64,
    #[schema(value_type = schema::Delivery)]
    pub(crate) delivery: Cow<'static, str>,
    /// When the origin accepted the event, by its own clock.
    #[schema(format = DateTime)]
    pub(crate) sent: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) overruled: Option<Overruled>,
}

/// An event in this log that lost to another with the same idempotency key.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Overruled {
    pub(crate) id: u64,
    pub(crate) origin: String,
    pub(crate) origin_generation: u64,
    pub(crate) sequence: u64,
}

/// A range of at-least-once events that a node could not obtain, or one event that it `rejected`.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Gap {
    /// The member that sent the events.
    pub(crate) origin: String,
    /// The origin's generation at that time.
    pub(crate) origin_generation: u64,
    /// The first missing sequence number.
    pub(crate) first_sequence: u64,
    /// The last missing sequence number.
    pub(crate) last_sequence: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) rejected: Option<Rejected>,
}

/// An event that was not delivered, because its idempotency key belongs to a different event.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Rejected {
    pub(crate) name: String,
    #[schema(value_type = schema::Delivery)]
    pub(crate) delivery: Cow<'static, str>,
    /// The id of the winning event in this log.
    pub(crate) winner_id: u64,
}

/// A change in the combined state of a service instance's checks.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct HealthEvent {
    pub(crate) member: String,
    pub(crate) service: String,
    /// The instance's ID.
    pub(crate) instance: String,
    pub(crate) previous: Health,
    pub(crate) health: Health,
    /// The failing check and its output.
    pub(crate) reason: String,
    /// The operator's note, if a drain is the reason. It may be empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) drain_note: Option<String>,
}

/// The kinds of all entries. `CONFLICT_KIND` is not added, because a name conflict has the same label.
pub(crate) fn event_kinds() -> impl Iterator<Item = &'static str> {
    labels!(protocol::EventKind).chain([USER_KIND, GAP_KIND, HEALTH_KIND])
}

schemas! {
    EventKind = one_of(event_kinds());
}
