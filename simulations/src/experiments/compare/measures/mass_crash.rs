//! A quarter of the cluster crashes at once, as when a rack fails.

use std::time::Duration;

use crate::experiments::compare::measure::{Figure, Measure, Stage, Values};

/// A crash not detected by then counts as missed.
const LIMIT: Duration = Duration::from_secs(180);
/// One in this many members crashes.
const CRASH_ONE_IN: usize = 4;

/// The time until all survivors detect all crashes, and the number of false deaths.
pub const MEASURE: Measure = Measure {
    word: "mass-crash",
    figures: &[
        Figure::seconds("25 % crash, one held dead by one"),
        Figure::seconds("25 % crash, all held dead by all"),
        Figure::count("25 % crash, healthy ones held dead"),
    ],
    take,
    // The formulas do not model the loss of indirect probers and gossipers.
    formula: |_, _| vec![None, None, None],
};

fn take(stage: &mut Stage) -> Values {
    let victims = stage.some(stage.members.len() / CRASH_ONE_IN);
    let crashed_at = stage.contender.now();
    for &victim in &victims {
        stage.contender.crash(victim);
    }

    // A victim is no longer checked once all survivors have marked it dead.
    let mut undetected = victims.clone();
    let known = stage.until(LIMIT, |cluster| {
        while undetected
            .last()
            .is_some_and(|&victim| cluster.is_held_dead(victim))
        {
            undetected.pop();
        }
        undetected.is_empty()
    });

    let first = stage.first_verdict(crashed_at, &victims);
    vec![first, known, Some(stage.held_dead(crashed_at, &victims))]
}
