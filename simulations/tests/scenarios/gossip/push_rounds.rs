//! Push rounds, batching and the byte budget. Each test covers one failure mode.

use std::time::Duration;

use rand::RngExt;
use rand::seq::index::sample;
use rumord::protocol::Config;
use rumord_sim::engine::world::{Checking, Recording};
use rumord_sim::experiments::converge::{Spreader, Trial, converge};
use rumord_sim::{Latency, Link, Options, ProcessId, TransportFilter, World};

use crate::support::seconds;

/// Invariant checks are off for speed; the swarm covers them.
fn world(seed: u64, count: usize, config: Config, link: Link) -> (World, Vec<ProcessId>) {
    let mut world = World::new(Options {
        config,
        link,
        recording: Recording::Nothing,
        checking: Checking::Nothing,
        ..Options::seeded(seed)
    });
    let nodes = world.start_full(count);
    world.run_for(seconds(3.0));
    (world, nodes)
}

/// The time until all running members have a refutation by `nodes[subject]`.
fn change(world: &mut World, nodes: &[ProcessId], subject: usize, bound: Duration) -> Duration {
    let accuser = nodes[(subject + 1) % nodes.len()];
    let watch = world
        .accuse(accuser, nodes[subject])
        .expect("the member is listed");
    let known = world.run_until(bound, |world| world.known_after(watch).is_some());
    known.unwrap_or_else(|| panic!("a change of {subject} is not known after {bound:?}"))
}

fn worst(lengths: &[Duration]) -> Duration {
    lengths
        .iter()
        .copied()
        .max()
        .expect("the list is not empty")
}

fn median(lengths: &mut [Duration]) -> Duration {
    lengths.sort();
    lengths[lengths.len() / 2]
}

const MS: Duration = Duration::from_millis(1);

/// With too small a fanout, most changes miss a member until the second round 120 ms later. That
/// raises the median rather than the tail.
#[test]
fn the_first_round_usually_reaches_all_of_a_large_lossy_cluster() {
    let trial = Trial {
        nodes: 2500,
        loss: 0.1,
        changes: 9,
        together: 1,
        spreader: Spreader::Product,
        fanout: None,
        seed: 11,
    };
    let mut times = converge(&trial).milliseconds;
    times.sort_by(f64::total_cmp);
    println!("N = 2500, loss 10 %: {times:.1?} ms");
    assert_eq!(times.len(), 9);
    assert!(times[4] < 50.0, "{times:?}");
}

/// Random peers alone miss members by chance: with eight copies at this size, 125 of 2,000 changes
/// took more than a second.
#[test]
fn no_member_is_missed_by_chance() {
    let trial = Trial {
        nodes: 1000,
        loss: 0.1,
        changes: 60,
        together: 20,
        spreader: Spreader::Product,
        fanout: None,
        seed: 12,
    };
    let times = converge(&trial);
    assert_eq!((times.milliseconds.len(), times.lost), (60, 0));
    let worst = times.milliseconds.iter().copied().fold(0.0, f64::max);
    println!("N = 1000, loss 10 %: worst of 60 {worst:.1} ms");
    assert!(worst < 1000.0, "{worst} ms");
}

/// Forwarding only to ring neighbours would need a linear number of hops.
#[test]
fn a_change_takes_no_more_hops_than_a_binary_tree() {
    let hop = 20 * MS;
    let link = Link {
        latency: Latency {
            median: hop,
            sigma: 0.0,
        },
        ..Link::LAN
    };
    let config = Config {
        ack_timeout: 60 * MS,
        relay_timeout: 120 * MS,
        ..Config::lan()
    };
    let (mut world, nodes) = world(13, 1000, config.clone(), link);
    // Each hop adds the push delay and at most half a window.
    let most = (hop + config.push_delay + config.push_window) * 1000_usize.ilog2();
    for subject in [1, 400, 800] {
        let length = change(&mut world, &nodes, subject, seconds(5.0));
        println!("hops of 20 ms, N = 1000: {length:?}");
        assert!(length <= most, "{length:?} exceeds {most:?}");
        world.run_for(seconds(1.0));
    }
}

/// Duplicates do not prove that others have the update. Stopping early would miss members behind
/// bad links.
#[test]
fn cutting_a_tenth_of_the_links_delays_changes_by_under_a_second() {
    let (mut world, nodes) = world(14, 60, Config::lan(), Link::LAN);
    let mut rng = rumord_sim::rng::fork(14, rumord_sim::rng::Consumer::Scenario);
    for &from in &nodes {
        for &to in &nodes {
            if from != to && rng.random_bool(0.1) {
                world.cut(from, to, TransportFilter::Datagrams);
            }
        }
    }
    let mut lengths = Vec::new();
    for subject in 0..40 {
        lengths.push(change(&mut world, &nodes, subject, seconds(1.0)));
        world.run_for(seconds(0.6));
    }
    println!(
        "a tenth of the links cut: worst of 40 {:?}",
        worst(&lengths)
    );
}

/// A short outage can lose every copy of the first round, which lasts 3 ms. Later rounds repair
/// that.
#[test]
fn the_next_round_reaches_a_member_after_a_short_outage() {
    let config = Config::lan();
    let (mut world, nodes) = world(15, 200, config.clone(), Link::LAN);
    let mut later = 0;
    for subject in 0..30 {
        let deaf = nodes[subject + 100];
        let rule = world.block_inbound(deaf, TransportFilter::Everything);
        let watch = world.accuse(nodes[subject + 1], nodes[subject]);
        let watch = watch.unwrap();
        world.run_for(100 * MS);
        assert_eq!(
            world.known_after(watch),
            None,
            "the member must miss the first round"
        );
        world.remove_rule(rule);
        // The bound covers the round's delay, one window and the latency.
        let known = world.run_until(config.push_gap + 20 * MS, |world| {
            world.known_after(watch).is_some()
        });
        later += usize::from(known.is_none());
        world
            .run_until(seconds(1.0), |world| world.known_after(watch).is_some())
            .expect("the next ping must deliver the change");
        world.run_for(seconds(0.7));
    }
    assert_eq!(later, 0, "of 30 changes");
}

/// In every tenth of a second another 3 % of the hosts receive nothing.
#[test]
fn scattered_outages_delay_changes_by_under_a_second() {
    let (mut world, nodes) = world(16, 300, Config::lan(), Link::LAN);
    let mut rng = rumord_sim::rng::fork(16, rumord_sim::rng::Consumer::Scenario);
    let mut lengths = Vec::new();
    for subject in 0..50 {
        let watch = world.accuse(nodes[subject + 1], nodes[subject]);
        let watch = watch.unwrap();
        for _ in 0..20 {
            let deaf = sample(&mut rng, nodes.len(), 9);
            let rules: Vec<_> = deaf
                .iter()
                .map(|place| world.block_inbound(nodes[place], TransportFilter::Everything))
                .collect();
            world.run_for(100 * MS);
            for rule in rules {
                world.remove_rule(rule);
            }
        }
        lengths.extend(world.known_after(watch));
    }
    assert_eq!(lengths.len(), 50, "all are known after two seconds");
    lengths.sort();
    println!(
        "3 % deaf at any time: p98 {:?}, worst {:?}",
        lengths[48], lengths[49]
    );
    assert!(lengths[48] < seconds(1.0), "{lengths:?}");
}

/// A differing fingerprint triggers repair. Waiting for the periodic sync would take 38 s at this
/// size and loss.
#[test]
fn fingerprints_repair_missed_changes_under_heavy_loss() {
    let trial = Trial {
        nodes: 100,
        loss: 0.3,
        changes: 200,
        together: 1,
        spreader: Spreader::Product,
        fanout: None,
        seed: 17,
    };
    let times = converge(&trial);
    assert_eq!((times.milliseconds.len(), times.lost), (200, 0));
    let worst = times.milliseconds.iter().copied().fold(0.0, f64::max);
    println!("N = 100, loss 30 %: worst of 200 {worst:.1} ms");
    assert!(worst < 4000.0, "{worst} ms");
}

/// Copies sent to members that crashed unnoticed are lost, so enough others must remain.
#[test]
fn changes_spread_despite_undetected_crashes_of_a_quarter() {
    let (mut world, nodes) = world(18, 200, Config::lan(), Link::LAN);
    for &victim in nodes.iter().skip(3).step_by(4) {
        world.crash(victim);
    }
    let mut lengths = Vec::new();
    for subject in [0, 20, 40, 60, 80] {
        lengths.push(change(&mut world, &nodes, subject, seconds(1.0)));
    }
    println!("a quarter dead: {lengths:?}");
    assert!(median(&mut lengths) < 200 * MS, "{lengths:?}");
}

/// Updates that exceed a datagram wait for the next window. A long window would add more delay per
/// hop than the link does.
#[test]
fn a_batch_crosses_slow_links_within_seconds() {
    let (mut world, nodes) = world(19, 300, Config::wan(), Link::WAN);
    let watches: Vec<_> = (0..200)
        .filter_map(|subject| world.accuse(nodes[subject + 1], nodes[subject]))
        .collect();
    assert_eq!(watches.len(), 200);
    let known = world.run_until(seconds(10.0), |world| {
        watches
            .iter()
            .all(|&watch| world.known_after(watch).is_some())
    });
    println!("200 changes at once over 40 ms links: {known:?}");
    assert!(
        known.is_some_and(|length| length < seconds(4.0)),
        "{known:?}"
    );
}
