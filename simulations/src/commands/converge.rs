//! The `converge` command: how long a change takes to reach all members, by cluster size and loss rate.
//!
//! A change spreads either by rumord's own gossip ([`Spreader::Product`]) or, for comparison, only
//! by piggybacking on probes as in SWIM ([`Spreader::Infection`]). A *group* holds the results of one
//! of these protocols at one fanout and loss rate, and is printed as one table with a row per size.

pub(super) mod chart;
pub(super) mod conclusion;
mod growth;
pub(super) mod summary;
mod table;
pub(super) mod workload;

use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::summary::{Group, Metric, groups};
use self::workload::ChangeWorkload;
use super::arguments::{Running, Seeded};
use super::conditions::{Conditions, default_loss, default_nodes, several_fanouts};
use super::measurement::{Measurement, Output};
use super::{CommandError, files, zones};
use crate::experiments::converge::{Change, Dissemination, Spreader, Trial, converge_in, timeout};

const HEALTH_HINT: &str = "A health change takes a cheaper path than a refutation, and is much slower \
    under loss. --health measures it, and `rumord-sim report --loss 0,1%` compares the two.";

#[derive(Debug, Args, Serialize, Deserialize)]
#[command(mut_args(default_nodes("16..512")), mut_args(default_loss("0,0.1")))]
#[command(mut_args(several_fanouts))]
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
    /// Measure a change of a service's health [default: a refutation, or with zones a tag change]
    #[arg(long, conflicts_with_all = ["infection", "both"])]
    #[serde(default)]
    health: bool,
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

    fn changing_members(&self) -> usize {
        self.workload().changes()
    }

    fn runs(&self) -> Result<Vec<Trial>, CommandError> {
        self.conditions
            .require_nodes(2, "a change needs two members to spread")?;
        let mut variants = Vec::new();
        if !self.infection {
            let fanouts = self.conditions.environment.spec.fanouts().iter();
            variants.extend(fanouts.map(|&fanout| (Spreader::Product, fanout)));
        }
        if self.infection || self.both {
            variants.push((Spreader::Infection, None));
        }

        let workload = self.workload();
        let row_count = self.conditions.grid().count() * variants.len();
        let mut trials = Vec::new();
        for (nodes, loss) in self.conditions.grid() {
            let seeds = self.seeded.seeds(workload.runs(nodes), row_count)?;
            for &(spreader, fanout) in &variants {
                let trial = |&seed: &u64| workload.trial(spreader, fanout, nodes, loss, seed);
                trials.extend(seeds.iter().map(trial));
            }
        }

        // Shards refer to runs by their index in this order. The order of execution comes from `row`.
        trials.sort_by_key(|trial| std::cmp::Reverse(trial.nodes));
        Ok(trials)
    }

    /// Orders rows by protocol (rumord first), then by fanout and loss rate as given, then by size.
    fn row(&self, trial: &Trial) -> Option<impl Ord> {
        let fanouts = self.conditions.environment.spec.fanouts();
        let fanout_index = fanouts.iter().position(|&fanout| fanout == trial.fanout);
        let losses = &self.conditions.loss;
        let loss_index = losses.iter().position(|&loss| loss == trial.loss);
        let is_piggybacking = trial.spreader == Spreader::Infection;
        Some((is_piggybacking, fanout_index, loss_index, trial.nodes))
    }

    fn cost(&self, trial: &Trial) -> u64 {
        trial.nodes as u64
    }

    fn measure(&self, trial: &Trial) -> Dissemination {
        converge_in(&self.conditions.environment, trial, self.change())
    }

    fn show(
        &self,
        results: &[(Trial, Dissemination)],
        output: &mut Output,
    ) -> Result<(), CommandError> {
        let groups = groups(&self.conditions, self.change(), results);
        let group = &groups[groups.len() - 1];
        let (trial, _) = &results[results.len() - 1];
        let largest_size = self.conditions.nodes.iter().copied().max().unwrap_or(0);

        // The newest row may be the first of its table, the last, or both.
        if group.rows.len() == 1 {
            let largest_trial = Trial {
                nodes: largest_size,
                ..*trial
            };
            table::print_heading(group, largest_trial.concurrency(), output.text)?;
        }
        table::print_row(&group.rows[group.rows.len() - 1], output.text)?;
        if trial.nodes == largest_size {
            table::print_fits(group, output.text)?;
        }
        Ok(())
    }

    fn report(
        &self,
        results: &[(Trial, Dissemination)],
        output: &mut Output,
    ) -> Result<(), CommandError> {
        let groups = groups(&self.conditions, self.change(), results);
        export(Self::NAME, &groups, output)?;

        // The zone tables have no column for the protocol, so with --both they show only rumord.
        let runs = results
            .iter()
            .filter(|(trial, _)| !self.both || trial.spreader == Spreader::Product);
        let runs = Vec::from_iter(runs.map(|(trial, run)| zones::Run {
            nodes: trial.nodes,
            loss: trial.loss,
            fanout: trial.fanout,
            changes: trial.changes,
            results: &run.zones,
        }));
        zones::report(Self::NAME, &self.conditions, &runs, output)?;

        // Only in rounds can the growth of both protocols share a linear axis.
        let growth_metric = if self.both {
            Metric::Rounds
        } else {
            Metric::Time
        };
        let times = chart::times(&Vec::from_iter(&groups));
        for (name, panels) in [
            (
                "converge.svg",
                vec![times, chart::by_size(&groups, growth_metric)],
            ),
            (
                "converge-hops.svg",
                vec![chart::by_size(&groups, Metric::Hops)],
            ),
            ("converge-rounds.svg", chart::informed_per_round(&groups)),
        ] {
            output.write_chart(name, panels, &self.conditions.environment)?;
        }
        Ok(())
    }

    fn conclusion(&self, results: &[(Trial, Dissemination)]) -> Vec<String> {
        let groups = groups(&self.conditions, self.change(), results);
        let mut sentences = conclusion::notes(&groups);
        if self.change() == Change::Refutation && !self.infection {
            sentences.push(HEALTH_HINT.to_owned());
        }
        sentences.extend(conclusion::conclusions(&groups));
        sentences
    }

    fn violations(&self, results: &[(Trial, Dissemination)]) -> Vec<String> {
        let seconds = timeout(&self.conditions.environment).as_secs();
        match results.iter().map(|(_, run)| run.times.lost).sum::<usize>() {
            0 => Vec::new(),
            lost => vec![format!(
                "{lost} changes did not reach all members within {seconds} s"
            )],
        }
    }
}

impl ConvergeArguments {
    fn change(&self) -> Change {
        match self.health {
            true => Change::Health,
            false => Change::default_in(&self.conditions.environment),
        }
    }

    fn workload(&self) -> ChangeWorkload {
        ChangeWorkload {
            changes: self.changes.map(|count| count as usize),
            together: self.together.map(|count| count as usize),
            runs: self.runs,
        }
    }
}

/// Writes the rows, the fits and the informed fraction per round.
pub(super) fn export(name: &str, groups: &[Group], output: &Output) -> Result<(), CommandError> {
    let fits = |metrics: &[Metric]| -> Vec<Value> {
        groups
            .iter()
            .flat_map(|group| metrics.iter().flat_map(|&metric| group.fit_records(metric)))
            .collect()
    };

    let mut records: Vec<Value> = groups.iter().flat_map(Group::records).collect();
    files::write(
        output.directory,
        &format!("{name}.csv"),
        &files::csv(&records)?,
    )?;
    records.extend(fits(&[Metric::Time]));
    files::write(
        output.directory,
        &format!("{name}.jsonl"),
        &files::lines(&records),
    )?;
    files::export(
        output.directory,
        &format!("{name}-fits"),
        &fits(&Metric::ALL),
    )?;

    let rounds: Vec<Value> = groups.iter().flat_map(Group::round_records).collect();
    files::export(output.directory, &format!("{name}-rounds"), &rounds)
}
