//! Recovery from a 30-second partition into halves.

use std::time::Duration;

use crate::experiments::compare::implementation::{Implementation, Member};
use crate::experiments::compare::measure::{Figure, Measure, Stage, Values};

/// The duration of the partition.
const APART: Duration = Duration::from_secs(30);
/// A cluster still split by then counts as never recovering.
const LIMIT: Duration = Duration::from_secs(300);

/// The time from healing until every member lists all others as alive.
pub const MEASURE: Measure = Measure {
    word: "partition",
    figures: &[Figure::seconds("30 s in halves, one view again after")],
    take,
    formula: |_, _| vec![None],
};

fn take(stage: &mut Stage) -> Values {
    let members = stage.members.clone();
    let side = stage.some(members.len() / 2);
    stage.contender.isolate(&side);
    stage.contender.run_for(APART);
    stage.contender.reconnect();
    let mut missing = 0;
    vec![stage.until(LIMIT, |contender| {
        one_view(contender, &members, &mut missing)
    })]
}

/// Whether all members list each other. `missing` caches the last failure, which is checked first.
fn one_view(contender: &dyn Implementation, members: &[Member], missing: &mut usize) -> bool {
    if !contender.is_shown_alive(members[*missing]) {
        return false;
    }
    let gap = members
        .iter()
        .position(|&member| !contender.is_shown_alive(member));
    *missing = gap.unwrap_or(0);
    gap.is_none()
}
