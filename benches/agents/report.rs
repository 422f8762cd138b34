//! The Markdown table of results.

use std::time::Duration;

use crate::usage::Usage;

/// The measurements of one cluster: a column of the table.
pub struct Results {
    pub title: String,
    pub join: Duration,
    pub tags: Vec<Duration>,
    pub restarts: Vec<Duration>,
    pub leaves: Vec<Duration>,
    pub kills: Vec<Duration>,
    pub false_deaths: usize,
    pub idle: Usage,
}

/// Prints one column per cluster.
pub fn print(columns: &[Results], pause: Duration, timeout: Duration) {
    let row = |label: &str, cell: &dyn Fn(&Results) -> String| {
        let cells: Vec<_> = columns.iter().map(cell).collect();
        println!("| {label} | {} |", cells.join(" | "));
    };
    row("Median (worst)", &|it| it.title.clone());
    println!("|---|{}", "--:|".repeat(columns.len()));
    row("Crash detected by all, s", &|it| {
        summary(&it.kills, timeout)
    });
    row("Tag change seen by all, s", &|it| {
        summary(&it.tags, timeout)
    });
    row("Idle traffic per agent, B/s", &|it| {
        format!("{:.0}", it.idle.bytes_per_second)
    });
    row("Idle CPU per agent, ms/s", &|it| {
        format!("{:.1}", it.idle.cpu_ms_per_second)
    });
    row("Resident memory per agent, MiB", &|it| {
        format!("{:.1}", it.idle.resident_mib)
    });
    row("Restart seen by all, s", &|it| {
        summary(&it.restarts, timeout)
    });
    row("Leave seen by all, s", &|it| summary(&it.leaves, timeout));
    row("Cluster formed, s", &|it| seconds(it.join));
    let label = format!("False deaths after a {} s pause", pause.as_secs_f64());
    row(&label, &|it| it.false_deaths.to_string());
}

/// The median and, in parentheses, the maximum. Values that depend on a timed-out trial are
/// shown as lower bounds.
fn summary(samples: &[Duration], timeout: Duration) -> String {
    let mut sorted = samples.to_vec();
    sorted.sort();
    let last = sorted.len() - 1;
    let median = (sorted[last / 2] + sorted[last.div_ceil(2)]) / 2;
    let bound = |index: usize| if sorted[index] >= timeout { ">" } else { "" };
    format!(
        "{}{} ({}{})",
        bound(last.div_ceil(2)),
        seconds(median),
        bound(last),
        seconds(sorted[last])
    )
}

fn seconds(time: Duration) -> String {
    let decimals = if time.as_secs() == 0 { 3 } else { 1 };
    format!("{:.decimals$}", time.as_secs_f64())
}
