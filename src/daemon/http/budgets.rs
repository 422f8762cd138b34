//! The budgets that all requests share: request bytes, response bytes and blocked requests.
//!
//! A request is *blocked* while it waits and keeps its connection. A *blocking query*, as in Consul, waits for its
//! result to change, which may take minutes. The table lists the limits of the whole HTTP server, some of which other
//! modules enforce.
//!
//! | Budget of all clients | Limit |
//! |---|---|
//! | Blocking requests | Eight ninths of the connections, including up to 512 waits for locks and 64 event streams |
//! | Memory for requests with headers over 3 KiB or bodies over 5 KiB | 18 MiB, of which 6 MiB are reserved for bodies. Each counts at three times its size |
//! | Memory for responses over 16 KiB | 16 MiB. Responses over 6 MiB are streamed, four at a time |
//! | Clients of `/metrics` | 128 at once |
//! | List responses being computed | Two, plus one whose filter has a pattern. Others wait up to 3 s |
//!
//! While memory is short, the agent disconnects clients that read nothing for 2 s. A blocking query whose result
//! exceeds 32 MiB may return without a change.

pub(super) mod held;
pub(crate) mod work;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::ApiError;
use crate::telemetry::Metrics;
use crate::telemetry::counters::Refusal;

/// The longest wait for a permit. It exceeds the 2 s for which a computation may run, or a stalled client may hold
/// memory.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(3);
/// Blocking queries may fill the limit on blocked requests for minutes. The limit therefore gets one extra place for
/// every this many, which only requests that wait briefly for a permit may take.
const BLOCKED_PER_QUEUED: usize = 16;
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// A share of a [`Limit`], returned on drop.
pub(crate) type Permit = OwnedSemaphorePermit;

/// The metric label and the message for a request that a limit has no room for.
#[derive(Clone, Copy)]
pub(crate) struct Shortage(pub(super) Refusal, pub(super) &'static str);

pub(super) const NO_RESPONSE_MEMORY: Shortage = Shortage(
    Refusal::Memory,
    "the memory for large responses is in use; retry later or request less",
);

/// A bounded amount of something. Clones share it.
#[derive(Clone)]
pub(crate) struct Limit {
    free: Arc<Semaphore>,
    /// The part that [`Limit::try_hold`] leaves for short uses.
    reserve: usize,
    pub(crate) shortage: Shortage,
}

impl Limit {
    pub(crate) fn new(size: usize, shortage: Shortage) -> Self {
        Limit {
            free: Arc::new(Semaphore::new(size)),
            reserve: 0,
            shortage,
        }
    }

    /// A route's own limit on its long requests. `detail` is the message beyond it.
    pub(crate) fn of_route(size: usize, detail: &'static str) -> Self {
        Limit::new(size, Shortage(Refusal::Busy, detail))
    }

    /// Adds room that long uses cannot take.
    pub(crate) fn with_reserve(self, reserve: usize) -> Self {
        self.free.add_permits(reserve);
        Limit { reserve, ..self }
    }

    /// Takes `amount` if that much is free.
    pub(crate) fn try_take(&self, amount: usize) -> Option<Permit> {
        Arc::clone(&self.free)
            .try_acquire_many_owned(units(amount))
            .ok()
    }

    /// Like [`try_take`](Self::try_take), for a use that may last minutes and so must not touch the reserve.
    pub(crate) fn try_hold(&self, amount: usize) -> Option<Permit> {
        let permit = self.try_take(amount)?;
        let leaves_reserve = self.free.available_permits() >= self.reserve;
        leaves_reserve.then_some(permit)
    }

    /// Takes `amount`, in order of arrival.
    pub(crate) async fn acquire(&self, amount: usize) -> Permit {
        let permit = Arc::clone(&self.free).acquire_many_owned(units(amount));
        permit.await.expect("the semaphore is never closed")
    }
}

/// The budgets of one server. That for request bytes is part of `server`, which an embedded node lacks.
pub(crate) struct Budgets {
    /// The bytes of large responses, whether they are being built, cached or sent.
    pub(crate) responses: Limit,
    /// Requests that wait for a change or a permit. They must leave connections for health checks.
    pub(crate) blocked: Limit,
    /// Counts the requests that lacked memory. While it rises, the server disconnects the slow readers that hold some.
    pub(super) shortages: AtomicU64,
    metrics: Arc<Metrics>,
}

impl Budgets {
    /// `blocked` is the number of requests that may wait for long at once.
    pub(crate) fn new(blocked: usize, metrics: Arc<Metrics>) -> Self {
        let detail =
            "too many blocking queries and streams are open; retry later, or read without waiting";
        Budgets {
            responses: Limit::new(RESPONSE_BYTES_MAX, NO_RESPONSE_MEMORY),
            blocked: Limit::new(blocked, Shortage(Refusal::Busy, detail))
                .with_reserve(blocked.div_ceil(BLOCKED_PER_QUEUED)),
            shortages: AtomicU64::new(0),
            metrics,
        }
    }

    /// Takes one permit for a long use, or refuses at once.
    pub(crate) fn hold(&self, limit: &Limit) -> Result<Permit, ApiError> {
        limit.try_hold(1).ok_or_else(|| self.refuse(limit.shortage))
    }

    /// Takes `amount`, in order of arrival and within [`QUEUE_TIMEOUT`].
    pub(crate) async fn wait(&self, limit: &Limit, amount: usize) -> Result<Permit, ApiError> {
        match limit.try_take(amount) {
            Some(permit) => Ok(permit),
            None => self.queue(limit.shortage, limit.acquire(amount)).await,
        }
    }

    /// Waits for `turn` for at most [`QUEUE_TIMEOUT`]. The request counts as blocked meanwhile.
    pub(crate) async fn queue<T>(
        &self,
        shortage: Shortage,
        turn: impl Future<Output = T>,
    ) -> Result<T, ApiError> {
        self.note_memory_shortage(shortage);
        let _blocked = self
            .blocked
            .try_take(1)
            .ok_or_else(|| self.refuse(shortage))?;
        let turn = tokio::time::timeout(QUEUE_TIMEOUT, turn);
        turn.await.map_err(|_| self.refuse(shortage))
    }

    /// Counts and describes a refusal.
    pub(crate) fn refuse(&self, shortage @ Shortage(reason, detail): Shortage) -> ApiError {
        self.note_memory_shortage(shortage);
        self.metrics.counter(reason).increment(1);
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, detail).with_retry_after(1)
    }

    /// Counts a lack of memory in `shortages`, so that the server frees some.
    fn note_memory_shortage(&self, Shortage(reason, _): Shortage) {
        if matches!(reason, Refusal::Memory) {
            self.shortages.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Converts `amount` to permits. Saturating is safe, because no limit could grant that many either.
fn units(amount: usize) -> u32 {
    u32::try_from(amount).unwrap_or(u32::MAX)
}
