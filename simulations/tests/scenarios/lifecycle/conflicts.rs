//! Two processes with one name both report the conflict, and one goes silent without a generation
//! race.

use std::net::SocketAddr;

use rumord::member::{Generation, Incarnation, Status};
use rumord::protocol::{Event, EventKind, JoinOutcome, RefusalReason};
use rumord::time::Instant;
use rumord_sim::{ProcessId, Start, World};

use crate::support::{deaths, other_deaths, seconds, settled};

/// The times and addresses of the conflicts that `id` has reported.
fn conflicts(
    world: &World,
    id: ProcessId,
) -> Vec<(Instant, Option<SocketAddr>, Option<SocketAddr>)> {
    let said = world.process(id).events.iter();
    let conflict = |(at, event): &(Instant, Event)| match event {
        Event::Member(said) if said.kind == EventKind::Conflict => {
            Some((*at, said.address, said.rival))
        }
        _ => None,
    };
    said.filter_map(conflict).collect()
}

/// Asserts that both have reported the other, with both addresses, at most once a minute.
#[track_caller]
fn assert_both_report(world: &World, one: ProcessId, other: ProcessId) {
    for (id, rival) in [(one, other), (other, one)] {
        let said = conflicts(world, id);
        assert!(!said.is_empty(), "{id} has not noticed {rival}");
        for (_, address, told) in &said {
            assert_eq!(*address, Some(world.address(id)), "{id}");
            assert_eq!(*told, Some(world.address(rival)), "{id}");
        }
        for pair in said.windows(2) {
            assert!(
                pair[1].0.since(pair[0].0) >= seconds(59.0),
                "{id}: {said:?}"
            );
        }
        let shown = world
            .process(id)
            .node
            .rival()
            .and_then(|rival| rival.address);
        assert_eq!(shown, Some(world.address(rival)), "{id}");
    }
}

/// Starts a process with the identity of `original` at another address, joining via `through`.
fn copy(world: &mut World, original: ProcessId, later: u64, through: ProcessId) -> ProcessId {
    let identity = world.process(original);
    let generation = identity.node.state().generation.0 + later;
    let start = Start {
        node_id: Some(identity.node_id),
        generation: Some(Generation(generation)),
        ..Start::named(identity.name.as_str())
    };
    let join = [world.address(through)];
    world.start(start.joining(join))
}

/// Starts a later copy that gets the name, because the original is away for too long.
fn displace(world: &mut World, original: ProcessId, later: u64, through: ProcessId) -> ProcessId {
    world.outage(original, seconds(8.0));
    let clone = copy(world, original, later, through);
    world.run_for(seconds(8.0));
    clone
}

/// The addresses that all members but `except` list for `subject`.
fn places(world: &World, subject: ProcessId, except: &[ProcessId]) -> Vec<Option<SocketAddr>> {
    let name = &world.process(subject).name;
    let others = world.up().filter(|process| !except.contains(&process.id));
    let place = others.map(|process| {
        let record = process.node.record_of(name)?;
        record.current_metadata().map(|metadata| metadata.address)
    });
    place.collect()
}

fn incarnation(world: &World, observer: ProcessId, subject: ProcessId) -> Incarnation {
    let record = world
        .process(observer)
        .node
        .record_of(&world.process(subject).name);
    record.expect("the member is listed").claim.incarnation
}

/// docker-archive/classicswarm#1114, weaveworks/weave#2767: two machines with one identity crashed
/// their manager, or fought over the name indefinitely. An original that has lost its name to a
/// later copy goes silent, and returns once the copy has stopped.
#[test]
fn the_original_stays_silent_while_a_later_copy_runs() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 6);
        let (original, since) = (nodes[2], world.now());
        let clone = displace(&mut world, original, 1, nodes[0]);
        let silent = |world: &World| !world.process(original).node.state().ready;
        assert!(
            world.run_until(seconds(3.0), silent).is_some(),
            "seed {seed}"
        );
        world.run_for(seconds(1.0));
        assert_both_report(&world, original, clone);
        let rival = world.process(original).node.rival().unwrap();
        assert!(rival.prevails, "seed {seed}");
        let generation = world.process(clone).node.state().generation;
        let sent = world.process(original).node.stats().messages.clone();
        world.run_for(seconds(600.0));
        // No generation race or death occurred, and the silent node has only tried to rejoin.
        assert_eq!(world.process(clone).node.state().generation, generation);
        assert!(incarnation(&world, nodes[0], clone).0 <= 1, "seed {seed}");
        assert!(
            places(&world, clone, &[original])
                .iter()
                .all(|place| *place == Some(world.address(clone)))
        );
        assert_eq!(deaths(&world, since), [""; 0], "seed {seed}");
        let more = |world: &World| {
            let now: u64 = world
                .process(original)
                .node
                .stats()
                .messages
                .iter()
                .map(|(_, n)| n)
                .sum();
            now - sent.iter().map(|(_, n)| n).sum::<u64>()
        };
        assert!(more(&world) < 800, "seed {seed}: {} messages", more(&world));
        assert_both_report(&world, original, clone);
        world.crash(clone);
        let back = world.run_until(seconds(60.0), |world| world.everyone_sees_process(original));
        assert!(back.is_some(), "seed {seed}: {:?}", world.matrix());
        world.run_for(seconds(60.0));
        assert_eq!(world.process(original).node.rival(), None);
        assert!(world.all_alive(), "seed {seed}: {:?}", world.matrix());
        assert_eq!(
            other_deaths(&world, since, &[clone]),
            [""; 0],
            "seed {seed}"
        );
    }
}

/// A copy with the same generation differs only in its address, and is not admitted.
#[test]
fn a_copy_of_the_same_generation_is_refused_and_both_report_it() {
    for seed in 1..=5 {
        for through in [0, 2] {
            let (mut world, nodes) = settled(seed, 6);
            let (original, since) = (nodes[2], world.now());
            let clone = copy(&mut world, original, 0, nodes[through]);
            world.run_for(seconds(10.0));
            let refused = JoinOutcome::Refused(RefusalReason::NameConflict);
            let said = &world.process(clone).events;
            let told =
                |event: &Event| matches!(event, Event::Join { outcome, .. } if *outcome == refused);
            assert!(
                said.iter().any(|(_, event)| told(event)),
                "seed {seed}: {said:?}"
            );
            assert!(!world.process(clone).node.state().ready);
            assert!(world.process(original).node.state().ready);
            assert_both_report(&world, original, clone);
            world.run_for(seconds(120.0));
            assert!(
                places(&world, original, &[clone])
                    .iter()
                    .all(|place| *place == Some(world.address(original)))
            );
            assert_eq!(incarnation(&world, nodes[0], original), Incarnation(0));
            assert_eq!(deaths(&world, since), [""; 0], "seed {seed}");
            assert_both_report(&world, original, clone);
        }
    }
}

/// Two members each admit one of two simultaneous copies. The cluster settles on either, and the
/// other goes silent.
#[test]
fn one_of_two_simultaneous_copies_goes_silent() {
    for seed in 1..=20 {
        let (mut world, nodes) = settled(seed, 6);
        let since = world.now();
        let join = [world.address(nodes[0])];
        let one = world.start(Start::named("twin").joining(join));
        let other = copy(&mut world, one, 0, nodes[3]);
        let ready = |world: &World, id: ProcessId| world.process(id).node.state().ready;
        let settled = |world: &World| ready(world, one) != ready(world, other);
        world.run_for(seconds(0.5));
        let decided = world.run_until(seconds(10.0), settled);
        assert!(decided.is_some(), "seed {seed}: {:?}", world.matrix());
        let (winner, loser) = if ready(&world, one) {
            (one, other)
        } else {
            (other, one)
        };
        world.run_for(seconds(60.0));
        assert_both_report(&world, winner, loser);
        let seen = places(&world, winner, &[loser]);
        assert!(
            seen.iter()
                .all(|place| *place == Some(world.address(winner))),
            "seed {seed}: {seen:?}"
        );
        assert!(incarnation(&world, nodes[0], winner).0 <= 1, "seed {seed}");
        assert_eq!(deaths(&world, since), [""; 0], "seed {seed}");
        assert!(world.everyone_sees(winner, Status::Alive), "seed {seed}");
    }
}

/// Stopping the silent node must not announce a leave for the name that its rival holds.
#[test]
fn a_silent_node_announces_no_leave() {
    let (mut world, nodes) = settled(1, 5);
    let since = world.now();
    let clone = displace(&mut world, nodes[2], 1, nodes[0]);
    let silent = |world: &World| !world.process(nodes[2]).node.state().ready;
    assert!(world.run_until(seconds(3.0), silent).is_some());
    world.leave(nodes[2], seconds(5.0));
    let left = |event: &Event| matches!(event, Event::LeaveCompleted { expected: 0, .. });
    let said = &world.process(nodes[2]).events;
    assert!(said.iter().any(|(_, event)| left(event)), "{said:?}");
    world.run_for(seconds(1.0));
    world.crash(nodes[2]);
    world.run_for(seconds(60.0));
    assert!(world.everyone_sees_process(clone), "{:?}", world.matrix());
    assert_eq!(deaths(&world, since), [""; 0]);
}

/// An explicit join skips the wait after the rival was renamed or stopped.
#[test]
fn a_silent_node_rejoins_on_request_once_the_name_is_free() {
    let (mut world, nodes) = settled(3, 5);
    let clone = displace(&mut world, nodes[2], 5, nodes[0]);
    let silent = |world: &World| !world.process(nodes[2]).node.state().ready;
    assert!(world.run_until(seconds(3.0), silent).is_some());
    world.leave(clone, seconds(5.0));
    world.run_for(seconds(1.0));
    world.crash(clone);
    let address = world.address(nodes[4]);
    world.join(nodes[2], &[address]);
    let back = world.run_until(seconds(2.0), |world| world.everyone_sees_process(nodes[2]));
    assert!(back.is_some(), "{:?}", world.matrix());
    let raised = world.process(nodes[2]).node.state().generation;
    assert!(raised > world.process(clone).generation);
}

/// A second node with a taken name is refused. Both report the conflict with both addresses.
#[test]
fn both_sides_report_a_name_conflict() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 5);
        let join = [world.address(nodes[0])];
        let stranger = world.start(Start::named("N3").joining(join));
        world.run_for(seconds(10.0));
        assert_both_report(&world, nodes[2], stranger);
        let state = world.process(stranger).node.state();
        assert!(!state.ready && state.rival.is_some_and(|rival| rival.prevails));
        let held = world.process(nodes[2]).node.state();
        assert!(held.ready && held.rival.is_some_and(|rival| !rival.prevails));
        world.crash(stranger);
        world.run_for(seconds(200.0));
        assert_eq!(
            world.process(nodes[2]).node.rival(),
            None,
            "the conflict must have expired"
        );
        assert!(world.all_alive());
    }
}
