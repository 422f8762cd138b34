//! Removal of members.

use rumord::internals::member::{Attribute, Generation, NodeName, Status};
use rumord::protocol::{Command, EventKind, Forgetting, Input, MetadataChange};
use rumord_sim::engine::trace::Tracing;
use rumord_sim::{Options, ProcessId, Restart, Start, World};

use crate::metadata::maintenance::announce;
use crate::support::{assert_each_said, deaths, seconds, settled, views};

fn name(world: &World, id: ProcessId) -> NodeName {
    world.process(id).name.clone()
}

/// Asks `asked` to forget `whom` and returns the progress.
fn forget(world: &mut World, asked: ProcessId, whom: ProcessId) -> Forgetting {
    let name = name(world, whom);
    world.forget(asked, &name);
    world.process(asked).node.forgetting(&name)
}

/// Whether no member lists `whom`.
fn is_gone(world: &World, whom: ProcessId) -> bool {
    let name = &world.process(whom).name;
    world
        .up()
        .filter(|observer| observer.name != *name)
        .all(|observer| observer.node.status_of(name).is_none())
}

/// Crashes `whom` and waits until all members mark it dead.
fn bury(world: &mut World, whom: ProcessId) {
    world.crash(whom);
    let buried = world.run_until(seconds(20.0), |world| world.everyone_marks_dead(whom));
    assert!(buried.is_some(), "{:?}", world.matrix());
}

fn knows(known: usize, alive: usize) -> Forgetting {
    Forgetting::Spreading { known, alive }
}

/// grafana/mimir#3340, loki#14847: the page still showed the member when another replica answered,
/// and a second press of the button was a cryptic error.
#[test]
fn forgetting_a_dead_member_is_cluster_wide_and_idempotent() {
    for (seed, count) in [(1, 3), (2, 5), (3, 30)] {
        let (mut world, nodes) = settled(seed, count);
        bury(&mut world, nodes[2]);
        let since = world.now();
        assert_eq!(forget(&mut world, nodes[0], nodes[2]), knows(1, count - 1));
        let gone = world.run_until(seconds(1.0), |world| is_gone(world, nodes[2]));
        assert!(gone.is_some(), "{:?}", world.matrix());
        world.run_for(seconds(1.0));
        for &other in nodes.iter().filter(|&&other| other != nodes[2]) {
            let repeat = forget(&mut world, other, nodes[2]);
            assert!(matches!(repeat, Forgetting::Spreading { .. }), "{repeat:?}");
        }
        world.run_for(seconds(1.0));
        for &other in nodes.iter().filter(|&&other| other != nodes[2]) {
            let repeat = forget(&mut world, other, nodes[2]);
            assert_eq!(repeat, knows(count - 1, count - 1), "{other}");
        }
        world.run_for(seconds(30.0));
        assert_each_said(&world, nodes[2], EventKind::MemberForgotten, 1, since);
        assert_each_said(&world, nodes[2], EventKind::MemberUp, 0, since);
    }
}

/// Each removal is confirmed before the client's next request, and read a round later.
#[test]
fn a_slow_client_reads_every_confirmation_of_a_large_batch() {
    const WINDOW: usize = 48;
    let (mut world, nodes) = settled(1, 2);
    let seed = world.address(nodes[0]);

    let mut departed = Vec::new();
    for index in 0..3 * WINDOW {
        let id = world.start(Start::named(&format!("spot-{index}")).joining([seed]));
        world.run_for(seconds(0.5));
        world.leave(id, seconds(1.0));
        world.run_for(seconds(1.5));
        departed.push(id);
    }

    for window in departed.chunks(WINDOW) {
        for expected in [knows(1, 2), knows(2, 2)] {
            for &id in window {
                assert_eq!(forget(&mut world, nodes[0], id), expected, "{id}");
                world.run_for(seconds(0.2));
            }
        }
    }
}

/// Progress counts only the members' own acks, also under heavy loss.
#[test]
fn progress_counts_acknowledgements() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 12);
        bury(&mut world, nodes[4]);
        world.pause(nodes[7], seconds(3.0));
        world.set_usual_link(rumord_sim::Link::LAN.losing(0.2));
        forget(&mut world, nodes[0], nodes[4]);
        world.run_for(seconds(2.5));
        let late = forget(&mut world, nodes[0], nodes[4]);
        assert_eq!(late, knows(10, 11), "one member is paused");
        world.run_for(seconds(3.0));
        assert_eq!(forget(&mut world, nodes[0], nodes[4]), knows(11, 11));
    }
}

/// redis/redis#1410, valkey-io/valkey#2788, hashicorp/serf#359, #604: a running node that was
/// removed came back after a minute, or was "leaving" for days on some nodes.
#[test]
fn forgetting_a_running_member_is_refused_repeatedly() {
    for (seed, count) in [(1, 2), (2, 5), (3, 30)] {
        let (mut world, nodes) = settled(seed, count);
        let since = world.now();
        let first = forget(&mut world, nodes[0], nodes[1]);
        assert!(matches!(first, Forgetting::Asking { .. }), "{first:?}");
        world.run_for(seconds(0.5));
        let repeat = forget(&mut world, nodes[0], nodes[1]);
        assert!(matches!(repeat, Forgetting::Refused { .. }), "{repeat:?}");
        world.run_for(seconds(120.0));
        assert!(world.all_alive(), "{:?}", world.matrix());
        assert_each_said(&world, nodes[1], EventKind::MemberForgotten, 0, since);
        assert_each_said(&world, nodes[1], EventKind::MemberLeft, 0, since);
        assert_eq!(deaths(&world, since), [""; 0]);
        let anew = forget(&mut world, nodes[0], nodes[1]);
        assert!(matches!(anew, Forgetting::Asking { .. }), "{anew:?}");
    }
}

/// A refusal is valid only while the member responds. A member in maintenance must still be
/// removable after it stops.
#[test]
fn a_member_that_stops_after_refusing_is_probed_again() {
    for (seed, count) in [(1, 2), (2, 5), (3, 30)] {
        let (mut world, nodes) = settled(seed, count);
        forget(&mut world, nodes[0], nodes[1]);
        announce(&mut world, nodes[1], seconds(600.0));
        world.run_for(seconds(1.0));
        let repeat = forget(&mut world, nodes[0], nodes[1]);
        assert!(matches!(repeat, Forgetting::Refused { .. }), "{repeat:?}");
        world.crash(nodes[1]);
        world.run_for(seconds(10.0));
        let anew = forget(&mut world, nodes[0], nodes[1]);
        assert!(matches!(anew, Forgetting::Asking { .. }), "{anew:?}");
        let gone = world.run_until(seconds(8.0), |world| is_gone(world, nodes[1]));
        assert!(gone.is_some(), "{:?}", world.matrix());
    }
}

/// The member has the pause tolerance plus one second to respond before it is removed.
#[test]
fn removal_waits_for_the_pause_tolerance() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 6);
        world.pause(nodes[3], seconds(4.5));
        world.run_for(seconds(0.01));
        forget(&mut world, nodes[0], nodes[3]);
        world.run_for(seconds(10.0));
        let answer = forget(&mut world, nodes[0], nodes[3]);
        assert!(matches!(answer, Forgetting::Refused { .. }), "{answer:?}");
        assert!(world.all_alive(), "{:?}", world.matrix());
        world.crash(nodes[4]);
        let asked = forget(&mut world, nodes[0], nodes[4]);
        assert!(matches!(asked, Forgetting::Asking { .. }), "{asked:?}");
        let gone = world.run_until(seconds(6.5), |world| is_gone(world, nodes[4]));
        assert!(gone.is_some(), "{:?}", world.matrix());
    }
}

/// A node that receives nothing must not remove members for failing to respond.
#[test]
fn a_deaf_node_forgets_no_member() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 6);
        let rule = world.block_inbound(nodes[0], rumord_sim::TransportFilter::Everything);
        forget(&mut world, nodes[0], nodes[3]);
        world.run_for(seconds(60.0));
        let answer = forget(&mut world, nodes[0], nodes[3]);
        assert_eq!(answer, Forgetting::Isolated);
        world.remove_rule(rule);
        world.run_for(seconds(30.0));
        assert!(world.all_alive(), "{:?}", world.matrix());
        let answer = forget(&mut world, nodes[0], nodes[3]);
        assert!(matches!(answer, Forgetting::Refused { .. }), "{answer:?}");
    }
}

/// cortexproject/cortex#4461: an entry whose time was ahead of the local clock could not be
/// removed, and came back from every peer.
#[test]
fn a_member_whose_clock_is_ahead_can_be_forgotten() {
    for (seed, ahead) in [(1, 30), (2, 3600), (3, 80_000)] {
        let (mut world, mut nodes) = settled(seed, 5);
        let start = Start {
            wall_ahead: ahead,
            ..Start::named("ahead").joining([world.address(nodes[0])])
        };
        nodes.push(world.start(start));
        world.run_for(seconds(30.0));
        assert!(world.all_alive());
        bury(&mut world, nodes[5]);
        let since = world.now();
        forget(&mut world, nodes[1], nodes[5]);
        world.run_for(seconds(30.0));
        assert!(is_gone(&world, nodes[5]), "{:?}", world.matrix());
        assert_each_said(&world, nodes[5], EventKind::MemberForgotten, 1, since);
    }
}

/// hashicorp/serf PR#504: removing an unknown name reported success.
#[test]
fn forgetting_an_unknown_or_the_local_name_changes_nothing() {
    let (mut world, nodes) = settled(1, 3);
    let before = world.process(nodes[0]).node.revision();
    for (text, expected) in [
        ("nosuch", Forgetting::Unknown),
        ("n1", Forgetting::Itself),
        ("N1", Forgetting::Itself),
    ] {
        let name: NodeName = text.parse().unwrap();
        world.forget(nodes[0], &name);
        assert_eq!(world.process(nodes[0]).node.forgetting(&name), expected);
    }
    assert_eq!(world.process(nodes[0]).node.revision(), before);
}

/// scylladb/scylladb#14991: a removed node's quarantine expired on one peer while another still
/// gossiped it. A restarted node must learn the tombstone from its first table.
#[test]
fn a_restarted_node_learns_the_tombstone() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 5);
        bury(&mut world, nodes[4]);
        forget(&mut world, nodes[0], nodes[4]);
        world.run_for(seconds(2.0));
        world.crash(nodes[1]);
        let back = world.restart(nodes[1], Restart::default());
        world.run_for(seconds(5.0));
        let answer = forget(&mut world, back, nodes[4]);
        assert!(matches!(answer, Forgetting::Spreading { .. }), "{answer:?}");
        let since = world.now();
        world.run_for(seconds(120.0));
        assert!(is_gone(&world, nodes[4]), "{:?}", world.matrix());
        assert_each_said(&world, nodes[4], EventKind::MemberUp, 0, since);
    }
}

/// valkey-io/valkey PR#4090: a node that was forgotten while unreachable was never notified.
#[test]
fn a_forgotten_process_returns_with_a_new_generation() {
    for seed in 1..=10 {
        let (mut world, nodes) = settled(seed, 6);
        world.pause(nodes[3], seconds(30.0));
        let buried = world.run_until(seconds(20.0), |world| world.everyone_marks_dead(nodes[3]));
        assert!(buried.is_some());
        forget(&mut world, nodes[1], nodes[3]);
        world.run_for(seconds(2.0));
        assert!(is_gone(&world, nodes[3]), "{:?}", world.matrix());
        let back = world.run_until(seconds(25.0), World::all_alive);
        assert!(back.is_some(), "seed {seed}: {:?}", world.matrix());
        let generation = world.process(nodes[3]).node.state().generation;
        assert!(generation > world.process(nodes[3]).generation);
        world.run_for(seconds(60.0));
        assert!(world.all_alive());
    }
}

#[test]
fn a_restart_brings_a_forgotten_member_back() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 5);
        bury(&mut world, nodes[2]);
        forget(&mut world, nodes[0], nodes[2]);
        world.run_for(seconds(2.0));
        let since = world.now();
        let back = world.restart(nodes[2], Restart::default());
        let seen = world.run_until(seconds(2.0), World::all_alive);
        assert!(seen.is_some(), "{:?}", world.matrix());
        world.run_for(seconds(20.0));
        assert_each_said(&world, back, EventKind::MemberUp, 1, since);
    }
}

/// A paused member keeps the confirmation open. An invariant checks the size of every datagram.
#[test]
fn a_member_with_large_metadata_can_return_before_its_removal_is_confirmed() {
    let (mut world, nodes) = settled(1, 5);
    bury(&mut world, nodes[2]);
    world.pause(nodes[4], seconds(4.0));
    forget(&mut world, nodes[0], nodes[2]);
    let back = world.restart(nodes[2], Restart::default());
    let tags = [("large".into(), "x".repeat(5000))].into();
    world.describe(back, &MetadataChange::Tags(tags));
    world.run_for(seconds(15.0));
    assert!(world.all_alive() && world.everyone_reads(back));
}

#[test]
fn each_removal_of_a_name_collects_its_own_acknowledgements() {
    let (mut world, nodes) = settled(1, 5);
    let mut member = nodes[2];
    for _ in 0..2 {
        bury(&mut world, member);
        assert_eq!(forget(&mut world, nodes[0], member), knows(1, 4));
        world.run_for(seconds(2.0));
        assert_eq!(forget(&mut world, nodes[0], member), knows(4, 4));
        member = world.restart(member, Restart::default());
        assert!(world.run_until(seconds(2.0), World::all_alive).is_some());
    }
}

/// A node that reuses the forgotten generation, because of a wrong clock, is made to take a later
/// one.
#[test]
fn a_joiner_with_the_forgotten_generation_takes_the_next() {
    use rumord_sim::engine::world::GenerationChoice;
    for (seed, below) in [(1, 0), (2, 1), (3, 1000)] {
        let (mut world, nodes) = settled(seed, 5);
        bury(&mut world, nodes[2]);
        let fence = world.process(nodes[2]).generation;
        forget(&mut world, nodes[0], nodes[2]);
        world.run_for(seconds(2.0));
        let back = world.restart(
            nodes[2],
            Restart {
                generation: GenerationChoice::Exactly(Generation(fence.0 - below)),
                ..Restart::default()
            },
        );
        let seen = world.run_until(seconds(3.0), World::all_alive);
        assert!(seen.is_some(), "{:?}", world.matrix());
        assert!(world.process(back).node.state().generation > fence);
    }
}

/// A cleanup job on the small side of a partition forgets all members that it shows as dead. The
/// large side does the same in half of the runs. No seed helps them to meet again.
#[test]
fn running_members_outlast_a_cleanup_across_a_partition() {
    for seed in 1..=10 {
        let (mut world, nodes) = settled(seed, 7);
        bury(&mut world, nodes[6]);
        for &id in &nodes[..6] {
            world.command(id, Input::SeedsResolved(&[]));
        }
        let (small, large) = (&nodes[..2], &nodes[2..6]);
        let rules = world.partition(small);
        world.run_for(seconds(30.0));
        for &dead in &nodes[2..] {
            forget(&mut world, small[0], dead);
        }
        for &dead in small.iter().filter(|_| seed % 2 == 0) {
            forget(&mut world, large[0], dead);
        }
        world.run_for(seconds(5.0));
        assert_eq!(world.status(small[1], large[0]), None);
        assert_eq!(world.status(large[1], nodes[6]), Some(Status::Dead));
        rules.into_iter().for_each(|rule| world.remove_rule(rule));
        let since = world.now();
        let healed = world.run_until(seconds(10.0), |world| {
            for &id in large {
                assert!(world.process(id).node.state().ready, "seed {seed}");
                let lists = |&other| world.status(id, other) == Some(Status::Alive);
                assert!(large.iter().all(lists), "seed {seed}: {:?}", world.matrix());
            }
            world.all_alive() && is_gone(world, nodes[6])
        });
        assert!(healed.is_some(), "seed {seed}: {:?}", world.matrix());
        world.run_for(seconds(60.0));
        assert!(world.all_alive() && is_gone(&world, nodes[6]));
        assert_each_said(&world, nodes[6], EventKind::MemberUp, 0, since);
    }
}

#[test]
fn an_ephemeral_member_is_forgotten_after_its_retention_and_returns_if_it_runs() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 7);
        let (crashed, left, paused, ordinary) = (nodes[3], nodes[4], nodes[5], nodes[6]);
        for id in [crashed, left, paused] {
            world.describe(
                id,
                &MetadataChange::Attribute(Attribute::Ephemeral, "30".into()),
            );
        }
        world.run_for(seconds(2.0));
        world.leave(left, seconds(1.0));
        world.run_for(seconds(1.0));
        for id in [crashed, left, ordinary] {
            world.crash(id);
        }
        world.pause(paused, seconds(60.0));
        world.run_for(seconds(25.0));
        assert!(nodes.iter().all(|&id| world.status(nodes[0], id).is_some()));
        world.run_for(seconds(25.0));
        for &observer in &nodes[..3] {
            let shown = views(&world, observer, &[crashed, left, paused]);
            assert_eq!(shown, [None; 3], "seed {seed}");
        }
        world.run_for(seconds(15.0));
        assert!(world.all_alive(), "seed {seed}: {:?}", world.matrix());
        assert_eq!(world.status(nodes[0], ordinary), Some(Status::Dead));
    }
}

#[test]
fn ephemeral_members_that_have_forgotten_each_other_meet_again_without_a_seed() {
    for seed in 1..=10 {
        let (mut world, nodes) = settled(seed, 5);
        for &id in &nodes {
            world.command(id, Input::SeedsResolved(&[]));
            world.describe(
                id,
                &MetadataChange::Attribute(Attribute::Ephemeral, "3".into()),
            );
        }
        world.run_for(seconds(2.0));
        let rules = world.partition(&nodes[..2]);
        world.run_for(seconds(60.0));
        assert_eq!(views(&world, nodes[0], &nodes[2..]), [None; 3]);
        assert_eq!(views(&world, nodes[2], &nodes[..2]), [None; 2]);
        rules.into_iter().for_each(|rule| world.remove_rule(rule));
        let healed = world.run_until(seconds(15.0), World::all_alive);
        assert!(healed.is_some(), "seed {seed}: {:?}", world.matrix());
    }
}

/// Clouds derive host names from addresses, so both pass to the next owner.
#[test]
fn another_cluster_with_the_name_and_address_of_a_forgotten_member_is_not_joined() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 6);
        for &id in &nodes {
            world.command(id, Input::SeedsResolved(&[]));
            world.describe(
                id,
                &MetadataChange::Attribute(Attribute::Ephemeral, "3".into()),
            );
        }
        world.run_for(seconds(2.0));
        nodes[3..].iter().for_each(|&id| world.crash(id));
        world.run_for(seconds(30.0));
        let other = world.start(Start::named("other"));
        let successor = Start {
            address: Some(world.address(nodes[5])),
            ..Start::named(name(&world, nodes[5]).as_str())
        };
        world.start(successor.joining([world.address(other)]));
        world.run_for(seconds(60.0));
        assert_eq!(views(&world, other, &nodes[..3]), [None; 3], "seed {seed}");
    }
}

/// Nobody can fetch the metadata of the new generation, which holds the member's address.
#[test]
fn a_member_that_crashes_just_after_its_return_is_declared_dead() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 5);
        let tags = [("large".into(), "x".repeat(5000))].into();
        world.describe(nodes[2], &MetadataChange::Tags(tags));
        world.run_for(seconds(5.0));
        world.command(nodes[0], Command::ForceForget(&name(&world, nodes[2])));
        let is_back = |world: &World| world.status(nodes[0], nodes[2]).is_some();
        assert!(world.run_until(seconds(5.0), is_back).is_some());
        bury(&mut world, nodes[2]);
    }
}

/// prometheus/alertmanager#2775, habitat-sh/habitat#5436: members that were gone for good were
/// contacted for hours.
#[test]
fn forgotten_members_are_not_contacted() {
    let mut world = World::new(Options {
        tracing: Tracing::On,
        ..Options::seeded(1)
    });
    let nodes = world.start_cluster(6);
    world.run_for(seconds(30.0));
    bury(&mut world, nodes[3]);
    let address = world.address(nodes[3]).to_string();
    let sent_to = |world: &World| {
        let to = |line: &&str| line.contains(" send ") && line.ends_with(&address);
        world.trace().lines().filter(to).count()
    };
    let before = sent_to(&world);
    world.run_for(seconds(60.0));
    assert!(
        sent_to(&world) > before,
        "expected traffic to the dead member"
    );
    forget(&mut world, nodes[0], nodes[3]);
    world.run_for(seconds(1.0));
    let before = sent_to(&world);
    world.run_for(seconds(600.0));
    assert_eq!(sent_to(&world), before);
}
