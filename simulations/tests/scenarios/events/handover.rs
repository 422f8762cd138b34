//! An origin hands its events over before it leaves.

use rumord::member::{Delivery, Status};
use rumord::protocol::{Event, Input};
use rumord_sim::{ProcessId, Restart, Start, TransportFilter, World};

use crate::support::{seconds, settled};

/// Runs until `origin` has left, and stops it. Returns the number of events that it reported.
fn finish_leave(world: &mut World, origin: ProcessId, bound: f64) -> usize {
    let is_completion = |(_, event): &(_, Event)| matches!(event, Event::LeaveCompleted { .. });
    let has_left = |world: &World| world.process(origin).events.iter().any(is_completion);
    assert!(world.run_until(seconds(bound), has_left).is_some());
    world.crash(origin);
    let reported = world.take_events().into_iter().map(|it| match it.1 {
        Event::EventsNotHandedOver(count) | Event::EventsPartlyHandedOver(count) => count,
        _ => 0,
    });
    reported.sum()
}

#[test]
fn a_leave_waits_out_an_outage_or_reports_the_events() {
    for (outage, bytes, lost) in [(0.0, 10, 0), (0.7, 10, 0), (0.7, 5000, 0), (6.0, 10, 2)] {
        for seed in 1..=10 {
            let (mut world, nodes) = settled(seed, 3);
            world.command(nodes[0], Input::EventsPending(0));
            let rules = world.partition(&nodes[..1]);
            let events = world.publish(nodes[0], Delivery::AtLeastOnce, vec![vec![7; bytes]; 2]);
            world.leave(nodes[0], seconds(5.0));
            let state = world.process(nodes[0]).node.state();
            assert!(state.leaving && !state.ready);
            world.run_for(seconds(outage));
            rules.into_iter().for_each(|rule| world.remove_rule(rule));
            assert_eq!(finish_leave(&mut world, nodes[0], 1.0), lost);
            world.run_for(seconds(20.0));
            assert_eq!(world.everyone_has(&events[1]), lost == 0, "seed {seed}");
        }
    }
}

#[test]
fn a_leave_is_announced_although_the_store_never_publishes_an_event() {
    let (mut world, nodes) = settled(1, 3);
    world.command(nodes[0], Input::EventsPending(1));
    world.leave(nodes[0], seconds(5.0));
    world.run_for(seconds(4.9));
    assert!(world.everyone_sees(nodes[0], Status::Alive));
    assert_eq!(finish_leave(&mut world, nodes[0], 0.2), 1);
    assert!(world.everyone_sees(nodes[0], Status::Left));
}

#[test]
fn the_last_member_leaves_at_once() {
    let (mut world, nodes) = settled(1, 2);
    for node in nodes {
        world.command(node, Input::EventsPending(0));
        world.publish(node, Delivery::AtLeastOnce, vec![vec![7]]);
        world.leave(node, seconds(5.0));
        assert_eq!(finish_leave(&mut world, node, 0.2), 0);
    }
}

#[test]
fn a_member_that_joined_after_an_event_does_not_have_it() {
    let (mut world, nodes) = settled(1, 2);
    world.command(nodes[0], Input::EventsPending(0));
    world.crash(nodes[1]);
    world.publish(nodes[0], Delivery::AtLeastOnce, vec![vec![7]]);
    world.run_for(seconds(1.0));
    world.start(Start::named("new").joining([world.address(nodes[0])]));
    world.run_for(seconds(8.0));
    world.publish(nodes[0], Delivery::AtLeastOnce, vec![vec![8]]);
    world.leave(nodes[0], seconds(5.0));
    assert_eq!(finish_leave(&mut world, nodes[0], 6.0), 1);
}

#[test]
fn a_peer_of_an_earlier_run_is_owed_new_events() {
    let (mut world, nodes) = settled(1, 2);
    nodes.iter().for_each(|&id| world.crash(id));
    let origin = world.restart(nodes[0], Restart::default());
    world.command(origin, Input::EventsPending(0));
    world.publish(origin, Delivery::AtLeastOnce, vec![vec![7]]);
    world.leave(origin, seconds(5.0));
    assert_eq!(finish_leave(&mut world, origin, 6.0), 1);
}

#[test]
fn an_ack_outlasts_the_restart_of_its_sender() {
    let (mut world, nodes) = settled(1, 2);
    world.command(nodes[0], Input::EventsPending(0));
    world.publish(nodes[0], Delivery::AtLeastOnce, vec![vec![7]]);
    world.run_for(seconds(1.0));
    world.crash(nodes[1]);
    world.block_outbound(nodes[0], TransportFilter::Datagrams);
    let peer = world.restart(nodes[1], Restart::default());
    world.run_for(seconds(1.0));
    world.crash(peer);
    world.leave(nodes[0], seconds(1.0));
    assert_eq!(finish_leave(&mut world, nodes[0], 2.0), 0);
}

#[test]
fn origins_that_leave_together_deliver_or_report_their_events() {
    // The members that stay return in time, die during the wait, or are dead already.
    for (leave_after, outage, lost) in [(1.0, 1.0, 0), (4.0, 6.0, 5), (20.0, 6.0, 5)] {
        for seed in 1..=10 {
            let (mut world, nodes) = settled(seed, 5);
            let (origins, rules) = (&nodes[..2], world.partition(&nodes[..2]));
            for &origin in origins {
                world.command(origin, Input::EventsPending(0));
                world.publish(origin, Delivery::AtLeastOnce, vec![vec![7]; 5]);
            }
            world.run_for(seconds(leave_after));
            origins.iter().for_each(|&it| world.leave(it, seconds(5.0)));
            world.run_for(seconds(outage));
            rules.into_iter().for_each(|rule| world.remove_rule(rule));
            let reported: usize = origins
                .iter()
                .map(|&it| finish_leave(&mut world, it, 1.0))
                .sum();
            assert_eq!(reported, 2 * lost, "seed {seed}, {leave_after} s");
            for &id in &nodes[2..] {
                assert_eq!(world.process(id).store.events().len(), 10 - reported);
            }
        }
    }
}

#[test]
fn a_leave_waits_neither_for_a_dead_member_nor_for_other_leavers() {
    let (mut world, nodes) = settled(1, 5);
    world.crash(nodes[4]);
    world.run_for(seconds(15.0));
    for &origin in &nodes[..3] {
        world.command(origin, Input::EventsPending(0));
        world.publish(origin, Delivery::AtLeastOnce, vec![vec![7]]);
        world.leave(origin, seconds(5.0));
    }
    for &origin in &nodes[..3] {
        assert_eq!(finish_leave(&mut world, origin, 0.2), 0);
    }
}

#[test]
fn a_member_that_returns_during_the_announcement_causes_no_report() {
    let (mut world, nodes) = settled(1, 4);
    world.crash(nodes[3]);
    world.run_for(seconds(15.0));
    world.command(nodes[0], Input::EventsPending(0));
    world.publish(nodes[0], Delivery::AtLeastOnce, vec![vec![7]]);
    world.run_for(seconds(1.0));
    world.pause(nodes[2], seconds(2.0));
    world.announce_restart(nodes[0], seconds(5.0));
    world.restart(nodes[3], Restart::default());
    assert_eq!(finish_leave(&mut world, nodes[0], 3.0), 0);
}
