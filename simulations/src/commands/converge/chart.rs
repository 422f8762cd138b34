//! Charts of dissemination.

use super::summary::{Group, Metric};
use crate::report::fit::{Line, Sample};
use crate::report::svg::{Chart, Series, Shape, short};

/// Segments of a smooth curve.
const SEGMENTS: u32 = 60;

fn curve_positions(low: f64, high: f64) -> impl Iterator<Item = f64> {
    (0..=SEGMENTS).map(move |step| low + (high - low) * f64::from(step) / f64::from(SEGMENTS))
}

/// The means by cluster size, with the fit against log2 N and its 95 % confidence band.
pub fn by_size(groups: &[Group], metric: Metric) -> Chart {
    let mut series = Vec::new();
    let mut add = |name, colour, shape| {
        series.push(Series {
            name,
            colour,
            shape,
        })
    };

    for (colour, group) in groups.iter().enumerate() {
        let means = group.points(metric, Sample::mean);
        if let Some(line) = Line::through(&means) {
            let low = means[0].0;
            let high = means[means.len() - 1].0;
            let band = curve_positions(low, high)
                .map(|x| (x, line.at(x) - line.margin(x), line.at(x) + line.margin(x)));
            add(String::new(), colour, Shape::Band(band.collect()));
            add(
                String::new(),
                colour,
                Shape::Line(vec![(low, line.at(low)), (high, line.at(high))]),
            );
        }
        add(
            format!("{}: mean", group.label()),
            colour,
            Shape::Points(means),
        );

        if metric == Metric::Time {
            let maxima = group.points(metric, |sample| sample.quantile(1.0));
            add(
                format!("{}: max", group.label()),
                groups.len() + colour + 1,
                Shape::Points(maxima),
            );
        }
    }

    let title = match metric {
        Metric::Time => "Time for a change to reach all members",
        Metric::Hops => "Hops in the longest forwarding chain",
        Metric::Rounds => "Rounds for a change to reach all members",
    };
    let sizes: Vec<usize> = groups
        .iter()
        .take(1)
        .flat_map(|group| &group.rows)
        .map(|row| row.nodes)
        .collect();
    Chart::by_size(
        title,
        groups.first().map_or("", |group| group.unit(metric)),
        &sizes,
        series,
    )
}

/// The median time by cluster size, with one curve per kind of change and loss rate.
pub fn medians<'a>(groups: impl Iterator<Item = &'a Group>, sizes: &[usize]) -> Chart {
    let curves = groups.enumerate().flat_map(|(colour, group)| {
        let name = format!(
            "{}, loss {} %",
            group.change.name(),
            short(group.loss * 100.0)
        );
        Series::curve(
            name,
            colour,
            group.points(Metric::Time, |sample| sample.quantile(0.5)),
        )
    });
    Chart::by_size(
        "rumord: median time by kind of change",
        "ms",
        sizes,
        curves.collect(),
    )
}

/// The informed fraction per round in the largest cluster, beside its prediction.
pub fn informed(groups: &[Group]) -> Chart {
    let mut series = Vec::new();
    let mut nodes = 1;
    let mut rounds = 0;

    for (colour, group) in groups.iter().enumerate() {
        if let Some(row) = group.rows.last() {
            let points = |values: &[f64]| {
                let rounds = (0..row.informed.len()).map(|round| round as f64);
                rounds.zip(values.iter().copied()).collect()
            };
            let shapes = [
                (String::new(), Shape::Line(points(&row.predicted))),
                (group.label(), Shape::Points(points(&row.informed))),
            ];
            series.extend(shapes.map(|(name, shape)| Series {
                name,
                colour,
                shape,
            }));

            nodes = row.nodes;
            rounds = rounds.max(row.informed.len());
        }
    }

    Chart {
        title: format!("Informed fraction per round, {nodes} members"),
        across: "round (dots are measured, any lines predicted)".to_owned(),
        up: "fraction of members".to_owned(),
        marks: (0..rounds).map(|k| (k as f64, k.to_string())).collect(),
        series,
    }
}
