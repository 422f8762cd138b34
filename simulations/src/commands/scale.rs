//! The `scale` command: the wall-clock time and memory that the simulation of a large cluster needs.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};
use serde_json::json;

use super::arguments::gibibytes;
use super::conditions::{Conditions, default_loss, default_nodes};
use super::measurement::Output;
use super::progress::Progress;
use super::{CommandError, files};
use crate::experiments::scale::{Scale, detection_time, scale_in};
use crate::report::svg::short;

const GIBIBYTE: f64 = (1_u64 << 30) as f64;
/// The shortest run: one second more than the 15 s that are reserved for detecting the failure with
/// the default settings.
const SECONDS_MIN: u64 = 16;

#[derive(Debug, Args)]
#[command(mut_args(default_nodes("2048")), mut_args(default_loss("0")))]
pub struct ScaleArguments {
    /// Virtual seconds; a host fails shortly before the end
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u64).range(SECONDS_MIN..=1_000_000))]
    seconds: u64,
    /// Random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Fail if peak memory exceeds this many GiB
    #[arg(long, value_parser = gibibytes)]
    memory_max: Option<f64>,
    /// Directory for results (JSON Lines and CSV)
    #[arg(long)]
    out: Option<PathBuf>,
    #[command(flatten)]
    conditions: Conditions,
}

/// Runs one cluster at a time and prints its machine-dependent time and memory use.
pub fn scale(arguments: &ScaleArguments, out: &mut impl Write) -> Result<(), CommandError> {
    let conditions = &arguments.conditions;
    let directory = arguments.out.as_deref();
    let environment = &conditions.environment;
    conditions.require_nodes(3, "two members must survive the crash")?;
    let failing_members = 1;
    conditions.require_memory(failing_members)?;
    files::prepare(directory)?;

    // The run must be long enough for the failure to be detected.
    let seconds = arguments
        .seconds
        .max(detection_time(environment).as_secs() + 1);
    // Peak memory is per process, so smaller clusters must run first.
    let mut grid: Vec<_> = conditions.grid().collect();
    grid.sort_by_key(|&(nodes, _)| nodes);

    let mut records = Vec::new();
    let mut outcome = Ok(());
    for (nodes, loss) in grid {
        let progress = Progress::of("scale", seconds);
        let result = scale_in(
            environment,
            nodes,
            loss,
            Duration::from_secs(seconds),
            arguments.seed,
            || progress.advance(1),
        );
        drop(progress);

        let percent = short(loss * 100.0);
        writeln!(
            out,
            "{nodes} members, {seconds} virtual seconds, one host failure, loss {percent} %"
        )?;
        print(nodes, seconds, &result, out)?;
        let detected_seconds = result.buried;
        records.push(json!({
            "nodes": nodes,
            "loss": loss,
            "setup_seconds": result.setup,
            "run_seconds": result.wall,
            "events": result.events,
            "peak_bytes": result.peak,
            "detected_seconds": detected_seconds,
        }));
        outcome = outcome.and(check_bounds(arguments, &result));
    }

    files::export(directory, "scale", &records)?;
    Output {
        text: out,
        directory,
    }
    .state_assumptions(environment)?;
    outcome
}

fn print(
    nodes: usize,
    seconds: u64,
    result: &Scale,
    out: &mut impl Write,
) -> Result<(), CommandError> {
    let mut line = |label: &str, figure: String| writeln!(out, "  {label:<36} {figure}");
    line("setup time", format!("{:.1} s", result.setup))?;
    line("run time", format!("{:.1} s", result.wall))?;
    let event_rate = result.events as f64 / result.wall.max(f64::MIN_POSITIVE);
    line("events", result.events.to_string())?;
    line("events per second", format!("{event_rate:.0}"))?;
    let member_seconds_rate = nodes as f64 * seconds as f64 / result.wall.max(f64::MIN_POSITIVE);
    line(
        "member-seconds simulated per second",
        format!("{member_seconds_rate:.0}"),
    )?;

    let memory_before_setup = result.empty;
    if let (Some(baseline), Some(peak)) = (memory_before_setup, result.peak) {
        // Every member's table has an entry for every member.
        let entries = nodes as f64 * nodes as f64;
        let bytes_per_entry = peak.saturating_sub(baseline) as f64 / entries;
        line("peak memory", format!("{:.2} GiB", peak as f64 / GIBIBYTE))?;
        line("bytes per table entry", format!("{bytes_per_entry:.1}"))?;
    }

    let detected_seconds = result.buried;
    let detected = detected_seconds.map_or("never".to_owned(), |seconds| format!("{seconds:.2} s"));
    line("failure detected by all after", detected)?;
    line(
        "all tables equal",
        if result.agreed { "yes" } else { "no" }.to_owned(),
    )?;
    Ok(())
}

fn check_bounds(arguments: &ScaleArguments, result: &Scale) -> Result<(), CommandError> {
    let peak = result.peak.map(|peak| peak as f64 / GIBIBYTE);
    let was_detected = result.buried.is_some();
    let violation = match (peak, arguments.memory_max) {
        (Some(peak), Some(limit)) if peak > limit => {
            format!("peak memory of {peak:.2} GiB exceeds {limit} GiB")
        }
        _ if !was_detected => "the crash was not detected by all members".to_owned(),
        _ if !result.agreed => "the tables differ".to_owned(),
        _ => return Ok(()),
    };
    Err(CommandError::Broken(violation))
}
