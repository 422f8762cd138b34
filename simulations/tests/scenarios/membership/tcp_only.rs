//! Failure detection behind firewalls that pass only TCP.

use rumord::internals::protocol::{Direction, EventKind, SuspicionOutcome, Transport};
use rumord::internals::wire::MessageKind;
use rumord::time::Instant;
use rumord_sim::net::rules::TransportFilter;
use rumord_sim::{ProcessId, Restart, World};

use crate::support::{deaths, other_deaths, seconds, settled_with_watches, summary};

/// The sizes of the clusters, each with its number of firewalled hosts.
const LAYOUTS: [(usize, usize); 10] = [
    (2, 2),
    (3, 1),
    (3, 3),
    (4, 1),
    (4, 2),
    (5, 1),
    (5, 5),
    (8, 8),
    (20, 1),
    (20, 20),
];

/// A cluster whose first `blocked` members have just lost UDP.
fn firewalled(seed: u64, count: usize, blocked: usize) -> (World, Vec<ProcessId>) {
    let (mut world, nodes) = settled_with_watches(seed, count);
    for &id in &nodes[..blocked] {
        world.block_inbound(id, TransportFilter::Datagrams);
        world.block_outbound(id, TransportFilter::Datagrams);
    }
    (world, nodes)
}

#[test]
fn a_failed_member_is_dead_everywhere_within_15_seconds() {
    let mut all = Vec::new();
    for (count, blocked) in LAYOUTS {
        let mut times = Vec::new();
        for (seed, delay) in (1..).zip([0.0, 2.2, 10.4, 30.6, 120.8]) {
            for fail in [World::exit, World::fail_host] {
                let (mut world, nodes) = firewalled(seed, count, blocked);
                world.run_for(seconds(delay));

                let failed = nodes[count - 1];
                fail(&mut world, failed);
                let time =
                    world.run_until(seconds(60.0), |world| world.everyone_marks_dead(failed));
                times.push(time.unwrap_or(seconds(60.0)));
                assert_eq!(other_deaths(&world, Instant::ORIGIN, &[failed]), [""; 0]);
            }
        }
        println!("{blocked} of {count} firewalled: {times:.1?}");
        all.extend(times);
    }
    assert!(
        all.iter().all(|&time| time <= seconds(15.0)),
        "{}",
        summary(all)
    );
}

#[test]
fn no_healthy_member_is_accused() {
    for (count, blocked) in LAYOUTS {
        let (mut world, _) = firewalled(1, count, blocked);
        world.run_for(seconds(180.0));
        let raised = world.total(|stats| stats.suspicions.get(SuspicionOutcome::Raised));
        assert_eq!(raised, 0, "{blocked} of {count}");
    }
}

#[test]
fn a_pause_within_the_tolerance_is_no_death() {
    for (count, blocked) in LAYOUTS {
        let (mut world, nodes) = firewalled(1, count, blocked);
        for impair in [World::pause, World::outage] {
            world.run_for(seconds(30.0));
            impair(&mut world, nodes[count - 1], seconds(4.5));
        }
        world.run_for(seconds(30.0));
        assert_eq!(
            deaths(&world, Instant::ORIGIN),
            [""; 0],
            "{blocked} of {count}"
        );
        assert!(world.all_alive());
    }
}

#[test]
fn a_relay_vouches_for_a_member_that_it_reaches_only_over_udp() {
    let (mut world, nodes) = firewalled(1, 3, 1);
    world.block_inbound(nodes[2], TransportFilter::Streams);
    world.run_for(seconds(120.0));
    assert_eq!(
        world
            .process(nodes[0])
            .node
            .stats()
            .suspicions
            .get(SuspicionOutcome::Raised),
        0
    );
}

#[test]
fn a_healing_partition_kills_no_neighbour() {
    for (seed, count) in (1..).zip([4, 4, 8, 8, 20]) {
        let (mut world, nodes) = firewalled(seed, count, count);
        world.run_for(seconds(60.0));
        let sides = Vec::from_iter(nodes.chunks(count / 2));
        let cut = world.partition(sides[0]);
        world.run_for(seconds(40.0));

        cut.into_iter().for_each(|rule| world.remove_rule(rule));
        world.run_for(seconds(60.0));
        assert!(world.all_alive());
        for side in sides {
            let deaths = side
                .iter()
                .flat_map(|&id| world.member_events_of(id, EventKind::MemberDead, Instant::ORIGIN));
            assert_eq!(
                deaths.filter(|news| side.contains(&news.observer)).count(),
                0,
                "{count}"
            );
        }
    }
}

#[test]
fn a_restarted_cluster_finds_its_saved_peers() {
    let (mut world, nodes) = firewalled(1, 4, 4);
    nodes.iter().for_each(|&id| world.fail_host(id));
    for id in nodes {
        world.run_for(seconds(7.0));
        world.restart_through(id, Restart::default(), Vec::new());
    }
    assert!(world.run_until(seconds(15.0), World::all_alive).is_some());
}

#[test]
fn sites_with_only_tcp_between_them_merge_after_restarts_during_a_cut() {
    let (mut world, nodes) = firewalled(1, 4, 0);
    for (one, other) in [(0, 2), (0, 3), (1, 2), (1, 3)] {
        world.cut(nodes[one], nodes[other], TransportFilter::Datagrams);
        world.cut(nodes[other], nodes[one], TransportFilter::Datagrams);
    }

    let cut = world.partition(&nodes[..2]);
    for id in nodes {
        world.run_for(seconds(20.0));
        world.exit(id);
        world.restart_through(id, Restart::default(), Vec::new());
    }
    world.run_for(seconds(20.0));

    cut.into_iter().for_each(|rule| world.remove_rule(rule));
    assert!(world.run_until(seconds(60.0), World::all_alive).is_some());
}

/// The TCP pings that all members send within a minute.
fn tcp_pings(world: &mut World) -> u64 {
    let key = (Direction::Sent, MessageKind::Ping, Transport::Stream);
    let before = world.total(|stats| stats.messages.get(key));
    world.run_for(seconds(60.0));
    world.total(|stats| stats.messages.get(key)) - before
}

#[test]
fn failed_hosts_get_few_streams() {
    let (mut world, nodes) = firewalled(1, 60, 60);
    nodes.iter().for_each(|&id| world.fail_host(id));
    world.restart_through(nodes[0], Restart::default(), Vec::new());
    let pings = tcp_pings(&mut world);
    assert!((60..=120).contains(&pings), "{pings}");
}

#[test]
fn dead_members_get_no_streams_where_udp_works() {
    let (mut world, nodes) = firewalled(1, 8, 0);
    nodes[..3].iter().for_each(|&id| world.fail_host(id));
    world.run_for(seconds(30.0));
    assert_eq!(tcp_pings(&mut world), 5, "one routine check per survivor");
}
