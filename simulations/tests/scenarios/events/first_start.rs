//! A member without a seed gets the events since its first start, and no earlier ones.

use rumord::member::{Delivery, EventRef};
use rumord::protocol::Config;
use rumord_sim::engine::world::AddressChoice;
use rumord_sim::{ProcessId, Restart, Start, TransportFilter, World};

use crate::support::{configured, seconds, settled};

fn publish(world: &mut World, origin: ProcessId) -> EventRef {
    let event = world.publish(origin, Delivery::AtLeastOnce, vec![vec![7]])[0];
    world.run_for(seconds(1.0));
    event
}

fn received(world: &World, member: ProcessId) -> (Vec<EventRef>, u64) {
    let store = &world.process(member).store;
    let events = store.events().iter().map(|it| it.event_ref());
    (events.collect(), store.missed())
}

#[test]
fn wall_clocks_and_restarts_do_not_change_what_is_owed() {
    for (seed, wall_ahead) in (1..).zip([0, 7200, -7200, 30, -30]) {
        for restarts in [false, true] {
            let (mut world, nodes) = settled(seed, 2);
            world.step_wall_clock(nodes[0], -wall_ahead);
            publish(&mut world, nodes[0]);
            let mut member = world.start(Start {
                wall_ahead,
                ..Start::named("new")
            });
            world.run_for(seconds(1.0));
            world.correct_wall_clock(member);
            let owed = publish(&mut world, nodes[0]);
            let mut holder = nodes[1];
            if restarts {
                let peer = world.start(Start::named("peer").joining([world.address(member)]));
                world.run_for(seconds(0.1));
                for id in [nodes[0], holder, member, peer] {
                    world.crash(id);
                }
                [holder, member] = [holder, member]
                    .map(|id| world.restart_through(id, Restart::default(), Vec::new()));
            }
            world.join(holder, &[world.address(member)]);
            world.run_for(seconds(60.0));
            assert_eq!(received(&world, member), (vec![owed], 0), "{wall_ahead} s");
        }
    }
}

#[test]
fn a_run_that_met_nobody_does_not_count_as_the_first_start() {
    let (mut world, nodes) = settled(1, 2);
    let member = world.start(Start::named("new"));
    world.run_for(seconds(1.0));
    publish(&mut world, nodes[0]);
    world.crash(member);
    let member = world.restart_through(member, Restart::default(), Vec::new());
    world.run_for(seconds(1.0));
    let owed = publish(&mut world, nodes[0]);
    world.join(nodes[1], &[world.address(member)]);
    world.run_for(seconds(60.0));
    assert_eq!(received(&world, member), (vec![owed], 0));
}

#[test]
fn an_age_keeps_running_on_a_member_that_got_the_event_late() {
    let (mut world, nodes) = settled(1, 2);
    let rules = world.partition(&nodes[1..]);
    let old = publish(&mut world, nodes[0]);
    let member = world.start(Start::named("new"));
    world.run_for(seconds(1.0));
    // Only a retry can bring the event.
    let no_streams = world.block_outbound(nodes[1], TransportFilter::Streams);
    rules.into_iter().for_each(|rule| world.remove_rule(rule));
    assert!(
        world
            .run_until(seconds(5.0), |it| it.process(nodes[1]).store.has(&old))
            .is_some()
    );
    world.remove_rule(no_streams);
    world.crash(nodes[0]);
    world.join(nodes[1], &[world.address(member)]);
    world.run_for(seconds(60.0));
    assert_eq!(received(&world, member), (vec![], 0));
}

#[test]
fn a_young_member_whose_clock_stood_still_gets_what_it_missed() {
    for (pause, origin_restarts) in [(3.0, false), (600.0, false), (600.0, true)] {
        let (mut world, nodes) = settled(1, 2);
        let member = world.start(Start::named("new").joining([world.address(nodes[1])]));
        world.run_for(seconds(0.5));
        world.fail_host(member);
        world.run_for(seconds(pause / 2.0));
        let missed = publish(&mut world, nodes[0]);
        world.run_for(seconds(pause / 2.0));
        if origin_restarts {
            world.crash(nodes[1]);
            world.crash(nodes[0]);
            world.restart_through(nodes[0], Restart::default(), Vec::new());
        }
        let resumed = world.revert_to(member).unwrap();
        world.run_for(seconds(60.0));
        assert_eq!(received(&world, resumed), (vec![missed], 0), "{pause} s");
    }
}

fn reboot(world: &mut World, host: ProcessId, seed: ProcessId) -> ProcessId {
    let restart = Restart {
        address: AddressChoice::Fresh,
        ..Restart::default()
    };
    world.restart_through(host, restart, vec![world.address(seed)])
}

#[test]
fn a_host_that_returns_after_the_retention_gives_a_new_member_no_old_event_and_no_gap() {
    for (has_expired_at_origin, member_reboots) in [(false, false), (true, false), (false, true)] {
        let config = Config {
            event_retention: seconds(60.0),
            dead_retention: seconds(60.0),
            ..Config::lan()
        };
        let (mut world, nodes) = configured(config, 3);
        publish(&mut world, nodes[0]);
        world.run_for(seconds(if has_expired_at_origin { 120.0 } else { 1.0 }));
        // The other holder of the event is away for as long.
        world.crash(nodes[0]);
        world.crash(nodes[1]);
        world.run_for(seconds(300.0));
        world.crash(nodes[2]);
        let seed = world.start(Start::named("seed"));
        world.run_for(seconds(5.0));

        let mut member = world.start(Start::named("new").joining([world.address(seed)]));
        world.run_for(seconds(5.0));
        if member_reboots {
            world.crash(member);
            member = reboot(&mut world, member, seed);
            world.run_for(seconds(30.0));
        }
        let latest = publish(&mut world, seed);
        for host in [nodes[0], nodes[1]] {
            reboot(&mut world, host, seed);
        }
        world.run_for(seconds(60.0));
        assert_eq!(
            received(&world, member),
            (vec![latest], 0),
            "{has_expired_at_origin}, {member_reboots}"
        );
    }
}

#[test]
fn a_rebooted_host_gives_its_events_to_a_member_that_a_partition_had_hidden() {
    let (mut world, nodes) = settled(1, 2);
    let rules = world.partition(&nodes[..1]);
    let member = world.start(Start::named("new").joining([world.address(nodes[1])]));
    world.run_for(seconds(5.0));
    let owed = publish(&mut world, nodes[0]);
    world.crash(nodes[0]);
    rules.into_iter().for_each(|rule| world.remove_rule(rule));
    world.run_for(seconds(300.0));

    reboot(&mut world, nodes[0], nodes[1]);
    world.run_for(seconds(60.0));
    assert_eq!(received(&world, member), (vec![owed], 0));
}
