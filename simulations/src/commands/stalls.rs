//! The flags that describe recurring stalls: short pauses that some members' processes suffer again
//! and again throughout a run.

use std::time::Duration;

use clap::Args;
use humantime::format_duration;
use serde::{Deserialize, Serialize};

use super::CommandError;
use super::conditions::Conditions;
use crate::experiments::stalls::{Portion, Stalls};

const DEFAULT_GAP: Duration = Duration::from_secs(5);
const DEFAULT_MEMBERS: Portion = Portion::Percent(50.0);
const DURATION_MIN: Duration = Duration::from_millis(1);
const DURATION_MAX: Duration = Duration::from_hours(24);

#[derive(Debug, Args, Serialize, Deserialize)]
pub struct StallArguments {
    /// Length of recurring stalls, such as 100ms..400ms or 1s
    #[arg(long, value_parser = lengths, value_name = "LENGTH")]
    stalls: Option<(Duration, Duration)>,
    /// Mean time between two stalls of a member [default: 5s]
    #[arg(long, value_parser = duration, value_name = "DURATION")]
    stall_every: Option<Duration>,
    /// Members that stall, such as 4 or 10% [default: 50%]
    #[arg(long, value_parser = portion, value_name = "MEMBERS")]
    stalling: Option<Portion>,
}

impl StallArguments {
    /// The stalls with their defaults applied, or `None` if no member stalls.
    pub fn get(&self) -> Option<Stalls> {
        self.stalls.map(|(shortest, longest)| Stalls {
            shortest,
            longest,
            gap: self.stall_every.unwrap_or(DEFAULT_GAP),
            members: self.stalling.unwrap_or(DEFAULT_MEMBERS),
        })
    }

    /// Checks that the description is complete and fits every cluster.
    pub fn check(&self, conditions: &Conditions) -> Result<(), CommandError> {
        if self.stalls.is_none() && (self.stall_every.is_some() || self.stalling.is_some()) {
            let text = "the stalls have no length; give one, such as --stalls 100ms..400ms";
            return Err(CommandError::Usage(text.to_owned()));
        }

        match self.stalling {
            Some(Portion::Count(count)) => {
                conditions.require_nodes(count, "--stalling exceeds the size of the cluster")
            }
            _ => Ok(()),
        }
    }

    /// The flags that describe the same stalls.
    pub fn to_flags(&self) -> Vec<(&'static str, String)> {
        let Some(stalls) = self.get() else {
            return Vec::new();
        };

        let [shortest, longest] = [stalls.shortest, stalls.longest].map(format_duration);
        vec![
            ("--stalls", format!("{shortest}..{longest}")),
            ("--stall-every", format_duration(stalls.gap).to_string()),
            ("--stalling", stalls.members.to_string()),
        ]
    }
}

fn duration(text: &str) -> Result<Duration, String> {
    rumord_scenario::parse_duration(text)
        .filter(|length| (DURATION_MIN..=DURATION_MAX).contains(length))
        .ok_or_else(|| format!("invalid duration {text:?}: expected 1ms to 24h, with a unit"))
}

/// Parses the shortest and the longest stall from a range, or from a single duration.
fn lengths(text: &str) -> Result<(Duration, Duration), String> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    let shortest = duration(first)?;
    let longest = duration(last)?;
    if shortest > longest {
        return Err(format!(
            "{first} is above {last}; give the shorter one first"
        ));
    }
    Ok((shortest, longest))
}

fn portion(text: &str) -> Result<Portion, String> {
    let portion = match text.strip_suffix('%') {
        Some(number) => number.trim().parse().ok().map(Portion::Percent),
        None => text.parse().ok().map(Portion::Count),
    };
    let is_valid = |portion: &Portion| match *portion {
        Portion::Count(count) => count > 0,
        Portion::Percent(percent) => (0.001..=100.0).contains(&percent),
    };
    portion.filter(is_valid).ok_or_else(|| {
        format!("invalid members {text:?}: expected a count from 1, or a percentage up to 100%")
    })
}
