//! Convergence is detected promptly and never prematurely.

use std::time::Duration;

use rumord::internals::protocol::Rejection;
use rumord_sim::engine::world::{Checking, Recording};
use rumord_sim::{Link, Options, ProcessId, Start, World};

use crate::support::{evict, seconds, settled};

const PAUSE: Duration = Duration::from_millis(200);
const LOOK: Duration = Duration::from_millis(10);

/// The number of members that a node lists as alive, and the number known to have converged.
fn counted(world: &World, id: ProcessId) -> (usize, usize, bool) {
    let process = world.process(id);
    let local = process.clock.local(world.now());
    let agreement = process.node.agreement(local);
    (agreement.alive, agreement.agree, agreement.converged)
}

fn complete(world: &World, id: ProcessId) -> bool {
    counted(world, id).2
}

/// The sorted times until each node detects convergence.
fn times(world: &mut World, nodes: &[ProcessId], bound: Duration) -> Vec<Duration> {
    let start = world.now();
    let mut open: Vec<ProcessId> = nodes.to_vec();
    let mut times = Vec::new();
    while !open.is_empty() && world.now().since(start) < bound {
        world.run_for(LOOK);
        open.retain(|&id| !complete(world, id));
        times.resize(nodes.len() - open.len(), world.now().since(start));
    }
    assert_eq!(open, [], "of {} not within {bound:?}", nodes.len());
    times
}

/// Makes one change in an idle cluster. Returns the times until the median and the last node detect
/// convergence.
fn after_a_change(seed: u64, count: usize, loss: f64, waits: bool) -> (Duration, Duration) {
    let mut world = World::new(Options {
        link: Link::LAN.losing(loss),
        recording: Recording::Nothing,
        checking: Checking::Nothing,
        ..Options::seeded(seed)
    });
    let nodes = world.start_full(count);
    world.run_for(seconds(1.0));
    let change = world
        .accuse(nodes[0], nodes[count / 2])
        .expect("the member is listed");
    if waits {
        world.await_agreement(nodes[1], seconds(60.0), PAUSE);
    }
    let times = times(&mut world, &nodes, seconds(60.0));
    assert!(world.known_after(change).is_some());
    (times[count / 2], times[count - 1])
}

/// The median node's time averaged over `runs`, and the worst time.
fn measure(count: usize, loss: f64, waits: bool, runs: u64) -> (Duration, Duration) {
    let (mut median, mut last) = (Duration::ZERO, Duration::ZERO);
    for seed in 1..=runs {
        let (middle, latest) = after_a_change(seed, count, loss, waits);
        median += middle / runs as u32;
        last = last.max(latest);
    }
    println!("N = {count}, loss {loss}, waiter {waits}: median {median:.2?}, all {last:.2?}");
    (median, last)
}

fn assert_known_within(bounds: &[(usize, f64, [f64; 2])], runs: u64) {
    for &(count, loss, [idle, waited]) in bounds {
        let (_, last) = measure(count, loss, false, runs);
        assert!(last < seconds(idle), "{count}, {loss}: {last:?}");
        let (_, last) = measure(count, loss, true, runs);
        assert!(last < seconds(waited), "{count}, {loss}: {last:?}");
    }
}

#[test]
fn convergence_is_detected_in_seconds_and_sooner_when_awaited() {
    let bounds = [
        (10, 0.0, [4.0, 2.0]),
        (10, 0.1, [6.0, 3.0]),
        (100, 0.0, [7.0, 3.0]),
        (100, 0.1, [10.0, 4.0]),
    ];
    assert_known_within(&bounds, 5);
}

/// Uses a bitmap of a thousand bits at 10 % loss.
#[test]
fn a_thousand_members_detect_convergence_as_quickly() {
    assert_known_within(&[(1000, 0.1, [14.0, 6.0])], 1);
}

/// A join shifts the bitmap's indexes. A fourth member joins between each pair of messages, and the
/// invariants check that bitmaps of different tables are never mixed.
#[test]
fn a_joiner_counts_as_converged_only_once_it_has_the_table() {
    for seed in 1..=40 {
        let mut world = World::new(Options::seeded(seed));
        let nodes = world.start_cluster(3);
        world.await_agreement(nodes[0], seconds(20.0), PAUSE);
        world.run_for(Duration::from_millis(40 * seed));
        let join = [world.address(nodes[(seed % 3) as usize])];
        let fourth = world.start(Start::named("m4").joining(join));
        let all = [nodes[0], nodes[1], nodes[2], fourth];
        world.await_agreement(fourth, seconds(20.0), PAUSE);
        let joined = |world: &World| all.iter().all(|&id| counted(world, id).0 == 4);
        world.run_until(seconds(2.0), joined).unwrap();
        times(&mut world, &all, seconds(10.0));
    }
}

/// An undetected crash shows up as a lagging member.
#[test]
fn an_undetected_crash_is_listed_as_a_laggard() {
    let (mut world, nodes) = settled(1, 6);
    assert!(nodes.iter().all(|&id| complete(&world, id)));
    world.crash(nodes[5]);
    world.accuse(nodes[1], nodes[2]).unwrap();
    world.await_agreement(nodes[0], seconds(20.0), PAUSE);
    world.run_for(seconds(4.0));
    for &id in &nodes[..5] {
        assert_eq!(counted(&world, id), (6, 5, false), "{id}");
        let process = world.process(id);
        let local = process.clock.local(world.now());
        let laggards = process.node.agreement(local).laggards;
        let names: Vec<&str> = laggards.iter().map(|lag| lag.name.as_str()).collect();
        assert_eq!(names, ["n6"], "{id}");
    }
    let agreed = |world: &World| {
        nodes[..5]
            .iter()
            .all(|&id| counted(world, id) == (5, 5, true))
    };
    assert!(world.run_until(seconds(10.0), agreed).is_some());
}

/// Once converged, tracking costs one byte per ping and ack, even while a client waits.
#[test]
fn a_converged_cluster_sends_no_extra_traffic() {
    let (mut world, nodes) = settled(2, 10);
    let before = crate::support::datagrams_per_second(&mut world, seconds(30.0));
    world.await_agreement(nodes[3], seconds(30.0), PAUSE);
    let after = crate::support::datagrams_per_second(&mut world, seconds(30.0));
    assert!((after - before).abs() < 0.05, "{before} became {after}");
}

/// Evicted members hold the same table without being alive in it. They must also detect convergence
/// correctly.
#[test]
fn evicted_members_detect_convergence() {
    let (mut world, nodes) = settled(4, 30);
    evict(&mut world, &[nodes[3], nodes[17]]);
    for subject in [nodes[5], nodes[8], nodes[11]] {
        let before = world.process(subject).node.fingerprint();
        world.accuse(nodes[0], subject);
        for &id in &nodes {
            world.await_agreement(id, seconds(10.0), PAUSE);
        }
        // An evicted member gets no push, so it is converged on the previous table at first.
        world.run_until(seconds(10.0), |world| {
            let table = |id| world.process(id).node.fingerprint();
            nodes
                .iter()
                .all(|&id| table(id) != before && complete(world, id))
        });
        for &id in &nodes {
            assert_ne!(world.process(id).node.fingerprint(), before, "{id}");
            assert_eq!(counted(&world, id), (28, 28, true), "{id}");
        }
    }
    assert_eq!(
        world.total(|stats| stats.rejected.get(Rejection::Agreement)),
        0
    );
}
