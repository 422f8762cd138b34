//! The keyed hash that all members compute alike.

/// Keyed 64-bit hash used for name hashes, fingerprints and the hash ring.
///
/// SipHash-2-4 with fixed keys: the value goes over the wire, so it must be the same on every
/// machine and in every release. `domain` keeps the uses apart.
#[must_use]
pub fn keyed_hash(domain: u64, bytes: &[u8]) -> u64 {
    use std::hash::Hasher;
    // The first key is "rumord" in ASCII, followed by the number 1.
    let mut hasher = siphasher::sip::SipHasher24::new_with_keys(0x7275_6d6f_7264_0001, domain);
    hasher.write(bytes);
    hasher.finish()
}
