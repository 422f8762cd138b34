//! Runs computations whose cost depends on the request, without blocking the runtime.
//!
//! The cost is not known in advance, so a job starts on the caller's thread with a short time
//! slice. If it uses that up, it starts again on a thread for short jobs, and then on one for long
//! jobs. Cheap jobs therefore never wait behind expensive ones, and pay for no change of thread.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::oneshot;

use super::permits::{Permit, Permits, Pool};
use super::problem::Problem;

/// The slice on a thread of the runtime, with and without the turn of [`Pool::InlineWork`].
const INLINE_SLICE: Duration = Duration::from_millis(4);
const MINIMAL_SLICE: Duration = Duration::from_micros(250);
/// The processor time of a job on each of the two threads.
const SHORT_SLICE: Duration = Duration::from_millis(50);
const LONG_SLICE: Duration = Duration::from_secs(2);
/// The nominal duration of one step.
const STEP_NANOS: u128 = 10;
/// The clock is read once in this many steps.
const STEPS_PER_CHECK: usize = 2048;

/// The reason for a computation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A client is waiting for the result.
    Request,
    /// A change has woken a blocking query. Thousands can wake at once, so they take turns, and
    /// they wait as long as that takes.
    Change,
}

/// The time slice of a running job. Jobs report their steps to it, and stop at its first error.
pub(crate) struct Meter {
    /// The most steps that may be taken at once.
    steps_max: usize,
    unchecked: Cell<usize>,
    next_check: Cell<Instant>,
    /// The thread's processor time at which the slice ends. Without it, elapsed time counts.
    cpu_end: Option<Duration>,
    is_spent: Cell<bool>,
}

/// The job has used up its time slice.
#[derive(Debug)]
pub(crate) struct Spent;

impl From<Spent> for Problem {
    fn from(_: Spent) -> Self {
        let detail = "the request needs too much processor time; simplify its filter";
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    }
}

impl Meter {
    /// A slice of the current thread's processor time.
    pub(crate) fn new(slice: Duration) -> Self {
        Meter {
            cpu_end: Some(cpu_time() + slice),
            ..Self::elapsing(slice)
        }
    }

    /// A slice of elapsed time, which needs no system call.
    fn elapsing(slice: Duration) -> Self {
        Meter {
            steps_max: usize::try_from(slice.as_nanos() / STEP_NANOS).unwrap_or(usize::MAX),
            unchecked: Cell::new(0),
            next_check: Cell::new(Instant::now() + slice),
            cpu_end: None,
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
        let left = self.cpu_end.and_then(|end| end.checked_sub(cpu_time()));
        left.inspect(|&left| self.next_check.set(now + left))
            .is_none()
    }

    /// The job's result, unless it ran out of time.
    fn attempt<T>(self, job: impl Fn(&Meter) -> T) -> Option<T> {
        let result = job(&self);
        (!self.is_spent.get()).then_some(result)
    }
}

fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// The threads for jobs that are too long for the runtime.
pub(crate) struct Workers {
    permits: Arc<Permits>,
    lanes: [Lane; 2],
}

/// A thread that starts with its first job and ends when this is dropped.
struct Lane {
    name: &'static str,
    pool: Pool,
    slice: Duration,
    jobs: OnceLock<mpsc::Sender<Box<dyn FnOnce() + Send>>>,
}

impl Workers {
    pub(crate) fn new(permits: Arc<Permits>) -> Self {
        let lane = |name, pool, slice| Lane {
            name,
            pool,
            slice,
            jobs: OnceLock::new(),
        };
        let lanes = [
            lane("http-short", Pool::ShortWork, SHORT_SLICE),
            lane("http-long", Pool::LongWork, LONG_SLICE),
        ];
        Workers { permits, lanes }
    }

    /// Runs `job`, up to three times. It must have no effects.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        cause: Cause,
        job: impl Fn(&Meter) -> Result<T, Problem> + Send + Sync + 'static,
    ) -> Result<T, Problem> {
        let turn = match cause {
            Cause::Request => self.permits.try_take(Pool::InlineWork, 1),
            Cause::Change => Some(self.permits.acquire(Pool::InlineWork, 1).await?),
        };
        let slice = turn.as_ref().map_or(MINIMAL_SLICE, |_| INLINE_SLICE);
        if let Some(result) = Meter::elapsing(slice).attempt(&job) {
            return result;
        }
        drop(turn);
        let job = Arc::new(job);
        for lane in &self.lanes {
            let turn = match cause {
                Cause::Request => self.permits.wait(lane.pool, 1).await?,
                Cause::Change => self.permits.acquire(lane.pool, 1).await?,
            };
            let (job, slice) = (Arc::clone(&job), lane.slice);
            let attempt = move || Meter::new(slice).attempt(&*job);
            if let Some(result) = lane.run(turn, attempt).await? {
                return result;
            }
        }
        drop(self.permits.refuse(Pool::LongWork));
        Err(Spent.into())
    }
}

impl Lane {
    /// The thread keeps `turn` until the job ends, even if its client has gone.
    async fn run<T: Send + 'static>(
        &self,
        turn: Permit,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let jobs = match self.jobs.get() {
            Some(jobs) => jobs,
            None => {
                let (jobs, queue) = mpsc::channel::<Box<dyn FnOnce() + Send>>();
                spawn(self.name, move || {
                    for job in queue {
                        // The panic hook has reported it, and the caller gets an error.
                        let _ = catch_unwind(AssertUnwindSafe(job));
                    }
                })?;
                self.jobs.get_or_init(|| jobs)
            }
        };
        let (reply, result) = oneshot::channel();
        // Either error means that the other side has gone, which `result` reports.
        let _ = jobs.send(Box::new(move || {
            let result = job();
            drop(turn);
            let _ = reply.send(result);
        }));
        result.await.map_err(|_| interrupted())
    }
}

/// Starts a detached thread.
pub(super) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), Problem> {
    let thread = std::thread::Builder::new().name(name.into()).spawn(work);
    thread.map(drop).map_err(|error| {
        let detail = format!("cannot start a thread: {error}; raise the limit on processes");
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    })
}

/// The thread of a computation has panicked.
pub(super) fn interrupted() -> Problem {
    let detail = "the response could not be computed; see the agent's log and report this bug";
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, detail)
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;

    use super::*;

    /// The name of the thread that completes a job of `steps`.
    async fn thread_of(workers: &Workers, steps: usize) -> Result<String, Problem> {
        let job = move |meter: &Meter| {
            meter.spend(steps)?;
            Ok(std::thread::current().name().unwrap_or("").to_owned())
        };
        workers.run(Cause::Request, job).await
    }

    #[tokio::test]
    async fn a_job_runs_on_the_first_thread_whose_slice_fits_it() {
        let permits = Arc::new(Permits::new(8, 1, Arc::default()));
        let workers = Workers::new(Arc::clone(&permits));
        assert_eq!(thread_of(&workers, 100_000_000).await.unwrap(), "http-long");
        // Cheaper jobs do not wait for a long one.
        let long = permits.acquire(Pool::LongWork, 1).await.unwrap();
        assert_eq!(thread_of(&workers, 1_000_000).await.unwrap(), "http-short");
        assert!(!thread_of(&workers, 1).await.unwrap().starts_with("http-"));
        drop(long);
        let refused = thread_of(&workers, usize::MAX).await.unwrap_err();
        assert_eq!(refused.into_response().status(), 503);
    }

    #[test]
    fn small_steps_use_up_a_slice() {
        let meter = Meter::new(Duration::from_millis(1));
        while meter.spend(1).is_ok() {}
        assert!(meter.spend(0).is_err(), "it stays spent");
    }
}
