//! The `events` command: the time and traffic until all members have acknowledged an event.
//!
//! A [`Cell`] holds the statistics of all runs at one cluster size and loss rate.

use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::arguments::{Running, Seeded};
use super::conditions::{Conditions, default_loss, default_nodes};
use super::measurement::{Measurement, Output};
use super::{CommandError, files};
use crate::experiments::events::{KNOWN_LATEST as ACK_DEADLINE, Spread, Trial, spread_in};
use crate::report::fit::Sample;
use crate::report::number::fixed;
use crate::report::svg::short;

/// A bound on the median latency, for loss rates up to `loss_max`.
struct LatencyBound {
    loss_max: f64,
    median_ms: f64,
}

const LATENCY_BOUNDS: [LatencyBound; 2] = [
    LatencyBound {
        loss_max: 0.0,
        median_ms: 100.0,
    },
    LatencyBound {
        loss_max: 0.1,
        median_ms: 500.0,
    },
];
/// Bound on the mean bytes per member and event.
const BYTES_MEAN_MAX: f64 = 10_000.0;
/// The largest cluster to which the bounds apply.
const BOUNDED_NODES_MAX: usize = 1000;

#[derive(Debug, Args, Serialize, Deserialize)]
#[command(mut_args(default_nodes("1000")), mut_args(default_loss("0,0.1,0.3")))]
pub struct EventsArguments {
    /// Runs per size and loss rate, each with a new cluster
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..))]
    runs: u64,
    #[command(flatten)]
    #[serde(flatten)]
    seeded: Seeded,
    #[command(flatten)]
    #[serde(flatten)]
    conditions: Conditions,
}

impl Measurement for EventsArguments {
    const NAME: &'static str = "events";
    type Run = Trial;
    type Finding = Spread;

    fn running(&self) -> &Running {
        &self.seeded.running
    }

    fn conditions(&self) -> Option<&Conditions> {
        Some(&self.conditions)
    }

    fn runs(&self) -> Result<Vec<Trial>, CommandError> {
        self.conditions
            .require_nodes(2, "an event needs a receiver")?;
        let seeds = self
            .seeded
            .seeds(self.runs, self.conditions.grid().count())?;
        let trials = self.conditions.grid().flat_map(|(nodes, loss)| {
            let trial = move |&seed: &u64| Trial { nodes, loss, seed };
            seeds.iter().map(trial)
        });
        Ok(trials.collect())
    }

    fn measure(&self, trial: &Trial) -> Spread {
        spread_in(&self.conditions.environment, trial)
    }

    fn report(&self, results: &[(Trial, Spread)], output: &mut Output) -> Result<(), CommandError> {
        let cells = self.cells(results);
        for cells in cells.chunk_by(|one, other| one.nodes == other.nodes) {
            writeln!(
                output.text,
                "time until all {} members acknowledge one event; traffic includes headers and encryption\n\
             {:>6} {:>5} {:>10} {:>9} {:>7} {:>12} {:>16} {:>14} {:>6}",
                cells[0].nodes,
                "loss",
                "runs",
                "median, ms",
                "max, ms",
                "retries",
                "ack messages",
                "bytes per member",
                "busiest member",
                "failed"
            )?;
            for cell in cells {
                let [median, max] = [0.5, 1.0].map(|share| fixed(cell.time(share), 1));
                writeln!(
                    output.text,
                    "{:>5}% {:>5} {median:>10} {max:>9} {:>7.1} {:>12.1} {:>16.0} {:>14} {:>6}",
                    short(cell.loss * 100.0),
                    cell.runs,
                    cell.retries,
                    cell.acks,
                    cell.bytes_mean,
                    cell.bytes_busiest,
                    cell.failed
                )?;
            }
        }

        let records: Vec<Value> = cells.iter().map(|cell| self.record(cell)).collect();
        files::export(output.directory, "events", &records)
    }

    fn violations(&self, results: &[(Trial, Spread)]) -> Vec<String> {
        let cells = self.cells(results);
        cells
            .iter()
            .flat_map(|cell| self.violations_in(cell))
            .collect()
    }
}

/// All runs of one size and loss.
struct Cell {
    nodes: usize,
    loss: f64,
    runs: usize,
    /// The milliseconds until all members had acknowledged, in the runs that did not fail.
    times: Sample,
    /// The runs in which some member did not acknowledge in time.
    failed: usize,
    /// The mean number of retries sent to members that had not acknowledged.
    retries: f64,
    /// The mean number of ack messages that the sender received.
    acks: f64,
    /// The mean bytes per member.
    bytes_mean: f64,
    /// The most bytes of any member in any run.
    bytes_busiest: u64,
}

impl Cell {
    /// A quantile of all runs, or NaN if it falls among the failed ones.
    fn time(&self, share: f64) -> f64 {
        self.times.quantile_of_trials(self.runs, share)
    }
}

impl EventsArguments {
    fn cells(&self, results: &[(Trial, Spread)]) -> Vec<Cell> {
        let cell_at = |(nodes, loss)| {
            let matching = results
                .iter()
                .filter(|(trial, _)| (trial.nodes, trial.loss) == (nodes, loss));
            let runs: Vec<&Spread> = matching.map(|(_, spread)| spread).collect();
            (!runs.is_empty()).then(|| cell(nodes, loss, &runs))
        };
        self.conditions.grid().filter_map(cell_at).collect()
    }

    fn violations_in(&self, cell: &Cell) -> Vec<String> {
        let percent = short(cell.loss * 100.0);
        let mut violations = Vec::new();
        if cell.failed > 0 {
            violations.push(format!(
                "at {percent} % loss {} events were not acknowledged by all in {} s",
                cell.failed,
                ACK_DEADLINE.as_secs()
            ));
        }

        // The bounds on latency and traffic are stated only for the default network and settings.
        if cell.nodes > BOUNDED_NODES_MAX || !self.conditions.environment.is_default() {
            return violations;
        }
        let Some(bound) = LATENCY_BOUNDS
            .iter()
            .find(|bound| cell.loss <= bound.loss_max)
        else {
            return violations;
        };

        let median = cell.times.quantile(0.5);
        if median > bound.median_ms {
            violations.push(format!(
                "at {percent} % loss the median is {median:.1} ms, above {} ms",
                bound.median_ms
            ));
        }
        if cell.bytes_mean > BYTES_MEAN_MAX {
            violations.push(format!(
                "at {percent} % loss an event costs {:.0} bytes per member, above \
                 {BYTES_MEAN_MAX}",
                cell.bytes_mean
            ));
        }
        violations
    }

    fn record(&self, cell: &Cell) -> Value {
        json!({
            "nodes": cell.nodes,
            "loss": cell.loss,
            "seed": self.seeded.seed,
            "runs": cell.runs,
            "failed": cell.failed,
            "p50_ms": cell.time(0.5),
            "max_ms": cell.time(1.0),
            "asked": cell.retries,
            "acks": cell.acks,
            "bytes_mean": cell.bytes_mean,
            "bytes_busiest": cell.bytes_busiest,
        })
    }
}

fn cell(nodes: usize, loss: f64, runs: &[&Spread]) -> Cell {
    let count = runs.len() as f64;
    let mean =
        |field: &dyn Fn(&Spread) -> f64| runs.iter().map(|run| field(run)).sum::<f64>() / count;
    let times: Vec<f64> = runs.iter().filter_map(|run| run.milliseconds).collect();
    Cell {
        nodes,
        loss,
        runs: runs.len(),
        failed: runs.len() - times.len(),
        times: Sample::new(times),
        retries: mean(&|run| run.asked as f64),
        acks: mean(&|run| run.acks as f64),
        bytes_mean: mean(&|run| run.bytes_mean),
        bytes_busiest: runs.iter().map(|run| run.bytes_busiest).max().unwrap_or(0),
    }
}
