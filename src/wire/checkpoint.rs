//! The question whether a member's table has reached a *checkpoint*, an earlier state of the sender's table.
//!
//! It lets a client wait for convergence in a cluster that never stops changing.

use bincode::{Decode, Encode};

use super::values::Fingerprint;
use super::values::list::List;
use crate::member::{NameHash, StatusClaim};

/// The maximum number of members that a question lists, chosen to fit a stream frame.
pub const CHECKPOINT_MEMBERS_MAX: usize = 4096;

/// The part of a record that only moves forward.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Progress {
    pub claim: StatusClaim,
    /// The version of the metadata, if there is any.
    pub version: Option<u32>,
}

/// An earlier state of the sender's table. Opens a stream.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Checkpoint {
    /// The members that have changed since, each with the progress that the receiver must have reached. `None` asks for
    /// nothing, and only leaves the member out of `others`.
    pub changed: List<(NameHash, Option<Progress>), CHECKPOINT_MEMBERS_MAX>,
    /// The fingerprint of all other members.
    pub others: Fingerprint,
}
