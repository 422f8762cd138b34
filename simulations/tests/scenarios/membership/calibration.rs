//! The phi shown to readers is calibrated and agrees with the status.

use rumord::internals::protocol::{Config, MemberState};
use rumord::member::Status;
use rumord_sim::engine::world::{Checking, Recording};
use rumord_sim::{Link, Loss, Options, World};

use crate::support::{seconds, settled};

/// The rows about other members in the tables of up to 50 nodes.
fn rows(world: &World) -> impl Iterator<Item = MemberState> {
    let observers = world.up().take(50);
    observers
        .flat_map(|process| process.node.members(process.clock.local(world.now())))
        .filter(|member| !member.local)
}

/// Samples a healthy cluster from its first second. The start is checked separately, so that a
/// long run cannot dilute it.
fn assert_calibrated(members: usize, loss: f64, samples: usize) {
    let mut world = World::new(Options {
        link: Link {
            loss: Loss::Independent(loss),
            ..Link::LAN
        },
        recording: Recording::Nothing,
        checking: Checking::Nothing,
        ..Options::seeded(members as u64)
    });
    world.start_full(members);
    for (stage, samples) in [("start", 40), ("later", samples)] {
        let mut shown = Vec::new();
        for _ in 0..samples {
            // Not a multiple of the probe period, so that samples fall on all its phases.
            world.run_for(seconds(0.737));
            shown.extend(rows(&world).map(|member| member.phi));
        }
        assert!(shown.iter().any(|&phi| phi > 0.0));
        for level in [0.5, 1.0, 2.0, 3.0, 4.0, 6.0] {
            let above = shown.iter().filter(|&&phi| phi > level).count();
            let expected = shown.len() as f64 * 10f64.powf(-level);
            assert!(
                above as f64 <= 2.0 * expected + 3.0 * expected.sqrt(),
                "{members} members, loss {loss}, {stage}: {above} of {} above {level}",
                shown.len()
            );
        }
    }
}

#[test]
fn phi_is_calibrated_with_5_members() {
    for loss in [0.0, 0.1] {
        assert_calibrated(5, loss, 10_000);
    }
}

#[test]
fn phi_is_calibrated_with_100_members() {
    for loss in [0.0, 0.1] {
        assert_calibrated(100, loss, 600);
    }
}

#[test]
fn phi_is_calibrated_with_1000_members() {
    for loss in [0.0, 0.1] {
        assert_calibrated(1000, loss, 100);
    }
}

#[test]
fn the_phi_of_a_failed_member_rises_through_the_thresholds_on_every_node() {
    let config = Config::lan();
    for members in [5, 50] {
        let (mut world, nodes) = settled(1, members);
        let victim = world.process(nodes[1]).name.clone();
        world.crash(nodes[1]);
        let mut seen = Vec::new();
        for _ in 0..100 {
            world.run_for(seconds(0.1));
            for row in rows(&world).filter(|row| row.name == victim) {
                let expected = match row.status {
                    Status::Alive | Status::Left => 0.0..config.phi_dead,
                    Status::Suspect => config.phi_suspect..f64::MAX,
                    Status::Dead => config.phi_dead..f64::MAX,
                };
                assert!(expected.contains(&row.phi), "{row:?}");
                seen.push(row.status);
            }
        }
        assert!(seen.contains(&Status::Suspect) && world.everyone_marks_dead(nodes[1]));
    }
}
