//! The sender of an event crashes before all have it.

use super::Scenario;
use super::delivered::{each_has, send, within};
use super::stage::{Stage, milliseconds, seconds};
use crate::engine::world::Restart;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "sender-restarts",
    story: "a publisher crashes before gossiping an event, or during a partition, and restarts",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.settled(20);
    // The event was accepted but not yet gossiped.
    let untold = send(stage, nodes[0], (3, 100))?;
    stage.world.crash(nodes[0]);
    stage.world.run_for(seconds(3));
    let back = stage.world.restart(nodes[0], Restart::default());
    within(stage, "never told", (back, &untold), seconds(5))?;
    // Some members are cut off during gossip, and the sender crashes before they return.
    let rules = stage.world.partition(&nodes[15..]);
    let half = send(stage, nodes[1], (2, 100))?;
    stage.world.run_for(milliseconds(200));
    stage.world.crash(nodes[1]);
    stage.world.run_for(seconds(20));
    let restarted = stage.world.restart(nodes[1], Restart::default());
    stage.world.run_for(seconds(3));
    for rule in rules {
        stage.world.remove_rule(rule);
    }
    within(stage, "told to some", (restarted, &half), seconds(15))?;
    let later = send(stage, restarted, (1, 100))?;
    within(stage, "of the new life", (restarted, &later), seconds(5))?;
    let mut all = nodes[2..].to_vec();
    all.extend([back, restarted]);
    each_has(stage, &all, 6)
}
