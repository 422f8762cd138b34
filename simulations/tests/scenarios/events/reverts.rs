//! An origin is reverted to a snapshot of its memory, and publishes again.

use std::ops::Range;

use rumord::member::{Delivery, EventRef};
use rumord::protocol::Input;
use rumord_sim::{ProcessId, Restart, Start, World};

use crate::support::{seconds, settled};

const LARGE: usize = 5000;

/// One revert.
#[derive(Clone, Copy, Debug)]
struct Revert {
    members: usize,
    payload_bytes: usize,
    /// The events of the discarded run, and those after the revert.
    events: (u8, u8),
    /// How many of the events after the revert are too large for a datagram in any case.
    large_first: u8,
    /// Whether the two events before the snapshot are still unacknowledged in it.
    in_transit: bool,
    discarded_seconds: f64,
    /// Whether the discarded run restarted.
    restarts: bool,
    /// The time after the revert for which the origin has no network.
    isolated_seconds: f64,
}

const USUAL: Revert = Revert {
    members: 3,
    payload_bytes: 1,
    events: (3, 4),
    large_first: 0,
    in_transit: false,
    discarded_seconds: 20.0,
    restarts: false,
    isolated_seconds: 0.0,
};

fn publish(
    world: &mut World,
    origin: ProcessId,
    numbers: Range<u8>,
    bytes: usize,
) -> Vec<EventRef> {
    let bodies = numbers.map(|number| vec![number; bytes]).collect();
    world.publish(origin, Delivery::AtLeastOnce, bodies)
}

fn numbers(world: &World, member: ProcessId) -> Vec<u8> {
    let events = world.process(member).store.events();
    events.iter().map(|event| event.payload[0]).collect()
}

/// Checks that every accepted event arrives, and that the origin knows it. Only those in transit
/// at the snapshot arrive twice.
fn check(revert: Revert) {
    let bytes = revert.payload_bytes;
    let (discarded, end) = (2 + revert.events.0, 2 + revert.events.0 + revert.events.1);
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, revert.members);
        let mut origin = nodes[1];
        publish(&mut world, origin, 0..2, bytes);
        if !revert.in_transit {
            world.run_for(seconds(1.0));
        }
        let snapshot = loop {
            match world.snapshot(origin) {
                Some(snapshot) => break snapshot,
                None => world.run_for(seconds(0.01)),
            }
        };
        publish(&mut world, origin, 2..discarded, bytes);
        world.run_for(seconds(revert.discarded_seconds));
        if revert.restarts {
            world.crash(origin);
            origin = world.restart(origin, Restart::default());
            world.run_for(seconds(2.0));
        }
        world.crash(origin);

        let copy = world
            .resume_snapshot(snapshot)
            .expect("the address is free");
        let rules = world.partition(&[copy]);
        let rest = discarded + revert.large_first;
        let mut accepted = publish(&mut world, copy, discarded..rest, LARGE);
        accepted.extend(publish(&mut world, copy, rest..end, bytes));
        world.run_for(seconds(revert.isolated_seconds));
        rules.into_iter().for_each(|rule| world.remove_rule(rule));
        world.run_for(seconds(30.0));
        publish(&mut world, copy, end..end + 1, bytes);
        world.run_for(seconds(5.0));

        let repeated = (0..2).filter(|_| revert.in_transit);
        let mut expected = Vec::from_iter((0..discarded).chain(repeated).chain(discarded..=end));
        for &member in nodes.iter().filter(|&&id| id != nodes[1]) {
            assert_eq!(numbers(&world, member), expected, "{revert:?}, seed {seed}");
        }
        let mut own = numbers(&world, copy);
        own.sort_unstable();
        expected.sort_unstable();
        assert_eq!(own, expected, "the origin, {revert:?}, seed {seed}");
        assert!(accepted.iter().all(|it| world.sender_knows(copy, it)));
        assert!(world.up().all(|it| it.store.missed() == 0) && world.all_alive());
    }
}

#[test]
fn accepted_events_arrive_whether_they_are_fewer_or_more_than_the_discarded_ones() {
    for members in [2, 3, 30] {
        for events in [(3, 4), (3, 3), (3, 1), (3, 0), (0, 2), (60, 100)] {
            for payload_bytes in [1, LARGE] {
                check(Revert {
                    members,
                    payload_bytes,
                    events,
                    ..USUAL
                });
            }
        }
    }
}

#[test]
fn accepted_events_arrive_if_the_discarded_run_restarted() {
    for payload_bytes in [1, LARGE] {
        check(Revert {
            payload_bytes,
            restarts: true,
            ..USUAL
        });
    }
}

/// No peer knows a later heartbeat in these cases.
#[test]
fn a_reused_number_reveals_a_revert() {
    let cases = [
        (0.05, 0.0, 1),
        (0.05, 0.0, LARGE),
        (2.0, 4.0, 1),
        (2.0, 4.0, LARGE),
        (2.0, 60.0, LARGE),
    ];
    for (discarded_seconds, isolated_seconds, payload_bytes) in cases {
        for events in [(3, 4), (3, 3), (3, 1)] {
            check(Revert {
                payload_bytes,
                events,
                discarded_seconds,
                isolated_seconds,
                ..USUAL
            });
        }
    }
}

/// The first unacknowledged event is then the same in both runs.
#[test]
fn a_revert_is_noticed_although_events_were_in_transit_at_the_snapshot() {
    for (discarded_seconds, isolated_seconds) in [(0.2, 0.0), (2.0, 4.0), (20.0, 0.0)] {
        for events in [(3, 4), (3, 3), (3, 1), (3, 60)] {
            for payload_bytes in [1, 700, 1200, LARGE] {
                check(Revert {
                    payload_bytes,
                    events,
                    in_transit: true,
                    discarded_seconds,
                    isolated_seconds,
                    ..USUAL
                });
            }
        }
    }
}

/// The reused numbers are only announced, and the next event in the datagram follows a peer's head.
#[test]
fn a_revert_is_noticed_in_a_datagram_of_announced_and_whole_events() {
    for large_first in 1..=4 {
        check(Revert {
            events: (3, 6),
            large_first,
            in_transit: true,
            discarded_seconds: 0.2,
            ..USUAL
        });
    }
}

/// The member's clock has stood still, so only the origin can tell that it is older than the events.
#[test]
fn a_resumed_member_gets_the_events_of_an_origin_that_has_restarted() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 2);
        let member = world.start(Start::named("new").joining([world.address(nodes[0])]));
        world.command(member, Input::EventsPending(0));
        world.run_for(seconds(3.0));
        world.run_until(seconds(5.0), |world| world.snapshot(member).is_some());
        world.crash(member);
        publish(&mut world, nodes[0], 0..2, 1);
        world.run_for(seconds(60.0));
        for id in nodes {
            world.crash(id);
            world.restart(id, Restart::default());
            world.run_for(seconds(5.0));
        }
        let resumed = world.revert_to(member).unwrap();
        world.run_for(seconds(30.0));
        assert_eq!(numbers(&world, resumed), [0, 1], "seed {seed}");
    }
}

#[test]
fn acks_for_the_discarded_run_do_not_count_for_the_new_events() {
    for milliseconds in (12..40).step_by(2) {
        check(Revert {
            members: 8,
            events: (3, 3),
            discarded_seconds: f64::from(milliseconds) / 1000.0,
            ..USUAL
        });
    }
}
