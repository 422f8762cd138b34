//! The `sweep` and `merge` commands, which distribute the runs of one command over several machines.
//!
//! `sweep` executes one shard of the runs and writes their results to a file. `merge` reads the
//! files of all shards and prints the report that a single process would have printed.

mod shard;
mod shard_file;

use std::io::Write;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::{Map, Value, json};

use self::shard::Shard;
use self::shard_file::{HEADER_LINE, ShardFile};
use super::compare::CompareArguments;
use super::converge::ConvergeArguments;
use super::detect::DetectArguments;
use super::events::EventsArguments;
use super::interval::IntervalArguments;
use super::measurement::{
    Measurement, Output, RunResult, check_bounds, execute_runs, report_merged,
};
use super::report::ReportArguments;
use super::services::ServicesArguments;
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
        Swept::Swarm(command) => run_shard(command, shard, text),
        Swept::Converge(command) => run_shard(command, shard, text),
        Swept::Detect(command) => run_shard(command, shard, text),
        Swept::Interval(command) => run_shard(command, shard, text),
        Swept::Events(command) => run_shard(command, shard, text),
        Swept::Services(command) => run_shard(command, shard, text),
        Swept::Report(command) => run_shard(command, shard, text),
        Swept::Compare(command) => {
            command.refuse_speed()?;
            run_shard(command, shard, text)
        }
    }
}

fn run_shard<M: Measurement>(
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
    let total = runs.len();
    let own_runs: Vec<M::Run> = runs
        .into_iter()
        .skip(shard.index)
        .step_by(shard.count)
        .collect();
    let results = execute_runs(measurement, own_runs, |_, _| Ok(()))?;
    shard_file::write(measurement, shard, &results, directory)?;

    let path = directory.join(shard_file::name(M::NAME, shard));
    let command = M::NAME;
    let count = results.len();
    writeln!(
        text,
        "{command}, shard {shard}: {count} of {total} runs in {}",
        path.display()
    )?;
    check_bounds(measurement, &results)
}

/// Reports on all shards of a sweep as the command itself would have.
///
/// # Errors
/// A bound was violated, or the files do not form one complete sweep.
pub fn merge(arguments: &MergeArguments, text: &mut impl Write) -> Result<(), CommandError> {
    let mut shards = Vec::new();
    for path in expand_directories(&arguments.parts)? {
        shards.push(ShardFile::read(&path)?);
    }
    shards.sort_by_key(|file| file.header.shard);
    let Some(first) = shards.first() else {
        return Err(CommandError::Usage(
            "nothing to merge; give a sweep's directory".to_owned(),
        ));
    };

    for other in &shards[1..] {
        check_same_sweep(first, other)?;
    }
    check_all_shards(&shards)?;

    let mut output = Output {
        text,
        directory: arguments.out.as_deref(),
    };
    match first.header.sweep.as_str() {
        SwarmArguments::NAME => merge_shards::<SwarmArguments>(&shards, &mut output),
        ConvergeArguments::NAME => merge_shards::<ConvergeArguments>(&shards, &mut output),
        ServicesArguments::NAME => merge_shards::<ServicesArguments>(&shards, &mut output),
        DetectArguments::NAME => merge_shards::<DetectArguments>(&shards, &mut output),
        IntervalArguments::NAME => merge_shards::<IntervalArguments>(&shards, &mut output),
        CompareArguments::NAME => merge_shards::<CompareArguments>(&shards, &mut output),
        EventsArguments::NAME => merge_shards::<EventsArguments>(&shards, &mut output),
        ReportArguments::NAME => merge_shards::<ReportArguments>(&shards, &mut output),
        other => {
            let text = format!("the command {other:?} cannot be sharded; see sweep --help");
            Err(shard_file::error_at(&first.path, HEADER_LINE, &text))
        }
    }
}

/// Expands directories to their shard files.
fn expand_directories(given: &[PathBuf]) -> Result<Vec<PathBuf>, CommandError> {
    let mut paths = Vec::new();
    for path in given {
        if !path.is_dir() {
            paths.push(path.clone());
            continue;
        }

        let mut entries = files::list(path)?;
        entries.retain(|entry| {
            let name = entry.file_name().and_then(|name| name.to_str());
            name.is_some_and(shard_file::is_name)
        });
        if entries.is_empty() {
            let path = path.display();
            let text =
                format!("{path} contains no sweep files; give the directory passed to sweep --out");
            return Err(CommandError::Usage(text));
        }
        paths.extend(entries);
    }
    Ok(paths)
}

fn check_same_sweep(one: &ShardFile, other: &ShardFile) -> Result<(), CommandError> {
    let ours = shared_fields(one);
    let theirs = shared_fields(other);
    let mut keys = ours.keys().chain(theirs.keys());
    let Some(key) = keys.find(|&key| ours.get(key) != theirs.get(key)) else {
        return Ok(());
    };

    let our_value = ours.get(key).cloned().unwrap_or_default();
    let their_value = theirs.get(key).cloned().unwrap_or_default();
    let one = one.path.display();
    let other = other.path.display();
    Err(CommandError::Usage(format!(
        "{one} and {other} are of different sweeps: {key} is {our_value} and {their_value}; merge one \
         sweep at a time"
    )))
}

/// The header fields that all shards of a sweep share.
fn shared_fields(file: &ShardFile) -> Map<String, Value> {
    let header = &file.header;
    let mut shared_fields = header.arguments.as_object().cloned().unwrap_or_default();
    shared_fields.insert("command".to_owned(), json!(header.sweep));
    shared_fields.insert("version".to_owned(), json!(header.version));
    shared_fields.insert("shards".to_owned(), json!(header.shard.count));
    shared_fields
}

/// Checks that every shard is present exactly once. The files must be of one sweep, sorted by shard.
fn check_all_shards(shards: &[ShardFile]) -> Result<(), CommandError> {
    let duplicate = shards
        .windows(2)
        .find(|pair| pair[0].header.shard == pair[1].header.shard);
    if let Some([one, other]) = duplicate {
        let shard = one.header.shard;
        let one = one.path.display();
        let other = other.path.display();
        let text = format!("{one} and {other} are both shard {shard}; give one of them");
        return Err(CommandError::Usage(text));
    }

    let count = shards.first().map_or(0, |file| file.header.shard.count);
    let missing = count - shards.len();
    if missing == 0 {
        return Ok(());
    }

    let position =
        |index: &usize| shards.binary_search_by_key(index, |file| file.header.shard.index);
    let absent = (0..count).filter(|index| position(index).is_err());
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

fn merge_shards<M: Measurement>(
    shards: &[ShardFile],
    output: &mut Output,
) -> Result<(), CommandError> {
    let measurement: M = parse_arguments(&shards[0])?;
    let results = interleave(&measurement, shards)?;
    report_merged(&measurement, results, output)
}

/// Reconstructs the command from a shard's header.
fn parse_arguments<M: Measurement>(file: &ShardFile) -> Result<M, CommandError> {
    let arguments = &file.header.arguments;
    let measurement = serde_json::from_value(arguments.clone()).ok();
    // Serde skips arguments that this version does not know, so they are missing after a round trip.
    let fully_understood = measurement.filter(|measurement| {
        let understood = json!(measurement);
        let mut given = arguments.as_object().into_iter().flatten();
        given.all(|(key, _)| understood.get(key).is_some())
    });
    fully_understood.ok_or_else(|| {
        let text = format!(
            "{arguments} are not valid arguments of {}; merge with the version that wrote them",
            M::NAME
        );
        shard_file::error_at(&file.path, HEADER_LINE, &text)
    })
}

/// Interleaves the results of all shards, which must be sorted, into the order of the command's runs.
fn interleave<M: Measurement>(
    measurement: &M,
    shards: &[ShardFile],
) -> Result<Vec<RunResult<M>>, CommandError> {
    let runs = measurement.runs()?;
    let mut results_by_shard = Vec::with_capacity(shards.len());
    for file in shards {
        results_by_shard.push(file.findings::<M>(runs.len())?.into_iter());
    }

    // The runs were dealt to the shards in turn.
    let count = results_by_shard.len();
    let with_result =
        |(number, run): (usize, M::Run)| Some((run, results_by_shard[number % count].next()?));
    Ok(runs
        .into_iter()
        .enumerate()
        .filter_map(with_result)
        .collect())
}
