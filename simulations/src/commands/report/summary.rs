//! The kinds of runs that `report` executes, and the statistics that its page and table show.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::thresholds::{Experiment, Point};
use crate::commands::conditions::Conditions;
use crate::commands::converge::summary::{Group, groups};
use crate::experiments::converge::{Change, Dissemination, Trial};
use crate::experiments::detect::{DetectionTrial, Finding};
use crate::experiments::idle::Load;
use crate::report::fit::Sample;

/// One run of one experiment.
#[derive(Clone)]
pub enum Job {
    /// The dissemination of the default kind of change.
    Converge(Trial),
    /// The dissemination of a change in a service's health.
    Health(Trial),
    Detect(DetectionTrial),
    /// The traffic of a cluster in which nothing changes.
    Idle {
        nodes: usize,
        loss: f64,
    },
    /// Detection under stalls, with this value of `phi_suspect`.
    Threshold(Experiment, f64),
}

impl Job {
    pub fn size_and_loss(&self) -> (usize, f64) {
        match self {
            Job::Converge(trial) | Job::Health(trial) => (trial.nodes, trial.loss),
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

/// The statistics of all runs.
pub struct Summary {
    pub convergence: Vec<Group>,
    pub health: Vec<Group>,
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
    /// The failures that some member never detected.
    pub missed: usize,
    pub false_deaths: usize,
    pub suspected_mean_seconds: f64,
    /// The mean of `dead_on_all`.
    pub known_mean_seconds: f64,
    /// The maximum of `dead_on_all`.
    pub known_max_seconds: f64,
    pub idle: Load,
    /// The seconds until the first suspicion of each failed host.
    #[serde(skip)]
    pub suspected: Sample,
    /// The seconds until all members listed each as dead.
    #[serde(skip)]
    pub dead_on_all: Sample,
}

impl Summary {
    pub fn new(conditions: &Conditions, results: &[(Job, Outcome)]) -> Self {
        let mut changes = Vec::new();
        let mut health_changes = Vec::new();
        let mut detections = Vec::new();
        let mut cells = Vec::new();
        let mut thresholds = Vec::new();
        for run in results {
            match run {
                (Job::Converge(trial), Outcome::Converge(result)) => {
                    changes.push((*trial, result.clone()))
                }
                (Job::Health(trial), Outcome::Converge(result)) => {
                    health_changes.push((*trial, result.clone()))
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
                // `measure` gives no job an outcome of another kind.
                _ => {}
            }
        }

        Summary {
            convergence: groups(
                conditions,
                Change::default_in(&conditions.environment),
                &changes,
            ),
            health: groups(conditions, Change::Health, &health_changes),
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
        let suspected = Sample::new(crashes().filter_map(|crash| crash.suspected).collect());
        let dead_on_all = Sample::new(crashes().filter_map(|crash| crash.known).collect());
        Cell {
            nodes,
            loss,
            crashes: crashes().count(),
            missed: crashes().filter(|crash| crash.known.is_none()).count(),
            false_deaths: detections
                .iter()
                .map(|finding| finding.deaths.lengths.len())
                .sum(),
            suspected_mean_seconds: suspected.mean_or_nan(),
            known_mean_seconds: dead_on_all.mean_or_nan(),
            known_max_seconds: dead_on_all.quantile_or_nan(1.0),
            idle,
            suspected,
            dead_on_all,
        }
    }
}
