//! Scores the candidate settings that `tune` has simulated, and chooses the one to recommend.

use std::time::Duration;

use clap::Args;
use serde::{Deserialize, Serialize, Serializer};

use crate::commands::detect::cell::Cell;
use crate::report::number::significant;

/// Results within this share of the best count as equally good. On a LAN, halving the default probe
/// period gains about 4 %, which does not justify twice the traffic.
const MARGIN: f64 = 0.07;
/// The index of the candidate that has the user's own settings.
pub const GIVEN: usize = 0;

/// The limits that a recommended candidate must keep.
#[derive(Debug, Args, Serialize, Deserialize)]
#[command(next_help_heading = "Limits")]
pub struct Limits {
    /// Longest acceptable time until all members list a failed host as dead [default: three times
    /// the pause tolerance, at least 30s]
    #[arg(long, value_parser = duration, value_name = "DURATION")]
    pub detect_within: Option<Duration>,
    /// Most acceptable false suspicions per member and hour
    #[arg(long, default_value_t = 1.0, value_parser = rate, value_name = "RATE")]
    suspicions_max: f64,
    /// Most acceptable bytes per member and second in a healthy cluster
    #[arg(long, default_value_t = 2000.0, value_parser = rate, value_name = "BYTES")]
    bytes_max: f64,
}

fn duration(text: &str) -> Result<Duration, String> {
    rumord_scenario::parse_duration(text)
        .ok_or_else(|| format!("invalid duration {text:?}: expected a value such as 10s"))
}

fn rate(text: &str) -> Result<f64, String> {
    let rate = text
        .parse()
        .ok()
        .filter(|rate: &f64| rate.is_finite() && *rate >= 0.0);
    rate.ok_or_else(|| format!("invalid limit {text:?}: expected a number, 0 or more"))
}

/// A candidate's results: the worst over all sizes and loss rates, with counts added up. A time is 0
/// if no failure was ever suspected, or ever detected by all members.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Score {
    #[serde(serialize_with = "null_if_zero")]
    pub suspected_mean_seconds: f64,
    /// The mean time until all members list a failed host as dead.
    #[serde(serialize_with = "null_if_zero")]
    pub known_mean_seconds: f64,
    /// The longest such time.
    #[serde(serialize_with = "null_if_zero")]
    pub known_max_seconds: f64,
    /// The failures that some member never detected.
    pub missed: usize,
    pub false_deaths: usize,
    pub false_suspicions_per_member_hour: f64,
    pub bytes_per_member_second: f64,
}

fn null_if_zero<S: Serializer>(&seconds: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    (seconds > 0.0).then_some(seconds).serialize(serializer)
}

impl Score {
    /// Includes a `cell`: runs of one size and loss rate. Runs with failures yield the times, and runs
    /// without yield the false suspicions and the traffic.
    pub fn include(&mut self, cell: &Cell) {
        let raise = |worst: &mut f64, value: f64| *worst = worst.max(value);
        self.false_deaths += cell.false_deaths().mistakes();
        if cell.crashes() > 0 {
            let suspected = cell.first_suspicion_times();
            let dead_on_all = cell.dead_on_all_times();
            self.missed += cell.crashes() - dead_on_all.len();
            raise(&mut self.suspected_mean_seconds, suspected.mean());
            raise(&mut self.known_mean_seconds, dead_on_all.mean());
            raise(&mut self.known_max_seconds, dead_on_all.quantile(1.0));
        } else {
            let suspicions = cell.false_suspicions().per_hour();
            raise(&mut self.false_suspicions_per_member_hour, suspicions);
            raise(&mut self.bytes_per_member_second, cell.traffic().bytes);
        }
    }
}

impl Limits {
    /// The limits in force for a given pause tolerance.
    pub fn resolve(&self, tolerance: Duration) -> EffectiveLimits {
        let default = Duration::from_secs(30).max(3 * tolerance);
        EffectiveLimits {
            detection_seconds: self.detect_within.unwrap_or(default).as_secs_f64(),
            suspicions_per_member_hour: self.suspicions_max,
            bytes_per_member_second: self.bytes_max,
        }
    }
}

/// [`Limits`] with their defaults applied.
#[derive(Clone, Copy)]
pub struct EffectiveLimits {
    detection_seconds: f64,
    suspicions_per_member_hour: f64,
    bytes_per_member_second: f64,
}

impl EffectiveLimits {
    /// The ways in which `score` exceeds the limits.
    pub fn exceeded(self, score: &Score) -> Vec<&'static str> {
        let suspicions = score.false_suspicions_per_member_hour;
        let checks = [
            (score.missed > 0, "missed failures"),
            (score.false_deaths > 0, "false deaths"),
            (score.known_max_seconds > self.detection_seconds, "too slow"),
            (
                suspicions > self.suspicions_per_member_hour,
                "too many suspicions",
            ),
            (
                score.bytes_per_member_second > self.bytes_per_member_second,
                "too much traffic",
            ),
        ];
        let failed = checks.into_iter().filter(|(failed, _)| *failed);
        failed.map(|(_, problem)| problem).collect()
    }

    pub fn describe(self) -> String {
        format!(
            "Limits: no false death, every failure detected within {} s (--detect-within), false \
             suspicions up to {} per member and hour (--suspicions-max), and traffic up to {} \
             bytes per member and second (--bytes-max).",
            self.detection_seconds, self.suspicions_per_member_hour, self.bytes_per_member_second
        )
    }
}

/// The recommended candidate.
pub struct Choice {
    pub index: usize,
    pub reason: String,
}

/// Chooses among the fastest candidates within the limits: the given settings if they are among
/// them, and otherwise the cheapest. Near ties go to the earlier candidate.
pub fn choose(scores: &[Score], limits: EffectiveLimits) -> Option<Choice> {
    let time = |index: usize| scores[index].known_mean_seconds;
    let bytes = |index: usize| scores[index].bytes_per_member_second;
    let acceptable: Vec<usize> = (0..scores.len())
        .filter(|&index| limits.exceeded(&scores[index]).is_empty())
        .collect();
    let fastest = lowest(&acceptable, time)?;
    let fast = within_margin(&acceptable, fastest, time);
    let cheapest = lowest(&fast, bytes)?;
    let cheap = within_margin(&fast, cheapest, bytes);
    let index = if fast.contains(&GIVEN) {
        GIVEN
    } else {
        *cheap.first()?
    };

    let number = index + 1;
    let margin = MARGIN * 100.0;
    let reason = if acceptable.len() == 1 {
        format!("Candidate {number} is the only one within the limits.")
    } else if index == fastest {
        format!(
            "Candidate {number} detects a failed host fastest of those within the limits, in {} s \
             on average.",
            significant(time(index))
        )
    } else {
        format!(
            "Candidate {number} is within the limits and detects a failed host in {} s on average, \
             at {:.0} bytes per member and second. The fastest, candidate {}, gains less than \
             {margin:.0} % ({} s) and sends {:.0}.",
            significant(time(index)),
            bytes(index),
            fastest + 1,
            significant(time(fastest)),
            bytes(fastest)
        )
    };
    Some(Choice { index, reason })
}

/// The candidate with the lowest `value`.
fn lowest(among: &[usize], value: impl Fn(usize) -> f64) -> Option<usize> {
    among
        .iter()
        .copied()
        .min_by(|&one, &other| value(one).total_cmp(&value(other)))
}

/// The candidates whose `value` exceeds that of `best` by at most the [`MARGIN`].
fn within_margin(among: &[usize], best: usize, value: impl Fn(usize) -> f64) -> Vec<usize> {
    let limit = value(best) * (1.0 + MARGIN);
    among
        .iter()
        .copied()
        .filter(|&index| value(index) <= limit)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: EffectiveLimits = EffectiveLimits {
        detection_seconds: 30.0,
        suspicions_per_member_hour: 1.0,
        bytes_per_member_second: 2000.0,
    };

    fn score(seconds: f64, bytes: f64) -> Score {
        Score {
            known_mean_seconds: seconds,
            known_max_seconds: seconds,
            bytes_per_member_second: bytes,
            ..Score::default()
        }
    }

    fn chosen(scores: &[Score]) -> Option<usize> {
        choose(scores, LIMITS).map(|choice| choice.index)
    }

    #[test]
    fn only_a_clear_gain_displaces_an_earlier_candidate() {
        let given = score(5.5, 280.0);
        assert_eq!(chosen(&[given, score(5.3, 560.0)]), Some(0));
        assert_eq!(chosen(&[given, score(5.4, 270.0)]), Some(0));
        assert_eq!(chosen(&[given, score(4.0, 560.0)]), Some(1));
        let fast = [given, score(4.0, 560.0), score(4.2, 280.0)];
        assert_eq!(chosen(&fast), Some(2));
    }

    #[test]
    fn less_traffic_never_justifies_slower_detection_than_given() {
        assert_eq!(chosen(&[score(5.5, 280.0), score(5.8, 140.0)]), Some(0));
    }

    #[test]
    fn a_candidate_beyond_any_limit_is_never_chosen() {
        let fast = score(2.0, 100.0);
        for bad in [
            Score { missed: 1, ..fast },
            Score {
                false_deaths: 1,
                ..fast
            },
            Score {
                known_max_seconds: 31.0,
                ..fast
            },
            Score {
                false_suspicions_per_member_hour: 1.1,
                ..fast
            },
            score(2.0, 2001.0),
        ] {
            assert_eq!(chosen(&[bad, score(9.0, 900.0)]), Some(1), "{bad:?}");
            assert_eq!(chosen(&[bad]), None, "{bad:?}");
        }
    }
}
