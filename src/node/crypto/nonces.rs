//! Encryption nonces from the system's random number generator.

use std::collections::VecDeque;

use crate::wire::NONCE_BYTES;

/// Nonces fetched at a time. One system call per nonce would cost more than the encryption.
const BATCH: usize = 64;

/// A buffer of unused nonces.
#[derive(Debug, Default)]
pub(in crate::node) struct Nonces(VecDeque<[u8; NONCE_BYTES]>);

impl Nonces {
    /// A fresh nonce; `None` if the random number generator fails.
    pub(in crate::node) fn draw(&mut self) -> Option<[u8; NONCE_BYTES]> {
        if self.0.is_empty() {
            let mut bytes = [0; BATCH * NONCE_BYTES];
            getrandom::fill(&mut bytes).ok()?;
            let (nonces, _) = bytes.as_chunks::<NONCE_BYTES>();
            self.0.extend(nonces);
        }
        self.0.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn nonces_are_unique() {
        let mut nonces = Nonces::default();
        let drawn: BTreeSet<_> = (0..1000).filter_map(|_| nonces.draw()).collect();
        assert_eq!(drawn.len(), 1000);
    }
}
