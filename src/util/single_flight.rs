//! Lets concurrent callers share one run of an operation.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex;

/// Runs are numbered from 1. If a caller is cancelled during its run, the next one starts another.
pub(crate) struct SingleFlight<T> {
    started: AtomicU64,
    finished: AtomicU64,
    /// The result of the latest run. The lock is held during a run, which makes the other callers wait.
    latest: Mutex<Option<T>>,
}

impl<T> Default for SingleFlight<T> {
    fn default() -> Self {
        SingleFlight {
            started: AtomicU64::default(),
            finished: AtomicU64::default(),
            latest: Mutex::default(),
        }
    }
}

impl<T: Clone> SingleFlight<T> {
    /// Returns the result of the run in progress, or else runs `work`.
    pub(crate) async fn join(&self, work: impl Future<Output = T>) -> T {
        self.after(self.finished.load(Ordering::SeqCst), work).await
    }

    /// Returns the result of a run that starts after this call.
    pub(crate) async fn join_next(&self, work: impl Future<Output = T>) -> T {
        self.after(self.started.load(Ordering::SeqCst), work).await
    }

    /// Returns the result of a run whose number exceeds `outdated`, and runs `work` if there is none.
    async fn after(&self, outdated: u64, work: impl Future<Output = T>) -> T {
        let mut latest = self.latest.lock().await;
        if let Some(result) = &*latest
            && self.finished.load(Ordering::SeqCst) > outdated
        {
            return result.clone();
        }
        let run = self.started.fetch_add(1, Ordering::SeqCst) + 1;
        let result = latest.insert(work.await).clone();
        self.finished.store(run, Ordering::SeqCst);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_join_shares_a_run_that_has_already_started() {
        let flight = SingleFlight::default();
        let work = |result| async move {
            tokio::task::yield_now().await;
            result
        };
        let results = tokio::join!(
            biased;
            flight.join(work(1)),
            flight.join(work(2)),
            flight.join_next(work(3)),
            flight.join_next(work(4)),
        );
        assert_eq!(results, (1, 1, 3, 3));
        assert_eq!(flight.join(work(5)).await, 5);
    }
}
