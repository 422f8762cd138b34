//! The `tune` command: the `detect` experiment for several candidate settings.

mod candidates;
mod choice;

use std::io::Write;
use std::time::Duration;

use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::candidates::{TUNED, candidates, to_toml};
use self::choice::{Limits, Resolved, Score, choose};
use super::arguments::{Running, Seeded};
use super::conditions::{Conditions, defaults};
use super::detect::cell::Cell;
use super::measurement::{Found, Measurement, Output, conclude, measure};
use super::stalls::StallArguments;
use super::{CommandError, files};
use crate::environment::Environment;
use crate::experiments::compare::implementation::Profile;
use crate::experiments::compare::measure::Protocol;
use crate::experiments::detect::{
    CRASH_ONE_IN, DetectionTrial, Method, Observation, WARM_UP, Workload, detect_in,
};
use crate::report::number::significant;
use crate::report::svg::short;

/// The shortest observation of a healthy cluster.
const HEALTHY_MIN: Duration = Duration::from_secs(30);
/// The approximate length of a run with a failure, for showing progress.
const FAILURE_RUN: Duration = Duration::from_secs(50);

/// The typical one-way latency from which the `wan` profile is worth a try.
const DISTANT: Duration = Duration::from_millis(10);

const HEAD: &str = concat!(
    "   probe     pause     ack       first  dead on all, s        false   bytes\n",
    "  period tolerance timeout  suspect, s    mean   worst   suspicions   per s"
);

#[derive(Debug, Args, Serialize, Deserialize)]
#[command(mut_args(defaults("50", "0.01")))]
pub(crate) struct TuneArguments {
    /// Host failures per candidate, size and loss rate
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u32).range(1..=10_000))]
    failures: u32,
    /// Time for counting false suspicions and traffic, summed over the members
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..=10_000))]
    #[arg(value_name = "HOURS")]
    member_hours: u32,
    #[command(flatten)]
    #[serde(flatten)]
    stalls: StallArguments,
    #[command(flatten)]
    #[serde(flatten)]
    seeded: Seeded,
    #[command(flatten)]
    #[serde(flatten)]
    limits: Limits,
    #[command(flatten)]
    #[serde(flatten)]
    conditions: Conditions,
}

/// Prints the comparison as TOML comments, followed by the recommended settings.
pub fn tune(arguments: &TuneArguments, out: &mut impl Write) -> Result<(), CommandError> {
    let directory = arguments.running().out.as_deref();
    files::prepare(directory)?;
    let found = measure(arguments, arguments.runs()?, |_, _| Ok(()))?;
    let mut report = Vec::new();
    let mut output = Output {
        text: &mut report,
        directory,
    };
    let verdict = conclude(arguments, &found, &mut output);
    let mut text = String::new();
    for line in String::from_utf8_lossy(&report).lines() {
        // Paths and zone names may contain characters that would end or invalidate a comment.
        text += format!("# {}", line.replace(char::is_control, " ")).trim_end();
        text += "\n";
    }
    if let Some(choice) = choose(&scores(&found), arguments.limits()) {
        text += &to_toml(
            &arguments.candidates()[choice.index],
            &arguments.conditions.environment,
        );
    }
    out.write_all(text.as_bytes())?;
    files::write(directory, "tune.toml", &text)?;
    verdict
}

/// A candidate's index and one of its runs.
type Job = (usize, DetectionTrial);

impl Measurement for TuneArguments {
    const NAME: &'static str = "tune";
    type Run = Job;
    type Finding = Observation;

    fn running(&self) -> &Running {
        &self.seeded.running
    }

    fn conditions(&self) -> Option<&Conditions> {
        Some(&self.conditions)
    }

    fn changing(&self) -> usize {
        let largest = self.conditions.nodes.iter().max();
        largest.map_or(1, |nodes| nodes.div_ceil(CRASH_ONE_IN))
    }

    /// All candidates get the same seeds.
    fn runs(&self) -> Result<Vec<Job>, CommandError> {
        self.conditions
            .require_nodes(2, "no member would survive to detect a failure")?;
        self.stalls.check(&self.conditions)?;

        let candidates = self.candidates();
        let kinds = candidates.len() * self.conditions.grid().count();
        let mut jobs = Vec::new();
        for (index, candidate) in candidates.iter().enumerate() {
            for (nodes, loss) in self.conditions.grid() {
                let trial = |course, seed| DetectionTrial {
                    protocol: Protocol::Rumord,
                    profile: Profile::of(candidate),
                    nodes,
                    loss,
                    burst: None,
                    course,
                    seed,
                };
                let total = Duration::from_secs(3600) * self.member_hours;
                let healthy = Workload::Healthy(HEALTHY_MIN.max(total / nodes as u32));
                jobs.push((index, trial(healthy, self.seeded.seed)));
                let together = nodes.div_ceil(CRASH_ONE_IN);
                let runs = u64::from(self.failures).div_ceil(together as u64);
                for seed in self.seeded.seeds(runs, kinds)? {
                    jobs.push((index, trial(Workload::Crashes { times: 1, together }, seed)));
                }
            }
        }
        Ok(jobs)
    }

    fn cost(&self, (_, trial): &Job) -> u64 {
        let length = match trial.course {
            Workload::Healthy(length) => length,
            Workload::Crashes { .. } => FAILURE_RUN,
        };
        trial.nodes as u64 * length.as_secs()
    }

    fn measure(&self, (index, trial): &Job) -> Observation {
        let stalls = self.stalls.get();
        let warm_up = match (stalls, trial.course) {
            (Some(stalls), _) => stalls.warm_up(),
            (None, Workload::Healthy(_)) => WARM_UP,
            (None, Workload::Crashes { .. }) => Duration::ZERO,
        };

        let method = Method {
            unchecked: true,
            warm_up,
            stalls,
            ..Method::default()
        };
        detect_in(&self.candidates()[*index], trial, method)
    }

    fn report(&self, found: &[Found<Self>], output: &mut Output) -> Result<(), CommandError> {
        let Conditions { nodes, loss, .. } = &self.conditions;
        let nodes: Vec<String> = nodes.iter().map(usize::to_string).collect();
        let losses: Vec<String> = loss.iter().map(|loss| short(loss * 100.0)).collect();
        let worst = match nodes.len() * losses.len() {
            1 => "",
            _ => "; each figure is the worst of these",
        };
        if let Some(stalls) = self.stalls.get() {
            writeln!(
                output.text,
                "Stalls of {stalls}, measured after a warm-up of {:?}",
                stalls.warm_up()
            )?;
        }
        writeln!(
            output.text,
            "{} members at {} % loss{worst}\n{} host failures and at least {} healthy member-hours \
             per candidate\nCandidate 1 has the given settings.\n{HEAD}",
            nodes.join(", "),
            losses.join(", "),
            self.failures,
            self.member_hours
        )?;
        let mut records: Vec<Value> = Vec::new();
        for (index, (candidate, score)) in self.candidates().iter().zip(scores(found)).enumerate() {
            let exceeded = self.limits().exceeded(&score);
            let phi = candidate.config.phi_suspect;
            let threshold = match phi == self.conditions.environment.config.phi_suspect {
                true => String::new(),
                false => format!("(phi_suspect {phi}) "),
            };
            writeln!(
                output.text,
                "{} {threshold}{}",
                row(index, candidate, &score),
                exceeded.join(", ")
            )?;
            records.push(json!({
                "candidate": index + 1,
                "profile": candidate.spec.profile(),
                "config": candidate.config,
                "score": score,
                "exceeded": exceeded,
            }));
        }
        writeln!(
            output.text,
            "False suspicions are per member and hour, and bytes per member, unencrypted."
        )?;
        files::export(output.directory, Self::NAME, &records)
    }

    fn conclusion(&self, found: &[Found<Self>]) -> Vec<String> {
        let advice = match choose(&scores(found), self.limits()) {
            Some(choice) if choice.index == 0 => format!("{} Keep your settings.", choice.reason),
            Some(choice) => format!("{} Use these settings on all members.", choice.reason),
            None => format!(
                "No candidate is within the limits, so none is recommended. Relax a limit, or try \
                 another --pause-tolerance: detection takes longer than it ({:?}), and a longer \
                 one prevents false deaths.",
                self.conditions.environment.config.pause_tolerance
            ),
        };
        let environment = &self.conditions.environment;
        let mut sentences = vec![self.limits().describe()];
        let mut keys = environment.spec.settings.keys();
        if keys.any(|key| !TUNED.contains(&key.as_str())) {
            sentences.push(
                "The results assume that you also keep the other settings listed above.".to_owned(),
            );
        }
        if environment.spec.profile() != "wan" && environment.typical_latency() >= DISTANT {
            sentences.push(
                "At this latency, also try --profile wan. It adapts locks, events and gossip too, \
                 which tune does not measure."
                    .to_owned(),
            );
        }
        sentences.push(advice);
        sentences
    }

    fn broken(&self, found: &[Found<Self>]) -> Vec<String> {
        match choose(&scores(found), self.limits()) {
            Some(_) => Vec::new(),
            None => vec!["no candidate is within the limits".to_owned()],
        }
    }
}

impl TuneArguments {
    fn candidates(&self) -> Vec<Environment> {
        candidates(&self.conditions.environment, self.stalls.get().is_some())
    }

    fn limits(&self) -> Resolved {
        let tolerance = self.conditions.environment.config.pause_tolerance;
        self.limits.resolve(tolerance)
    }
}

/// The score of each candidate.
fn scores(found: &[(Job, Observation)]) -> Vec<Score> {
    let score = |runs: &[(Job, Observation)]| {
        let runs: Vec<_> = runs
            .iter()
            .map(|((_, trial), it)| (*trial, it.clone()))
            .collect();
        let mut score = Score::default();
        for cell in Cell::all(&runs) {
            score.include(&cell);
        }
        score
    };
    let candidates = found.chunk_by(|((one, _), _), ((other, _), _)| one == other);
    candidates.map(score).collect()
}

fn row(index: usize, candidate: &Environment, score: &Score) -> String {
    let config = &candidate.config;
    let [period, tolerance, timeout] = [
        config.probe_period,
        config.pause_tolerance,
        config.ack_timeout,
    ]
    .map(|it| format!("{it:?}"));
    let [suspected, mean, worst] = [
        score.suspected_mean_seconds,
        score.known_mean_seconds,
        score.known_max_seconds,
    ]
    .map(|it| {
        if it > 0.0 {
            format!("{it:.2}")
        } else {
            "never".to_owned()
        }
    });
    format!(
        "{} {period:>6} {tolerance:>9} {timeout:>7} {suspected:>11} {mean:>7} {worst:>7} \
         {:>12} {:>7.0}",
        index + 1,
        significant(score.false_suspicions_per_member_hour),
        score.bytes_per_member_second
    )
}
