//! The `scale` command.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};
use serde_json::json;

use super::arguments::gibibytes;
use super::conditions::{Conditions, defaults};
use super::measurement::Output;
use super::progress::Progress;
use super::{CommandError, files};
use crate::experiments::scale::{Scale, detection_time, scale_in};
use crate::report::svg::short;

const GIBIBYTE: f64 = (1_u64 << 30) as f64;

#[derive(Debug, Args)]
#[command(mut_args(defaults("2048", "0")))]
pub struct ScaleArguments {
    /// Virtual seconds; a host fails shortly before the end
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u64).range(16..=1_000_000))]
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
    let (conditions, directory) = (&arguments.conditions, arguments.out.as_deref());
    let environment = &conditions.environment;
    conditions.require_nodes(3, "two members must survive the crash")?;
    conditions.concurrency(1)?;
    files::prepare(directory)?;
    let seconds = arguments
        .seconds
        .max(detection_time(environment).as_secs() + 1);
    // Peak memory is per process, so smaller clusters must run first.
    let mut grid: Vec<_> = conditions.grid().collect();
    grid.sort_by_key(|&(nodes, _)| nodes);
    let (mut records, mut verdict) = (Vec::new(), Ok(()));
    for (nodes, loss) in grid {
        let progress = Progress::of("scale", seconds);
        let found = scale_in(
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
        print(nodes, seconds, &found, out)?;
        records.push(json!({
            "nodes": nodes,
            "loss": loss,
            "setup_seconds": found.setup,
            "run_seconds": found.wall,
            "events": found.events,
            "peak_bytes": found.peak,
            "detected_seconds": found.buried,
        }));
        verdict = verdict.and(judge(arguments, &found));
    }
    files::export(directory, "scale", &records)?;
    Output {
        text: out,
        directory,
    }
    .state_assumptions(environment)?;
    verdict
}

fn print(
    nodes: usize,
    seconds: u64,
    found: &Scale,
    out: &mut impl Write,
) -> Result<(), CommandError> {
    let mut line = |what: &str, figure: String| writeln!(out, "  {what:<36} {figure}");
    line("setup time", format!("{:.1} s", found.setup))?;
    line("run time", format!("{:.1} s", found.wall))?;
    let rate = found.events as f64 / found.wall.max(f64::MIN_POSITIVE);
    line("events", found.events.to_string())?;
    line("events per second", format!("{rate:.0}"))?;
    let periods = nodes as f64 * seconds as f64 / found.wall.max(f64::MIN_POSITIVE);
    line(
        "member-seconds simulated per second",
        format!("{periods:.0}"),
    )?;
    if let (Some(empty), Some(peak)) = (found.empty, found.peak) {
        let pairs = nodes as f64 * nodes as f64;
        let each = peak.saturating_sub(empty) as f64 / pairs;
        line("peak memory", format!("{:.2} GiB", peak as f64 / GIBIBYTE))?;
        line("bytes per table entry", format!("{each:.1}"))?;
    }
    let buried = found
        .buried
        .map_or("never".to_owned(), |s| format!("{s:.2} s"));
    line("failure detected by all after", buried)?;
    line(
        "all tables equal",
        if found.agreed { "yes" } else { "no" }.to_owned(),
    )?;
    Ok(())
}

fn judge(arguments: &ScaleArguments, found: &Scale) -> Result<(), CommandError> {
    let peak = found.peak.map(|peak| peak as f64 / GIBIBYTE);
    let broken = match (peak, arguments.memory_max) {
        (Some(peak), Some(most)) if peak > most => {
            format!("peak memory of {peak:.2} GiB exceeds {most} GiB")
        }
        _ if found.buried.is_none() => "the crash was not detected by all members".to_owned(),
        _ if !found.agreed => "the tables differ".to_owned(),
        _ => return Ok(()),
    };
    Err(CommandError::Broken(broken))
}
