//! The `services` command: the latency and traffic of health changes in a cluster with many services.
//!
//! A change is timed until every running member has it or a later change. Traffic includes probes,
//! headers, encryption and estimated TCP overhead. The columns `fetches` (transfers of a member's whole
//! metadata) and `syncs` (anti-entropy exchanges) are totals for the cluster.

use std::time::Duration;

use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::arguments::{Running, Seeded, positive_seconds, share};
use super::conditions::{Conditions, default_loss, default_nodes};
use super::measurement::{Measurement, Output};
use super::{CommandError, files, zones};
use crate::experiments::services::{INSTANCES_MAX, Outcome, Trial, measure};
use crate::report::fit::Sample;
use crate::report::number::fixed;
use crate::report::svg::short;

/// The latency of every change is held in memory until the report.
const CHANGES_MAX: usize = 1_000_000;

#[derive(Debug, Args, Serialize, Deserialize)]
#[command(mut_args(default_nodes("100")), mut_args(default_loss("0,0.1,0.3")))]
pub struct ServicesArguments {
    /// Service instances per member, at most 500
    #[arg(long, default_value_t = 50)]
    #[arg(value_parser = value_parser!(u16).range(1..=i64::from(INSTANCES_MAX)))]
    instances: u16,
    /// Health changes per second in the whole cluster
    #[arg(long, default_value_t = 10.0)]
    rate: f64,
    /// Duration of the changes
    #[arg(long, default_value_t = 10.0, value_parser = positive_seconds, value_name = "SECONDS")]
    duration: f64,
    /// Share of hosts that fail silently just before the changes, such as 0.05 or 5%
    #[arg(long, default_value_t = 0.0, value_name = "SHARE")]
    #[arg(value_parser = |text: &str| share("the share", text))]
    crashed: f64,
    /// Runs per size and loss rate, each with a new cluster
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..))]
    runs: u64,
    #[command(flatten)]
    #[serde(flatten)]
    seeded: Seeded,
    #[command(flatten)]
    #[serde(flatten)]
    conditions: Conditions,
}

impl Measurement for ServicesArguments {
    const NAME: &'static str = "services";
    type Run = Trial;
    type Finding = Outcome;

    fn running(&self) -> &Running {
        &self.seeded.running
    }

    fn conditions(&self) -> Option<&Conditions> {
        Some(&self.conditions)
    }

    fn changing_members(&self) -> usize {
        self.changes()
    }

    fn runs(&self) -> Result<Vec<Trial>, CommandError> {
        self.conditions
            .require_nodes(2, "a change needs a receiver")?;
        if !(1..=CHANGES_MAX).contains(&self.changes()) {
            return Err(CommandError::Usage(format!(
                "a run must have 1 to {CHANGES_MAX} changes; adjust --rate or --duration"
            )));
        }

        let seeds = self
            .seeded
            .seeds(self.runs, self.conditions.grid().count())?;
        let trials = self.conditions.grid().flat_map(|(nodes, loss)| {
            seeds.iter().map(move |&seed| Trial {
                nodes,
                loss,
                instances: self.instances.into(),
                changes: self.changes(),
                duration: Duration::from_secs_f64(self.duration),
                // Two members must survive: the one that changes, and a receiver.
                crashed: ((self.crashed * nodes as f64).round() as usize).min(nodes - 2),
                seed,
            })
        });
        Ok(trials.collect())
    }

    fn measure(&self, trial: &Trial) -> Outcome {
        measure(&self.conditions.environment, trial)
    }

    fn report(
        &self,
        results: &[(Trial, Outcome)],
        output: &mut Output,
    ) -> Result<(), CommandError> {
        writeln!(
            output.text,
            "network time for a health change to reach all members, in ms; traffic per member and second\n\
             {} instances per member, {} changes per second for {} s, {} % of hosts failed\n\
             members  loss  median     p99     max in 0.5 s  lost    bytes  busiest datagrams fetches  \
             syncs deaths",
            self.instances,
            self.rate,
            self.duration,
            short(self.crashed * 100.0)
        )?;

        let rows = rows(results);
        for row in &rows {
            writeln!(
                output.text,
                "{:>7} {:>4}% {:>7} {:>7} {:>7} {:>7.1}% {:>5} {:>8.0} {:>8.0} {:>9.1} {:>7} \
                 {:>6} {:>6}",
                row.nodes,
                short(row.loss * 100.0),
                fixed(row.p50_ms, 1),
                row.times.format_tail(0.99, 1),
                fixed(row.max_ms, 1),
                row.within_500_ms * 100.0,
                row.lost,
                row.bytes_mean,
                row.bytes_busiest,
                row.datagrams,
                row.fetches,
                row.syncs,
                row.false_deaths
            )?;
        }

        let runs = Vec::from_iter(results.iter().map(|(trial, run)| zones::Run {
            nodes: trial.nodes,
            loss: trial.loss,
            fanout: self.conditions.environment.spec.fanout,
            changes: trial.changes,
            results: &run.zones,
        }));
        zones::report(Self::NAME, &self.conditions, &runs, output)?;

        let records: Vec<Value> = rows.iter().map(|row| json!(row)).collect();
        files::export(output.directory, Self::NAME, &records)
    }

    fn violations(&self, results: &[(Trial, Outcome)]) -> Vec<String> {
        let describe = |row: &Row| {
            format!(
                "with {} members at {} % loss, {} changes did not reach all members and {} \
                 running members were declared dead",
                row.nodes,
                short(row.loss * 100.0),
                row.lost,
                row.false_deaths
            )
        };
        let has_failed = |row: &&Row| row.lost > 0 || row.false_deaths > 0;
        rows(results)
            .iter()
            .filter(has_failed)
            .map(describe)
            .collect()
    }
}

impl ServicesArguments {
    /// The number of health changes in one run.
    fn changes(&self) -> usize {
        (self.rate * self.duration).round() as usize
    }
}

/// The statistics of all runs at one size and loss rate. The field names are the exported columns.
#[derive(Serialize)]
struct Row {
    nodes: usize,
    loss: f64,
    instances: usize,
    crashed: usize,
    duration_s: f64,
    seed: u64,
    runs: usize,
    changes: usize,
    p50_ms: f64,
    p99_ms: f64,
    max_ms: f64,
    /// The share of all changes that reached every member in this time.
    within_500_ms: f64,
    /// The changes that did not reach all members.
    lost: usize,
    /// This and the next two fields are per member and second.
    bytes_mean: f64,
    bytes_busiest: f64,
    datagrams: f64,
    fetches: u64,
    syncs: u64,
    false_deaths: usize,
    #[serde(skip)]
    times: Sample,
}

fn rows(results: &[(Trial, Outcome)]) -> Vec<Row> {
    results
        .chunk_by(|(a, _), (b, _)| (a.nodes, a.loss) == (b.nodes, b.loss))
        .map(row)
        .collect()
}

fn row(runs: &[(Trial, Outcome)]) -> Row {
    let trial = runs[0].0;
    let outcomes = || runs.iter().map(|(_, outcome)| outcome);
    let mean = |field: fn(&Outcome) -> f64| outcomes().map(field).sum::<f64>() / runs.len() as f64;
    let times = Sample::new(
        outcomes()
            .flat_map(|outcome| outcome.milliseconds.clone())
            .collect(),
    );
    let changes = trial.changes * runs.len();
    let lost = outcomes().map(|outcome| outcome.lost).sum();
    let time = |share| times.quantile_of_trials(times.len() + lost, share);

    Row {
        nodes: trial.nodes,
        loss: trial.loss,
        instances: trial.instances,
        crashed: trial.crashed,
        duration_s: trial.duration.as_secs_f64(),
        seed: trial.seed,
        runs: runs.len(),
        changes,
        p50_ms: time(0.5),
        p99_ms: time(0.99),
        max_ms: time(1.0),
        within_500_ms: times.sorted().partition_point(|&ms| ms <= 500.0) as f64 / changes as f64,
        lost,
        bytes_mean: mean(|outcome| outcome.bytes),
        bytes_busiest: outcomes()
            .map(|outcome| outcome.bytes_busiest)
            .fold(0.0, f64::max),
        datagrams: mean(|outcome| outcome.datagrams),
        fetches: outcomes().map(|outcome| outcome.fetches).sum(),
        syncs: outcomes().map(|outcome| outcome.syncs).sum(),
        false_deaths: outcomes().map(|outcome| outcome.false_deaths).sum(),
        times,
    }
}
