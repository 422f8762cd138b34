//! Hundreds of nodes join through one member at the same instant.

use std::time::Duration;

use super::Scenario;
use super::stage::{Stage, milliseconds, seconds};
use crate::engine::world::{Start, World};

/// The number of joining nodes.
const JOINERS: usize = 500;
const POLL_INTERVAL: Duration = milliseconds(50);
/// Enough polls for 30 s.
const POLLS_MAX: usize = 600;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "join-storm",
    story: "500 nodes join through one member at once: the cluster converges within seconds",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let seed = stage.world.start(Start::named("n1"));
    stage.world.run_for(seconds(5));

    let since = stage.world.now();
    let join = [stage.world.address(seed)];
    for number in 2..=JOINERS + 1 {
        let start = Start::named(&format!("n{number}")).joining(join);
        stage.world.start(start);
    }

    let mut converged_after = None;
    for _ in 0..POLLS_MAX {
        stage.world.run_for(POLL_INTERVAL);
        if stage.world.all_alive() {
            converged_after = Some(stage.world.now().since(since));
            break;
        }
    }
    let converged_after = converged_after.ok_or("not converged after 30 s")?;
    stage.record(
        "all members list each other after",
        format!("{:.2} s", converged_after.as_secs_f64()),
    );

    let all_ready = |world: &World| world.up().all(|process| process.node.state().ready);
    stage.wait_until("all members ready after a further", seconds(5), all_ready)?;
    stage.no_deaths(since)
}
