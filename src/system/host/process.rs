//! Reads processes from `/proc/PID/stat`. Systems without that file have none.
#![cfg_attr(
    not(all(feature = "locks", target_os = "linux")),
    allow(dead_code, reason = "only `rumord lock` needs every field")
)]

use std::fs;
use std::time::Duration;

/// The unit of times in `/proc`, on every Linux.
const CLOCK_TICK_MS: u64 = 10;

/// A process, with the ids that `/proc` shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Process {
    pub(crate) id: i32,
    pub(crate) parent: i32,
    pub(crate) group: i32,
    pub(crate) session: i32,
    /// Whether a signal such as `SIGSTOP` has suspended it.
    pub(crate) is_stopped: bool,
    /// The user and system time together.
    pub(crate) cpu_time: Duration,
    /// The clock ticks from the boot to the start.
    pub(super) start_ticks: u64,
    /// A bit mask. The lowest bit stands for signal 1.
    ignored_signals: u64,
}

impl Process {
    pub(crate) fn own() -> Option<Self> {
        Self::parse(&fs::read("/proc/self/stat").ok()?)
    }

    pub(crate) fn read(id: i32) -> Option<Self> {
        Self::parse(&fs::read(format!("/proc/{id}/stat")).ok()?)
    }

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries.filter_map(|entry| Self::read(entry.file_name().to_str()?.parse().ok()?))
    }

    /// The time from the boot to the start, rounded down to a clock tick.
    pub(crate) fn started(&self) -> Duration {
        from_ticks(self.start_ticks)
    }

    pub(crate) fn ignores(&self, signal: i32) -> bool {
        self.ignored_signals & (1 << (signal - 1)) != 0
    }

    fn parse(stat: &[u8]) -> Option<Self> {
        // The line is `ID (NAME) STATE ...`. The name can contain any bytes, so it ends at the last parenthesis.
        let stat = String::from_utf8_lossy(stat);
        let after_name: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
        // Fields are numbered as in proc(5), so the first one after the name is number 3.
        let field = |number: usize| after_name.get(number - 3).copied();

        let user_time = from_ticks(field(14)?.parse().ok()?);
        let system_time = from_ticks(field(15)?.parse().ok()?);
        Some(Process {
            id: stat.split_once(' ')?.0.parse().ok()?,
            is_stopped: field(3)? == "T",
            parent: field(4)?.parse().ok()?,
            group: field(5)?.parse().ok()?,
            session: field(6)?.parse().ok()?,
            cpu_time: user_time + system_time,
            start_ticks: field(22)?.parse().ok()?,
            ignored_signals: field(33)?.parse().ok()?,
        })
    }
}

fn from_ticks(ticks: u64) -> Duration {
    Duration::from_millis(ticks.saturating_mul(CLOCK_TICK_MS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_brackets_and_blanks_does_not_shift_the_fields() {
        let stat = b"7 (a) \xffb) S 1 2 3 0 -1 0 0 0 0 0 250 50 0 0 20 0 4 0 12345 1 1 0 0 0 0 0 0 0 0 2 0\n";
        let process = Process::parse(stat).expect("parses");
        assert_eq!(
            [process.id, process.parent, process.group, process.session],
            [7, 1, 2, 3]
        );
        assert_eq!(process.cpu_time, Duration::from_secs(3));
        assert_eq!(process.started(), Duration::from_millis(123_450));
        assert!(process.ignores(2) && !process.ignores(1));
    }
}
