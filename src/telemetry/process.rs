//! Metrics of the process itself, read from /proc; other systems have none.

use std::fmt::Write as _;
use std::fs;

use crate::system::host;

/// Length of the kernel's accounting tick: /proc shows hundredths of a second on every Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// The usual `process_*` metrics as Prometheus text. What cannot be read is left out.
pub(super) fn render() -> String {
    let mut text = String::new();
    let stat = Stat::read();
    let mut metric = |name, kind, help, value: Option<f64>| {
        if let Some(value) = value {
            // Writing to a string cannot fail.
            let _ = write!(
                text,
                "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n\n"
            );
        }
    };

    let cpu = stat.as_ref().map(|stat| stat.cpu_seconds);
    metric(
        "process_cpu_seconds_total",
        "counter",
        "Total user and system CPU time in seconds.",
        cpu,
    );
    metric(
        "process_resident_memory_bytes",
        "gauge",
        "Resident memory size in bytes.",
        status_bytes("VmRSS:"),
    );
    metric(
        "process_virtual_memory_bytes",
        "gauge",
        "Virtual memory size in bytes.",
        status_bytes("VmSize:"),
    );
    metric(
        "process_threads",
        "gauge",
        "Threads.",
        status_field("Threads:"),
    );

    metric(
        "process_max_fds",
        "gauge",
        "Maximum number of open file descriptors.",
        open_files_max(),
    );
    metric(
        "process_open_fds",
        "gauge",
        "Open file descriptors.",
        open_files(),
    );

    let start = stat.and_then(|stat| Some(boot_seconds()? + stat.start_after_boot));
    metric(
        "process_start_time_seconds",
        "gauge",
        "Process start time in Unix seconds.",
        start,
    );
    text
}

struct Stat {
    cpu_seconds: f64,
    /// Seconds from boot to the start of the process.
    start_after_boot: f64,
}

impl Stat {
    fn read() -> Option<Self> {
        Self::parse(&fs::read_to_string("/proc/self/stat").ok()?)
    }

    /// Fields are counted from the end of the parenthesised name, which may contain any character.
    fn parse(text: &str) -> Option<Self> {
        let (_, rest) = text.rsplit_once(')')?;
        let fields: Vec<&str> = rest.split_whitespace().collect();
        let seconds = |field: usize| -> Option<f64> {
            Some(fields.get(field)?.parse::<f64>().ok()? / TICKS_PER_SECOND)
        };
        Some(Stat {
            cpu_seconds: seconds(11)? + seconds(12)?,
            start_after_boot: seconds(19)?,
        })
    }
}

fn status_field(key: &str) -> Option<f64> {
    field(&fs::read_to_string("/proc/self/status").ok()?, key)
}

/// A field that is given in kibibytes.
fn status_bytes(key: &str) -> Option<f64> {
    Some(status_field(key)? * 1024.0)
}

/// None where there is no limit.
fn open_files_max() -> Option<f64> {
    u32::try_from(host::open_files_max()?).ok().map(f64::from)
}

fn boot_seconds() -> Option<f64> {
    field(&fs::read_to_string("/proc/stat").ok()?, "btime")
}

fn open_files() -> Option<f64> {
    // Listing the directory uses one descriptor itself.
    let count = fs::read_dir("/proc/self/fd")
        .ok()?
        .count()
        .saturating_sub(1);
    u32::try_from(count).ok().map(f64::from)
}

/// The first number on the line that starts with `key`.
fn field(text: &str, key: &str) -> Option<f64> {
    let line = text.lines().find(|line| line.starts_with(key))?;
    line.split_whitespace().nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_brackets_and_blanks_does_not_shift_the_fields() {
        let text = "7 (a) b) S 1 1 1 0 -1 0 0 0 0 0 250 50 0 0 20 0 4 0 12345 1 1";
        let stat = Stat::parse(text).expect("parses");
        assert!((stat.cpu_seconds - 3.0).abs() < 1e-9);
        assert!((stat.start_after_boot - 123.45).abs() < 1e-9);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn process_metrics_are_rendered() {
        let text = render();
        for name in [
            "cpu_seconds_total",
            "resident_memory_bytes",
            "virtual_memory_bytes",
            "threads",
            "open_fds",
            "start_time_seconds",
        ] {
            assert!(
                text.contains(&format!("\nprocess_{name} ")),
                "{name} in {text}"
            );
        }
    }
}
