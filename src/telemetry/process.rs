//! Metrics of the process itself, read from /proc; other systems have none.

use std::fmt::Write as _;
use std::fs;

use crate::system::host::{self, Process};

/// The usual `process_*` metrics as Prometheus text. What cannot be read is left out.
pub(super) fn render() -> String {
    let mut text = String::new();
    let process = Process::own();
    let mut metric = |name, kind, help, value: Option<f64>| {
        if let Some(value) = value {
            // Writing to a string cannot fail.
            let _ = write!(
                text,
                "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n\n"
            );
        }
    };

    let cpu = process.map(|process| process.cpu_time.as_secs_f64());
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

    let start = process.and_then(|process| Some(boot_seconds()? + process.started().as_secs_f64()));
    metric(
        "process_start_time_seconds",
        "gauge",
        "Process start time in Unix seconds.",
        start,
    );
    text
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

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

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
