//! Recovery from a 30-second partition into halves.

use std::time::Duration;

use crate::experiments::compare::implementation::{Implementation, Member};
use crate::experiments::compare::measure::{Figure, Measure, Stage, Values};

const PARTITION_LENGTH: Duration = Duration::from_secs(30);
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
    stage.contender.run_for(PARTITION_LENGTH);
    stage.contender.reconnect();

    let mut missing = 0;
    vec![stage.until(LIMIT, |cluster| {
        has_converged(cluster, &members, &mut missing)
    })]
}

/// Whether all members list each other.
///
/// `missing` is the index of the member that failed the previous check. It is checked first.
fn has_converged(cluster: &dyn Implementation, members: &[Member], missing: &mut usize) -> bool {
    if !cluster.is_shown_alive(members[*missing]) {
        return false;
    }

    let first_missing = members
        .iter()
        .position(|&member| !cluster.is_shown_alive(member));
    *missing = first_missing.unwrap_or(0);
    first_missing.is_none()
}
