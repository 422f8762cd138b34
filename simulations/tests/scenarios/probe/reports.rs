//! Application reports trigger early probes but never change a status.

use std::time::Duration;

use rumord::member::Status;
use rumord::protocol::{Config, EventKind};
use rumord_sim::{ProcessId, World};

use crate::support::{counts, datagrams_per_second, deaths, seconds, settled};

/// The pings and acks that a node sends per early probe, its own or a peer's.
const PER_PROMPT: f64 = 2.0;
/// The number of early probes per one-second period.
const PROMPTS: f64 = 4.0;

/// Each of `nodes` reports failures of all others, ten times a second for `length`.
fn complain(world: &mut World, nodes: &[ProcessId], length: Duration) {
    let rounds = length.as_millis() / 100;
    for _ in 0..rounds {
        for &observer in nodes {
            for &subject in nodes.iter().filter(|&&subject| subject != observer) {
                world.report_traffic(observer, subject, 0, 1);
            }
        }
        world.run_for(Duration::from_millis(100));
    }
}

/// An application's own failures must not cause suspicions.
#[test]
fn a_flood_of_failure_reports_causes_no_suspicion() {
    let (mut world, nodes) = settled(1, 12);
    let usual = datagrams_per_second(&mut world, seconds(20.0));
    let began = world.now();
    let before = world.total(|stats| stats.messages.iter().map(|(_, count)| count).sum());
    complain(&mut world, &nodes, seconds(60.0));
    for &subject in &nodes {
        for kind in [EventKind::MemberSuspect, EventKind::MemberDead] {
            let said: usize = counts(&world, subject, kind, began)
                .iter()
                .map(|(_, said)| said)
                .sum();
            assert_eq!(said, 0, "{kind:?} of {subject}");
        }
    }
    let after: u64 = world.total(|stats| stats.messages.iter().map(|(_, count)| count).sum());
    // Both the sender and the receiver count it.
    let more = (after - before) as f64 / 2.0 / 60.0 / nodes.len() as f64 - usual;
    assert!(
        more <= PROMPTS * PER_PROMPT + 0.5,
        "{more} datagrams a second more, over {usual}"
    );
    assert!(
        more > PROMPTS,
        "expected the reports to cause probes: {more}"
    );
}

/// A real failure is probed immediately and suspected sooner.
#[test]
fn a_reported_crash_is_detected_sooner() {
    let (mut waited, mut reported) = (Duration::ZERO, Duration::ZERO);
    for seed in 0..10 {
        for report in [false, true] {
            let (mut world, nodes) = settled(seed, 24);
            let (observer, dead) = (nodes[1], nodes[7]);
            world.crash(dead);
            if report {
                world.report_traffic(observer, dead, 0, 1);
            }
            let seen = world.run_until(seconds(30.0), |world| {
                world.status(observer, dead) != Some(Status::Alive)
            });
            let seen = seen.expect("the crash is detected");
            *(if report { &mut reported } else { &mut waited }) += seen;
        }
    }
    assert!(
        reported.as_secs_f64() / 10.0 < 1.0,
        "suspected after {reported:?} in ten runs"
    );
    assert!(2 * reported < waited, "{reported:?}, else {waited:?}");
}

/// An application's response may have come from a proxy, a cache or another process at the address.
#[test]
fn reported_successes_clear_no_suspicion() {
    let (mut world, nodes) = settled(3, 12);
    let crashed = world.now();
    world.crash(nodes[4]);
    let bound = Config::lan().pause_tolerance + seconds(2.5);
    let mut passed = Duration::ZERO;
    while passed < bound {
        for &observer in nodes.iter().filter(|&&node| node != nodes[4]) {
            world.report_traffic(observer, nodes[4], 1, 0);
        }
        world.run_for(Duration::from_millis(100));
        passed += Duration::from_millis(100);
    }
    assert!(world.everyone_sees(nodes[4], Status::Dead));
    assert_eq!(deaths(&world, crashed).len(), nodes.len() - 1);
}
