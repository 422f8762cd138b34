//! The `interval` command: the experiment of the Lifeguard paper, in which one host fails while other
//! members stall repeatedly. The paper calls the number of slow members C, the length of a stall D,
//! and the time between stalls I.
//!
//! A *healthy* member is one that never stalls. The paper's *anomaly* is the kind of stall: either the
//! process is suspended, or only its IO is blocked.
//!
//! The full grid is `--slow 1,4,8,16,32 --length 128,512,2048,8192,16384,32768
//! --between 1,4,16,64,1024,4096,16384`.

use std::io::Write;
use std::time::Duration;

use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::arguments::{Running, Seeded, anomaly, detector, detectors};
use super::conditions::{Conditions, default_loss, default_nodes, distinct};
use super::measurement::{Measurement, Output};
use super::{CommandError, files};
use crate::experiments::compare::implementation::Profile;
use crate::experiments::compare::measure::Protocol;
use crate::experiments::interval::{Anomaly, Experiment, Finding, interval_in};
use crate::report::fit::Sample;
use crate::report::number::fixed;
use crate::report::svg::{Chart, Series, short};

/// The default numbers of slow members. The paper stalls at most a quarter of its cluster.
const DEFAULT_SLOW_COUNTS: [usize; 3] = [1, 4, 8];
/// IP and UDP headers of one datagram.
const HEADER_BYTES: f64 = 28.0;
/// Bound on the mean verdict delay beyond the pause tolerance, in probe periods. It applies only if
/// few members are slow, because a stalled member cannot probe the failed host.
const VERDICT_PERIODS_MAX: f64 = 0.75;
/// The slow members count as few if they are at most one in this many.
const SLOW_ONE_IN: usize = 8;
/// Minimum sample size for checking the mean.
const MEAN_SAMPLES_MIN: usize = 40;
/// The published results over the paper's whole parameter grid.
const PAPER_RESULTS: &str = "\
For comparison, the Lifeguard paper (128 Consul agents, all its parameters, alpha 5) counts 339,002
false deaths with SWIM (1,326 involving healthy members) and 5,193 (25) with Lifeguard, which
sends 110.6 % of SWIM's messages and 98.0 % of its bytes.
";
const HEADING: &str = concat!(
    "                                 false |  verdicts on healthy members | seconds to first dead verdict  | per member and s\n",
    "stall    detector    slow  runs deaths |   dead  with gossip  suspect |   mean  median     p99 missed  | datagrams  bytes"
);

#[derive(Debug, Args, Serialize, Deserialize)]
#[command(mut_args(default_nodes("128")), mut_args(default_loss("0")))]
pub struct IntervalArguments {
    /// Numbers of slow members (C in the paper), such as 1,4 [default: those of 1,4,8 that
    /// are at most a quarter of the cluster]
    #[arg(long, value_delimiter = ',')]
    slow: Vec<usize>,
    /// Comma-separated stall types: pause (the process is suspended) or blocked (timers run but IO
    /// waits)
    #[arg(long, value_parser = anomaly, value_delimiter = ',', default_value = "pause,blocked")]
    anomaly: Vec<String>,
    /// Length of each stall in milliseconds (D in the paper)
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u64).range(1..=3_600_000))]
    #[arg(default_value = "2048,8192")]
    length: Vec<u64>,
    /// Interval between stalls in milliseconds (I in the paper)
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u64).range(1..=3_600_000))]
    #[arg(default_value = "1024")]
    between: Vec<u64>,
    /// Duration of the experiment in seconds
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(1..=86_400))]
    lasting: u64,
    /// Stall members at independent times instead of simultaneously
    #[arg(long)]
    apart: bool,
    /// Runs of each combination of C, D and I
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..))]
    runs: u64,
    /// Detectors as in the detect command, such as rumord,lifeguard,swim
    #[arg(long, value_parser = detector, value_delimiter = ',', default_value = "rumord")]
    detector: Vec<String>,
    #[command(flatten)]
    #[serde(flatten)]
    seeded: Seeded,
    #[command(flatten)]
    #[serde(flatten)]
    conditions: Conditions,
}

/// An experiment and its loss rate.
#[derive(Clone, Copy)]
pub struct Trial {
    experiment: Experiment,
    loss: f64,
}

/// One combination of the paper's parameters C, D and I.
struct StallPattern {
    slow: usize,
    length: Duration,
    between: Duration,
}

type Run = (Trial, Finding);

impl Measurement for IntervalArguments {
    const NAME: &'static str = "interval";
    type Run = Trial;
    type Finding = Finding;

    fn running(&self) -> &Running {
        &self.seeded.running
    }

    fn conditions(&self) -> Option<&Conditions> {
        Some(&self.conditions)
    }

    fn changing_members(&self) -> usize {
        let sizes = self.conditions.nodes.iter();
        sizes
            .flat_map(|&nodes| self.slow_counts(nodes))
            .max()
            .unwrap_or(0)
    }

    fn runs(&self) -> Result<Vec<Trial>, CommandError> {
        let mut trials = Vec::new();
        for (nodes, loss) in self.conditions.grid() {
            for experiment in self.experiments(nodes)? {
                trials.push(Trial { experiment, loss });
            }
        }
        Ok(trials)
    }

    fn measure(&self, Trial { experiment, loss }: &Trial) -> Finding {
        interval_in(&self.conditions.environment, *loss, experiment)
    }

    fn report(&self, results: &[Run], output: &mut Output) -> Result<(), CommandError> {
        let cells = cells(results);
        for group in
            cells.chunk_by(|a, b| (a.experiment.nodes, a.loss) == (b.experiment.nodes, b.loss))
        {
            self.print(group, output)?;
        }
        write!(output.text, "{PAPER_RESULTS}")?;

        let records: Vec<Value> = results.iter().map(record).collect();
        files::export(output.directory, "interval", &records)?;
        output.write_chart(
            "interval.svg",
            vec![chart(&cells)],
            &self.conditions.environment,
        )
    }

    fn violations(&self, results: &[Run]) -> Vec<String> {
        let is_default_lan = self.conditions.environment.is_default();
        cells(results)
            .iter()
            .flat_map(|cell| cell.violations(is_default_lan))
            .collect()
    }
}

impl IntervalArguments {
    /// The numbers of slow members to try in a cluster of this size.
    fn slow_counts(&self, nodes: usize) -> Vec<usize> {
        let fits = |&slow: &usize| slow <= (nodes / 4).max(1);
        match self.slow.is_empty() {
            true => DEFAULT_SLOW_COUNTS.into_iter().filter(fits).collect(),
            false => self.slow.clone(),
        }
    }

    fn experiments(&self, nodes: usize) -> Result<Vec<Experiment>, CommandError> {
        let slow_counts = self.slow_counts(nodes);
        if let Some(slow) = slow_counts
            .iter()
            .find(|slow| slow.saturating_add(2) > nodes)
        {
            let text = format!(
                "{slow} of {nodes} members cannot be slow: two must be left; give a smaller --slow"
            );
            return Err(CommandError::Usage(text));
        }

        let pattern_count = self.length.len() * self.between.len() * slow_counts.len();
        let repeats = self.anomaly.len() * self.detector.len() * self.conditions.grid().count();
        // Each pattern has seeds of its own, and all detectors and anomalies get the same ones.
        let seed_count = self.runs.saturating_mul(pattern_count as u64);
        let seeds = self.seeded.seeds(seed_count, repeats)?;

        let patterns = self.stall_patterns(&slow_counts);
        let anomalies = self
            .anomaly
            .iter()
            .filter_map(|word| Anomaly::from_word(word));
        let mut experiments = Vec::new();
        for anomaly in anomalies {
            for protocol in detectors(&self.detector) {
                let mut seeds = seeds.iter();
                for pattern in &patterns {
                    for &seed in seeds.by_ref().take(self.runs as usize) {
                        experiments.push(Experiment {
                            protocol,
                            anomaly,
                            nodes,
                            slow: pattern.slow,
                            length: pattern.length,
                            between: pattern.between,
                            lasting: Duration::from_secs(self.lasting),
                            apart: self.apart,
                            seed,
                        });
                    }
                }
            }
        }
        Ok(experiments)
    }

    /// Prints the table of one size and loss.
    fn print(&self, cells: &[Cell], output: &mut Output) -> Result<(), CommandError> {
        let together = if self.apart {
            "independently"
        } else {
            "together"
        };
        writeln!(
            output.text,
            "{} members, loss {} %: slow members stall {together} for {} s, and one host fails\n{HEADING}",
            cells[0].experiment.nodes,
            short(cells[0].loss * 100.0),
            self.lasting
        )?;
        cells.iter().try_for_each(|cell| cell.print(output.text))
    }

    /// Every combination of C, D and I.
    fn stall_patterns(&self, slow_counts: &[usize]) -> Vec<StallPattern> {
        let mut patterns = Vec::new();
        for &slow in slow_counts {
            for &length in &self.length {
                for &between in &self.between {
                    patterns.push(StallPattern {
                        slow,
                        length: Duration::from_millis(length),
                        between: Duration::from_millis(between),
                    });
                }
            }
        }
        patterns
    }
}

/// Runs with the same size, loss, detector, anomaly and number of slow members.
struct Cell<'a> {
    experiment: Experiment,
    loss: f64,
    runs: &'a [Run],
}

fn cells(results: &[Run]) -> Vec<Cell<'_>> {
    let key = |&Trial { experiment, loss }: &Trial| {
        (
            experiment.nodes,
            loss,
            experiment.anomaly,
            experiment.protocol,
            experiment.slow,
        )
    };
    let chunks = results.chunk_by(|(one, _), (other, _)| key(one) == key(other));
    chunks
        .map(|runs| {
            let (Trial { experiment, loss }, _) = runs[0];
            Cell {
                experiment,
                loss,
                runs,
            }
        })
        .collect()
}

impl Cell<'_> {
    fn sum(&self, count: fn(&Finding) -> u64) -> u64 {
        self.runs.iter().map(|(_, finding)| count(finding)).sum()
    }

    fn detector(&self) -> &'static str {
        match self.experiment.protocol {
            Protocol::RoundRobin => Protocol::RoundRobin.word(),
            other => other.as_str(),
        }
    }

    fn first_verdict_times(&self) -> Sample {
        let times = self.runs.iter().filter_map(|(_, finding)| finding.declared);
        Sample::new(times.collect())
    }

    /// The number of runs in which no member declared the failed host dead.
    fn missed(&self) -> usize {
        self.runs.len() - self.first_verdict_times().len()
    }

    fn print(&self, out: &mut dyn Write) -> Result<(), CommandError> {
        let seconds = self.runs.iter().map(|(_, finding)| finding.member_seconds);
        let seconds: f64 = seconds.sum();
        let datagrams = self.sum(|finding| finding.datagrams) as f64;
        let bytes = self.sum(|finding| finding.bytes) as f64 + HEADER_BYTES * datagrams;
        let first_verdicts = self.first_verdict_times();
        // foca reports neither suspicions nor who has reached a verdict.
        let observed =
            |count: fn(&Finding) -> u64| match self.experiment.protocol.reports_suspicions() {
                true => self.sum(count).to_string(),
                false => "-".to_owned(),
            };

        let false_deaths = observed(|finding| finding.wrong);
        let healthy_declared_dead = observed(|finding| finding.wrong_healthy);
        // This also counts members that only heard of the verdict through gossip.
        let healthy_marked_dead = self.sum(|finding| finding.held_healthy);
        let healthy_suspected = observed(|finding| finding.suspected_healthy);

        writeln!(
            out,
            "{:<8} {:<11} {:>4} {:>5} {:>6} {:>8} {:>12} {:>8} {:>8} {:>7} {:>7} {:>6} \
             {:>12.2} {:>6.0}",
            self.experiment.anomaly.as_str(),
            self.detector(),
            self.experiment.slow,
            self.runs.len(),
            false_deaths,
            healthy_declared_dead,
            healthy_marked_dead,
            healthy_suspected,
            fixed(first_verdicts.mean_or_nan(), 3),
            fixed(first_verdicts.quantile_of_trials(self.runs.len(), 0.5), 3),
            first_verdicts.format_tail(0.99, 3),
            self.missed(),
            datagrams / seconds,
            bytes / seconds
        )?;
        Ok(())
    }

    /// Describes every violated bound. The time bound applies to the lossless default LAN.
    fn violations(&self, is_default_lan: bool) -> Vec<String> {
        if self.experiment.protocol != Protocol::Rumord {
            return Vec::new();
        }

        let mut violations = Vec::new();
        let marked_dead = self.sum(|finding| finding.held_healthy);
        if marked_dead > 0 {
            violations.push(format!(
                "members that never stalled were marked dead {marked_dead} times"
            ));
        }
        if self.missed() > 0 {
            violations.push(format!("{} crashes were missed", self.missed()));
        }
        if is_default_lan && self.loss == 0.0 {
            violations.extend(self.late_verdicts());
        }

        let context = format!(
            "{} slow members ({})",
            self.experiment.slow,
            self.experiment.anomaly.as_str()
        );
        violations
            .iter()
            .map(|bound| format!("{context}: {bound}"))
            .collect()
    }

    /// Describes the mean time to the first verdict, if it exceeds its bound.
    fn late_verdicts(&self) -> Option<String> {
        let config = Profile::Lan.config();
        let bound = config.pause_tolerance + config.probe_period.mul_f64(VERDICT_PERIODS_MAX);
        let has_few_slow = self.experiment.slow * SLOW_ONE_IN <= self.experiment.nodes;

        let times = self.first_verdict_times();
        let mean = times.mean();
        let is_late = mean > bound.as_secs_f64() && times.len() >= MEAN_SAMPLES_MIN;
        (has_few_slow && is_late).then(|| format!("the mean detection time was {mean:.3} s"))
    }
}

fn record((Trial { experiment, loss }, finding): &Run) -> Value {
    let observed = |count: u64| experiment.protocol.reports_suspicions().then_some(count);
    json!({
        "detector": experiment.protocol.word(),
        "anomaly": experiment.anomaly.as_str(),
        "nodes": experiment.nodes,
        "loss": loss,
        "slow": experiment.slow,
        "length_seconds": experiment.length.as_secs_f64(),
        "between_seconds": experiment.between.as_secs_f64(),
        "lasting_seconds": experiment.lasting.as_secs_f64(),
        "apart": experiment.apart,
        "seed": experiment.seed,
        "wrong": observed(finding.wrong),
        "wrong_healthy": observed(finding.wrong_healthy),
        "held_healthy": finding.held_healthy,
        "suspected_healthy": observed(finding.suspected_healthy),
        "declared_seconds": finding.declared,
        "datagrams": finding.datagrams,
        "bytes": finding.bytes,
        "member_seconds": finding.member_seconds,
    })
}

/// False deaths of members that never stalled (FP- in the paper) against the number of slow members.
fn chart(cells: &[Cell]) -> Chart {
    let mut lines: Vec<(String, Vec<(f64, f64)>)> = Vec::new();
    let is_observable = |cell: &&Cell| cell.experiment.protocol.reports_suspicions();
    for cell in cells.iter().filter(is_observable) {
        let name = format!(
            "{} members, loss {} %, {}, {}",
            cell.experiment.nodes,
            short(cell.loss * 100.0),
            cell.detector(),
            cell.experiment.anomaly.as_str()
        );
        let false_deaths = cell.sum(|finding| finding.wrong_healthy) as f64;
        let point = (
            cell.experiment.slow as f64,
            false_deaths / cell.runs.len() as f64,
        );
        match lines.iter_mut().find(|(existing, _)| *existing == name) {
            Some((_, line)) => line.push(point),
            None => lines.push((name, vec![point])),
        }
    }

    let mut notes = vec![
        "Slow members stall repeatedly. Only false deaths of the others are counted.".to_owned(),
    ];
    if !cells.iter().all(|cell| is_observable(&cell)) {
        notes
            .push("foca is left out, because it does not report who reached a verdict.".to_owned());
    }

    let mut slow = distinct(cells.iter().map(|cell| cell.experiment.slow));
    slow.sort_unstable();
    let mark = |&slow: &usize| (slow as f64, slow.to_string());
    let series = lines.into_iter().enumerate();
    let series = series.flat_map(|(colour, (name, points))| Series::curve(name, colour, points));
    Chart {
        title: "False deaths of healthy members".to_owned(),
        across: "slow members".to_owned(),
        up: "per run".to_owned(),
        marks: slow.iter().map(mark).collect(),
        series: series.collect(),
        notes,
        ..Chart::default()
    }
}
