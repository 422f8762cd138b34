//! Discovery avoids suspects, so suspicions and refutations must reach every member quickly.

use std::time::Duration;

use rumord::member::Status;
use rumord::time::Instant;
use rumord_sim::{Link, Options, ProcessId, World};

use crate::support::{deaths, quiet_cluster, seconds, summary, views};

/// Freezes a host, and returns the time until every other member suspects it.
#[track_caller]
fn freeze(world: &mut World, host: ProcessId, length: Duration) -> Duration {
    world.pause(host, length);
    let suspected = world.run_until(length, |world| {
        let mut others = world.up().filter(|it| it.id != host);
        others.all(|it| world.status(it.id, host) == Some(Status::Suspect))
    });
    suspected.expect("suspect everywhere")
}

#[test]
fn a_frozen_host_is_suspect_on_100_members_within_one_and_a_half_seconds() {
    let mut times = Vec::new();
    for seed in 1..=21 {
        let (mut world, nodes) = quiet_cluster(seed, 100);
        times.push(freeze(&mut world, nodes[seed as usize], seconds(5.0)));
    }
    println!("suspect everywhere: {}", summary(times.clone()));
    assert!(times.iter().all(|&time| time < seconds(1.5)), "{times:?}");
}

/// These suspicions are pushed in batches.
#[test]
fn ten_frozen_hosts_are_suspect_in_nine_of_ten_views_within_1750_ms() {
    for seed in 1..=5 {
        let (mut world, nodes) = quiet_cluster(seed, 100);
        let (frozen, others) = nodes.split_at(10);
        frozen.iter().for_each(|&id| world.pause(id, seconds(5.0)));
        world.run_for(seconds(1.75));
        let statuses = others.iter().flat_map(|&id| views(&world, id, frozen));
        let suspect = statuses.filter(|&it| it == Some(Status::Suspect)).count();
        assert!(suspect >= 810, "seed {seed}: {suspect} of 900");
    }
}

#[test]
fn a_refutation_reaches_100_members_within_50_ms() {
    for seed in 1..=5 {
        let (mut world, nodes) = quiet_cluster(seed, 100);
        let frozen = seconds(3.0);
        let elapsed = freeze(&mut world, nodes[7], frozen);
        world.run_for(frozen - elapsed + seconds(0.05));
        assert!(world.all_alive(), "seed {seed}");
    }
}

/// A sample is one member's view of another. Only `alive` guarantees a place in the answer.
#[test]
fn healthy_members_are_in_999_of_1000_answers_at_30_percent_loss() {
    for (seed, count) in [(1, 3), (2, 5), (3, 20), (4, 100)] {
        let mut world = World::new(Options::seeded(seed));
        let nodes = world.start_full(count);
        world.run_for(seconds(10.0));
        // The loss begins suddenly, so the samples include the time in which the estimates adapt.
        world.set_usual_link(Link::LAN.losing(0.3));
        let (mut samples, mut absent) = (0, 0);
        for _ in 0..1200 {
            world.run_for(seconds(0.1));
            for &observer in &nodes {
                let others = nodes.iter().filter(|&&it| it != observer);
                let is_absent = |&&it: &&_| world.status(observer, it) != Some(Status::Alive);
                absent += others.filter(is_absent).count();
                samples += count - 1;
            }
        }
        let present = 100.0 * (1.0 - absent as f64 / samples as f64);
        println!("N = {count}: present in {present:.4} % of answers");
        assert!(present >= 99.9, "N = {count}: {present} %");
        assert_eq!(deaths(&world, Instant::ORIGIN), [""; 0]);
    }
}
