//! Reads processes from `/proc`.

use std::fs;
use std::time::Duration;

/// The unit of times in `/proc`.
const CLOCK_TICK_MS: u64 = 10;

/// A process, with the ids that `/proc` shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Process {
    pub(super) id: i32,
    pub(super) parent: i32,
    pub(super) group: i32,
    pub(super) session: i32,
    pub(super) is_stopped: bool,
    /// The time since boot, rounded down to a clock tick.
    pub(super) started: Duration,
    ignored_signals: u64,
}

impl Process {
    pub(super) fn own() -> Option<Self> {
        Self::parse(&fs::read("/proc/self/stat").ok()?)
    }

    pub(super) fn read(id: i32) -> Option<Self> {
        Self::parse(&fs::read(format!("/proc/{id}/stat")).ok()?)
    }

    pub(super) fn all() -> impl Iterator<Item = Self> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries.filter_map(|entry| Self::read(entry.file_name().to_str()?.parse().ok()?))
    }

    pub(super) fn ignores(&self, signal: i32) -> bool {
        self.ignored_signals & (1 << (signal - 1)) != 0
    }

    /// Whether a signal that went to `group` at the time `sent` must be passed on to this process. A younger
    /// process may be the cleanup that the signal has started.
    pub(super) fn has_missed_signal(&self, group: i32, sent: Duration) -> bool {
        self.group != group && self.started < sent
    }

    /// The name, in parentheses, can contain any bytes.
    fn parse(stat: &[u8]) -> Option<Self> {
        let stat = String::from_utf8_lossy(stat);
        let after_name: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
        // Fields are numbered as in proc(5).
        let field = |number: usize| after_name.get(number - 3).copied();
        let ticks: u64 = field(22)?.parse().ok()?;
        Some(Process {
            id: stat.split_once(' ')?.0.parse().ok()?,
            is_stopped: field(3)? == "T",
            parent: field(4)?.parse().ok()?,
            group: field(5)?.parse().ok()?,
            session: field(6)?.parse().ok()?,
            started: Duration::from_millis(ticks.saturating_mul(CLOCK_TICK_MS)),
            ignored_signals: field(33)?.parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_older_process_of_another_group_has_missed_a_signal() {
        let process = Process::own().unwrap();
        let (own, other) = (process.group, process.group + 1);
        let later = process.started + Duration::from_millis(CLOCK_TICK_MS);

        assert!(process.has_missed_signal(other, later));
        assert!(!process.has_missed_signal(own, later));
        assert!(!process.has_missed_signal(other, process.started));
    }
}
