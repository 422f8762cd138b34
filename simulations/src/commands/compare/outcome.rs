//! The result of one run of `compare`: the values that one measure (an experiment, such as a crash)
//! yielded for one protocol. A measure has one value for each of its figures.

use serde_json::{Map, Value, json};

use super::labels::is_about_suspicions;
use crate::experiments::compare::measure::{Figure, Measure, Protocol, Trial, Values};
use crate::report::fit::Sample;

/// One measure, taken once.
pub struct Outcome {
    pub measure: Measure,
    pub protocol: Protocol,
    pub trial: Trial,
    pub values: Values,
}

impl Outcome {
    /// One line of compare.jsonl.
    pub fn record(&self) -> Value {
        let figures = self.measure.figures.iter().zip(&self.values);
        let figures: Map<String, Value> = figures
            .map(|(figure, value)| {
                let value = match is_observable(self.protocol, figure) {
                    true => *value,
                    false => None,
                };
                (figure.what.to_owned(), json!(value))
            })
            .collect();
        json!({
            "nodes": self.trial.nodes,
            "loss": self.trial.loss,
            "seed": self.trial.seed,
            "protocol": self.protocol.as_str(),
            "measure": self.measure.word,
            "figures": figures,
        })
    }
}

/// Whether `protocol` reveals enough to measure `figure`. foca does not report suspicions.
pub fn is_observable(protocol: Protocol, figure: &Figure) -> bool {
    protocol.reports_suspicions() || !is_about_suspicions(figure.what)
}

/// The median of `values`, where `None` stands for infinity, in the result too.
pub fn median_of_unbounded(values: &[Option<f64>]) -> Option<f64> {
    let finite = Sample::new(values.iter().copied().flatten().collect());
    Some(finite.quantile_of_trials(values.len(), 0.5)).filter(|median| !median.is_nan())
}

/// The values of a measure's figure in all runs of `protocol` at this size and loss rate.
/// `figure` is an index into the measure's figures.
pub fn values_of(
    outcomes: &[Outcome],
    protocol: Protocol,
    nodes: usize,
    loss: f64,
    measure: &Measure,
    figure: usize,
) -> Vec<Option<f64>> {
    let wanted = |outcome: &&Outcome| {
        outcome.protocol == protocol
            && outcome.trial.nodes == nodes
            && outcome.trial.loss == loss
            && outcome.measure.word == measure.word
    };
    let value = |outcome: &Outcome| outcome.values.get(figure).copied().flatten();
    outcomes.iter().filter(wanted).map(value).collect()
}
