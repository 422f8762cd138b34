//! Launches the operator's programs, such as event handlers and health checks, and reaps orphans when the agent is
//! PID 1.
//!
//! In a container, the processes that a handler leaves behind become children of the agent and stay
//! zombies until it waits for them. The reaper waits for any child, so it can also collect a handler itself. It
//! saves such an exit status for [`Child::wait`].

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::ExitStatus;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{env, io};

use rustix::process::{
    Pid, RawPid, Signal, WaitOptions, getpid, kill_process_group, test_kill_process_group, wait,
};
use thiserror::Error;
use tokio::process::{ChildStdin, Command};
use tokio::signal::unix::{SignalKind, signal};

/// The variable with the gossip keys.
pub(crate) const KEY_VARIABLE: &str = "RUMORD_KEY";
/// The variables that are meant for the agent alone: its keys, and those of its service manager.
const PRIVATE_VARIABLES: [&str; 4] = [
    KEY_VARIABLE,
    "NOTIFY_SOCKET",
    "WATCHDOG_USEC",
    "WATCHDOG_PID",
];

/// The directories that `execvp` searches if `PATH` is not set.
const DEFAULT_PATH: &str = "/bin:/usr/bin";

/// The pid of every live [`Child`], with its exit status if the reaper has collected it.
type Statuses = BTreeMap<RawPid, Option<ExitStatus>>;

fn statuses() -> MutexGuard<'static, Statuses> {
    static STATUSES: Mutex<Statuses> = Mutex::new(BTreeMap::new());
    STATUSES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether `program`, looked up as `execvp` does, names a file that `is_executable` accepts.
pub(crate) fn resolves(program: &OsStr, is_executable: impl Fn(&Path) -> bool) -> bool {
    if program.as_encoded_bytes().contains(&b'/') {
        return is_executable(Path::new(program));
    }
    let dirs = env::var_os("PATH").unwrap_or_else(|| DEFAULT_PATH.into());
    env::split_paths(&dirs).any(|dir| is_executable(&dir.join(program)))
}

/// The reason why a program did not start.
#[derive(Debug, Error)]
pub(crate) enum SpawnError {
    #[error("the command is empty")]
    Empty,
    #[error("cannot run {0:?} ({1})")]
    Io(String, io::Error),
}

/// A child process that leads its own process group. Dropping it kills the group, unless it was
/// [detached](Self::detach). Its exit status cannot be lost to [`reap_orphans`].
pub(crate) struct Child {
    process: tokio::process::Child,
    pid: Pid,
    kill_on_drop: bool,
}

impl Child {
    /// Starts the program and arguments in `words`, without a shell. `configure` sets its variables
    /// and standard streams, and returns the caller's ends of any pipes.
    pub(crate) fn spawn<T>(
        words: &[String],
        configure: impl FnOnce(&mut Command) -> io::Result<T>,
    ) -> Result<(Self, T), SpawnError> {
        let (program, arguments) = words.split_first().ok_or(SpawnError::Empty)?;
        let failed = |error| SpawnError::Io(program.clone(), error);
        let mut command = Command::new(program);
        for variable in PRIVATE_VARIABLES {
            command.env_remove(variable);
        }
        let pipes = configure(command.args(arguments).process_group(0)).map_err(failed)?;
        Ok((Self::register(command).map_err(failed)?, pipes))
    }

    fn register(mut command: Command) -> io::Result<Self> {
        // The child may exit immediately. Holding the lock keeps the reaper from collecting it before it is registered.
        let mut statuses = statuses();
        let process = command.spawn()?;
        let pid = process.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let pid = pid.ok_or_else(|| io::Error::other("the child has no process id"))?;
        statuses.insert(pid.as_raw_pid(), None);
        Ok(Child {
            process,
            pid,
            kill_on_drop: true,
        })
    }

    pub(crate) fn take_stdin(&mut self) -> Option<ChildStdin> {
        self.process.stdin.take()
    }

    pub(crate) async fn wait(&mut self) -> io::Result<ExitStatus> {
        // Waiting fails if the reaper has collected the child first.
        self.process.wait().await.or_else(|error| {
            let saved = statuses().get(&self.pid.as_raw_pid()).copied();
            saved.flatten().ok_or(error)
        })
    }

    /// Sends the group SIGTERM, and kills it when its leader has exited or `grace` has passed. Dropping `self` does the
    /// killing.
    pub(crate) async fn terminate(mut self, grace: Duration) {
        // The group may already be empty.
        let _ = kill_process_group(self.pid, Signal::TERM);
        let _ = tokio::time::timeout(grace, self.wait()).await;
    }

    pub(crate) fn group(&self) -> Group {
        Group(self.pid)
    }

    /// Lets the rest of the process group keep running.
    pub(crate) fn detach(&mut self) {
        self.kill_on_drop = false;
    }

    /// Kills the group by dropping `self`, even if it was detached.
    pub(crate) fn kill(mut self) {
        self.kill_on_drop = true;
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        if self.kill_on_drop {
            // The group may already be empty.
            let _ = kill_process_group(self.pid, Signal::KILL);
        }
        statuses().remove(&self.pid.as_raw_pid());
    }
}

/// The process group of a [`Child`]. It offers no signals, because its id can be reused once it is empty.
pub(crate) struct Group(Pid);

impl Group {
    pub(crate) fn has_processes(&self) -> bool {
        test_kill_process_group(self.0).is_ok()
    }
}

/// Reaps every child that exits, if this process is PID 1. Only the `rumord` binary runs this: it
/// would take the exit statuses of an embedding program's children.
pub(crate) async fn reap_orphans() {
    if !getpid().is_init() {
        return;
    }
    match signal(SignalKind::child()) {
        Ok(mut exits) => {
            // Children may have exited before the signal handler was installed.
            reap_exited();
            while exits.recv().await.is_some() {
                reap_exited();
            }
        }
        Err(error) => tracing::warn!(%error, "cannot listen for SIGCHLD to reap orphans"),
    }
}

fn reap_exited() {
    let mut statuses = statuses();
    while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
        if let Some(saved) = statuses.get_mut(&pid.as_raw_pid()) {
            *saved = Some(ExitStatus::from_raw(status.as_raw()));
        }
    }
}
