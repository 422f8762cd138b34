//! The waits of a leave or restart, and what clients see during them.

use std::time::Duration;

use rumord::internals::member::{Delivery, ServiceChange, ServiceInstance, Status};
use rumord::protocol::ClusterView;
use rumord_sim::{ProcessId, Start, World};

use super::leave::completed;
use super::views::{assert_becomes, restart, watching};
use crate::support::seconds;

fn register(world: &mut World, id: ProcessId, count: u16) {
    let put = |port| ServiceChange::Put(ServiceInstance::new(format!("web{port}"), port));
    world
        .change_services(id, &Vec::from_iter((1..=count).map(put)))
        .expect("valid instances");
}

/// Three members, of which the first has `count` instances.
fn serving(count: u16) -> (World, Vec<ProcessId>) {
    let (mut world, nodes) = watching(1, 3);
    register(&mut world, nodes[0], count);
    world.run_for(seconds(2.0));
    (world, nodes)
}

/// Whether `observer` would send traffic to an instance of `owner`.
fn offers(world: &World, observer: ProcessId, owner: ProcessId) -> bool {
    let record = world
        .process(observer)
        .node
        .record_of(&world.process(owner).name)
        .expect("a listed member");
    let services = record
        .metadata
        .as_ref()
        .expect("its metadata")
        .service_set();
    record.claim.status.is_active() && !services.instances().is_empty()
}

/// Starts a leave, and returns whether it ends within 50 ms.
fn leaves_at_once(world: &mut World, id: ProcessId) -> bool {
    world.leave(id, seconds(5.0));
    world.run_for(seconds(0.05));
    completed(world, id).is_some()
}

#[test]
fn a_leaver_withdraws_its_services_before_it_waits_for_a_silent_peer() {
    for instances in [1, 300] {
        let (mut world, nodes) = serving(instances);
        assert!(offers(&world, nodes[1], nodes[0]));
        world.fail_host(nodes[2]);
        world.publish(nodes[0], Delivery::AtLeastOnce, vec![vec![7]]);
        assert!(!leaves_at_once(&mut world, nodes[0]));
        assert!(!offers(&world, nodes[1], nodes[0]));
        assert_eq!(world.status(nodes[1], nodes[0]), Some(Status::Alive));
    }
}

#[test]
fn a_withdrawal_does_not_delay_the_leave() {
    let (mut world, nodes) = serving(300);
    let events = world.publish(nodes[0], Delivery::AtLeastOnce, vec![vec![7]]);
    assert!(leaves_at_once(&mut world, nodes[0]));
    assert!(world.everyone_has(&events[0]));
}

#[test]
fn a_restart_that_waits_for_a_silent_peer_withdraws_nothing() {
    let (mut world, nodes) = serving(1);
    world.fail_host(nodes[2]);
    world.publish(nodes[0], Delivery::AtLeastOnce, vec![vec![7]]);
    world.announce_restart(nodes[0], seconds(5.0));
    let withdrawn = world.run_until(seconds(8.0), |it| !offers(it, nodes[1], nodes[0]));
    assert_eq!(withdrawn, None);
    assert!(completed(&world, nodes[0]).is_some());
}

#[test]
fn a_departing_node_answers_lookups_with_the_view_that_it_had() {
    for depart in [World::leave, World::announce_restart] {
        let (mut world, nodes) = watching(1, 4);
        world.partition(&nodes[..1]);
        let outsider = world.start(Start::named("new").joining([world.address(nodes[0])]));
        assert_becomes(&mut world, nodes[0], ClusterView::Alone, 15.0);
        for (id, view) in [
            (nodes[0], ClusterView::Alone),
            (nodes[1], ClusterView::Whole),
            (outsider, ClusterView::Outsider),
        ] {
            depart(&mut world, id, seconds(1.0));
            world.run_for(seconds(1.5));
            assert_eq!(world.process(id).node.lookup_view(), view);
        }
    }
}

#[test]
fn a_leave_waits_for_an_exited_peer_only_if_it_is_owed_an_event() {
    for events in [0, 1] {
        let (mut world, nodes) = watching(1, 3);
        world.exit(nodes[2]);
        world.run_for(seconds(0.3));
        world.publish(nodes[0], Delivery::AtLeastOnce, vec![vec![7]; events]);
        assert_eq!(leaves_at_once(&mut world, nodes[0]), events == 0);
    }
}

#[test]
fn a_leave_waits_for_a_restarting_peer_only_if_nobody_else_can_tell_it() {
    for (size, outcome) in [(3, Some((1, 1))), (2, None)] {
        let (mut world, nodes) = watching(1, size);
        world.announce_restart(nodes[1], seconds(1.0));
        world.run_for(seconds(0.01));
        world.exit(nodes[1]);
        world.leave(nodes[0], seconds(5.0));
        world.run_for(seconds(0.15));
        assert_eq!(completed(&world, nodes[0]), outcome);
        let returned = restart(&mut world, nodes[1], &nodes);
        world.run_for(seconds(2.0));
        assert_eq!(world.status(returned, nodes[0]), Some(Status::Left));
    }
}

#[test]
fn a_leave_waits_for_a_crashed_peer_if_no_member_stays_to_tell_it() {
    for size in [2, 3] {
        let (mut world, nodes) = watching(1, size);
        let leavers = &nodes[1..];
        world.exit(nodes[0]);
        world.run_for(seconds(0.5));
        leavers.iter().for_each(|&id| world.leave(id, seconds(5.0)));
        world.run_for(seconds(1.0));
        assert!(leavers.iter().all(|&id| completed(&world, id).is_none()));

        let returned = restart(&mut world, nodes[0], &nodes);
        for &id in leavers {
            let has_left = |world: &World| completed(world, id).is_some();
            assert!(world.run_until(seconds(2.0), has_left).is_some());
            world.exit(id);
            assert_eq!(world.status(returned, id), Some(Status::Left));
        }
        assert_becomes(&mut world, returned, ClusterView::Whole, 2.0);
    }
}

/// Two members depart just after the third has exited for a restart. Returns a world in which its next
/// process has had 300 ms, that process, and the two members.
fn depart_during_a_restart(
    depart: fn(&mut World, ProcessId, Duration),
    start: impl FnOnce(&mut World, &[ProcessId]) -> ProcessId,
) -> (World, ProcessId, [ProcessId; 2]) {
    let (mut world, nodes) = watching(1, 3);
    let departing = [nodes[1], nodes[2]];
    world.announce_restart(nodes[0], seconds(1.0));
    world.run_for(seconds(0.01));
    world.exit(nodes[0]);

    for id in departing {
        depart(&mut world, id, seconds(5.0));
    }
    world.run_for(seconds(0.05));
    let next = start(&mut world, &nodes);
    world.run_for(seconds(0.3));
    (world, next, departing)
}

#[test]
fn a_departure_reaches_the_next_run_of_a_peer_with_a_larger_record() {
    for instances in [0, 1, 5, 300] {
        let start = |world: &mut World, nodes: &[ProcessId]| {
            let next = restart(world, nodes[0], nodes);
            register(world, next, instances);
            next
        };

        let restarted = depart_during_a_restart(World::announce_restart, start);
        let left = depart_during_a_restart(World::leave, start);
        for ((world, next, departing), status) in [(restarted, Status::Alive), (left, Status::Left)]
        {
            for id in departing {
                assert!(completed(&world, id).is_some(), "{instances} instances");
                assert_eq!(world.status(next, id), Some(status));
            }
        }
    }
}

#[test]
fn a_departure_is_not_announced_to_a_stranger_at_the_address_of_a_peer() {
    let start = |world: &mut World, nodes: &[ProcessId]| {
        world.start(Start {
            address: Some(world.address(nodes[0])),
            ..Start::named("stranger")
        })
    };

    for depart in [World::announce_restart, World::leave] {
        let (world, stranger, departing) = depart_during_a_restart(depart, start);
        for id in departing {
            assert_eq!(completed(&world, id), None);
            assert_eq!(world.status(stranger, id), None);
        }
    }
}

#[test]
fn a_leave_waits_for_a_suspect_that_may_only_be_paused() {
    let (mut world, nodes) = watching(1, 3);
    world.pause(nodes[2], seconds(3.0));
    world.run_for(seconds(2.0));
    assert!(!leaves_at_once(&mut world, nodes[0]));
    world.run_for(seconds(1.5));
    assert_eq!(completed(&world, nodes[0]), Some((2, 2)));
}

#[test]
fn a_leave_waits_for_a_silent_join_address_only_before_the_node_has_joined() {
    for seeds in [1, 2] {
        let (mut world, nodes) = watching(1, 3);
        world.fail_host(nodes[0]);
        world.run_for(seconds(15.0));
        let join = nodes[..seeds].iter().map(|&id| world.address(id));
        let new = world.start(Start::named("new").joining(join));
        world.run_for(seconds(0.5));
        assert_eq!(leaves_at_once(&mut world, new), seeds == 2);
    }
}
