//! Charts of detection time and false positives.
//!
//! A [`Cell`] holds the runs of one detector at one cluster size and loss rate.

use std::collections::BTreeMap;

use super::cell::Cell;
use crate::report::fit::Sample;
use crate::report::svg::{Chart, Series, Shape, short};

/// Approximate number of histogram bars.
const BARS: f64 = 40.0;
/// Approximate number of axis ticks.
const TICKS: usize = 8;
/// Maximum series per histogram, for legibility.
const HISTOGRAMS_MAX: usize = 5;
/// The narrowest bar, in seconds. It applies if all times are nearly equal.
const BAR_WIDTH_MIN: f64 = 0.001;

/// The charts that the data supports, with their file names.
pub fn charts(cells: &[Cell]) -> Vec<(&'static str, Chart)> {
    let mut charts = Vec::new();
    let mut sizes: Vec<usize> = cells.iter().map(|cell| cell.trial.nodes).collect();
    sizes.dedup();
    if cells.iter().any(|cell| cell.crashes() > 0) {
        let chart = match sizes[..] {
            [nodes] => histograms(nodes, cells),
            _ => by_size(&sizes, cells),
        };
        charts.push(("detect.svg", chart));
    }

    let mut losses: Vec<f64> = cells.iter().map(|cell| cell.trial.loss).collect();
    losses.sort_by(f64::total_cmp);
    losses.dedup();
    if losses.len() > 1 {
        charts.push(("mistakes.svg", false_positives(&losses, cells)));
    }
    charts
}

/// Histograms of detection time.
fn histograms(nodes: usize, cells: &[Cell]) -> Chart {
    let cells = &cells[..cells.len().min(HISTOGRAMS_MAX)];
    let samples: Vec<Sample> = cells.iter().map(Cell::first_verdict_times).collect();
    let non_empty = || samples.iter().filter(|sample| !sample.is_empty());
    let highest = non_empty()
        .map(|sample| sample.quantile(1.0))
        .fold(0.0, f64::max);
    let lowest = non_empty().map(|sample| sample.quantile(0.0));
    let lowest = libm::floor(lowest.fold(highest, f64::min));
    let width = ((highest - lowest) / BARS).max(BAR_WIDTH_MIN);

    let mark = |index: usize| {
        let x = lowest + (highest - lowest) * index as f64 / TICKS as f64;
        (x, format!("{x:.2}"))
    };
    let bars = |(index, cell): (usize, &Cell)| Series {
        name: format!("{}, {}", cell.detector(), cell.loss()),
        colour: index,
        shape: Shape::Bars(histogram(&samples[index], lowest, width)),
    };

    Chart {
        title: format!("Time to the first verdict after a crash, {nodes} members"),
        across: "seconds".to_owned(),
        up: "crashes".to_owned(),
        marks: (0..=TICKS).map(mark).collect(),
        series: cells.iter().enumerate().map(bars).collect(),
    }
}

/// The bars as (x, width, height), in bins of `width` that start at `lowest`.
fn histogram(sample: &Sample, lowest: f64, width: f64) -> Vec<(f64, f64, f64)> {
    let mut counts = BTreeMap::new();
    for value in sample.sorted() {
        let index = libm::floor((value - lowest) / width) as u64;
        *counts.entry(index).or_insert(0_u64) += 1;
    }
    let bar = |(index, count): (u64, u64)| (lowest + index as f64 * width, width, count as f64);
    counts.into_iter().map(bar).collect()
}

/// Groups cells by the name of their curve, in order of first appearance.
fn grouped<'a>(
    cells: &'a [Cell<'a>],
    name_of: impl Fn(&Cell) -> String,
) -> Vec<(String, Vec<&'a Cell<'a>>)> {
    let mut groups: Vec<(String, Vec<&Cell>)> = Vec::new();
    for cell in cells {
        let name = name_of(cell);
        match groups.iter_mut().find(|(existing, _)| *existing == name) {
            Some((_, group)) => group.push(cell),
            None => groups.push((name, vec![cell])),
        }
    }
    groups
}

/// The mean and the range of the detection time by cluster size.
fn by_size(sizes: &[usize], cells: &[Cell]) -> Chart {
    let groups = grouped(cells, |cell| {
        format!("{}, {}", cell.detector(), cell.loss())
    });
    let series = groups
        .iter()
        .enumerate()
        .flat_map(|(colour, (name, group))| {
            let samples = Vec::from_iter(group.iter().map(|cell| cell.first_verdict_times()));
            let sizes = group.iter().map(|cell| cell.trial.nodes);
            Series::mean_and_range(name, colour, sizes.zip(&samples))
        });
    Chart::by_size(
        "Time to the first verdict after a crash",
        "seconds",
        sizes,
        series.collect(),
    )
}

/// Mistakes per hour of one member against the loss rate.
fn false_positives(losses: &[f64], cells: &[Cell]) -> Chart {
    let mut series = Vec::new();
    let groups = grouped(cells, |cell| {
        format!("{}, {} members", cell.detector(), cell.trial.nodes)
    });
    for (index, (name, mut group)) in groups.into_iter().enumerate() {
        group.sort_by(|one, other| one.trial.loss.total_cmp(&other.trial.loss));
        let points = |rate: fn(&Cell) -> f64| -> Vec<(f64, f64)> {
            let point = |cell: &&Cell| (cell.trial.loss * 100.0, rate(cell));
            group.iter().map(point).collect()
        };
        let suspicions = points(|cell| cell.false_suspicions().per_hour());
        let deaths = points(|cell| cell.false_deaths().per_hour());

        let mut add_curve = |kind: &str, colour: usize, points: Vec<(f64, f64)>| {
            let label = format!("false {kind}, {name}");
            series.push(Series::new(label, colour, Shape::Points(points.clone())));
            series.push(Series::unnamed(colour, Shape::Line(points)));
        };
        if group[0].reports_suspicions() {
            add_curve("suspicions", 2 * index, suspicions);
        }
        add_curve("deaths", 2 * index + 1, deaths);
    }

    let mark = |loss: &f64| (loss * 100.0, short(loss * 100.0));
    Chart {
        title: "False positives".to_owned(),
        across: "% of datagrams lost".to_owned(),
        up: "per member and hour".to_owned(),
        marks: losses.iter().map(mark).collect(),
        series,
    }
}
