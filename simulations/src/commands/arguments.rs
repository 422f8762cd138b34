//! Argument types and parsers shared by the commands.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use rumord::internals::protocol::MEMBERS_MAX;
use serde::{Deserialize, Serialize};

use super::CommandError;
use crate::engine::world::{INJECTED_BUG_NAMES, InjectedBug};
use crate::experiments::compare::implementation::Profile;
use crate::experiments::compare::measure::Protocol;
use crate::experiments::compare::measures;
use crate::experiments::interval::Anomaly;

/// Parallelism and output options.
#[derive(Debug, Default, Args)]
pub struct Running {
    /// Number of threads, at most 256; does not affect the results
    #[arg(long, default_value_t = 2)]
    pub threads: usize,
    /// Directory for results (JSON Lines and CSV) and charts
    #[arg(long)]
    pub out: Option<PathBuf>,
}

/// Flags of commands whose runs are numbered from a first seed.
#[derive(Debug, Args, Serialize, Deserialize)]
pub struct Seeded {
    /// Seed of the first run; later runs count up from it
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    #[command(flatten)]
    #[serde(skip)]
    pub running: Running,
}

impl Seeded {
    /// The seeds of `runs` runs (at least one). The caller repeats them for each of its
    /// `configurations`, which count towards the run limit.
    ///
    /// # Errors
    /// The total exceeds the run limit, or the seeds overflow.
    pub fn seeds(&self, runs: u64, configurations: usize) -> Result<Vec<u64>, CommandError> {
        let first = self.seed;
        if runs.saturating_mul(configurations as u64) > RUNS_MAX {
            let text = format!(
                "{runs} runs of {configurations} configurations exceed the limit of {RUNS_MAX} runs"
            );
            return Err(CommandError::Usage(text));
        }

        let Some(last) = first.checked_add(runs.max(1) - 1) else {
            let text = format!(
                "{runs} runs from seed {first} overflow the seed range; give a smaller --seed"
            );
            return Err(CommandError::Usage(text));
        };
        Span { first, last }.seeds()
    }
}

/// Maximum runs per command. All results are held in memory until the report.
const RUNS_MAX: u64 = 1_000_000;

/// Maximum duration of a run.
const YEAR_SECONDS: f64 = 365.0 * 24.0 * 3600.0;

/// A range of numbers, both ends included: `1..200`, or one number.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Span {
    /// The lowest number in the range.
    pub first: u64,
    /// The highest number in the range.
    pub last: u64,
}

impl Span {
    /// The range as a list of seeds.
    ///
    /// # Errors
    /// The range exceeds the run limit.
    pub fn seeds(&self) -> Result<Vec<u64>, CommandError> {
        if self.last - self.first >= RUNS_MAX {
            let text = format!("the range {self} is too large; give at most {RUNS_MAX} runs");
            return Err(CommandError::Usage(text));
        }
        Ok((self.first..=self.last).collect())
    }

    /// The first value, doubled repeatedly up to the last.
    #[must_use]
    pub fn doubles(&self) -> Vec<usize> {
        let double = |&number: &u64| number.checked_mul(2);
        std::iter::successors(Some(self.first.max(1)), double)
            .take_while(|number| *number <= self.last)
            .map(|number| number as usize)
            .collect()
    }
}

impl FromStr for Span {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = |part: &str| {
            part.trim()
                .parse()
                .map_err(|_| format!("{part:?} is not a number; give A..B, or one number"))
        };
        let (first, last) = match text.split_once("..") {
            Some((first, last)) => (number(first)?, number(last.trim_start_matches('='))?),
            None => (number(text)?, number(text)?),
        };
        if first > last {
            return Err(format!(
                "{first} is above {last}; give the smaller one first"
            ));
        }
        Ok(Span { first, last })
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", self.first, self.last)
    }
}

impl From<Span> for String {
    fn from(span: Span) -> Self {
        span.to_string()
    }
}

impl TryFrom<String> for Span {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

/// Parses a duration in seconds, from a millisecond to a year.
pub fn positive_seconds(text: &str) -> Result<f64, String> {
    let length = text.parse().ok();
    let is_in_range = |length: &f64| (0.001..=YEAR_SECONDS).contains(length);
    length.filter(is_in_range).ok_or_else(|| {
        format!("invalid duration {text:?}: expected seconds, from 0.001 up to one year")
    })
}

/// Like [`positive_seconds`], but also accepts 0.
pub fn seconds(text: &str) -> Result<f64, String> {
    match text.parse() == Ok(0.0) {
        true => Ok(0.0),
        false => positive_seconds(text),
    }
}

/// Parses a selection of a run's faults by number, such as `3,7,9`, or `none`.
pub fn fault_numbers(text: &str) -> Result<BTreeSet<usize>, String> {
    if text == "none" {
        return Ok(BTreeSet::new());
    }
    let number = |part: &str| {
        part.parse().map_err(|_| {
            format!("invalid fault number {part:?}: expected a list such as 3,7,9, or none")
        })
    };
    text.split(',').map(number).collect()
}

/// Parses the name of an injected bug.
pub fn injected_bug(word: &str) -> Result<InjectedBug, String> {
    InjectedBug::from_word(word)
        .ok_or_else(|| format!("unknown bug {word:?}: expected one of {INJECTED_BUG_NAMES:?}"))
}

/// Validates a detector name. `rumord` stands for its default schedule.
pub fn detector(word: &str) -> Result<String, String> {
    if word == Protocol::Rumord.as_str() {
        return Ok(Protocol::Rumord.word().to_owned());
    }
    let words = Protocol::DETECTORS.map(|(word, _)| word);
    match words.contains(&word) {
        true => Ok(word.to_owned()),
        false => Err(format!(
            "unknown detector {word:?}: expected one of {words:?}"
        )),
    }
}

/// The protocols for names validated by [`detector`].
pub fn detectors(words: &[String]) -> impl Iterator<Item = Protocol> {
    let protocol_of = |word: &String| {
        let found = Protocol::DETECTORS.iter().find(|(name, _)| name == word);
        found.map(|(_, protocol)| *protocol)
    };
    words.iter().filter_map(protocol_of)
}

/// Validates an anomaly name.
pub fn anomaly(word: &str) -> Result<String, String> {
    match Anomaly::from_word(word) {
        Some(_) => Ok(word.to_owned()),
        None => Err(format!(
            "unknown anomaly {word:?}: expected one of {:?}",
            Anomaly::WORDS
        )),
    }
}

/// Validates a profile name.
pub fn profile(word: &str) -> Result<String, String> {
    match Profile::from_word(word) {
        Some(_) => Ok(word.to_owned()),
        None => Err(format!(
            "unknown profile {word:?}: expected one of {:?}",
            Profile::WORDS
        )),
    }
}

/// Parses a loss rate from 0 to 0.9, or a percentage.
pub fn loss(text: &str) -> Result<f64, String> {
    share("loss", text)
}

/// Parses a share from 0 to 0.9, or a percentage. Errors call it `name`.
pub fn share(name: &str, text: &str) -> Result<f64, String> {
    let (number, scale) = text
        .strip_suffix('%')
        .map_or((text, 1.0), |number| (number, 100.0));
    let number: f64 = number
        .trim()
        .parse()
        .map_err(|_| format!("{text:?} is not a number"))?;

    let share = number / scale;
    if (0.0..=0.9).contains(&share) {
        Ok(share)
    } else {
        Err(format!(
            "{share} is out of range; {name} is 0 to 0.9, or 0% to 90%"
        ))
    }
}

/// Validates a cluster size.
pub fn cluster(count: usize) -> Result<usize, String> {
    if count > MEMBERS_MAX {
        return Err(too_many(count));
    }
    Ok(count)
}

/// Parses a positive amount of memory in GiB.
pub fn gibibytes(text: &str) -> Result<f64, String> {
    let amount = text.parse().ok().filter(|amount| *amount > 0.0);
    amount.ok_or_else(|| format!("invalid memory size {text:?}: expected GiB, such as 18"))
}

/// Parses a range of cluster sizes.
pub fn clusters(text: &str) -> Result<Span, String> {
    let span: Span = text.parse()?;
    match usize::try_from(span.last) {
        Ok(..=MEMBERS_MAX) => Ok(span),
        _ => Err(too_many(span.last)),
    }
}

fn too_many(count: impl fmt::Display) -> String {
    format!("{count} members are too many; the limit is {MEMBERS_MAX}")
}

/// Validates a measure name.
pub fn measure(word: &str) -> Result<String, String> {
    let words = measures::ALL.map(|measure| measure.word);
    if words.contains(&word) {
        Ok(word.to_owned())
    } else {
        Err(format!(
            "unknown measure {word:?}: expected one of {words:?}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_is_two_numbers_or_one() {
        let span = |text: &str| text.parse::<Span>();
        let seeds = |text: &str| span(text).map(|span| span.seeds().ok());
        assert_eq!(seeds("3..5"), Ok(Some(vec![3, 4, 5])));
        assert_eq!(seeds("7"), Ok(Some(vec![7])));
        assert_eq!(seeds("0..18446744073709551615"), Ok(None), "too many");
        assert_eq!(
            span("16..100").map(|span| span.doubles()),
            Ok(vec![16, 32, 64])
        );
        assert!(span("5..3").is_err());
        assert!(span("a..3").is_err());
    }

    #[test]
    fn an_unknown_measure_lists_the_known_ones() {
        assert_eq!(measure("crash"), Ok("crash".to_owned()));
        let unknown = measure("crush").expect_err("no measure");
        assert!(unknown.contains("mass-crash"), "{unknown}");
    }
}
