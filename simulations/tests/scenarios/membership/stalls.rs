//! The detector learns each member's stalls, and allows it a matching silence.

use std::ops::Range;
use std::time::Duration;

use rumord::internals::protocol::{AllowanceBasis, Config, EventKind, SuspicionOutcome};
use rumord::member::Status;
use rumord_sim::{Latency, Link, Options, ProcessId, Restart, Start, World};

use crate::support::{configured, quiet_cluster, seconds, settled, settled_with_watches};

pub const MINIMUM: Duration = Duration::from_millis(250);
const MAXIMUM: Duration = Duration::from_millis(2500);

/// Stalls each of `members` this many `times`, a few seconds apart, for evenly spread `lengths`.
fn stall(world: &mut World, members: &[ProcessId], lengths: Range<f64>, times: usize) {
    for (number, &id) in (1..).zip(&members.repeat(times)) {
        let share = (f64::from(number) * 0.618).fract();
        world.pause(
            id,
            seconds(lengths.start + share * (lengths.end - lengths.start)),
        );
        world.run_for(seconds((lengths.end + 3.737) / members.len() as f64));
    }
    world.run_for(seconds(10.0));
}

/// A cluster whose second member has earned the longest allowance.
fn trained(seed: u64, count: usize) -> (World, Vec<ProcessId>) {
    let (mut world, nodes) = settled_with_watches(seed, count);
    stall(&mut world, &nodes[1..2], 1.5..2.4, 10);
    assert_eq!(allowance(&world, nodes[0], nodes[1]), MAXIMUM);
    (world, nodes)
}

pub fn allowance(world: &World, observer: ProcessId, member: ProcessId) -> Duration {
    let name = &world.process(member).name;
    world
        .process(observer)
        .node
        .allowance(name)
        .expect("an active member")
        .silence
}

fn suspicions(world: &World) -> u64 {
    world.total(|stats| stats.suspicions.get(SuspicionOutcome::Raised))
}

/// The seconds until any running node gives `member` this `status`.
pub fn time_until(world: &mut World, member: ProcessId, status: Status) -> f64 {
    let is_seen = |world: &World| {
        let mut observers = world.up();
        observers.any(|observer| world.status(observer.id, member) == Some(status))
    };
    let time = world.run_until(seconds(20.0), is_seen);
    time.expect("a verdict").as_secs_f64()
}

#[test]
fn learned_stalls_cause_no_suspicion() {
    for count in [2, 3, 8, 40] {
        for lengths in [0.1..0.4, 0.8..1.5] {
            let (mut world, nodes) = quiet_cluster(1, count);
            let stalling = &nodes[..count / 2];
            stall(&mut world, stalling, lengths.clone(), 60);

            let before = suspicions(&world);
            stall(&mut world, stalling, lengths.clone(), 60);
            assert_eq!(suspicions(&world), before, "{lengths:?} among {count}");
        }
    }
}

#[test]
fn only_the_stalling_member_gets_more_and_only_for_a_while() {
    let (mut world, nodes) = trained(1, 4);
    assert_eq!(allowance(&world, nodes[0], nodes[2]), MINIMUM);
    assert_eq!(allowance(&world, nodes[1], nodes[0]), MINIMUM);

    world.run_for(seconds(3600.0));
    let faded = allowance(&world, nodes[0], nodes[1]).as_secs_f64();
    assert!((0.6..1.2).contains(&faded), "{faded}");
    world.run_for(seconds(4500.0));
    assert_eq!(allowance(&world, nodes[0], nodes[1]), MINIMUM);
}

#[test]
fn a_restart_forgets_the_stalls() {
    let (mut world, nodes) = trained(1, 4);
    world.crash(nodes[1]);
    let fresh = world.restart(nodes[1], Restart::default());
    world.pause(fresh, seconds(2.0));
    world.run_for(seconds(15.0));
    assert_eq!(allowance(&world, nodes[0], fresh), MINIMUM);
}

#[test]
fn the_allowance_is_proportional_to_the_threshold_up_to_its_cap() {
    for (phi_suspect, expected) in [(2.0, 0.125), (4.0, 0.25), (12.0, 0.75), (50.0, 2.5)] {
        let config = Config {
            phi_suspect,
            phi_dead: 50.0,
            ..Config::lan()
        };
        let mut world = World::new(Options {
            config,
            ..Options::seeded(1)
        });
        let nodes = world.start_full(8);
        stall(&mut world, &nodes[1..2], 0.3..0.4, 30);
        assert_eq!(allowance(&world, nodes[0], nodes[2]), seconds(expected));

        let name = &world.process(nodes[1]).name;
        let learned = world.process(nodes[0]).node.allowance(name).unwrap();
        let proportional = learned.longest_stall.unwrap().mul_f64(phi_suspect / 2.0);
        assert!(learned.silence.abs_diff(proportional.min(MAXIMUM)) < seconds(0.001));
    }
}

#[test]
fn single_cuts_loss_distance_and_long_pauses_teach_nothing() {
    let (mut world, nodes) = settled(1, 5);
    for &member in &nodes {
        let cut = world.partition(&[member]);
        world.run_for(seconds(2.0));
        cut.into_iter().for_each(|rule| world.remove_rule(rule));
        world.pause(nodes[1], seconds(4.0));
        world.run_for(seconds(10.3));
    }
    let latency = Latency {
        median: seconds(0.15),
        sigma: 0.3,
    };
    for link in [
        Link::LAN.losing(0.2),
        Link {
            latency,
            ..Link::LAN
        },
    ] {
        world.set_usual_link(link);
        world.run_for(seconds(60.0));
    }

    for &member in &nodes {
        assert_eq!(allowance(&world, nodes[4], member), MINIMUM);
    }
}

#[test]
fn a_single_stall_earns_at_most_five_periods() {
    let config = Config {
        pause_tolerance: seconds(60.0),
        ..Config::lan()
    };
    let (mut world, nodes) = configured(config, 5);
    stall(&mut world, &nodes[1..2], 20.0..20.1, 1);
    stall(&mut world, &nodes[2..3], 4.0..4.5, 1);
    assert_eq!(allowance(&world, nodes[0], nodes[2]), seconds(5.0));

    world.fail_host(nodes[1]);
    assert!(time_until(&mut world, nodes[1], Status::Suspect) < 2.0);
}

#[test]
fn recurring_stalls_earn_up_to_half_the_pause_tolerance() {
    for (tolerance, period, length) in [(30.0, 1.0, 7.0), (5.0, 0.2, 1.5)] {
        let config = Config {
            pause_tolerance: seconds(tolerance),
            probe_period: seconds(period),
            ..Config::lan()
        };
        let (mut world, nodes) = configured(config, 3);
        stall(&mut world, &nodes[1..2], length..length + 0.1, 2);

        let before = suspicions(&world);
        stall(&mut world, &nodes[1..2], length..length + 0.1, 5);
        assert_eq!(suspicions(&world), before, "stalls of {length} s");
    }
}

#[test]
fn a_cut_within_the_minimum_causes_no_suspicion() {
    let (mut world, nodes) = settled(1, 8);
    for _ in 0..100 {
        let cut = world.partition(&nodes[..1]);
        world.run_for(seconds(0.2));
        cut.into_iter().for_each(|rule| world.remove_rule(rule));
        world.run_for(seconds(3.13));
    }
    assert_eq!(suspicions(&world), 0);
}

#[test]
fn the_allowance_delays_the_suspicion_of_a_failed_host_but_not_its_death() {
    for seed in 1..=5 {
        for (index, allowed) in [(2, 0.25), (1, 2.5)] {
            let (mut world, nodes) = trained(seed, 8);
            world.fail_host(nodes[index]);

            let suspect = time_until(&mut world, nodes[index], Status::Suspect);
            let first_miss = suspect - allowed;
            assert!((0.0..2.0).contains(&first_miss), "{suspect}");
            let dead = suspect + time_until(&mut world, nodes[index], Status::Dead);
            assert!(
                (5.0..5.3).contains(&(dead - first_miss)),
                "{suspect} {dead}"
            );
        }
    }
}

#[test]
fn a_member_within_its_allowance_shows_a_phi_below_the_threshold() {
    let (mut world, nodes) = trained(1, 3);
    let since = world.now();
    world.pause(nodes[1], seconds(2.45));
    world.run_for(seconds(2.4));

    let name = &world.process(nodes[1]).name;
    let observer = world.process(nodes[0]);
    let now = observer.clock.local(world.now());
    assert!(observer.node.case_phi(name) >= Some(4.0));
    let shown = observer.node.member(name.hash(), now).unwrap().phi;
    assert!((0.5..4.0).contains(&shown), "{shown}");

    world.run_for(seconds(5.0));
    assert_eq!(
        world
            .member_events_of(nodes[1], EventKind::MemberSuspect, since)
            .count(),
        0
    );
}

#[test]
fn an_exit_gets_no_allowance() {
    for count in [2, 3, 8] {
        let (mut world, nodes) = trained(1, count);
        world.exit(nodes[1]);
        let time = time_until(&mut world, nodes[1], Status::Suspect);
        assert!(time < 0.3, "{time} among {count}");
    }
}

/// A proxy closes the watches when the process exits, but refuses no connection.
#[test]
fn a_closed_watch_without_a_refusal_gets_the_minimum() {
    let (mut world, nodes) = trained(1, 4);
    world.forge_close(nodes[1]);
    world.run_for(seconds(60.0));
    assert_eq!(allowance(&world, nodes[0], nodes[1]), MAXIMUM);

    world.pause(nodes[1], seconds(60.0));
    world.forge_close(nodes[1]);
    assert!(time_until(&mut world, nodes[1], Status::Suspect) < 0.3);
}

#[test]
fn a_reported_failure_gets_the_minimum_whether_or_not_a_probe_came_first() {
    for delay in [0.0, 2.1] {
        let (mut world, nodes) = trained(1, 3);
        world.fail_host(nodes[1]);
        world.run_for(seconds(delay));
        world.report_traffic(nodes[0], nodes[1], 0, 1);
        assert!(time_until(&mut world, nodes[1], Status::Suspect) < 0.3);
    }
}

#[test]
fn witnesses_supply_the_report_that_a_node_lacks() {
    let (mut world, nodes) = quiet_cluster(1, 100);
    let stalling = &nodes[..30];
    stall(&mut world, stalling, 1.5..2.4, 5);
    let is_unknown = |&id: &ProcessId| {
        let allowance = world
            .process(nodes[99])
            .node
            .allowance(&world.process(id).name);
        allowance.is_some_and(|allowance| allowance.basis == AllowanceBasis::Unknown)
    };
    assert!(stalling.iter().any(is_unknown));

    // Random pings, and the probes that follow a miss, now find many of them silent.
    let before = suspicions(&world);
    stall(&mut world, stalling, 1.0..1.5, 5);
    assert_eq!(suspicions(&world), before);
}

#[test]
fn a_host_that_freezes_before_its_first_ack_gets_the_minimum() {
    let mut world = World::new(Options::seeded(1));
    let nodes = world.start_full(5);
    world.fail_host(nodes[1]);
    assert!(time_until(&mut world, nodes[1], Status::Suspect) < 2.5);
}

#[test]
fn a_stall_of_the_observer_does_not_use_up_the_allowance() {
    let (mut world, nodes) = settled(1, 3);
    stall(&mut world, &nodes[..1], 1.5..2.4, 10);
    let since = world.now();

    // The observer stalls at every point of its exchange with the relay.
    for millis in 20..200 {
        world.pause(nodes[1], seconds(0.2));
        world.report_traffic(nodes[0], nodes[1], 0, 1);
        world.run_for(Duration::from_millis(millis));
        world.pause(nodes[0], seconds(1.0));
        world.run_for(seconds(8.0));
    }
    assert_eq!(
        world
            .member_events_of(nodes[1], EventKind::MemberSuspect, since)
            .count(),
        0
    );
}

#[test]
fn another_process_at_the_address_ends_the_allowance() {
    let (mut world, nodes) = settled(1, 5);
    stall(&mut world, &nodes[1..2], 1.5..2.4, 10);

    world.exit(nodes[1]);
    let address = Some(world.address(nodes[1]));
    world.start(Start {
        address,
        ..Start::named("other")
    });
    assert!(time_until(&mut world, nodes[1], Status::Suspect) < 1.5);
}

#[test]
fn stalls_do_not_count_as_packet_loss() {
    let (world, nodes) = trained(1, 2);
    let miss_rate = world.process(nodes[0]).node.state().miss_rate;
    assert!(miss_rate < 0.01, "{miss_rate}");
}
