//! The `compare` command.

mod chart;
mod outcome;
mod speed;
mod table;

use std::io::Write;

use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::arguments::{Running, Seeded, loss, measure, members};
use super::measurement::{Measurement, Output, perform};
use super::{Trouble, files};
use crate::experiments::compare::measure::{Measure, Protocol, Trial, Values};
use crate::experiments::compare::measures;
use outcome::Outcome;

/// The method, printed with the results.
const NOTES: &str = "\
All protocols run on the same simulated LAN. rumord uses Config::lan. foca 2.0 uses
Config::new_lan(members), auto-renewing identities and the postcard codec. Lifeguard uses
memberlist's settings and SWIM follows its paper; both omit TCP pings, and their bytes are estimated.
The last column is computed from the SWIM paper's formulas, with Lifeguard's timeout.
A change is a refutation (in foca, a new identity). Bytes include IP and UDP headers, but not TCP
headers. Never means not within 2 minutes (3 after a mass crash, 5 after a partition).
T_D is detection time, T_MR the time between mistakes, T_M their duration and P_A query accuracy
(Chen, Toueg and Aguilera). foca does not report suspicions.
";

#[derive(Debug, Args, Serialize, Deserialize)]
pub struct CompareArguments {
    /// Cluster sizes of 4 or more, such as 10,100,1000
    #[arg(long, value_parser = members, value_delimiter = ',', default_value = "10,100")]
    nodes: Vec<usize>,
    /// Packet loss rates from 0 to 0.9, such as 0,0.1,0.3
    #[arg(long, value_parser = loss, value_delimiter = ',', default_value = "0,0.1")]
    loss: Vec<f64>,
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
}

/// Measures every protocol and prints the results side by side.
pub fn compare(arguments: &CompareArguments, out: &mut impl Write) -> Result<(), Trouble> {
    if arguments.speed {
        return speed::print(&arguments.nodes, arguments.runs, arguments.seeded.seed, out);
    }
    perform(arguments, out)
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

    fn runs(&self) -> Result<Vec<Job>, Trouble> {
        let kinds =
            self.nodes.len() * self.loss.len() * self.measures().len() * Protocol::ALL.len();
        let seeds = self.seeded.seeds(self.runs, kinds)?;
        let mut jobs = Vec::new();
        for &nodes in &self.nodes {
            for &loss in &self.loss {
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
        job.measure.of(job.protocol, &job.trial)
    }

    /// A table for each size and loss.
    fn report(&self, found: &[(Job, Values)], output: &mut Output) -> Result<(), Trouble> {
        let outcome = |(job, values): &(Job, Values)| Outcome {
            measure: job.measure,
            protocol: job.protocol,
            trial: job.trial,
            values: values.clone(),
        };
        let outcomes: Vec<Outcome> = found.iter().map(outcome).collect();
        write!(output.text, "{NOTES}")?;
        for &nodes in &self.nodes {
            for &loss in &self.loss {
                let (place, measures) = ((nodes, loss), self.measures());
                table::print(place, self.runs, &measures, &outcomes, output.text)?;
            }
        }
        let records: Vec<Value> = outcomes.iter().map(Outcome::record).collect();
        files::write(output.directory, "compare.jsonl", &files::lines(&records))?;
        let picture = chart::chart(&self.nodes, self.loss[0], &outcomes).draw();
        files::write(output.directory, "compare.svg", &picture)
    }

    /// Comparisons have no bounds.
    fn broken(&self, _: &[(Job, Values)]) -> Vec<String> {
        Vec::new()
    }
}

impl CompareArguments {
    /// Rejects `--speed`, because sweep results must not depend on the machine.
    ///
    /// # Errors
    /// `--speed` was given.
    pub fn refuse_speed(&self) -> Result<(), Trouble> {
        if self.speed {
            let text = "--speed measures one machine and cannot be swept; leave it out".to_owned();
            return Err(Trouble::Usage(text));
        }
        Ok(())
    }

    fn measures(&self) -> Vec<Measure> {
        let wanted = |each: &Measure| {
            self.measures.is_empty() || self.measures.iter().any(|word| word == each.word)
        };
        measures::ALL.into_iter().filter(wanted).collect()
    }
}
