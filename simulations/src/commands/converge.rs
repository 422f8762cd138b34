//! The `converge` command.

pub(super) mod chart;
pub(super) mod conclusion;
pub(super) mod summary;
pub(super) mod workload;

use std::io::Write;

use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::summary::{Group, Metric, Row, groups};
use self::workload::Workload;
use super::arguments::{Running, Seeded};
use super::conditions::{Conditions, defaults};
use super::measurement::{Measurement, Output};
use super::{Trouble, files};
use crate::experiments::converge::{Dissemination, Spreader, Trial, converge_in, timeout};

/// Loss rates and the extra periods per doubling of the cluster. Fitted from 16 to 4096 members,
/// with at least 10,000 simulated infections each: round-robin targets at fixed random phases,
/// pushing in the ping and pulling in the ack.
const REFERENCE: [(f64, f64); 3] = [(0.0, 0.582), (0.1, 0.787), (0.3, 1.212)];

#[derive(Debug, Args, Serialize, Deserialize)]
#[command(mut_args(defaults("16..4096", "0,0.1,0.3")))]
pub struct ConvergeArguments {
    /// Changes per run [default: 10, or --together if that is more]
    #[arg(long, value_parser = value_parser!(u32).range(1..=1_000_000))]
    changes: Option<u32>,
    /// Changes that start at once, limited to half the cluster size [default: 1, or 10 for
    /// piggybacking]
    #[arg(long, value_parser = value_parser!(u32).range(1..=1_000_000))]
    together: Option<u32>,
    /// Measure SWIM-style piggybacking alone, in probe periods (round-robin probes without push,
    /// anti-entropy or failure detection)
    #[arg(long)]
    infection: bool,
    /// Measure both rumord and SWIM-style piggybacking
    #[arg(long, conflicts_with = "infection")]
    #[serde(default)]
    both: bool,
    /// Runs per size and loss rate [default: 20 for small clusters, down to 1 for large ones]
    #[arg(long, value_parser = value_parser!(u64).range(1..))]
    runs: Option<u64>,
    #[command(flatten)]
    #[serde(flatten)]
    seeded: Seeded,
    #[command(flatten)]
    #[serde(flatten)]
    conditions: Conditions,
}

impl Measurement for ConvergeArguments {
    const NAME: &'static str = "converge";
    type Run = Trial;
    type Finding = Dissemination;

    fn running(&self) -> &Running {
        &self.seeded.running
    }

    fn conditions(&self) -> Option<&Conditions> {
        Some(&self.conditions)
    }

    fn changing(&self) -> usize {
        self.workload().changes()
    }

    /// Largest first, so that no long run is left for the end.
    fn runs(&self) -> Result<Vec<Trial>, Trouble> {
        self.conditions
            .require_nodes(2, "a change needs two members to spread")?;
        let spreaders: &[Spreader] = match (self.both, self.infection) {
            (true, _) => &[Spreader::Product, Spreader::Infection],
            (_, true) => &[Spreader::Infection],
            _ => &[Spreader::Product],
        };
        let workload = self.workload();
        let kinds = self.conditions.grid().count() * spreaders.len();
        let mut trials = Vec::new();
        for (nodes, loss) in self.conditions.grid() {
            let seeds = self.seeded.seeds(workload.runs(nodes), kinds)?;
            for &spreader in spreaders {
                let trial = |&seed: &u64| workload.trial(spreader, nodes, loss, seed);
                trials.extend(seeds.iter().map(trial));
            }
        }
        trials.sort_by_key(|trial| std::cmp::Reverse(trial.nodes));
        Ok(trials)
    }

    fn cost(&self, trial: &Trial) -> u64 {
        trial.nodes as u64
    }

    fn measure(&self, trial: &Trial) -> Dissemination {
        converge_in(&self.conditions.environment, trial)
    }

    fn report(&self, found: &[(Trial, Dissemination)], output: &mut Output) -> Result<(), Trouble> {
        let groups = groups(&self.conditions, found);
        for group in &groups {
            print(group, output.text)?;
        }
        export(&groups, output)?;
        // The times of the two protocols have different units.
        let main = if self.both {
            Metric::Rounds
        } else {
            Metric::Time
        };
        for (name, chart) in [
            ("converge.svg", chart::by_size(&groups, main)),
            ("converge-hops.svg", chart::by_size(&groups, Metric::Hops)),
            ("converge-rounds.svg", chart::informed(&groups)),
        ] {
            files::write(output.directory, name, &chart.draw())?;
        }
        Ok(())
    }

    fn conclusion(&self, found: &[(Trial, Dissemination)]) -> Vec<String> {
        let groups = groups(&self.conditions, found);
        let adaptive = self.conditions.environment.spec.fanout.is_none();
        let mut sentences = conclusion::notes(&groups, adaptive);
        sentences.extend(conclusion::conclusions(&groups));
        sentences
    }

    fn broken(&self, found: &[(Trial, Dissemination)]) -> Vec<String> {
        let seconds = timeout(&self.conditions.environment).as_secs();
        match found.iter().map(|(_, run)| run.times.lost).sum::<usize>() {
            0 => Vec::new(),
            lost => vec![format!(
                "{lost} changes did not reach all members within {seconds} s"
            )],
        }
    }
}

impl ConvergeArguments {
    fn workload(&self) -> Workload {
        Workload {
            changes: self.changes.map(|count| count as usize),
            together: self.together.map(|count| count as usize),
            runs: self.runs,
        }
    }
}

/// Writes the rows, the fits and the informed fraction per round.
pub(super) fn export(groups: &[Group], output: &Output) -> Result<(), Trouble> {
    let fits = |metrics: &[Metric]| -> Vec<Value> {
        groups
            .iter()
            .flat_map(|group| metrics.iter().flat_map(|&metric| group.fit_records(metric)))
            .collect()
    };
    let mut records: Vec<Value> = groups.iter().flat_map(Group::records).collect();
    files::write(output.directory, "converge.csv", &files::csv(&records)?)?;
    records.extend(fits(&[Metric::Time]));
    files::write(output.directory, "converge.jsonl", &files::lines(&records))?;
    files::export(output.directory, "converge-fits", &fits(&Metric::ALL))?;
    let rounds: Vec<Value> = groups.iter().flat_map(Group::round_records).collect();
    files::export(output.directory, "converge-rounds", &rounds)
}

fn print(group: &Group, out: &mut dyn Write) -> Result<(), Trouble> {
    let unit = group.unit(Metric::Time);
    writeln!(
        out,
        "time for a change to reach all members, in {unit}: {}",
        group.heading()
    )?;
    writeln!(
        out,
        "members changes      mean    median     p99.9       max  lost datagrams  bytes  hops  \
         rounds"
    )?;
    for row in &group.rows {
        let Row {
            nodes,
            changes,
            lost,
            datagrams,
            bytes,
            ..
        } = row;
        let [p50, p999, max] =
            [0.5, 0.999, 1.0].map(|share| row.sample(Metric::Time).quantile(share));
        let [mean, hops, rounds] = Metric::ALL.map(|metric| row.mean(metric));
        writeln!(
            out,
            "{nodes:>7} {changes:>7} {mean:>9.3} {p50:>9.3} {p999:>9.3} {max:>9.3} {lost:>5} \
             {datagrams:>9.1} {bytes:>6.0} {hops:>5.1} {rounds:>7.1}"
        )?;
    }
    for metric in Metric::ALL {
        let unit = group.unit(metric);
        for (label, line) in group.fits(metric) {
            let (slope, margin) = (line.slope, line.slope_margin);
            writeln!(
                out,
                "  {label}: {slope:+.3} {unit} per doubling (95 % confidence {:.3} to {:.3}, R² \
                 {:.3})",
                slope - margin,
                slope + margin,
                line.r_squared
            )?;
        }
    }
    let reference = REFERENCE.iter().find(|&&(loss, _)| loss == group.loss);
    if let (Spreader::Infection, Some((_, slope))) = (group.spreader, reference) {
        writeln!(
            out,
            "  reference, 16 to 4096 members: {slope:+.3} periods per doubling"
        )?;
    }
    Ok(writeln!(out, "{}.\n", group.round_definition())?)
}
