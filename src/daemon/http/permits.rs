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

impl Pool {
    /// In the order of their declaration.
    const ALL: [Pool; 5] = [
        Pool::Blocked,
        Pool::Streams,
        Pool::LockReads,
        Pool::Diagnoses,
        Pool::LargeHeads,
    ];
}

/// The permits of all pools.
pub(crate) struct Permits {
    pools: [Arc<Semaphore>; Pool::ALL.len()],
    metrics: Arc<Metrics>,
}

impl Permits {
    pub(crate) fn new(blocked: usize, streams: usize, metrics: Arc<Metrics>) -> Self {
        let size = |pool| match pool {
            Pool::Blocked => blocked,
            Pool::Streams => streams,
            Pool::LockReads | Pool::LargeHeads => 512,
            Pool::Diagnoses => 16,
        };
        Permits {
            pools: Pool::ALL.map(|pool| Arc::new(Semaphore::new(size(pool)))),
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
