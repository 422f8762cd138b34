//! Updates about a member: its whole record, or only its status.

use std::sync::Arc;
use std::time::Duration;

use super::{Age, NodeIdLow};
use crate::member::{Generation, Incarnation, NameHash, Record, Status, StatusClaim, Version};

/// A whole record.
#[derive(Clone, PartialEq, Debug)]
pub struct RecordUpdate {
    /// The record. Metadata left from the member's previous process is not sent.
    pub record: Arc<Record>,
    /// The latest heartbeat version in this generation; 0 if unknown.
    pub version: Version,
    /// For dead, left and forgotten members: seconds since that was decided.
    pub age: Age,
    /// The remaining maintenance time in whole milliseconds, or zero. It is outside the record
    /// because each node counts it from a different instant.
    pub window_left: Duration,
}

/// A status without name and metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StatusUpdate {
    /// The member described.
    pub member: NameHash,
    /// The member's generation, which increases with each restart.
    pub generation: Generation,
    /// Distinguishes two processes with the same generation.
    pub node_id: NodeIdLow,
    /// A counter that the member raises to refute a claim that it is suspect or dead.
    pub incarnation: Incarnation,
    /// The number of evictions for packet loss in this generation.
    pub strikes: u16,
    /// The claimed status.
    pub status: Status,
    /// Whether the member was removed permanently.
    pub forgotten: bool,
    /// For dead, left and forgotten members: seconds since that was decided.
    pub age: Age,
}

impl StatusUpdate {
    /// The update that states `claim` about `member`.
    #[must_use]
    pub fn of(member: NameHash, claim: &StatusClaim, age: Age) -> Self {
        StatusUpdate {
            member,
            generation: claim.generation,
            node_id: NodeIdLow::of(claim.node_id),
            incarnation: claim.incarnation,
            strikes: claim.strikes,
            status: claim.status,
            forgotten: claim.forgotten,
            age,
        }
    }

    /// The full status claim. The update has only part of the node id, so the rest comes from `held`, the receiver's
    /// claim about the member. `None` if the two are about different processes.
    #[must_use]
    pub fn claim(&self, held: &StatusClaim) -> Option<StatusClaim> {
        let process = (self.generation, self.node_id);
        let is_same_process = process == (held.generation, NodeIdLow::of(held.node_id));
        is_same_process.then_some(StatusClaim {
            generation: self.generation,
            forgotten: self.forgotten,
            strikes: self.strikes,
            node_id: held.node_id,
            incarnation: self.incarnation,
            status: self.status,
        })
    }
}
