//! Failure detection behind firewalls that pass only TCP.

use rumord::protocol::SuspicionOutcome;
use rumord::time::Instant;
use rumord_sim::net::rules::Carried;
use rumord_sim::{ProcessId, World};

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
        world.deafen(id, Carried::Datagrams);
        world.mute(id, Carried::Datagrams);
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
                let time = world.run_until(seconds(60.0), |world| world.everyone_buries(failed));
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
    world.deafen(nodes[2], Carried::Streams);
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
