//! The framework for measuring commands: independent runs and a combined report. `sweep` uses it to
//! distribute runs over machines.
//!
//! A command implements [`Measurement`]. It lists its *runs*, and each run yields a *finding*. A
//! *bound* is a limit that the findings must keep, or else the command fails. A *shard* is the part
//! of the runs that one machine executes.
//!
//! Progress goes to stderr. Tables show a dash for a p99 of fewer than 100 samples, and for a p99.9 of
//! fewer than 1,000. Exported data has the maximum there, and includes the assumptions. The built-in
//! time bounds are checked only if the profile is unmodified.

use std::io::Write;
use std::ops::ControlFlow;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::arguments::Running;
use super::conditions::Conditions;
use super::progress::Progress;
use super::{CommandError, files};
use crate::environment::Environment;
use crate::parallel::in_order;
use crate::report::svg::{self, Chart};
use crate::report::text::wrap;

/// The destinations of a report.
pub struct Output<'a> {
    /// Receives the tables and sentences.
    pub text: &'a mut dyn Write,
    /// The directory for files; none are written without one.
    pub directory: Option<&'a Path>,
}

impl Output<'_> {
    /// Prints the assumptions behind the results, and saves them beside the exported data.
    pub fn state_assumptions(&mut self, environment: &Environment) -> Result<(), CommandError> {
        let mut text = "assumptions\n".to_owned();
        for (topic, statement) in environment.assumptions() {
            text += &format!("  {topic:<9} {statement}\n");
        }
        self.text.write_all(text.as_bytes())?;
        files::write(self.directory, "assumptions.txt", &text)
    }

    /// Writes `panels` as one picture, which ends with the conditions of the simulation.
    pub fn write_chart(
        &self,
        name: &str,
        mut panels: Vec<Chart>,
        environment: &Environment,
    ) -> Result<(), CommandError> {
        if let Some(last) = panels.last_mut() {
            last.notes.push(environment.caption());
        }
        files::write(self.directory, name, &svg::stack(&panels))
    }
}

/// A measuring command. Its arguments determine all runs, and the report depends only on the
/// arguments and results, so it can be produced later on another machine.
pub trait Measurement: Serialize + DeserializeOwned + Sync {
    /// The command's name.
    const NAME: &'static str;
    /// The parameters of one run.
    type Run: Clone + Sync;
    /// The result of one run.
    type Finding: Serialize + DeserializeOwned + Send;

    /// Execution options, which never affect results.
    fn running(&self) -> &Running;

    /// The simulated conditions; `None` if each run draws its own.
    fn conditions(&self) -> Option<&Conditions> {
        None
    }

    /// The number of members that change status in one run, for the memory estimate.
    fn changing_members(&self) -> usize {
        1
    }

    /// All runs. Shards refer to a run by its index, so the order must not change.
    ///
    /// # Errors
    /// The arguments are invalid.
    fn runs(&self) -> Result<Vec<Self::Run>, CommandError>;

    /// The sort key of the table row to which a run belongs. Runs are executed in ascending order
    /// of this key. With `None`, each run is a row of its own and keeps its position.
    fn row(&self, _: &Self::Run) -> Option<impl Ord> {
        None::<()>
    }

    /// The relative duration of a run, for showing progress.
    fn cost(&self, _: &Self::Run) -> u64 {
        1
    }

    /// Executes one run.
    fn measure(&self, run: &Self::Run) -> Self::Finding;

    /// Prints a row as soon as its runs have finished. It receives all results so far, of which the
    /// row's own come last.
    ///
    /// # Errors
    /// The output cannot be written.
    fn show(&self, _: &[RunResult<Self>], _: &mut Output) -> Result<(), CommandError> {
        Ok(())
    }

    /// Writes the tables and files about all runs.
    ///
    /// # Errors
    /// The output cannot be written.
    fn report(&self, results: &[RunResult<Self>], output: &mut Output) -> Result<(), CommandError>;

    /// The sentences with which the output ends.
    fn conclusion(&self, _: &[RunResult<Self>]) -> Vec<String> {
        Vec::new()
    }

    /// Describes every violated bound.
    fn violations(&self, results: &[RunResult<Self>]) -> Vec<String>;
}

/// A run and its result.
pub type RunResult<M> = (<M as Measurement>::Run, <M as Measurement>::Finding);

/// Executes all runs and prints the report.
///
/// # Errors
/// A bound or invariant was violated, the arguments are invalid, or IO failed.
pub fn run_and_report<M: Measurement>(
    measurement: &M,
    text: &mut dyn Write,
) -> Result<(), CommandError> {
    let directory = measurement.running().out.as_deref();
    files::prepare(directory)?;
    let mut output = Output { text, directory };

    let mut runs = measurement.runs()?;
    runs.sort_by(|one, other| measurement.row(one).cmp(&measurement.row(other)));
    let results = execute_runs(measurement, runs, |results, next| {
        show_row_if_complete(measurement, results, next, &mut output)
    })?;
    finish_report(measurement, &results, &mut output)
}

/// Prints what [`run_and_report`] would, from the results of all runs.
///
/// # Errors
/// A bound was violated, or IO failed.
pub fn report_merged<M: Measurement>(
    measurement: &M,
    mut results: Vec<RunResult<M>>,
    output: &mut Output,
) -> Result<(), CommandError> {
    results.sort_by(|(one, _), (other, _)| measurement.row(one).cmp(&measurement.row(other)));
    for count in 1..=results.len() {
        let next = results.get(count).map(|(run, _)| run);
        show_row_if_complete(measurement, &results[..count], next, output)?;
    }
    finish_report(measurement, &results, output)
}

/// Prints the last row of `results`, unless the `next` run belongs to it.
fn show_row_if_complete<M: Measurement>(
    measurement: &M,
    results: &[RunResult<M>],
    next: Option<&M::Run>,
    output: &mut Output,
) -> Result<(), CommandError> {
    let row = results.last().and_then(|(run, _)| measurement.row(run));
    // A run without a key is a row of its own.
    let is_complete = row.is_none() || row != next.and_then(|run| measurement.row(run));
    if is_complete {
        measurement.show(results, output)?;
        output.text.flush()?;
    }
    Ok(())
}

/// Prints the report, its assumptions and its conclusion, and checks the bounds.
///
/// # Errors
/// A bound was violated, or IO failed.
pub fn finish_report<M: Measurement>(
    measurement: &M,
    results: &[RunResult<M>],
    output: &mut Output,
) -> Result<(), CommandError> {
    measurement.report(results, output)?;
    if let Some(conditions) = measurement.conditions() {
        output.state_assumptions(&conditions.environment)?;
    }
    for sentence in measurement.conclusion(results) {
        writeln!(output.text, "\n{}", wrap(&sentence))?;
    }
    check_bounds(measurement, results)
}

/// Executes `runs` in order. After each, `show` gets the results so far and the next run.
///
/// # Errors
/// A run would not fit in memory, or `show` failed.
pub fn execute_runs<M: Measurement>(
    measurement: &M,
    runs: Vec<M::Run>,
    mut show: impl FnMut(&[RunResult<M>], Option<&M::Run>) -> Result<(), CommandError>,
) -> Result<Vec<RunResult<M>>, CommandError> {
    let mut threads = measurement.running().threads;
    if let Some(conditions) = measurement.conditions() {
        threads = threads.min(conditions.concurrency(measurement.changing_members())?);
    }

    let progress = Progress::of(M::NAME, runs.iter().map(|run| measurement.cost(run)).sum());
    let mut results = Vec::with_capacity(runs.len());
    let mut show_result = Ok(());
    let execute = |run: &M::Run| {
        let finding = measurement.measure(run);
        progress.advance(measurement.cost(run));
        finding
    };
    in_order(&runs, threads, execute, |run, finding| {
        results.push((run.clone(), finding));
        show_result = progress.suspend(|| show(&results, runs.get(results.len())));
        match show_result {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    });

    show_result?;
    Ok(results)
}

/// Checks the results against their bounds.
///
/// # Errors
/// A bound was violated.
pub fn check_bounds<M: Measurement>(
    measurement: &M,
    results: &[RunResult<M>],
) -> Result<(), CommandError> {
    let violations = measurement.violations(results);
    match violations.is_empty() {
        true => Ok(()),
        false => Err(CommandError::Broken(violations.join("; "))),
    }
}
