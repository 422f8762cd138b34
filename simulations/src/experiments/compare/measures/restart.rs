//! A member's process is killed and restarts after a second, before it is declared dead.

use std::time::Duration;

use crate::experiments::compare::measure::{Figure, Measure, Stage, Values};

const DOWNTIME: Duration = Duration::from_secs(1);
/// A timeout longer than any protocol's anti-entropy interval.
const LIMIT: Duration = Duration::from_secs(120);

/// The time from the restart until all members list the new generation.
pub const MEASURE: Measure = Measure {
    word: "restart",
    figures: &[Figure::seconds("one restarts, new life known to all")],
    take,
    formula: |_, _| vec![None],
};

fn take(stage: &mut Stage) -> Values {
    let member = stage.any();
    stage.contender.kill(member);
    stage.contender.run_for(DOWNTIME);
    stage.contender.restart(member);
    vec![stage.until(LIMIT, |cluster| cluster.is_shown_alive(member))]
}
