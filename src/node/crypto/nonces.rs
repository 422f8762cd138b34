//! Nonces for sealing, from the system's random number generator.

use std::collections::VecDeque;

use crate::wire::NONCE_BYTES;

/// Nonces drawn at a time: a system call for each would cost more than the sealing.
const BATCH: usize = 64;

/// Nonces that were drawn and not used.
#[derive(Debug, Default)]
pub(in crate::node) struct Nonces(VecDeque<[u8; NONCE_BYTES]>);

impl Nonces {
    /// A nonce that was never returned before; none when the system gives no random numbers.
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
    fn no_nonce_comes_twice() {
        let mut nonces = Nonces::default();
        let drawn: BTreeSet<_> = (0..1000).filter_map(|_| nonces.draw()).collect();
        assert_eq!(drawn.len(), 1000);
    }
}
