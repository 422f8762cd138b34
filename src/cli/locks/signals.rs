//! The signals that `rumord lock` passes on to its command.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fs, io, thread};

use signal_hook::consts::{
    SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2,
};
use signal_hook::flag;
use signal_hook::iterator::Signals;

pub(super) const FORWARDED: [i32; 6] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2];
/// The signals with which a terminal suspends a job.
pub(super) const SUSPENDING: [i32; 3] = [SIGTSTP, SIGTTIN, SIGTTOU];
/// How long a sender, such as a service manager, may take to signal the other processes.
const SETTLE: Duration = Duration::from_millis(100);

/// The forwarded signal that arrived last. It is visible without delay.
#[derive(Clone, Default)]
pub(super) struct Latest(Arc<AtomicUsize>);

impl Latest {
    pub(super) fn get(&self) -> Option<i32> {
        let number = i32::try_from(self.0.load(Ordering::SeqCst)).ok();
        number.filter(|number| *number != 0)
    }
}

/// Calls `on_signals`, on another thread, with each burst of forwarded signals.
pub(super) fn watch(on_signals: impl Fn(BTreeSet<i32>) + Send + 'static) -> io::Result<Latest> {
    // If SIGCHLD stayed ignored, the kernel would discard exit statuses, also in the guard.
    flag::register(SIGCHLD, Arc::default())?;
    let latest = Latest::default();
    let mut signals = catch(&FORWARDED)?;
    for number in not_ignored(&FORWARDED) {
        let value = number.unsigned_abs() as usize;
        flag::register_usize(number, Arc::clone(&latest.0), value)?;
    }
    thread::Builder::new().spawn(move || {
        loop {
            let mut burst = BTreeSet::from_iter(signals.wait());
            if !burst.is_empty() {
                thread::sleep(SETTLE);
                burst.extend(signals.pending());
                on_signals(burst);
            }
        }
    })?;
    Ok(latest)
}

/// Records these signals instead of acting on them. A child gets their default actions again.
pub(super) fn catch(numbers: &[i32]) -> io::Result<Signals> {
    Signals::new(not_ignored(numbers))
}

/// The status by which shells report the end through a signal.
pub(super) fn exit_code(number: i32) -> u8 {
    u8::try_from(128 + number).unwrap_or(u8::MAX)
}

/// Signals that are ignored, as under `nohup`, must stay ignored for the command.
fn not_ignored(numbers: &[i32]) -> impl Iterator<Item = i32> {
    let ignored = ignored_mask().unwrap_or_default();
    let numbers = numbers.iter().copied();
    numbers.filter(move |number| ignored & (1 << (number - 1)) == 0)
}

fn ignored_mask() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let mask = status
        .lines()
        .find_map(|line| line.strip_prefix("SigIgn:"))?;
    u64::from_str_radix(mask.trim(), 16).ok()
}
