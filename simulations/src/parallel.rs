//! Runs independent jobs on several threads, and returns their results in the order of the jobs.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;

/// Maximum number of threads.
pub const THREADS_MAX: usize = 256;

/// Runs `work` on `jobs` in parallel and passes the results to `take` in job order. No further job
/// starts once `take` asks to stop.
pub fn in_order<J: Sync, R: Send>(
    jobs: &[J],
    threads: usize,
    work: impl Fn(&J) -> R + Sync,
    mut take: impl FnMut(&J, R) -> ControlFlow<()>,
) {
    let next = AtomicUsize::new(0);
    let (sender, results) = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..threads.clamp(1, THREADS_MAX).min(jobs.len()) {
            let sender = sender.clone();
            let next = &next;
            let work = &work;
            scope.spawn(move || {
                while let Some((index, job)) = claim_job(jobs, next) {
                    if sender.send((index, work(job))).is_err() {
                        return;
                    }
                }
            });
        }

        // The results end only once every sender is gone.
        drop(sender);

        let mut out_of_order = BTreeMap::new();
        let mut expected = 0;
        for (index, result) in results {
            out_of_order.insert(index, result);
            while let Some(result) = out_of_order.remove(&expected) {
                if take(&jobs[expected], result).is_break() {
                    // The workers find no job left, and end after their current one.
                    next.store(jobs.len(), Ordering::Relaxed);
                    return;
                }
                expected += 1;
            }
        }
    });
}

fn claim_job<'a, J>(jobs: &'a [J], next: &AtomicUsize) -> Option<(usize, &'a J)> {
    let index = next.fetch_add(1, Ordering::Relaxed);
    jobs.get(index).map(|job| (index, job))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_come_in_the_order_of_the_jobs() {
        let jobs: Vec<u64> = (0..100).collect();
        for threads in [1, 2, 7] {
            let mut taken = Vec::new();
            in_order(
                &jobs,
                threads,
                |job| job * job,
                |job, square| {
                    taken.push((*job, square));
                    ControlFlow::Continue(())
                },
            );
            let expected: Vec<_> = jobs.iter().map(|job| (*job, job * job)).collect();
            assert_eq!(taken, expected);
        }
    }

    #[test]
    fn no_job_starts_after_the_caller_stops() {
        let jobs: Vec<u64> = (0..1_000_000).collect();
        let started = AtomicUsize::new(0);
        let work = |_: &u64| started.fetch_add(1, Ordering::Relaxed);
        in_order(&jobs, 3, work, |_, _| ControlFlow::Break(()));
        assert!(started.into_inner() < jobs.len());
    }
}
