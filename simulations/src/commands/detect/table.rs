//! Prints the results of `detect` for one detector, cluster size and loss rate.
//!
//! A [`Cell`] holds those runs. A *mistake* is a period in which a running member is wrongly
//! suspected or listed as dead.

use std::io::Write;

use rumord::internals::wire::SEALING_BYTES;

use super::cell::{Cell, MistakeStats, Traffic};
use crate::commands::CommandError;
use crate::experiments::detect::{Failure, FalsePositive, Method, Victim, Workload};
use crate::report::fit::Sample;
use crate::report::number::{fixed, percent, significant};
use crate::report::svg::short;

/// Maximum false positives listed individually, deaths first.
const EXAMPLES_MAX: usize = 20;

/// Writes the table.
pub fn print(cell: &Cell, method: Method, out: &mut dyn Write) -> Result<(), CommandError> {
    let nodes = cell.trial.nodes;
    let detector = cell.detector();
    let loss = cell.loss();
    write!(out, "{detector}, {nodes} members, {loss}: ")?;
    let workload = cell.trial.course;
    match workload {
        Workload::Healthy(_) => writeln!(out, "no failures")?,
        Workload::Crashes { together, .. } => match (method.failure, together) {
            (Failure::Host, 1) => writeln!(out, "one host fails silently")?,
            (Failure::Host, many) => writeln!(out, "{many} hosts fail silently within 1 s")?,
            (Failure::Process, 1) => writeln!(out, "one process is killed")?,
            (Failure::Process, many) => writeln!(out, "{many} processes are killed within 1 s")?,
        },
    }
    print_method(method, out)?;

    if cell.crashes() > 0 {
        print_crashes(cell, out)?;
    }
    print_mistakes(cell, out)?;
    if cell.reports_suspicions()
        && let Some(stalling) = cell.stalling()
    {
        let rate = significant(stalling.per_hour());
        writeln!(out, "false suspicions per stalling member and hour: {rate}")?;
    }

    let Traffic { datagrams, bytes } = cell.traffic();
    let encrypted = bytes + datagrams * SEALING_BYTES as f64;
    writeln!(
        out,
        "sent per member and second: {datagrams:.2} datagrams, {bytes:.0} bytes with \
         headers, {encrypted:.0} encrypted"
    )?;
    print_false_positives(cell, out)?;
    Ok(writeln!(out)?)
}

fn print_method(method: Method, out: &mut dyn Write) -> Result<(), CommandError> {
    if let Some(stalls) = method.stalls {
        let victims = match method.victim {
            Victim::Any => "",
            Victim::Steady => "; only steady members fail",
            Victim::Stalling => "; only stalling members fail",
        };
        writeln!(out, "stalls of {stalls}{victims}")?;
    }
    if !method.warm_up.is_zero() {
        writeln!(out, "measured after a warm-up of {:?}", method.warm_up)?;
    }
    Ok(())
}

fn print_crashes(cell: &Cell, out: &mut dyn Write) -> Result<(), CommandError> {
    writeln!(
        out,
        "seconds until       failures     mean   median      p99    p99.9      max"
    )?;
    if cell.reports_suspicions() {
        print_times("first suspicion", &cell.first_suspicion_times(), out)?;
    }
    print_times("first dead verdict", &cell.first_verdict_times(), out)?;
    print_times("dead on all members", &cell.dead_on_all_times(), out)
}

fn print_times(label: &str, times: &Sample, out: &mut dyn Write) -> Result<(), CommandError> {
    let [p99, p999] = [0.99, 0.999].map(|share| times.format_tail(share, 3));
    let [p50, max] = [0.5, 1.0].map(|share| times.format_quantile(share, 3));
    let mean = fixed(times.mean_or_nan(), 3);
    let count = times.len();
    writeln!(
        out,
        "{label:<19} {count:>8} {mean:>8} {p50:>8} {p99:>8} {p999:>8} {max:>8}"
    )?;
    Ok(())
}

fn print_mistakes(cell: &Cell, out: &mut dyn Write) -> Result<(), CommandError> {
    let seconds = cell.member_seconds();
    writeln!(
        out,
        "mistakes about running members in {seconds:.0} member-seconds\n                 verdicts \
         mistakes every, s  mean, s   p99, s   max, s per hour  wrong views"
    )?;

    let suspicions = cell.false_suspicions();
    let deaths = cell.false_deaths();
    if cell.reports_suspicions() {
        print_mistake_row(
            "false suspicions",
            Some(suspicions.accusations),
            &suspicions,
            out,
        )?;
    }
    // foca, which reports no suspicions, does not report who reached a verdict either.
    let verdicts = cell.reports_suspicions().then_some(deaths.accusations);
    print_mistake_row("false deaths", verdicts, &deaths, out)
}

fn print_mistake_row(
    label: &str,
    verdicts: Option<u64>,
    stats: &MistakeStats,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let verdicts = verdicts.map_or("-".to_owned(), |count| count.to_string());
    let mistakes = stats.mistakes();
    let recurrence = stats.recurrence().map_or("-".to_owned(), significant);
    let durations = &stats.durations;
    let p99 = durations.format_tail(0.99, 3);
    let mean = fixed(durations.mean_or_nan(), 3);
    let max = durations.format_quantile(1.0, 3);
    let rate = significant(stats.per_hour());
    let wrong_views = percent(stats.wrong_view_share);

    writeln!(
        out,
        "{label:<16} {verdicts:>8} {mistakes:>8} {recurrence:>8} {mean:>8} {p99:>8} {max:>8} \
         {rate:>8} {wrong_views:>12}"
    )?;
    Ok(())
}

/// Lists the first false verdicts with their seeds and reasons.
fn print_false_positives(cell: &Cell, out: &mut dyn Write) -> Result<(), CommandError> {
    let examples = cell.runs.iter().flat_map(|(trial, observation)| {
        let seed = trial.seed;
        let false_positives = &observation.finding.told;
        false_positives.iter().map(move |mistake| (seed, mistake))
    });
    let mut examples: Vec<_> = examples.collect();
    examples.sort_by_key(|(_, mistake)| !mistake.dead);

    for (seed, mistake) in examples.iter().take(EXAMPLES_MAX) {
        let status = if mistake.dead { "dead" } else { "suspect" };
        let FalsePositive {
            observer,
            subject,
            why,
            ..
        } = mistake;
        let at = short(mistake.at);
        writeln!(
            out,
            "  seed {seed}, {at} s: n{observer} declared n{subject} {status}: {why}"
        )?;
    }

    let total = cell.false_suspicions().accusations + cell.false_deaths().accusations;
    let omitted = total.saturating_sub(examples.len().min(EXAMPLES_MAX) as u64);
    if omitted > 0 {
        writeln!(out, "  and {omitted} more")?;
    }
    Ok(())
}
