//! The workload of traffic reports, in which an application tells its node whether another member
//! has answered it. The reports are random, so many are false.

use std::fmt;
use std::time::Duration;

use rand::RngExt;

use super::fault::{Slot, name};
use crate::rng::{Consumer, fork};

/// Maximum reports per run.
const REPORTS_MAX: usize = 300;
/// The share of runs with reports.
const SHARE: f64 = 0.5;
/// The share of reports which say that the member has answered.
const ANSWERED_SHARE: f64 = 0.3;

/// An application's report about another member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PlannedReport {
    /// The time since the start of the run.
    pub at: Duration,
    /// The node that acts.
    pub slot: Slot,
    /// The member reported on.
    pub about: Slot,
    /// Whether that member answered the application.
    pub answered: bool,
}

impl PlannedReport {
    /// All coverage labels.
    pub const WORDS: [&'static str; 2] = ["failed", "answered"];

    /// The coverage label.
    #[must_use]
    pub fn word(self) -> &'static str {
        Self::WORDS[usize::from(self.answered)]
    }
}

impl fmt::Display for PlannedReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let own = name(self.slot);
        let about = name(self.about);
        let not = if self.answered { "" } else { "not " };
        write!(f, "{own} is told that {about} did {not}answer")
    }
}

/// Generates the workload up to `ends`, in time order. Half of the runs have no reports.
#[must_use]
pub fn draw_reports(seed: u64, nodes: usize, ends: Duration) -> Vec<PlannedReport> {
    let mut rng = fork(seed, Consumer::Reportings);
    let count = if rng.random_bool(SHARE) {
        rng.random_range(1..=REPORTS_MAX)
    } else {
        0
    };

    let mut reports: Vec<_> = (0..count)
        .map(|_| PlannedReport {
            at: ends.mul_f64(rng.random_range(0.0..1.0)),
            slot: rng.random_range(0..nodes),
            about: rng.random_range(0..nodes),
            answered: rng.random_bool(ANSWERED_SHARE),
        })
        .collect();

    reports.sort_by_key(|report| report.at);
    reports
}
