//! `/v1/outbox`: deliveries to handlers and webhooks.
//!
//! The types name one delivery a `Call`. It is `waiting` for its next attempt, or `parked` until an operator retries or
//! discards it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::schema::{one_of, schemas};

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Calls {
    pub(crate) calls: Vec<Call>,
    /// The cursor for the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) next: Option<String>,
}

/// A pending or failed delivery of an event to a handler or webhook.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Call {
    #[schema(minimum = 1)]
    pub(crate) id: u64,
    /// The name of the handler or webhook.
    pub(crate) target: String,
    /// The event's id in this node's log.
    #[schema(minimum = 1)]
    pub(crate) event: u64,
    /// A `parked` delivery is not retried automatically.
    #[schema(value_type = CallState)]
    pub(crate) state: String,
    /// The number of failed attempts.
    pub(crate) attempts: u32,
    /// The time of the next attempt. Absent if parked.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime, nullable = false)]
    pub(crate) due: Option<String>,
    /// The error from the last failed attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) error: Option<String>,
    /// When the event was logged.
    #[schema(format = DateTime)]
    pub(crate) created: String,
}

schemas! {
    CallState = one_of(["waiting", "parked"]);
}
