//! The `rumord-sim` commands. Their output depends only on the arguments, not on the thread count.
//!
//! Each command has a module of its name. These modules are shared:
//!
//! | Module | Purpose |
//! |---|---|
//! | `measurement` | executes a command's independent runs in parallel, and reports on them |
//! | `arguments` | value parsers, and the flags for seeds, threads and the output directory |
//! | `conditions` | the flags for cluster size, network and protocol settings |
//! | `stalls` | the flags for recurring stalls |
//! | `zones` | tables of results by zone |
//! | `files` | JSON Lines, CSV and other files in the output directory |
//! | `progress` | the progress bar |

mod arguments;
mod check;
mod compare;
mod conditions;
mod converge;
mod detect;
mod events;
mod exchange;
mod files;
mod interval;
mod measurement;
mod progress;
mod report;
mod scale;
mod scenario;
mod services;
mod stalls;
mod swarm;
mod sweep;
mod textbook;
mod tune;
mod zones;

use std::fmt;
use std::io::Write;
use std::path::PathBuf;

use clap::{Parser, Subcommand};

pub use arguments::Span;
use measurement::run_and_report;

/// The `rumord-sim` command line.
#[derive(Debug, Parser)]
#[command(
    name = "rumord-sim",
    version,
    about = "Simulate rumord clusters deterministically in virtual time"
)]
pub struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Write an HTML page with convergence, detection and bandwidth plots
    Report(report::ReportArguments),
    /// Inject random faults into random clusters and check invariants
    Swarm(swarm::SwarmArguments),
    /// Replay one swarm run or script and print its trace
    Replay(swarm::ReplayArguments),
    /// Measure how fast a change reaches all members, by cluster size
    Converge(converge::ConvergeArguments),
    /// Compare textbook push gossip with its predicted log2 N + ln N rounds
    Textbook(textbook::TextbookArguments),
    /// Measure the latency and cost of acknowledged event delivery
    Events(events::EventsArguments),
    /// Measure the latency and cost of health changes in a cluster with many services
    Services(services::ServicesArguments),
    /// Measure crash detection time and false positives
    Detect(detect::DetectArguments),
    /// Compare candidate settings on a network and print the recommended ones as TOML
    ///
    /// The output is a configuration file for the agent, with the comparison in its comments. No
    /// candidate has a shorter pause tolerance than the given settings, because only you know how
    /// long your hosts pause. The exit code is 1 if no candidate is within the limits.
    Tune(tune::TuneArguments),
    /// Run Lifeguard's experiment: detect a crash while other members stall repeatedly
    Interval(interval::IntervalArguments),
    /// Run one shard of a measuring command
    ///
    /// `sweep --shard 0/4 detect --nodes 128 --out DIR` executes every fourth run and writes the
    /// results to DIR/detect-0-of-4.jsonl. `merge DIR` combines the shards. The exit code shows
    /// whether this shard met its bounds; the file is written either way.
    Sweep(sweep::SweepArguments),
    /// Combine the shards of a sweep into the report that one process would print
    Merge(sweep::MergeArguments),
    /// Compare rumord with foca 2.0, Lifeguard and SWIM on the same simulated network
    Compare(compare::CompareArguments),
    /// Measure the memory and time needed to simulate a large cluster
    Scale(scale::ScaleArguments),
    /// Measure the cost of an anti-entropy sync against a full table transfer
    Exchange(exchange::ExchangeArguments),
    /// Run a scenario file or a built-in scenario, or list the built-in ones
    Scenario(scenario::ScenarioArguments),
    /// Model-check a small cluster and print the steps to any invariant violation
    Check(check::CheckArguments),
}

/// A command's error.
#[derive(Debug)]
pub enum CommandError {
    /// An invariant or bound was violated.
    Broken(String),
    /// The arguments are invalid. The message gives the cause and remedy.
    Usage(String),
    /// A file could not be read or written.
    File(PathBuf, std::io::Error),
    /// The output could not be written.
    Output(std::io::Error),
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CommandError::Broken(text) | CommandError::Usage(text) => f.write_str(text),
            CommandError::File(path, error) => write!(f, "{}: {error}", path.display()),
            CommandError::Output(error) => write!(f, "cannot write the output: {error}"),
        }
    }
}

impl std::error::Error for CommandError {}

impl From<std::io::Error> for CommandError {
    fn from(error: std::io::Error) -> Self {
        CommandError::Output(error)
    }
}

/// Runs the command.
///
/// # Errors
/// A bound or invariant was violated, the arguments are invalid, or IO failed.
pub fn run(command_line: &CommandLine, out: &mut impl Write) -> Result<(), CommandError> {
    match &command_line.command {
        Command::Report(arguments) => run_and_report(arguments, out),
        Command::Swarm(arguments) => run_and_report(arguments, out),
        Command::Replay(arguments) => swarm::replay(arguments, out),
        Command::Converge(arguments) => run_and_report(arguments, out),
        Command::Textbook(arguments) => run_and_report(arguments, out),
        Command::Events(arguments) => run_and_report(arguments, out),
        Command::Services(arguments) => run_and_report(arguments, out),
        Command::Detect(arguments) => run_and_report(arguments, out),
        Command::Tune(arguments) => tune::tune(arguments, out),
        Command::Interval(arguments) => run_and_report(arguments, out),
        Command::Sweep(arguments) => sweep::sweep(arguments, out),
        Command::Merge(arguments) => sweep::merge(arguments, out),
        Command::Compare(arguments) => compare::compare(arguments, out),
        Command::Scale(arguments) => scale::scale(arguments, out),
        Command::Exchange(arguments) => exchange::exchange_tables(arguments, out),
        Command::Scenario(arguments) => scenario::scenario(arguments, out),
        Command::Check(arguments) => check::check(arguments, out),
    }
}
