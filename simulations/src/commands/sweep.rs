//! `sweep` and `merge`: the runs of one command, made on several machines.

use std::io::Write;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::{Map, Value, json};

use super::compare::CompareArguments;
use super::converge::ConvergeArguments;
use super::detect::DetectArguments;
use super::events::EventsArguments;
use super::interval::IntervalArguments;
use super::measurement::{Found, Measurement, Output, judge, measure, present};
use super::part::{self, Part};
use super::report::ReportArguments;
use super::services::ServicesArguments;
use super::shard::Shard;
use super::swarm::SwarmArguments;
use super::{CommandError, files};

/// Maximum missing shards named in an error.
const LISTED_MAX: usize = 5;

#[derive(Debug, Args)]
pub struct SweepArguments {
    /// Shard as i/n, with i from 0 to n-1 (JOB_COMPLETION_INDEX in Kubernetes)
    #[arg(long, value_name = "I/N", global = true)]
    shard: Option<Shard>,
    #[command(subcommand)]
    command: Swept,
}

/// Commands that can be sharded.
#[derive(Debug, Subcommand)]
enum Swept {
    /// Inject random faults into random clusters and check invariants
    Swarm(SwarmArguments),
    /// Measure how fast a change reaches all members, by cluster size
    Converge(ConvergeArguments),
    /// Measure crash detection time and false positives
    Detect(DetectArguments),
    /// Run Lifeguard's experiment: detect a crash while other members stall repeatedly
    Interval(IntervalArguments),
    /// Compare rumord with foca 2.0, Lifeguard and SWIM on the same simulated network
    Compare(CompareArguments),
    /// Measure the latency and cost of acknowledged event delivery
    Events(EventsArguments),
    /// Measure the latency and cost of health changes in a cluster with many services
    Services(ServicesArguments),
    /// Take the measurements of the HTML report
    Report(ReportArguments),
}

#[derive(Debug, Args)]
pub struct MergeArguments {
    /// Files written by `sweep`, or directories that contain them
    #[arg(required = true, value_name = "DIR")]
    parts: Vec<PathBuf>,
    /// Directory for results (JSON Lines and CSV) and charts
    #[arg(long)]
    out: Option<PathBuf>,
}

/// Executes one shard and writes its results to a file.
///
/// # Errors
/// A bound or invariant was violated, the arguments are invalid, or IO failed.
pub fn sweep(arguments: &SweepArguments, text: &mut impl Write) -> Result<(), CommandError> {
    let Some(shard) = arguments.shard else {
        let text = "no shard selected; give --shard i/n, such as 0/4 for the first of four";
        return Err(CommandError::Usage(text.to_owned()));
    };
    match &arguments.command {
        Swept::Swarm(command) => sweep_part(command, shard, text),
        Swept::Converge(command) => sweep_part(command, shard, text),
        Swept::Detect(command) => sweep_part(command, shard, text),
        Swept::Interval(command) => sweep_part(command, shard, text),
        Swept::Events(command) => sweep_part(command, shard, text),
        Swept::Services(command) => sweep_part(command, shard, text),
        Swept::Report(command) => sweep_part(command, shard, text),
        Swept::Compare(command) => {
            command.refuse_speed()?;
            sweep_part(command, shard, text)
        }
    }
}

fn sweep_part<M: Measurement>(
    measurement: &M,
    shard: Shard,
    text: &mut impl Write,
) -> Result<(), CommandError> {
    let Some(directory) = measurement.running().out.as_deref() else {
        let text = "sweep needs an output directory; give --out DIR".to_owned();
        return Err(CommandError::Usage(text));
    };
    files::prepare(Some(directory))?;
    let runs = measurement.runs()?;
    let all = runs.len();
    let part: Vec<M::Run> = runs
        .into_iter()
        .skip(shard.index)
        .step_by(shard.count)
        .collect();
    let found = measure(measurement, part, |_, _| Ok(()))?;
    part::write(measurement, shard, &found, directory)?;
    let path = directory.join(part::name(M::NAME, shard));
    let (command, count) = (M::NAME, found.len());
    writeln!(
        text,
        "{command}, shard {shard}: {count} of {all} runs in {}",
        path.display()
    )?;
    judge(measurement, &found)
}

/// Reports on all parts of a sweep as the command itself would have.
///
/// # Errors
/// A bound was violated, or the files do not form one complete sweep.
pub fn merge(arguments: &MergeArguments, text: &mut impl Write) -> Result<(), CommandError> {
    let paths = paths(&arguments.parts)?;
    let parts: Result<Vec<Part>, CommandError> =
        paths.iter().map(|path| Part::read(path)).collect();
    let mut parts = parts?;
    parts.sort_by_key(|part| part.header.shard);
    let Some(first) = parts.first() else {
        return Err(CommandError::Usage(
            "nothing to merge; give a sweep's directory".to_owned(),
        ));
    };
    for other in &parts[1..] {
        check_same_sweep(first, other)?;
    }
    check_all_shards(&parts)?;
    let mut output = Output {
        text,
        directory: arguments.out.as_deref(),
    };
    match first.header.sweep.as_str() {
        SwarmArguments::NAME => merge_parts::<SwarmArguments>(&parts, &mut output),
        ConvergeArguments::NAME => merge_parts::<ConvergeArguments>(&parts, &mut output),
        ServicesArguments::NAME => merge_parts::<ServicesArguments>(&parts, &mut output),
        DetectArguments::NAME => merge_parts::<DetectArguments>(&parts, &mut output),
        IntervalArguments::NAME => merge_parts::<IntervalArguments>(&parts, &mut output),
        CompareArguments::NAME => merge_parts::<CompareArguments>(&parts, &mut output),
        EventsArguments::NAME => merge_parts::<EventsArguments>(&parts, &mut output),
        ReportArguments::NAME => merge_parts::<ReportArguments>(&parts, &mut output),
        other => {
            let text = format!("the command {other:?} cannot be sharded; see sweep --help");
            Err(part::at(&first.path, 1, &text))
        }
    }
}

/// Expands directories to their shard files.
fn paths(given: &[PathBuf]) -> Result<Vec<PathBuf>, CommandError> {
    let mut paths = Vec::new();
    for path in given {
        if !path.is_dir() {
            paths.push(path.clone());
            continue;
        }
        let found = files::list(path)?;
        let part = |path: &&PathBuf| {
            let name = path.file_name().and_then(|name| name.to_str());
            name.is_some_and(part::is_name)
        };
        let before = paths.len();
        paths.extend(found.iter().filter(part).cloned());
        if paths.len() == before {
            let path = path.display();
            let text =
                format!("{path} contains no sweep files; give the directory passed to sweep --out");
            return Err(CommandError::Usage(text));
        }
    }
    Ok(paths)
}

fn check_same_sweep(one: &Part, other: &Part) -> Result<(), CommandError> {
    let (ours, theirs) = (shared_fields(one), shared_fields(other));
    let mut keys = ours.keys().chain(theirs.keys());
    let Some(key) = keys.find(|&key| ours.get(key) != theirs.get(key)) else {
        return Ok(());
    };
    let [ours, theirs] = [&ours, &theirs].map(|it| it.get(key).cloned().unwrap_or_default());
    let (one, other) = (one.path.display(), other.path.display());
    Err(CommandError::Usage(format!(
        "{one} and {other} are of different sweeps: {key} is {ours} and {theirs}; merge one \
         sweep at a time"
    )))
}

/// The header fields that all shards of a sweep share.
fn shared_fields(part: &Part) -> Map<String, Value> {
    let header = &part.header;
    let mut shared_fields = header.arguments.as_object().cloned().unwrap_or_default();
    shared_fields.insert("command".to_owned(), json!(header.sweep));
    shared_fields.insert("version".to_owned(), json!(header.version));
    shared_fields.insert("shards".to_owned(), json!(header.shard.count));
    shared_fields
}

/// `parts` are sorted by their shards, and all of one sweep.
fn check_all_shards(parts: &[Part]) -> Result<(), CommandError> {
    let doubled = parts
        .windows(2)
        .find(|pair| pair[0].header.shard == pair[1].header.shard);
    if let Some([one, other]) = doubled {
        let (shard, one, other) = (one.header.shard, one.path.display(), other.path.display());
        let text = format!("{one} and {other} are both shard {shard}; give one of them");
        return Err(CommandError::Usage(text));
    }
    let count = parts.first().map_or(0, |part| part.header.shard.count);
    let missing = count - parts.len();
    if missing == 0 {
        return Ok(());
    }
    let there = |index: &usize| parts.binary_search_by_key(index, |part| part.header.shard.index);
    let absent = (0..count).filter(|index| there(index).is_err());
    let listed = absent
        .take(LISTED_MAX)
        .map(|index| Shard { index, count }.to_string());
    let listed = listed.collect::<Vec<_>>().join(", ");
    let more = match missing.saturating_sub(LISTED_MAX) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    Err(CommandError::Usage(format!(
        "{missing} of {count} shards missing: {listed}{more}; give their files too, or make \
         them with sweep --shard"
    )))
}

fn merge_parts<M: Measurement>(parts: &[Part], output: &mut Output) -> Result<(), CommandError> {
    let measurement: M = measurement(&parts[0])?;
    let found = gather(&measurement, parts)?;
    present(&measurement, found, output)
}

/// Reconstructs the command from a shard's header.
fn measurement<M: Measurement>(part: &Part) -> Result<M, CommandError> {
    let arguments = &part.header.arguments;
    let measurement = serde_json::from_value(arguments.clone()).ok();
    // Unknown arguments are missing after a round trip.
    let known = measurement.filter(|measurement| {
        let understood = json!(measurement);
        let mut given = arguments.as_object().into_iter().flatten();
        given.all(|(key, _)| understood.get(key).is_some())
    });
    known.ok_or_else(|| {
        let text = format!(
            "{arguments} are not valid arguments of {}; merge with the version that wrote them",
            M::NAME
        );
        part::at(&part.path, 1, &text)
    })
}

/// All runs in the order of the command; `parts` are all shards in their order.
fn gather<M: Measurement>(measurement: &M, parts: &[Part]) -> Result<Vec<Found<M>>, CommandError> {
    let runs = measurement.runs()?;
    let mut columns = Vec::with_capacity(parts.len());
    for part in parts {
        columns.push(part.findings::<M>(runs.len())?.into_iter());
    }
    let count = columns.len();
    let next = |(number, run): (usize, M::Run)| Some((run, columns[number % count].next()?));
    Ok(runs.into_iter().enumerate().filter_map(next).collect())
}
