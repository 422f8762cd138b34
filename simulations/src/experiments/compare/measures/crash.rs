//! The time to detect that one member's host has failed silently. The figures call it T_D, as Chen,
//! Toueg and Aguilera do.

use std::time::Duration;

use crate::experiments::compare::measure::{Figure, Measure, Stage, Values};
use crate::experiments::compare::swim;

/// A crash not detected by then counts as missed.
const LIMIT: Duration = Duration::from_secs(120);

/// The time until the first and the last member mark it dead.
pub const MEASURE: Measure = Measure {
    word: "crash",
    figures: &[
        Figure::seconds("T_D, one crashes, held dead by one"),
        Figure::seconds("T_D, one crashes, held dead by all"),
    ],
    take,
    formula,
};

fn take(stage: &mut Stage) -> Values {
    let victim = stage.any();
    let crashed_at = stage.contender.now();
    stage.contender.crash(victim);
    let known = stage.until(LIMIT, |cluster| cluster.is_held_dead(victim));
    vec![stage.first_verdict(crashed_at, &[victim]), known]
}

fn formula(nodes: usize, loss: f64) -> Values {
    let running_share = 1.0;
    let first = swim::detection_seconds(running_share) + swim::suspicion_seconds(nodes);
    let all = first + swim::infection_seconds(nodes, loss);
    vec![Some(first), Some(all)]
}
