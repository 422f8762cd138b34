//! The sender of an event crashes before all members have it, and must finish the delivery after
//! its restart.

use super::Scenario;
use super::stage::{Stage, milliseconds, seconds};
use super::user_events::{BytesEach, await_delivery, check_event_count, publish};
use crate::engine::world::Restart;

/// The number of events in each of the three phases.
const UNSENT_EVENTS: usize = 3;
const PARTLY_SENT_EVENTS: usize = 2;
const LATER_EVENTS: usize = 1;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "sender-restarts",
    story: "a publisher crashes before gossiping an event, or during a partition, and restarts",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_cluster(20);

    // The event was accepted but not yet gossiped.
    let unsent = publish(stage, nodes[0], UNSENT_EVENTS, BytesEach(100))?;
    stage.world.crash(nodes[0]);
    stage.world.run_for(seconds(3));
    let first_sender = stage.world.restart(nodes[0], Restart::default());
    await_delivery(
        stage,
        "event unsent at the crash",
        first_sender,
        &unsent,
        seconds(5),
    )?;

    // Some members are cut off during gossip, and the sender crashes before they return.
    let rules = stage.world.partition(&nodes[15..]);
    let partly_sent = publish(stage, nodes[1], PARTLY_SENT_EVENTS, BytesEach(100))?;
    stage.world.run_for(milliseconds(200));
    stage.world.crash(nodes[1]);
    stage.world.run_for(seconds(20));
    let second_sender = stage.world.restart(nodes[1], Restart::default());
    stage.world.run_for(seconds(3));
    for rule in rules {
        stage.world.remove_rule(rule);
    }
    await_delivery(
        stage,
        "event sent during the partition",
        second_sender,
        &partly_sent,
        seconds(15),
    )?;

    // The new generation can publish too.
    let later = publish(stage, second_sender, LATER_EVENTS, BytesEach(100))?;
    await_delivery(
        stage,
        "event of the new generation",
        second_sender,
        &later,
        seconds(5),
    )?;

    let mut all = nodes[2..].to_vec();
    all.extend([first_sender, second_sender]);
    check_event_count(
        stage,
        &all,
        UNSENT_EVENTS + PARTLY_SENT_EVENTS + LATER_EVENTS,
    )
}
