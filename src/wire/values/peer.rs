//! The sender and the target of a message.

use bincode::{Decode, Encode};

use crate::member::{Generation, HeartbeatState, NameHash, Version};

/// The sending process and its latest heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Sender {
    /// Name hash.
    pub member: NameHash,
    /// The member's generation, which increases with each restart.
    pub generation: Generation,
    /// Heartbeat version: with the generation, the sender's `HeartbeatState`.
    pub version: Version,
}

impl Sender {
    /// The sender's heartbeat.
    #[must_use]
    pub fn heartbeat(&self) -> HeartbeatState {
        HeartbeatState {
            generation: self.generation,
            version: self.version,
        }
    }

    /// The sender as the target of a probe.
    pub(crate) fn target(&self) -> Target {
        Target {
            member: self.member,
            generation: self.generation,
        }
    }
}

/// The target of a probe. No other member or generation may acknowledge it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Target {
    /// Name hash.
    pub member: NameHash,
    /// The expected generation.
    pub generation: Generation,
}
