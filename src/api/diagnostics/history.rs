//! `GET /v1/history`: the event log with the agent's notes.
//!
//! A note records something that is no event, such as a stall of the agent or a change through the API.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::Event;
use crate::api::schema::{one_of, schemas};

// The values of `Note::kind`.
pub(crate) const API_CHANGE: &str = "api-change";
pub(crate) const PATH_BROKEN: &str = "path-broken";
pub(crate) const PATH_REPAIRED: &str = "path-repaired";
pub(crate) const AGENT_STALLED: &str = "agent-stalled";
pub(crate) const AGENT_CRASHED: &str = "agent-crashed";
pub(crate) const INSTANCE_LOST: &str = "instance-lost";
pub(crate) const INSTANCE_CHANGE: &str = "instance-change";
pub(crate) const MAINTENANCE: &str = "maintenance";
pub(crate) const NODE_CHECK: &str = "node-check";
pub(crate) const LOCK: &str = "lock";
pub(crate) const NOTE_KINDS: [&str; 10] = [
    API_CHANGE,
    PATH_BROKEN,
    PATH_REPAIRED,
    AGENT_STALLED,
    AGENT_CRASHED,
    INSTANCE_LOST,
    INSTANCE_CHANGE,
    MAINTENANCE,
    NODE_CHECK,
    LOCK,
];

/// One page of the history.
#[derive(Serialize, Debug, ToSchema)]
pub(crate) struct History {
    pub(crate) events: Vec<HistoryEntry>,
    /// The cursor for the next page.
    pub(crate) next: u64,
    /// The id of the newest entry in the event log.
    pub(crate) head: u64,
}

#[derive(Serialize, Debug, ToSchema)]
#[serde(untagged)]
pub(crate) enum HistoryEntry {
    Event(Event),
    Note(Note),
}

/// An entry that only the history has.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, ToSchema)]
pub(crate) struct Note {
    /// The id of the log entry that it follows. It has none of its own, so that ids stay consecutive.
    pub(crate) after: u64,
    #[schema(format = DateTime)]
    pub(crate) time: String,
    #[schema(value_type = NoteKind)]
    pub(crate) kind: String,
    /// This node, the member that observed a path, or the host that has changed.
    pub(crate) member: String,
    /// The other end of a path, or the member that a change is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) peer: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) service: Option<String>,
    /// The services that a maintenance window, or another change to their whole host, affects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) services: Vec<String>,
    /// The name of the token or certificate that made a change. Absent without authentication.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) client: Option<String>,
    /// A description for people. The wording may change.
    pub(crate) detail: String,
}

schemas! {
    NoteKind = one_of(NOTE_KINDS);
}
