//! Frame encryption state of a simulated process.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use rumord::member::{KeyId, Keyring};
use rumord::protocol::StreamId;
use rumord::wire::{Carrier, Sealer, SealingMode};

/// What seals the frames of a process.
#[derive(Debug)]
pub(crate) struct Cipher {
    pub(super) sealer: Sealer,
    /// The keys with which the requests on streams of peers were sealed.
    pub(super) streams: BTreeMap<StreamId, KeyId>,
    /// Frames that it could not open.
    pub(crate) unopened: u64,
}

impl Cipher {
    /// Cipher with the first of `ring_key`s, or with what an earlier run kept.
    pub(crate) fn new(cluster: &str, ring: Arc<Keyring>, mode: SealingMode) -> Self {
        Cipher {
            sealer: Sealer::new(cluster, Some(ring), mode),
            streams: BTreeMap::new(),
            unopened: 0,
        }
    }

    pub(crate) fn ring(&self) -> Option<&Arc<Keyring>> {
        self.sealer.ring()
    }

    pub(crate) fn set_ring(&mut self, ring: &Arc<Keyring>) {
        self.sealer.set_ring(Arc::clone(ring));
    }

    /// The frame in `bytes`; none where it cannot be opened. What is no frame of the cluster goes
    /// to the core, which says what is wrong with it.
    pub(super) fn open(
        &mut self,
        carrier: Carrier,
        from: Option<SocketAddr>,
        mut bytes: Vec<u8>,
    ) -> Option<(Vec<u8>, Option<KeyId>)> {
        use rumord::wire::DecodeError::{Plain, Sealed};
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
