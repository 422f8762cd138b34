//! Catch-up across generations and from the store, and gaps. The simulated store checks order and
//! uniqueness throughout.

use std::time::Duration;

use rumord::member::{Delivery, EventRef};
use rumord::protocol::Config;
use rumord_sim::engine::world::{AddressChoice, GenerationChoice, NodeIdChoice};
use rumord_sim::{Link, Options, ProcessId, Restart, Start, TransportFilter, World};

use crate::support::{cluster, seconds};

fn send(world: &mut World, sender: ProcessId, count: usize, bytes: usize) -> EventRef {
    world.publish(sender, Delivery::AtLeastOnce, vec![vec![7; bytes]; count])[count - 1]
}

fn restart(world: &mut World, id: ProcessId, node_id: NodeIdChoice) -> ProcessId {
    world.crash(id);
    let id = world.restart(
        id,
        Restart {
            node_id,
            ..Restart::default()
        },
    );
    world.run_for(seconds(1.5));
    id
}

#[track_caller]
fn wait_for(world: &mut World, node: ProcessId, event: &EventRef, bound: f64) -> Duration {
    let waited = world.run_until(seconds(bound), |world| world.process(node).store.has(event));
    waited.expect("the event arrives in time")
}

/// The number of events delivered and reported lost.
fn totals(world: &World, node: ProcessId) -> (usize, u64) {
    let store = &world.process(node).store;
    (store.events().len(), store.missed())
}

#[test]
fn every_generation_is_delivered_with_or_without_the_origin() {
    for (seed, restarts) in [(1, 1), (2, 1), (3, 8), (4, 8), (5, 150), (6, 150)] {
        let (mut world, nodes) = cluster(seed, 4);
        let rules = world.partition(&nodes[3..]);
        let mut sender = nodes[0];
        let first = send(&mut world, sender, 2, 50);
        let mut last = first;
        for n in 0..restarts {
            sender = restart(&mut world, sender, NodeIdChoice::Kept);
            last = send(&mut world, sender, 2, if n % 3 == 2 { 5000 } else { 50 });
        }
        world.run_for(seconds(1.0));
        let origin_survives = seed % 2 == 0;
        if !origin_survives {
            world.crash(sender);
        }
        world.set_usual_link(Link::LAN.losing(0.02));
        rules.into_iter().for_each(|rule| world.remove_rule(rule));
        wait_for(&mut world, nodes[3], &last, 120.0);
        assert_eq!(
            totals(&world, nodes[3]),
            (2 * restarts + 2, 0),
            "seed {seed}"
        );
        if origin_survives {
            let known = world.run_until(seconds(15.0), |it| it.sender_knows(sender, &first));
            assert!(known.is_some(), "seed {seed}");
        }
    }
}

#[test]
fn order_holds_when_the_origin_has_no_data_directory() {
    for seed in 1..=10 {
        let (mut world, nodes) = cluster(seed, 3);
        let rules = world.partition(&nodes[2..]);
        send(&mut world, nodes[1], 1, 50);
        world.run_for(seconds(seed as f64));
        let sender = restart(&mut world, nodes[1], NodeIdChoice::Fresh);
        world
            .run_until(seconds(30.0), |it| it.process(sender).node.state().ready)
            .unwrap();
        let second = send(&mut world, sender, 1, 50);
        rules.into_iter().for_each(|rule| world.remove_rule(rule));
        wait_for(&mut world, nodes[2], &second, 30.0);
        assert_eq!(totals(&world, nodes[2]), (2, 0), "seed {seed}");
    }
}

#[test]
fn catch_up_reads_events_that_have_left_the_cache() {
    for (count, bytes) in [(1000, 50), (30, 65_000)] {
        let (mut world, nodes) = cluster(1, 3);
        world.crash(nodes[2]);
        world.run_for(seconds(10.0));
        for _ in 0..20 {
            send(&mut world, nodes[0], count, bytes);
            world.run_for(seconds(0.5));
        }
        let last = send(&mut world, nodes[0], 1, 50);
        assert!(world.process(nodes[0]).node.state().kept_events < 20 * count);
        let back = world.restart(nodes[2], Restart::default());
        wait_for(&mut world, back, &last, 10.0);
        assert_eq!(totals(&world, back), (20 * count + 1, 0));
    }
}

#[test]
fn expired_generations_become_gaps_together_and_reach_the_origin() {
    let config = Config {
        event_retention: seconds(60.0),
        ..Config::lan()
    };
    let mut world = World::new(Options {
        config,
        ..Options::seeded(3)
    });
    let nodes = world.start_cluster(20);
    world.run_for(seconds(5.0));
    world.crash(nodes[19]);
    let (mut sender, mut lost) = (nodes[1], Vec::new());
    for _ in 0..40 {
        lost.push(send(&mut world, sender, 2, 50));
        sender = restart(&mut world, sender, NodeIdChoice::Kept);
    }
    world.run_for(seconds(70.0));
    let back = world.restart(nodes[19], Restart::default());
    world.run_for(seconds(10.0));
    let last = send(&mut world, sender, 1, 50);
    wait_for(&mut world, back, &last, 45.0);
    assert_eq!(totals(&world, back), (1, 80));
    world.set_usual_link(Link::LAN.losing(0.2));
    for _ in 0..2 {
        world
            .run_until(seconds(30.0), |it| it.sender_knows(sender, &last))
            .unwrap();
        let origin = &world.process(sender).node;
        assert_eq!(origin.reported_gaps().len(), 40);
        let state = origin
            .delivery(&lost[0])
            .expect("the origin tracks its event");
        assert!(!state.delivered.contains(&world.process(back).name));
        sender = restart(&mut world, sender, NodeIdChoice::Kept);
    }
}

#[test]
fn an_event_that_cannot_be_fetched_blocks_for_ten_minutes() {
    let (mut world, nodes) = cluster(1, 3);
    world.block_outbound(nodes[2], TransportFilter::Streams);
    send(&mut world, nodes[0], 1, 5000);
    let small = send(&mut world, nodes[0], 1, 50);
    assert!(wait_for(&mut world, nodes[2], &small, 630.0) >= seconds(600.0));
    assert_eq!(totals(&world, nodes[2]), (1, 1));
}

#[test]
fn an_event_that_died_with_its_origin_blocks_for_thirty_seconds() {
    let (mut world, nodes) = cluster(1, 4);
    world.block_inbound(nodes[0], TransportFilter::Streams);
    send(&mut world, nodes[0], 1, 5000);
    let small = send(&mut world, nodes[0], 1, 50);
    world.run_for(seconds(0.1));
    world.crash(nodes[0]);
    assert!(wait_for(&mut world, nodes[1], &small, 45.0) >= seconds(29.0));
    assert_eq!(totals(&world, nodes[1]), (1, 1));
}

#[test]
fn a_silent_peer_is_awaited_only_if_it_has_the_event() {
    for (seed, is_holder) in (1..=10).zip([false, true].into_iter().cycle()) {
        let (mut world, nodes) = cluster(seed, 5);
        let (origin, silent, member) = (nodes[0], nodes[1], nodes[2]);
        let rules = [2, 3, 4].map(|it| world.cut(nodes[it], silent, TransportFilter::Streams));
        for &id in &nodes[1 + usize::from(is_holder)..] {
            world.cut(id, origin, TransportFilter::Streams);
        }
        send(&mut world, origin, 1, 5000);
        let small = send(&mut world, origin, 1, 50);
        world.run_for(seconds(1.0));
        assert_eq!(world.process(silent).store.has(&small), is_holder);
        world.crash(origin);
        if is_holder {
            world.run_for(seconds(300.0));
            rules.into_iter().for_each(|rule| world.remove_rule(rule));
        }
        wait_for(&mut world, member, &small, 70.0);
        assert_eq!(
            totals(&world, member).1,
            u64::from(!is_holder),
            "seed {seed}"
        );
    }
}

/// A cluster with the shortest retentions.
fn forgetful(count: usize) -> (World, Vec<ProcessId>) {
    let config = Config {
        event_retention: seconds(60.0),
        dead_retention: seconds(60.0),
        ..Config::lan()
    };
    let mut world = World::new(Options {
        config,
        ..Options::seeded(1)
    });
    let nodes = world.start_cluster(count);
    world.run_for(seconds(5.0));
    (world, nodes)
}

#[test]
fn a_silent_peer_is_not_awaited_for_expired_events() {
    let (mut world, nodes) = forgetful(4);
    world.crash(nodes[3]);
    send(&mut world, nodes[1], 2, 50);
    world.run_for(seconds(1.0));
    let origin = restart(&mut world, nodes[1], NodeIdChoice::Kept);
    world.run_for(seconds(70.0));
    world.block_inbound(nodes[2], TransportFilter::Streams);
    let back = world.restart(nodes[3], Restart::default());
    let last = send(&mut world, origin, 1, 50);
    wait_for(&mut world, back, &last, 45.0);
    assert_eq!(totals(&world, back), (1, 2));
}

#[test]
fn a_publisher_that_returns_after_every_retention_is_heard_at_once() {
    // It keeps its data, or gets the same generation or an earlier one from its clock.
    for behind in [None, Some(0), Some(1000)] {
        let (mut world, nodes) = forgetful(3);
        let mut generation = send(&mut world, nodes[1], 3, 50).generation;
        world.run_for(seconds(1.0));
        world.crash(nodes[1]);
        world.run_for(seconds(600.0));
        let newcomer = world.start(Start::named("new").joining([world.address(nodes[0])]));
        world.crash(nodes[2]);
        world.run_for(seconds(10.0));
        generation.0 -= behind.unwrap_or(0);
        let wiped = Restart {
            generation: GenerationChoice::Exactly(generation),
            node_id: NodeIdChoice::Fresh,
            address: AddressChoice::Kept,
        };
        let way = behind.map_or(Restart::default(), |_| wiped);
        let back = world.restart_through(nodes[1], way, vec![world.address(newcomer)]);
        world
            .run_until(seconds(1.0), |it| it.process(back).node.state().ready)
            .unwrap();
        let last = send(&mut world, back, 1, 50);
        for (member, count) in [(nodes[0], 4), (newcomer, 1)] {
            world.block_outbound(member, TransportFilter::Streams);
            wait_for(&mut world, member, &last, 1.0);
            assert_eq!(totals(&world, member), (count, 0), "{behind:?}");
        }
    }
}
