//! A restart replaces the earlier generation exactly once on every node.

use std::time::Duration;

use rumord::internals::protocol::{
    Event, EventKind, JoinOutcome, RELEASE_UNIX_SECONDS, RefusalReason,
};
use rumord::member::{Generation, Status};
use rumord::time::Instant;
use rumord_sim::engine::world::{AddressChoice, GenerationChoice, NodeIdChoice};
use rumord_sim::{Options, ProcessId, Restart, Start, TransportFilter, World};

use crate::support::{assert_each_said, deaths, other_deaths, seconds, settled, summary};

/// The time limit for all members to see the new generation.
const SEEN_LATEST: Duration = Duration::from_secs(2);

/// All kinds of restart.
fn ways() -> Vec<Restart> {
    let mut ways = Vec::new();
    for node_id in [NodeIdChoice::Kept, NodeIdChoice::Fresh] {
        for address in [AddressChoice::Kept, AddressChoice::Fresh] {
            for generation in [GenerationChoice::Next, GenerationChoice::Clock] {
                ways.push(Restart {
                    generation,
                    node_id,
                    address,
                });
            }
        }
    }
    ways
}

/// Restarts `victim` and waits until all see its new generation.
fn come_back(world: &mut World, victim: ProcessId, way: Restart) -> (ProcessId, Duration) {
    let earlier = world.process(victim).node.state().generation;
    let back = world.restart(victim, way);
    let seen = world.run_until(SEEN_LATEST, |world| world.everyone_sees_process(back));
    let seen = seen.unwrap_or_else(|| panic!("{way:?}: {:?}", world.matrix()));
    assert!(
        world.process(back).node.state().generation > earlier,
        "{way:?}"
    );
    (back, seen)
}

#[test]
fn restarting_an_alive_member_emits_one_event() {
    for count in [2, 3, 10] {
        let mut times = Vec::new();
        for (seed, way) in (1..).zip(ways()) {
            let (mut world, nodes) = settled(seed, count);
            let since = world.now();
            world.crash(nodes[1]);
            world.run_for(Duration::from_millis(100));
            let (back, seen) = come_back(&mut world, nodes[1], way);
            times.push(seen);
            world.run_for(seconds(30.0));
            assert!(world.all_alive(), "{way:?}: {:?}", world.matrix());
            assert_each_said(&world, back, EventKind::MemberRestarted, 1, since);
            assert_each_said(&world, back, EventKind::MemberUp, 0, since);
            assert_eq!(deaths(&world, Instant::ORIGIN), [""; 0], "{way:?}");
        }
        println!("restart over the living, N = {count}: {}", summary(times));
    }
}

/// Without a data directory, two starts in one second share a generation and differ only in node
/// id.
#[test]
fn the_later_of_two_starts_within_a_second_wins() {
    for address in [AddressChoice::Kept, AddressChoice::Fresh] {
        for seed in 1..=20 {
            let (mut world, nodes) = settled(seed, 5);
            let join = [world.address(nodes[0])];
            let first = world.start(Start::named("late").joining(join));
            world.run_for(Duration::from_millis(300));
            let since = world.now();
            world.crash(first);
            let way = Restart {
                generation: GenerationChoice::Exactly(world.process(first).generation),
                node_id: NodeIdChoice::Fresh,
                address,
            };
            let (back, _) = come_back(&mut world, first, way);
            world.run_for(seconds(30.0));
            assert!(world.all_alive(), "{way:?}: {:?}", world.matrix());
            assert_each_said(&world, back, EventKind::MemberRestarted, 1, since);
            assert_eq!(deaths(&world, Instant::ORIGIN), [""; 0], "{way:?}");
        }
    }
}

#[test]
fn restarting_a_dead_member_emits_one_event() {
    let mut times = Vec::new();
    for (seed, way) in (1..).zip(ways()) {
        let (mut world, nodes) = settled(seed, 6);
        world.crash(nodes[1]);
        let buried = world.run_until(seconds(10.0), |world| world.everyone_marks_dead(nodes[1]));
        assert!(buried.is_some());
        world.run_for(seconds(5.0));
        let since = world.now();
        let (back, seen) = come_back(&mut world, nodes[1], way);
        times.push(seen);
        world.run_for(seconds(30.0));
        assert!(world.all_alive(), "{way:?}: {:?}", world.matrix());
        assert_each_said(&world, back, EventKind::MemberUp, 1, since);
        assert_each_said(&world, back, EventKind::MemberRestarted, 0, since);
        assert_eq!(
            other_deaths(&world, Instant::ORIGIN, &[back]),
            [""; 0],
            "{way:?}"
        );
    }
    println!("restart over the dead, N = 6: {}", summary(times));
}

/// The member restarts while it is suspect.
#[test]
fn restarting_a_suspect_member_emits_one_event() {
    for (seed, way) in (1..).zip(ways()) {
        let (mut world, nodes) = settled(seed, 6);
        let since = world.now();
        world.crash(nodes[1]);
        let suspected = world.run_until(seconds(5.0), |world| {
            world
                .up()
                .any(|process| world.status(process.id, nodes[1]) == Some(Status::Suspect))
        });
        assert!(suspected.is_some());
        world.run_for(seconds(2.0));
        let (back, _) = come_back(&mut world, nodes[1], way);
        world.run_for(seconds(30.0));
        assert!(world.all_alive(), "{way:?}: {:?}", world.matrix());
        assert_each_said(&world, back, EventKind::MemberRestarted, 1, since);
        assert_eq!(deaths(&world, Instant::ORIGIN), [""; 0], "{way:?}");
    }
}

/// A second process claims the name of `nodes[2]` while that is paused for `stall`. It must be
/// refused without affecting the cluster.
fn assert_name_is_kept(seed: u64, stall: Duration) {
    let (mut world, nodes) = settled(seed, 5);
    let since = world.now();
    let before = world.matrix();
    let join = [world.address(nodes[0])];
    world.pause(nodes[2], stall);
    let thief = world.start(Start::named("n3").joining(join));
    world.run_for(seconds(20.0));
    let refused = |event: &Event| {
        let outcome = JoinOutcome::Refused(RefusalReason::NameConflict);
        matches!(event, Event::Join { outcome: told, .. } if *told == outcome)
    };
    let said = &world.process(thief).events;
    let told = said.iter().any(|(_, event)| refused(event));
    assert!(told, "seed {seed}, {stall:?}: {said:?}");
    assert!(!world.process(thief).node.state().ready);
    let names = |matrix: Vec<(ProcessId, _)>| matrix.into_iter().take(5).collect::<Vec<_>>();
    assert_eq!(
        names(world.matrix()),
        names(before),
        "seed {seed}, {stall:?}"
    );
    assert_each_said(&world, thief, EventKind::MemberRestarted, 0, since);
    assert_eq!(
        deaths(&world, Instant::ORIGIN),
        [""; 0],
        "seed {seed}, {stall:?}"
    );
}

#[test]
fn a_duplicate_name_is_refused_without_affecting_its_holder() {
    for seed in 1..=10 {
        assert_name_is_kept(seed, Duration::from_millis(1));
    }
}

/// A paused node keeps its name for the pause tolerance.
#[test]
fn a_paused_node_keeps_its_name() {
    for seed in 1..=5 {
        for stall in [1.0, 3.0, 4.5] {
            assert_name_is_kept(seed, seconds(stall));
        }
    }
}

/// The name's holder itself is asked to admit the second process.
#[test]
fn a_name_is_refused_by_its_holder_too() {
    let (mut world, nodes) = settled(1, 5);
    let thief = world.start(Start::named("N3").joining([world.address(nodes[2])]));
    world.run_for(seconds(5.0));
    assert!(!world.process(thief).node.state().ready);
    world.crash(thief);
    assert!(world.all_alive());
}

/// A node with a slow clock admits others while its own join is pending. It must still accept the
/// higher generation that the cluster demands.
#[test]
fn a_node_whose_clock_is_behind_may_serve_joins_before_it_is_admitted() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 4);
        let victim = nodes[1];
        let address = world.address(victim);
        world.join(nodes[2], &[address]);
        world.run_for(seconds(1.0));
        world.crash(victim);
        let buried = world.run_until(seconds(20.0), |world| world.everyone_marks_dead(victim));
        assert!(buried.is_some());
        let back = world.restart(
            victim,
            Restart {
                generation: GenerationChoice::Exactly(Generation(RELEASE_UNIX_SECONDS)),
                node_id: NodeIdChoice::Fresh,
                ..Restart::default()
            },
        );
        let deaf = world.block_inbound(back, TransportFilter::Streams);
        world.run_for(seconds(0.5));
        world.remove_rule(deaf);
        let served = world.run_until(seconds(9.0), |world| world.process(back).node.state().ready);
        assert!(served.is_some(), "seed {seed}: the node served no join");
        let seen = world.run_until(seconds(30.0), |world| world.everyone_sees_process(back));
        assert!(seen.is_some(), "seed {seed}: {:?}", world.matrix());
    }
}

/// All members but one restart at their addresses without knowing the survivor, which must contact
/// them.
#[test]
fn the_last_survivor_finds_restarted_members() {
    for (seed, absence) in (1..).zip([0.1, 1.0, 4.0, 12.0, 40.0]) {
        for count in [2, 3, 6, 10] {
            let (mut world, nodes) = settled(seed, count);
            let address = world.address(nodes[0]);
            let (survivor, others) = nodes.split_last().unwrap();
            others.iter().for_each(|&node| world.crash(node));
            world.run_for(seconds(absence));
            for &node in others {
                let old = world.process(node);
                let back = Start {
                    address: Some(old.address),
                    ..Start::named(old.name.as_str())
                };
                world.start(back.joining([address]));
            }
            let together = world.run_until(seconds(20.0), World::all_alive);
            let matrix = world.matrix();
            assert!(together.is_some(), "{count}, {absence} s: {matrix:?}");
            assert!(world.process(*survivor).node.state().ready);
        }
    }
}

/// A partitioned member holds an expired tombstone, misses the name's next generation, and learns
/// only of its death. It must list that death like all others.
#[test]
fn a_death_after_an_expired_tombstone_is_listed_everywhere() {
    for seed in 1..=3 {
        let mut options = Options::seeded(seed);
        options.config.dead_retention = seconds(120.0);
        let mut world = World::new(options);
        let nodes = world.start_cluster(6);
        world.run_for(seconds(30.0));
        world.crash(nodes[5]);
        world.run_for(seconds(150.0));
        let cut = world.partition(&nodes[..1]);
        let back = world.restart(nodes[5], Restart::default());
        world.run_for(seconds(2.0));
        world.crash(back);
        world.run_for(seconds(8.0));
        cut.into_iter().for_each(|rule| world.remove_rule(rule));
        let agreed = world.run_until(seconds(20.0), |world| {
            let mut tables = world.up().map(|process| process.node.fingerprint());
            let first = tables.next();
            tables.all(|table| Some(table) == first) && world.everyone_marks_dead(back)
        });
        assert!(agreed.is_some(), "seed {seed}: {:?}", world.matrix());
    }
}
