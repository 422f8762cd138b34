//! The `compare` command: takes the same measures on rumord, foca, Lifeguard and SWIM.
//!
//! A *measure* is one experiment, such as a crash or a partition. It yields one or more *figures*,
//! each of which is a row of the table.

mod chart;
mod labels;
mod outcome;
mod speed;
mod table;

use std::io::Write;

use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::arguments::{Running, Seeded, measure};
use super::conditions::{Conditions, default_loss, default_nodes};
use super::measurement::{Measurement, Output, run_and_report};
use super::{CommandError, files};
use crate::experiments::compare::measure::{Measure, Protocol, Stage, Trial, Values};
use crate::experiments::compare::measures;
use outcome::Outcome;

/// One measure crashes a quarter of the cluster, which must be at least one member.
const NODES_MIN: usize = 4;
const TOO_FEW_MEMBERS: &str = "the cluster is too small to split into quarters";

/// The method, printed with the results.
const NOTES: &str = "\
All protocols run on the same network. Protocol settings apply to rumord only. foca 2.0 uses
Config::new_lan(members), auto-renewing identities and the postcard codec. Lifeguard uses
memberlist's settings and SWIM follows its paper; both omit TCP pings, and their bytes are estimated.
The last column is computed from the SWIM paper's formulas, with Lifeguard's timeout.
A change is a refutation (in foca, a new identity). Bytes include IP and UDP headers, but not TCP
headers. Never means not within 2 minutes (3 after a mass failure, 5 after a partition).
Hosts fail silently. False verdicts and traffic are counted over 3 idle minutes. A dash means
that there is no figure: foca does not report suspicions, and the formulas cover only some rows.
";

#[derive(Debug, Args, Serialize, Deserialize)]
#[command(mut_args(default_nodes("10,100")), mut_args(default_loss("0,0.1")))]
pub struct CompareArguments {
    /// Measures to take, such as change,crash [default: all]
    #[arg(long, value_parser = measure, value_delimiter = ',')]
    measures: Vec<String>,
    /// Runs of each measure
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..=100_000))]
    runs: u64,
    #[command(flatten)]
    #[serde(flatten)]
    seeded: Seeded,
    /// Measure single-threaded simulation speed instead; the result depends on the machine
    #[arg(long)]
    #[serde(skip)]
    speed: bool,
    #[command(flatten)]
    #[serde(flatten)]
    conditions: Conditions,
}

/// Measures every protocol and prints the results side by side.
pub fn compare(arguments: &CompareArguments, out: &mut impl Write) -> Result<(), CommandError> {
    if arguments.speed {
        let conditions = &arguments.conditions;
        if !conditions.environment.is_default() {
            let text = "--speed simulates the default LAN; give only --nodes, --runs and --seed";
            return Err(CommandError::Usage(text.to_owned()));
        }
        conditions.require_nodes(NODES_MIN, TOO_FEW_MEMBERS)?;
        // The clusters are idle.
        let changing_members = 0;
        conditions.require_memory(changing_members)?;
        return speed::print(
            &conditions.nodes,
            arguments.runs,
            arguments.seeded.seed,
            out,
        );
    }
    run_and_report(arguments, out)
}

/// One run of one measure on one protocol.
#[derive(Clone, Copy)]
pub struct Job {
    measure: Measure,
    protocol: Protocol,
    trial: Trial,
}

impl Measurement for CompareArguments {
    const NAME: &'static str = "compare";
    type Run = Job;
    type Finding = Values;

    fn running(&self) -> &Running {
        &self.seeded.running
    }

    fn conditions(&self) -> Option<&Conditions> {
        Some(&self.conditions)
    }

    /// Any member may change status. The memory estimate caps this at the cluster size.
    fn changing_members(&self) -> usize {
        usize::MAX
    }

    fn runs(&self) -> Result<Vec<Job>, CommandError> {
        self.conditions.require_nodes(NODES_MIN, TOO_FEW_MEMBERS)?;
        let configurations = self.conditions.nodes.len()
            * self.conditions.loss.len()
            * self.measures().len()
            * Protocol::ALL.len();
        let seeds = self.seeded.seeds(self.runs, configurations)?;

        let mut jobs = Vec::new();
        for &nodes in &self.conditions.nodes {
            for &loss in &self.conditions.loss {
                for measure in self.measures() {
                    for protocol in Protocol::ALL {
                        jobs.extend(seeds.iter().map(|&seed| Job {
                            measure,
                            protocol,
                            trial: Trial { nodes, loss, seed },
                        }));
                    }
                }
            }
        }
        Ok(jobs)
    }

    fn measure(&self, job: &Job) -> Values {
        let mut stage = Stage::settled(&self.conditions.environment, job.protocol, &job.trial);
        (job.measure.take)(&mut stage)
    }

    /// A table for each size and loss.
    fn report(&self, results: &[(Job, Values)], output: &mut Output) -> Result<(), CommandError> {
        let outcome = |(job, values): &(Job, Values)| Outcome {
            measure: job.measure,
            protocol: job.protocol,
            trial: job.trial,
            values: values.clone(),
        };
        let outcomes: Vec<Outcome> = results.iter().map(outcome).collect();

        write!(output.text, "{NOTES}")?;
        for &nodes in &self.conditions.nodes {
            for &loss in &self.conditions.loss {
                table::print(
                    nodes,
                    loss,
                    self.runs,
                    &self.measures(),
                    &outcomes,
                    output.text,
                )?;
            }
        }

        let records: Vec<Value> = outcomes.iter().map(Outcome::record).collect();
        files::export(output.directory, "compare", &records)?;
        let panel = |&loss: &f64| chart::chart(&self.conditions.nodes, loss, &outcomes);
        let panels = self.conditions.loss.iter().map(panel).collect();
        output.write_chart("compare.svg", panels, &self.conditions.environment)
    }

    /// Comparisons have no bounds.
    fn violations(&self, _: &[(Job, Values)]) -> Vec<String> {
        Vec::new()
    }
}

impl CompareArguments {
    /// Rejects `--speed`, because sweep results must not depend on the machine.
    ///
    /// # Errors
    /// `--speed` was given.
    pub fn refuse_speed(&self) -> Result<(), CommandError> {
        if self.speed {
            let text = "--speed measures one machine and cannot be swept; leave it out".to_owned();
            return Err(CommandError::Usage(text));
        }
        Ok(())
    }

    /// The measures that `--measures` selects, or all of them.
    fn measures(&self) -> Vec<Measure> {
        let is_selected = |measure: &Measure| {
            self.measures.is_empty() || self.measures.iter().any(|word| word == measure.word)
        };
        measures::ALL.into_iter().filter(is_selected).collect()
    }
}
