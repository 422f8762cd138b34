//! Members restart after their wall clocks were stepped by seconds to years, in both directions.
//!
//! They have no data directory, so they take their new generations from the wrong clocks.

use super::Scenario;
use super::stage::{Stage, seconds};
use crate::engine::process::ProcessId;
use crate::engine::world::{AddressChoice, GenerationChoice, NodeIdChoice, Restart, World};

/// A restart at the same address without a data directory.
const WITHOUT_DATA: Restart = Restart {
    generation: GenerationChoice::Clock,
    node_id: NodeIdChoice::Fresh,
    address: AddressChoice::Kept,
};
const HOUR: i64 = 3600;
const YEAR: i64 = 365 * 24 * HOUR;
/// Steps in seconds that stay within a day of each other. A restarted node rejoins within seconds.
const SMALL_STEPS: [i64; 6] = [1, -1, 600, -600, 10 * HOUR, -10 * HOUR];
/// Steps in seconds after which a restarted node cannot rejoin until its clock is corrected.
const LARGE_STEPS: [i64; 3] = [-YEAR, -30 * YEAR, YEAR];

pub(super) const SCENARIO: Scenario = Scenario {
    name: "clock-step",
    story: "9 of 30 nodes restart after wall clock steps of seconds to years: all rejoin",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    // The simulated wall clock starts one day after rumord's release date. Wait until it is later
    // than that, so that a node that is years behind rejects all other generations as too far ahead.
    stage.world.run_for(seconds(10));
    let nodes = stage.start_cluster(30);
    let since = stage.world.now();

    // Spare the first members, which serve as join addresses.
    let (rest, for_large_steps) = nodes.split_at(nodes.len() - LARGE_STEPS.len());
    let for_small_steps = &rest[rest.len() - SMALL_STEPS.len()..];

    let slightly_off = step_and_restart(stage, for_small_steps, &SMALL_STEPS)?;
    stage.wait_until(
        "clock stepped by less than a day, rejoined after",
        seconds(5),
        |world| {
            slightly_off
                .iter()
                .all(|&node| world.everyone_sees_process(node))
        },
    )?;

    let far_off = step_and_restart(stage, for_large_steps, &LARGE_STEPS)?;
    stage.world.run_for(seconds(60));
    stage.no_deaths_except(since, &far_off)?;
    // The last of `LARGE_STEPS` is the one forwards.
    let year_ahead = far_off[2];
    stage.record(
        "restart with a clock a year ahead is refused",
        reports_clock_ahead(&stage.world, year_ahead)?,
    );

    for &node in slightly_off.iter().chain(&far_off) {
        stage.world.correct_wall_clock(node);
    }
    restart(&mut stage.world, year_ahead);
    stage.wait_until(
        "clocks corrected, all alive after",
        seconds(45),
        World::all_alive,
    )?;
    stage.no_deaths_except(since, &far_off)
}

/// Steps the clocks of `nodes`, checks that nobody dies in the next minute, and restarts the nodes.
fn step_and_restart(
    stage: &mut Stage,
    nodes: &[ProcessId],
    steps: &[i64],
) -> Result<Vec<ProcessId>, String> {
    let since = stage.world.now();
    for (&node, &step) in nodes.iter().zip(steps) {
        stage.world.step_wall_clock(node, step);
    }
    stage.world.run_for(seconds(60));
    stage.no_deaths(since)?;

    let restarted = nodes.iter().map(|&node| restart(&mut stage.world, node));
    Ok(restarted.collect())
}

fn restart(world: &mut World, node: ProcessId) -> ProcessId {
    world.crash(node);
    world.run_for(seconds(1));
    world.restart(node, WITHOUT_DATA)
}

/// Checks that a node reports its clock as ahead and is not ready. Returns the figure to record.
fn reports_clock_ahead(world: &World, year_ahead: ProcessId) -> Result<&'static str, String> {
    let state = world.process(year_ahead).node.state();
    match state.clock_ahead && !state.ready {
        true => Ok("yes"),
        false => Err(format!("it shows {state:?}")),
    }
}
