//! The `tune` command: runs the `detect` experiment for several candidate settings and recommends one.
//!
//! A *candidate* is one set of protocol settings, and the first is the user's own. Each candidate
//! gets a [`Score`] from runs with host failures and from a *healthy* run, which has none.
//!
//! False suspicions are averaged over all members, even if only some of them stall.

mod candidates;
mod choice;

use std::io::Write;
use std::time::Duration;

use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::candidates::{TUNED, candidates, to_toml};
use self::choice::{EffectiveLimits, GIVEN, Limits, Score, choose};
use super::arguments::{Running, Seeded};
use super::conditions::{Conditions, default_loss, default_nodes};
use super::detect::cell::Cell;
use super::measurement::{Measurement, Output, RunResult, execute_runs, finish_report};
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

const HOUR: Duration = Duration::from_hours(1);
/// The shortest observation of a healthy cluster.
const HEALTHY_MIN: Duration = Duration::from_secs(30);
/// The approximate length of a run with a failure, for showing progress.
const FAILURE_RUN_LENGTH: Duration = Duration::from_secs(50);

/// The typical one-way latency from which the `wan` profile is worth a try.
const WAN_LATENCY_MIN: Duration = Duration::from_millis(10);

const HEADING: &str = concat!(
    "   probe     pause     ack       first  dead on all, s        false   bytes\n",
    "  period tolerance timeout  suspect, s    mean   worst   suspicions   per s"
);

#[derive(Debug, Args, Serialize, Deserialize)]
#[command(mut_args(default_nodes("50")), mut_args(default_loss("0.01")))]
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
    let results = execute_runs(arguments, arguments.runs()?, |_, _| Ok(()))?;

    // The report is buffered, so that each of its lines can become a TOML comment.
    let mut report = Vec::new();
    let mut output = Output {
        text: &mut report,
        directory,
    };
    let outcome = finish_report(arguments, &results, &mut output);

    let mut text = String::new();
    for line in String::from_utf8_lossy(&report).lines() {
        // Paths and zone names may contain characters that would end or invalidate a comment.
        text += format!("# {}", line.replace(char::is_control, " ")).trim_end();
        text += "\n";
    }
    if let Some(choice) = choose(&scores(&results), arguments.limits()) {
        text += &to_toml(
            &arguments.candidates()[choice.index],
            &arguments.conditions.environment,
        );
    }

    out.write_all(text.as_bytes())?;
    files::write(directory, "tune.toml", &text)?;
    outcome
}

/// One run of one candidate.
#[derive(Clone)]
pub(crate) struct Job {
    /// An index into the candidates.
    candidate: usize,
    trial: DetectionTrial,
}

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

    fn changing_members(&self) -> usize {
        let largest = self.conditions.nodes.iter().max();
        largest.map_or(1, |nodes| nodes.div_ceil(CRASH_ONE_IN))
    }

    /// All candidates get the same seeds.
    fn runs(&self) -> Result<Vec<Job>, CommandError> {
        self.conditions
            .require_nodes(2, "no member would survive to detect a failure")?;
        self.stalls.check(&self.conditions)?;

        let candidates = self.candidates();
        let configurations = candidates.len() * self.conditions.grid().count();
        let mut jobs = Vec::new();
        for (index, candidate) in candidates.iter().enumerate() {
            for (nodes, loss) in self.conditions.grid() {
                let job = |workload, seed| Job {
                    candidate: index,
                    trial: trial(candidate, nodes, loss, workload, seed),
                };

                // One run without failures counts false suspicions and traffic.
                let member_time = HOUR * self.member_hours;
                let healthy = Workload::Healthy(HEALTHY_MIN.max(member_time / nodes as u32));
                jobs.push(job(healthy, self.seeded.seed));

                // A large cluster has several failures in each run, so it needs fewer runs.
                let failures_per_run = nodes.div_ceil(CRASH_ONE_IN);
                let crashes = Workload::Crashes {
                    times: 1,
                    together: failures_per_run,
                };
                let runs = u64::from(self.failures).div_ceil(failures_per_run as u64);
                for seed in self.seeded.seeds(runs, configurations)? {
                    jobs.push(job(crashes, seed));
                }
            }
        }
        Ok(jobs)
    }

    fn cost(&self, Job { trial, .. }: &Job) -> u64 {
        let workload = trial.course;
        let length = match workload {
            Workload::Healthy(length) => length,
            Workload::Crashes { .. } => FAILURE_RUN_LENGTH,
        };
        trial.nodes as u64 * length.as_secs()
    }

    fn measure(&self, Job { candidate, trial }: &Job) -> Observation {
        let stalls = self.stalls.get();
        let workload = trial.course;
        let warm_up = match (stalls, workload) {
            (Some(stalls), _) => stalls.warm_up(),
            (None, Workload::Healthy(_)) => WARM_UP,
            // The experiment itself already waits for `WARM_UP` before the first crash.
            (None, Workload::Crashes { .. }) => Duration::ZERO,
        };

        let method = Method {
            // The invariant checks would take most of the time in a small cluster.
            unchecked: true,
            warm_up,
            stalls,
            ..Method::default()
        };
        detect_in(&self.candidates()[*candidate], trial, method)
    }

    fn report(&self, results: &[RunResult<Self>], output: &mut Output) -> Result<(), CommandError> {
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
             per candidate\nCandidate 1 has the given settings.\n{HEADING}",
            nodes.join(", "),
            losses.join(", "),
            self.failures,
            self.member_hours
        )?;

        let mut records: Vec<Value> = Vec::new();
        for (index, (candidate, score)) in self.candidates().iter().zip(scores(results)).enumerate()
        {
            let exceeded = self.limits().exceeded(&score);
            let phi = candidate.config.phi_suspect;
            let threshold = match phi == self.conditions.environment.config.phi_suspect {
                true => String::new(),
                false => format!("(phi_suspect {phi}) "),
            };
            writeln!(
                output.text,
                "{} {threshold}{}",
                format_row(index, candidate, &score),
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

    fn conclusion(&self, results: &[RunResult<Self>]) -> Vec<String> {
        let advice = match choose(&scores(results), self.limits()) {
            Some(choice) if choice.index == GIVEN => {
                format!("{} Keep your settings.", choice.reason)
            }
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
        if environment.spec.profile() != "wan" && environment.typical_latency() >= WAN_LATENCY_MIN {
            sentences.push(
                "At this latency, also try --profile wan. It adapts locks, events and gossip too, \
                 which tune does not measure."
                    .to_owned(),
            );
        }
        sentences.push(advice);
        sentences
    }

    fn violations(&self, results: &[RunResult<Self>]) -> Vec<String> {
        match choose(&scores(results), self.limits()) {
            Some(_) => Vec::new(),
            None => vec!["no candidate is within the limits".to_owned()],
        }
    }
}

impl TuneArguments {
    fn candidates(&self) -> Vec<Environment> {
        candidates(&self.conditions.environment, self.stalls.get().is_some())
    }

    fn limits(&self) -> EffectiveLimits {
        let tolerance = self.conditions.environment.config.pause_tolerance;
        self.limits.resolve(tolerance)
    }
}

/// The parameters of one run of rumord under independent loss.
fn trial(
    candidate: &Environment,
    nodes: usize,
    loss: f64,
    workload: Workload,
    seed: u64,
) -> DetectionTrial {
    DetectionTrial {
        protocol: Protocol::Rumord,
        profile: Profile::of(candidate),
        nodes,
        loss,
        burst: None,
        // A trial's `course` is its workload.
        course: workload,
        seed,
    }
}

/// The score of each candidate.
fn scores(results: &[(Job, Observation)]) -> Vec<Score> {
    let score = |runs: &[(Job, Observation)]| {
        let runs: Vec<_> = runs
            .iter()
            .map(|(job, observation)| (job.trial, observation.clone()))
            .collect();
        let mut score = Score::default();
        for cell in Cell::all(&runs) {
            score.include(&cell);
        }
        score
    };
    let candidates = results.chunk_by(|(one, _), (other, _)| one.candidate == other.candidate);
    candidates.map(score).collect()
}

fn format_row(index: usize, candidate: &Environment, score: &Score) -> String {
    let config = &candidate.config;
    let period = format!("{:?}", config.probe_period);
    let tolerance = format!("{:?}", config.pause_tolerance);
    let timeout = format!("{:?}", config.ack_timeout);

    // A score's time stays at 0 if no failure was ever suspected, or ever detected by all members.
    let seconds_or_never = |seconds: f64| match seconds > 0.0 {
        true => format!("{seconds:.2}"),
        false => "never".to_owned(),
    };
    let suspected = seconds_or_never(score.suspected_mean_seconds);
    let mean = seconds_or_never(score.known_mean_seconds);
    let worst = seconds_or_never(score.known_max_seconds);

    format!(
        "{} {period:>6} {tolerance:>9} {timeout:>7} {suspected:>11} {mean:>7} {worst:>7} \
         {:>12} {:>7.0}",
        index + 1,
        significant(score.false_suspicions_per_member_hour),
        score.bytes_per_member_second
    )
}
