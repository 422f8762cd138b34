//! Limits on the requests that are in progress at once.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::daemon::telemetry::Metrics;
use crate::daemon::telemetry::counters::Refusal;

/// The kinds of requests that are limited.
#[derive(Clone, Copy)]
pub(crate) enum Pool {
    /// Requests that hold their connection for long.
    Blocked,
    /// Event streams.
    Streams,
    /// Blocking reads of locks, which put load on the voters.
    LockReads,
    /// Path diagnoses. `rumord doctor` must work while all blocking queries are taken.
    Diagnoses,
    /// Requests whose head takes more memory than the rest of a connection.
    LargeHeads,
}

/// The permits of all pools.
pub(crate) struct Permits {
    pools: [Arc<Semaphore>; 5],
    metrics: Arc<Metrics>,
}

impl Permits {
    pub(crate) fn new(blocked: usize, streams: usize, metrics: Arc<Metrics>) -> Self {
        let (lock_reads, diagnoses, large_heads) = (512, 16, 512);
        let sizes = [blocked, streams, lock_reads, diagnoses, large_heads];
        Permits {
            pools: sizes.map(|size| Arc::new(Semaphore::new(size))),
            metrics,
        }
    }

    /// Takes a permit from `pool`, or counts a refusal.
    pub(crate) fn take(&self, pool: Pool) -> Option<OwnedSemaphorePermit> {
        let permit = Arc::clone(&self.pools[pool as usize]).try_acquire_owned();
        permit
            .inspect_err(|_| self.metrics.counter(Refusal::Busy).increment(1))
            .ok()
    }
}
