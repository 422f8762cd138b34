//! Virtual time for synchronous code, so that routines need no `await`.

use std::time::Duration;

use support::BOUND;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout};

/// A paused runtime. Its tasks run, and its clock advances, only during a call.
pub struct VirtualTime(Runtime);

impl VirtualTime {
    /// Runs `work`, in which tokio's clock is virtual.
    pub fn run<T>(work: impl FnOnce(&VirtualTime) -> T) -> T {
        let mut builder = Builder::new_current_thread();
        let time = VirtualTime(builder.enable_time().start_paused(true).build().unwrap());
        let _context = time.0.enter();
        work(&time)
    }

    pub fn sleep(&self, time: Duration) {
        self.0.block_on(sleep(time));
    }

    #[track_caller]
    pub fn complete<T>(&self, future: impl Future<Output = T>) -> T {
        self.0
            .block_on(timeout(BOUND, future))
            .expect("the operation ends")
    }
}
