//! A publisher crashes while only some members have its events. Those members must pass them on.

use super::Scenario;
use super::stage::{Stage, seconds};
use super::user_events::{BytesEach, check_event_count, publish};
use crate::engine::world::World;
use crate::net::link::Link;

/// The number of events published.
const EVENTS: usize = 10;
/// The cluster size.
const MEMBERS: usize = 40;
/// The share of packets that are lost until the publisher crashes.
const LOSS: f64 = 0.4;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "dead-origin",
    story: "a publisher crashes at 40 % loss: members that have its events pass them on",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_cluster(MEMBERS);
    stage.world.set_usual_link(Link::LAN.losing(LOSS));
    let last_event = publish(stage, nodes[0], EVENTS, BytesEach(400))?;
    let stored_events = |world: &World, id| world.process(id).store.events().len();
    let others = &nodes[1..];

    // An event is lost if only its origin has it at the crash.
    let one_has_all = |world: &World| others.iter().any(|&id| stored_events(world, id) == EVENTS);
    stage.wait_until("one member has all events after", seconds(5), one_has_all)?;
    stage.world.crash(nodes[0]);
    stage.world.set_usual_link(Link::LAN);

    let members_with_at_least = |count| {
        let having = others
            .iter()
            .filter(|&&id| stored_events(&stage.world, id) >= count);
        having.count()
    };
    let figure = format!(
        "{}, {}",
        members_with_at_least(1),
        members_with_at_least(EVENTS)
    );
    stage.record(
        "members with some, and with all events at the crash",
        figure,
    );

    stage.wait_until("all members have all events after", seconds(20), |world| {
        world.everyone_has(&last_event)
    })?;
    stage.world.run_for(seconds(5));
    check_event_count(stage, others, EVENTS)
}
