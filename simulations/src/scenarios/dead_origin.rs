//! The origin of events dies while only some have them.

use super::Scenario;
use super::delivered::{each_has, send};
use super::stage::{Stage, seconds};
use crate::engine::world::World;
use crate::net::link::Link;

/// Events.
const EVENTS: usize = 10;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "dead-origin",
    story: "a publisher crashes at 40 % loss: members that have its events pass them on",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.settled(40);
    stage.world.set_usual_link(Link::LAN.losing(0.4));
    let last = send(stage, nodes[0], (EVENTS, 400))?;
    let has = |world: &World, id| world.process(id).store.events().len();
    let others = &nodes[1..];
    // An event is lost if only its origin has it at the crash.
    let one_has_all = |world: &World| others.iter().any(|&id| has(world, id) == EVENTS);
    stage.within("one has all after", seconds(5), one_has_all)?;
    stage.world.crash(nodes[0]);
    stage.world.set_usual_link(Link::LAN);
    let have = |count| {
        let having = others.iter().filter(|&&id| has(&stage.world, id) >= count);
        having.count()
    };
    let figure = format!("{}, {}", have(1), have(EVENTS));
    stage.record("have some, all at its death", figure);
    stage.within("all have all after", seconds(20), |world| {
        world.everyone_has(&last)
    })?;
    stage.world.run_for(seconds(5));
    each_has(stage, others, EVENTS)
}
