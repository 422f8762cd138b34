//! Frame encryption state of a simulated process.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use rumord::internals::member::{KeyId, Keyring};
use rumord::internals::wire::{Carrier, Sealer, SealingMode};
use rumord::protocol::StreamId;

/// Encrypts and decrypts the process's frames.
#[derive(Debug)]
pub(crate) struct Cipher {
    pub(super) sealer: Sealer,
    /// The key used by the request on each incoming stream.
    pub(super) request_keys: BTreeMap<StreamId, KeyId>,
    /// Frames that failed to decrypt.
    pub(crate) unopened: u64,
}

impl Cipher {
    /// Creates the encryption state for a keyring.
    pub(crate) fn new(cluster: &str, ring: Arc<Keyring>, mode: SealingMode) -> Self {
        Cipher {
            sealer: Sealer::new(cluster, Some(ring), mode),
            request_keys: BTreeMap::new(),
            unopened: 0,
        }
    }

    pub(crate) fn ring(&self) -> Option<&Arc<Keyring>> {
        self.sealer.ring()
    }

    pub(crate) fn set_ring(&mut self, ring: &Arc<Keyring>) {
        self.sealer.set_ring(Arc::clone(ring));
    }

    /// Decrypts a frame and returns it with the key that it used, if any. Returns `None` if it cannot
    /// be decrypted, or is plaintext that the mode forbids. Malformed frames and those of another
    /// cluster pass through for the protocol to reject.
    pub(super) fn open(
        &mut self,
        carrier: Carrier,
        from: Option<SocketAddr>,
        mut bytes: Vec<u8>,
    ) -> Option<(Vec<u8>, Option<KeyId>)> {
        use rumord::internals::wire::DecodeError::{Plain, Sealed};
        match self.sealer.open(carrier, from, &mut bytes) {
            Ok(opened) => Some((bytes[opened.frame].to_vec(), opened.key)),
            Err(Plain | Sealed) => {
                self.unopened += 1;
                None
            }
            Err(_) => Some((bytes, None)),
        }
    }
}
