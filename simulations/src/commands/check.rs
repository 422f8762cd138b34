//! The `check` command: runs the model checker and the merge check, or replays a failed path.
//!
//! The model checker explores every order of steps from each initial state, which the flags call an
//! *opening*. A *path* is one such sequence of steps. The merge check verifies that replicas of a
//! member's record converge in whatever order they receive its updates.

use std::io::Write;

use clap::Args;

use super::CommandError;
use super::arguments::injected_bug;
use super::progress::Progress;
use crate::engine::world::InjectedBug;
use crate::model_check::explore::{self, Path};
use crate::model_check::merge::{self, MergeStats};
use crate::model_check::{
    Budget, INITIAL_STATES, INVARIANTS, InitialState, Search, SearchStats, search,
};

#[derive(Debug, Args)]
pub struct CheckArguments {
    /// Number of nodes, 2 to 5
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(2..=5))]
    nodes: u64,
    /// Maximum steps from each initial state
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=64))]
    depth: u64,
    /// Faults allowed per path, as KIND=COUNT: lose, duplicate, crash, restart, command
    #[arg(long, default_value_t = Budget::ONE_OF_EACH)]
    faults: Budget,
    /// Comma-separated initial states, or `list` to list them [default: all]
    #[arg(long, value_delimiter = ',')]
    openings: Vec<String>,
    /// Check that the cluster converges from one in this many states
    #[arg(long, default_value_t = 1)]
    heal_one_in: u64,
    /// Length of the update sequences in the merge check; 0 skips it
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(0..=4))]
    merge_length: u32,
    /// Replay the path that a failed check printed, step by step
    #[arg(long)]
    trace: Option<Path>,
    /// Inject a known bug, to verify that it is caught
    #[arg(long, value_parser = injected_bug, default_value = "none")]
    broken: InjectedBug,
}

/// Runs the model checker. Only the reported seconds vary between runs.
pub fn check(arguments: &CheckArguments, out: &mut impl Write) -> Result<(), CommandError> {
    if let Some(path) = &arguments.trace {
        return trace(arguments, path, out);
    }
    if arguments.openings.iter().any(|name| name == "list") {
        for InitialState {
            name,
            story: description,
            ..
        } in &INITIAL_STATES
        {
            writeln!(out, "{name:<10} {description}")?;
        }
        return Ok(());
    }

    let nodes = arguments.nodes;
    let faults = arguments.faults;
    writeln!(
        out,
        "{nodes} nodes, {faults}; convergence checked from one state in {}",
        arguments.heal_one_in
    )?;
    writeln!(out)?;
    writeln!(out, "{TABLE_HEADER}")?;

    let states = selected_states(arguments)?;
    let progress = Progress::of("check", states.len() as u64);
    for initial_state in states {
        search_from(initial_state, arguments, &progress, out)?;
        progress.advance(1);
    }
    drop(progress);

    writeln!(out)?;
    check_merge(arguments.merge_length, out)?;
    writeln!(out, "invariants that held after every step:")?;
    for (name, meaning) in INVARIANTS {
        writeln!(out, "  {name:<38} {meaning}")?;
    }
    Ok(())
}

const TABLE_HEADER: &str =
    "start      depth      states  transitions    revisited  converged   slowest  run time";

fn selected_states(arguments: &CheckArguments) -> Result<Vec<InitialState>, CommandError> {
    if arguments.openings.is_empty() {
        return Ok(INITIAL_STATES.to_vec());
    }
    let named = |name: &String| {
        let text = format!("unknown initial state {name:?}; see --openings list");
        InitialState::named(name).ok_or(CommandError::Usage(text))
    };
    arguments.openings.iter().map(named).collect()
}

/// Searches to each depth in turn, so that the first failure has a shortest path.
fn search_from(
    initial_state: InitialState,
    arguments: &CheckArguments,
    progress: &Progress,
    out: &mut impl Write,
) -> Result<(), CommandError> {
    let parameters = search_parameters(initial_state, arguments);
    for depth in 1..=arguments.depth as usize {
        match search(&parameters, depth) {
            Ok(found) => progress.suspend(|| print_row(&initial_state, &found, out))?,
            Err(broken) => return Err(CommandError::Broken(broken.to_string())),
        }
        out.flush()?;
    }
    Ok(())
}

fn search_parameters(initial_state: InitialState, arguments: &CheckArguments) -> Search {
    Search {
        opening: initial_state,
        nodes: arguments.nodes as usize,
        budget: arguments.faults,
        heal_one_in: arguments.heal_one_in,
        injected_bug: arguments.broken,
    }
}

fn print_row(
    initial_state: &InitialState,
    found: &SearchStats,
    out: &mut impl Write,
) -> Result<(), CommandError> {
    writeln!(
        out,
        "{:<10} {:>5} {:>11} {:>12} {:>12} {:>10} {:>7.2} s {:>7.1} s",
        initial_state.name,
        found.depth,
        found.states,
        found.transitions,
        found.repeated,
        found.healed,
        found.slowest.as_secs_f64(),
        found.wall.as_secs_f64(),
    )?;
    Ok(())
}

/// Checks the merge function with update sequences of `length`; 0 skips the check.
fn check_merge(length: u32, out: &mut impl Write) -> Result<(), CommandError> {
    if length == 0 {
        return Ok(());
    }

    let without_metadata = merge::bare();
    let MergeStats {
        records, states, ..
    } = merge::replicas(&without_metadata).map_err(CommandError::Broken)?;
    writeln!(
        out,
        "merge: {states} states of three replicas over {records} claims converge in every order"
    )?;

    let with_metadata = merge::described();
    let stats = merge::sequences(&with_metadata, length).map_err(CommandError::Broken)?;
    let MergeStats {
        updates,
        sequences,
        merges,
        ..
    } = stats;
    writeln!(
        out,
        "merge: {sequences} sequences of {length} of {updates} updates converge ({merges} merges)"
    )?;
    writeln!(out)?;
    Ok(())
}

/// Replays a path, and prints every node's table after each step.
fn trace(
    arguments: &CheckArguments,
    path: &Path,
    out: &mut impl Write,
) -> Result<(), CommandError> {
    let Some(initial_state) = InitialState::named(&path.opening) else {
        return Err(CommandError::Usage(format!(
            "unknown initial state {:?}",
            path.opening
        )));
    };

    let mut lines = Vec::new();
    let mut number = 0;
    let outcome = explore::follow(
        &search_parameters(initial_state, arguments),
        path,
        |description, cluster| {
            lines.push(format!("{number:>3} {:?} {description}", cluster.clock()));
            lines.extend(
                cluster
                    .tables()
                    .into_iter()
                    .map(|line| format!("      {line}")),
            );
            number += 1;
        },
    );

    for line in lines {
        writeln!(out, "{line}")?;
    }
    outcome.map_err(|violation| CommandError::Broken(violation.to_string()))
}
