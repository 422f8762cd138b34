//! Writes the HTML report. Each section has a function that adds its text, charts and tables to the page.
//!
//! A [`Group`] holds the convergence results of one protocol at one loss rate. A [`Cell`] holds the
//! detection times and idle traffic at one cluster size and loss rate.

use super::summary::{Cell, Summary};
use super::thresholds;
use crate::commands::conditions::Conditions;
use crate::commands::converge::summary::{Group, Metric};
use crate::commands::converge::{chart, conclusion};
use crate::commands::detect::chart::undetected_note;
use crate::commands::textbook;
use crate::report::fit::Sample;
use crate::report::html::Page;
use crate::report::number::fixed;
use crate::report::svg::{Chart, Series, short};

const CONVERGENCE_TEXT: &str = "A random member changes its record. rumord pushes the change at once, \
    while plain SWIM only piggybacks it on probes. Sloping lines are fits against log2 N, through \
    the sizes named above. The predicted fractions come from a model of each protocol's rules \
    alone: whom a member tells and when, with this network's latency and loss. A health change \
    takes a tree, which costs fewer datagrams but has to wait for the repair of a lost one.";
const TEXTBOOK_TEXT: &str = "In the textbook case, each informed member tells one random member per \
    round, without loss. rumord differs in telling several at once, and SWIM in that acks carry \
    the change too.";
const COST_TEXT: &str = "Datagrams and bytes are per member and change, and include the probes sent \
    meanwhile.";
const DETECTION_TEXT: &str = "One host in 128 (at least one) fails silently, so that only missed \
    probes reveal the failure. Times are counted from the failure. Bands reach from the fastest to \
    the slowest detection.";
const BANDWIDTH_TEXT: &str = "Traffic that each member sends while nothing changes, including IPv4 and \
    UDP headers. TCP keepalives are not simulated.";

/// A curve's name and its value in a cell.
type Curve = (&'static str, fn(&Cell) -> f64);

pub fn render(conditions: &Conditions, summary: &Summary, seed: u64, command: &str) -> String {
    let mut page = Page::new("rumord simulation report");
    page.definitions(&headlines(summary));

    page.element("h2", "Assumptions");
    page.definitions(&conditions.environment.assumptions());
    let version = env!("CARGO_PKG_VERSION");
    page.element(
        "p",
        &format!("All times are virtual. To reproduce them with version {version}:"),
    );
    page.element("pre", command);

    convergence(&mut page, conditions, summary);
    textbook_case(&mut page, conditions, seed);
    detection(&mut page, conditions, &summary.cells);
    thresholds::render(&mut page, &summary.thresholds);
    bandwidth(&mut page, conditions, &summary.cells);
    page.finish()
}

/// The main results for the largest cluster at the first loss rate.
pub fn headlines(summary: &Summary) -> Vec<(&'static str, String)> {
    let Some(group) = summary.convergence.first() else {
        return Vec::new();
    };
    let Some(row) = group.rows.last() else {
        return Vec::new();
    };
    let Some(cell) = summary.cells.iter().rfind(|cell| cell.loss == group.loss) else {
        return Vec::new();
    };

    let change = group.change.name();
    let hops = fixed(row.mean(Metric::Hops), 1);
    let time = fixed(row.quantile(Metric::Time, 0.5), 1);
    let rounds = match row.wait {
        Some(_) => "mostly waiting".to_owned(),
        None => format!("a median of {} rounds", row.format_rounds()),
    };
    let health = summary.health.first().and_then(|group| group.rows.last());
    let health = health.map_or(String::new(), |row| {
        format!(
            ", and {} ms for a health change",
            fixed(row.quantile(Metric::Time, 0.5), 1)
        )
    });

    vec![
        (
            "cluster",
            format!(
                "{} members at {} % loss",
                cell.nodes,
                short(cell.loss * 100.0)
            ),
        ),
        (
            "convergence",
            format!(
                "{hops} hops on average for a {change} to reach all members ({rounds}); the network \
                 alone takes a median of {time} ms{health}"
            ),
        ),
        (
            "detection",
            format!(
                "{} s until all members list a failed host as dead",
                fixed(cell.known_mean_seconds, 2)
            ),
        ),
        (
            "bandwidth",
            format!(
                "{:.0} bytes per member and second when idle",
                cell.idle.bytes
            ),
        ),
    ]
}

fn convergence(page: &mut Page, conditions: &Conditions, summary: &Summary) {
    let groups = &summary.convergence;
    page.element("h2", "Convergence");
    let mut sentences = conclusion::conclusions(groups);
    // The terminal output ends with rumord's result, but the page starts with it.
    sentences.reverse();
    sentences.extend(conclusion::conclusions(&summary.health));
    sentences.extend(conclusion::notes(groups));
    for sentence in sentences {
        page.element("p", &sentence);
    }

    page.element("p", CONVERGENCE_TEXT);
    let mut rounds: Vec<String> = groups.iter().map(Group::round_definition).collect();
    rounds.dedup();
    page.element(
        "p",
        &format!("Rounds differ in length. {}.", rounds.join(". ")),
    );

    page.charts(&convergence_charts(conditions, summary));

    page.element("p", COST_TEXT);
    for group in groups.iter().chain(&summary.health) {
        convergence_table(page, group);
    }
}

fn convergence_charts(conditions: &Conditions, summary: &Summary) -> Vec<Chart> {
    let groups = &summary.convergence;

    // Each loss rate has a chart of its own, which compares the protocols and the kinds of change.
    let times = conditions.loss.iter().map(|&loss| {
        let all = groups.iter().chain(&summary.health);
        chart::times(&Vec::from_iter(all.filter(|group| group.loss == loss)))
    });
    // The times of the two protocols are too far apart to share a linear axis.
    let protocols = groups.chunk_by(|one, other| one.spreader == other.spreader);
    let growth = protocols.map(|groups| chart::by_size(groups, Metric::Time));

    times
        .chain([chart::by_size(groups, Metric::Hops)])
        .chain(growth)
        .chain(chart::informed_per_round(groups))
        .collect()
}

fn convergence_table(page: &mut Page, group: &Group) {
    let rows = group.rows.iter().map(|row| {
        let rounds = row.mean(Metric::Rounds);
        let median = row.quantile(Metric::Rounds, 0.5);
        [
            row.nodes.to_string(),
            row.changes.to_string(),
            fixed(rounds * group.round.as_secs_f64() * 1000.0, 1),
            fixed(median * group.round.as_secs_f64() * 1000.0, 1),
            fixed(row.mean(Metric::Hops), 1),
            row.format_rounds(),
            format!("{:.1}", row.datagrams),
            format!("{:.0}", row.bytes),
            row.lost.to_string(),
        ]
    });
    let columns = [
        "Members",
        "Changes",
        "Mean, ms",
        "Median, ms",
        "Mean hops",
        "Median rounds",
        "Datagrams",
        "Bytes",
        "Lost",
    ];
    page.table(&group.heading(group.together()), columns, rows);

    let mut text = String::new();
    for (name, metric) in [
        ("Mean hops", Metric::Hops),
        ("Median rounds", Metric::Rounds),
    ] {
        for (_, line) in group.fits(metric) {
            text += &format!(
                " {name} = {:.2} + {:.2} log2 N (R² {:.3}).",
                line.start, line.slope, line.r_squared
            );
        }
    }
    page.element("p", &text);
}

fn textbook_case(page: &mut Page, conditions: &Conditions, seed: u64) {
    let mut sizes = conditions.nodes.clone();
    sizes.sort_unstable();
    let measure = |nodes| textbook::Row::measure(nodes, textbook::RUNS, seed);
    let rows: Vec<_> = sizes.into_iter().map(measure).collect();
    page.element("h2", "The textbook case");
    page.element("p", TEXTBOOK_TEXT);
    page.element("p", &textbook::conclusion(&rows));
    page.charts(&[textbook::chart(&rows)]);
}

fn detection(page: &mut Page, conditions: &Conditions, cells: &[Cell]) {
    page.element("h2", "Failure detection");
    page.element("p", DETECTION_TEXT);
    let chart = |title: &str, times: fn(&Cell) -> &Sample| {
        let series = conditions
            .loss
            .iter()
            .enumerate()
            .flat_map(|(colour, &loss)| {
                let cells = cells.iter().filter(|cell| cell.loss == loss);
                let samples = cells.map(|cell| (cell.nodes, times(cell)));
                Series::mean_and_range(&format!("loss {} %", short(loss * 100.0)), colour, samples)
            });
        let crashes: usize = cells.iter().map(|cell| cell.crashes).sum();
        let shown: usize = cells.iter().map(|cell| times(cell).len()).sum();
        Chart {
            notes: Vec::from_iter(undetected_note(crashes, shown)),
            ..Chart::by_size(title, "seconds", &conditions.nodes, series.collect())
        }
    };
    page.charts(&[
        chart(
            "Time until all members list a failed host as dead",
            |cell| &cell.dead_on_all,
        ),
        chart("Time to the first suspicion of a failed host", |cell| {
            &cell.suspected
        }),
    ]);

    let rows = cells.iter().map(|cell| {
        [
            cell.nodes.to_string(),
            short(cell.loss * 100.0),
            cell.crashes.to_string(),
            fixed(cell.known_mean_seconds, 2),
            fixed(cell.known_max_seconds, 2),
            cell.missed.to_string(),
            cell.false_deaths.to_string(),
        ]
    });
    let columns = [
        "Members",
        "Loss, %",
        "Failures",
        "Mean, s",
        "Worst, s",
        "Missed",
        "False deaths",
    ];
    page.table("Detection by all members", columns, rows);
}

fn bandwidth(page: &mut Page, conditions: &Conditions, cells: &[Cell]) {
    page.element("h2", "Bandwidth");
    page.element("p", BANDWIDTH_TEXT);

    let bytes: [Curve; 2] = [
        ("unencrypted", |cell| cell.idle.bytes),
        ("encrypted", |cell| cell.idle.encrypted_bytes),
    ];
    let datagrams: [Curve; 1] = [("sent", |cell| cell.idle.datagrams)];
    page.charts(&[
        traffic_chart(
            "Idle traffic per member",
            "bytes per second",
            conditions,
            cells,
            &bytes,
        ),
        traffic_chart(
            "Idle datagrams per member",
            "datagrams per second",
            conditions,
            cells,
            &datagrams,
        ),
    ]);
    let rows = cells.iter().map(|cell| {
        [
            cell.nodes.to_string(),
            short(cell.loss * 100.0),
            format!("{:.2}", cell.idle.datagrams),
            format!("{:.0}", cell.idle.bytes),
            format!("{:.0}", cell.idle.encrypted_bytes),
        ]
    });
    page.table(
        "Sent per member and second",
        [
            "Members",
            "Loss, %",
            "Datagrams",
            "Bytes",
            "Bytes, encrypted",
        ],
        rows,
    );
}

/// A chart by cluster size that has each of the `curves` once per loss rate.
fn traffic_chart(
    title: &str,
    unit: &str,
    conditions: &Conditions,
    cells: &[Cell],
    curves: &[Curve],
) -> Chart {
    let mut series = Vec::new();
    for (index, &loss) in conditions.loss.iter().enumerate() {
        for ((name, value), colour) in curves.iter().zip(index * curves.len()..) {
            let cells = cells
                .iter()
                .filter(|cell| cell.loss == loss && value(cell).is_finite());
            let points = cells.map(|cell| (libm::log2(cell.nodes as f64), value(cell)));
            series.extend(Series::curve(
                format!("{name}, loss {} %", short(loss * 100.0)),
                colour,
                points.collect(),
            ));
        }
    }
    Chart::by_size(title, unit, &conditions.nodes, series)
}
