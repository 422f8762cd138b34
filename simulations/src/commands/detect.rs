//! The `detect` command: the time to detect a crash, and the rate of false suspicions and deaths.
//!
//! A [`Cell`] holds the runs of one detector at one cluster size and loss rate. Each cell is
//! printed as one table, and checked against the bounds.

mod bounds;
pub(super) mod cell;
pub(super) mod chart;
mod table;

use std::time::Duration;

use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::cell::Cell;
use super::arguments::{Running, Seeded, detector, detectors, positive_seconds, seconds};
use super::conditions::{Conditions, default_loss, default_nodes};
use super::measurement::{Measurement, Output};
use super::stalls::StallArguments;
use super::{CommandError, files};
use crate::experiments::compare::implementation::Profile;
use crate::experiments::detect::{
    DetectionTrial, Failure, Method, Observation, Victim, Workload, detect_in,
};
use crate::net::link::LOSS_GOOD;

#[derive(Debug, Args, Serialize, Deserialize)]
#[command(mut_args(default_nodes("128")), mut_args(default_loss("0")))]
pub(crate) struct DetectArguments {
    /// Mean length of loss bursts in seconds; each link direction loses 90 % of packets during a
    /// burst and 1 % otherwise [default: independent loss]
    #[arg(long, value_parser = positive_seconds, value_name = "SECONDS")]
    burst: Option<f64>,
    /// Number of runs, each with a new cluster
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u64).range(1..))]
    runs: u64,
    /// Consecutive crashes per run, each followed by a restart. Use 1 for small clusters, because a
    /// restarted node needs a minute to estimate packet loss
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    crashes: u32,
    /// Members that crash each time, all within one second
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    together: u32,
    /// Kind of failure to inject
    #[arg(long, value_enum, default_value_t)]
    #[serde(default)]
    failure: Failure,
    /// Kind of member that fails
    #[arg(long, value_enum, default_value_t, requires = "stalls")]
    #[serde(default)]
    victim: Victim,
    /// Seconds to run before anything is counted [default: 0, or about 20 stalls with --stalls]
    #[arg(long, value_parser = seconds, value_name = "SECONDS")]
    warm_up: Option<f64>,
    /// Run for this many seconds without crashes and count false positives
    #[arg(long, value_parser = positive_seconds, value_name = "SECONDS")]
    #[arg(conflicts_with_all = ["crashes", "together", "failure", "victim"])]
    healthy: Option<f64>,
    /// Comma-separated detectors: rumord (or slots), round-robin (rumord with SWIM's probe order),
    /// lifeguard, swim, or foca (reports no suspicions)
    #[arg(long, value_parser = detector, value_delimiter = ',')]
    #[arg(default_value = "rumord")]
    detector: Vec<String>,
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

impl Measurement for DetectArguments {
    const NAME: &'static str = "detect";
    type Run = DetectionTrial;
    type Finding = Observation;

    fn running(&self) -> &Running {
        &self.seeded.running
    }

    fn conditions(&self) -> Option<&Conditions> {
        Some(&self.conditions)
    }

    fn changing_members(&self) -> usize {
        (self.crashes as usize).saturating_mul(self.together as usize)
    }

    fn runs(&self) -> Result<Vec<DetectionTrial>, CommandError> {
        self.check()?;
        let cell_count =
            self.conditions.nodes.len() * self.conditions.loss.len() * self.detector.len();
        let seeds = self.seeded.seeds(self.runs, cell_count)?;

        let mut runs = Vec::new();
        for &nodes in &self.conditions.nodes {
            for &loss in &self.conditions.loss {
                for protocol in detectors(&self.detector) {
                    runs.extend(seeds.iter().map(|&seed| DetectionTrial {
                        protocol,
                        profile: Profile::of(&self.conditions.environment),
                        nodes,
                        loss,
                        burst: self.burst.map(Duration::from_secs_f64),
                        course: self.workload(),
                        seed,
                    }));
                }
            }
        }
        Ok(runs)
    }

    fn cost(&self, trial: &DetectionTrial) -> u64 {
        trial.nodes as u64
    }

    fn measure(&self, trial: &DetectionTrial) -> Observation {
        detect_in(&self.conditions.environment, trial, self.method())
    }

    fn report(&self, results: &[Run], output: &mut Output) -> Result<(), CommandError> {
        let cells = Cell::all(results);
        let method = self.method();
        for cell in &cells {
            table::print(cell, method, output.text)?;
        }

        let with_method = |mut record: Value| {
            record["failure"] = json!(self.healthy.is_none().then_some(self.failure));
            record["warm_up_seconds"] = json!(method.warm_up.as_secs_f64());
            if let Some(stalls) = method.stalls {
                record["victim"] = json!(self.healthy.is_none().then_some(self.victim));
                record["stalls"] = json!({
                    "shortest_seconds": stalls.shortest.as_secs_f64(),
                    "longest_seconds": stalls.longest.as_secs_f64(),
                    "every_seconds": stalls.gap.as_secs_f64(),
                    "members": stalls.members,
                });
            }
            record
        };

        let records: Vec<Value> = results
            .iter()
            .map(cell::run_record)
            .map(with_method)
            .collect();
        files::export(output.directory, "detect", &records)?;
        let records: Vec<Value> = cells.iter().map(Cell::record).map(with_method).collect();
        files::export(output.directory, "detect-cells", &records)?;

        for (name, panels) in chart::charts(&cells, self.failure) {
            output.write_chart(name, panels, &self.conditions.environment)?;
        }
        Ok(())
    }

    fn violations(&self, results: &[Run]) -> Vec<String> {
        let cells = Cell::all(results);
        cells
            .iter()
            .flat_map(|cell| bounds::violations(cell, &self.conditions.environment))
            .collect()
    }
}

/// A run and its result.
pub type Run = (DetectionTrial, Observation);

impl DetectArguments {
    /// Rejects combinations of flags that cannot be simulated.
    fn check(&self) -> Result<(), CommandError> {
        let reason = "no member would survive to detect the crash";
        self.conditions
            .require_nodes(self.together as usize + 1, reason)?;

        self.stalls.check(&self.conditions)?;
        for &nodes in &self.conditions.nodes {
            let candidates = self.victim.candidates(nodes, self.stalls.get());
            if candidates < self.together as usize {
                return Err(CommandError::Usage(format!(
                    "{candidates} of {nodes} members match --victim, but {} must fail; change \
                     --stalling or --victim",
                    self.together
                )));
            }
        }

        let is_below_background = |&&loss: &&f64| loss > 0.0 && loss <= LOSS_GOOD;
        if self.burst.is_some()
            && let Some(loss) = self.conditions.loss.iter().find(is_below_background)
        {
            let text = format!(
                "loss {loss} is too low for bursts, which lose {LOSS_GOOD} in between; give \
                 a higher --loss, or no --burst"
            );
            return Err(CommandError::Usage(text));
        }
        Ok(())
    }

    fn method(&self) -> Method {
        let stalls = self.stalls.get();
        let default_warm_up = stalls.map_or(Duration::ZERO, |stalls| stalls.warm_up());
        Method {
            failure: self.failure,
            victim: self.victim,
            unchecked: false,
            warm_up: self
                .warm_up
                .map_or(default_warm_up, Duration::from_secs_f64),
            stalls,
        }
    }

    fn workload(&self) -> Workload {
        match self.healthy {
            Some(seconds) => Workload::Healthy(Duration::from_secs_f64(seconds)),
            None => Workload::Crashes {
                times: self.crashes as usize,
                together: self.together as usize,
            },
        }
    }
}
