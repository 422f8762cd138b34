//! Links fail and recover repeatedly, between pairs of members and around whole members. Nobody may
//! be declared dead.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;

use super::Scenario;
use super::stage::{Stage, seconds};
use crate::engine::process::ProcessId;
use crate::engine::world::World;
use crate::net::rules::{RuleId, TransportFilter};

/// The cluster size.
const MEMBERS: usize = 40;
/// The number of member pairs whose link flaps at random.
const PAIRS: usize = 60;
/// The number of members whose links all flap together. Each outage is shorter than the pause
/// tolerance.
const UPLINKS: usize = 4;
/// The lengths of an uplink's down and up phases.
const DOWN: Duration = Duration::from_secs(3);
const UP: Duration = Duration::from_secs(3);
/// The offset between the cycles of consecutive uplinks.
const STAGGER_MS: u128 = 1500;
/// The duration of the flapping.
const DURATION: Duration = Duration::from_secs(180);
/// Time passes in steps of this length.
const STEP: Duration = Duration::from_millis(250);
/// The probability that the link of a pair fails or recovers in one step.
const TOGGLE_PROBABILITY: f64 = 0.05;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "flapping-links",
    story: "60 links and the uplinks of 4 members flap for 3 minutes: no deaths",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_cluster(MEMBERS);
    let mut rng = stage.rng();
    let since = stage.world.now();
    let pairs: Vec<(ProcessId, ProcessId)> = (0..PAIRS)
        .map(|_| {
            let one = rng.random_range(0..MEMBERS);
            let other = (one + rng.random_range(1..MEMBERS)) % MEMBERS;
            (nodes[one], nodes[other])
        })
        .collect();

    // The rules of the links that are down, by the index of their pair or member.
    let mut cuts: BTreeMap<usize, [RuleId; 2]> = BTreeMap::new();
    let mut uplinks: BTreeMap<usize, [RuleId; 2]> = BTreeMap::new();
    let mut failures = 0;
    while stage.world.now().since(since) < DURATION {
        let world = &mut stage.world;
        for (index, &(one, other)) in pairs.iter().enumerate() {
            if !rng.random_bool(TOGGLE_PROBABILITY) {
                continue;
            }
            match cuts.remove(&index) {
                Some(rules) => repair(world, rules),
                None => {
                    let directions = [(one, other), (other, one)];
                    let rules = directions
                        .map(|(from, to)| world.cut(from, to, TransportFilter::Everything));
                    cuts.insert(index, rules);
                    failures += 1;
                }
            }
        }

        for (index, &node) in nodes.iter().take(UPLINKS).enumerate() {
            let phase = world.now().since(since).as_millis() + STAGGER_MS * index as u128;
            let is_down = phase % (DOWN + UP).as_millis() < DOWN.as_millis();
            if is_down && !uplinks.contains_key(&index) {
                uplinks.insert(index, world.partition(&[node]));
                failures += 1;
            } else if !is_down && let Some(rules) = uplinks.remove(&index) {
                repair(world, rules);
            }
        }
        world.run_for(STEP);
    }
    stage.record("failures", failures);

    for rules in cuts.into_values().chain(uplinks.into_values()) {
        repair(&mut stage.world, rules);
    }
    stage.wait_until("all alive after the repair", seconds(10), World::all_alive)?;
    stage.no_deaths(since)
}

fn repair(world: &mut World, rules: [RuleId; 2]) {
    for rule in rules {
        world.remove_rule(rule);
    }
}
