//! The chart of crash detection time by cluster size.

use super::outcome::{Outcome, median_of_unbounded, values_of};
use crate::experiments::compare::measure::{Measure, Protocol};
use crate::experiments::compare::measures;
use crate::report::svg::{Chart, Series, Shape, short};

/// The index of the plotted figure of the `crash` measure: the time until all members mark the host dead.
const DEAD_ON_ALL: usize = 1;

/// The medians of all protocols, and the formula.
pub fn chart(sizes: &[usize], loss: f64, outcomes: &[Outcome]) -> Chart {
    let mut series = Vec::new();
    for measure in measures::ALL
        .iter()
        .filter(|measure| measure.word == "crash")
    {
        for protocol in Protocol::ALL {
            let points = medians(sizes, loss, protocol, measure, outcomes);
            series.push(line(protocol.as_str(), series.len(), points));
        }
        let points = formula(sizes, loss, measure);
        series.push(line("SWIM formula", series.len(), points));
    }

    Chart {
        title: format!(
            "Time until all members detect a crash, loss {} %",
            short(loss * 100.0)
        ),
        across: "members".to_owned(),
        up: "seconds".to_owned(),
        marks: sizes
            .iter()
            .map(|&nodes| (x_position(nodes), nodes.to_string()))
            .collect(),
        series,
    }
}

fn line(name: &str, colour: usize, points: Vec<(f64, f64)>) -> Series {
    Series::new(name, colour, Shape::Line(points))
}

/// The x axis is the base 2 logarithm of the cluster size.
fn x_position(nodes: usize) -> f64 {
    libm::log2(nodes as f64)
}

fn medians(
    sizes: &[usize],
    loss: f64,
    protocol: Protocol,
    measure: &Measure,
    outcomes: &[Outcome],
) -> Vec<(f64, f64)> {
    let median = |&nodes: &usize| {
        let values = values_of(outcomes, protocol, nodes, loss, measure, DEAD_ON_ALL);
        Some((x_position(nodes), median_of_unbounded(&values)?))
    };
    sizes.iter().filter_map(median).collect()
}

/// The times that the SWIM paper's formula predicts.
fn formula(sizes: &[usize], loss: f64, measure: &Measure) -> Vec<(f64, f64)> {
    let computed = |&nodes: &usize| {
        let values = (measure.formula)(nodes, loss);
        Some((
            x_position(nodes),
            values.get(DEAD_ON_ALL).copied().flatten()?,
        ))
    };
    sizes.iter().filter_map(computed).collect()
}
