//! `GET /v1/reachability`: connectivity problems between members.
//!
//! Each pair has an observer, which sends the probes, and a subject, which should answer them. The state `short-only`
//! means that small UDP packets pass, but large ones do not.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::schema::{labels, one_of, schemas};
use crate::protocol;
use crate::util::diagnosis::Diagnosis;

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Reachability {
    /// Pairs with a connectivity problem, sorted by observer and subject.
    pub(crate) pairs: Vec<UnreachablePair>,
    /// Whether this node is isolated, in which case it receives no reports.
    pub(crate) isolated: bool,
    /// The dead members that failed at about the same time, and may be behind a partition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) failed_together: Vec<String>,
}

/// An observer that cannot fully reach a subject, although both are alive.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct UnreachablePair {
    pub(crate) observer: String,
    pub(crate) subject: String,
    #[schema(value_type = UdpReach)]
    pub(crate) datagram: String,
    #[schema(value_type = TcpReach)]
    pub(crate) stream: String,
    /// Whether the observer receives UDP packets from the subject.
    pub(crate) heard: bool,
    #[schema(format = DateTime)]
    pub(crate) since: String,
    #[schema(value_type = ReachCause)]
    pub(crate) cause: String,
    /// The likely cause and what to check.
    #[schema(value_type = String)]
    pub(crate) detail: Diagnosis,
}

/// The number of pairs in `GET /v1/reachability`, for UDP (`datagram`) and TCP (`stream`).
#[derive(Serialize, Deserialize, Clone, Copy, Debug, ToSchema)]
pub(crate) struct PairCounts {
    pub(crate) datagram: usize,
    pub(crate) stream: usize,
}

schemas! {
    UdpReach = one_of(["reachable", "unreachable", "short-only"]);
    TcpReach = one_of(["reachable", "unreachable", "unknown"]);
    ReachCause = one_of(labels!(protocol::ReachCause));
}
