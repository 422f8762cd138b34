//! `check`.

use std::io::Write;

use clap::Args;

use super::Trouble;
use super::arguments::tampering;
use crate::engine::world::Tampering;
use crate::model_check::explore::{self, Path};
use crate::model_check::merge::{self, Merged};
use crate::model_check::{Budget, Found, INVARIANTS, OPENINGS, Opening, Search, search};

#[derive(Debug, Args)]
pub struct CheckArguments {
    /// Nodes, 2 to 5
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(2..=5))]
    nodes: u64,
    /// Steps from each opening, at most
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..=64))]
    depth: u64,
    /// What may happen, and how often on one path: lose, duplicate, crash, restart, command
    #[arg(long, default_value_t = Budget::ONE_OF_EACH)]
    faults: Budget,
    /// The openings, separated by commas; all where absent, and `list` lists them
    #[arg(long, value_delimiter = ',')]
    openings: Vec<String>,
    /// Let all messages of one state in so many arrive, until the tables are equal and true
    #[arg(long, default_value_t = 1)]
    heal_one_in: u64,
    /// Updates told in every order in the check of the merge; 0 leaves that out
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(0..=4))]
    merge_length: u32,
    /// Go along this path, as a failed check names it, and show each step
    #[arg(long)]
    trace: Option<Path>,
    /// How to break the nodes on purpose: the check must notice
    #[arg(long, value_parser = tampering, default_value = "none")]
    broken: Tampering,
}

/// Searches through all that a few nodes can do, and prints what was seen. The seconds are the
/// machine's; everything else is the same each time.
pub fn check(arguments: &CheckArguments, out: &mut impl Write) -> Result<(), Trouble> {
    if let Some(path) = &arguments.trace {
        return trace(arguments, path, out);
    }
    if arguments.openings.iter().any(|name| name == "list") {
        for Opening { name, story, .. } in &OPENINGS {
            writeln!(out, "{name:<10} {story}")?;
        }
        return Ok(());
    }
    let (nodes, faults) = (arguments.nodes, arguments.faults);
    writeln!(
        out,
        "{nodes} nodes, {faults}; one state in {} is healed",
        arguments.heal_one_in
    )?;
    writeln!(out)?;
    writeln!(out, "{HEAD}")?;
    for opening in openings(arguments)? {
        search_from(opening, arguments, out)?;
    }
    writeln!(out)?;
    check_merge(arguments.merge_length, out)?;
    writeln!(out, "invariants that held after every step:")?;
    for (name, meaning) in INVARIANTS {
        writeln!(out, "  {name:<38} {meaning}")?;
    }
    Ok(())
}

const HEAD: &str =
    "opening    depth      states  transitions     repeated     healed   slowest   seconds";

fn openings(arguments: &CheckArguments) -> Result<Vec<Opening>, Trouble> {
    if arguments.openings.is_empty() {
        return Ok(OPENINGS.to_vec());
    }
    let named = |name: &String| {
        let text = format!("there is no opening {name:?}; --openings list lists them");
        Opening::named(name).ok_or(Trouble::Usage(text))
    };
    arguments.openings.iter().map(named).collect()
}

fn search_from(
    opening: Opening,
    arguments: &CheckArguments,
    out: &mut impl Write,
) -> Result<(), Trouble> {
    let searched = searched(opening, arguments);
    for depth in 1..=arguments.depth as usize {
        match search(&searched, depth) {
            Ok(found) => tell(&opening, &found, out)?,
            Err(broken) => return Err(Trouble::Broken(broken.to_string())),
        }
        out.flush()?;
    }
    Ok(())
}

fn searched(opening: Opening, arguments: &CheckArguments) -> Search {
    Search {
        opening,
        nodes: arguments.nodes as usize,
        budget: arguments.faults,
        heal_one_in: arguments.heal_one_in,
        tampering: arguments.broken,
    }
}

fn tell(opening: &Opening, found: &Found, out: &mut impl Write) -> Result<(), Trouble> {
    writeln!(
        out,
        "{:<10} {:>5} {:>11} {:>12} {:>12} {:>10} {:>7.2} s {:>9.1}",
        opening.name,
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

fn check_merge(length: u32, out: &mut impl Write) -> Result<(), Trouble> {
    if length == 0 {
        return Ok(());
    }
    let Merged {
        records, states, ..
    } = merge::replicas(&merge::bare()).map_err(Trouble::Broken)?;
    writeln!(
        out,
        "merge: {states} states of three replicas over {records} claims end alike in every order"
    )?;
    let described = merge::sequences(&merge::described(), length).map_err(Trouble::Broken)?;
    let Merged {
        updates,
        sequences,
        merges,
        ..
    } = described;
    writeln!(
        out,
        "merge: {sequences} sequences of {length} of {updates} updates, {merges} merges, end alike"
    )?;
    writeln!(out)?;
    Ok(())
}

/// Shows a path step by step.
fn trace(arguments: &CheckArguments, path: &Path, out: &mut impl Write) -> Result<(), Trouble> {
    let Some(opening) = Opening::named(&path.opening) else {
        return Err(Trouble::Usage(format!(
            "there is no opening {:?}",
            path.opening
        )));
    };
    let (mut lines, mut number) = (Vec::new(), 0);
    let outcome = explore::follow(&searched(opening, arguments), path, |words, cluster| {
        lines.push(format!("{number:>3} {:?} {words}", cluster.clock()));
        lines.extend(
            cluster
                .tables()
                .into_iter()
                .map(|line| format!("      {line}")),
        );
        number += 1;
    });
    for line in lines {
        writeln!(out, "{line}")?;
    }
    outcome.map_err(|violation| Trouble::Broken(violation.to_string()))
}
