//! Bounds that rumord's detector must meet.
//!
//! A [`Cell`] holds the runs of one detector at one cluster size and loss rate. Two times are
//! bounded, both counted from the crash: the time to the first dead verdict, and the time until all
//! members list the crashed one as dead.

use std::time::Duration;

use super::cell::Cell;
use crate::environment::Environment;
use crate::experiments::compare::implementation::Profile;
use crate::experiments::compare::measure::Protocol;

/// Minimum sample size for checking the mean.
const MEAN_SAMPLES_MIN: usize = 100;
/// Minimum sample size for checking the 99.9th percentile.
const TAIL_SAMPLES_MIN: usize = 1000;
/// The cluster size from which the [`VERDICT_BOUNDS`] apply, because they no longer depend on it.
const BOUNDED_NODES_MIN: usize = 20;

/// How far the first verdict may come after the pause tolerance, in probe periods.
struct VerdictBound {
    /// The highest loss rate to which the bound applies.
    loss_max: f64,
    mean_periods: f64,
    p999_periods: f64,
}

const VERDICT_BOUNDS: [VerdictBound; 2] = [
    VerdictBound {
        loss_max: 0.1,
        mean_periods: 0.62,
        p999_periods: 1.2,
    },
    VerdictBound {
        loss_max: 0.3,
        mean_periods: 0.75,
        p999_periods: 2.0,
    },
];

/// Describes every violated bound. Time bounds apply only to unmodified profiles without stalls.
pub fn violations(cell: &Cell, environment: &Environment) -> Vec<String> {
    // All members must know of a crash within this many probe periods after the pause tolerance.
    let periods = match (cell.trial.protocol, cell.trial.profile) {
        // Each round of probes takes a large part of a period.
        (Protocol::Rumord, Profile::Wan) => 3,
        (Protocol::Rumord, _) => 2,
        // A member may wait long for its first ping.
        (Protocol::RoundRobin, _) => 10,
        // Other protocols have no bounds.
        _ => return Vec::new(),
    };

    let mut violations = Vec::new();
    let dead_on_all = cell.dead_on_all_times();
    let missed = cell.crashes() - dead_on_all.len();
    if missed > 0 {
        violations.push(format!("{missed} crashes were not detected by all members"));
    }
    let deaths = cell.false_deaths();
    if deaths.mistakes() > 0 {
        let count = deaths.mistakes();
        violations.push(format!("{count} false deaths"));
    }

    let has_time_bounds = environment.is_preset() && cell.stalling().is_none();
    let config = cell.trial.profile.config();
    let slowest = dead_on_all.quantile(1.0);
    let bound = config.pause_tolerance + periods * config.probe_period;
    if has_time_bounds && cell.trial.loss == 0.0 && slowest > bound.as_secs_f64() {
        violations.push(format!("a crash was detected only after {slowest:.3} s"));
    }

    // The verdict bounds are stated for rumord's own probe order on a fast network, and for at most
    // 30 % loss. In a WAN, each round of probes takes a large part of a period. During a burst, a
    // link loses 90 % of its packets, whatever the mean loss rate is.
    let has_verdict_bounds = cell.trial.protocol == Protocol::Rumord
        && cell.trial.profile != Profile::Wan
        && cell.trial.burst.is_none();
    if has_verdict_bounds && has_time_bounds {
        violations.extend(late_verdicts(
            cell,
            config.pause_tolerance,
            config.probe_period,
        ));
    }

    let context = format!("{} members, {}", cell.trial.nodes, cell.loss());
    let with_context = |violation: String| format!("{context}: {violation}");
    violations.into_iter().map(with_context).collect()
}

/// Describes the ways in which the time to the first verdict exceeds the [`VERDICT_BOUNDS`].
fn late_verdicts(cell: &Cell, tolerance: Duration, period: Duration) -> Vec<String> {
    if cell.trial.nodes < BOUNDED_NODES_MIN {
        return Vec::new();
    }
    let bound = VERDICT_BOUNDS
        .iter()
        .find(|bound| cell.trial.loss <= bound.loss_max);
    let Some(bound) = bound else {
        return Vec::new();
    };

    let first_verdicts = cell.first_verdict_times();
    let check = |label: &str, samples_min: usize, measured: f64, periods: f64| {
        let limit = (tolerance + period.mul_f64(periods)).as_secs_f64();
        let is_late = first_verdicts.len() >= samples_min && measured > limit;
        is_late.then(|| format!("first verdict {label} {measured:.3} s, above {limit:.3} s"))
    };
    let mean = check(
        "mean",
        MEAN_SAMPLES_MIN,
        first_verdicts.mean(),
        bound.mean_periods,
    );
    let tail = check(
        "p99.9",
        TAIL_SAMPLES_MIN,
        first_verdicts.quantile(0.999),
        bound.p999_periods,
    );
    mean.into_iter().chain(tail).collect()
}
