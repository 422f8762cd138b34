//! The `report` command: convergence, detection and bandwidth on one HTML page.
//!
//! The page combines several experiments, whose runs are the [`Job`]s. Convergence is measured for
//! rumord ([`Spreader::Product`]) and for SWIM-style piggybacking ([`Spreader::Infection`]).

mod page;
mod summary;
mod thresholds;

use std::cmp::Reverse;
use std::path::Path;

use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::summary::{Job, Outcome, Summary};
use super::arguments::{Running, Seeded};
use super::conditions::{Conditions, default_loss, default_nodes};
use super::converge::summary::Metric;
use super::converge::workload::{CHANGES, ChangeWorkload};
use super::measurement::{Measurement, Output};
use super::stalls::StallArguments;
use super::{CommandError, converge, files};
use crate::experiments::compare::implementation::Profile;
use crate::experiments::compare::measure::Protocol;
use crate::experiments::converge::{Change, Spreader, converge_in};
use crate::experiments::detect::{CRASH_ONE_IN, DetectionTrial, Method, Workload, detect_in};
use crate::experiments::idle::idle;
use crate::experiments::stalls::Portion;
use crate::report::svg::short;

const HEADING: &str =
    "members  loss, %  median convergence, ms  mean detection, s  idle bytes per s";
/// The kinds of runs per seed that count towards the run limit: two protocols' convergence, and
/// detection.
const COUNTED_RUNS_PER_SEED: usize = 3;
const STALLS_HELP: &str = "Length of the recurring stalls under which thresholds are compared";

#[derive(Debug, Args, Serialize, Deserialize)]
#[command(mut_args(default_nodes("16..512")), mut_args(default_loss("0")))]
#[command(mut_arg("out", |out| out.help("An .html file, or a directory for the page and data")))]
#[command(mut_arg("stalls", |stalls| stalls.default_value("100ms..400ms").help(STALLS_HELP)))]
pub struct ReportArguments {
    /// Runs per size and loss rate [default: 20 for small clusters, down to 1 for large ones]
    #[arg(long, value_parser = value_parser!(u64).range(1..))]
    runs: Option<u64>,
    /// Comma-separated values of phi_suspect to compare
    #[arg(long, value_parser = thresholds::parse, value_delimiter = ',', value_name = "PHI")]
    #[arg(default_value = "1,1.5,2,4,8")]
    #[serde(default)]
    thresholds: Vec<f64>,
    /// False in shards of releases that did not measure health changes.
    #[arg(skip = true)]
    #[serde(default)]
    has_health: bool,
    #[command(flatten)]
    #[serde(flatten)]
    stalls: StallArguments,
    #[command(flatten)]
    #[serde(flatten)]
    seeded: Seeded,
    #[command(flatten)]
    #[serde(flatten)]
    conditions: Conditions,
}

impl Measurement for ReportArguments {
    const NAME: &'static str = "report";
    type Run = Job;
    type Finding = Outcome;

    fn running(&self) -> &Running {
        &self.seeded.running
    }

    fn conditions(&self) -> Option<&Conditions> {
        Some(&self.conditions)
    }

    fn changing_members(&self) -> usize {
        CHANGES.max(self.conditions.nodes.iter().max().unwrap_or(&0) / CRASH_ONE_IN)
    }

    fn runs(&self) -> Result<Vec<Job>, CommandError> {
        self.conditions
            .require_nodes(2, "a change needs two members to spread")?;
        self.stalls.check(&self.conditions)?;

        // Shards refer to jobs by their index in this order. The order of execution comes from `row`.
        let mut grid: Vec<_> = self.conditions.grid().collect();
        grid.sort_by_key(|&(nodes, _)| Reverse(nodes));
        let workload = ChangeWorkload {
            runs: self.runs,
            ..ChangeWorkload::default()
        };

        let fanout = self.conditions.environment.spec.fanout;
        let mut jobs = Vec::new();
        let mut health_jobs = Vec::new();
        for &(nodes, loss) in &grid {
            for seed in self
                .seeded
                .seeds(workload.runs(nodes), COUNTED_RUNS_PER_SEED * grid.len())?
            {
                for spreader in [Spreader::Product, Spreader::Infection] {
                    jobs.push(Job::Converge(
                        workload.trial(spreader, fanout, nodes, loss, seed),
                    ));
                }
                health_jobs.push(Job::Health(workload.trial(
                    Spreader::Product,
                    fanout,
                    nodes,
                    loss,
                    seed,
                )));
                jobs.push(Job::Detect(self.detection_trial(nodes, loss, seed)));
            }
            jobs.push(Job::Idle { nodes, loss });
        }

        if let Some(experiment) = self.threshold_experiment() {
            jobs.extend(
                self.thresholds
                    .iter()
                    .map(|&phi| Job::Threshold(experiment, phi)),
            );
        }
        // Health runs come last, so that the other runs have the same numbers with and without them.
        if self.has_health {
            jobs.extend(health_jobs);
        }
        Ok(jobs)
    }

    fn row(&self, job: &Job) -> Option<impl Ord> {
        let (nodes, loss) = job.size_and_loss();
        let loss_index = self.conditions.loss.iter().position(|&given| given == loss);
        // Thresholds come last, so that they do not delay the table.
        let is_threshold = matches!(job, Job::Threshold(..));
        Some((is_threshold, nodes, loss_index))
    }

    fn cost(&self, job: &Job) -> u64 {
        let (nodes, _) = job.size_and_loss();
        let runs = match job {
            // The job runs `failures` failures for each of two kinds of host, steady and stalling.
            // Each such run takes about three times as long as a run of another job.
            Job::Threshold(experiment, _) => 2 * 3 * experiment.failures,
            _ => 1,
        };
        runs * nodes as u64
    }

    fn measure(&self, job: &Job) -> Outcome {
        let environment = &self.conditions.environment;
        match job {
            Job::Converge(trial) => Outcome::Converge(converge_in(
                environment,
                trial,
                Change::default_in(environment),
            )),
            Job::Health(trial) => {
                Outcome::Converge(converge_in(environment, trial, Change::Health))
            }
            Job::Detect(trial) => {
                Outcome::Detect(detect_in(environment, trial, Method::default()).finding)
            }
            Job::Threshold(experiment, phi) => {
                Outcome::Threshold(experiment.measure(environment, *phi))
            }
            &Job::Idle { nodes, loss } => {
                Outcome::Idle(idle(environment, nodes, loss, self.seeded.seed))
            }
        }
    }

    fn show(&self, results: &[(Job, Outcome)], output: &mut Output) -> Result<(), CommandError> {
        let (nodes, loss) = match &results[results.len() - 1].0 {
            Job::Threshold(..) => return Ok(()),
            job => job.size_and_loss(),
        };

        // The runs of the newest row are the last ones in `results`.
        let first = results.partition_point(|(job, _)| job.size_and_loss() != (nodes, loss));
        if first == 0 {
            writeln!(output.text, "{HEADING}")?;
        }
        let Summary {
            convergence, cells, ..
        } = Summary::new(&self.conditions, &results[first..]);
        if let (Some(rumord), Some(cell)) = (convergence.first(), cells.first()) {
            writeln!(
                output.text,
                "{nodes:>7} {:>8} {:>23.2} {:>18.2} {:>17.0}",
                short(loss * 100.0),
                rumord.rows[0].quantile(Metric::Time, 0.5),
                cell.known_mean_seconds,
                cell.idle.bytes
            )?;
        }
        Ok(())
    }

    fn report(&self, results: &[(Job, Outcome)], output: &mut Output) -> Result<(), CommandError> {
        let summary = Summary::new(&self.conditions, results);
        // If --out names the page itself, taking it leaves no directory, so no data is exported.
        let path = match output.directory.take_if(|path| files::is_page(path)) {
            Some(path) => path.to_owned(),
            None => output
                .directory
                .unwrap_or(Path::new(""))
                .join("report.html"),
        };
        let html = page::render(
            &self.conditions,
            &summary,
            self.seeded.seed,
            &self.command(),
        );
        files::write(
            path.parent(),
            &path.file_name().unwrap_or_default().to_string_lossy(),
            &html,
        )?;

        converge::export("converge", &summary.convergence, output)?;
        converge::export("converge-health", &summary.health, output)?;
        files::export(output.directory, "report", &summary.records())?;
        let points = Vec::from_iter(summary.thresholds.iter().map(|(_, point)| json!(point)));
        files::export(output.directory, "report-thresholds", &points)?;

        writeln!(output.text)?;
        for (topic, text) in page::headlines(&summary) {
            writeln!(output.text, "{topic:<12} {text}")?;
        }
        Ok(writeln!(output.text, "wrote {}", path.display())?)
    }

    fn conclusion(&self, results: &[(Job, Outcome)]) -> Vec<String> {
        let summary = Summary::new(&self.conditions, results);
        let rumord_conclusion = |groups: Vec<_>| converge::conclusion::conclusions(&groups).pop();
        [summary.health, summary.convergence]
            .into_iter()
            .filter_map(rumord_conclusion)
            .collect()
    }

    /// The report has no bounds. Its tables show lost changes, missed crashes and false deaths.
    fn violations(&self, _: &[(Job, Outcome)]) -> Vec<String> {
        Vec::new()
    }
}

impl ReportArguments {
    /// A run in which one host in [`CRASH_ONE_IN`] fails, and at least one.
    fn detection_trial(&self, nodes: usize, loss: f64, seed: u64) -> DetectionTrial {
        let workload = Workload::Crashes {
            times: 1,
            together: nodes.div_ceil(CRASH_ONE_IN),
        };
        DetectionTrial {
            protocol: Protocol::Rumord,
            profile: Profile::of(&self.conditions.environment),
            nodes,
            loss,
            burst: None,
            course: workload,
            seed,
        }
    }

    /// The comparison of thresholds, which shards of earlier releases lack.
    fn threshold_experiment(&self) -> Option<thresholds::Experiment> {
        let stalls = self.stalls.get()?;
        let smallest = *self.conditions.nodes.iter().min()?;
        let nodes = match stalls.members {
            // With a fixed number of stalling members, capping the size would change their share.
            Portion::Count(_) => smallest,
            Portion::Percent(_) => smallest.min(thresholds::NODES_MAX),
        };

        Some(thresholds::Experiment {
            nodes,
            loss: *self.conditions.loss.first()?,
            stalls,
            failures: self.runs.unwrap_or(u64::MAX).min(thresholds::FAILURES_MAX),
            seed: self.seeded.seed,
        })
    }

    /// The shell command that reproduces the report.
    fn command(&self) -> String {
        let mut flags = self.conditions.to_flags();
        flags.extend(self.runs.map(|runs| ("--runs", runs.to_string())));
        flags.extend(self.stalls.to_flags());
        if !self.thresholds.is_empty() {
            let thresholds = Vec::from_iter(self.thresholds.iter().map(f64::to_string));
            flags.push(("--thresholds", thresholds.join(",")));
        }
        flags.push(("--seed", self.seeded.seed.to_string()));

        let mut command = "rumord-sim report".to_owned();
        for (flag, value) in flags {
            let needs_no_quotes = value
                .chars()
                .all(|symbol| symbol.is_ascii_alphanumeric() || "%,-./:=_".contains(symbol));
            command += &match needs_no_quotes {
                _ if value.is_empty() => format!(" {flag}"),
                true => format!(" {flag} {value}"),
                false => format!(" {flag} '{}'", value.replace('\'', r"'\''")),
            };
        }
        command
    }
}
