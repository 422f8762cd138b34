//! Bounds that rumord's detector must meet.

use std::time::Duration;

use super::cell::Cell;
use crate::environment::Environment;
use crate::experiments::compare::implementation::Profile;
use crate::experiments::compare::measure::Protocol;
use crate::report::fit::Sample;

/// Minimum sample size for checking the mean.
const MEAN_FROM: usize = 100;
/// Minimum sample size for checking the 99.9th percentile.
const TAIL_FROM: usize = 1000;
/// The cluster size above which the bounds are constant.
const MANY: usize = 20;
/// For each maximum loss rate, the allowed delay of the first verdict beyond the pause tolerance:
/// mean and 99.9th percentile, in probe periods.
const VERDICTS: [(f64, f64, f64); 2] = [(0.1, 0.62, 1.2), (0.3, 0.75, 2.0)];

/// Describes every violated bound. Time bounds apply only to unmodified profiles without stalls.
pub fn broken(cell: &Cell, environment: &Environment) -> Vec<String> {
    let periods = match (cell.trial.protocol, cell.trial.profile) {
        // Each round of probes takes a large part of a period.
        (Protocol::Rumord, Profile::Wan) => 3,
        (Protocol::Rumord, _) => 2,
        // A member may wait long for its first ping.
        (Protocol::RoundRobin, _) => 10,
        // Other protocols have no bounds.
        _ => return Vec::new(),
    };
    let mut broken = Vec::new();
    let known = cell.times(|crash| crash.known);
    let missed = cell.crashes() - known.len();
    if missed > 0 {
        broken.push(format!("{missed} crashes were not detected by all members"));
    }
    let deaths = cell.quality(|finding| &finding.deaths);
    if deaths.mistakes() > 0 {
        let count = deaths.mistakes();
        broken.push(format!("{count} false deaths"));
    }

    let is_timed = environment.is_preset() && cell.stalling().is_none();
    let config = cell.trial.profile.config();
    let (latest, bound) = (
        known.quantile(1.0),
        config.pause_tolerance + periods * config.probe_period,
    );
    if is_timed && cell.trial.loss == 0.0 && latest > bound.as_secs_f64() {
        broken.push(format!("a crash was detected only after {latest:.3} s"));
    }
    let fast = cell.trial.profile != Profile::Wan && cell.trial.burst.is_none();
    if cell.trial.protocol == Protocol::Rumord && fast && is_timed {
        let declared = cell.times(|crash| crash.declared);
        let (tolerance, period) = (config.pause_tolerance, config.probe_period);
        broken.extend(late(cell, &declared, tolerance, period));
    }
    let place = format!("{} members, {}", cell.trial.nodes, cell.loss());
    let placed = |label: String| format!("{place}: {label}");
    broken.into_iter().map(placed).collect()
}

/// Checks the time to the first verdict.
fn late(cell: &Cell, declared: &Sample, tolerance: Duration, period: Duration) -> Vec<String> {
    let bound = VERDICTS.iter().find(|(loss, ..)| cell.trial.loss <= *loss);
    let Some((_, mean, tail)) = bound.filter(|_| cell.trial.nodes >= MANY) else {
        return Vec::new();
    };
    let checks = [
        ("mean", MEAN_FROM, declared.mean(), mean),
        ("p99.9", TAIL_FROM, declared.quantile(0.999), tail),
    ];
    let check = |(label, from, seen, bound): (&str, usize, f64, &f64)| {
        let bound = (tolerance + period.mul_f64(*bound)).as_secs_f64();
        let late = declared.len() >= from && seen > bound;
        late.then(|| format!("first verdict {label} {seen:.3} s, above {bound:.3} s"))
    };
    checks.into_iter().filter_map(check).collect()
}
