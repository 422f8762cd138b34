//! Hundreds of links work in one direction only. Nobody may be declared dead.

use rand::RngExt;
use rumord::protocol::EventKind;

use super::Scenario;
use super::stage::{Stage, seconds};
use crate::engine::world::World;
use crate::net::rules::TransportFilter;

/// The cluster size.
const MEMBERS: usize = 128;
/// The number of links cut in one direction.
const CUTS: usize = 400;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "one-way-cuts",
    story: "400 random links among 128 members are cut in one direction for 2 minutes: all live",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_preloaded(MEMBERS);
    let mut rng = stage.rng();
    let since = stage.world.now();

    let mut rules = Vec::new();
    for _ in 0..CUTS {
        let from = rng.random_range(0..MEMBERS);
        let to = (from + rng.random_range(1..MEMBERS)) % MEMBERS;
        let rule = stage
            .world
            .cut(nodes[from], nodes[to], TransportFilter::Everything);
        rules.push(rule);
    }
    stage.world.run_for(seconds(120));

    let suspicions = stage
        .world
        .member_events()
        .filter(|observed| observed.event.kind == EventKind::MemberSuspect && observed.at >= since);
    let count = suspicions.count();
    stage.record("suspicions raised", count);

    for rule in rules {
        stage.world.remove_rule(rule);
    }
    stage.wait_until("all alive after the repair", seconds(10), World::all_alive)?;
    stage.no_deaths(since)
}
