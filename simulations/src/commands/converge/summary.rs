//! Groups the runs of `converge` by protocol, fanout, loss rate and size, and computes their statistics.
//!
//! [`Spreader::Product`] is rumord's own gossip, and [`Spreader::Infection`] is SWIM-style
//! piggybacking on probes. A change is *lost* if it did not reach all members in time.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use crate::commands::conditions::{Conditions, distinct};
use crate::environment::Environment;
use crate::environment::spec::Fanout;
use crate::experiments::converge::{Change, Dissemination, NARROW_MAX, Spreader, Trial};
use crate::report::fit::{Line, Sample};
use crate::report::number::fixed;
use crate::report::svg::short;

/// The factor by which a median may exceed its prediction by chance.
const PREDICTION_FACTOR: f64 = 1.25;
/// A change that takes this many rounds per hop has waited for a retransmission.
const LATE_FACTOR: f64 = 5.0;

type Run = (Trial, Dissemination);

/// A measure of how long a change takes to reach all members.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Metric {
    /// Milliseconds for rumord, and probe periods for piggybacking.
    Time,
    /// The longest forwarding chain.
    Hops,
    /// The time divided by [`Spreader::round`].
    Rounds,
}

impl Metric {
    pub const ALL: [Metric; 3] = [Metric::Time, Metric::Hops, Metric::Rounds];
}

/// A timer for which most changes wait, so that their time does not measure gossip rounds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// The first push misses a member, which gets the change only when it is retransmitted.
    Retransmission,
    /// Acks arrive after their timeout, so members back off and send changes in batches.
    Batch,
}

/// The results of one protocol at one fanout and loss rate.
pub struct Group {
    pub spreader: Spreader,
    pub change: Change,
    pub loss: f64,
    /// The length of one gossip round.
    pub round: Duration,
    pub fanout: Fanout,
    /// One row per size, smallest first.
    pub rows: Vec<Row>,
}

/// The runs of one size.
pub struct Row {
    pub nodes: usize,
    pub changes: usize,
    /// The largest number of changes that spread at the same time.
    pub together: usize,
    /// The changes that did not reach all members in time.
    pub lost: usize,
    /// Datagrams per member and change.
    pub datagrams: f64,
    /// Bytes per member and change.
    pub bytes: f64,
    /// The fraction of members informed by the end of each round, until it reaches 1.
    pub informed: Vec<f64>,
    /// The prediction of `informed`; empty without one.
    pub predicted: Vec<f64>,
    /// The predicted median of [`Metric::Time`].
    pub predicted_median: Option<f64>,
    /// The timer that dominates this row's times, if any.
    pub wait: Option<Wait>,
    first_seed: u64,
    /// Indexed by [`Metric`].
    samples: [Sample; 3],
}

/// Groups runs by protocol, fanout and loss, with rumord first.
pub fn groups(conditions: &Conditions, change: Change, runs: &[Run]) -> Vec<Group> {
    let mut variants = distinct(runs.iter().map(|(trial, _)| (trial.spreader, trial.fanout)));
    variants.sort_by_key(|&(spreader, _)| spreader == Spreader::Infection);

    let mut groups = Vec::new();
    for (spreader, fanout) in variants {
        let round = spreader.round(&conditions.environment);
        for &loss in &conditions.loss {
            let mut sizes: BTreeMap<usize, Vec<&Run>> = BTreeMap::new();
            for run in runs.iter().filter(|(trial, _)| {
                (trial.spreader, trial.fanout, trial.loss) == (spreader, fanout, loss)
            }) {
                sizes.entry(run.0.nodes).or_default().push(run);
            }

            let rows = sizes
                .values()
                .map(|runs| Row::new(runs, &conditions.environment))
                .collect();
            groups.push(Group {
                spreader,
                change,
                loss,
                round,
                fanout,
                rows,
            });
        }
    }

    groups.retain(|group| !group.rows.is_empty());
    groups
}

/// The informed fraction if the number of informed members doubles in every round.
fn doubling_model(round: f64, nodes: usize) -> f64 {
    (libm::exp2(round) / nodes as f64).min(1.0)
}

/// Accumulates the runs' counts per round as fractions of `total`, until they reach 1.
fn cumulative_fractions<'a>(
    runs: impl Iterator<Item = &'a Vec<u64>> + Clone,
    total: usize,
) -> Vec<f64> {
    let rounds = runs.clone().map(Vec::len).max().unwrap_or(0);
    let mut fractions = Vec::new();
    let mut count = 0;
    while fractions.len() < rounds && count < total as u64 {
        count += runs
            .clone()
            .filter_map(|counts| counts.get(fractions.len()))
            .sum::<u64>();
        fractions.push(count as f64 / total as f64);
    }
    fractions
}

impl Row {
    fn new(runs: &[&Run], environment: &Environment) -> Self {
        let first_trial = runs[0].0;
        let Trial {
            nodes,
            spreader,
            seed,
            ..
        } = first_trial;
        let results = || runs.iter().map(|(_, result)| result);
        let changes: usize = runs.iter().map(|(trial, _)| trial.changes).sum();
        let per_member_and_change = |total: u64| total as f64 / (changes * nodes) as f64;

        let times = |unit_ms: f64| {
            Sample::new(
                results()
                    .flat_map(|result| &result.times.milliseconds)
                    .map(|ms| ms / unit_ms)
                    .collect(),
            )
        };
        let round_ms = spreader.round(environment).as_secs_f64() * 1000.0;
        let unit_ms = match spreader {
            Spreader::Product => 1.0,
            Spreader::Infection => round_ms,
        };

        let hops = results().flat_map(|result| &result.hops);
        let hops = Sample::new(hops.map(|&hops| hops.into()).collect());

        let predictions = || results().filter_map(|result| result.predicted.as_ref());
        let predicted = predictions().flat_map(|prediction| &prediction.milliseconds);
        let predicted = Sample::new(predicted.map(|ms| ms / unit_ms).collect());

        let mut row = Row {
            nodes,
            changes,
            together: first_trial.concurrency(),
            lost: results().map(|result| result.times.lost).sum(),
            datagrams: per_member_and_change(results().map(|result| result.times.datagrams).sum()),
            bytes: results()
                .map(|result| result.bytes)
                .sum::<Option<u64>>()
                .map_or(f64::NAN, per_member_and_change),
            informed: cumulative_fractions(
                results().map(|result| &result.informed),
                changes * nodes,
            ),
            predicted: cumulative_fractions(
                predictions().map(|prediction| &prediction.informed),
                predicted.len() * nodes,
            ),
            predicted_median: (!predicted.is_empty()).then(|| predicted.quantile(0.5)),
            wait: None,
            first_seed: seed,
            samples: [times(unit_ms), hops, times(round_ms)],
        };

        if spreader == Spreader::Product && row.together == 1 {
            row.wait = row.find_wait(environment, &first_trial);
        }
        row
    }

    /// The timer for which most changes waited, if any. A long median alone is not enough: the
    /// conditions must also explain the wait, so that a slow protocol is not excused.
    fn find_wait(&self, environment: &Environment, trial: &Trial) -> Option<Wait> {
        let config = &environment.config;
        let latency = environment.highest_latency();
        let ms = |time: Duration| time.as_secs_f64() * 1000.0;
        let median = self.sample(Metric::Time).quantile(0.5);

        let expected = self.predicted_median.unwrap_or(median);
        let acks_are_late = 2 * latency > config.ack_timeout;
        if acks_are_late && median > PREDICTION_FACTOR * expected {
            return Some(Wait::Batch);
        }

        // Without a retransmission, each hop takes one push delay and one link's latency.
        let transit_ms = self.mean(Metric::Hops) * ms(config.push_delay + latency);
        // A push can miss a member through loss, or because the user has fixed the fanout.
        let push_can_miss = trial.loss > 0.0 || trial.fanout.is_some();
        (push_can_miss && median > transit_ms + ms(config.push_gap / 4))
            .then_some(Wait::Retransmission)
    }

    /// The median rounds, or a dash if the changes waited for a timer.
    pub fn format_rounds(&self) -> String {
        match self.wait {
            Some(_) => "-".to_owned(),
            None => fixed(self.quantile(Metric::Rounds, 0.5), 1),
        }
    }

    pub fn sample(&self, metric: Metric) -> &Sample {
        &self.samples[metric as usize]
    }

    /// A quantile of all changes, or NaN if it falls among the lost ones.
    pub fn quantile(&self, metric: Metric, share: f64) -> f64 {
        let sample = self.sample(metric);
        sample.quantile_of_trials(sample.len() + self.lost, share)
    }

    /// The mean, or NaN without data.
    pub fn mean(&self, metric: Metric) -> f64 {
        self.sample(metric).mean_or_nan()
    }
}

impl Group {
    pub fn protocol(&self) -> &'static str {
        match self.spreader {
            Spreader::Product => "rumord",
            Spreader::Infection => "SWIM piggybacking",
        }
    }

    pub fn label(&self) -> String {
        let subject = match self.change {
            Change::Health => self.change.name(),
            Change::Refutation | Change::Tag => self.protocol(),
        };
        format!("{subject}, {}", self.conditions())
    }

    /// The loss rate, and the fanout if it is fixed.
    pub fn conditions(&self) -> String {
        let loss = format!("loss {} %", short(self.loss * 100.0));
        match self.fanout {
            Some(peers) => format!("{loss}, fanout {peers}"),
            None => loss,
        }
    }

    /// Whether members push to more peers under loss and in large clusters.
    pub fn has_adaptive_fanout(&self) -> bool {
        self.spreader == Spreader::Product && self.fanout.is_none()
    }

    /// Whether the groups differ only in their loss rate.
    pub fn is_same_variant(&self, other: &Group) -> bool {
        (self.spreader, self.fanout) == (other.spreader, other.fanout)
    }

    /// The number of changes that waited for a retransmission, and that of all completed ones. It is
    /// `None` if none waited, or if batches may have caused the delay instead.
    pub fn retransmitted(&self) -> Option<(usize, usize)> {
        let count_late = |row: &Row| {
            let limit = LATE_FACTOR * row.mean(Metric::Hops);
            let rounds = row.sample(Metric::Rounds).sorted().iter();
            rounds.filter(|&&rounds| rounds > limit).count()
        };
        let late: usize = self.rows.iter().map(count_late).sum();
        let all = self
            .rows
            .iter()
            .map(|row| row.sample(Metric::Time).len())
            .sum();

        let push_can_miss =
            self.spreader == Spreader::Product && (self.loss > 0.0 || self.fanout.is_some());
        let has_batches =
            self.together() > 1 || self.rows.iter().any(|row| row.wait == Some(Wait::Batch));
        (push_can_miss && !has_batches && late > 0).then_some((late, all))
    }

    /// The largest number of changes that spread at the same time.
    pub fn together(&self) -> usize {
        self.rows.iter().map(|row| row.together).max().unwrap_or(1)
    }

    /// The label, with the concurrency of the changes.
    pub fn heading(&self, together: usize) -> String {
        match together {
            1 => format!("{}, one change at a time", self.label()),
            many => format!("{}, up to {many} changes at once", self.label()),
        }
    }

    pub fn unit(&self, metric: Metric) -> &'static str {
        match (metric, self.spreader) {
            (Metric::Time, Spreader::Product) => "ms",
            (Metric::Time, Spreader::Infection) => "periods",
            (Metric::Hops, _) => "hops",
            (Metric::Rounds, _) => "rounds",
        }
    }

    /// The milliseconds in one unit of [`Metric::Time`].
    pub fn time_unit_ms(&self) -> f64 {
        match self.spreader {
            Spreader::Product => 1.0,
            Spreader::Infection => self.round.as_secs_f64() * 1000.0,
        }
    }

    pub fn round_definition(&self) -> String {
        let meaning = match self.spreader {
            Spreader::Product => "the push delay plus the one-way latency",
            Spreader::Infection => "the probe period",
        };
        format!(
            "One round of {} is {}, {meaning}",
            self.protocol(),
            self.round_length()
        )
    }

    pub fn round_length(&self) -> String {
        format!("{:?}", Duration::from_micros(self.round.as_micros() as u64))
    }

    /// The samples of `metric`, each with the base 2 logarithm of its cluster size.
    ///
    /// Rows with lost changes are left out, because they would look too fast. So are the rounds of
    /// rows that waited for a timer, because that time is not spent on gossip.
    pub fn samples(&self, metric: Metric) -> impl Iterator<Item = (f64, &Sample)> {
        let rows = self
            .rows
            .iter()
            .filter(move |row| row.lost == 0 && !row.sample(metric).is_empty())
            .filter(move |row| metric != Metric::Rounds || row.wait.is_none());
        rows.map(move |row| (libm::log2(row.nodes as f64), row.sample(metric)))
    }

    /// A statistic against the base 2 logarithm of the size.
    pub fn points(&self, metric: Metric, statistic: fn(&Sample) -> f64) -> Vec<(f64, f64)> {
        let samples = self.samples(metric);
        samples.map(|(x, sample)| (x, statistic(sample))).collect()
    }

    /// Labelled fits against log2 N. Rounds have a fit of their median, like their column, and the other metrics one of their mean.
    ///
    /// Time has up to two more. One covers only the sizes up to [`NARROW_MAX`], above which the
    /// fanout grows. The other fits the median, because under loss the few changes that need a
    /// retransmission dominate the mean.
    pub fn fits(&self, metric: Metric) -> Vec<(&'static str, Line)> {
        let means = self.points(metric, Sample::mean);
        let median = (
            "median",
            Line::through(&self.points(metric, |sample| sample.quantile(0.5))),
        );
        let mut fits = Vec::new();
        if metric != Metric::Rounds {
            fits.push(("mean", Line::through(&means)));
        }
        if metric == Metric::Time {
            let narrow = means.partition_point(|&(x, _)| x <= libm::log2(NARROW_MAX as f64));
            if narrow < means.len() {
                fits.push(("mean up to 2000", Line::through(&means[..narrow])));
            }
        }
        if metric != Metric::Hops {
            fits.push(median);
        }

        fits.into_iter()
            .filter_map(|(label, line)| Some((label, line?)))
            .collect()
    }

    /// One record per size, for export.
    pub fn records(&self) -> impl Iterator<Item = Value> {
        self.rows.iter().map(|row| {
            let mut record = json!({
                "protocol": self.protocol(),
                "change": self.change.name(),
                "nodes": row.nodes,
                "loss": self.loss,
                "fanout": self.fanout,
                "seed": row.first_seed,
                "changes": row.changes,
                "together": row.together,
                "lost": row.lost,
                "round_ms": self.round.as_secs_f64() * 1000.0,
                "datagrams_per_member_and_change": row.datagrams,
                "bytes_per_member_and_change": row.bytes,
            });

            for metric in Metric::ALL {
                let unit = self.unit(metric);
                for (name, share) in [("p50", 0.5), ("p99", 0.99), ("p999", 0.999), ("max", 1.0)] {
                    record[format!("{name}_{unit}")] = row.quantile(metric, share).into();
                }
                record[format!("mean_{unit}")] = row.mean(metric).into();
            }
            record[format!("predicted_p50_{}", self.unit(Metric::Time))] =
                row.predicted_median.into();
            record
        })
    }

    pub fn fit_records(&self, metric: Metric) -> impl Iterator<Item = Value> {
        self.fits(metric).into_iter().map(move |(label, line)| {
            json!({
                "fit": format!("{label} in {} = start + slope * log2(nodes)", self.unit(metric)),
                "protocol": self.protocol(),
                "loss": self.loss,
                "fanout": self.fanout,
                "start": line.start,
                "slope": line.slope,
                "slope_margin_95": line.slope_margin,
                "r_squared": line.r_squared,
            })
        })
    }

    /// One record per size and round, with the measured and the predicted informed fraction.
    pub fn round_records(&self) -> impl Iterator<Item = Value> {
        self.rows.iter().flat_map(move |row| {
            row.informed
                .iter()
                .enumerate()
                .map(move |(round, fraction)| {
                    json!({
                        "protocol": self.protocol(),
                        "nodes": row.nodes,
                        "loss": self.loss,
                        "fanout": self.fanout,
                        "round": round,
                        "informed": fraction,
                        "doubling_model": doubling_model(round as f64, row.nodes),
                        "predicted": row.predicted.get(round).or(row.predicted.last()),
                    })
                })
        })
    }
}
