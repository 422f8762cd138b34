//! Tokio's clock for unit tests that use real sockets, threads or processes.
//!
//! Neither of tokio's own modes suits them. The running clock lets a timeout expire while the test's
//! thread is stalled. The paused one skips to the next timer while a reply is still in the kernel.
//!
//! Both functions need a single-threaded runtime whose clock has not been paused in another way.

use std::cell::RefCell;
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

use tokio::task::spawn_blocking;

use crate::util::task::spawn_boxed;

/// The real pause between two steps of the clock, and the length of a step.
const STEP: Duration = Duration::from_millis(10);

thread_local! {
    /// Lives as long as the runtime that is paced on this thread.
    static PACED: RefCell<Weak<()>> = RefCell::default();
}

/// Lets the clock run only while the runtime is idle and has no blocking task, and never faster than
/// real time. A timeout then measures only waits for the kernel, other threads and other processes.
pub(crate) fn pace() {
    if PACED.with_borrow(Weak::strong_count) > 0 {
        return;
    }
    support::watchdog::watch();
    let paced = Arc::new(());
    PACED.set(Arc::downgrade(&paced));

    // A paused clock stands still during a blocking task, and otherwise skips to the next timer.
    tokio::time::pause();
    spawn_boxed(async move {
        let _paced = paced;
        while spawn_blocking(|| std::thread::sleep(STEP)).await.is_ok() {
            tokio::time::sleep(STEP).await;
        }
    });
}

/// Holds the clock until it is dropped.
#[must_use]
pub(crate) struct Frozen {
    _release: mpsc::Sender<()>,
}

/// Like [`pace`], but stops the clock for now, as a wait for another thread or process needs. It
/// runs again after [`support::BOUND`], so that a hang reaches the test's timeouts.
pub(crate) fn freeze() -> Frozen {
    pace();
    let (_release, released) = mpsc::channel();
    spawn_blocking(move || released.recv_timeout(support::BOUND));
    Frozen { _release }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep, timeout};

    use super::*;

    #[tokio::test]
    async fn neither_a_stall_nor_a_blocking_task_uses_up_a_timeout() {
        pace();
        let work = async {
            std::thread::sleep(10 * STEP);
            spawn_blocking(|| std::thread::sleep(10 * STEP)).await?;
            sleep(STEP).await;
            std::io::Result::Ok(())
        };
        timeout(5 * STEP, work).await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn the_clock_stands_while_frozen_and_then_does_not_skip() {
        let (frozen, start) = (freeze(), Instant::now());
        let (done, is_done) = tokio::sync::oneshot::channel();
        std::thread::spawn(|| {
            std::thread::sleep(10 * STEP);
            done.send(())
        });
        is_done.await.unwrap();
        assert_eq!(start.elapsed(), Duration::ZERO);

        drop(frozen);
        let real_start = std::time::Instant::now();
        sleep(20 * STEP).await;
        assert!(real_start.elapsed() >= 10 * STEP);
    }
}
