//! The failure detector's evidence for a status change.
//!
//! Phi is the suspicion level: `-log10` of the probability that a running member would be this silent. Its unit is
//! therefore a decade. A witness is a peer whose probes of the member failed too. The pause tolerance is how long a
//! member may be silent before it can be declared dead.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::schema::{labels, one_of, schemas};
use crate::protocol;

/// The evidence for a status change. Probe details are present only if this node decided it.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Evidence {
    /// The suspicion level at the deciding node, on a log10 scale. 0 if unknown.
    pub(crate) phi: f64,
    /// The source of the change, such as `own`, `told`, `exited`, `isolated` or `degraded`, or what
    /// changed.
    pub(crate) rule: Cow<'static, str>,
    /// The number of peers whose probes also failed.
    pub(crate) witnesses: usize,
    /// Time since the member's last sign of life.
    pub(crate) silence_ms: u64,
    /// The member that reported the change: the deciding node if known, or else the sender.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) told_by: Option<String>,
    /// The deciding node, if it is another member and known.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) decided_by: Option<String>,
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub(crate) report: Option<Case>,
}

/// The failure detector's state for an unresponsive member.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Case {
    #[schema(value_type = SuspicionPhase)]
    pub(crate) phase: Cow<'static, str>,
    /// When the first unanswered probe was sent.
    #[schema(format = DateTime)]
    pub(crate) began: String,
    /// When packet loss could no longer explain the failures.
    #[schema(format = DateTime, required)]
    pub(crate) suspected: Option<String>,
    pub(crate) parts: Parts,
    /// Phi accumulated after the pause tolerance ended.
    pub(crate) late_phi: f64,
    /// The confirming peers that contributed most.
    #[schema(max_items = 12)]
    pub(crate) witnessed_by: Vec<Witness>,
    /// Other members that this node can reach, counted up to three.
    pub(crate) reachable: usize,
    /// The cluster size.
    pub(crate) cluster: usize,
    /// The delay of this node's timers since the first failure.
    pub(crate) own_lateness_ms: u64,
    /// When any member last answered this node.
    #[schema(format = DateTime)]
    pub(crate) contact: String,
    pub(crate) thresholds: Thresholds,
    #[schema(max_items = 16)]
    pub(crate) probes: Vec<Probe>,
}

/// The terms that add up to phi: this node's failed probes, peers' failed probes and overdue
/// heartbeats.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, ToSchema)]
pub(crate) struct Parts {
    pub(crate) own_misses: f64,
    pub(crate) witnesses: f64,
    pub(crate) heartbeats: f64,
}

/// A peer whose probes of the member also failed.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Witness {
    #[schema(required)]
    pub(crate) name: Option<String>,
    /// The peer's contribution to phi.
    pub(crate) decades: f64,
    /// The number of failures that it reported.
    pub(crate) answers: u32,
    /// The fraction of the peer's probes to alive members that time out.
    pub(crate) miss_rate: f64,
    #[schema(format = DateTime)]
    pub(crate) time: String,
}

/// The phi values at which a member is suspected and declared dead.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Thresholds {
    pub(crate) phi_suspect: f64,
    /// The part of `phi_dead` that must accumulate after the pause tolerance.
    pub(crate) phi_late: f64,
    pub(crate) phi_dead: f64,
    pub(crate) pause_tolerance_ms: u64,
}

/// A probe of the member.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Probe {
    #[schema(value_type = ProbeKind)]
    pub(crate) kind: Cow<'static, str>,
    /// The sender: this node, or the peer of an indirect probe.
    #[schema(required)]
    pub(crate) observer: Option<String>,
    /// The member that requested an `asked-for` probe.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) asked_by: Option<String>,
    #[schema(format = DateTime)]
    pub(crate) sent: String,
    #[schema(value_type = ProbeOutcome)]
    pub(crate) outcome: Cow<'static, str>,
    #[schema(required)]
    pub(crate) rtt_ms: Option<f64>,
}

schemas! {
    SuspicionPhase = one_of(labels!(protocol::CasePhase));
    ProbeKind = one_of(labels!(protocol::ProbeWay));
    ProbeOutcome = one_of(labels!(protocol::ProbeOutcome));
}
