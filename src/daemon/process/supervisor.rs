//! What the service manager is told: that the agent serves, reads its settings again, stops, and
//! that its protocol still turns. By the protocol of `sd_notify(3)`; without a manager that listens
//! nothing is sent.

mod watchdog;

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

pub(in crate::daemon) use self::watchdog::{report, watch};

/// Where the manager listens.
const SOCKET: &str = "NOTIFY_SOCKET";
/// How long it waits for a sign of life, in microseconds.
const WATCHDOG_LENGTH: &str = "WATCHDOG_USEC";
/// Whose signs it waits for.
const WATCHDOG_PROCESS: &str = "WATCHDOG_PID";
/// All that is between the manager and this process.
pub(in crate::daemon) const MANAGER_VARIABLES: [&str; 3] =
    [SOCKET, WATCHDOG_LENGTH, WATCHDOG_PROCESS];
/// States that are kept for a manager that does not read: the last reloads say all.
const UNTOLD_MAX: usize = 4;

/// The service manager, if there is one.
pub(in crate::daemon) struct Supervisor {
    socket: Option<(UnixDatagram, SocketAddr)>,
    /// A sign of life is due this often.
    pause: Option<Duration>,
    /// States that it has not taken yet, in their order. It waits for them, and would at last end
    /// the agent.
    untold: Mutex<VecDeque<String>>,
    /// Whether it could not be told last time: that is logged once.
    failed: AtomicBool,
}

impl Supervisor {
    /// The one that the environment names. One that cannot be told anything is none, and logged.
    pub(in crate::daemon) fn of_environment() -> Self {
        Self::of(|name| std::env::var_os(name), std::process::id())
    }

    fn of(variable: impl Fn(&str) -> Option<OsString>, process: u32) -> Self {
        let path = variable(SOCKET).filter(|path| !path.is_empty());
        let socket = path.and_then(|path| match connect(&path) {
            Ok(socket) => Some(socket),
            Err(error) => {
                tracing::warn!(?path, %error, "the service manager cannot be told anything");
                None
            }
        });
        let number = |name: &str| variable(name)?.to_str()?.parse::<u64>().ok();
        let ours = match variable(WATCHDOG_PROCESS) {
            Some(_) => number(WATCHDOG_PROCESS) == Some(process.into()),
            None => true,
        };
        let length = number(WATCHDOG_LENGTH).filter(|&length| ours && length > 0);
        Supervisor {
            socket,
            // Twice within its patience, as the manual advises.
            pause: length.map(|length| Duration::from_micros(length) / 2),
            untold: Mutex::default(),
            failed: AtomicBool::new(false),
        }
    }

    /// The agent serves, or has read its settings again.
    pub(in crate::daemon) fn ready(&self) {
        self.tell("READY=1".to_owned());
    }

    /// The agent reads its settings again; [`Supervisor::ready`] ends it.
    pub(in crate::daemon) fn reloading(&self) {
        let now = clock_gettime(ClockId::Monotonic);
        let microseconds = now.tv_sec * 1_000_000 + now.tv_nsec / 1_000;
        self.tell(format!("RELOADING=1\nMONOTONIC_USEC={microseconds}"));
    }

    /// The agent leaves and ends.
    pub(in crate::daemon) fn stopping(&self) {
        self.tell("STOPPING=1\nSTATUS=leaving the cluster".to_owned());
    }

    /// A line for whoever asks how the service is; whether the manager has it.
    fn status(&self, line: &str) -> bool {
        self.send(&format!("STATUS={line}"))
    }

    /// The protocol turns.
    fn alive(&self) {
        self.send("WATCHDOG=1");
    }

    /// The agent is in this state now.
    fn tell(&self, state: String) {
        let mut untold = self.untold.lock().unwrap_or_else(PoisonError::into_inner);
        untold.push_back(state);
        if untold.len() > UNTOLD_MAX {
            untold.pop_front();
        }
        drop(untold);
        self.tell_rest();
    }

    /// Tells the states that the manager has not taken yet.
    fn tell_rest(&self) {
        let mut untold = self.untold.lock().unwrap_or_else(PoisonError::into_inner);
        while untold.front().is_some_and(|state| self.send(state)) {
            untold.pop_front();
        }
    }

    /// Whether the manager has the message, or there is none.
    fn send(&self, message: &str) -> bool {
        let Some((socket, manager)) = &self.socket else {
            return true;
        };
        let sent = socket.send_to_addr(message.as_bytes(), manager);
        let failed = self.failed.swap(sent.is_err(), Ordering::Relaxed);
        if let Err(error) = &sent
            && !failed
        {
            tracing::warn!(message, %error, "the service manager was not told");
        }
        sent.is_ok()
    }
}

/// A socket for what is sent to `path`; an `@` in front stands for an abstract name.
fn connect(path: &OsStr) -> io::Result<(UnixDatagram, SocketAddr)> {
    let manager = match path.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        [b'/', ..] => SocketAddr::from_pathname(path)?,
        _ => {
            let problem = "neither a path nor an abstract name that begins with @";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, problem));
        }
    };
    let socket = UnixDatagram::unbound()?;
    // A manager that does not read holds nothing up.
    socket.set_nonblocking(true)?;
    Ok((socket, manager))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(pairs: &[(&str, &str)]) -> impl Fn(&str) -> Option<OsString> {
        let pairs: Vec<(String, OsString)> = pairs
            .iter()
            .map(|&(name, value)| (name.to_owned(), value.into()))
            .collect();
        move |wanted| {
            let found = pairs.iter().find(|(name, _)| name == wanted);
            found.map(|(_, value)| value.clone())
        }
    }

    fn pause(pairs: &[(&str, &str)]) -> Option<Duration> {
        Supervisor::of(variables(pairs), 7).pause
    }

    #[test]
    fn signs_of_life_are_due_twice_within_the_patience_of_who_waits_for_them() {
        let length = ("WATCHDOG_USEC", "3000000");
        let half = Some(Duration::from_millis(1500));
        assert_eq!(pause(&[]), None);
        assert_eq!(pause(&[length]), half);
        assert_eq!(pause(&[length, ("WATCHDOG_PID", "7")]), half);
        assert_eq!(pause(&[length, ("WATCHDOG_PID", "8")]), None);
        assert_eq!(pause(&[length, ("WATCHDOG_PID", "x")]), None);
        assert_eq!(pause(&[("WATCHDOG_USEC", "0")]), None);
        assert_eq!(pause(&[("WATCHDOG_USEC", "soon")]), None);
    }

    /// It waits for READY=1 until its patience ends, and then it ends the agent.
    #[test]
    fn a_manager_that_did_not_read_hears_of_every_state_later() {
        let name = format!("rumord-busy-manager-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name).expect("a name");
        let manager = UnixDatagram::bind_addr(&address).expect("a fresh name");
        // Each with a socket of its own: what one may send ends before a long queue does.
        let crowds = || {
            let other = UnixDatagram::unbound().expect("a socket");
            other.set_nonblocking(true).expect("possible");
            other.send_to_addr(b"X=1", &address).is_ok()
        };
        while crowds() {}
        let socket = format!("@{name}");
        let supervisor = Supervisor::of(variables(&[("NOTIFY_SOCKET", &socket)]), 7);
        supervisor.ready();
        supervisor.stopping();
        manager.set_nonblocking(true).expect("possible");
        let mut buffer = [0; 64];
        let mut next = || {
            let length = manager.recv(&mut buffer).ok()?;
            Some(String::from_utf8_lossy(&buffer[..length]).into_owned())
        };
        while let Some(message) = next() {
            assert_eq!(message, "X=1");
        }
        supervisor.tell_rest();
        assert_eq!(next().as_deref(), Some("READY=1"));
        assert!(next().is_some_and(|state| state.starts_with("STOPPING=1")));
        supervisor.tell_rest();
        assert_eq!(next(), None, "once is enough");
    }

    #[test]
    fn a_manager_that_cannot_be_told_is_none() {
        for name in ["", "relative", "vsock:2:1234", "/nowhere/at/all\0", "@"] {
            let supervisor = Supervisor::of(variables(&[("NOTIFY_SOCKET", name)]), 7);
            // Nobody listens under the abstract name "": that shows when something is sent.
            assert!(supervisor.socket.is_none() || name == "@", "{name:?}");
            supervisor.ready();
        }
    }
}
