//! The budgets that all requests share: places, memory and turns on the processor.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::problem::Problem;
use crate::daemon::telemetry::Metrics;
use crate::daemon::telemetry::counters::Refusal;

/// The longest wait for a permit.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(3);
/// The size of [`Pool::Queued`] is that of [`Pool::Blocked`] divided by this.
const QUEUED_DIVISOR: usize = 16;

/// A share of a pool, returned on drop.
pub(crate) type Permit = OwnedSemaphorePermit;

/// The resources that are limited.
#[derive(Clone, Copy)]
pub(crate) enum Pool {
    /// Requests that hold their connection for long.
    Blocked,
    /// Requests that wait for another pool while [`Pool::Blocked`] is full.
    Queued,
    /// Event streams.
    Streams,
    /// Blocking reads and acquisitions of locks, which put load on the voters.
    LockReads,
    /// Path diagnoses. `rumord doctor` must work while all blocking queries are taken.
    Diagnoses,
    /// Requests whose head takes more memory than the rest of a connection.
    LargeHeads,
    /// Requests that hold a private copy of stored events.
    StoreReads,
    /// Requests that hold a private copy of the local services.
    RegistryReads,
    /// Connections that keep their buffers between requests.
    Resident,
    /// Connections that are sending a large response.
    Writers,
    /// Responses that are encoded while they are sent.
    Oversized,
    /// The bytes of large heads, which blocking queries hold for long.
    HeadBytes,
    /// The bytes of large request bodies.
    BodyBytes,
    /// The bytes of large responses, whether they are being built, cached or sent.
    ResponseBytes,
    /// The turn to compute for some milliseconds on a thread of the runtime.
    InlineWork,
    /// The turn on the thread for short computations.
    ShortWork,
    /// The turn on the thread for long computations.
    LongWork,
}

impl Pool {
    /// In the order of their declaration.
    const ALL: [Pool; 17] = [
        Pool::Blocked,
        Pool::Queued,
        Pool::Streams,
        Pool::LockReads,
        Pool::Diagnoses,
        Pool::LargeHeads,
        Pool::StoreReads,
        Pool::RegistryReads,
        Pool::Resident,
        Pool::Writers,
        Pool::Oversized,
        Pool::HeadBytes,
        Pool::BodyBytes,
        Pool::ResponseBytes,
        Pool::InlineWork,
        Pool::ShortWork,
        Pool::LongWork,
    ];

    /// The metric label and the message for a request that the pool has no room for.
    fn refusal(self) -> (Refusal, &'static str) {
        match self {
            Pool::HeadBytes | Pool::BodyBytes => (
                Refusal::Memory,
                "the memory for requests is in use; retry later or send less",
            ),
            Pool::Writers | Pool::Oversized | Pool::ResponseBytes => (
                Refusal::Memory,
                "the memory for large responses is in use; retry later or request less",
            ),
            Pool::InlineWork | Pool::ShortWork | Pool::LongWork => (
                Refusal::Cpu,
                "the agent is busy with expensive reads; retry later or narrow the request",
            ),
            _ => (
                Refusal::Busy,
                "too many requests of this kind are in progress; retry later",
            ),
        }
    }
}

/// The permits of all pools.
pub(crate) struct Permits {
    pools: [Arc<Semaphore>; Pool::ALL.len()],
    /// Counts the requests that lacked a resource which slow readers hold.
    pub(super) shortages: AtomicU64,
    metrics: Arc<Metrics>,
}

impl Permits {
    pub(crate) fn new(blocked: usize, streams: usize, metrics: Arc<Metrics>) -> Self {
        let size = |pool| match pool {
            Pool::Blocked => blocked,
            Pool::Queued => blocked.div_ceil(QUEUED_DIVISOR),
            Pool::Streams => streams,
            Pool::LockReads | Pool::LargeHeads => 512,
            Pool::Resident | Pool::Writers => 128,
            Pool::Diagnoses => 16,
            Pool::RegistryReads => 8,
            Pool::StoreReads | Pool::Oversized => 4,
            Pool::HeadBytes | Pool::BodyBytes => 6 << 20,
            Pool::ResponseBytes => 16 << 20,
            Pool::InlineWork | Pool::ShortWork | Pool::LongWork => 1,
        };
        Permits {
            pools: Pool::ALL.map(|pool| Arc::new(Semaphore::new(size(pool)))),
            shortages: AtomicU64::new(0),
            metrics,
        }
    }

    /// Takes a permit from `pool`, or counts a refusal.
    pub(crate) fn take(&self, pool: Pool) -> Option<Permit> {
        let permit = self.try_take(pool, 1);
        if permit.is_none() {
            self.metrics.counter(pool.refusal().0).increment(1);
        }
        permit
    }

    /// Takes `amount` from `pool` if that much is free.
    pub(crate) fn try_take(&self, pool: Pool, amount: usize) -> Option<Permit> {
        let permit = self.semaphore(pool).try_acquire_many_owned(units(amount));
        if permit.is_err() && matches!(pool, Pool::Writers | Pool::Oversized | Pool::ResponseBytes)
        {
            self.shortages.fetch_add(1, Ordering::Relaxed);
        }
        permit.ok()
    }

    /// Takes `amount` from `pool`, in order of arrival and within [`QUEUE_TIMEOUT`].
    pub(crate) async fn wait(&self, pool: Pool, amount: usize) -> Result<Permit, Problem> {
        match self.try_take(pool, amount) {
            Some(permit) => Ok(permit),
            None => self.queue(pool, self.acquire(pool, amount)).await?,
        }
    }

    /// Like [`wait`](Self::wait) without a timeout, for a request that counts as blocked already.
    pub(crate) async fn acquire(&self, pool: Pool, amount: usize) -> Result<Permit, Problem> {
        let permit = self.semaphore(pool).acquire_many_owned(units(amount));
        permit.await.map_err(|_| self.refuse(pool))
    }

    /// Waits for `turn`, which depends on `pool`, for at most [`QUEUE_TIMEOUT`]. The request counts
    /// as blocked meanwhile, so that queues cannot take the connections of health checks.
    pub(crate) async fn queue<T>(
        &self,
        pool: Pool,
        turn: impl Future<Output = T>,
    ) -> Result<T, Problem> {
        let mut turn = pin!(turn);
        let first = std::future::poll_fn(|context| Poll::Ready(turn.as_mut().poll(context))).await;
        if let Poll::Ready(value) = first {
            return Ok(value);
        }
        let _place = self
            .try_take(Pool::Blocked, 1)
            .or_else(|| self.try_take(Pool::Queued, 1))
            .ok_or_else(|| self.refuse(pool))?;
        let turn = tokio::time::timeout(QUEUE_TIMEOUT, turn);
        turn.await.map_err(|_| self.refuse(pool))
    }

    /// Counts and describes the refusal of a request that `pool` has no room for.
    pub(crate) fn refuse(&self, pool: Pool) -> Problem {
        let (reason, detail) = pool.refusal();
        self.metrics.counter(reason).increment(1);
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail).with_retry_after(1)
    }

    fn semaphore(&self, pool: Pool) -> Arc<Semaphore> {
        Arc::clone(&self.pools[pool as usize])
    }
}

/// No pool is as large as the saturated value.
fn units(amount: usize) -> u32 {
    u32::try_from(amount).unwrap_or(u32::MAX)
}
