//! Cloned disks, moved members and reverted hosts.

use rumord::member::{Generation, Status};
use rumord::protocol::{Config, EventKind};
use rumord_sim::engine::world::AddressChoice;
use rumord_sim::{Options, Restart, Start, World};

use crate::support::{assert_each_said, seconds, settled};

#[test]
fn a_clone_never_takes_the_name_of_its_running_original() {
    for seed in 1..=12 {
        let (mut world, nodes) = settled(seed, 5);
        let (original, since) = (nodes[2], world.now());
        // The clone has a live seed, the original as its seed, or only the stored peers.
        let seeds = [nodes[0], original].map(|id| vec![world.address(id)]);
        let join = seeds.get(seed as usize % 3).cloned().unwrap_or_default();
        let clone = world.boot_clone(original, join);
        world.run_for(seconds(100.0));
        assert_each_said(&world, original, EventKind::MemberRestarted, 0, since);
        let [original, clone] = [original, clone].map(|id| world.process(id).node.state());
        assert!(original.ready && original.rival.is_some(), "{original:?}");
        assert!(!clone.ready, "seed {seed}");
        assert!(clone.rival.is_some_and(|it| it.prevails), "seed {seed}");
    }
}

#[test]
fn a_moved_member_takes_its_name_along_before_the_old_process_is_dead() {
    for seed in 1..=12 {
        let config = Config {
            pause_tolerance: seconds(300.0),
            ..Config::lan()
        };
        let mut world = World::new(Options {
            config,
            ..Options::seeded(seed)
        });
        let nodes = world.start_cluster(3);
        world.run_for(seconds(30.0));

        // The old address refuses connections, or is silent.
        match seed % 2 {
            0 => world.crash(nodes[2]),
            _ => world.fail_host(nodes[2]),
        }
        let moved = world.boot_clone(nodes[2], vec![world.address(nodes[0])]);

        let back = world.run_until(seconds(5.0), |world| {
            world.process(moved).node.state().ready && world.all_alive()
        });
        assert!(back.is_some(), "seed {seed}: {:?}", world.matrix());
    }
}

#[test]
fn a_refused_clone_admits_nobody() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 5);
        let (original, since) = (nodes[2], world.now());
        let clone = world.boot_clone(original, vec![world.address(nodes[0])]);
        world.run_for(seconds(1.0));
        nodes
            .iter()
            .for_each(|&id| world.join(id, &[world.address(clone)]));
        world.run_for(seconds(100.0));
        assert_each_said(&world, original, EventKind::MemberRestarted, 0, since);
        assert!(world.process(original).node.state().ready, "seed {seed}");
        assert!(!world.process(clone).node.state().ready, "seed {seed}");
    }
}

/// Without a pause, the clone starts a cluster of its own and a member joins through it.
#[test]
fn an_original_takes_its_name_back_unless_it_was_away_for_longer_than_the_tolerance() {
    for (pause, keeps_name) in [(0.0, true), (2.0, true), (4.5, true), (10.0, false)] {
        for seed in 1..=10 {
            let (mut world, nodes) = settled(seed, 5);
            let original = world.process(nodes[2]);
            let start = Start {
                node_id: Some(original.node_id),
                generation: Some(Generation(
                    original.generation.0 + [1, 10][seed as usize % 2],
                )),
                ..Start::named(original.name.as_str())
            };
            let clone = world.start(start);
            if pause > 0.0 {
                world.pause(nodes[2], seconds(pause));
                world.join(clone, &[world.address(nodes[0])]);
            } else {
                world.join(nodes[0], &[world.address(clone)]);
            }
            let (winner, loser) = if keeps_name {
                (nodes[2], clone)
            } else {
                (clone, nodes[2])
            };
            for wait in [pause + 4.0, 100.0] {
                world.run_for(seconds(wait));
                let [winner, loser] = [winner, loser].map(|id| world.process(id));
                let held = world
                    .process(nodes[1])
                    .node
                    .record_of(&winner.name)
                    .unwrap();
                let address = held.current_metadata().unwrap().address;
                assert_eq!(address, winner.address, "{pause} s, seed {seed}");
                assert!(
                    winner.node.state().ready && !loser.node.state().ready,
                    "{pause} s, seed {seed}"
                );
            }
        }
    }
}

#[test]
fn a_refused_clone_waits_out_pauses_and_restarts_of_the_original() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 5);
        let mut original = nodes[2];
        let clone = world.boot_clone(original, vec![world.address(nodes[0])]);
        world.run_for(seconds(3.0));
        for _ in 0..10 {
            world.pause(original, seconds(4.0));
            world.run_for(seconds(11.3));
            world.announce_restart(original, seconds(1.0));
            world.run_for(seconds(0.5));
            world.crash(original);
            world.run_for(seconds(8.0));
            original = world.restart(original, Restart::default());
            world.run_for(seconds(7.0));
            assert!(!world.process(clone).node.state().ready, "seed {seed}");
            assert!(world.process(original).node.state().ready, "seed {seed}");
        }
        world.crash(original);
        let is_ready = |world: &World| world.process(clone).node.state().ready;
        assert!(world.run_until(seconds(20.0), is_ready).is_some(), "{seed}");
    }
}

#[test]
fn a_silent_node_is_admitted_by_its_only_peer_after_that_has_moved() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 2);
        world.pause(nodes[0], seconds(8.0));
        let clone = world.boot_clone(nodes[0], vec![world.address(nodes[1])]);
        world.run_for(seconds(15.0));
        assert!(!world.process(nodes[0]).node.state().ready, "seed {seed}");
        world.crash(clone);
        world.crash(nodes[1]);
        let moved = world.boot_clone(nodes[1], vec![world.address(nodes[0])]);
        let are_ready = |world: &World| {
            [nodes[0], moved]
                .iter()
                .all(|&id| world.process(id).node.state().ready)
        };
        assert!(
            world.run_until(seconds(60.0), are_ready).is_some(),
            "seed {seed}"
        );
    }
}

#[test]
fn a_member_moves_away_from_a_silent_host_within_two_seconds() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 5);
        world.fail_host(nodes[2]);
        let elsewhere = Restart {
            address: AddressChoice::Fresh,
            ..Restart::default()
        };
        let moved = world.restart(nodes[2], elsewhere);
        let is_back = |world: &World| world.process(moved).node.state().ready && world.all_alive();
        assert!(world.run_until(seconds(2.0), is_back).is_some(), "{seed}");
    }
}

#[test]
fn a_host_reverted_to_an_earlier_run_is_back_within_seconds() {
    for seed in 1..=12 {
        let (mut world, nodes) = settled(seed, 5);
        world.fail_host(nodes[2]);
        let later = world.restart(nodes[2], Restart::default());
        world.run_for(seconds(20.0));
        // The later run ends with the revert, or has left or died before it.
        if seed % 3 == 1 {
            world.leave(later, seconds(1.0));
            world.run_for(seconds(1.0));
        }
        world.fail_host(later);
        if seed % 3 == 2 {
            world.run_for(seconds(20.0));
        }
        let copy = world.revert_to(nodes[2]).unwrap();
        let is_back = |world: &World| {
            let state = world.process(copy).node.state();
            state.ready && state.generation > world.process(later).generation && world.all_alive()
        };
        assert!(world.run_until(seconds(5.0), is_back).is_some(), "{seed}");
        let mut events = world.member_events();
        assert!(events.all(|it| it.event.kind != EventKind::Conflict));
    }
}

#[test]
fn a_survivor_declares_exited_members_dead_but_not_silent_ones() {
    for (seed, count) in [(1, 3), (2, 3), (3, 6)] {
        for is_silent in [false, true] {
            let mut world = World::new(Options::seeded(seed));
            world.enable_watches();
            let nodes = world.start_cluster(count);
            world.run_for(seconds(30.0));
            let end = if is_silent {
                World::fail_host
            } else {
                World::exit
            };
            nodes[1..].iter().for_each(|&id| end(&mut world, id));
            let dead = |world: &World| {
                let records = world.process(nodes[0]).node.records();
                records.filter(|it| it.claim.status == Status::Dead).count()
            };
            world.run_for(seconds(5.0));
            assert_eq!(dead(&world), 0, "within the tolerance");
            world.run_for(seconds(if count == 3 { 5.0 } else { 15.0 }));
            assert_eq!(dead(&world), if is_silent { 0 } else { count - 1 });
            world.run_for(seconds(20.0));
            assert_eq!(world.process(nodes[0]).node.state().isolated, is_silent);
        }
    }
}
