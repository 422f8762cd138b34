//! The results of joining, leaving, forgetting a member, publishing and registering a service.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::schema::{one_of, schemas};
use crate::api::{JoinResult, schema};
use crate::member::Tags;

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct JoinResults {
    pub(crate) results: Vec<JoinResult>,
}

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct LeaveResult {
    /// Members that acknowledged the leave or restart.
    pub(crate) acknowledged: usize,
    /// Members that were alive.
    pub(crate) expected: usize,
    /// The number of this node's events that no other member acknowledged in time, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) events_not_handed_over: Option<usize>,
    /// The number of this node's events that only some active members acknowledged in time, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) events_partly_handed_over: Option<usize>,
}

/// The progress of removing a member.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Forgetting {
    pub(crate) name: String,
    /// `asking` while the member is being probed, `spreading` once the removal is being gossiped.
    #[schema(value_type = ForgetState)]
    pub(crate) state: String,
    /// Alive members known to have removed it, including this node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, nullable = false)]
    pub(crate) known: Option<usize>,
    /// Alive members, including this node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, nullable = false)]
    pub(crate) alive: Option<usize>,
    /// Whether every alive member has removed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) complete: Option<bool>,
    /// Time left for the member to answer the probe.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) answer_within_ms: Option<u64>,
}

/// An event that has been stored.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Published {
    /// The cluster-wide id, by which every node deduplicates the event.
    pub(crate) uid: String,
    /// The id in this node's log.
    pub(crate) id: u64,
    /// The member that accepted the event. This is another member if its event with the same
    /// idempotency key arrived first.
    pub(crate) origin: String,
    pub(crate) origin_generation: u64,
    /// The sequence number within the origin's generation and delivery mode.
    pub(crate) sequence: u64,
}

/// A service instance of this node. Optional fields are omitted if they have their default.
#[derive(Serialize, Debug, ToSchema)]
pub(crate) struct LocalService<'a> {
    pub(crate) name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) address: Option<&'a str>,
    pub(crate) port: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) weight: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warning_weight: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) enable_tag_override: Option<bool>,
    #[schema(value_type = schema::Tags)]
    pub(crate) tags: BTreeMap<&'a str, &'a str>,
    /// The tags as they were registered, if `tags` alone would not reproduce them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tag_list: Option<&'a [String]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = schema::Tags)]
    pub(crate) meta: Option<&'a Tags>,
}

schemas! {
    ForgetState = one_of(["asking", "spreading"]);
}

/// The result of retiring a service.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Retirement {
    pub(crate) service: String,
    /// The number of members that listed it as down.
    pub(crate) retired_by: usize,
    /// The members that did not answer, and may still list it.
    pub(crate) silent: Vec<String>,
}
