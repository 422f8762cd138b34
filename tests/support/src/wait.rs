//! Bounded waiting.

use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::watchdog;

/// A generous timeout. Reaching it fails the test.
pub const BOUND: Duration = Duration::from_secs(60);

/// Calls `attempt` until it returns a value.
#[track_caller]
pub fn poll<T>(what: &str, attempt: impl FnMut() -> Option<T>) -> T {
    poll_within(BOUND, what, attempt)
}

/// Like [`poll`], for a condition that may rightly take longer than [`BOUND`].
#[track_caller]
pub fn poll_within<T>(bound: Duration, what: &str, attempt: impl FnMut() -> Option<T>) -> T {
    poll_until_stalled(bound, what, || (), attempt)
}

/// Like [`poll`], for work whose length depends on the processor's speed. It times out only if
/// `progress` has not changed for [`BOUND`].
#[track_caller]
pub fn poll_with_progress<P: PartialEq, T>(
    what: &str,
    progress: impl Fn() -> P,
    attempt: impl FnMut() -> Option<T>,
) -> T {
    poll_until_stalled(BOUND, what, progress, attempt)
}

#[track_caller]
fn poll_until_stalled<P: PartialEq, T>(
    bound: Duration,
    what: &str,
    progress: impl Fn() -> P,
    mut attempt: impl FnMut() -> Option<T>,
) -> T {
    watchdog::watch();
    let start = Instant::now();
    let (mut reached, mut deadline) = (progress(), start + bound);
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        if Instant::now() >= deadline {
            let current = progress();
            assert!(current != reached, "timed out waiting for: {what}");
            (reached, deadline) = (current, Instant::now() + bound);
        }
        // Back off, so that long waits leave the processor to other tests. An attempt may run a command.
        let pause = start.elapsed() / 5;
        thread::sleep(pause.clamp(Duration::from_millis(5), Duration::from_millis(200)));
    }
}

/// Waits for a connection, whose reads and writes time out. Leaves `listener` non-blocking.
#[track_caller]
pub fn accept(listener: &TcpListener) -> TcpStream {
    listener
        .set_nonblocking(true)
        .expect("configure the listener");
    let (stream, _) = poll("a connection", || listener.accept().ok());
    stream
        .set_nonblocking(false)
        .and_then(|()| stream.set_read_timeout(Some(BOUND)))
        .and_then(|()| stream.set_write_timeout(Some(BOUND)))
        .expect("configure the connection");
    stream
}

/// Sets the flag that stops scoped threads, so that their scope also ends after a panic.
pub struct SetOnDrop<'a>(pub &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
