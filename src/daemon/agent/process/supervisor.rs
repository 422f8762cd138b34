//! Reports readiness, reloads, shutdown and liveness to a service manager, using the `sd_notify(3)`
//! protocol. Nothing is sent if `NOTIFY_SOCKET` is unset.

mod watchdog;

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

pub(crate) use self::watchdog::{report, watch};
use crate::system::sockets::abstract_address;

/// The variable that names the manager's socket.
const SOCKET: &str = "NOTIFY_SOCKET";
/// The variable with the watchdog timeout, in microseconds.
const WATCHDOG_TIMEOUT: &str = "WATCHDOG_USEC";
/// The variable with the pid that the watchdog monitors.
const WATCHDOG_PROCESS: &str = "WATCHDOG_PID";
/// Maximum queued state notifications. Only the most recent ones matter.
const UNSENT_MAX: usize = 4;
/// Maximum characters of a problem. systemd drops notifications longer than 4,096 bytes.
const PROBLEM_CHARS_MAX: usize = 500;

/// The service manager, if there is one.
pub(crate) struct Supervisor {
    socket: Option<(UnixDatagram, SocketAddr)>,
    /// The interval between watchdog pings.
    ping_interval: Option<Duration>,
    /// State notifications, such as `READY=1`, whose send has failed. They are retried, because the manager kills an
    /// agent that does not report in time.
    unsent: Mutex<VecDeque<String>>,
    /// Whether the last send failed, so that an outage is logged once.
    failed: AtomicBool,
    /// A problem to show in the status line.
    problem: Mutex<Option<String>>,
}

/// Whether a service manager has started this process.
pub(crate) fn is_supervised() -> bool {
    std::env::var_os(SOCKET).is_some_and(|path| !path.is_empty())
}

impl Supervisor {
    /// Uses the manager named in the environment. An invalid socket is logged and ignored.
    pub(crate) fn of_environment() -> Self {
        Self::of(|name| std::env::var_os(name), std::process::id())
    }

    fn of(variable: impl Fn(&str) -> Option<OsString>, process: u32) -> Self {
        let path = variable(SOCKET).filter(|path| !path.is_empty());
        let socket = path.and_then(|path| match connect(&path) {
            Ok(socket) => Some(socket),
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "cannot use NOTIFY_SOCKET; service manager notifications are disabled");
                None
            }
        });
        let number = |name: &str| variable(name)?.to_str()?.parse::<u64>().ok();
        // The variables may have been inherited from a parent that is the one being watched.
        let ours = match variable(WATCHDOG_PROCESS) {
            Some(_) => number(WATCHDOG_PROCESS) == Some(process.into()),
            None => true,
        };
        let timeout_us = number(WATCHDOG_TIMEOUT).filter(|&micros| ours && micros > 0);
        Supervisor {
            socket,
            // Half the timeout, as sd_watchdog_enabled(3) recommends.
            ping_interval: timeout_us.map(|micros| Duration::from_micros(micros) / 2),
            unsent: Mutex::default(),
            failed: AtomicBool::new(false),
            problem: Mutex::default(),
        }
    }

    /// Reports that startup or a reload has finished.
    pub(crate) fn ready(&self) {
        self.notify("READY=1".to_owned());
    }

    /// Reports the start of a reload. Call [`Supervisor::ready`] when it is done.
    pub(crate) fn reloading(&self) {
        let now = clock_gettime(ClockId::Monotonic);
        let microseconds = now.tv_sec * 1_000_000 + now.tv_nsec / 1_000;
        self.notify(format!("RELOADING=1\nMONOTONIC_USEC={microseconds}"));
    }

    /// Reports the start of shutdown.
    pub(crate) fn stopping(&self) {
        self.notify("STOPPING=1\nSTATUS=leaving the cluster".to_owned());
    }

    /// Sets or clears the problem at the end of the status line.
    pub(crate) fn set_problem(&self, problem: Option<String>) {
        // A line break would start another notification.
        let one_line = |text: String| {
            let printable = text.chars().filter(|character| !character.is_control());
            printable.take(PROBLEM_CHARS_MAX).collect()
        };
        *self.problem.lock().unwrap_or_else(PoisonError::into_inner) = problem.map(one_line);
    }

    /// Appends the current problem to a status line.
    fn with_problem(&self, line: String) -> String {
        match &*self.problem.lock().unwrap_or_else(PoisonError::into_inner) {
            Some(problem) => format!("{line}; {problem}"),
            None => line,
        }
    }

    /// Sets the line shown by `systemctl status`. Returns whether it was sent.
    fn status(&self, line: &str) -> bool {
        self.send(&format!("STATUS={line}"))
    }

    /// Pings the watchdog.
    fn alive(&self) {
        self.send("WATCHDOG=1");
    }

    /// Queues a state notification and tries to send it.
    fn notify(&self, state: String) {
        let mut unsent = self.unsent.lock().unwrap_or_else(PoisonError::into_inner);
        unsent.push_back(state);
        if unsent.len() > UNSENT_MAX {
            unsent.pop_front();
        }
        drop(unsent);
        self.flush();
    }

    /// Sends the queued notifications in order.
    fn flush(&self) {
        let mut unsent = self.unsent.lock().unwrap_or_else(PoisonError::into_inner);
        while unsent.front().is_some_and(|state| self.send(state)) {
            unsent.pop_front();
        }
    }

    /// Returns true if the message was sent or there is no manager.
    fn send(&self, message: &str) -> bool {
        let Some((socket, manager)) = &self.socket else {
            return true;
        };
        let sent = socket.send_to_addr(message.as_bytes(), manager);
        let had_failed = self.failed.swap(sent.is_err(), Ordering::Relaxed);
        if let Err(error) = &sent
            && !had_failed
        {
            tracing::warn!(notification = message, %error, "cannot notify the service manager");
        }
        sent.is_ok()
    }
}

/// Creates a socket for sending to `path`. A leading `@` selects the abstract namespace.
fn connect(path: &OsStr) -> io::Result<(UnixDatagram, SocketAddr)> {
    let manager = match path.as_bytes() {
        [b'@', name @ ..] => abstract_address(name)?,
        [b'/', ..] => SocketAddr::from_pathname(path)?,
        _ => {
            let problem = "expected an absolute path or an abstract name starting with @";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, problem));
        }
    };
    let socket = UnixDatagram::unbound()?;
    // A stalled manager must not block the agent.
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

    fn ping_interval(pairs: &[(&str, &str)]) -> Option<Duration> {
        Supervisor::of(variables(pairs), 7).ping_interval
    }

    #[test]
    fn watchdog_interval_is_half_the_timeout() {
        let length = ("WATCHDOG_USEC", "3000000");
        let half = Some(Duration::from_millis(1500));
        assert_eq!(ping_interval(&[]), None);
        assert_eq!(ping_interval(&[length]), half);
        assert_eq!(ping_interval(&[length, ("WATCHDOG_PID", "7")]), half);
        assert_eq!(ping_interval(&[length, ("WATCHDOG_PID", "8")]), None);
        assert_eq!(ping_interval(&[length, ("WATCHDOG_PID", "x")]), None);
        assert_eq!(ping_interval(&[("WATCHDOG_USEC", "0")]), None);
        assert_eq!(ping_interval(&[("WATCHDOG_USEC", "soon")]), None);
    }

    /// The manager would kill the agent if READY=1 were lost.
    #[test]
    #[cfg(target_os = "linux")]
    fn notifications_are_retried_after_a_full_socket() {
        let name = format!("rumord-busy-manager-{}", std::process::id());
        let address = abstract_address(name.as_bytes()).expect("a name");
        let manager = UnixDatagram::bind_addr(&address).expect("a fresh name");
        // Use a new socket each time: one sender's buffer fills before the receive queue does.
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
        supervisor.flush();
        assert_eq!(next().as_deref(), Some("READY=1"));
        assert!(next().is_some_and(|state| state.starts_with("STOPPING=1")));
        supervisor.flush();
        assert_eq!(next(), None, "once is enough");
    }

    #[test]
    fn invalid_notify_socket_is_ignored() {
        for name in ["", "relative", "vsock:2:1234", "/nowhere/at/all\0", "@"] {
            let supervisor = Supervisor::of(variables(&[("NOTIFY_SOCKET", name)]), 7);
            // The empty abstract name is valid, and fails only on send.
            assert!(supervisor.socket.is_none() || name == "@", "{name:?}");
            supervisor.ready();
        }
    }
}
