//! Protocol features that older peers may lack.
//!
//! Every member gossips the [`WireRange`] it understands. A sender checks
//! [`WireRange::supports`] before it sends anything that a version 1 peer would drop.
//! `docs/internals/wire-format.md` has the rules for extending the format.

use super::WireRange;

/// A protocol feature added after wire version 1.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Capability {
    /// The peer verifies a checksum on unencrypted frames.
    Checksum,
    /// The peer maintains a network coordinate.
    Coordinates,
    /// The peer replies to queries.
    Queries,
    /// The peer orders events across their origin's generations and exchanges gap reports.
    EventGaps,
    /// The peer understands the ages of events.
    EventAges,
    /// The peer takes a new generation when it is told that it was reverted to a snapshot.
    Reverts,
    /// The peer holds member state as keyed entries, and up to [`TAGS_MAX`](super::TAGS_MAX) tags.
    KeyedState,
    /// The peer tells whether its table has reached a checkpoint.
    Checkpoints,
    /// The peer spreads changes zone by zone.
    Zones,
    /// The peer accepts requests for indirect probes over TCP.
    TcpRelay,
}

impl Capability {
    /// The wire version that introduced the feature.
    #[must_use]
    pub const fn since(self) -> u8 {
        match self {
            Capability::Coordinates
            | Capability::Queries
            | Capability::Checksum
            | Capability::EventGaps => 2,
            Capability::EventAges
            | Capability::Reverts
            | Capability::KeyedState
            | Capability::Checkpoints => 3,
            Capability::Zones => 4,
            Capability::TcpRelay => 5,
        }
    }
}

impl WireRange {
    /// The versions that this build understands and advertises.
    pub const CURRENT: WireRange = WireRange { min: 1, max: 5 };

    /// Whether a peer that advertises this range has `capability`.
    #[must_use]
    pub const fn supports(self, capability: Capability) -> bool {
        self.max >= capability.since()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_capability_is_supported_from_its_version_on() {
        assert!(!WireRange { min: 1, max: 1 }.supports(Capability::Checksum));
        assert!(WireRange::CURRENT.supports(Capability::Checksum));
        assert!(WireRange { min: 1, max: 9 }.supports(Capability::Checksum));
    }
}
