//! Independent random streams derived from one seed.
//!
//! With a single generator, one extra draw would change everything after it, so runs that differ by
//! a node or by packet loss could not be compared.

use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;

/// An odd multiplier that spreads a consumer's small number over all bits of the seed.
const CONSUMER_MULTIPLIER: u64 = 0xd1b5_4a32_d192_ed03;
/// The rotation of the run's seed before the two are combined. Changing it changes every run.
const SEED_ROTATION: u32 = 17;

/// The purpose of a random stream. A swarm is a run with randomly generated faults and workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Consumer {
    /// Delays of datagrams.
    Latency = 1,
    /// Whether a datagram is lost.
    Loss = 2,
    /// The lengths of loss bursts.
    Bursts = 3,
    /// Duplication, reordering and corruption.
    PacketFaults = 4,
    /// Delays and stalls of streams.
    Streams = 5,
    /// Seeds, identities and clocks of nodes.
    Nodes = 6,
    /// A scenario's own choices.
    Scenario = 7,
    /// CPU starvation and timer delays.
    Hosts = 8,
    /// Metadata changes in a swarm.
    Metadata = 9,
    /// User events in a swarm.
    UserEvents = 10,
    /// Key changes in a swarm.
    KeyChanges = 11,
    /// Nonces of encrypted frames.
    Nonces = 12,
    /// Application failure reports in a swarm.
    Reports = 13,
}

/// The generator of `consumer` in the run with `seed`.
#[must_use]
pub fn fork(seed: u64, consumer: Consumer) -> Xoshiro256PlusPlus {
    let salt = (consumer as u64).wrapping_mul(CONSUMER_MULTIPLIER);
    Xoshiro256PlusPlus::seed_from_u64(seed.rotate_left(SEED_ROTATION) ^ salt)
}

#[cfg(test)]
mod tests {
    use rand::Rng;

    use super::*;

    #[test]
    fn streams_are_repeatable_and_independent() {
        let first = |seed, consumer| fork(seed, consumer).next_u64();
        assert_eq!(first(1, Consumer::Loss), first(1, Consumer::Loss));
        assert_ne!(first(1, Consumer::Loss), first(1, Consumer::Latency));
        assert_ne!(first(1, Consumer::Loss), first(2, Consumer::Loss));
    }
}
