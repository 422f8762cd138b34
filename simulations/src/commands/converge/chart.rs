//! The charts of `converge`: time, rounds and hops by cluster size, and the informed fraction per round.
//!
//! A [`Group`] holds the results of one protocol at one fanout and loss rate, and becomes one curve.
//! In the charts by cluster size, a point's x is the base 2 logarithm of the size, so that
//! logarithmic growth is a straight line.

use super::growth::Growth;
use super::summary::{Group, Metric, Row};
use crate::commands::conditions::distinct;
use crate::experiments::converge::{Change, NARROW_MAX, Spreader};
use crate::report::fit::{Line, Sample};
use crate::report::number::{percent, significant};
use crate::report::svg::{Chart, Scale, Series, Shape, short};
use crate::report::text::join_with_and;

/// A confidence interval is cut off at this multiple of the highest median, so that a few
/// retransmissions do not flatten the chart.
const HEADROOM: f64 = 1.25;
/// The chart of the informed fraction ends when no curve has more than this left to rise.
const VISIBLE_RISE: f64 = 0.005;
const FANOUT_NOTE: &str = "rumord's fanout adapts: under loss it pushes to more peers, so a typical change can be faster.";

/// The median and the longest time by cluster size. The axis is logarithmic, so that milliseconds,
/// retransmissions and probe periods all show.
pub fn times(groups: &[&Group]) -> Chart {
    let mut series = Vec::new();
    let mut notes =
        vec!["Solid lines are medians, and dashed lines are the slowest changes.".to_owned()];
    for (colour, group) in groups.iter().enumerate() {
        let [medians, slowest] = [0.5, 1.0].map(|share| {
            let point =
                |(x, sample): (f64, &Sample)| (x, sample.quantile(share) * group.time_unit_ms());
            Vec::from_iter(group.samples(Metric::Time).map(point))
        });

        let name = name(group, groups);
        if let Some((late, all)) = group.retransmitted() {
            notes.push(format!(
                "{name}: {late} of {all} changes waited for a retransmission."
            ));
        }
        let legend = match medians.last() {
            Some(&(x, ms)) => format!(
                "{name}: median {} at {:.0} members",
                duration(ms, significant),
                libm::exp2(x)
            ),
            None => format!("{name}: no figure"),
        };
        series.push(Series::unnamed(colour, Shape::Dashed(slowest)));
        series.extend(Series::curve(legend, colour, medians));
    }
    notes.extend(common_notes(groups));

    let title = format!(
        "Network time for a {} to reach all members",
        change_name(groups)
    );
    Chart {
        scale: Scale::Logarithmic(|ms| duration(ms, short)),
        notes,
        ..Chart::by_size(&title, "time (logarithmic)", &sizes(groups), series)
    }
}

/// Formats milliseconds in a unit that suits them.
fn duration(ms: f64, number: fn(f64) -> String) -> String {
    match ms < 1000.0 {
        true => format!("{} ms", number(ms)),
        false => format!("{} s", number(ms / 1000.0)),
    }
}

/// The kind of change that all `groups` measure, or the general word.
fn change_name(groups: &[&Group]) -> &'static str {
    match distinct(groups.iter().map(|group| group.change))[..] {
        [change] => change.name(),
        _ => "change",
    }
}

/// The name that tells `group` from the others in `all`.
fn name(group: &Group, all: &[&Group]) -> String {
    let mut name = group.protocol().to_owned();
    if all.iter().any(|other| other.change != group.change) {
        name += &format!(", {}", group.change.name());
    }
    name += &format!(", {}", group.conditions());
    if group.has_adaptive_fanout() && all.iter().any(|other| other.fanout.is_some()) {
        name += ", adaptive fanout";
    }
    name
}

/// The cluster sizes, which are the same in all groups.
fn sizes(groups: &[&Group]) -> Vec<usize> {
    let rows = groups.iter().take(1).flat_map(|group| &group.rows);
    rows.map(|row| row.nodes).collect()
}

/// The notes on fanout, batching and omitted points that every chart by cluster size shows.
fn common_notes(groups: &[&Group]) -> Vec<String> {
    let mut notes = Vec::from_iter(fanout_note(groups));

    // Piggybacked changes do not delay each other.
    let pushing = groups
        .iter()
        .filter(|group| group.spreader == Spreader::Product);
    if let Some(together @ 2..) = pushing.map(|group| group.together()).max() {
        notes.push(format!(
            "Up to {together} changes spread at once, and rumord sends them in batches."
        ));
    }
    notes.extend(omissions(
        groups,
        |row| row.lost > 0,
        "some changes never reached all members",
    ));
    notes
}

fn fanout_note(groups: &[&Group]) -> Option<String> {
    let may_adapt = |group: &&Group| has_growing_fanout(group) && group.loss > 0.0;
    groups.iter().any(may_adapt).then(|| FANOUT_NOTE.to_owned())
}

/// A note for each group that has no point at some sizes.
fn omissions(groups: &[&Group], is_omitted: fn(&Row) -> bool, reason: &str) -> Vec<String> {
    let note = |group: &&Group| {
        let rows = group.rows.iter().filter(|row| is_omitted(row));
        let sizes = join_with_and(rows.map(|row| row.nodes.to_string()).collect());
        let name = name(group, groups);
        (!sizes.is_empty())
            .then(|| format!("{name} has no point at {sizes} members, where {reason}."))
    };
    groups.iter().filter_map(note).collect()
}

/// A health change is forwarded along a tree, whose fanout does not grow.
fn has_growing_fanout(group: &Group) -> bool {
    group.has_adaptive_fanout() && group.change != Change::Health
}

/// The typical value of `metric` by cluster size.
pub fn by_size(groups: &[Group], metric: Metric) -> Chart {
    // Hops are small integers without outliers, so their median would rise in steps.
    let statistic: fn(&Sample) -> f64 = match metric {
        Metric::Hops => Sample::mean,
        Metric::Time | Metric::Rounds => |sample| sample.quantile(0.5),
    };
    let curves = Vec::from_iter(groups.iter().map(|group| group.points(metric, statistic)));
    let highest = curves.iter().flatten().map(|&(_, y)| y).fold(0.0, f64::max);

    let all = Vec::from_iter(groups);
    let mut series = Vec::new();
    let mut has_trend = false;
    for (colour, (group, points)) in groups.iter().zip(curves).enumerate() {
        // A trend line is drawn only if the printed summary also calls the growth logarithmic.
        let growth = Growth::if_claimed_logarithmic(group, groups);
        let mut lines = Vec::from_iter(growth.and_then(|growth| trend_line(&growth, &points)));
        has_trend |= !lines.is_empty();
        // The intervals are those of medians, so they do not apply to the mean hops.
        if metric != Metric::Hops {
            lines.extend(confidence_intervals(group, metric, HEADROOM * highest));
        }

        let name = legend_name(group, &all, metric, &points);
        series.extend(lines.into_iter().map(|line| Series::unnamed(colour, line)));
        series.push(Series::new(name, colour, Shape::Points(points)));
    }
    series.extend(fanout_step(groups, highest));

    let mut notes =
        Vec::from_iter(has_trend.then(|| "Sloping lines are fits against log2 N.".to_owned()));
    notes.extend(common_notes(&all));
    if metric == Metric::Rounds {
        notes.extend(omissions(
            &all,
            |row| row.wait.is_some(),
            "most changes waited for a timer",
        ));
    }

    let (title, y_label) = title_and_y_label(&all, metric);
    Chart {
        notes,
        ..Chart::by_size(&title, &y_label, &sizes(&all), series)
    }
}

fn legend_name(group: &Group, all: &[&Group], metric: Metric, points: &[(f64, f64)]) -> String {
    let name = name(group, all);
    match metric {
        _ if points.is_empty() => format!("{name}: no figure"),
        Metric::Rounds => format!("{name}: rounds of {}", group.round_length()),
        Metric::Time | Metric::Hops => name,
    }
}

fn title_and_y_label(groups: &[&Group], metric: Metric) -> (String, String) {
    let change = change_name(groups);
    let time_unit = match groups.first() {
        Some(group) if group.spreader == Spreader::Infection => {
            format!("periods of {}", group.round_length())
        }
        _ => "ms".to_owned(),
    };
    match metric {
        Metric::Time => (
            format!("Growth of the median time for a {change}"),
            format!("{time_unit} (95 % interval)"),
        ),
        Metric::Rounds => (
            "Growth of the median rounds, whose length differs by protocol".to_owned(),
            "rounds (95 % interval)".to_owned(),
        ),
        Metric::Hops => (
            format!("Hops in the longest forwarding chain of a {change}"),
            "hops (mean)".to_owned(),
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
    let rows = &groups.iter().find(|group| has_growing_fanout(group))?.rows;
    let spans_step = rows.first()?.nodes <= NARROW_MAX && NARROW_MAX < rows.last()?.nodes;

    let x = libm::log2(NARROW_MAX as f64);
    spans_step.then(|| Series {
        name: format!("rumord's fanout grows above {NARROW_MAX}"),
        colour: groups.len(),
        shape: Shape::Line(vec![(x, 0.0), (x, height)]),
    })
}

/// The informed fraction per round in the largest cluster, beside its prediction. Each protocol has a
/// chart of its own, because their rounds differ in length.
pub fn informed_per_round(groups: &[Group]) -> Vec<Chart> {
    let protocols = groups.chunk_by(|one, other| one.spreader == other.spreader);
    protocols
        .map(|groups| informed_by_protocol(&Vec::from_iter(groups)))
        .collect()
}

fn informed_by_protocol(groups: &[&Group]) -> Chart {
    let rows = Vec::from_iter(groups.iter().map(|group| &group.rows[group.rows.len() - 1]));
    let curves = rows.iter().flat_map(|row| [&row.informed, &row.predicted]);
    // One more round shows that the curves have become flat.
    let last_round = curves.map(|curve| last_rise(curve)).max().unwrap_or(0) + 1;
    let points = |fractions: &[f64]| {
        let rounds = (0..=last_round).map(|round| round as f64);
        rounds.zip(fractions.iter().copied()).collect()
    };

    let mut series = Vec::new();
    let mut notes = Vec::new();
    if rows.iter().any(|row| !row.predicted.is_empty()) {
        notes.push("Dots are measured, and lines predicted.".to_owned());
    }
    for (colour, (group, row)) in groups.iter().zip(&rows).enumerate() {
        let name = name(group, groups);
        if let Some(&fraction) = row.informed.iter().take(last_round + 1).next_back()
            && fraction < 1.0
        {
            let share = percent(1.0 - fraction);
            notes.push(format!(
                "{name}: {share} of members are still uninformed at the last dot."
            ));
        }
        series.push(Series::unnamed(colour, Shape::Line(points(&row.predicted))));
        series.push(Series::new(
            name,
            colour,
            Shape::Points(points(&row.informed)),
        ));
    }
    notes.extend(fanout_note(groups));

    Chart {
        title: format!(
            "Spread of a {} among {} members",
            change_name(groups),
            rows[0].nodes
        ),
        across: format!("rounds of {}", groups[0].round_length()),
        up: "informed fraction".to_owned(),
        marks: (0..=last_round)
            .map(|k| (k as f64, k.to_string()))
            .collect(),
        series,
        notes,
        ..Chart::default()
    }
}

/// The first round after which the cumulative `fractions` no longer rise visibly.
fn last_rise(fractions: &[f64]) -> usize {
    let end = fractions.last().copied().unwrap_or(0.0);
    fractions.partition_point(|fraction| end - fraction > VISIBLE_RISE)
}
