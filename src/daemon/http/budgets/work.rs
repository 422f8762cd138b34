//! Runs computations whose cost depends on the request, without blocking the runtime.
//!
//! Only a few jobs run at once, each in a *turn* on a blocking thread. A job reports its work to a [`Meter`] in *steps*
//! of roughly 10 ns, and is stopped when it has used up its *slice* of processor time.

use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::Mutex;

use super::{Budgets, Limit, Shortage};
use crate::daemon::http::error::ApiError;
use crate::telemetry::counters::Refusal;

/// The processor time of one job.
const SLICE: Duration = Duration::from_secs(2);
/// Maximum concurrent jobs without a regular expression. With two, a short one can pass a long one. More
/// would take processor time from the failure detector's probes on a small host.
const PLAIN_JOBS_MAX: usize = 2;
/// Maximum concurrent jobs with a regular expression.
const PATTERN_JOBS_MAX: usize = 1;
pub(crate) const NO_TURN: Shortage = Shortage(
    Refusal::Cpu,
    "the agent is busy with expensive reads; retry later or narrow the request",
);
/// The nominal duration of one step.
const STEP_NANOS: u128 = 10;
/// The clock is read once in this many steps, about 20 µs of work, so that reading it costs little.
const STEPS_PER_CHECK: usize = 2048;

/// The reason for a computation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A client is waiting for the result.
    Request,
    /// A change has woken a blocking query, which waits for its result to change. Thousands can wake at once, so they
    /// queue one at a time, and without a timeout.
    Change,
}

/// The queue in which a computation waits for its turn.
#[derive(Clone, Copy)]
pub(crate) enum Lane {
    Plain,
    /// It runs a client's regular expression, and must not delay the others.
    Pattern,
}

/// The time slice of a running job. Jobs report their steps to it, and stop at its first error.
pub(crate) struct Meter {
    /// The most steps that may be taken at once.
    steps_max: usize,
    /// The steps since the clock was last read.
    unchecked: Cell<usize>,
    /// The earliest time at which the slice can be over, since a thread's processor time cannot outrun the clock.
    /// Reading the processor time needs a system call, so it is not read before.
    next_check: Cell<Instant>,
    /// The thread's processor time at which the slice ends.
    cpu_end: Duration,
    is_spent: Cell<bool>,
}

/// The job has used up its time slice.
#[derive(Debug)]
pub(crate) struct Spent;

impl From<Spent> for ApiError {
    fn from(_: Spent) -> Self {
        let detail = "the request needs too much processor time; simplify its filter";
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    }
}

impl Meter {
    /// A slice of the current thread's processor time.
    pub(crate) fn new(slice: Duration) -> Self {
        Meter {
            steps_max: usize::try_from(slice.as_nanos() / STEP_NANOS).unwrap_or(usize::MAX),
            unchecked: Cell::new(0),
            next_check: Cell::new(Instant::now() + slice),
            cpu_end: cpu_time() + slice,
            is_spent: Cell::new(false),
        }
    }

    /// Announces uninterruptible work of at most `steps`. Fails if the slice is over, or if it is
    /// too short for that much.
    #[inline]
    pub(crate) fn spend(&self, steps: usize) -> Result<(), Spent> {
        let unchecked = self.unchecked.get().saturating_add(steps);
        if unchecked < STEPS_PER_CHECK {
            self.unchecked.set(unchecked);
            return Ok(());
        }
        if self.is_spent.get() || steps > self.steps_max || self.is_over() {
            // Every later call then skips the fast path above, and fails too.
            self.unchecked.set(STEPS_PER_CHECK);
            self.is_spent.set(true);
            return Err(Spent);
        }
        self.unchecked.set(0);
        Ok(())
    }

    fn is_over(&self) -> bool {
        let now = Instant::now();
        if now < self.next_check.get() {
            return false;
        }
        let left = self.cpu_end.checked_sub(cpu_time());
        left.inspect(|&left| self.next_check.set(now + left))
            .is_none()
    }

    /// The job's result, unless it ran out of time.
    fn attempt<T>(self, job: impl FnOnce(&Meter) -> T) -> Option<T> {
        let result = job(&self);
        (!self.is_spent.get()).then_some(result)
    }
}

fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// The turns on the runtime's blocking threads.
pub(crate) struct Workers {
    budgets: Arc<Budgets>,
    /// The turns of each [`Lane`], and the lock that lets one woken query at a time wait for them.
    lanes: [(Limit, Mutex<()>); 2],
}

impl Workers {
    pub(crate) fn new(budgets: Arc<Budgets>) -> Self {
        let lanes = [PLAIN_JOBS_MAX, PATTERN_JOBS_MAX]
            .map(|turns| (Limit::new(turns, NO_TURN), Mutex::default()));
        Workers { budgets, lanes }
    }

    /// Runs `job` for at most [`SLICE`].
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        lane: Lane,
        cause: Cause,
        job: impl FnOnce(&Meter) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let (turns, woken) = &self.lanes[lane as usize];
        let turn = match cause {
            Cause::Request => self.budgets.wait(turns, 1).await?,
            Cause::Change => {
                // Only one woken query is in the queue at a time, so that a new request never waits behind thousands.
                let _next = woken.lock().await;
                turns.acquire(1).await
            }
        };
        let result = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            Meter::new(SLICE).attempt(job)
        });
        result.await.map_err(|_| interrupted())?.unwrap_or_else(|| {
            // This only counts the refusal. The client gets the more specific error.
            drop(self.budgets.refuse(NO_TURN));
            Err(Spent.into())
        })
    }
}

/// The thread of a computation has panicked.
pub(crate) fn interrupted() -> ApiError {
    let detail = "the response could not be computed; see the agent's log and report this bug";
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, detail)
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;

    use super::*;

    #[tokio::test]
    async fn a_pattern_delays_no_other_job_and_a_long_job_is_refused() {
        let workers = Workers::new(Arc::new(Budgets::new(8, Arc::default())));
        let (release, released) = std::sync::mpsc::channel();
        let pattern = workers.run(Lane::Pattern, Cause::Request, move |_| Ok(released.recv()));
        let plain = workers.run(Lane::Plain, Cause::Request, move |_| Ok(release.send(())));
        std::assert_matches!(tokio::join!(pattern, plain), (Ok(Ok(())), Ok(Ok(()))));
        let long = workers.run(Lane::Plain, Cause::Request, |meter| {
            Ok(meter.spend(usize::MAX)?)
        });
        assert_eq!(long.await.unwrap_err().into_response().status(), 503);
    }

    #[test]
    fn small_steps_use_up_a_slice() {
        let meter = Meter::new(Duration::from_millis(1));
        while meter.spend(1).is_ok() {}
        assert!(meter.spend(0).is_err(), "it stays spent");
    }
}
