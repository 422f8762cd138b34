//! Encryption nonces that depend on the message.
//!
//! A virtual machine that is reverted or forked repeats its counters, and possibly the kernel's
//! random numbers. Each nonce is therefore a keyed hash of its message, so it can recur only with
//! the same message, which reveals nothing new.

use std::fmt;
use std::hash::Hasher;

use siphasher::sip128::{Hasher128, SipHasher24};

use crate::wire::{Carrier, NONCE_BYTES};

/// A source of nonces.
#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
pub(in crate::node) struct Nonces {
    /// Random bytes, drawn at first use. The first 16 are the key of the hash, which replaces them in each nonce.
    /// The rest appear in every nonce unchanged, and separate this sender's nonces from those of others.
    secrets: Option<[u8; NONCE_BYTES]>,
    /// Goes into the hash, so that an eavesdropper cannot recognise a repeated message by its nonce.
    count: u64,
}

impl Nonces {
    /// The nonce for `frame`; `None` if the random number generator fails.
    pub(in crate::node) fn draw(
        &mut self,
        carrier: Carrier,
        frame: &[u8],
    ) -> Option<[u8; NONCE_BYTES]> {
        if self.secrets.is_none() {
            let mut secrets = [0; NONCE_BYTES];
            getrandom::fill(&mut secrets).ok()?;
            self.secrets = Some(secrets);
        }
        let mut nonce = self.secrets?;
        let key = nonce.first_chunk_mut()?;
        let mut hasher = SipHasher24::new_with_key(key);
        self.count += 1;
        hasher.write_u64(self.count);
        hasher.write_u8(carrier as u8);
        hasher.write(frame);
        *key = hasher.finish128().as_bytes();
        Some(nonce)
    }
}

impl fmt::Debug for Nonces {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Nonces").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn copies_of_a_source_use_no_nonce_for_two_messages() {
        let mut original = Nonces::default();
        let mut drawn = BTreeSet::from([original.draw(Carrier::Stream, b"ping").unwrap()]);
        let copies = [
            (original.clone(), Carrier::Stream, b"ping"),
            (original.clone(), Carrier::Stream, b"pong"),
            (original, Carrier::Datagram, b"ping"),
            (Nonces::default(), Carrier::Stream, b"ping"),
        ];
        for (mut copy, carrier, frame) in copies {
            for _ in 0..1000 {
                assert!(drawn.insert(copy.draw(carrier, frame).unwrap()));
            }
        }
    }
}
