//! A new member joins through an existing one.

use std::time::Duration;

use crate::experiments::compare::measure::{Figure, Measure, Stage, Values};
use crate::experiments::compare::swim;

/// A timeout longer than any protocol's anti-entropy interval.
const LIMIT: Duration = Duration::from_secs(120);

/// The time until all members list the new one as alive.
pub const MEASURE: Measure = Measure {
    word: "join",
    figures: &[Figure::seconds("one joins, known to all")],
    take,
    formula: |nodes, loss| vec![Some(swim::infection_seconds(nodes, loss))],
};

fn take(stage: &mut Stage) -> Values {
    let seed = stage.any();
    let joiner = stage.contender.start_joining(seed);
    vec![stage.until(LIMIT, |cluster| cluster.is_shown_alive(joiner))]
}
