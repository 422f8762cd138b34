//! `GET /v1/coordinates`: network coordinates and predicted round-trip times.
//!
//! These are Vivaldi coordinates. The vector places a member in a space whose distances model latency, and the height
//! models the delay of its own access link.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Coordinates {
    /// The member from which round trips are predicted.
    pub(crate) near: String,
    /// All members, nearest first.
    pub(crate) members: Vec<MemberCoordinate>,
}

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct MemberCoordinate {
    pub(crate) name: String,
    /// The predicted round-trip time. Null if either member has no coordinate.
    #[schema(required)]
    pub(crate) estimated_rtt_ms: Option<f64>,
    /// Null if the member is unreachable or runs a version without coordinates.
    #[schema(required)]
    pub(crate) coordinate: Option<NetworkCoordinate>,
}

/// The round trip between two members is the distance between their vectors plus both heights.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct NetworkCoordinate {
    pub(crate) vector_ms: Vec<f64>,
    pub(crate) height_ms: f64,
    /// The member's recent relative prediction error. It starts at 1.5.
    pub(crate) error: f64,
}
