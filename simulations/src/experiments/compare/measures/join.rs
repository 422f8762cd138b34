//! A new member joins through one that is there.

use std::time::Duration;

use crate::experiments::compare::measure::{Figure, Measure, Stage, Values};
use crate::experiments::compare::swim;

/// A timeout longer than any protocol's anti-entropy interval.
const LIMIT: Duration = Duration::from_secs(120);

/// The time until all members have the change.
pub const MEASURE: Measure = Measure {
    word: "join",
    figures: &[Figure::seconds("one joins, known to all")],
    take,
    formula: |nodes, loss| vec![Some(swim::infection_seconds(nodes, loss))],
};

fn take(stage: &mut Stage) -> Values {
    let through = stage.any();
    let new = stage.contender.start_joining(through);
    vec![stage.until(LIMIT, |contender| contender.is_shown_alive(new))]
}
