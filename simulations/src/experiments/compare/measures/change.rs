//! The time that a member's change to its own state takes to spread.
//!
//! A rumord member raises its incarnation by refuting a suspicion. A foca member changes its
//! identity, which is how foca handles changing metadata. Either way, the member starts to spread
//! one update.

use std::time::Duration;

use crate::experiments::compare::measure::{Figure, Measure, Stage, Values};
use crate::experiments::compare::swim;

/// A timeout longer than any protocol's anti-entropy interval.
const LIMIT: Duration = Duration::from_secs(120);

/// The time until all members have the change.
pub const MEASURE: Measure = Measure {
    word: "change",
    figures: &[Figure::seconds("one change, known to all")],
    take,
    formula: |nodes, loss| vec![Some(swim::infection_seconds(nodes, loss))],
};

fn take(stage: &mut Stage) -> Values {
    let member = stage.any();
    stage.contender.tell_change(member);
    vec![stage.until(LIMIT, |cluster| cluster.is_change_known())]
}
