//! The report's runs and their statistics.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::thresholds::{Experiment, Point};
use crate::commands::conditions::Conditions;
use crate::commands::converge::summary::{Group, groups};
use crate::experiments::converge::{Dissemination, Trial};
use crate::experiments::detect::{Crash, Finding, Watchfulness};
use crate::experiments::idle::Load;
use crate::report::fit::Sample;

/// One run of one experiment.
#[derive(Clone)]
pub enum Job {
    Converge(Trial),
    Detect(Watchfulness),
    Idle { nodes: usize, loss: f64 },
    Threshold(Experiment, f64),
}

impl Job {
    /// The size and the loss rate.
    pub fn place(&self) -> (usize, f64) {
        match self {
            Job::Converge(trial) => (trial.nodes, trial.loss),
            Job::Detect(trial) => (trial.nodes, trial.loss),
            Job::Idle { nodes, loss } => (*nodes, *loss),
            Job::Threshold(experiment, _) => (experiment.nodes, experiment.loss),
        }
    }
}

/// The result of a [`Job`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Converge(Dissemination),
    Detect(Finding),
    Idle(Load),
    Threshold(Point),
}

pub struct Summary {
    pub convergence: Vec<Group>,
    /// Ordered by size.
    pub cells: Vec<Cell>,
    pub thresholds: Vec<(Experiment, Point)>,
}

/// Detection and idle traffic at one size and loss rate. Times are NaN without data.
#[derive(Serialize)]
pub struct Cell {
    pub nodes: usize,
    pub loss: f64,
    pub crashes: usize,
    pub missed: usize,
    pub false_deaths: usize,
    pub suspected_mean_seconds: f64,
    pub known_mean_seconds: f64,
    pub known_max_seconds: f64,
    pub idle: Load,
}

impl Summary {
    pub fn new(conditions: &Conditions, found: &[(Job, Outcome)]) -> Self {
        let (mut changes, mut detections, mut cells) = (Vec::new(), Vec::new(), Vec::new());
        let mut thresholds = Vec::new();
        for run in found {
            match run {
                (Job::Converge(trial), Outcome::Converge(result)) => {
                    changes.push((*trial, result.clone()))
                }
                (_, Outcome::Detect(finding)) => detections.push(finding),
                // The idle run follows the detections of its size and loss rate.
                (Job::Idle { nodes, loss }, Outcome::Idle(idle)) => {
                    cells.push(Cell::new(*nodes, *loss, &detections, *idle));
                    detections.clear();
                }
                (Job::Threshold(experiment, _), Outcome::Threshold(point)) => {
                    thresholds.push((*experiment, *point));
                }
                _ => {}
            }
        }
        Summary {
            convergence: groups(conditions, &changes),
            cells,
            thresholds,
        }
    }

    pub fn records(&self) -> Vec<Value> {
        self.cells.iter().map(|cell| json!(cell)).collect()
    }
}

impl Cell {
    fn new(nodes: usize, loss: f64, detections: &[&Finding], idle: Load) -> Self {
        let crashes = || detections.iter().flat_map(|finding| &finding.crashes);
        let seconds = |time: fn(&Crash) -> Option<f64>, statistic: fn(&Sample) -> f64| {
            let sample = Sample::new(crashes().filter_map(time).collect());
            if sample.is_empty() {
                f64::NAN
            } else {
                statistic(&sample)
            }
        };
        Cell {
            nodes,
            loss,
            crashes: crashes().count(),
            missed: crashes().filter(|crash| crash.known.is_none()).count(),
            false_deaths: detections.iter().map(|it| it.deaths.lengths.len()).sum(),
            suspected_mean_seconds: seconds(|crash| crash.suspected, Sample::mean),
            known_mean_seconds: seconds(|crash| crash.known, Sample::mean),
            known_max_seconds: seconds(|crash| crash.known, |sample| sample.quantile(1.0)),
            idle,
        }
    }
}
