//! `GET /v1/paths`: the results of a connectivity test.
//!
//! A path is the network route between this node and one other member.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The results of a connectivity test.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Paths {
    /// The number of other active members.
    pub(crate) others: usize,
    /// This node's advertised address.
    #[schema(value_type = Option<String>, required)]
    pub(crate) advertised: Option<SocketAddr>,
    /// Whether a local interface has the advertised address. Null if unknown.
    #[schema(required)]
    pub(crate) advertised_here: Option<bool>,
    /// The largest UDP payload that this node sends.
    pub(crate) datagram_bytes: usize,
    /// The longest round-trip time that this node does not take for congestion.
    pub(crate) rtt_max_ms: Option<f64>,
    /// The members tested, sorted by name.
    pub(crate) paths: Vec<Path>,
    /// The tested members with which small TCP messages pass, but full segments do not.
    pub(crate) segments_lost: Vec<String>,
    /// This node's values of the settings that should be equal on all members.
    pub(crate) settings: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Path {
    pub(crate) member: String,
    #[schema(value_type = String)]
    pub(crate) address: SocketAddr,
    /// The round-trip time of a small UDP packet. Null if there was no reply.
    #[schema(required)]
    pub(crate) datagram_ms: Option<f64>,
    /// The largest UDP payload that reached the member, or 0 if none did.
    pub(crate) largest_bytes: usize,
    /// Whether a full-size packet got a full-size reply.
    pub(crate) largest_answered: bool,
    /// The TCP round-trip time, including connection setup. Null if there was no reply.
    #[schema(required)]
    pub(crate) stream_ms: Option<f64>,
    /// Whether the member reached this node's advertised address over UDP.
    pub(crate) back: bool,
    /// Whether it did so over TCP.
    pub(crate) back_by_stream: bool,
    /// Whether any UDP packet arrived from the member during the test.
    pub(crate) heard: bool,
    /// Seconds by which the member's clock is ahead of this node's. Null if unknown.
    #[schema(required)]
    pub(crate) clock_ahead_s: Option<i32>,
    /// The member's values of those settings. Absent if TCP failed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) settings: BTreeMap<String, String>,
}
