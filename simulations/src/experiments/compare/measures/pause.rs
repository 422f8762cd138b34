//! A five-second pause, as in a long garbage collection or a VM migration.

use std::time::Duration;

use crate::experiments::compare::measure::{Figure, Measure, Stage, Values};

/// The length of the pause.
const PAUSE: Duration = Duration::from_secs(5);
/// Observation time after the pause.
const AFTERMATH: Duration = Duration::from_secs(30);

/// False deaths and forced rejoins caused by the pause.
pub const MEASURE: Measure = Measure {
    word: "pause",
    figures: &[
        Figure::count("5 s pause, held dead meanwhile"),
        Figure::count("5 s pause, healthy ones held dead"),
        Figure::count("5 s pause, forced to rejoin"),
    ],
    take,
    formula: |_, _| vec![None, None, None],
};

fn take(stage: &mut Stage) -> Values {
    let member = stage.any();
    let paused_at = stage.contender.now();
    let rejoins_before = stage.forced_rejoins();

    stage.contender.pause(member, PAUSE);
    stage.contender.run_for(PAUSE + AFTERMATH);

    let all_deaths = stage.count_declared_dead(paused_at);
    let healthy_deaths = stage.held_dead(paused_at, &[member]);
    let paused_deaths = all_deaths - healthy_deaths;
    vec![
        Some(paused_deaths),
        Some(healthy_deaths),
        Some(stage.forced_rejoins() - rejoins_before),
    ]
}
