//! Shares the processors among tests.
//!
//! Most tests only wait, so many more run at once than there are cores (see `.cargo/config.toml`).
//! Those that compute must not starve the agents of the others.

use std::fs;
use std::sync::{Condvar, Mutex};

use rustix::process::{Pid, setpriority_process};

use crate::{Agent, system, watchdog};

const BACKGROUND_NICENESS: i32 = 10;

/// A counting semaphore that limits how many tests of a kind run at once.
pub struct Slots {
    free: Mutex<usize>,
    released: Condvar,
}

/// One of the [`Slots`], released on drop.
#[must_use = "the slot is released on drop"]
pub struct Slot<'a>(&'a Slots);

impl Slots {
    /// Creates `count` free slots.
    pub const fn new(count: usize) -> Self {
        Slots {
            free: Mutex::new(count),
            released: Condvar::new(),
        }
    }

    /// Waits for a free slot.
    pub fn acquire(&self) -> Slot<'_> {
        watchdog::watch();
        let free = self.free.lock().expect("lock the slots");
        let free = self.released.wait_while(free, |free| *free == 0);
        *free.expect("lock the slots") -= 1;
        Slot(self)
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        *self.0.free.lock().expect("lock the slots") += 1;
        self.0.released.notify_one();
    }
}

/// Waits until at most one other heavy test is running. For tests that put agents under load
/// or open thousands of sockets.
pub fn heavy() -> Slot<'static> {
    static HEAVY: Slots = Slots::new(2);
    HEAVY.acquire()
}

/// Waits until no heavy test is running. For a test that fills the processors by itself: with a
/// second one, its agents wait for a processor long enough to be suspected.
pub fn exclusive() -> [Slot<'static>; 2] {
    static NEXT: Slots = Slots::new(1);
    let _next = NEXT.acquire();
    [heavy(), heavy()]
}

/// Lowers the priority of the calling thread. For tests that only compute and have no deadline.
pub fn background() {
    watchdog::watch();
    system::set_thread_niceness(BACKGROUND_NICENESS);
}

/// Like [`background`], for the threads of `agent` that serve clients, and those that they start.
/// Its protocol thread keeps the priority of its peers'.
pub fn background_workers(agent: &Agent) {
    let threads = fs::read_dir(format!("/proc/{}/task", agent.pid())).expect("list the threads");
    for thread in threads.flatten() {
        let name = fs::read_to_string(thread.path().join("comm")).unwrap_or_default();
        let id = thread.file_name().to_string_lossy().parse().ok();
        if let Some(id) = id
            .and_then(Pid::from_raw)
            .filter(|_| name != "rumord-protocol\n")
        {
            // The thread may have ended.
            let _ = setpriority_process(Some(id), BACKGROUND_NICENESS);
        }
    }
}
