//! The random number generators, all derived from one seed.

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, SeedableRng};

/// One generator per consumer, so that a draw added in one place does not shift all others.
#[derive(Clone, Debug)]
pub struct Rngs {
    /// Probe targets.
    pub schedule: Xoshiro256PlusPlus,
    /// Relays for indirect probes.
    pub relays: Xoshiro256PlusPlus,
    /// Nonces and jitter for watches, the idle TCP connections that reveal a peer's exit.
    pub watches: Xoshiro256PlusPlus,
    /// Push targets.
    pub spread: Xoshiro256PlusPlus,
    /// Dead members to probe.
    pub contact: Xoshiro256PlusPlus,
    /// Directions in which equal coordinates separate.
    pub coordinates: Xoshiro256PlusPlus,
    /// Former members to probe at their last known addresses.
    pub remembered: Xoshiro256PlusPlus,
    /// Join targets and retry jitter.
    pub join: Xoshiro256PlusPlus,
    /// Sync peers, salts and request ids.
    pub exchange: Xoshiro256PlusPlus,
    /// Messages that carry the keyring checksum.
    pub keys: Xoshiro256PlusPlus,
    /// The witnesses of a link test.
    pub link: Xoshiro256PlusPlus,
}

impl Rngs {
    /// Derives all generators from `rng_seed`.
    #[must_use]
    pub fn new(rng_seed: u64) -> Self {
        // The multiplier, 2^64 divided by the golden ratio, spreads the small numbers over all bits. The numbers
        // are arbitrary, but changing one changes the run that a seed reproduces.
        let fork = |consumer: u64| {
            Xoshiro256PlusPlus::seed_from_u64(
                rng_seed ^ consumer.wrapping_mul(0x9e37_79b9_7f4a_7c15),
            )
        };
        Rngs {
            schedule: fork(1),
            relays: fork(2),
            watches: fork(12),
            spread: fork(3),
            contact: fork(4),
            coordinates: fork(18),
            join: fork(5),
            exchange: fork(6),
            remembered: fork(7),
            keys: fork(8),
            link: fork(19),
        }
    }

    /// A random share of a probe period, from 0 to 1, by which the first period is delayed.
    pub fn share(&mut self) -> f64 {
        f64::from(self.schedule.next_u32()) / f64::from(u32::MAX)
    }

    /// The first probe sequence number. It is random, so that acks to an earlier process do not match.
    pub fn first_seq(&mut self) -> u32 {
        self.relays.next_u32()
    }
}
