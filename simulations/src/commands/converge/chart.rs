//! The charts of `converge`: time, rounds and hops by cluster size, and the informed fraction per round.
//!
//! A [`Group`] holds the results of one protocol at one loss rate, and becomes one curve. In the
//! charts by cluster size, a point's x is the base 2 logarithm of the size, so that logarithmic
//! growth is a straight line.

use super::growth::Growth;
use super::summary::{Group, Metric};
use crate::experiments::converge::{Change, NARROW_MAX};
use crate::report::fit::{Line, Sample};
use crate::report::svg::{Chart, Series, Shape, short};

/// A confidence interval is cut off at this multiple of the highest median, so that a few
/// retransmissions do not flatten the chart.
const HEADROOM: f64 = 1.25;

/// The typical value of `metric` by cluster size.
pub fn by_size(groups: &[Group], metric: Metric) -> Chart {
    // Hops are small integers without outliers, so their median would rise in steps.
    let statistic: fn(&Sample) -> f64 = match metric {
        Metric::Hops => Sample::mean,
        Metric::Time | Metric::Rounds => |sample| sample.quantile(0.5),
    };
    let curves = Vec::from_iter(groups.iter().map(|group| group.points(metric, statistic)));
    let highest = curves.iter().flatten().map(|&(_, y)| y).fold(0.0, f64::max);

    let mut series = Vec::new();
    for (colour, (group, points)) in groups.iter().zip(curves).enumerate() {
        // A trend line is drawn only if the printed summary also calls the growth logarithmic.
        let growth = Growth::if_claimed_logarithmic(group, groups);
        let mut lines = Vec::from_iter(growth.and_then(|growth| trend_line(&growth, &points)));
        // The intervals are those of medians, so they do not apply to the mean hops.
        if metric != Metric::Hops {
            lines.extend(confidence_intervals(group, metric, HEADROOM * highest));
        }

        let name = legend_name(group, metric, &points);
        series.extend(lines.into_iter().map(|line| Series::unnamed(colour, line)));
        series.push(Series::new(name, colour, Shape::Points(points)));
    }
    series.extend(fanout_step(groups, highest));

    // All groups have the same sizes.
    let rows = groups.iter().take(1).flat_map(|group| &group.rows);
    let sizes = Vec::from_iter(rows.map(|row| row.nodes));
    let unit = groups.first().map_or("", |group| group.unit(metric));
    let (title, y_label) = title_and_y_label(metric, unit);
    Chart::by_size(title, &y_label, &sizes, series)
}

fn legend_name(group: &Group, metric: Metric, points: &[(f64, f64)]) -> String {
    match metric {
        _ if points.is_empty() => format!("{}: no figure", group.label()),
        Metric::Rounds => format!("{} ({})", group.label(), group.round_length()),
        Metric::Time | Metric::Hops => group.label(),
    }
}

fn title_and_y_label(metric: Metric, unit: &str) -> (&'static str, String) {
    match metric {
        Metric::Time => (
            "Network time for a change to reach all members",
            format!("{unit} (median, 95 % interval)"),
        ),
        Metric::Rounds => (
            "Rounds (of the stated length) to reach all members",
            format!("{unit} (median, 95 % interval)"),
        ),
        Metric::Hops => (
            "Hops in the longest forwarding chain",
            format!("{unit} (mean)"),
        ),
    }
}

/// The line through the `points` of the sizes that `growth` covers.
fn trend_line(growth: &Growth, points: &[(f64, f64)]) -> Option<Shape> {
    let first_x = libm::log2(growth.smallest.nodes as f64);
    let last_x = libm::log2(growth.largest.nodes as f64);

    let fitted_count = points.partition_point(|&(x, _)| x <= last_x);
    let line = Line::through(&points[..fitted_count])?;
    Some(Shape::Line(
        [first_x, last_x].map(|x| (x, line.at(x))).into(),
    ))
}

/// A vertical line for the confidence interval of each median, up to the height `limit`.
fn confidence_intervals(group: &Group, metric: Metric, limit: f64) -> impl Iterator<Item = Shape> {
    group.samples(metric).map(move |(x, sample)| {
        let (low, high) = sample.median_interval();
        Shape::Line(vec![(x, low), (x, high.min(limit))])
    })
}

/// A vertical line at [`NARROW_MAX`], the cluster size above which members push a change to more
/// peers. It is drawn only if sizes on both sides were measured.
fn fanout_step(groups: &[Group], height: f64) -> Option<Series> {
    // A health change is forwarded along a tree, whose fanout does not depend on the cluster size.
    let has_growing_fanout =
        |group: &&Group| group.has_adaptive_fanout && group.change != Change::Health;
    let rows = &groups.iter().find(has_growing_fanout)?.rows;
    let spans_step = rows.first()?.nodes <= NARROW_MAX && NARROW_MAX < rows.last()?.nodes;

    let x = libm::log2(NARROW_MAX as f64);
    spans_step.then(|| Series {
        name: format!("rumord's fanout grows above {NARROW_MAX}"),
        colour: groups.len(),
        shape: Shape::Line(vec![(x, 0.0), (x, height)]),
    })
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
        "rumord: median network time by kind of change",
        "ms",
        sizes,
        curves.collect(),
    )
}

/// The informed fraction per round in the largest cluster, beside its prediction.
pub fn informed_per_round(groups: &[Group]) -> Chart {
    let mut series = Vec::new();
    let mut nodes = 1;
    let mut rounds = 0;

    for (colour, group) in groups.iter().enumerate() {
        if let Some(row) = group.rows.last() {
            let points = |values: &[f64]| {
                let rounds = (0..row.informed.len()).map(|round| round as f64);
                rounds.zip(values.iter().copied()).collect()
            };
            let predicted = Shape::Line(points(&row.predicted));
            let measured = Shape::Points(points(&row.informed));
            series.push(Series::unnamed(colour, predicted));
            series.push(Series::new(group.label(), colour, measured));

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
