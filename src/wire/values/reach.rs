//! Reachability reports, in which a member, the *observer*, tells the cluster which members its probes do not reach.

use bincode::{Decode, Encode};

use super::list::List;
use super::{Age, Centiseconds, GenerationLow};
use crate::member::NameHash;

/// The members that one observer cannot fully reach. Each report replaces the observer's previous
/// one; an empty report means that all members are reachable again.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ReachReport {
    /// The reporting member.
    pub observer: NameHash,
    /// The observer's generation.
    pub generation: GenerationLow,
    /// The report's sequence number.
    pub number: u32,
    /// Time since it was created, summed over all hops.
    pub age: Centiseconds,
    /// The members it cannot fully reach.
    pub unreached: List<Unreached, 16>,
}

/// A member that an observer cannot reach over some transport.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Unreached {
    /// The affected member.
    pub subject: NameHash,
    /// The state of each transport.
    pub ways: Ways,
    /// The duration of the problem.
    pub age: Age,
}

/// A member's reachability by transport, encoded in one byte.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Ways {
    /// UDP probes are not answered.
    pub datagrams_lost: bool,
    /// Only the largest datagrams are not answered.
    pub large_lost: bool,
    /// TCP probes are not answered.
    pub streams_lost: bool,
    /// TCP probes are answered. If neither this nor `streams_lost` is set, nothing is known about TCP.
    pub streams_pass: bool,
    /// Datagrams of the member arrive at the observer.
    pub heard: bool,
}

impl Ways {
    pub(crate) fn bits(self) -> u8 {
        let bits = [
            self.datagrams_lost,
            self.large_lost,
            self.streams_lost,
            self.streams_pass,
            self.heard,
        ];
        let numbered = bits.into_iter().enumerate();
        numbered.fold(0, |all, (place, bit)| all | (u8::from(bit) << place))
    }

    /// Unknown bits are ignored.
    pub(crate) fn from_bits(bits: u8) -> Self {
        let bit = |place: u8| bits & (1 << place) != 0;
        Ways {
            datagrams_lost: bit(0),
            large_lost: bit(1),
            streams_lost: bit(2),
            streams_pass: bit(3),
            heard: bit(4),
        }
    }
}
