//! Small values that messages are made of.
//!
//! A *generation* numbers the runs of a member's process. An anti-entropy *exchange* compares the member tables of two
//! members, record by record or in *buckets* of records.

pub(super) mod heartbeats;
pub(super) mod holders;
pub(super) mod list;
pub(super) mod peer;
pub(super) mod reach;
pub(super) mod update;

use std::time::Duration;

use bincode::{Decode, Encode};

use crate::member::{Generation, NameHash, NodeId, Version};
use crate::time::nanos;

/// A hundredth of a second in nanoseconds.
const CENTISECOND: u64 = 10_000_000;

/// Matches a response to its probe. Unique per sender.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct ProbeSeq(pub u32);

/// An elapsed time in seconds. Messages carry ages rather than timestamps because clocks differ.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Encode, Decode)]
pub struct Age(pub u32);

impl Age {
    /// Rounds down, so that forwarding a record never inflates its age.
    #[must_use]
    pub fn from_duration(length: Duration) -> Self {
        Age(u32::try_from(length.as_secs()).unwrap_or(u32::MAX))
    }

    /// Converts to a duration.
    #[must_use]
    pub fn duration(self) -> Duration {
        Duration::from_secs(self.0.into())
    }
}

/// A duration in hundredths of a second, 0 to 655 s.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Centiseconds(pub u16);

impl Centiseconds {
    /// Unknown or out of range.
    pub const UNKNOWN: Centiseconds = Centiseconds(u16::MAX);

    /// Converts from a duration, rounding down.
    #[must_use]
    pub fn from_duration(length: Duration) -> Self {
        Self::from_nanos(nanos(length))
    }

    /// Converts from nanoseconds, rounding down.
    #[must_use]
    pub fn from_nanos(nanos: u64) -> Self {
        Centiseconds(u16::try_from(nanos / CENTISECOND).unwrap_or(u16::MAX))
    }

    /// Converts to a duration; `None` if unknown.
    #[must_use]
    pub fn duration(self) -> Option<Duration> {
        self.nanos().map(Duration::from_nanos)
    }

    /// Converts to nanoseconds; `None` if unknown.
    #[must_use]
    pub fn nanos(self) -> Option<u64> {
        (self != Self::UNKNOWN).then(|| u64::from(self.0) * CENTISECOND)
    }
}

/// A checksum of a member table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Fingerprint(pub u64);

/// Identifies metadata that is too large for a datagram.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MetadataDigest {
    /// The metadata version.
    pub version: u32,
    /// Length of its encoding.
    pub bytes: u32,
    /// Hash of its encoding.
    pub hash: u64,
}

/// The low 16 bits of a generation, enough to distinguish two runs of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GenerationLow(pub u16);

impl GenerationLow {
    /// The low bits of `generation`.
    #[must_use]
    pub fn of(generation: Generation) -> Self {
        GenerationLow((generation.0 & 0xffff) as u16)
    }
}

/// The low 16 bits of a node id: enough to tell apart two processes that chose one generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NodeIdLow(pub u16);

impl NodeIdLow {
    /// The low bits of `node_id`.
    #[must_use]
    pub fn of(node_id: NodeId) -> Self {
        NodeIdLow((node_id.0 & 0xffff) as u16)
    }
}

/// A fraction in units of 1/65535.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct MissRate(pub u16);

impl MissRate {
    /// From a share between 0 and 1.
    #[must_use]
    pub fn from_share(share: f64) -> Self {
        MissRate((share.clamp(0.0, 1.0) * 65_535.0) as u16)
    }

    /// As a share between 0 and 1.
    #[must_use]
    pub fn share(self) -> f64 {
        f64::from(self.0) / 65_535.0
    }
}

/// The sender's position in its probe schedule. It lets a member's observers agree whose turn it is
/// to probe, without a shared clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PeriodPhase {
    /// Periods begun, modulo 2^16.
    pub period: u16,
    /// Part of the present period that has passed, in 1/65536.
    pub phase: u16,
}

/// The high half of a name hash, used where space is tight. If two members have the same half, receivers ignore it, and
/// learn about those members from messages with the whole hash.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NameHashHigh(pub u32);

impl NameHashHigh {
    /// The high half of `member`.
    #[must_use]
    pub fn of(member: NameHash) -> Self {
        let [a, b, c, d, ..] = member.to_wire();
        NameHashHigh(u32::from_be_bytes([a, b, c, d]))
    }

    /// The least hash with this high half: its low half is zero.
    #[must_use]
    pub fn least(self) -> NameHash {
        NameHash::from_wire((u64::from(self.0) << 32).to_be_bytes())
    }
}

/// The low 16 bits of a heartbeat version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VersionLow(pub u16);

impl VersionLow {
    /// The low bits of `version`.
    #[must_use]
    pub fn of(version: Version) -> Self {
        VersionLow((version.0 & 0xffff) as u16)
    }

    /// The version with these bits that is nearest to `held`, the one that the receiver knows; at equal distance the
    /// earlier one.
    #[must_use]
    pub fn nearest(self, held: Version) -> Version {
        // The 16 bits wrap around, so a distance of half their range or more means that the version is behind.
        let ahead = self.0.wrapping_sub(VersionLow::of(held).0);
        if ahead < 1 << 15 {
            return Version(held.0.saturating_add(ahead.into()));
        }
        let behind = ahead.wrapping_neg();
        Version(held.0.saturating_sub(behind.into()))
    }
}

/// One-bit facts about the sender's table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Flags {
    /// The table had not changed recently.
    pub quiet: bool,
}

/// Matches an anti-entropy response to its request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ask(pub u32);

/// The salt for the short ids and buckets of one exchange.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Salt(pub u64);

/// A token that proves its holder receives packets at an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cookie(pub u64);

/// A salted hash of a record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ShortId(pub u32);

/// A salted checksum of a bucket of records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BucketSum(pub u16);

/// The reason a join was refused. Unknown codes mean "unavailable".
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RefusalCode(pub u8);

impl RefusalCode {
    /// The responder belongs to another cluster.
    pub const CLUSTER: RefusalCode = RefusalCode(1);
    /// A running instance holds the name.
    pub const NAME_CONFLICT: RefusalCode = RefusalCode(2);
    /// The generation is too far ahead of the clock.
    pub const FUTURE_GENERATION: RefusalCode = RefusalCode(3);
    /// The record is invalid.
    pub const RECORD: RefusalCode = RefusalCode(4);
    /// The member was removed. Its tombstone is sent in [`Refused::holder`](super::Refused::holder).
    pub const FORGOTTEN: RefusalCode = RefusalCode(6);
    /// The responder cannot decrypt the request.
    pub const KEY: RefusalCode = RefusalCode(7);
    /// The responder cannot accept joins now.
    pub const UNAVAILABLE: RefusalCode = RefusalCode(5);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_reconstructed_from_its_low_bits() {
        for (told, held) in [
            (5, 3),
            (3, 5),
            (65_536, 65_530),
            (65_530, 65_536),
            (1 << 40, (1 << 40) + 32_768),
            (7, 7),
        ] {
            let low = VersionLow::of(Version(told));
            assert_eq!(
                low.nearest(Version(held)),
                Version(told),
                "{told} at {held}"
            );
        }
        assert_eq!(VersionLow(9).nearest(Version(u64::MAX)), Version(u64::MAX));
        assert_eq!(VersionLow(0xffff).nearest(Version(0)), Version(0));
    }

    #[test]
    fn half_a_hash_gives_a_lower_bound() {
        let member = NameHash::from_wire([1, 2, 3, 4, 5, 6, 7, 8]);
        let high = NameHashHigh::of(member);
        assert_eq!(high, NameHashHigh(0x0102_0304));
        assert!(high.least() < member);
        assert_eq!(NameHashHigh::of(high.least()), high);
    }
}
