//! A host whose link drops out again and again earns no allowance, because its services drop out too.

use rumord::protocol::EventKind;
use rumord_sim::{ProcessId, World};

use super::stalls::{MINIMUM, allowance};
use crate::support::{seconds, settled_with_watches};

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
fn every_gap_causes_a_suspicion() {
    for count in [3, 5, 14] {
        let (mut world, nodes) = settled_with_watches(1, count);
        assert_eq!(flap(&mut world, &nodes[..1], 2.0, 20), 20, "{count}");
        assert_steady(&world, &nodes);
        assert!(world.process(nodes[0]).node.host_loss().is_some());
    }
}

#[test]
fn a_flapping_link_between_groups_blames_no_host() {
    for (count, side) in [(4, 2), (6, 3), (20, 10)] {
        let (mut world, nodes) = settled_with_watches(1, count);
        assert!(flap(&mut world, &nodes[..side], 1.2, 40) > 0);
        assert!(world.up().all(|process| process.node.host_loss().is_none()));
    }
}
