//! Statistics of failure detection over a cell: the runs that differ only in their seed.
//!
//! A *mistake* is a period in which a running member is wrongly suspected or listed as dead.

use serde_json::{Value, json};

use super::Run;
use crate::commands::files;
use crate::experiments::detect::{
    Crash, DetectionTrial, Finding, Mistakes, StallingTotals, Workload,
};
use crate::report::fit::Sample;
use crate::report::svg::short;

/// IP and UDP headers of one datagram.
const HEADER_BYTES: f64 = 28.0;
const SECONDS_PER_HOUR: f64 = 3600.0;
/// The exported figures that foca lacks, because it reports neither suspicions nor who has reached a verdict.
const UNOBSERVABLE: [&str; 5] = [
    "/suspected_seconds",
    "/suspicions",
    "/deaths/accusations",
    "/stalling/false_suspicions",
    "/stalling/false_suspicions_per_member_hour",
];

/// Runs with the same parameters.
pub struct Cell<'a> {
    /// The parameters, with the seed of the first run.
    pub trial: DetectionTrial,
    /// The runs.
    pub runs: &'a [Run],
}

/// The outgoing traffic per member and second.
pub struct Traffic {
    pub datagrams: f64,
    /// Includes the IP and UDP headers.
    pub bytes: f64,
}

/// Mistakes of one kind over all runs of a cell. The symbols are those of Chen, Toueg and Aguilera.
pub struct MistakeStats {
    /// Verdicts that members reached from their own evidence.
    pub accusations: u64,
    /// The duration of each mistake in seconds (T_M).
    pub durations: Sample,
    /// The share of time in which one member's view of another is wrong (1 - P_A).
    pub wrong_view_share: f64,
    member_seconds: f64,
}

impl MistakeStats {
    /// The number of mistakes.
    pub fn mistakes(&self) -> usize {
        self.durations.len()
    }

    /// Mean seconds from one mistake about a member to the next; `None` where there was none.
    pub fn recurrence(&self) -> Option<f64> {
        (self.mistakes() > 0).then(|| self.member_seconds / self.mistakes() as f64)
    }

    /// Mistakes about one member per hour: lambda_M.
    pub fn per_hour(&self) -> f64 {
        self.mistakes() as f64 / self.member_seconds * SECONDS_PER_HOUR
    }

    fn record(&self) -> Value {
        json!({
            "accusations": self.accusations,
            "mistakes": self.mistakes(),
            "mistake_recurrence_seconds": self.recurrence(),
            "mistake_rate_per_hour": self.per_hour(),
            "mistake_duration_seconds": quantiles(&self.durations),
            "query_accuracy": 1.0 - self.wrong_view_share,
        })
    }
}

impl<'a> Cell<'a> {
    /// Groups consecutive runs that differ only in seed.
    pub fn all(runs: &'a [Run]) -> Vec<Self> {
        let without_seed = |(trial, _): &Run| DetectionTrial { seed: 0, ..*trial };
        let cells = runs.chunk_by(|one, other| without_seed(one) == without_seed(other));
        cells
            .map(|runs| Cell {
                trial: runs[0].0,
                runs,
            })
            .collect()
    }

    /// The result of each run.
    pub fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.runs
            .iter()
            .map(|(_, observation)| &observation.finding)
    }

    /// The totals of the stalling members, if there are any.
    pub fn stalling(&self) -> Option<StallingTotals> {
        let runs = self
            .runs
            .iter()
            .filter_map(|(_, observation)| observation.stalling);
        runs.reduce(|sum, run| StallingTotals {
            false_suspicions: sum.false_suspicions + run.false_suspicions,
            member_seconds: sum.member_seconds + run.member_seconds,
        })
    }

    /// The number of crashes, including undetected ones.
    pub fn crashes(&self) -> usize {
        self.findings().map(|finding| finding.crashes.len()).sum()
    }

    /// The seconds from each crash to the first suspicion.
    pub fn first_suspicion_times(&self) -> Sample {
        self.times(|crash| crash.suspected)
    }

    /// The seconds from each crash to the first dead verdict.
    pub fn first_verdict_times(&self) -> Sample {
        self.times(|crash| crash.declared)
    }

    /// The seconds from each crash until all members listed the crashed one as dead.
    pub fn dead_on_all_times(&self) -> Sample {
        self.times(|crash| crash.known)
    }

    /// A sample of one timing over all crashes that have it.
    fn times(&self, select: impl Fn(&Crash) -> Option<f64>) -> Sample {
        let crashes = self.findings().flat_map(|finding| &finding.crashes);
        Sample::new(crashes.filter_map(select).collect())
    }

    /// Total running time of all members, in seconds.
    pub fn member_seconds(&self) -> f64 {
        let seconds = self.findings().map(|finding| finding.member_seconds);
        seconds.fold(0.0, |sum, seconds| sum + seconds)
    }

    pub fn false_suspicions(&self) -> MistakeStats {
        self.mistake_stats(|finding| &finding.suspicions)
    }

    pub fn false_deaths(&self) -> MistakeStats {
        self.mistake_stats(|finding| &finding.deaths)
    }

    fn mistake_stats(&self, select: impl Fn(&Finding) -> &Mistakes) -> MistakeStats {
        let member_seconds = self.member_seconds();
        let mut accusations = 0;
        let mut lengths = Vec::new();
        let mut wrong_pair_seconds = 0.0;
        for mistakes in self.findings().map(select) {
            accusations += mistakes.accusations;
            lengths.extend(&mistakes.lengths);
            wrong_pair_seconds += mistakes.pair_seconds;
        }

        let other_members = self.trial.nodes.saturating_sub(1) as f64;
        MistakeStats {
            accusations,
            durations: Sample::new(lengths),
            wrong_view_share: wrong_pair_seconds / (member_seconds * other_members),
            member_seconds,
        }
    }

    pub fn traffic(&self) -> Traffic {
        let seconds = self.member_seconds();
        let sum = |select: fn(&Finding) -> u64| self.findings().map(select).sum::<u64>() as f64;
        let datagrams = sum(|finding| finding.datagrams);
        let bytes = sum(|finding| finding.bytes) + HEADER_BYTES * datagrams;
        Traffic {
            datagrams: datagrams / seconds,
            bytes: bytes / seconds,
        }
    }

    pub fn reports_suspicions(&self) -> bool {
        self.trial.protocol.reports_suspicions()
    }

    /// The detector's display name.
    pub fn detector(&self) -> &'static str {
        self.trial.protocol.as_str()
    }

    /// The loss model, formatted for display.
    pub fn loss(&self) -> String {
        let percent = short(self.trial.loss * 100.0);
        match self.trial.burst {
            Some(mean) if self.trial.loss > 0.0 => {
                format!("loss {percent} % in bursts of {} s", mean.as_secs_f64())
            }
            _ => format!("loss {percent} %"),
        }
    }

    /// The statistics as JSON.
    pub fn record(&self) -> Value {
        let Traffic { datagrams, bytes } = self.traffic();
        let mut record = parameters(&self.trial);
        let figures = json!({
            "runs": self.runs.len(),
            "crashes": self.crashes(),
            "suspected_seconds": quantiles(&self.first_suspicion_times()),
            "declared_seconds": quantiles(&self.first_verdict_times()),
            "known_seconds": quantiles(&self.dead_on_all_times()),
            "member_seconds": self.member_seconds(),
            "suspicions": self.false_suspicions().record(),
            "deaths": self.false_deaths().record(),
            "datagrams_per_member_second": datagrams,
            "bytes_per_member_second": bytes,
        });
        add_fields(&mut record, figures);

        if let Some(stalling) = self.stalling() {
            record["stalling"] = json!(stalling);
            record["stalling"]["false_suspicions_per_member_hour"] = json!(stalling.per_hour());
        }
        if !self.reports_suspicions() {
            files::blank(&mut record, &UNOBSERVABLE);
        }
        record
    }
}

/// One run as a line of JSON.
pub fn run_record((trial, observation): &Run) -> Value {
    let mut record = parameters(trial);
    add_fields(&mut record, json!({"seed": trial.seed}));
    add_fields(&mut record, json!(observation));

    if !trial.protocol.reports_suspicions() {
        files::blank(&mut record, &UNOBSERVABLE);
        for crash in record["crashes"].as_array_mut().into_iter().flatten() {
            files::blank(crash, &["/suspected"]);
        }
    }
    record
}

fn parameters(trial: &DetectionTrial) -> Value {
    let workload = trial.course;
    let (healthy, together) = match workload {
        Workload::Healthy(length) => (Some(length.as_secs_f64()), None),
        Workload::Crashes { together, .. } => (None, Some(together)),
    };
    json!({
        "detector": trial.protocol.word(),
        "profile": trial.profile.as_str(),
        "nodes": trial.nodes,
        "loss": trial.loss,
        "burst_seconds": trial.burst.map(|burst| burst.as_secs_f64()),
        "healthy_seconds": healthy,
        "crashed_together": together,
    })
}

/// Adds the fields of `more` to `record`.
fn add_fields(record: &mut Value, more: Value) {
    if let (Value::Object(record), Value::Object(more)) = (record, more) {
        record.extend(more);
    }
}

fn quantiles(sample: &Sample) -> Option<Value> {
    let [p50, p99, p999, max] = [0.5, 0.99, 0.999, 1.0].map(|share| sample.quantile(share));
    let figures =
        || json!({"mean": sample.mean(), "p50": p50, "p99": p99, "p99.9": p999, "max": max});
    (!sample.is_empty()).then(figures)
}
