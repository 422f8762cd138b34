//! The results by zone, which `converge` and `services` share.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde_json::{Value, json};

use super::conditions::Conditions;
use super::measurement::Output;
use super::{CommandError, files};
use crate::environment::spec::Zone;
use crate::experiments::zones::ZoneResults;
use crate::report::fit::Sample;
use crate::report::svg::short;

/// One run of a command.
pub struct Run<'a> {
    pub nodes: usize,
    pub loss: f64,
    pub changes: usize,
    pub results: &'a ZoneResults,
}

/// Prints a table for each size and loss rate, and exports them, if there are several zones.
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
    for cell in conditions.grid() {
        let is_wanted =
            |it: &&Run<'_>| (it.nodes, it.loss) == cell && !it.results.delays.is_empty();
        records.extend(table(
            zones,
            &Vec::from_iter(runs.iter().filter(is_wanted)),
            output.text,
        )?);
    }
    files::export(output.directory, &format!("{command}-zones"), &records)
}

fn table(zones: &[Zone], runs: &[&Run<'_>], out: &mut dyn Write) -> io::Result<Vec<Value>> {
    let Some(Run { nodes, loss, .. }) = runs.first() else {
        return Ok(Vec::new());
    };
    let total = |of: fn(&Run<'_>) -> u64| runs.iter().map(|it| of(it) as f64).sum::<f64>();
    let (changes, bytes) = (
        total(|it| it.changes as u64),
        total(|it| it.results.traffic.crossing_bytes),
    );
    let share = bytes / total(|it| it.results.traffic.bytes);
    let (bytes, pushes) = (
        bytes / changes,
        total(|it| it.results.traffic.crossing_pushes) / changes,
    );
    let width = zones
        .iter()
        .map(|it| it.name.chars().count())
        .fold(4, usize::max);
    writeln!(
        out,
        "network time for a change to reach the last member of a zone, in ms: {nodes} members, loss {} %\n\
         {:width$} {:width$} changes  median     p99",
        short(loss * 100.0),
        "from",
        "to"
    )?;
    let mut delays = BTreeMap::<_, Vec<f64>>::new();
    for &(from, to, delay) in runs.iter().flat_map(|it| &it.results.delays) {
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
        let (count, median, p99) = (delays.len(), delays.quantile(0.5), delays.quantile(0.99));
        writeln!(
            out,
            "{from:width$} {to:width$} {count:>7} {median:>7.1} {:>7}",
            delays.format_tail(0.99, 1)
        )?;
        records.push(json!({
            "nodes": nodes, "loss": loss, "from": from, "to": to, "changes": count,
            "p50_ms": median, "p99_ms": p99, "crossing_pushes_per_change": pushes,
            "crossing_bytes_per_change": bytes, "crossing_share": share,
        }));
    }
    writeln!(
        out,
        "between zones, per change: {pushes:.1} pushes; {bytes:.0} bytes including probes, which is \
         {:.0} % of all payload\n",
        share * 100.0
    )?;
    Ok(records)
}
