//! Both sides of a partition publish events, which must reach all members once it heals.

use super::Scenario;
use super::stage::{Stage, seconds};
use super::user_events::{BytesEach, await_delivery, check_event_count, publish};
use crate::engine::world::World;

/// The number of events that each side publishes.
const LEFT_EVENTS: usize = 4;
const RIGHT_EVENTS: usize = 2;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "event-partition",
    story: "20 members are cut into halves for 30 s; events of both sides reach all in the end",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_cluster(20);
    let (left, right) = nodes.split_at(10);
    let left_sender = left[3];
    let right_sender = right[3];

    let rules = stage.world.partition(left);
    stage.world.run_for(seconds(5));
    let left_event = publish(stage, left_sender, LEFT_EVENTS, BytesEach(300))?;
    stage.world.run_for(seconds(20));
    let right_event = publish(stage, right_sender, RIGHT_EVENTS, BytesEach(300))?;
    stage.world.run_for(seconds(5));

    // During the partition, the sender must be waiting for the acks of exactly the other side.
    if stage.world.everyone_has(&left_event) || stage.world.sender_knows(left_sender, &left_event) {
        return Err("the partition let events through".to_owned());
    }
    let pending_acks = stage.world.process(left_sender).node.delivery(&left_event);
    let pending_acks = pending_acks.map_or(0, |state| state.owed.len());
    stage.record("acks pending across the partition", pending_acks);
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
    await_delivery(
        stage,
        "events of one side",
        left_sender,
        &left_event,
        seconds(5),
    )?;
    await_delivery(
        stage,
        "events of the other side",
        right_sender,
        &right_event,
        seconds(5),
    )?;
    stage.world.run_for(seconds(10));
    check_event_count(stage, &nodes, LEFT_EVENTS + RIGHT_EVENTS)
}
