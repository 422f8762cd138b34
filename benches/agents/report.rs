//! The Markdown table of results.

use std::time::Duration;

use support::usage::Usage;

use crate::crowd::{self, CrowdResults, Incident};
use crate::query::{self, QueryResults};
use crate::sites::SiteResults;

/// The measurements of one cluster: a column of the table.
pub struct Results {
    pub title: String,
    pub join: Duration,
    pub tags: Vec<Duration>,
    pub restarts: Vec<Duration>,
    pub leaves: Vec<Duration>,
    pub kills: Vec<Duration>,
    pub host_failures: Vec<Duration>,
    pub false_deaths: usize,
    pub idle: Usage,
}

/// Prints one column per cluster.
pub fn print(columns: &[Results], pause: Duration, timeout: Duration) {
    let row = |label: &str, cell: &dyn Fn(&Results) -> String| print_row(label, columns, cell);
    row("Median (worst)", &|it| it.title.clone());
    println!("|---|{}", "--:|".repeat(columns.len()));
    row(
        "Killed process `suspect` (rumord) or `failed` (Serf) everywhere, s",
        &|it| summary(&it.kills, timeout),
    );
    row("Failed host dead everywhere, s", &|it| {
        summary(&it.host_failures, timeout)
    });
    row("Tag change seen by all, s", &|it| {
        summary(&it.tags, timeout)
    });
    print_idle(columns, |it| &it.idle);
    row("Restart seen by all, s", &|it| {
        summary(&it.restarts, timeout)
    });
    row("Leave seen by all, s", &|it| summary(&it.leaves, timeout));
    row("Cluster formed, s", &|it| seconds(it.join));
    let label = format!("False deaths after a {} s pause", pause.as_secs_f64());
    row(&label, &|it| it.false_deaths.to_string());
}

/// Prints one column per crowd.
pub fn print_crowds(columns: &[CrowdResults]) {
    let time =
        |time: Option<Duration>| time.map_or(format!(">{}", seconds(crowd::TIMEOUT)), seconds);
    let packets = |usage: &Usage| format!("{:.1}", usage.packets_per_second);
    let incident = |label: &str, cell: &dyn Fn(&Incident) -> String| {
        print_row(label, columns, |it| {
            it.incident.as_ref().map_or("-".into(), cell)
        });
    };
    print_row("Measure", columns, |it| it.title.clone());
    println!("|---|{}", "--:|".repeat(columns.len()));
    print_row("Formed after the last start, s", columns, |it| {
        time(it.formed)
    });
    print_row("Packets per agent to form", columns, |it| {
        format!("{:.0}", it.packets_to_form)
    });
    print_idle(columns, |it| &it.idle);
    incident("Stopped quarter dead, s", &|it| time(it.detected));
    incident("Packets/s per agent meanwhile", &|it| packets(&it.during));
    incident("Resumed quarter alive, s", &|it| time(it.returned));
    let label = format!("Packets/s per agent {} s later", crowd::RECOVERY.as_secs());
    incident(&label, &|it| packets(&it.after));
}

/// Prints one column per queried cluster.
pub fn print_queries(columns: &[QueryResults]) {
    print_row("Median (worst)", columns, |it| it.title.clone());
    println!("|---|{}", "--:|".repeat(columns.len()));
    print_row("Last response to a query, s", columns, |it| {
        summary(&it.last_response, query::TIMEOUT)
    });
    print_row("Missing responses", columns, |it| it.missing.to_string());
}

/// Prints one column per cluster of three sites.
pub fn print_sites(columns: &[SiteResults], timeout: Duration) {
    print_row("Median (worst)", columns, |it| it.title.clone());
    println!("|---|{}", "--:|".repeat(columns.len()));
    print_row(
        "Tag change seen by all in a cluster of site a alone, s",
        columns,
        |it| summary(&it.alone, timeout),
    );
    for (site, name) in ["a", "b", "c"].into_iter().enumerate() {
        print_row(&format!("Seen by all in site {name}, s"), columns, |it| {
            summary(&it.sites[site], timeout)
        });
    }
    print_row("Traffic per change, kB", columns, |it| {
        format!("{:.1}", it.bytes[0] / 1e3)
    });
    print_row("Of that between sites, kB", columns, |it| {
        format!(
            "{:.1} ({:.0} %)",
            it.bytes[1] / 1e3,
            100.0 * it.bytes[1] / it.bytes[0]
        )
    });
}

fn print_idle<T>(columns: &[T], usage: impl Fn(&T) -> &Usage) {
    let row = |label, decimals: usize, value: fn(&Usage) -> f64| {
        print_row(label, columns, |it| {
            format!("{:.decimals$}", value(usage(it)))
        });
    };
    row("Idle packets/s per agent", 1, |it| it.packets_per_second);
    row("Idle traffic per agent, B/s", 0, |it| it.bytes_per_second);
    row("Idle CPU per agent, ms/s", 2, |it| it.cpu_ms_per_second);
    row("Resident memory per agent, MiB", 1, |it| it.resident_mib);
    row("Private memory per agent, MiB", 1, |it| it.private_mib);
}

fn print_row<T>(label: &str, columns: &[T], cell: impl Fn(&T) -> String) {
    let cells: Vec<_> = columns.iter().map(cell).collect();
    println!("| {label} | {} |", cells.join(" | "));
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
