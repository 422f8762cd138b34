//! Members agree although their `dead_retention` differs: the longest applies.

use std::time::Duration;

use rumord::member::Status;
use rumord::protocol::{Config, EventKind};
use rumord_sim::engine::world::{AddressChoice, GenerationChoice, NodeIdChoice, Restart};
use rumord_sim::{Link, Options, ProcessId, Start, World};

use crate::support::seconds;

const SHORT: f64 = 60.0;
const LONG: f64 = 3600.0;

fn config(retention: f64) -> Config {
    Config {
        dead_retention: seconds(retention),
        ..Config::lan()
    }
}

fn world(seed: u64, retention: f64) -> World {
    World::new(Options {
        config: config(retention),
        ..Options::seeded(seed)
    })
}

/// Removes the last three of `nodes`: one dies, one leaves and one is forgotten.
fn lose_three(world: &mut World, nodes: &mut Vec<ProcessId>) -> Vec<ProcessId> {
    let gone = nodes.split_off(nodes.len() - 3);
    world.leave(gone[1], seconds(5.0));
    world.run_for(seconds(5.0));
    gone.iter().for_each(|&id| world.crash(id));
    world.run_for(seconds(20.0));
    let name = world.process(gone[2]).name.clone();
    world.forget(nodes[0], &name);
    world.run_for(seconds(10.0));
    gone
}

fn restart_with(world: &mut World, id: ProcessId, retention: f64) -> ProcessId {
    let name = world.process(id).name.clone();
    world.set_config(name.as_str(), config(retention));
    world.crash(id);
    let restart = Restart {
        generation: GenerationChoice::Next,
        node_id: NodeIdChoice::Kept,
        address: AddressChoice::Kept,
    };
    world.restart(id, restart)
}

/// Asserts that the tables become equal in time, and then stay so without syncs.
#[track_caller]
fn assert_settles(world: &mut World, within: Duration, context: &str) {
    world.run_for(within);
    let syncs = world.total(|stats| stats.exchanges);
    world.run_for(seconds(20.0));
    assert_eq!(world.total(|stats| stats.exchanges), syncs, "{context}");
    for process in world.up() {
        let agreement = process.node.agreement(process.clock.local(world.now()));
        assert!(
            agreement.converged,
            "{context}: {} {agreement:?}",
            process.name
        );
    }
}

fn listers(world: &World, subject: ProcessId) -> usize {
    let lists = |observer| world.status(observer, subject).is_some();
    world.up().filter(|process| lists(process.id)).count()
}

#[test]
fn lowering_it_host_by_host_converges_at_every_step() {
    for seed in 1..=10 {
        let mut world = world(seed, LONG);
        let mut nodes = world.start_cluster(9);
        let gone = lose_three(&mut world, &mut nodes);
        world.run_for(seconds(3.0 * SHORT));
        let since = world.now();
        for (step, &id) in nodes.iter().enumerate() {
            assert_eq!(listers(&world, gone[0]), world.up().count(), "seed {seed}");
            restart_with(&mut world, id, SHORT);
            if step == 2 {
                world.set_config("late", config(SHORT));
                world.start(Start::named("late").joining([world.address(id)]));
            }
            assert_settles(
                &mut world,
                seconds(20.0),
                &format!("seed {seed}, step {step}"),
            );
        }
        for &id in &gone {
            assert_eq!(listers(&world, id), 0, "seed {seed}");
            let kinds = [
                EventKind::MemberUp,
                EventKind::MemberDead,
                EventKind::MemberLeft,
            ];
            let news = kinds.map(|kind| world.member_events_of(id, kind, since).count());
            assert_eq!(news, [0; 3], "seed {seed}");
        }
    }
}

#[test]
fn raising_it_host_by_host_converges_at_every_step() {
    for seed in 1..=10 {
        let mut world = world(seed, SHORT);
        let mut nodes = world.start_cluster(9);
        let gone = lose_three(&mut world, &mut nodes);
        for (step, &id) in nodes.iter().enumerate() {
            restart_with(&mut world, id, LONG);
            assert_settles(
                &mut world,
                seconds(80.0),
                &format!("seed {seed}, step {step}"),
            );
            assert_eq!(listers(&world, gone[0]), nodes.len(), "seed {seed}");
        }
        world.run_for(seconds(LONG));
        assert_eq!(listers(&world, gone[0]), 0, "seed {seed}");
    }
}

/// The table is too large for a digest of ids.
#[test]
fn one_long_retention_spreads_through_a_large_lossy_cluster() {
    let mut world = world(1, SHORT);
    world.set_config("n7", config(LONG));
    let mut nodes = world.start_full(210);
    let gone = lose_three(&mut world, &mut nodes);
    world.set_usual_link(Link::LAN.losing(0.05));
    world.run_for(seconds(SHORT + 20.0));
    world.set_usual_link(Link::LAN);
    assert_settles(&mut world, seconds(20.0), "after the short retention");
    assert_eq!(listers(&world, gone[0]), nodes.len());
}

/// The member that returns has missed a death that the short retention no longer covers.
#[test]
fn one_short_retention_does_not_weaken_the_others_tombstones() {
    for seed in 1..=10 {
        let mut world = world(seed, LONG);
        world.set_config("n2", config(SHORT));
        let nodes = world.start_cluster(6);
        world.run_for(seconds(10.0));
        world.pause(nodes[2], seconds(5.0 * SHORT));
        world.run_for(seconds(2.0));
        world.crash(nodes[5]);
        world.run_for(seconds(20.0));
        let since = world.now();
        assert_settles(&mut world, seconds(6.0 * SHORT), &format!("seed {seed}"));
        assert!(world.everyone_sees(nodes[5], Status::Dead), "seed {seed}");
        let risings = world.member_events_of(nodes[5], EventKind::MemberUp, since);
        assert_eq!(risings.count(), 0, "seed {seed}");
    }
}

#[test]
fn a_long_retention_ends_with_its_owner() {
    for seed in 1..=10 {
        let mut world = world(seed, SHORT);
        world.set_config("n2", config(LONG));
        let mut nodes = world.start_cluster(8);
        let gone = lose_three(&mut world, &mut nodes);
        world.run_for(seconds(3.0 * SHORT));
        assert_eq!(listers(&world, gone[0]), nodes.len(), "seed {seed}");
        world.crash(nodes[1]);
        assert_settles(&mut world, seconds(SHORT + 30.0), &format!("seed {seed}"));
        assert_eq!(
            listers(&world, gone[0]) + listers(&world, nodes[1]),
            0,
            "seed {seed}"
        );
    }
}
