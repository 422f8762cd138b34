//! Charts of detection time and false positives.
//!
//! A [`Cell`] holds the runs of one detector at one cluster size and loss rate.

use std::collections::BTreeMap;

use super::cell::Cell;
use crate::experiments::detect::Failure;
use crate::report::fit::Sample;
use crate::report::svg::{Chart, Series, Shape, short};

/// Approximate number of histogram bars.
const BARS: f64 = 40.0;
/// Approximate number of axis ticks.
const TICKS: f64 = 8.0;
/// The narrowest bar, in seconds. It applies if all times are nearly equal.
const BAR_WIDTH_MIN: f64 = 0.001;

/// The charts that the data supports, as file name and panels.
pub fn charts(cells: &[Cell], failure: Failure) -> Vec<(&'static str, Vec<Chart>)> {
    let mut charts = Vec::new();
    let mut sizes: Vec<usize> = cells.iter().map(|cell| cell.trial.nodes).collect();
    sizes.dedup();
    if cells.iter().any(|cell| cell.crashes() > 0) {
        let title = match failure {
            Failure::Host => "Time to the first dead verdict on a failed host",
            Failure::Process => "Time to the first dead verdict on a killed process",
        };
        let panels = match sizes[..] {
            [nodes] => histograms(&format!("{title}, {nodes} members"), cells),
            _ => vec![by_size(title, &sizes, cells)],
        };
        charts.push(("detect.svg", panels));
    }

    let mut losses: Vec<f64> = cells.iter().map(|cell| cell.trial.loss).collect();
    losses.sort_by(f64::total_cmp);
    losses.dedup();
    if losses.len() > 1 {
        charts.push(("mistakes.svg", vec![false_positives(&losses, cells)]));
    }
    charts
}

/// The note for a chart that shows the times of only some of the `crashes`.
pub fn undetected_note(crashes: usize, shown: usize) -> Option<String> {
    let missing = crashes - shown;
    (missing > 0)
        .then(|| format!("{missing} of {crashes} crashes went undetected, and are not shown."))
}

/// A histogram of detection time for each cell. They have the same x axis.
fn histograms(title: &str, cells: &[Cell]) -> Vec<Chart> {
    let samples: Vec<Sample> = cells.iter().map(Cell::first_verdict_times).collect();
    let non_empty = || samples.iter().filter(|sample| !sample.is_empty());
    let highest = non_empty()
        .map(|sample| sample.quantile(1.0))
        .fold(0.0, f64::max);
    let lowest = non_empty().map(|sample| sample.quantile(0.0));
    let lowest = libm::floor(lowest.fold(highest, f64::min));
    let width = ((highest - lowest) / BARS).max(BAR_WIDTH_MIN);

    // The distance between ticks is rounded up to a power of two.
    let step = libm::exp2(libm::ceil(libm::log2(width * BARS / TICKS)));
    let last_tick = libm::ceil((highest + width - lowest) / step) as u32;
    let ticks = (0..=last_tick).map(|tick| lowest + f64::from(tick) * step);

    let panel = |(colour, (cell, sample)): (usize, (&Cell, &Sample))| Chart {
        title: title.to_owned(),
        across: "seconds".to_owned(),
        up: "crashes".to_owned(),
        marks: ticks.clone().map(|x| (x, short(x))).collect(),
        series: vec![Series::new(
            format!("{}, {}", cell.detector(), cell.loss()),
            colour,
            Shape::Bars(histogram(sample, lowest, width)),
        )],
        notes: Vec::from_iter(undetected_note(cell.crashes(), sample.len())),
        ..Chart::default()
    };
    cells.iter().zip(&samples).enumerate().map(panel).collect()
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
fn by_size(title: &str, sizes: &[usize], cells: &[Cell]) -> Chart {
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

    let crashes = cells.iter().map(Cell::crashes).sum();
    let shown = cells
        .iter()
        .map(|cell| cell.first_verdict_times().len())
        .sum();
    Chart {
        notes: Vec::from_iter(undetected_note(crashes, shown)),
        ..Chart::by_size(title, "seconds", sizes, series.collect())
    }
}

/// Mistakes per hour of one member against the loss rate.
fn false_positives(losses: &[f64], cells: &[Cell]) -> Chart {
    let mut series = Vec::new();
    let groups = grouped(cells, |cell| {
        format!("{}, {} members", cell.detector(), cell.trial.nodes)
    });
    for (index, (name, group)) in groups.into_iter().enumerate() {
        let points = |rate: fn(&Cell) -> f64| -> Vec<(f64, f64)> {
            let point = |cell: &&Cell| (cell.trial.loss * 100.0, rate(cell));
            group.iter().map(point).collect()
        };
        let suspicions = points(|cell| cell.false_suspicions().per_hour());
        let deaths = points(|cell| cell.false_deaths().per_hour());

        let mut add_curve = |kind: &str, colour: usize, points: Vec<(f64, f64)>| {
            series.extend(Series::curve(
                format!("false {kind}, {name}"),
                colour,
                points,
            ));
        };
        if group[0].reports_suspicions() {
            add_curve("suspicions", 2 * index, suspicions);
        }
        add_curve("deaths", 2 * index + 1, deaths);
    }

    let mark = |loss: &f64| (loss * 100.0, short(loss * 100.0));
    Chart {
        title: "False suspicions and deaths of running members".to_owned(),
        across: "% of datagrams lost".to_owned(),
        up: "per member and hour".to_owned(),
        marks: losses.iter().map(mark).collect(),
        series,
        ..Chart::default()
    }
}
