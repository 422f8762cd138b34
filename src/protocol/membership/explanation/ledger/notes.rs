//! The entries of the [ledger](super), which keeps the evidence that explains a member's status. The
//! [`membership`](crate::protocol::membership) module defines phi, nacks and witnesses.

use crate::member::{Incarnation, NameHash, Status, StatusClaim};
use crate::time::Instant;

use crate::protocol::interface::effects::{ProbeWay, Refutation};
use crate::protocol::stats::ProbeOutcome;

/// A finished probe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProbeNote {
    pub sent_at: Instant,
    /// The relay or the requester of an indirect probe; otherwise this node.
    pub other: NameHash,
    /// Microseconds to the answer; 0 without one.
    pub round_trip: u32,
    pub way: ProbeWay,
    pub outcome: ProbeOutcome,
}

/// A sample of phi and its components.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct PhiNote {
    pub at: Instant,
    /// The total phi.
    pub phi: f64,
    /// The phi from this node's own missed pings.
    pub own_misses: f64,
    /// The phi from the nacks of relays.
    pub witnessed: f64,
    /// The phi accrued after the pause tolerance.
    pub late_phi: f64,
    /// The phi of the missing heartbeats alone, whether or not the suspicion counts it.
    pub heartbeat_phi: f64,
    /// The number of distinct relays that sent a nack.
    pub witnesses: u32,
}

/// A received claim about a member's status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AccusationNote {
    /// The sender.
    pub by: Option<NameHash>,
    pub at: Instant,
    pub status: Status,
    pub incarnation: Incarnation,
}

impl AccusationNote {
    /// Creates the entry for a `claim` sent by `by`.
    #[must_use]
    pub fn of(by: Option<NameHash>, claim: StatusClaim, at: Instant) -> Self {
        AccusationNote {
            by,
            at,
            status: claim.status,
            incarnation: claim.incarnation,
        }
    }

    /// Whether the claim is suspect or dead.
    #[must_use]
    pub fn is_accusation(&self) -> bool {
        matches!(self.status, Status::Suspect | Status::Dead)
    }

    /// Whether sender and claim are the same.
    #[must_use]
    pub fn repeats(&self, other: &AccusationNote) -> bool {
        self.by == other.by && self.accusation() == other.accusation()
    }

    /// The claim without its sender and time.
    #[must_use]
    pub fn accusation(&self) -> (Status, Incarnation) {
        (self.status, self.incarnation)
    }
}

/// The refutation of a suspicion or verdict.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RefutationNote {
    pub how: Refutation,
    /// The member that delivered it, unless that was the subject.
    pub by: Option<NameHash>,
    pub at: Instant,
    /// The refuted status.
    pub lifted: Status,
    /// The resulting incarnation.
    pub incarnation: Incarnation,
}

/// The nacks of one relay during a suspicion.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct WitnessNote {
    pub witness: NameHash,
    /// The number of nacks.
    pub answers: u32,
    /// The relay's own miss rate, from its latest nack.
    pub miss_rate: f64,
    /// The time of the latest nack.
    pub at: Instant,
}
