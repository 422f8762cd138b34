//! `POST /v1/queries`: the replies to a query.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct QueryReplies {
    /// One reply for each selected member, in order of arrival.
    pub(crate) replies: Vec<QueryReply>,
}

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct QueryReply {
    pub(crate) member: String,
    /// One of responded, failed, no-handler, timed-out and unreachable.
    pub(crate) status: String,
    /// The time since the query started.
    pub(crate) elapsed_ms: f64,
    /// The response, if it is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) payload: Option<String>,
    /// The response, if it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(content_encoding = "base64")]
    pub(crate) payload_base64: Option<String>,
    /// The reason for the status failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}
