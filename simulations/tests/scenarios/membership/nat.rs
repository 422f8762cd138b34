//! Members that can send, but advertise an address that leads nowhere.

use std::net::SocketAddr;

use rumord::internals::member::{Attribute, Delivery, Status};
use rumord::protocol::{EventKind, MetadataChange};
use rumord_sim::{Options, ProcessId, Start, World};

use crate::support::{seconds, settled_with_watches};

fn private(host: u8) -> SocketAddr {
    ([172, 17, 0, host], 7480).into()
}

/// Starts a node that advertises a private address, and joins through `seed`.
fn start_behind_nat(world: &mut World, host: u8, seed: Option<ProcessId>) -> ProcessId {
    let join = seed.map(|seed| world.address(seed));
    let id = world.start(Start::named(&format!("c{host}")));
    world.advertise(id, private(host));
    world.join(id, join.as_slice());
    id
}

/// A cluster of `count` members that has given up on one more.
fn with_container(count: usize) -> (World, Vec<ProcessId>, ProcessId) {
    let (mut world, nodes) = settled_with_watches(1, count);
    let container = start_behind_nat(&mut world, 2, Some(nodes[0]));
    world.run_for(seconds(60.0));
    assert!(world.everyone_sees(container, Status::Dead), "{count}");
    (world, nodes, container)
}

#[test]
fn an_unreachable_member_stays_dead_and_still_follows_the_cluster() {
    for count in [1, 2, 4, 20] {
        let (mut world, nodes, container) = with_container(count);
        let since = world.now();
        let syncs = world.total(|stats| stats.exchanges);
        world.run_for(seconds(300.0));
        assert_eq!(world.total(|stats| stats.exchanges), syncs);
        assert_eq!(
            world.member_events().filter(|news| news.at > since).count(),
            0
        );

        let tags = [("role".to_owned(), "db".to_owned())].into();
        world.describe(nodes[0], &MetadataChange::Tags(tags));
        let spread = world.run_until(seconds(3.0), |world| world.everyone_reads(nodes[0]));
        assert!(spread.is_some() && world.everyone_sees(container, Status::Dead));
    }
}

#[test]
fn it_is_marked_as_unreachable_until_it_returns_or_is_alone() {
    let is_marked = |world: &World, id| {
        let metadata = world.process(id).node.own_metadata().unwrap();
        metadata.attribute(Attribute::Unreachable).is_some()
    };

    let (mut world, nodes, container) = with_container(4);
    assert!(is_marked(&world, container));
    assert!(nodes.iter().all(|&id| !is_marked(&world, id)));
    world.add_address(container, private(2));
    assert!(world.run_until(seconds(2.0), World::all_alive).is_some());
    assert!(!is_marked(&world, container));

    let (mut world, nodes, container) = with_container(1);
    world.fail_host(nodes[0]);
    world.run_for(seconds(30.0));
    assert!(!is_marked(&world, container));
}

#[test]
fn its_small_events_arrive_at_once_and_the_others_after_its_return() {
    let (mut world, _, container) = with_container(4);
    let mut events = Vec::new();
    for (bytes, arrives) in [(10, true), (10, true), (20_000, false), (10, false)] {
        let event = world.publish(container, Delivery::AtLeastOnce, vec![vec![7; bytes]])[0];
        world.run_for(seconds(60.0));
        assert_eq!(world.everyone_has(&event), arrives, "{event:?}");
        events.push(event);
    }

    world.add_address(container, private(2));
    world.run_for(seconds(30.0));
    assert!(
        events
            .iter()
            .all(|event| world.everyone_has(event) && world.sender_knows(container, event))
    );
}

#[test]
fn its_lost_events_are_retried_and_it_is_dead_again_afterwards() {
    let (mut world, _, container) = with_container(4);
    for round in 0..5 {
        let cut = world.partition(&[container]);
        let event = world.publish(container, Delivery::AtLeastOnce, vec![vec![7]])[0];
        world.run_for(seconds(1.0));
        cut.into_iter().for_each(|rule| world.remove_rule(rule));

        world.run_for(seconds(15.0));
        assert!(world.everyone_has(&event), "round {round}");

        // Each return doubles the pause tolerance, up to 40 s.
        world.run_for(seconds(45.0));
        assert!(world.everyone_sees(container, Status::Dead));
    }
}

#[test]
fn it_returns_when_its_address_is_forwarded_or_corrected() {
    for count in [1, 4, 20] {
        let (mut world, _, container) = with_container(count);
        world.add_address(container, private(2));
        assert!(world.run_until(seconds(2.0), World::all_alive).is_some());

        let (mut world, _, container) = with_container(count);
        world.advertise(container, world.address(container));
        assert!(world.run_until(seconds(2.0), World::all_alive).is_some());
    }
}

#[test]
fn a_member_that_is_cut_off_again_and_again_always_returns_at_once() {
    let (mut world, nodes) = settled_with_watches(1, 8);
    for _ in 0..6 {
        let cut = world.partition(&nodes[7..]);
        world.run_for(seconds(60.0));
        assert!(world.everyone_marks_dead(nodes[7]));

        cut.into_iter().for_each(|rule| world.remove_rule(rule));
        assert!(world.run_until(seconds(2.0), World::all_alive).is_some());
    }
}

#[test]
fn hosts_that_reach_only_the_join_address_settle() {
    for count in [2, 3, 5] {
        let mut world = World::new(Options::seeded(1));
        let seed = start_behind_nat(&mut world, 1, None);
        for host in 2..=count {
            start_behind_nat(&mut world, host, Some(seed));
        }
        world.run_for(seconds(90.0));

        let since = world.now();
        world.run_for(seconds(120.0));
        let late = Vec::from_iter(
            world
                .member_events()
                .filter(|news| news.at > since)
                .map(|news| news.event),
        );
        assert!(late.is_empty(), "{count}: {late:?}");
        let isolations = world
            .member_events()
            .filter(|news| news.event.kind == EventKind::Isolated);
        assert!(isolations.count() <= count.into());

        let nodes = Vec::from_iter(world.up().map(|process| process.id));
        for (id, host) in nodes.into_iter().zip(1..) {
            world.add_address(id, private(host));
        }
        assert!(world.run_until(seconds(5.0), World::all_alive).is_some());
    }
}

#[test]
fn an_isolated_member_rejoins_through_a_balancer_after_all_others_have_moved() {
    let (mut world, nodes) = settled_with_watches(1, 3);
    let balancer = ([192, 0, 2, 1], 7480).into();
    world.add_address(nodes[0], balancer);
    let member = world.start(Start::named("m").joining([balancer]));
    world.run_for(seconds(10.0));

    let cut = world.partition(&[member]);
    for (&id, host) in nodes.iter().zip(1..) {
        world.run_for(seconds(10.0));
        world.change_address(id, private(host));
    }
    world.change_address(member, private(9));
    cut.into_iter().for_each(|rule| world.remove_rule(rule));
    assert!(world.run_until(seconds(30.0), World::all_alive).is_some());
}
