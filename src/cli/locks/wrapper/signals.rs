//! The signals that `rumord lock` passes on to its command.
//!
//! The wrapper is the `rumord lock` process itself, and the guard is its child that runs the command. This file
//! collects the signals. The rules below are applied by those two.
//!
//! A signal is forwarded after `SETTLE`, to the descendants that did not get it from its sender. If it went to the
//! whole process group, a shell's `trap` may already be running cleanup commands. Such a signal is therefore not
//! forwarded to processes that started after it (see `HEAD_START`).
//!
//! If Ctrl-C kills the command, descendants that ignore SIGINT get SIGTERM, and the wrapper dies from SIGINT, which
//! ends the calling script. A command outside the process group, such as `timeout`, keeps running while the group is
//! suspended. Ignored signals stay ignored, except SIGCHLD and SIGPIPE.
//!
//! A signal during the wait for the lock ends the wait, normally within a second, and any grant is released. After a
//! second signal, the wrapper exits at once.
//!
//! SIGHUP, SIGINT, SIGQUIT and SIGTERM cut `--min-hold` short. If the command is still running, SIGINT and SIGQUIT do
//! so only if it then fails, and SIGHUP only if it kills the command.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{io, thread};

use signal_hook::consts::{
    SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2,
};
use signal_hook::flag;
use signal_hook::iterator::Signals;

use crate::daemon::locks::lease::now;
use crate::system::host::Process;

pub(super) const FORWARDED: [i32; 6] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2];
/// The signals that ask the whole job to end. SIGHUP is not one, because it often asks for a reload.
pub(super) const TERMINATING: [i32; 3] = [SIGINT, SIGQUIT, SIGTERM];
/// The signals with which a terminal suspends a job.
pub(super) const SUSPENDING: [i32; 3] = [SIGTSTP, SIGTTIN, SIGTTOU];
/// How long a signal is held before it is forwarded. A sender such as a service manager may need this time to signal
/// the other processes itself.
const SETTLE: Duration = Duration::from_millis(100);
/// How much earlier than this process the command may react to a signal that both receive. The time of a signal is
/// moved back by this much, so that a cleanup process that the command has already started is spared.
const HEAD_START: Duration = Duration::from_millis(100);

/// Forwarded signals that arrived together.
pub(super) struct Burst {
    pub(super) numbers: BTreeSet<i32>,
    /// The earliest time at which they may have been sent.
    pub(super) sent: Duration,
}

/// The number of the forwarded signal that arrived last, or 0 for none. Unlike a `Burst`, it is visible without delay.
#[derive(Clone, Default)]
pub(super) struct Latest(Arc<AtomicUsize>);

impl Latest {
    pub(super) fn get(&self) -> Option<i32> {
        let number = i32::try_from(self.0.load(Ordering::SeqCst)).ok();
        number.filter(|number| *number != 0)
    }
}

/// Calls `on_signals`, on another thread, with each burst of forwarded signals.
pub(super) fn watch(on_signals: impl Fn(Burst) + Send + 'static) -> io::Result<Latest> {
    // This process may have inherited SIGCHLD as ignored. The kernel would then discard the exit statuses of children,
    // also in the guard. Any handler undoes that, so the flag is never read.
    flag::register(SIGCHLD, Arc::default())?;
    let latest = Latest::default();
    let mut signals = catch(&FORWARDED)?;
    for number in not_ignored(&FORWARDED) {
        let value = number.unsigned_abs() as usize;
        flag::register_usize(number, Arc::clone(&latest.0), value)?;
    }
    thread::Builder::new().spawn(move || {
        loop {
            let mut numbers = BTreeSet::from_iter(signals.wait());
            if !numbers.is_empty() {
                let sent = now().saturating_sub(HEAD_START);
                thread::sleep(SETTLE);
                numbers.extend(signals.pending());
                on_signals(Burst { numbers, sent });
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
    let own = Process::own();
    let numbers = numbers.iter().copied();
    numbers.filter(move |number| !own.is_some_and(|process| process.ignores(*number)))
}
