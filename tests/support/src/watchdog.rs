//! Fails a run that has stopped making progress, for waits that have no deadline of their own.
//!
//! The common fixtures call [`watch`], so tests rarely need to. The limit applies to the time since
//! any watched test started or ended, so a test may queue behind others for any length of time.
//!
//! The first watched test also raises the limit on open files, which all tests of a process share.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, Once};
use std::time::Duration;
use std::{env, process, thread};

use rustix::process::{Pid, Signal, getpid, kill_process};

use crate::process::{children, raise_descriptor_limit};

/// Overrides [`IDLE_SECONDS_MAX`].
const VARIABLE: &str = "RUMORD_TEST_WATCHDOG_SECONDS";
/// Several times the length of the slowest test.
const IDLE_SECONDS_MAX: u64 = 30 * 60;

static IDLE_SECONDS: AtomicU64 = AtomicU64::new(0);

/// Marks a test as running until it is dropped.
pub struct Watched(String);

impl Watched {
    /// Watches a test that has no thread of its own.
    pub fn new(name: &str) -> Self {
        static START: Once = Once::new();
        START.call_once(|| {
            raise_descriptor_limit();

            let limit =
                env::var(VARIABLE).map_or(IDLE_SECONDS_MAX, |it| it.parse().expect(VARIABLE));
            thread::spawn(move || fail_when_idle(limit));
        });
        running().push(name.to_owned());
        report_progress();
        Watched(name.to_owned())
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        running().retain(|name| *name != self.0);
        report_progress();
    }
}

/// Watches the calling test until it ends. Does nothing in other threads and in benchmarks.
pub fn watch() {
    thread_local! {
        // The harness names the thread of a test after the test's path.
        static TEST: Option<Watched> =
            thread::current().name().filter(|name| name.contains("::")).map(Watched::new);
    }
    TEST.with(|_| ());
}

/// Restarts the limit. A very long test calls this in each of its rounds.
pub fn report_progress() {
    IDLE_SECONDS.store(0, Ordering::Relaxed);
}

fn running() -> MutexGuard<'static, Vec<String>> {
    static NAMES: Mutex<Vec<String>> = Mutex::new(Vec::new());
    NAMES.lock().expect("lock the running tests")
}

fn fail_when_idle(limit: u64) {
    // Counting sleeps leaves out the time for which the run was suspended.
    while IDLE_SECONDS.fetch_add(1, Ordering::Relaxed) < limit {
        thread::sleep(Duration::from_secs(1));
    }
    // The lock keeps further tests from starting processes.
    let running = running();
    let names = match running.is_empty() {
        true => "those that the harness reported as running".to_owned(),
        false => running.join("\n    "),
    };
    // The harness would capture the output of `eprintln!`.
    let _ = writeln!(
        io::stderr(),
        "\nerror: no progress for {limit} s ({VARIABLE}); unfinished tests:\n    {names}"
    );
    // Exiting runs no destructors.
    children(getpid()).into_iter().for_each(kill_tree);
    process::exit(101);
}

fn kill_tree(root: Pid) {
    let children = children(root);
    // The process may have exited already.
    let _ = kill_process(root, Signal::KILL);
    children.into_iter().for_each(kill_tree);
}
