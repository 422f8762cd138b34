//! Both sides of a partition publish events, which must reach all members once it heals.

use super::Scenario;
use super::stage::{Stage, seconds};
use super::user_events::{BytesEach, await_delivery, check_event_count, publish};
use crate::engine::world::World;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "event-partition",
    story: "20 members are cut into halves for 30 s; events of both sides reach all in the end",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_cluster(20);
    let (left, right) = nodes.split_at(10);

    let rules = stage.world.partition(left);
    stage.world.run_for(seconds(5));
    let left_event = publish(stage, left[3], 4, BytesEach(300))?;
    stage.world.run_for(seconds(20));
    let right_event = publish(stage, right[3], 2, BytesEach(300))?;
    stage.world.run_for(seconds(5));

    if stage.world.everyone_has(&left_event) || stage.world.sender_knows(left[3], &left_event) {
        return Err("the partition let events through".to_owned());
    }
    let pending_acks = stage.world.process(left[3]).node.delivery(&left_event);
    let pending_acks = pending_acks.map_or(0, |state| state.owed.len());
    stage.record("members owed an event across", pending_acks);
    if pending_acks != right.len() {
        return Err(format!(
            "{pending_acks} acks are pending, but {} members lack the event",
            right.len()
        ));
    }

    for rule in rules {
        stage.world.remove_rule(rule);
    }
    stage.wait_until("one cluster again after", seconds(10), World::all_alive)?;
    await_delivery(stage, "of one side", left[3], &left_event, seconds(5))?;
    await_delivery(stage, "of the other", right[3], &right_event, seconds(5))?;
    stage.world.run_for(seconds(10));
    check_event_count(stage, &nodes, 6)
}
