//! Error responses.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::schema::{one_of, schemas};

/// An error (RFC 9457).
#[derive(Serialize, Debug, ToSchema)]
#[schema(as = Problem)]
pub(crate) struct ErrorDocument<'a> {
    #[serde(rename = "type")]
    #[schema(format = "uri-reference")]
    pub(crate) kind: &'static str,
    pub(crate) title: &'a str,
    pub(crate) status: u16,
    /// The cause and remedy, for people to read. The wording may change.
    pub(crate) detail: &'a str,
    /// Present if a member was not forgotten because it is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = ForgetRefusal)]
    pub(crate) state: Option<&'static str>,
    /// The result for each address of a failed join.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub(crate) results: &'a [JoinResult],
    /// The current lock, if a request for it was refused because it is held.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Object)]
    pub(crate) lock: Option<&'a serde_json::Value>,
}

/// The result of joining through one address.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct JoinResult {
    /// The address as given.
    pub(crate) address: String,
    #[schema(value_type = JoinOutcome)]
    pub(crate) outcome: String,
    /// The cause and remedy, unless the join succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) detail: Option<String>,
    /// The number of members in the peer's table.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) members: Option<usize>,
}

schemas! {
    ForgetRefusal = one_of(["refused"]);
    JoinOutcome = one_of(["joined", "itself", "refused", "unreachable", "unresolvable"]);
}
