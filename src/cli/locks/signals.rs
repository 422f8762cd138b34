//! Catches the signals that `rumord lock` forwards to its command.

use std::{fs, io, thread};

use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};

const FORWARDED: [Signal; 6] = [
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::TERM,
    Signal::USR1,
    Signal::USR2,
];

/// Calls `on_signal` with each signal's number, on another thread. Signals that are ignored, as
/// under `nohup`, stay ignored.
pub(super) fn catch(on_signal: impl Fn(i32) + Clone + Send + 'static) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let ignored = ignored_mask().unwrap_or_default();
    for number in FORWARDED.map(Signal::as_raw) {
        if ignored & (1 << (number - 1)) != 0 {
            continue;
        }
        let _context = runtime.enter();
        let (mut arrivals, on_signal) = (signal(SignalKind::from_raw(number))?, on_signal.clone());
        runtime.spawn(async move {
            while arrivals.recv().await.is_some() {
                on_signal(number);
            }
        });
    }
    thread::Builder::new().spawn(move || runtime.block_on(std::future::pending::<()>()))?;
    Ok(())
}

fn ignored_mask() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let mask = status
        .lines()
        .find_map(|line| line.strip_prefix("SigIgn:"))?;
    u64::from_str_radix(mask.trim(), 16).ok()
}
