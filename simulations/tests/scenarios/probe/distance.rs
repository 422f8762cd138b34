//! A member behind a long path.

use std::time::Duration;

use rumord::protocol::{Config, EventKind};
use rumord::time::Instant;
use rumord_sim::{Hosts, Latency, Link, Options, ProcessId, World};

use crate::support::{deaths, seconds};

/// Round trips in seconds, and packet loss. The jitter is a third of the round trip.
const PATHS: [(f64, f64); 3] = [(0.6, 0.0), (0.6, 0.02), (1.2, 0.0)];

/// A `wan` cluster that has had half a minute to measure the path to its distant member.
fn with_distant_member(seed: u64, count: usize, path: (f64, f64)) -> (World, ProcessId) {
    let mut world = World::new(Options {
        config: Config::wan(),
        ..Options::seeded(seed)
    });
    let distant = world.start_full(count)[1];
    let (round_trip, loss) = path;
    let latency = Latency {
        median: seconds(round_trip),
        sigma: 0.3,
    };
    let link = Link {
        latency,
        ..Link::LAN.losing(loss)
    };
    world.set_link(Hosts::one(world.address(distant)), Hosts::All, link);
    world.run_for(seconds(30.0));
    (world, distant)
}

#[test]
fn a_distant_member_is_not_suspected() {
    let mut suspected = Vec::new();
    for path in PATHS {
        for (seed, count) in (1..).zip([2, 3, 5, 10, 30, 100]) {
            let (mut world, _) = with_distant_member(seed, count, path);
            let since = world.now();
            world.run_for(seconds(180.0));
            let news = world.member_events().filter(|it| it.at >= since);
            let suspicions = news.filter(|it| it.event.kind == EventKind::MemberSuspect);
            let incarnations = suspicions.map(|it| it.event.incarnation);
            let incarnations: std::collections::BTreeSet<_> = incarnations.collect();
            suspected.extend((!incarnations.is_empty()).then_some((path, count, incarnations)));
            assert_eq!(deaths(&world, Instant::ORIGIN), [""; 0]);
        }
    }
    assert_eq!(suspected, []);
}

#[test]
fn the_crash_of_a_distant_member_is_detected() {
    let mut times = Vec::new();
    for (seed, count) in (1..).zip([2, 3, 5, 10, 30]) {
        let (mut world, distant) = with_distant_member(seed, count, PATHS[0]);
        world.crash(distant);
        times.push(world.run_until(seconds(60.0), |world| world.everyone_marks_dead(distant)));
    }
    println!("dead everywhere after {times:?}");
    let bound = 2 * Config::wan().pause_tolerance;
    let is_timely = |time: &Option<Duration>| time.is_some_and(|time| time < bound);
    assert!(times.iter().all(is_timely), "{times:?}");
}

#[test]
fn a_slow_period_on_a_lan_delays_a_later_verdict_by_little() {
    for (seed, count) in (1..).zip([3, 10, 100]) {
        for round_trip in [0.2, 0.7] {
            let mut world = World::new(Options::seeded(seed));
            let slow = world.start_full(count)[1];
            let hosts = Hosts::one(world.address(slow));
            let latency = Latency {
                median: seconds(round_trip),
                sigma: 0.0,
            };
            let link = Link {
                latency,
                ..Link::LAN
            };
            world.set_link(hosts.clone(), Hosts::All, link);
            world.run_for(seconds(20.0));
            world.set_link(hosts, Hosts::All, Link::LAN);
            world.run_for(seconds(2.0));
            world.crash(slow);
            let time = world.run_until(seconds(60.0), |world| world.everyone_marks_dead(slow));
            let bound = Config::lan().pause_tolerance + seconds(2.5);
            let case = format!("{count} members, {round_trip} s: {time:?}");
            assert!(time.is_some_and(|time| time < bound), "{case}");
        }
    }
}
