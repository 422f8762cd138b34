//! Finds and signals all processes below this one, whatever their group or session.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::thread::sleep;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, getpid, kill_process, pidfd_send_signal,
    set_child_subreaper, wait, waitid,
};

use crate::system::host::Process;

/// Bounds the search for new processes. `signal` pauses what it finds until nothing new appears, but the processes of
/// another user cannot be paused, so they could keep forking for ever.
const SEARCHES_MAX: usize = 8;
const KILL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Descendants {
    /// This process at the time of [`adopt`](Self::adopt).
    pub(super) root: Process,
    /// The descendants that existed before `adopt`, which are left alone. A shell that replaces itself by this program
    /// with `exec` passes on its children, such as a log filter.
    unrelated: BTreeSet<i32>,
}

impl Descendants {
    /// Covers the children that are started from now on. Their orphans become children of this
    /// process, so none leaves the tree.
    pub(super) fn adopt() -> io::Result<Self> {
        set_child_subreaper(Some(getpid()))?;
        let root = Process::own().ok_or_else(|| io::Error::other("cannot read /proc"))?;
        let mut descendants = Descendants {
            root,
            unrelated: BTreeSet::new(),
        };
        descendants.unrelated = descendants
            .list()
            .iter()
            .map(|process| process.id)
            .collect();
        Ok(descendants)
    }

    /// Sends `signal` to the selected processes, and wakes them if they are stopped.
    ///
    /// They are paused first, so that none can start a child that misses the signal. Parents are
    /// paused before their children and woken after them, so that they never see a stopped child.
    pub(super) fn signal(&self, signal: Signal, is_selected: impl Fn(&Process) -> bool) {
        let mut paused = Vec::new();
        let mut known = BTreeSet::new();
        for _ in 0..SEARCHES_MAX {
            let mut found = self.list();
            found.retain(|process| is_selected(process) && known.insert(process.id));
            if found.is_empty() {
                break;
            }
            for process in found {
                self.send(process, Signal::STOP);
                paused.push(process);
            }
        }
        for process in paused.into_iter().rev() {
            self.send(process, signal);
            self.send(process, Signal::CONT);
        }
    }

    /// Sends SIGKILL to all descendants, without pausing them. It can miss a child that is being started, so callers
    /// repeat it.
    pub(super) fn kill(&self) {
        for process in self.list() {
            self.send(process, Signal::KILL);
        }
    }

    /// Returns when no process is left.
    pub(super) fn kill_and_wait(&self) {
        while !self.list().is_empty() {
            self.kill();
            sleep(KILL_INTERVAL);
            // Reap the killed processes, including the orphans that this process has inherited.
            while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        }
    }

    /// The id that `/proc` shows for `child`. That is its pid, unless `/proc` belongs to an outer PID namespace and so
    /// numbers all processes differently. The oldest descendant is then taken to be the child, so `child` must be the
    /// first process that was started since `adopt`.
    pub(super) fn id_of(&self, child: Pid) -> Option<i32> {
        let ids_are_pids = self.root.id == getpid().as_raw_pid();
        if ids_are_pids {
            return Some(child.as_raw_pid());
        }
        let oldest = self
            .list()
            .into_iter()
            .min_by_key(|process| (process.started(), process.id));
        oldest.map(|process| process.id)
    }

    /// All descendants, with parents before their children.
    fn list(&self) -> Vec<Process> {
        // A process without children has no descendants, which saves reading all of `/proc`.
        let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        if matches!(waitid(WaitId::All, peek), Err(Errno::CHILD)) {
            return Vec::new();
        }
        let mut children = BTreeMap::<i32, Vec<Process>>::new();
        for process in Process::all() {
            if !self.unrelated.contains(&process.id) {
                children.entry(process.parent).or_default().push(process);
            }
        }
        let mut found = children.remove(&self.root.id).unwrap_or_default();
        let mut index = 0;
        while let Some(parent) = found.get(index).copied() {
            found.extend(children.remove(&parent.id).unwrap_or_default());
            index += 1;
        }
        found
    }

    /// Sends a signal and ignores errors. The process has either exited, or belongs to another user and can only be
    /// waited for.
    fn send(&self, process: Process, signal: Signal) {
        let ids_are_pids = self.root.id == getpid().as_raw_pid();
        if ids_are_pids {
            let _ = Pid::from_raw(process.id).map(|pid| kill_process(pid, signal));
        } else if let Ok(directory) = File::open(format!("/proc/{}", process.id)) {
            // `/proc` belongs to an outer PID namespace, so its ids are not valid here. The directory serves as a
            // pidfd.
            let _ = pidfd_send_signal(directory, signal);
        }
    }
}
