//! Prints the results of each scenario as a Markdown table, with one column per cluster.

use std::time::Duration;

use support::usage::Usage;

use crate::crowd::{self, CrowdResults, Incident};
use crate::query::{self, QueryResults};
use crate::sites::SiteResults;

/// The measurements of one cluster: a column of the table.
pub struct Results {
    pub title: String,
    /// The time until the cluster had formed. The lists that follow have one time per trial.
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

    row("Median (worst)", &|column| column.title.clone());
    println!("|---|{}", "--:|".repeat(columns.len()));

    row(
        "Killed process `suspect` (rumord) or `failed` (Serf) everywhere, s",
        &|column| summary(&column.kills, timeout),
    );
    row("Failed host dead everywhere, s", &|column| {
        summary(&column.host_failures, timeout)
    });
    row("Tag change seen by all, s", &|column| {
        summary(&column.tags, timeout)
    });
    print_idle(columns, |column| &column.idle);
    row("Restart seen by all, s", &|column| {
        summary(&column.restarts, timeout)
    });
    row("Leave seen by all, s", &|column| {
        summary(&column.leaves, timeout)
    });
    row("Cluster formed, s", &|column| seconds(column.join));
    let label = format!("False deaths after a {} s pause", pause.as_secs_f64());
    row(&label, &|column| column.false_deaths.to_string());
}

/// Prints one column per crowd.
pub fn print_crowds(columns: &[CrowdResults]) {
    let time =
        |time: Option<Duration>| time.map_or(format!(">{}", seconds(crowd::TIMEOUT)), seconds);
    let packets = |usage: &Usage| format!("{:.1}", usage.packets_per_second);
    let incident_row = |label: &str, cell: &dyn Fn(&Incident) -> String| {
        print_row(label, columns, |column| {
            column.incident.as_ref().map_or("-".into(), cell)
        });
    };

    print_row("Measure", columns, |column| column.title.clone());
    println!("|---|{}", "--:|".repeat(columns.len()));

    print_row("Formed after the last start, s", columns, |column| {
        time(column.formed)
    });
    print_row("Packets per agent to form", columns, |column| {
        format!("{:.0}", column.packets_to_form)
    });
    print_idle(columns, |column| &column.idle);

    incident_row("Stopped quarter dead, s", &|incident| {
        time(incident.detected)
    });
    incident_row("Packets/s per agent meanwhile", &|incident| {
        packets(&incident.during)
    });
    incident_row("Resumed quarter alive, s", &|incident| {
        time(incident.returned)
    });
    let label = format!("Packets/s per agent {} s later", crowd::RECOVERY.as_secs());
    incident_row(&label, &|incident| packets(&incident.after));
}

/// Prints one column per queried cluster.
pub fn print_queries(columns: &[QueryResults]) {
    print_row("Median (worst)", columns, |column| column.title.clone());
    println!("|---|{}", "--:|".repeat(columns.len()));

    print_row("Last response to a query, s", columns, |column| {
        summary(&column.last_response, query::TIMEOUT)
    });
    print_row("Missing responses", columns, |column| {
        column.missing.to_string()
    });
}

/// Prints one column per cluster of three sites.
pub fn print_sites(columns: &[SiteResults], timeout: Duration) {
    print_row("Median (worst)", columns, |column| column.title.clone());
    println!("|---|{}", "--:|".repeat(columns.len()));

    print_row(
        "Tag change seen by all in a cluster of site a alone, s",
        columns,
        |column| summary(&column.alone, timeout),
    );
    for (site, name) in ["a", "b", "c"].into_iter().enumerate() {
        print_row(
            &format!("Seen by all in site {name}, s"),
            columns,
            |column| summary(&column.sites[site], timeout),
        );
    }

    print_row("Traffic per change, kB", columns, |column| {
        format!("{:.1}", column.per_change.total / 1e3)
    });
    print_row("Of that between sites, kB", columns, |column| {
        format!(
            "{:.1} ({:.0} %)",
            column.per_change.between_sites / 1e3,
            100.0 * column.per_change.between_sites / column.per_change.total
        )
    });
}

fn print_idle<T>(columns: &[T], usage: impl Fn(&T) -> &Usage) {
    let row = |label, decimals: usize, value: fn(&Usage) -> f64| {
        print_row(label, columns, |column| {
            format!("{:.decimals$}", value(usage(column)))
        });
    };
    row("Idle packets/s per agent", 1, |idle| {
        idle.packets_per_second
    });
    row("Idle traffic per agent, B/s", 0, |idle| {
        idle.bytes_per_second
    });
    row("Idle CPU per agent, ms/s", 2, |idle| idle.cpu_ms_per_second);
    row("Resident memory per agent, MiB", 1, |idle| {
        idle.resident_mib
    });
    row("Private memory per agent, MiB", 1, |idle| idle.private_mib);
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
    let lower_middle = last / 2;
    let upper_middle = last.div_ceil(2);
    let median = (sorted[lower_middle] + sorted[upper_middle]) / 2;

    let bound = |index: usize| if sorted[index] >= timeout { ">" } else { "" };
    format!(
        "{}{} ({}{})",
        bound(upper_middle),
        seconds(median),
        bound(last),
        seconds(sorted[last])
    )
}

fn seconds(time: Duration) -> String {
    let decimals = if time.as_secs() == 0 { 3 } else { 1 };
    format!("{:.decimals$}", time.as_secs_f64())
}
