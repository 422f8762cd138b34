//! Tables of dissemination time and traffic between zones, which `converge` and `services` print.
//!
//! They are exported as `converge-zones` and `services-zones`. A push is a datagram, which concurrent
//! changes can share. The bytes are the payload of all messages, without headers. They include the
//! probes, which keep crossing zones. With zones, `converge` changes a tag, which takes more bytes
//! than a refutation.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde_json::{Value, json};

use super::conditions::{Conditions, distinct};
use super::measurement::Output;
use super::{CommandError, files};
use crate::environment::spec::{Fanout, Zone};
use crate::experiments::zones::ZoneResults;
use crate::report::fit::Sample;
use crate::report::svg::short;

/// One run of a command.
pub struct Run<'a> {
    pub nodes: usize,
    pub loss: f64,
    pub fanout: Fanout,
    pub changes: usize,
    pub results: &'a ZoneResults,
}

/// Prints a table for each fanout, size and loss rate, and exports them, if there are several zones.
pub fn report(
    command: &str,
    conditions: &Conditions,
    runs: &[Run<'_>],
    output: &mut Output,
) -> Result<(), CommandError> {
    let zones = &conditions.environment.spec.zones;
    if zones.len() < 2 {
        return Ok(());
    }

    let mut records = Vec::new();
    for fanout in distinct(runs.iter().map(|run| run.fanout)) {
        for (nodes, loss) in conditions.grid() {
            let is_wanted = |run: &&Run<'_>| {
                (run.fanout, run.nodes, run.loss) == (fanout, nodes, loss)
                    && !run.results.delays.is_empty()
            };
            records.extend(print_table(
                zones,
                &Vec::from_iter(runs.iter().filter(is_wanted)),
                output.text,
            )?);
        }
    }
    files::export(output.directory, &format!("{command}-zones"), &records)
}

/// Prints the table for `runs` of one fanout, size and loss rate, and returns its rows for export.
fn print_table(zones: &[Zone], runs: &[&Run<'_>], out: &mut dyn Write) -> io::Result<Vec<Value>> {
    let Some(Run {
        nodes,
        loss,
        fanout,
        ..
    }) = runs.first()
    else {
        return Ok(Vec::new());
    };

    let total = |count: fn(&Run<'_>) -> u64| runs.iter().map(|run| count(run) as f64).sum::<f64>();
    let changes = total(|run| run.changes as u64);
    // Crossing traffic goes from one zone to another.
    let crossing_bytes = total(|run| run.results.traffic.crossing_bytes);
    let crossing_share = crossing_bytes / total(|run| run.results.traffic.bytes);
    let bytes_per_change = crossing_bytes / changes;
    let pushes_per_change = total(|run| run.results.traffic.crossing_pushes) / changes;

    let width = zones
        .iter()
        .map(|zone| zone.name.chars().count())
        .fold("from".len(), usize::max);
    writeln!(
        out,
        "network time for a change to reach the last member of a zone, in ms: {nodes} members, loss {} %{}\n\
         {:width$} {:width$} changes  median     p99",
        short(loss * 100.0),
        fanout.map_or(String::new(), |peers| format!(", fanout {peers}")),
        "from",
        "to"
    )?;

    let mut delays = BTreeMap::<_, Vec<f64>>::new();
    for &(from, to, delay) in runs.iter().flat_map(|run| &run.results.delays) {
        if let (Some(from), Some(to)) = (zones.get(from), zones.get(to)) {
            delays
                .entry((&from.name, &to.name))
                .or_default()
                .push(delay);
        }
    }

    let mut records = Vec::new();
    for ((from, to), delays) in delays {
        let delays = Sample::new(delays);
        let count = delays.len();
        let median = delays.quantile(0.5);
        let p99 = delays.quantile(0.99);
        writeln!(
            out,
            "{from:width$} {to:width$} {count:>7} {median:>7.1} {:>7}",
            delays.format_tail(0.99, 1)
        )?;
        records.push(json!({
            "nodes": nodes, "loss": loss, "fanout": fanout,
            "from": from, "to": to, "changes": count,
            "p50_ms": median, "p99_ms": p99, "crossing_pushes_per_change": pushes_per_change,
            "crossing_bytes_per_change": bytes_per_change, "crossing_share": crossing_share,
        }));
    }
    writeln!(
        out,
        "between zones, per change: {pushes_per_change:.1} pushes; {bytes_per_change:.0} bytes including probes, which is \
         {:.0} % of all payload\n",
        crossing_share * 100.0
    )?;
    Ok(records)
}
