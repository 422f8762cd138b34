//! The chart of crash detection time by cluster size.

use super::outcome::{Outcome, median_of_unbounded, values_of};
use crate::experiments::compare::measure::{Measure, Protocol};
use crate::report::svg::{Chart, Series, short};
use crate::report::text::join_with_and;

/// The index of the plotted figure of the `crash` measure: the time until all members mark the host dead.
const DEAD_ON_ALL: usize = 1;

/// The medians of all protocols, and the formula.
pub fn chart(sizes: &[usize], loss: f64, outcomes: &[Outcome]) -> Chart {
    let title = format!(
        "Time until all members detect a crash, loss {} %",
        short(loss * 100.0)
    );
    let mut chart = Chart::by_size(&title, "seconds (median)", sizes, Vec::new());
    let mut measures = outcomes.iter().map(|outcome| &outcome.measure);
    let Some(measure) = measures.find(|measure| measure.word == "crash") else {
        chart
            .notes
            .push("This was not measured; add crash to --measures.".to_owned());
        return chart;
    };

    for (colour, protocol) in Protocol::ALL.into_iter().enumerate() {
        let name = protocol.as_str();
        let mut points = Vec::new();
        let mut undetected = Vec::new();
        for &nodes in sizes {
            let values = values_of(outcomes, protocol, nodes, loss, measure, DEAD_ON_ALL);
            match median_of_unbounded(&values) {
                Some(median) => points.push((x_position(nodes), median)),
                None => undetected.push(nodes.to_string()),
            }
        }

        chart
            .series
            .extend(Series::curve(name.to_owned(), colour, points));
        if !undetected.is_empty() {
            chart.notes.push(format!(
                "{name} has no point at {} members, where most runs ended before all had detected it.",
                join_with_and(undetected)
            ));
        }
    }

    let points = formula(sizes, loss, measure);
    chart.series.extend(Series::curve(
        "SWIM formula".to_owned(),
        Protocol::ALL.len(),
        points,
    ));
    chart
}

/// The x axis is the base 2 logarithm of the cluster size.
fn x_position(nodes: usize) -> f64 {
    libm::log2(nodes as f64)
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
