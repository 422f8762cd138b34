//! Bounded waiting.

use std::thread;
use std::time::{Duration, Instant};

/// A generous timeout. Reaching it fails the test.
pub const BOUND: Duration = Duration::from_secs(60);

/// Calls `attempt` until it returns a value.
#[track_caller]
pub fn poll<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    while start.elapsed() < BOUND {
        if let Some(value) = attempt() {
            return value;
        }
        // Back off, so that long waits leave the processor to other tests.
        let pause = start.elapsed() / 10;
        thread::sleep(pause.clamp(Duration::from_millis(5), Duration::from_millis(50)));
    }
    panic!("timed out waiting for: {what}");
}
