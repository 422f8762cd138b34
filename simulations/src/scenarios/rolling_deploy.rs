//! A rolling deployment of containers: each member leaves, and a successor with the same name but a
//! new address and node id replaces it.

use rumord::protocol::EventKind;

use super::Scenario;
use super::stage::{Stage, seconds};
use crate::engine::world::{AddressChoice, GenerationChoice, NodeIdChoice, Restart, World};

/// A replacement keeps only the member's name.
const REPLACED: Restart = Restart {
    generation: GenerationChoice::Clock,
    node_id: NodeIdChoice::Fresh,
    address: AddressChoice::Fresh,
};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "rolling-deploy",
    story: "all 50 members leave, one every 2 s, and return elsewhere with their names only",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_cluster(50);
    let since = stage.world.now();

    let mut slowest = std::time::Duration::ZERO;
    for &node in &nodes {
        stage.world.leave(node, seconds(1));
        stage.world.run_for(seconds(1));
        // A leave only announces the departure, so the process still has to be ended.
        stage.world.crash(node);

        let successor = stage.world.restart(node, REPLACED);
        let is_known = |world: &World| world.everyone_sees_process(successor);
        let known_after = stage.world.run_until(seconds(1), is_known);
        slowest = slowest.max(known_after.ok_or("a successor is not known after a second")?);
        stage.world.run_for(seconds(1));
    }
    stage.record(
        "slowest successor known after",
        format!("{:.3} s", slowest.as_secs_f64()),
    );

    stage.wait_until("all alive after the last", seconds(5), World::all_alive)?;
    stage.world.run_for(seconds(20));
    for kind in [
        EventKind::MemberLeft,
        EventKind::MemberUp,
        EventKind::MemberRestarted,
    ] {
        let count = stage
            .world
            .member_events()
            .filter(|observed| observed.at >= since && observed.event.kind == kind)
            .count();
        stage.record(&format!("events of kind {}", kind.as_str()), count);
    }
    stage.no_deaths(since)
}
