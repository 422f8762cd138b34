//! A member that announces its restart stays alive, with its metadata, until it is back.

use std::time::Duration;

use rumord::member::{Status, Tags};
use rumord::protocol::{Config, Event, EventKind, MetadataChange};
use rumord_sim::engine::world::AddressChoice;
use rumord_sim::{Link, Options, ProcessId, Restart, Start, TransportFilter, World};

use crate::support::{assert_each_said, seconds};

const TIMEOUT: Duration = Duration::from_secs(5);

fn grace() -> Duration {
    2 * Config::lan().pause_tolerance
}

fn watched(seed: u64, count: usize) -> (World, Vec<ProcessId>) {
    let mut world = World::new(Options::seeded(seed));
    world.enable_watches();
    let nodes = world.start_full(count);
    world.run_for(seconds(10.0));
    (world, nodes)
}

/// Announces the restart, and ends the process as soon as it may. Returns the number of acks.
#[track_caller]
fn announce_and_exit(world: &mut World, id: ProcessId) -> usize {
    let acks = |world: &World| {
        let mut events = world.process(id).events.iter();
        events.find_map(|(_, event)| match *event {
            Event::LeaveCompleted { acknowledged, .. } => Some(acknowledged),
            _ => None,
        })
    };
    world.announce_restart(id, TIMEOUT);
    let deadline = world.now() + grace() / 4;
    while acks(world).is_none() && world.now() <= deadline {
        world.run_for(seconds(0.001));
    }
    let acks = acks(world).expect("the announcement ends");
    world.exit(id);
    acks
}

/// Runs for `length`, during which every node must list `subject` as alive, with its metadata.
#[track_caller]
fn assert_stays_listed(world: &mut World, subject: ProcessId, length: Duration) {
    let name = world.process(subject).name.clone();
    let end = world.now() + length;
    while world.now() < end {
        for observer in world.up() {
            let record = observer.node.record_of(&name).expect("listed");
            assert_eq!(record.claim.status, Status::Alive, "{}", observer.name);
            assert!(record.current_metadata().is_some(), "{}", observer.name);
        }
        world.run_for(Duration::from_micros(200));
    }
}

#[test]
fn the_only_event_is_the_restart() {
    for (seed, count, loss) in [(1, 2, 0.0), (2, 3, 0.0), (3, 20, 0.0), (4, 20, 0.1)] {
        for downtime in [0.0, 0.4, 8.0] {
            let (mut world, nodes) = watched(seed, count);
            world.set_usual_link(Link::LAN.losing(loss));
            world.run_for(seconds(60.0));
            let since = world.now();
            assert_eq!(announce_and_exit(&mut world, nodes[1]), count - 1);
            world.run_for(seconds(downtime));
            let fresh = world.restart(nodes[1], Restart::default());
            world.run_for(2 * grace());
            assert_each_said(&world, fresh, EventKind::MemberRestarted, 1, since);
            for kind in [EventKind::MemberSuspect, EventKind::MemberLeft] {
                assert_each_said(&world, fresh, kind, 0, since);
            }
        }
    }
}

/// Large metadata is announced first and fetched afterwards.
#[test]
fn the_previous_metadata_stays_until_the_next_has_arrived() {
    let tags = MetadataChange::Tags(Tags::from([("large".into(), "x".repeat(2000))]));
    for address in [AddressChoice::Kept, AddressChoice::Fresh] {
        let (mut world, nodes) = watched(1, 20);
        world.describe(nodes[5], &tags);
        announce_and_exit(&mut world, nodes[5]);
        assert_stays_listed(&mut world, nodes[5], seconds(0.5));
        let restart = Restart {
            address,
            ..Restart::default()
        };
        let fresh = world.restart(nodes[5], restart);
        world.describe(fresh, &tags);
        assert_stays_listed(&mut world, fresh, seconds(0.5));
        assert!(world.everyone_reads(fresh));
    }
}

#[test]
fn a_member_that_does_not_return_is_detected_after_the_grace_period() {
    for (seed, count) in [(1, 2), (2, 5), (3, 30)] {
        let (mut world, nodes) = watched(seed, count);
        let since = world.now();
        announce_and_exit(&mut world, nodes[1]);
        world.run_for(grace() - seconds(0.1));
        assert_each_said(&world, nodes[1], EventKind::MemberSuspect, 0, since);
        world.run_for(seconds(1.6));
        assert_each_said(&world, nodes[1], EventKind::MemberSuspect, 1, since);
        assert_each_said(&world, nodes[1], EventKind::MemberDead, 0, since);
        world.run_for(Config::lan().pause_tolerance + seconds(0.5));
        assert!(world.everyone_marks_dead(nodes[1]), "N = {count}");
    }
}

#[test]
fn members_that_missed_the_announcement_find_no_witnesses() {
    let (mut world, nodes) = watched(1, 6);
    let since = world.now();
    world.cut(nodes[1], nodes[2], TransportFilter::Datagrams);
    assert_eq!(announce_and_exit(&mut world, nodes[1]), 4);
    let seed = world.address(nodes[0]);
    world.start(Start::named("n7").joining([seed]));
    world.run_for(grace() / 2);
    assert_each_said(&world, nodes[1], EventKind::MemberSuspect, 0, since);
}

#[test]
fn a_gossiped_suspicion_is_ignored() {
    let (mut world, nodes) = watched(1, 5);
    announce_and_exit(&mut world, nodes[1]);
    world.tell_suspicion(nodes[2], nodes[3], nodes[1]);
    assert_stays_listed(&mut world, nodes[1], seconds(0.1));
}

#[test]
fn a_leave_overrides_the_announcement() {
    let (mut world, nodes) = watched(1, 5);
    world.announce_restart(nodes[1], TIMEOUT);
    world.leave(nodes[1], TIMEOUT);
    world.run_for(seconds(0.1));
    assert!(world.everyone_sees(nodes[1], Status::Left));
}
