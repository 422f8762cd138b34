//! Finds and signals all processes below this one, whatever their group or session.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::thread::sleep;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, getpid, kill_process, pidfd_send_signal,
    set_child_subreaper, wait, waitid,
};

/// Bounds the search for new processes, because those of another user cannot be paused.
const SEARCHES_MAX: usize = 8;
const KILL_INTERVAL: Duration = Duration::from_millis(20);

/// A process, with the ids that `/proc` shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Process {
    id: i32,
    parent: i32,
    pub(super) group: i32,
}

impl Process {
    fn read(entry: &str) -> Option<Self> {
        Self::parse(&fs::read(format!("/proc/{entry}/stat")).ok()?)
    }

    /// The name, in parentheses, can contain any bytes.
    fn parse(stat: &[u8]) -> Option<Self> {
        let stat = String::from_utf8_lossy(stat);
        let mut fields = stat.rsplit_once(") ")?.1.split(' ').skip(1);
        Some(Process {
            id: stat.split_once(' ')?.0.parse().ok()?,
            parent: fields.next()?.parse().ok()?,
            group: fields.next()?.parse().ok()?,
        })
    }
}

pub(super) struct Descendants {
    /// This process at the time of [`adopt`](Self::adopt).
    pub(super) root: Process,
    /// Children that this process inherited through `exec`, such as a shell's log filter.
    unrelated: BTreeSet<i32>,
}

impl Descendants {
    /// Covers the children that are started from now on. Their orphans become children of this
    /// process, so none leaves the tree.
    pub(super) fn adopt() -> io::Result<Self> {
        set_child_subreaper(Some(getpid()))?;
        let root = Process::read("self").ok_or_else(|| io::Error::other("cannot read /proc"))?;
        let mut descendants = Descendants {
            root,
            unrelated: BTreeSet::new(),
        };
        descendants.unrelated = descendants.list().iter().map(|it| it.id).collect();
        Ok(descendants)
    }

    /// Sends `signal` to the selected processes, and wakes them if they are stopped.
    ///
    /// They are paused first, so that none can start a child that misses the signal. Parents are
    /// paused first and woken last, so that they do not notice.
    pub(super) fn signal(&self, signal: Signal, is_selected: impl Fn(&Process) -> bool) {
        let (mut paused, mut known) = (Vec::new(), BTreeSet::new());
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

    /// Sends SIGKILL at once. A child that was being started needs another call.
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
            while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        }
    }

    /// Parents come before their children.
    fn list(&self) -> Vec<Process> {
        let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        if matches!(waitid(WaitId::All, peek), Err(Errno::CHILD)) {
            return Vec::new();
        }
        let mut children = BTreeMap::<i32, Vec<Process>>::new();
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        let ids = names.filter(|name| name.parse::<i32>().is_ok());
        for process in ids.filter_map(|id| Process::read(&id)) {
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

    /// Ignores errors: the process has exited, or belongs to another user and is awaited.
    fn send(&self, process: Process, signal: Signal) {
        if self.root.id == getpid().as_raw_pid() {
            let _ = Pid::from_raw(process.id).map(|pid| kill_process(pid, signal));
        } else if let Ok(directory) = File::open(format!("/proc/{}", process.id)) {
            // `/proc` belongs to an outer PID namespace, so its ids are not valid here.
            let _ = pidfd_send_signal(directory, signal);
        }
    }
}
