//! Graceful leaves.

use std::time::Duration;

use rumord::member::Status;
use rumord::protocol::{Event, EventKind};
use rumord::time::Instant;
use rumord_sim::engine::world::{Checking, Recording};
use rumord_sim::{Link, Options, ProcessId, Restart, Start, World};

use crate::support::{assert_each_said, deaths, seconds, settled, summary};

/// The acknowledged and expected counts of a completed leave.
pub(super) fn completed(world: &World, id: ProcessId) -> Option<(usize, usize)> {
    let said = world.process(id).events.iter().rev();
    said.map(|(_, event)| event).find_map(|event| match event {
        Event::LeaveCompleted {
            acknowledged,
            expected,
        } => Some((*acknowledged, *expected)),
        _ => None,
    })
}

/// Makes `node` leave. Returns the times until all members know, and until it reports completion.
fn leave(world: &mut World, node: ProcessId, bound: Duration) -> (Duration, Duration) {
    let others = world.up().count() - 1;
    let start = world.now();
    world.leave(node, seconds(5.0));
    let known = world.run_until(bound, |world| world.everyone_sees(node, Status::Left));
    let known = known.unwrap_or_else(|| panic!("{:?}", world.matrix()));
    world.run_until(seconds(6.0), |world| completed(world, node).is_some());
    assert_eq!(completed(world, node), Some((others, others)));
    (known, world.now().since(start))
}

#[test]
fn a_leave_is_known_at_once_and_acknowledged_by_all() {
    for count in [2, 5, 20, 100] {
        let mut times = Vec::new();
        for seed in 1..=5 {
            let (mut world, nodes) = settled(seed, count);
            let since = world.now();
            let (known, done) = leave(&mut world, nodes[1], seconds(0.5));
            assert!(done < seconds(0.5), "seed {seed}: {done:?}");
            times.push(known);
            world.crash(nodes[1]);
            world.run_for(seconds(20.0));
            assert_each_said(&world, nodes[1], EventKind::MemberLeft, 1, since);
            assert_eq!(deaths(&world, Instant::ORIGIN), [""; 0], "seed {seed}");
        }
        println!("leave, N = {count}: all know after {}", summary(times));
    }
}

#[test]
fn a_leave_gets_through_heavy_loss() {
    let mut times = Vec::new();
    for seed in 1..=10 {
        let (mut world, nodes) = settled(seed, 20);
        world.set_usual_link(Link::LAN.losing(0.3));
        world.run_for(seconds(30.0));
        let since = world.now();
        times.push(leave(&mut world, nodes[1], seconds(0.5)).0);
        world.crash(nodes[1]);
        world.run_for(seconds(20.0));
        assert_each_said(&world, nodes[1], EventKind::MemberLeft, 1, since);
    }
    println!(
        "leave at 30 % loss, N = 20: all know after {}",
        summary(times)
    );
}

#[test]
fn a_member_that_left_rejoins_once() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 8);
        leave(&mut world, nodes[3], seconds(0.5));
        world.crash(nodes[3]);
        world.run_for(seconds(3.0));
        let since = world.now();
        let back = world.restart(nodes[3], Restart::default());
        let seen = world.run_until(seconds(2.0), |world| world.everyone_sees_process(back));
        assert!(seen.is_some(), "seed {seed}: {:?}", world.matrix());
        world.run_for(seconds(20.0));
        assert!(world.all_alive());
        assert_each_said(&world, back, EventKind::MemberUp, 1, since);
        assert_each_said(&world, back, EventKind::MemberRestarted, 0, since);
        assert_eq!(deaths(&world, Instant::ORIGIN), [""; 0], "seed {seed}");
    }
}

/// Members leave in turn, so the last has no peer to notify.
#[test]
fn the_last_member_can_leave() {
    let (mut world, nodes) = settled(1, 4);
    for &node in &nodes {
        leave(&mut world, node, seconds(0.5));
        world.crash(node);
    }
    assert_eq!(completed(&world, nodes[3]), Some((0, 0)));
    assert_eq!(deaths(&world, Instant::ORIGIN), [""; 0]);
}

/// hashicorp/consul#3706, pathosDev/actor-ts#1189: a member that left stayed failed on the nodes
/// that had already marked it so.
#[test]
fn a_leave_overrides_a_dead_verdict() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 12);
        world.outage(nodes[4], seconds(30.0));
        let buried = world.run_until(seconds(20.0), |world| world.everyone_marks_dead(nodes[4]));
        assert!(buried.is_some(), "seed {seed}");
        world.set_usual_link(Link::LAN.losing(0.3));
        world.resume(nodes[4]);
        // The member leaves before the verdict can reach it.
        world.leave(nodes[4], seconds(5.0));
        let known = world.run_until(seconds(3.0), |world| {
            world.everyone_sees(nodes[4], Status::Left)
        });
        assert!(known.is_some(), "seed {seed}: {:?}", world.matrix());
        world.run_until(seconds(6.0), |world| completed(world, nodes[4]).is_some());
        world.crash(nodes[4]);
        world.run_for(seconds(30.0));
        assert!(world.everyone_sees(nodes[4], Status::Left), "seed {seed}");
    }
}

/// hashicorp/consul#8435, hashicorp/serf#638: a leave timed out behind other gossip, and the node
/// never exited.
#[test]
fn a_leave_overtakes_a_full_queue_and_is_idempotent() {
    let mut world = World::new(Options {
        recording: Recording::Events,
        checking: Checking::Nothing,
        ..Options::seeded(6)
    });
    let nodes = world.start_full(400);
    world.run_for(seconds(3.0));
    for subject in 10..390 {
        world.accuse(nodes[subject + 1], nodes[subject]);
    }
    // The first updates are now in flight, and most are still queued.
    world.run_for(Duration::from_millis(1));
    assert!(world.process(nodes[0]).node.state().queued_updates > 0);
    let start = world.now();
    world.leave(nodes[0], seconds(5.0));
    world.leave(nodes[0], seconds(5.0));
    let done = world.run_until(seconds(5.0), |world| completed(world, nodes[0]).is_some());
    println!("leave behind 380 changes, N = 400: {done:?}");
    assert_eq!(completed(&world, nodes[0]), Some((399, 399)));
    let told = world.process(nodes[0]).events.iter();
    let told = told.filter(|(_, event)| matches!(event, Event::LeaveCompleted { .. }));
    assert_eq!(told.count(), 1);
    world.run_for(seconds(2.0));
    assert!(world.everyone_sees(nodes[0], Status::Left));
    assert_each_said(&world, nodes[0], EventKind::MemberLeft, 1, start);
}

/// A node that leaves before its join response arrives must still announce the leave.
#[test]
fn a_leave_during_a_join_is_announced() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 3);
        let since = world.now();
        let address = world.address(nodes[0]);
        let late = world.start(Start::named("late").joining([address]));
        let admitted = world.run_until(seconds(1.0), |world| {
            world.status(nodes[0], late) == Some(Status::Alive)
        });
        assert!(admitted.is_some(), "seed {seed}");
        assert_eq!(
            world.status(late, nodes[0]),
            None,
            "the join response must still be pending"
        );
        world.leave(late, seconds(5.0));
        let done = world.run_until(seconds(1.0), |world| completed(world, late).is_some());
        assert!(done.is_some(), "seed {seed}");
        world.crash(late);
        world.run_for(seconds(20.0));
        assert!(world.everyone_sees(late, Status::Left), "seed {seed}");
        assert_eq!(deaths(&world, since), [""; 0], "seed {seed}");
    }
}
