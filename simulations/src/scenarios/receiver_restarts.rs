//! Receivers restart during publishing. With a data directory they get each event exactly once;
//! without one they do not get earlier events.

use super::Scenario;
use super::stage::{Stage, seconds};
use super::user_events::{BytesEach, await_delivery, check_event_count, publish};
use crate::engine::world::{NodeIdChoice, Restart};

/// The number of members that publish before the receivers crash, and the events of each.
const EARLY_SENDERS: usize = 3;
const EARLY_EVENTS_EACH: usize = 5;
/// The events published while the receivers are down.
const MISSED_EVENTS: usize = 20;
/// The events published after their return.
const LATE_EVENTS: usize = 3;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "receiver-restarts",
    story: "receivers restart with and without their data: no event is missed or repeated",
    play,
};

/// hashicorp/serf#465, hashicorp/serf#692: a member that restarted, or a new one, was shown old
/// events again.
fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_cluster(10);

    for &sender in &nodes[..EARLY_SENDERS] {
        let before = publish(stage, sender, EARLY_EVENTS_EACH, BytesEach(100))?;
        await_delivery(stage, "event before a restart", sender, &before, seconds(1))?;
    }

    // Two receivers are down while more events are published.
    stage.world.crash(nodes[8]);
    stage.world.crash(nodes[9]);
    stage.world.run_for(seconds(2));
    let meanwhile = publish(stage, nodes[0], MISSED_EVENTS, BytesEach(100))?;
    stage.world.run_for(seconds(10));

    let with_data = stage.world.restart(nodes[8], Restart::default());
    let new_identity = Restart {
        node_id: NodeIdChoice::Fresh,
        ..Restart::default()
    };
    let without_data = stage.world.restart(nodes[9], new_identity);
    stage.wait_until(
        "the restarted member has all events after",
        seconds(5),
        |world| world.process(with_data).store.has(&meanwhile),
    )?;
    stage.wait_until("the sender has all acks after", seconds(10), |world| {
        world.sender_knows(nodes[0], &meanwhile)
    })?;
    let published = EARLY_SENDERS * EARLY_EVENTS_EACH + MISSED_EVENTS;
    check_event_count(stage, &[with_data], published)?;
    check_event_count(stage, &[without_data], 0)?;

    // Both receive the events that are published after their return.
    let after = publish(stage, nodes[1], LATE_EVENTS, BytesEach(100))?;
    await_delivery(
        stage,
        "event after the restarts",
        nodes[1],
        &after,
        seconds(2),
    )?;
    stage.world.run_for(seconds(10));
    check_event_count(stage, &[without_data], LATE_EVENTS)?;
    check_event_count(
        stage,
        &[with_data, nodes[0], nodes[7]],
        published + LATE_EVENTS,
    )
}
