//! Mutates inputs deterministically, for the tests and benchmarks that run without a fuzzer.

/// A seeded generator (splitmix64).
pub struct Rng(u64);

impl Rng {
    /// Creates a generator from `seed`.
    pub fn seeded(seed: u64) -> Self {
        Rng(seed)
    }

    /// The next number.
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `end`, which is not 0.
    pub fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.next() % end as u64).unwrap_or(0)
    }

    /// A random byte.
    pub fn byte(&mut self) -> u8 {
        self.next().to_be_bytes()[0]
    }

    /// `count` random bytes.
    pub fn bytes(&mut self, count: usize) -> Vec<u8> {
        (0..count).map(|_| self.byte()).collect()
    }
}

/// Boundary values: small numbers, varint prefixes and all ones.
const BOUNDARY_BYTES: [u8; 10] = [0, 1, 0x7f, 0x80, 250, 251, 252, 253, 254, 255];

/// Applies one to four mutations: flip a bit, replace a byte, truncate, append, duplicate or delete a
/// range, splice in a range of `other`, or replace everything with random bytes.
pub fn mutated(bytes: &[u8], other: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..=rng.below(4) {
        mutate_once(&mut bytes, other, rng);
    }
    bytes
}

fn mutate_once(bytes: &mut Vec<u8>, other: &[u8], rng: &mut Rng) {
    if bytes.is_empty() {
        // There is nothing to change, so start with up to 39 random bytes.
        let count = rng.below(40);
        *bytes = rng.bytes(count);
        return;
    }

    // The mutation applies to the byte at `start`, or to a range of 1 to 16 bytes from there.
    let start = rng.below(bytes.len());
    let end = start + 1 + rng.below((bytes.len() - start).min(16));
    // The width of each arm is the weight of its mutation.
    match rng.below(16) {
        0..=4 => bytes[start] ^= 1 << rng.below(8),
        5..=7 => bytes[start] = BOUNDARY_BYTES[rng.below(BOUNDARY_BYTES.len())],
        8..=9 => bytes[start] = rng.byte(),
        10 => bytes.truncate(start),
        // Append 1 to 40 random bytes.
        11 => {
            let count = 1 + rng.below(40);
            bytes.extend(rng.bytes(count));
        }
        12 => {
            let chunk = bytes[start..end].to_vec();
            bytes.splice(start..start, chunk);
        }
        13 => {
            bytes.drain(start..end);
        }
        // Replace the range with 1 to 64 bytes of `other`.
        14 if !other.is_empty() => {
            let from = rng.below(other.len());
            let until = from + 1 + rng.below((other.len() - from).min(64));
            bytes.splice(start..end, other[from..until].iter().copied());
        }
        // There is nothing to splice in.
        14 => bytes[start] = 0,
        // Replace everything with up to 199 random bytes.
        _ => {
            let count = rng.below(200);
            *bytes = rng.bytes(count);
        }
    }
}
