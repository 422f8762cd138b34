//! Bounds the memory of changes that wait for the registry, which outlive a client that gives up.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::RegistryError;

/// The cost of a change besides its content.
const CHANGE_BYTES: usize = 1024;

/// A change's share of a [`Backlog`], returned on drop.
pub(super) type Place = OwnedSemaphorePermit;

/// A budget in bytes. Clones share it.
#[derive(Clone)]
pub(super) struct Backlog {
    free: Arc<Semaphore>,
    capacity: u32,
}

impl Backlog {
    pub(super) fn new(capacity: u32) -> Self {
        let free = Arc::new(Semaphore::new(capacity as usize));
        Backlog { free, capacity }
    }

    /// Admits a change with `bytes` of content. One that exceeds the capacity must be alone.
    pub(super) fn admit(&self, bytes: usize) -> Result<Place, RegistryError> {
        let cost = u32::try_from(CHANGE_BYTES + bytes).unwrap_or(u32::MAX);
        Arc::clone(&self.free)
            .try_acquire_many_owned(cost.min(self.capacity))
            .map_err(|_| RegistryError::Busy)
    }
}
