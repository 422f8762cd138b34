//! `GET /v1/agreement`: convergence of the members' tables.
//!
//! A member agrees if it is known to have held a table with the same fingerprint (hash) as this node's. The others are
//! laggards. A busy cluster may never agree on one table, so a client can instead wait for a checkpoint: a past index
//! of this node's table that all members must have caught up with.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Convergence of the members on this node's table.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Agreement {
    /// Alive and suspect members, including this node and members that are shown as dead only
    /// because it is isolated.
    pub(crate) alive: usize,
    /// Reachable members known to have held a table identical to this node's.
    pub(crate) agree: usize,
    /// The names of the remaining members, sorted, except those that are down during a
    /// maintenance window.
    pub(crate) laggards: Vec<String>,
    /// Whether there are no laggards and this node is ready and connected. Another member may still
    /// hold a newer update.
    pub(crate) converged: bool,
    /// Time since this node's table last changed.
    pub(crate) stable_for_ms: u64,
    /// The fingerprint of this node's table.
    #[schema(pattern = "^[0-9a-f]{16}$")]
    pub(crate) fingerprint: String,
    pub(crate) laggard_ages: Vec<Laggard>,
    /// The index of this node's table, for the parameter `checkpoint`.
    pub(crate) index: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) checkpoint: Option<Checkpoint>,
}

/// The result of a wait with the parameter `checkpoint`.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Checkpoint {
    /// Whether every alive member has all that this node had at that index, or something newer.
    pub(crate) reached: bool,
    /// The members that have not confirmed it, sorted.
    pub(crate) laggards: Vec<String>,
}

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Laggard {
    pub(crate) name: String,
    /// Time since the member last sent its fingerprint directly to this node. Null if it never has.
    #[schema(required)]
    pub(crate) heard_ms_ago: Option<u64>,
}
