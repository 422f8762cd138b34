//! `GET /v1/members/{name}/explain`: why a member has its status.
//!
//! Phi is the suspicion level, on a logarithmic scale. A verdict is the decision that a member is suspect or dead, and
//! a witness is a peer whose probes of that member failed too. `docs/reference/verdicts.md` has the rules.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::schema::{labels, one_of, schemas};
use crate::api::{Case, Evidence, Parts, Probe, Thresholds, schema};
use crate::protocol;

/// The evidence for a member's status.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Explanation {
    pub(crate) name: String,
    #[schema(value_type = Option<String>, required)]
    pub(crate) address: Option<SocketAddr>,
    #[schema(value_type = schema::Status)]
    pub(crate) status: String,
    /// The reason in a few sentences. The wording may change.
    pub(crate) summary: String,
    /// The source of the status: `self`, `answered` (a probe was acked), `told` (gossip), `own`
    /// (this node's detector), `exited` (the process exited), `isolated`, `degraded` (evicted for
    /// packet loss) or `stored`. Other values may occur.
    pub(crate) rule: String,
    #[schema(format = DateTime, required)]
    pub(crate) rule_time: Option<String>,
    /// The member that reported the status: the deciding node if known, or else the sender.
    #[schema(required)]
    pub(crate) told_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) decision: Option<Decision>,
    pub(crate) generation: u64,
    pub(crate) incarnation: u32,
    #[schema(format = DateTime)]
    pub(crate) since: String,
    /// When the evidence was collected. Null if there is none.
    #[schema(format = DateTime, required)]
    pub(crate) time: Option<String>,
    /// The suspicion level, from `case` if present and otherwise from heartbeats and any verdict.
    pub(crate) phi: f64,
    pub(crate) parts: Parts,
    #[schema(required)]
    pub(crate) thresholds: Option<Thresholds>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) allowance: Option<Allowance>,
    /// Present if the member has found its own link faulty: `loss` or `outages`. Other values may occur.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) link_fault: Option<String>,
    /// Present while probes of the member are failing.
    #[schema(required)]
    pub(crate) case: Option<Case>,
    #[schema(required)]
    pub(crate) verdict: Option<Verdict>,
    /// Recent probes, oldest first.
    #[schema(max_items = 32)]
    pub(crate) probes: Vec<Probe>,
    /// Phi during the latest run of failed probes, sampled once a second.
    #[schema(max_items = 16)]
    pub(crate) phi_history: Vec<PhiSample>,
    #[schema(max_items = 8)]
    pub(crate) accusers: Vec<SuspicionReport>,
    #[schema(max_items = 8)]
    pub(crate) refutations: Vec<Refutation>,
    #[schema(required)]
    pub(crate) heartbeats: Option<Heartbeats>,
    #[schema(required)]
    pub(crate) own: Option<LocalHealth>,
}

/// The silence that an alive or suspect member is allowed, because a stall could explain it. Until it has
/// passed, the member stays alive even if `phi` is above the threshold.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Allowance {
    pub(crate) silence_ms: u64,
    /// The longest recent stall that the member has reported. It halves every 30 minutes.
    #[schema(required)]
    pub(crate) longest_stall_ms: Option<u64>,
    /// The reason for this length. The wording may change.
    pub(crate) reason: String,
}

/// The decision behind a suspect or dead status, whichever node made it.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Decision {
    /// The deciding node. Null if it is no longer listed.
    #[schema(required)]
    pub(crate) by: Option<String>,
    /// `exited` if the process was seen to exit, and otherwise `unresponsive`.
    pub(crate) cause: String,
    /// Phi at the deciding node.
    pub(crate) phi: f64,
    /// The number of peers whose probes also failed.
    pub(crate) witnesses: usize,
    /// The peers that contributed most.
    #[schema(max_items = 3)]
    pub(crate) witnessed_by: Vec<String>,
}

/// This node's latest decision about the member, even if it has since been refuted.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Verdict {
    #[schema(value_type = schema::Status)]
    pub(crate) status: String,
    pub(crate) generation: u64,
    #[schema(format = DateTime)]
    pub(crate) time: String,
    pub(crate) evidence: Evidence,
}

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct PhiSample {
    #[schema(format = DateTime)]
    pub(crate) time: String,
    pub(crate) phi: f64,
    pub(crate) parts: Parts,
    pub(crate) late_phi: f64,
    pub(crate) witnesses: u32,
    /// Phi from heartbeats alone.
    pub(crate) heartbeat_phi: f64,
}

/// A peer's report that the member is suspect or dead.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct SuspicionReport {
    #[schema(required)]
    pub(crate) by: Option<String>,
    pub(crate) status: String,
    pub(crate) incarnation: u32,
    #[schema(format = DateTime)]
    pub(crate) time: String,
}

/// Proof that a suspect or dead member was alive.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Refutation {
    #[schema(value_type = RefutationKind)]
    pub(crate) how: String,
    /// The peer that supplied the proof, unless it was the member itself.
    #[schema(required)]
    pub(crate) by: Option<String>,
    /// The status that was cleared.
    pub(crate) lifted: String,
    pub(crate) incarnation: u32,
    #[schema(format = DateTime)]
    pub(crate) time: String,
}

/// Statistics of the member's heartbeat intervals.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Heartbeats {
    /// When the member issued its latest heartbeat.
    #[schema(format = DateTime)]
    pub(crate) last: String,
    pub(crate) mean_ms: u64,
    pub(crate) deviation_ms: u64,
    pub(crate) phi: f64,
}

/// The health of this node itself.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct LocalHealth {
    pub(crate) isolated: bool,
    pub(crate) local_health: u32,
    pub(crate) miss_rate: f64,
    /// When any member last answered this node.
    #[schema(format = DateTime, required)]
    pub(crate) contact: Option<String>,
    /// Recent stalls of this node's timers.
    #[schema(max_items = 16)]
    pub(crate) lateness: Vec<Stall>,
}

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Stall {
    #[schema(format = DateTime)]
    pub(crate) time: String,
    pub(crate) ms: u64,
}

schemas! {
    RefutationKind = one_of(labels!(protocol::Refutation));
}
