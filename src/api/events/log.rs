//! `GET /v1/events`: pages of the event log, and the delivery state of an event.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::schema::{one_of, schemas};
use crate::api::{Event, Gap};

/// One page of the log.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
// Readers use `serde_json::Value` for `E`, in order to keep kinds and fields that they do not know.
#[schema(bound = "")]
pub(crate) struct Events<E = Event> {
    #[schema(value_type = Vec<Event>)]
    pub(crate) events: Vec<E>,
    /// The cursor for the next read.
    pub(crate) next: u64,
    /// The id of the newest entry.
    pub(crate) head: u64,
    /// `gap` or `ahead` if the cursor has expired or is from another node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = CursorReset)]
    pub(crate) reset: Option<Cow<'static, str>>,
}

/// A log entry, with its delivery state if this node sent it.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct EventDetails {
    #[serde(flatten)]
    pub(crate) event: Event,
    #[serde(flatten)]
    pub(crate) delivery: Option<DeliveryState>,
}

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct DeliveryState {
    /// Alive members that have the event or joined after it.
    pub(crate) delivered: Vec<String>,
    /// Alive and dead members that have not acknowledged the event.
    pub(crate) owed: Vec<String>,
    /// Members that logged a gap in place of the event.
    pub(crate) missed: Vec<String>,
    /// Whether `owed` and `missed` are both empty.
    pub(crate) complete: bool,
    /// Every range of this node's events that a member has reported as lost.
    pub(crate) gaps: Vec<ReportedGap>,
}

/// Events of this node that a member could not obtain.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct ReportedGap {
    /// The member that lost the events.
    pub(crate) member: String,
    #[serde(flatten)]
    pub(crate) range: Gap,
}

schemas! {
    CursorReset = one_of(["gap", "ahead"]);
}
