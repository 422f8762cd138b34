//! The commands `swarm`, which runs random faults from many seeds, and `replay`, which traces one run.
//!
//! A seed determines a [`Script`], which lists the steps of a run and can be saved as text. Its main
//! faults are numbered. *Shrinking* removes faults for as long as the run fails in the same way.
//! *Coverage* counts which faults and situations arose.
//!
//! While the faults are injected, members run the following workload. Each item says what is checked
//! during the run, and what is checked *afterwards*, when the faults have ended.
//!
//! - **Registrations, health changes, deregistrations and tag edits, singly and in bursts.** Every
//!   copy of a metadata version equals its owner's. Afterwards, every catalog equals a model of the
//!   accepted changes.
//! - **A slow subscriber to a prefix of the tags on every node.** Each value that it reads is its
//!   node's latest. Afterwards, its copy equals the owners' tags.
//! - **Waits for checkpoints.** After a success, long-standing members have the waiter's change.
//! - **Queries.** A handler runs at most once, and each recipient yields one result, its own.
//!   Afterwards, all queries have finished, and a new one reaches every member.
//! - **Coordinate refreshes.** Afterwards, all have finished. On a reliable link, a new one fetches
//!   every coordinate.
//! - **Address changes.** Afterwards, every member has the new address.
//! - **Forced removals, cleanup jobs and ephemeral members.** A forgotten generation never returns.
//!   Afterwards, every running member is ready, and alive everywhere.
//! - **Cloned and reverted hosts, changing seeds, differing settings.** Afterwards, every running
//!   member is ready, and alive everywhere. A new clone does not get its original's name.
//! - **Recurring stalls of a few members.** They are pauses that overlap the other faults.
//! - **Exit watches, with forged resets.** No healthy member is declared dead. Afterwards, no
//!   stopped member is watched.
//! - **User events and key changes.** Events arrive once and in order. Afterwards, every member has
//!   the events and the keyring. A new member has no older event whose age is known.
//! - **Slow and stalled disks, which lose unsynced writes at a crash.** Whenever a publisher stops
//!   waiting for a member's ack of an event, that member has stored the event or reported its loss.
//! - **Bursts beyond the write window, and absences beyond the retentions.** Afterwards, every member
//!   has the events, or has reported the expired ones as missing.
//! - **Idempotency keys that are used on several nodes.** Afterwards, members with the same copies show
//!   the same body.
//! - **Leaves and announced restarts.** When one completes, another member has stored the node's
//!   events, or it has waited out its timeout and reported them. The members that acknowledged a leave
//!   know of it.
//! - **A publishing member that is reverted to a snapshot of its memory.** Afterwards, its events
//!   from before and after arrive once and in order.
//!
//! After the faults, a simulated operator stops the clones, restarts nodes that hold a generation
//! from a wrong clock, and joins groups that know no current address of each other. Everything else
//! must recover by itself. Checks that compare members are off in the few runs whose network
//! corrupts packets. The probe budget is one of the invariants.
//!
//! With 60 or more seeds, `swarm` also fails unless its runs cover the whole workload.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::arguments::{Running, Span, fault_numbers, injected_bug};
use super::measurement::{Measurement, Output};
use super::{CommandError, files};
use crate::engine::trace::Tracing;
use crate::engine::world::{INJECTED_BUG_NAMES, InjectedBug};
use crate::swarm::{COVERING_SEEDS, Coverage, RunOptions, Script, minimal_faults, numbered_faults};

#[derive(Debug, Args, Serialize, Deserialize)]
pub struct SwarmArguments {
    /// Inclusive range of seeds, A..B; each seed determines one run
    #[arg(long, default_value = "1..200")]
    seeds: Span,
    #[command(flatten)]
    #[serde(skip)]
    running: Running,
    /// Inject a known bug, to verify that it is caught
    #[arg(long, value_parser = injected_bug, default_value = "none")]
    broken: InjectedBug,
    /// Report a failure at once, without searching for its minimal faults
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    no_shrink: bool,
}

#[derive(Debug, Args)]
pub struct ReplayArguments {
    /// Script, or failure file written by swarm; alternative to --seed
    #[arg(required_unless_present = "seed", conflicts_with_all = ["seed", "faults"])]
    file: Option<PathBuf>,
    /// Seed of the run to replay
    #[arg(long)]
    seed: Option<u64>,
    /// Inject only these faults, such as 3,7,9 or none [default: all]
    #[arg(long, value_parser = clap::builder::ValueParser::new(fault_numbers))]
    faults: Option<BTreeSet<usize>>,
    /// Inject a known bug, such as heartbeats-revive-the-dead; an unknown name lists the choices
    #[arg(long, value_parser = injected_bug, default_value = "none")]
    broken: InjectedBug,
    /// Print a minimal script that fails in the same way, instead of the trace
    #[arg(long)]
    shrink: bool,
}

/// The result for one seed. The script is drawn again from the seed when needed.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Finding {
    /// The failure, if any.
    failure: Option<String>,
    /// A minimal set of faults that reproduces the failure.
    #[serde(rename = "enough")]
    minimal_faults: Option<BTreeSet<usize>>,
    /// Time to converge after the faults ended, if convergence was required.
    agreed_seconds: Option<f64>,
    coverage: Coverage,
}

impl Measurement for SwarmArguments {
    const NAME: &'static str = "swarm";
    type Run = u64;
    type Finding = Finding;

    fn running(&self) -> &Running {
        &self.running
    }

    fn runs(&self) -> Result<Vec<u64>, CommandError> {
        self.seeds.seeds()
    }

    fn measure(&self, &seed: &u64) -> Finding {
        let options = RunOptions::with_injected_bug(self.broken);
        let outcome = Script::draw(seed).run(options);

        let minimal_faults = match &outcome.failure {
            Some(failure) if !self.no_shrink => {
                Some(minimal_faults(seed, options, &failure.invariant))
            }
            _ => None,
        };
        Finding {
            failure: outcome.failure.as_ref().map(ToString::to_string),
            minimal_faults,
            agreed_seconds: outcome.agreed.map(|length| length.as_secs_f64()),
            coverage: outcome.coverage,
        }
    }

    fn show(&self, found: &[(u64, Finding)], output: &mut Output) -> Result<(), CommandError> {
        let (seed, finding) = &found[found.len() - 1];
        print_script(*seed, output)?;

        if let Some(failure) = &finding.failure {
            return print_failure(*seed, failure, finding, self.broken, output);
        }
        match finding.agreed_seconds {
            Some(agreed) => writeln!(output.text, "  converged after {agreed:.1} s")?,
            None => writeln!(
                output.text,
                "  invariants held; convergence is not required with corrupted packets"
            )?,
        }
        Ok(())
    }

    fn report(&self, found: &[(u64, Finding)], output: &mut Output) -> Result<(), CommandError> {
        let runs = found.len();
        let failed = failed_seeds(found).count();
        let agreed = found
            .iter()
            .filter_map(|(_, finding)| finding.agreed_seconds);
        let slowest = agreed.fold(0.0, f64::max);
        writeln!(output.text, "{}", total_coverage(found))?;
        writeln!(
            output.text,
            "{runs} runs, {failed} failed; slowest convergence {slowest:.1} s"
        )?;

        let records: Vec<Value> = found.iter().map(record).collect();
        files::export(output.directory, "swarm", &records)
    }

    fn violations(&self, found: &[(u64, Finding)]) -> Vec<String> {
        let failed: Vec<u64> = failed_seeds(found).collect();
        if !failed.is_empty() {
            return vec![format!("failed with the seeds {failed:?}")];
        }

        let missing = total_coverage(found).missing();
        // A small number of runs cannot be expected to cover everything.
        if found.len() < COVERING_SEEDS || missing.is_empty() {
            return Vec::new();
        }
        let missing = missing
            .iter()
            .map(|(group, label)| format!("{group} {label}"));
        let missing = missing.collect::<Vec<_>>().join(", ");
        let runs = found.len();
        vec![format!(
            "{runs} runs did not cover: {missing}; use more seeds"
        )]
    }
}

/// The seeds whose runs failed.
fn failed_seeds(found: &[(u64, Finding)]) -> impl Iterator<Item = u64> {
    let failed = found
        .iter()
        .filter(|(_, finding)| finding.failure.is_some());
    failed.map(|&(seed, _)| seed)
}

fn total_coverage(found: &[(u64, Finding)]) -> Coverage {
    let mut sum = Coverage::default();
    for (_, finding) in found {
        sum.merge(&finding.coverage);
    }
    sum
}

/// The exported record of one seed.
fn record((seed, finding): &(u64, Finding)) -> Value {
    let script = Script::draw(*seed);
    json!({
        "seed": seed,
        "nodes": script.nodes,
        "profile": script.profile.as_str(),
        "schedule": script.config.schedule.as_str(),
        "faults": numbered_faults(*seed).len(),
        "core": script.survivors().len(),
        "agreed_seconds": finding.agreed_seconds,
        "failure": finding.failure,
    })
}

/// Prints the script of `seed`, with the numbers that `replay --faults` takes.
fn print_script(seed: u64, output: &mut Output) -> Result<(), CommandError> {
    let script = Script::draw(seed);
    writeln!(output.text, "seed {seed}: {} nodes", script.nodes)?;

    let mut faults = numbered_faults(seed).into_iter().enumerate().peekable();
    for statement in script.statements() {
        match faults.next_if(|(_, fault)| *fault == statement) {
            Some((number, _)) => writeln!(output.text, "  #{number} {statement}")?,
            None => writeln!(output.text, "  {statement}")?,
        }
    }
    Ok(())
}

/// Prints a failure with the command that replays it, and writes its script and failure file.
fn print_failure(
    seed: u64,
    failure: &str,
    finding: &Finding,
    broken: InjectedBug,
    output: &mut Output,
) -> Result<(), CommandError> {
    let out = &mut *output.text;
    writeln!(out, "  FAILED {failure}")?;

    let faults = numbered_faults(seed);
    let all = || (0..faults.len()).collect();
    let selected: BTreeSet<usize> = finding.minimal_faults.clone().unwrap_or_else(all);
    if finding.minimal_faults.is_some() {
        writeln!(out, "  minimal faults:")?;
    }
    for &number in finding.minimal_faults.iter().flatten() {
        if let Some(fault) = faults.get(number) {
            writeln!(out, "  #{number} {fault}")?;
        }
    }

    let numbers: Vec<_> = selected.iter().map(usize::to_string).collect();
    let numbers = if selected.is_empty() {
        "none".into()
    } else {
        numbers.join(",")
    };
    let word = bug_name(broken);
    let bug_flag = match broken {
        InjectedBug::None => String::new(),
        _ => format!(" --broken {word}"),
    };
    writeln!(
        out,
        "  rumord-sim replay --seed {seed} --faults {numbers}{bug_flag}"
    )?;

    let script = Script::draw_keeping(seed, &selected).to_string();
    files::write(output.directory, &format!("seed-{seed}.script"), &script)?;
    let saved = json!({"seed": seed, "faults": selected, "broken": word});
    let name = format!("seed-{seed}.json");
    files::write(output.directory, &name, &format!("{saved}\n"))
}

fn bug_name(bug: InjectedBug) -> &'static str {
    INJECTED_BUG_NAMES[bug as usize]
}

/// Runs one script, and writes its trace.
pub fn replay(arguments: &ReplayArguments, out: &mut impl Write) -> Result<(), CommandError> {
    let seed = arguments.seed.unwrap_or(1);
    let (script, bug) = match &arguments.file {
        Some(path) => read_script(path, arguments.broken)?,
        None => (
            draw_script(seed, arguments.faults.as_ref())?,
            arguments.broken,
        ),
    };
    let mut options = RunOptions::with_injected_bug(bug);

    if arguments.shrink {
        let passes = || CommandError::Usage("this run passes; give --shrink one that fails".into());
        let failure = script.run(options).failure.ok_or_else(passes)?;
        return Ok(write!(
            out,
            "{}",
            script.shrunk(options, &failure.invariant)
        )?);
    }

    writeln!(out, "{script}")?;
    options.tracing = Tracing::On;
    let outcome = script.run(options);
    out.write_all(outcome.trace.as_bytes())?;

    // A script can name a situation that it must provoke. A run that passes without it is an error.
    if outcome.failure.is_none()
        && let Some(label) = script.missed(&outcome)
    {
        let arisen = outcome
            .coverage
            .counts()
            .filter(|&(group, ..)| group == "situation");
        let arisen = Vec::from_iter(arisen.map(|(_, label, _)| label));
        let text = format!("{label:?} did not arise, only {arisen:?}; try another seed");
        return Err(CommandError::Broken(text));
    }

    match (outcome.failure, outcome.agreed) {
        (Some(failure), _) => Err(CommandError::Broken(failure.to_string())),
        (None, Some(agreed)) => Ok(writeln!(
            out,
            "converged after {:.1} s",
            agreed.as_secs_f64()
        )?),
        (None, None) => Ok(writeln!(out, "invariants held")?),
    }
}

/// The script of `seed`, with only these faults if any are given.
fn draw_script(seed: u64, faults: Option<&BTreeSet<usize>>) -> Result<Script, CommandError> {
    let Some(selected) = faults else {
        return Ok(Script::draw(seed));
    };
    let count = numbered_faults(seed).len();
    if let Some(wrong) = selected.iter().find(|&&number| number >= count) {
        let text = format!("seed {seed} has no fault {wrong}; its {count} faults count from 0");
        return Err(CommandError::Usage(text));
    }
    Ok(Script::draw_keeping(seed, selected))
}

/// Reads a script, or a failure file, which names its own injected bug.
fn read_script(path: &Path, broken: InjectedBug) -> Result<(Script, InjectedBug), CommandError> {
    let text = files::read(path)?;
    // A failure file is a JSON object. Anything else is a script.
    if !text.trim_start().starts_with('{') {
        let invalid = |error| CommandError::Usage(format!("{}: {error}", path.display()));
        return Ok((text.parse().map_err(invalid)?, broken));
    }

    let invalid = || {
        let path = path.display();
        CommandError::Usage(format!(
            "{path} is not a failing seed's file; give one a swarm wrote"
        ))
    };
    let value: Value = serde_json::from_str(&text).map_err(|_| invalid())?;
    let seed = value["seed"].as_u64().ok_or_else(invalid)?;
    let faults = value["faults"].as_array().ok_or_else(invalid)?;
    let number = |value: &Value| value.as_u64().map(|number| number as usize);
    let faults: Option<BTreeSet<usize>> = faults.iter().map(number).collect();
    let broken = value["broken"].as_str().and_then(InjectedBug::from_word);
    let (faults, broken) = faults.zip(broken).ok_or_else(invalid)?;
    Ok((draw_script(seed, Some(&faults))?, broken))
}
