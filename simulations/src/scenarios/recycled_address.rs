//! Two clusters, blue and green, share a network. A green node takes over the address of a crashed
//! blue member, and the clusters must not merge.

use super::Scenario;
use super::stage::{Stage, seconds};
use crate::engine::process::Process;
use crate::engine::world::{Start, World};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "recycled-address",
    story: "a dead member's address is given to a node of another cluster: the two never merge",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let blue = stage.start_cluster(10);
    let first = stage.world.start(green_node("g1"));
    let join = [stage.world.address(first)];
    for number in 2..=5 {
        stage
            .world
            .start(green_node(&format!("g{number}")).joining(join));
    }
    stage.world.run_for(seconds(10));

    let address = stage.world.address(blue[3]);
    let since = stage.world.now();
    stage.world.crash(blue[3]);
    stage.world.start(Start {
        address: Some(address),
        ..green_node("g6").joining(join)
    });
    stage.wait_until(
        "the former owner is dead on all members after",
        seconds(10),
        |world| world.everyone_marks_dead(blue[3]),
    )?;

    stage.world.run_for(seconds(60));
    let foreign = count_foreign_members(&stage.world);
    stage.record("members listed by the other cluster", foreign);
    if foreign > 0 || !stage.world.all_alive() {
        return Err("the clusters have merged, or lost somebody".to_owned());
    }
    stage.no_deaths_except(since, &[blue[3]])
}

/// The number of table entries, over all nodes, that name a member of the other cluster. Only the
/// names of green members start with `g`.
pub(super) fn count_foreign_members(world: &World) -> usize {
    let count = |process: &Process| {
        let is_green = process.cluster == "green";
        let records = process.node.records();
        records
            .filter(|record| record.name.as_str().starts_with('g') != is_green)
            .count()
    };
    world.up().map(count).sum()
}

/// The start options for a node of the green cluster.
pub(super) fn green_node(name: &str) -> Start {
    Start {
        cluster: "green".into(),
        ..Start::named(name)
    }
}
