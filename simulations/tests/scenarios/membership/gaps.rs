//! A host whose link drops out again and again earns an allowance, and nobody else does.

use rumord::member::Status;
use rumord::protocol::{Config, EventKind};
use rumord_sim::{ProcessId, World};

use super::stalls::{MINIMUM, allowance, time_until};
use crate::support::{configured, seconds, settled_with_watches};

/// Cuts `side` off for `length` seconds, this many `times`. Returns the number of cuts in which its first
/// member was suspected.
fn flap(world: &mut World, side: &[ProcessId], length: f64, times: u32) -> usize {
    let is_suspected = |number: &u32| {
        let since = world.now();
        let cut = world.partition(side);
        world.run_for(seconds(length));
        cut.into_iter().for_each(|rule| world.lift(rule));

        world.run_for(seconds(4.3 + (f64::from(*number) * 0.618).fract()));
        world
            .news_of(side[0], EventKind::MemberSuspect, since)
            .next()
            .is_some()
    };
    (0..times).filter(is_suspected).count()
}

#[track_caller]
fn assert_steady(world: &World, members: &[ProcessId]) {
    for &member in members {
        assert_eq!(
            allowance(world, member, member),
            MINIMUM,
            "{member} of {}",
            members.len()
        );
    }
}

#[test]
fn recurring_gaps_stop_causing_suspicions() {
    for count in [3, 5, 8, 14, 30] {
        for seed in 1..=8 {
            let (mut world, nodes) = settled_with_watches(seed, count);
            flap(&mut world, &nodes[..1], 1.2, 4);
            let suspected = flap(&mut world, &nodes[..1], 1.2, 20);
            assert!(suspected <= 2, "{suspected} among {count}, seed {seed}");
            assert_steady(&world, &nodes[1..]);
            assert!(world.process(nodes[0]).node.host_loss().is_some());

            world.fail_host(nodes[0]);
            assert!(time_until(&mut world, nodes[0], Status::Dead) < 7.3);
        }
    }
}

#[test]
fn the_allowance_ends_soon_after_the_link_has_recovered() {
    let (mut world, nodes) = settled_with_watches(1, 5);
    flap(&mut world, &nodes[..1], 1.8, 6);
    assert!(allowance(&world, nodes[1], nodes[0]) > MINIMUM);

    world.run_for(seconds(200.0));
    assert_eq!(allowance(&world, nodes[1], nodes[0]), MINIMUM);
}

#[test]
fn a_link_that_stays_bad_keeps_its_allowance() {
    let (mut world, nodes) = settled_with_watches(1, 5);
    flap(&mut world, &nodes[..1], 1.2, 4);
    assert!(flap(&mut world, &nodes[..1], 1.2, 200) <= 20);
}

#[test]
fn gaps_earn_at_most_five_periods_under_a_long_pause_tolerance() {
    let config = Config {
        pause_tolerance: seconds(60.0),
        ..Config::lan()
    };
    let (mut world, nodes) = configured(config, 5);

    flap(&mut world, &nodes[..1], 2.0, 4);
    flap(&mut world, &nodes[..1], 15.0, 1);
    assert!(allowance(&world, nodes[0], nodes[0]) <= seconds(5.0));
}

#[test]
fn rare_and_long_cuts_teach_nothing() {
    let (mut world, nodes) = settled_with_watches(1, 5);
    for _ in 0..6 {
        flap(&mut world, &nodes[..1], 2.0, 1);
        world.run_for(seconds(200.0));
    }
    flap(&mut world, &nodes[..1], 4.5, 10);
    assert_steady(&world, &nodes);
}

#[test]
fn a_flapping_link_between_groups_teaches_nothing() {
    for (count, side) in [(4, 2), (6, 3), (20, 10)] {
        let (mut world, nodes) = settled_with_watches(1, count);
        assert!(flap(&mut world, &nodes[..side], 1.2, 40) > 0);
        assert_steady(&world, &nodes);
    }
}
