//! Lost, withdrawn and incomplete seeds.

use rumord::member::{Generation, Status};
use rumord::protocol::Input;
use rumord_sim::engine::world::{GenerationChoice, NodeIdChoice};
use rumord_sim::net::rules::{Effect, Hosts, Rule, TransportFilter};
use rumord_sim::{Options, ProcessId, Restart, Start, World};

use crate::support::{seconds, settled};

/// Whether `id` would answer discovery requests.
fn serves(world: &World, id: ProcessId) -> bool {
    let state = world.process(id).node.state();
    state.ready && !state.returning
}

/// Waits until all of `ids` serve, and checks that none does so without all `running` members.
#[track_caller]
fn assert_serve_whole(world: &mut World, ids: &[ProcessId], running: &[ProcessId], within: f64) {
    let served = world.run_until(seconds(within), |world| {
        for &id in ids.iter().filter(|&&id| serves(world, id)) {
            let lists = |&other: &ProcessId| world.status(id, other).is_some_and(Status::is_active);
            assert!(running.iter().all(lists), "{:?}", world.matrix());
        }
        ids.iter().all(|&id| serves(world, id))
    });
    assert!(served.is_some(), "{:?}", world.matrix());
}

#[test]
fn a_restart_joins_through_stored_peers_while_the_seed_is_silent() {
    for seed in 1..=50 {
        let (mut world, nodes) = settled(seed, 5);
        world.fail_host(nodes[0]);
        world.run_for(seconds(seed as f64 % 10.0));
        if seed % 2 == 0 {
            world.leave(nodes[4], seconds(1.0));
            world.run_for(seconds(1.0));
        }
        world.crash(nodes[4]);
        let join = vec![world.address(nodes[0])];
        let back = world.restart_through(nodes[4], Restart::default(), join);
        assert_serve_whole(&mut world, &[back], &nodes[1..4], 2.0);
    }
}

#[test]
fn a_seed_that_cannot_reach_its_own_address_is_ready_within_two_seconds() {
    let mut world = World::new(Options::seeded(1));
    let address = ([10, 1, 0, 1], 7480).into();
    world.add_rule(Rule {
        from: Hosts::All,
        to: Hosts::All,
        carried: TransportFilter::Everything,
        effect: Effect::Lose(1.0),
    });

    let start = Start {
        address: Some(address),
        ..Start::named("n1")
    };
    let seed = world.start(start.joining([address]));
    world.run_for(seconds(0.5));
    assert!(!serves(&world, seed), "the join was not dropped");
    assert_serve_whole(&mut world, &[seed], &[seed], 1.5);
}

#[test]
fn a_restarted_first_node_and_its_joiners_never_serve_a_partial_table() {
    for seed in 1..=20 {
        let (mut world, nodes) = settled(seed, 12);
        let mut started = Vec::new();
        for &id in &nodes[..2] {
            world.crash(id);
        }
        // The first node, a member whose seed it is, and a new one.
        let join = vec![world.address(nodes[0])];
        started.push(world.restart_through(nodes[0], Restart::default(), Vec::new()));
        started.push(world.restart_through(nodes[1], Restart::default(), join.clone()));
        started.push(world.start(Start::named("new").joining(join)));
        assert_serve_whole(&mut world, &started, &nodes[2..], 3.0);
    }
}

#[test]
fn a_newcomer_does_not_complete_the_table_of_a_node_that_is_cut_off() {
    for seed in 1..=6 {
        let (mut world, nodes) = settled(seed, 4);
        world.crash(nodes[0]);
        let rules = world.partition(&nodes[1..]);
        let back = world.restart_through(nodes[0], Restart::default(), Vec::new());
        let new = world.start(Start::named("new").joining([world.address(back)]));
        // Newcomers that start together may admit each other first, and then know no better.
        let are_together = seed % 2 == 0;
        world.run_for(seconds(if are_together { 0.0 } else { 1.0 }));
        let second = world.start(Start::named("second").joining([world.address(new)]));
        let waiting = &[back, new, second][..if are_together { 1 } else { 3 }];
        world.run_for(seconds(20.0));
        assert!(waiting.iter().all(|&id| !serves(&world, id)), "seed {seed}");
        rules.into_iter().for_each(|rule| world.remove_rule(rule));
        assert_serve_whole(&mut world, waiting, &nodes[1..], 5.0);
    }
}

#[test]
fn a_first_node_without_stored_peers_fetches_the_table_when_it_is_contacted() {
    for seed in 1..=10 {
        let (mut world, nodes) = settled(seed, 12);
        world.crash(nodes[0]);
        let wiped = Restart {
            node_id: NodeIdChoice::Fresh,
            ..Restart::default()
        };
        let back = world.restart_through(nodes[0], wiped, Vec::new());
        let noticed = world.run_until(seconds(2.0), |world| !serves(world, back));
        assert!(noticed.is_some(), "seed {seed}");
        assert_serve_whole(&mut world, &[back], &nodes[1..], 2.0);
    }
}

#[test]
fn an_isolated_survivor_finds_a_restarted_member_that_has_no_live_seed() {
    for seed in 1..=10 {
        let (mut world, nodes) = settled(seed, 20);
        nodes[..19].iter().for_each(|&id| world.fail_host(id));
        world.run_for(seconds(30.0));
        assert!(world.process(nodes[19]).node.state().isolated);
        let start = Start {
            address: Some(world.address(nodes[1])),
            ..Start::named("n2").joining([world.address(nodes[0])])
        };
        let back = world.start(start);
        let joined = world.run_until(seconds(40.0), |world| serves(world, back));
        assert!(joined.is_some(), "seed {seed}");
    }
}

#[test]
fn a_first_node_with_an_earlier_generation_is_found_without_being_a_seed() {
    let (mut world, nodes) = settled(1, 5);
    for &id in &nodes {
        world.command(id, Input::SeedsResolved(&[]));
    }
    world.crash(nodes[0]);
    world.run_for(seconds(20.0));
    let behind = Restart {
        generation: GenerationChoice::Exactly(Generation(world.process(nodes[0]).generation.0 - 9)),
        node_id: NodeIdChoice::Fresh,
        ..Restart::default()
    };
    world.restart_through(nodes[0], behind, Vec::new());
    assert!(world.run_until(seconds(10.0), World::all_alive).is_some());
}

#[test]
fn another_cluster_at_the_address_of_a_withdrawn_seed_stays_apart() {
    for has_left in [true, false] {
        let (mut world, nodes) = settled(1, 4);
        if has_left {
            world.leave(nodes[0], seconds(1.0));
            world.run_for(seconds(1.0));
        }
        world.crash(nodes[0]);
        for &id in &nodes[1..] {
            world.command(id, Input::SeedsResolved(&[]));
        }
        world.run_for(seconds(20.0));
        let stranger = world.start(Start {
            address: Some(world.address(nodes[0])),
            ..Start::named("stranger")
        });
        world.crash(nodes[3]);
        let back = world.restart_through(nodes[3], Restart::default(), Vec::new());
        world.run_for(seconds(120.0));
        assert_eq!(world.process(stranger).node.records().count(), 1);
        assert!(serves(&world, stranger) && serves(&world, back));
        assert_eq!(world.status(back, stranger), None);
    }
}

#[test]
fn a_partition_heals_within_five_seconds_beside_six_hundred_dead_members() {
    for seed in 1..=3 {
        let (mut world, nodes) = crate::support::quiet_cluster(seed, 6);
        for batch in 0..30 {
            let join = [world.address(nodes[0])];
            let start = |n| Start::named(&format!("spot{batch}-{n}")).joining(join);
            let hosts: Vec<_> = (0..20).map(|n| world.start(start(n))).collect();
            world.run_for(seconds(2.0));
            hosts.into_iter().for_each(|id| world.fail_host(id));
            world.run_for(seconds(15.0));
        }
        world.run_for(seconds(60.0));
        let records = world.process(nodes[0]).node.records();
        let dead = records.filter(|it| it.claim.status == Status::Dead);
        assert_eq!(dead.count(), 600);
        for _ in 0..5 {
            let rules = world.partition(&nodes[..2]);
            world.run_for(seconds(60.0));
            rules.into_iter().for_each(|rule| world.remove_rule(rule));
            let healed = world.run_until(seconds(5.0), World::all_alive);
            assert!(healed.is_some(), "seed {seed}");
            world.run_for(seconds(30.0));
        }
    }
}

/// Nobody probes a member that has left, so only the join lists lead to its address.
#[test]
fn members_find_a_new_node_at_the_address_of_a_seed_that_left() {
    let mut world = World::new(Options::seeded(1));
    let seed = world.start_cluster(3)[0];
    world.leave(seed, seconds(1.0));
    world.run_for(seconds(2.0));
    world.crash(seed);
    world.run_for(seconds(60.0));
    let address = Some(world.address(seed));
    let new = world.start(Start {
        address,
        ..Start::named("new")
    });
    let is_found = |world: &World| world.everyone_sees(new, Status::Alive);
    assert!(world.run_until(seconds(15.0), is_found).is_some());
}
