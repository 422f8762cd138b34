//! Members of two clusters swap addresses, pair by pair. The clusters must not merge.

use super::Scenario;
use super::recycled_address::{count_foreign_members, green_node};
use super::stage::{Stage, seconds};
use crate::engine::process::ProcessId;
use crate::engine::world::{Start, World};

/// The size of each cluster.
const MEMBERS: usize = 20;
/// The number of member pairs that swap addresses.
const SWAPS: usize = 8;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "two-clusters",
    story: "eight of 20 members of each of two clusters restart at one another's addresses",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let mut blue = stage.start_cluster(MEMBERS);
    let mut green = vec![stage.world.start(green_node("g1"))];
    for number in 2..=MEMBERS {
        let join = [stage.world.address(green[0])];
        let start = green_node(&format!("g{number}")).joining(join);
        green.push(stage.world.start(start));
    }
    stage.world.run_for(seconds(30));

    let since = stage.world.now();
    // The first member of each cluster stays, because the restarted ones join through it.
    for pair in (1..).take(SWAPS) {
        swap(&mut stage.world, pair, &mut blue, &mut green);
        stage.world.run_for(seconds(7));
        let foreign = count_foreign_members(&stage.world);
        if foreign > 0 {
            return Err(format!("{foreign} members are listed by the other cluster"));
        }
    }
    stage.record("members listed by the other cluster", 0);

    stage.wait_until("all alive after the last", seconds(10), World::all_alive)?;
    stage.world.run_for(seconds(60));
    stage.record(
        "members listed by the other cluster a minute later",
        count_foreign_members(&stage.world),
    );
    if count_foreign_members(&stage.world) > 0 || !stage.world.all_alive() {
        return Err("the clusters have merged, or lost somebody".to_owned());
    }
    stage.no_deaths(since)
}

/// Crashes one member of each cluster and restarts it a second later at the other's address.
fn swap(world: &mut World, pair: usize, blue: &mut [ProcessId], green: &mut [ProcessId]) {
    let old_blue = blue[pair];
    let old_green = green[pair];
    world.crash(old_blue);
    world.crash(old_green);
    world.run_for(seconds(1));

    blue[pair] = restart_at(world, old_blue, old_green, blue[0]);
    green[pair] = restart_at(world, old_green, old_blue, green[0]);
}

/// Restarts `crashed` at the address of `former_owner`. It joins through `seed`.
fn restart_at(
    world: &mut World,
    crashed: ProcessId,
    former_owner: ProcessId,
    seed: ProcessId,
) -> ProcessId {
    let join = world.address(seed);
    let address = world.address(former_owner);
    let old = world.process(crashed);
    world.start(Start {
        cluster: old.cluster.clone(),
        node_id: Some(old.node_id),
        address: Some(address),
        ..Start::named(old.name.as_str()).joining([join])
    })
}
