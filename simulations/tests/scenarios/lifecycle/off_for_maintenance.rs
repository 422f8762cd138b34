//! Only a handover of events waits for a member that only its maintenance window keeps from being dead.

use rumord::member::{Delivery, MaintenanceWindow, Status, Tags};
use rumord::protocol::{ClusterView, Command, Event, MetadataChange};
use rumord_sim::{ProcessId, World};

use super::leave::completed;
use super::views::{assert_becomes, restart, watching};
use crate::support::{datagrams_per_second, seconds};

/// Returns the member in maintenance, and the others.
fn in_maintenance(count: usize) -> (World, ProcessId, Vec<ProcessId>) {
    let (mut world, mut others) = watching(1, count);
    let member = others.pop().expect("a member");
    let window = MaintenanceWindow {
        length: seconds(600.0),
        reason: "new disk".into(),
    };
    world.describe(member, &MetadataChange::BeginMaintenance(window));
    world.run_for(seconds(1.0));
    (world, member, others)
}

/// Returns the members that still run.
fn with_one_off(count: usize) -> (World, Vec<ProcessId>) {
    let (mut world, member, others) = in_maintenance(count);
    world.fail_host(member);
    world.run_for(seconds(8.0));
    assert!(world.everyone_sees(member, Status::Suspect));
    (world, others)
}

fn change_tag(world: &mut World, id: ProcessId, step: usize) {
    let tags = Tags::from([("step".into(), step.to_string())]);
    world.describe(id, &MetadataChange::Tags(tags));
}

fn converges(world: &mut World, id: ProcessId, within: f64) -> bool {
    world.await_agreement(id, seconds(60.0), seconds(0.05));
    let has_converged = |world: &World| world.process(id).node.has_converged();
    world.run_until(seconds(within), has_converged).is_some()
}

#[test]
fn the_running_members_converge_and_then_stop_comparing() {
    for count in [2, 3, 30] {
        let (mut world, nodes) = with_one_off(count);
        world.run_for(seconds(20.0));
        let idle = datagrams_per_second(&mut world, seconds(10.0));

        change_tag(&mut world, nodes[0], 1);
        assert!(converges(&mut world, nodes[0], 2.0), "among {count}");
        let process = world.process(nodes[0]);
        let agreement = process.node.agreement(process.clock.local(world.now()));
        assert_eq!((agreement.agree, agreement.alive), (count - 1, count));
        assert_eq!(agreement.laggards, []);

        world.run_for(seconds(1.0));
        assert!(datagrams_per_second(&mut world, seconds(10.0)) < 1.5 * idle);
    }
}

#[test]
fn a_busy_cluster_reaches_a_checkpoint() {
    let (mut world, nodes) = with_one_off(5);
    let length = seconds(30.0);
    world.command(nodes[0], Command::AwaitCheckpoint { mark: 1, length });
    for step in 0..80 {
        change_tag(&mut world, nodes[step % 4], step);
        world.run_for(seconds(0.05));
    }

    let reached = (nodes[0], Event::CheckpointReached(1));
    assert!(world.take_events().contains(&reached));
}

#[test]
fn a_suspect_that_may_be_paused_is_awaited_with_or_without_a_window() {
    for has_window in [true, false] {
        let (mut world, member, others) = in_maintenance(4);
        world.run_for(seconds(30.0));
        let paused = if has_window { member } else { others[1] };
        world.pause(paused, seconds(4.5));

        change_tag(&mut world, others[0], 1);
        assert!(!converges(&mut world, others[0], 4.4));
        assert_eq!(world.status(others[0], paused), Some(Status::Suspect));
        assert!(converges(&mut world, others[0], 2.0));
    }
}

#[test]
fn a_departure_ends_at_once() {
    for depart in [World::leave, World::announce_restart] {
        let (mut world, nodes) = with_one_off(3);
        depart(&mut world, nodes[0], seconds(5.0));
        world.run_for(seconds(0.2));
        assert_eq!(completed(&world, nodes[0]), Some((1, 1)));
    }
}

#[test]
fn a_departure_reports_the_events_that_the_member_lacks() {
    let (mut world, nodes) = with_one_off(3);
    world.publish(nodes[0], Delivery::AtLeastOnce, vec![vec![7]]);
    let timeout = seconds(5.0);
    world.command(nodes[0], Command::Leave { timeout });
    world.run_for(seconds(7.0));

    let reported = (nodes[0], Event::EventsPartlyHandedOver(1));
    assert!(world.take_events().contains(&reported));
}

#[test]
fn a_leave_waits_for_the_member_if_no_other_can_tell_it() {
    let (mut world, member, others) = in_maintenance(2);
    let leaver = others[0];
    let cut = world.partition(&[member]);
    world.run_for(seconds(8.0));
    world.leave(leaver, seconds(5.0));
    world.run_for(seconds(1.0));
    assert_eq!(completed(&world, leaver), None);

    cut.into_iter().for_each(|rule| world.remove_rule(rule));
    world.run_for(seconds(3.5));
    assert_eq!(completed(&world, leaver), Some((1, 1)));
    assert_eq!(world.status(member, leaver), Some(Status::Left));
}

#[test]
fn a_joint_restart_awaits_the_member_only_if_it_was_running() {
    for (downtime, is_awaited) in [(8.0, false), (0.0, true)] {
        let (mut world, member, nodes) = in_maintenance(3);
        world.fail_host(member);
        world.run_for(seconds(downtime));

        nodes.iter().for_each(|&id| world.exit(id));
        let first = restart(&mut world, nodes[0], &nodes);
        restart(&mut world, nodes[1], &nodes);
        assert_becomes(&mut world, first, ClusterView::Whole, 4.0);
        assert_eq!(world.process(first).node.awaits_restarts(), is_awaited);
    }
}

#[test]
fn a_window_outlasts_joint_restarts_but_not_its_end() {
    let (mut world, member, mut nodes) = in_maintenance(3);
    let name = world.process(member).name.clone();
    let has_window = |world: &World, id| {
        let node = &world.process(id).node;
        node.saved_maintenance_end(&name).is_some()
    };
    world.fail_host(member);

    for _ in 0..2 {
        world.run_for(seconds(200.0));
        nodes.iter().for_each(|&id| world.exit(id));
        nodes = Vec::from_iter(nodes.iter().map(|&id| restart(&mut world, id, &nodes)));
    }
    world.run_for(seconds(190.0));
    assert!(nodes.iter().all(|&id| has_window(&world, id)));

    world.run_for(seconds(20.0));
    assert!(!nodes.iter().any(|&id| has_window(&world, id)));
}
