//! Compares the rows with their targets, and prints them.

use crate::table::{Case, Target};
use crate::usage::Cost;

const FIXED_GROWTH_MAX: f64 = 2.0;
const LISTING_GROWTH_MAX: f64 = 12.0;
const REFUSAL_MAX: Cost = Cost {
    cpu_ms: 100.0,
    peak_mib: 20.0,
};
/// Smaller costs count as this much, because their ratios are noise.
const RESOLUTION: Cost = Cost {
    cpu_ms: 0.05,
    peak_mib: 4.0,
};

const LEGEND: &str = "\
Each cell has the cost of one repetition at the usual size, and at ten times that. Times are CPU times. The agent's
time excludes its idle rate, except in `sleep`, and its memory is the rise of its peak. The client is a command, with
its whole peak, or a `call` of the library. Calls run in this process, so they measure this build and not the agent's.
Growth is the largest ratio of the row. It may be 2 for a fixed answer and 12 for a listing. A refusal may take 100 ms
and 20 MiB. The rows that are furthest beyond their target come first.";

/// The cost of one repetition at one size.
pub struct Sample {
    pub agent: Cost,
    pub client: Cost,
    /// The idle work that was subtracted from the agent's time. A smaller remainder is uncertain.
    pub idle_ms: f64,
    pub refusal: String,
}

/// A case in one dimension.
pub struct Row<'a> {
    pub case: &'a Case,
    pub dimension: &'static str,
    pub size: usize,
    /// The result at each size. A refusal has only one.
    pub samples: Vec<Result<Sample, String>>,
}

impl Row<'_> {
    pub fn label(&self) -> String {
        self.case.steps.join(" ; ")
    }

    /// The share of its target that the row uses, and the words for that.
    fn verdict(&self) -> (f64, String) {
        match &self.samples[..] {
            [Err(error), ..] | [_, Err(error)] => {
                (f64::INFINITY, format!("FAILED: {}", shorten(error, 200)))
            }
            [
                Ok(Sample {
                    agent,
                    client,
                    refusal,
                    ..
                }),
            ] => {
                let time = (agent.cpu_ms + client.cpu_ms) / REFUSAL_MAX.cpu_ms;
                let memory = agent.peak_mib.max(client.peak_mib) / REFUSAL_MAX.peak_mib;
                (
                    time.max(memory),
                    format!("refusal, {} bytes: {}", refusal.len(), shorten(refusal, 90)),
                )
            }
            [Ok(usual), Ok(large)] => {
                let agent = Cost {
                    cpu_ms: usual.agent.cpu_ms.max(usual.idle_ms),
                    ..usual.agent
                };
                let growth = growth(agent, large.agent).max(growth(usual.client, large.client));
                match self.case.target {
                    Target::Listing => (
                        growth / LISTING_GROWTH_MAX,
                        format!("listing, {growth:.1}x"),
                    ),
                    _ => (growth / FIXED_GROWTH_MAX, format!("fixed, {growth:.1}x")),
                }
            }
            _ => unreachable!("a row has one or two sizes"),
        }
    }

    fn cell(&self, decimals: usize, value: fn(&Sample) -> f64) -> String {
        let values: Vec<_> = self.samples.iter().flatten().map(value).collect();
        if values.iter().all(|&value| value == 0.0) {
            return "-".into();
        }
        Vec::from_iter(values.iter().map(|value| format!("{value:.decimals$}"))).join(" → ")
    }
}

fn growth(usual: Cost, large: Cost) -> f64 {
    let time = large.cpu_ms.max(RESOLUTION.cpu_ms) / usual.cpu_ms.max(RESOLUTION.cpu_ms);
    time.max(large.peak_mib / usual.peak_mib.max(RESOLUTION.peak_mib))
}

/// The start of `text`, for a cell of a Markdown table.
fn shorten(text: &str, length: usize) -> String {
    format!("{text:.length$}")
        .trim()
        .replace('\n', " ")
        .replace('|', "\\|")
}

pub fn print(mut rows: Vec<Row<'_>>) {
    rows.sort_by(|a, b| b.verdict().0.total_cmp(&a.verdict().0));
    println!("{LEGEND}\n");
    println!(
        "| Case | Usual size | Agent, ms | Agent, MiB | Client, ms | Client, MiB | Target | Growth |"
    );
    println!("|---|---|--:|--:|--:|--:|---|---|");
    for row in &rows {
        let (share, verdict) = row.verdict();
        let cells = [
            format!("`{}`", shorten(&row.label(), 120)),
            match row.case.target {
                Target::Refusal => "-".into(),
                _ => format!("{} {}", row.size, row.dimension),
            },
            row.cell(2, |sample| sample.agent.cpu_ms),
            row.cell(1, |sample| sample.agent.peak_mib),
            row.cell(2, |sample| sample.client.cpu_ms),
            row.cell(1, |sample| sample.client.peak_mib),
            if share > 1.0 { "MISSED" } else { "met" }.into(),
            verdict,
        ];
        println!("| {} |", cells.join(" | "));
    }

    let met = rows.iter().filter(|row| row.verdict().0 <= 1.0).count();
    println!("\n{met} of {} rows meet their target.", rows.len());
}
