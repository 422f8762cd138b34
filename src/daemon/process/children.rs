//! Child processes, and the reaping of orphans when the agent is PID 1.
//!
//! In a container, the processes that a handler leaves behind become children of the agent and stay
//! zombies until it waits for them. Waiting for any child can also collect a handler, so the reaper
//! saves those exit statuses for [`Child::wait`].

use std::collections::BTreeMap;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::process::{Pid, RawPid, Signal, WaitOptions, getpid, kill_process_group, wait};
use tokio::process::{ChildStderr, ChildStdin, Command};
use tokio::signal::unix::{SignalKind, signal};

/// The pid of every live [`Child`], with its exit status if the reaper has collected it.
type Statuses = BTreeMap<RawPid, Option<ExitStatus>>;

fn statuses() -> MutexGuard<'static, Statuses> {
    static STATUSES: Mutex<Statuses> = Mutex::new(BTreeMap::new());
    STATUSES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A child process whose exit status cannot be lost to [`reap_orphans`].
pub(in crate::daemon) struct Child {
    process: tokio::process::Child,
    pid: Pid,
}

impl Child {
    pub(in crate::daemon) fn spawn(command: &mut Command) -> io::Result<Self> {
        // Hold the lock until the child is registered: it may exit immediately.
        let mut statuses = statuses();
        let process = command.spawn()?;
        let pid = process.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let pid = pid.ok_or_else(|| io::Error::other("the child has no process id"))?;
        statuses.insert(pid.as_raw_pid(), None);
        Ok(Child { process, pid })
    }

    pub(in crate::daemon) fn pid(&self) -> Pid {
        self.pid
    }

    pub(in crate::daemon) fn take_pipes(&mut self) -> (Option<ChildStdin>, Option<ChildStderr>) {
        (self.process.stdin.take(), self.process.stderr.take())
    }

    pub(in crate::daemon) async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.process.wait().await.or_else(|error| {
            let saved = statuses().get(&self.pid.as_raw_pid()).copied();
            saved.flatten().ok_or(error)
        })
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        statuses().remove(&self.pid.as_raw_pid());
    }
}

/// Kills a process group when dropped, unless it is set to `None` first.
pub(in crate::daemon) struct KillOnDrop(pub(in crate::daemon) Option<Pid>);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // The group may already be empty.
            let _ = kill_process_group(group, Signal::KILL);
        }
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
