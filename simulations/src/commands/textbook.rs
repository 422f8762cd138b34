//! The `textbook` command: simulates plain push gossip, and compares its rounds with log2 N + ln N.

use std::io::{self, Write};

use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::arguments::{Running, Seeded, Span, clusters};
use super::conditions::sizes;
use super::measurement::{Measurement, Output, RunResult};
use super::{CommandError, files};
use crate::experiments::textbook::{informed_per_round, predicted_rounds};
use crate::report::fit::Sample;
use crate::report::svg::{Chart, Scale, Series, Shape, short};

/// The default number of runs per size.
pub const RUNS: u64 = 500;
/// The formula omits a constant, so means within this many rounds agree with it.
const DIFFERENCE_MAX: f64 = 2.0;
const HEADING: &str = "\
rounds to reach all members if each informed member tells one random member per round
members    runs    mean  max  log2 N + ln N  difference";

#[derive(Debug, Args, Serialize, Deserialize)]
pub struct TextbookArguments {
    /// Cluster sizes, such as 10,50,100, or 16..4096 to double from 16
    #[arg(long, value_parser = clusters, value_delimiter = ',', default_value = "16..4096")]
    nodes: Vec<Span>,
    /// Runs per size, each with one change
    #[arg(long, default_value_t = RUNS, value_parser = value_parser!(u64).range(1..))]
    runs: u64,
    #[command(flatten)]
    seeded: Seeded,
}

/// The runs of one size.
#[derive(Clone, Serialize, Deserialize)]
pub struct Row {
    nodes: usize,
    runs: u64,
    mean_rounds: f64,
    max_rounds: f64,
    predicted_rounds: f64,
    /// The median number of informed members after each round, until that is all of them.
    informed: Vec<usize>,
}

impl Row {
    pub fn measure(nodes: usize, runs: u64, first_seed: u64) -> Self {
        let run = |index| informed_per_round(nodes, first_seed.wrapping_add(index));
        let counts = Vec::from_iter((0..runs).map(run));
        // A run's first count is from before the first round.
        let sample = Sample::new(counts.iter().map(|run| (run.len() - 1) as f64).collect());

        let mut informed = Vec::new();
        while informed.last() != Some(&nodes) {
            // A run that has already ended has informed all members.
            let count = |run: &Vec<usize>| *run.get(informed.len()).unwrap_or(&nodes) as f64;
            let median = Sample::new(counts.iter().map(count).collect()).quantile(0.5);
            informed.push(median as usize);
        }

        Row {
            nodes,
            runs,
            mean_rounds: sample.mean(),
            max_rounds: sample.quantile(1.0),
            predicted_rounds: predicted_rounds(nodes),
            informed,
        }
    }

    fn difference(&self) -> f64 {
        self.mean_rounds - self.predicted_rounds
    }

    fn record(&self) -> Value {
        json!({
            "nodes": self.nodes,
            "runs": self.runs,
            "mean_rounds": self.mean_rounds,
            "max_rounds": self.max_rounds,
            "predicted_rounds": self.predicted_rounds,
        })
    }

    fn round_records(&self) -> impl Iterator<Item = Value> {
        self.informed.iter().enumerate().map(|(round, informed)| {
            json!({
                "nodes": self.nodes,
                "round": round,
                "p50_informed": informed,
                "doubling": self.doubling(round),
            })
        })
    }

    /// The informed members if they double in every round: 2^k, while the cluster has that many.
    fn doubling(&self, round: usize) -> Option<usize> {
        (round <= self.nodes.ilog2() as usize).then(|| 1 << round)
    }
}

impl Measurement for TextbookArguments {
    const NAME: &'static str = "textbook";
    type Run = usize;
    type Finding = Row;

    fn running(&self) -> &Running {
        &self.seeded.running
    }

    fn runs(&self) -> Result<Vec<usize>, CommandError> {
        let mut sizes = sizes(&self.nodes);
        sizes.sort_unstable();
        if sizes.iter().any(|&nodes| nodes < 2) {
            let text = "a change needs two members to spread; give --nodes 2 or more";
            return Err(CommandError::Usage(text.to_owned()));
        }
        // This only checks the run limit. Each row derives its own seeds.
        self.seeded.seeds(self.runs, sizes.len())?;
        Ok(sizes)
    }

    fn cost(&self, &nodes: &usize) -> u64 {
        nodes as u64
    }

    fn measure(&self, &nodes: &usize) -> Row {
        Row::measure(nodes, self.runs, self.seeded.seed)
    }

    fn show(&self, results: &[RunResult<Self>], output: &mut Output) -> Result<(), CommandError> {
        if results.len() == 1 {
            writeln!(output.text, "{HEADING}")?;
        }
        let (nodes, row) = &results[results.len() - 1];
        Ok(writeln!(
            output.text,
            "{nodes:>7} {:>7} {:>7.2} {:>4} {:>14.2} {:>+11.2}",
            row.runs,
            row.mean_rounds,
            row.max_rounds,
            row.predicted_rounds,
            row.difference()
        )?)
    }

    fn report(&self, results: &[RunResult<Self>], output: &mut Output) -> Result<(), CommandError> {
        let rows = rows(results);
        let records = Vec::from_iter(rows.iter().map(Row::record));
        files::export(output.directory, "textbook", &records)?;
        files::write(output.directory, "textbook.svg", &chart(&rows).draw())?;

        let Some(largest) = rows.last() else {
            return Ok(());
        };
        print_rounds(largest, output.text)?;
        let records = Vec::from_iter(rows.iter().flat_map(Row::round_records));
        files::export(output.directory, "textbook-rounds", &records)?;
        let svg = doubling_chart(largest).draw();
        files::write(output.directory, "textbook-rounds.svg", &svg)
    }

    fn conclusion(&self, results: &[RunResult<Self>]) -> Vec<String> {
        vec![conclusion(&rows(results))]
    }

    /// The command does not run rumord, so it has no bounds.
    fn violations(&self, _: &[RunResult<Self>]) -> Vec<String> {
        Vec::new()
    }
}

fn rows(results: &[(usize, Row)]) -> Vec<Row> {
    results.iter().map(|(_, row)| row.clone()).collect()
}

fn print_rounds(row: &Row, out: &mut dyn Write) -> io::Result<()> {
    writeln!(
        out,
        "\nmedian number of informed members after round k, of {}\n  k informed      2^k",
        row.nodes
    )?;
    for (round, informed) in row.informed.iter().enumerate() {
        let doubling = row
            .doubling(round)
            .map_or("-".to_owned(), |count| count.to_string());
        writeln!(out, "{round:>3} {informed:>8} {doubling:>8}")?;
    }
    Ok(())
}

/// The informed members per round beside 2^k.
fn doubling_chart(row: &Row) -> Chart {
    let rounds = 0..row.informed.len();
    let point = |round: usize| (round as f64, row.informed[round] as f64);
    let last_doubling = libm::log2(row.nodes as f64);

    let doubling = Shape::Line(vec![(0.0, 1.0), (last_doubling, row.nodes as f64)]);
    let medians = Shape::Points(rounds.clone().map(point).collect());
    Chart {
        title: format!("Textbook push gossip among {} members", row.nodes),
        across: "round k".to_owned(),
        up: "informed members (logarithmic)".to_owned(),
        marks: rounds.map(|k| (k as f64, k.to_string())).collect(),
        series: vec![
            Series::new("2^k", 1, doubling),
            Series::new("median", 0, medians),
        ],
        scale: Scale::Logarithmic(short),
        ..Chart::default()
    }
}

/// States whether the means agree with the formula.
pub fn conclusion(rows: &[Row]) -> String {
    let differences = rows.iter().map(|row| row.difference().abs());
    let largest = differences.fold(0.0, f64::max);
    match largest <= DIFFERENCE_MAX {
        true => format!(
            "Textbook push gossip agrees with log2 N + ln N + O(1) rounds: the mean is within \
             {largest:.2} rounds of log2 N + ln N at every size."
        ),
        false => format!(
            "These runs differ from log2 N + ln N by up to {largest:.2} rounds; try more --runs."
        ),
    }
}

/// The means beside the formula. The rows are ordered by size.
pub fn chart(rows: &[Row]) -> Chart {
    let points = |value: fn(&Row) -> f64| {
        let point = |row: &Row| (libm::log2(row.nodes as f64), value(row));
        rows.iter().map(point).collect()
    };
    let series = vec![
        Series::new("mean", 0, Shape::Points(points(|row| row.mean_rounds))),
        Series::new(
            "log2 N + ln N",
            1,
            Shape::Line(points(|row| row.predicted_rounds)),
        ),
    ];
    let sizes: Vec<usize> = rows.iter().map(|row| row.nodes).collect();
    let title = "Textbook push gossip: one random peer per round";
    Chart {
        notes: vec!["The formula omits a constant of about one round.".to_owned()],
        ..Chart::by_size(title, "rounds to reach all members", &sizes, series)
    }
}
