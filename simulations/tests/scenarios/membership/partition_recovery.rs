//! Partitions heal without false deaths on either side.

use std::time::Duration;

use rumord::member::Status;
use rumord::protocol::{Config, EventKind};
use rumord::time::Instant;
use rumord_sim::{Link, Options, ProcessId, RuleId, World};

use crate::support::{checking, other_deaths, seconds, summary};

/// The two sides of a partition, and the time at which it healed.
struct Cut<'a> {
    sides: [&'a [ProcessId]; 2],
    rules: [RuleId; 2],
}

/// Partitions the cluster and runs until each side has declared the other dead.
fn cut<'a>(world: &mut World, nodes: &'a [ProcessId], left: usize) -> Cut<'a> {
    let (left, right) = nodes.split_at(left);
    let rules = world.partition(left);
    let buried = |world: &World, observers: &[ProcessId], others: &[ProcessId]| {
        observers.iter().all(|&observer| {
            others
                .iter()
                .all(|&other| world.status(observer, other) == Some(Status::Dead))
        })
    };
    within(world, seconds(600.0), |world| {
        buried(world, left, right) && buried(world, right, left)
    })
    .expect("each side must declare the other dead");
    world.run_for(seconds(1.0));
    Cut {
        sides: [left, right],
        rules,
    }
}

/// The time until `holds`. Large clusters are polled every 10 ms, because the check is slow.
fn within(
    world: &mut World,
    bound: Duration,
    mut holds: impl FnMut(&World) -> bool,
) -> Option<Duration> {
    if world.up().count() <= 100 {
        return world.run_until(bound, holds);
    }
    let start = world.now();
    while world.now().since(start) < bound {
        if holds(world) {
            return Some(world.now().since(start));
        }
        world.run_for(Duration::from_millis(10));
    }
    None
}

fn heal(world: &mut World, cut: &Cut) -> Instant {
    for rule in cut.rules {
        world.remove_rule(rule);
    }
    world.now()
}

/// (observer, member) pairs of one side in which the observer reported the member dead.
fn false_deaths(world: &World, cut: &Cut, since: Instant) -> usize {
    let of = |side: &[ProcessId]| {
        let names: std::collections::BTreeSet<_> = side
            .iter()
            .map(|&id| world.process(id).name.clone())
            .collect();
        let said = world.member_events().filter(|news| {
            news.at >= since
                && news.event.kind == EventKind::MemberDead
                && side.contains(&news.observer)
                && names.contains(&news.event.member)
        });
        said.count()
    };
    cut.sides.iter().map(|side| of(side)).sum()
}

/// Heals halves of `count` members at this loss. Returns the time until all are alive everywhere,
/// and the share of pairs with a false death.
fn halves(seed: u64, count: usize, loss: f64, config: Config) -> (Duration, f64) {
    let usual = if config == Config::wan() {
        Link::WAN
    } else {
        Link::LAN
    };
    let mut world = World::new(Options {
        link: usual.losing(loss),
        config,
        checking: checking(count),
        ..Options::seeded(seed)
    });
    let nodes = world.start_full(count);
    world.run_for(seconds(30.0));
    let cut = cut(&mut world, &nodes, count / 2);
    let healed = heal(&mut world, &cut);
    let took = within(&mut world, seconds(30.0), World::all_alive)
        .unwrap_or_else(|| panic!("seed {seed}: not healed"));
    world.run_for(seconds(20.0));
    assert!(world.all_alive(), "seed {seed}");
    let pairs = (count * (count - 1)) as f64;
    (took, false_deaths(&world, &cut, healed) as f64 / pairs)
}

/// No member is reported dead by its own side, although the other side gossips that verdict. Sizes
/// start at two members per side.
#[test]
fn a_healing_partition_causes_no_false_deaths() {
    for (count, seeds) in [(4, 20), (10, 10), (40, 2)] {
        for loss in [0.0, 0.1] {
            let mut times = Vec::new();
            for seed in 1..=seeds {
                let (took, falsely) = halves(seed, count, loss, Config::lan());
                assert_eq!(falsely, 0.0, "seed {seed}: {count} at loss {loss}");
                assert!(
                    took <= seconds(2.0),
                    "seed {seed}: {count} at {loss}: {took:?}"
                );
                times.push(took);
            }
            println!(
                "{count} in halves at loss {loss}: healed after {}",
                summary(times)
            );
        }
    }
}

/// Refutations take longer over WAN links.
#[test]
fn a_partition_heals_over_wan_links() {
    for seed in 1..=5 {
        let (took, falsely) = halves(seed, 10, 0.02, Config::wan());
        assert_eq!(falsely, 0.0, "seed {seed}");
        assert!(took <= seconds(4.0), "seed {seed}: {took:?}");
    }
}

/// A hundred, and a thousand, in halves: `cargo test --release -p rumord-sim --test scenarios
/// large_halves -- --ignored --nocapture`.
#[test]
#[ignore = "takes a quarter of an hour in a release build"]
fn large_halves_heal_within_two_seconds() {
    for (count, seeds) in [(100, 10), (1000, 2)] {
        for loss in [0.0, 0.1] {
            for seed in 1..=seeds {
                let (took, falsely) = halves(seed, count, loss, Config::lan());
                println!(
                    "{count} at loss {loss}, seed {seed}: {took:?}, falsely dead {:.4} %",
                    falsely * 100.0
                );
                assert!(took <= seconds(2.0) && falsely < 0.01);
            }
        }
    }
}

/// Members that really crashed on the other side are marked dead soon after healing.
#[test]
fn real_deaths_are_learnt_when_a_partition_heals() {
    for seed in 1..=10 {
        let mut world = World::new(Options::seeded(seed));
        let nodes = world.start_cluster(12);
        world.run_for(seconds(20.0));
        let cut = cut(&mut world, &nodes, 6);
        let healed = heal(&mut world, &cut);
        // These crash as the partition heals, so their own side still lists them as alive.
        for gone in [nodes[5], nodes[11]] {
            world.crash(gone);
        }
        let known = world.run_until(seconds(20.0), |world| {
            let buried = [nodes[5], nodes[11]];
            buried.iter().all(|&gone| world.everyone_marks_dead(gone)) && world.all_alive()
        });
        assert!(known.is_some(), "seed {seed}: {:?}", world.matrix());
        let wrong = other_deaths(&world, healed, &[nodes[5], nodes[11]]);
        assert_eq!(wrong, [""; 0], "seed {seed}");
    }
}

/// Verdicts from the other side are deferred until they could have been refuted.
#[test]
fn deferred_verdicts_are_all_resolved() {
    for seed in 1..=10 {
        let mut world = World::new(Options::seeded(seed));
        let nodes = world.start_cluster(8);
        world.run_for(seconds(20.0));
        let cut = cut(&mut world, &nodes, 4);
        heal(&mut world, &cut);
        let held = world.run_until(seconds(5.0), |world| {
            let verdicts = |id: &ProcessId| world.process(*id).node.state().held_verdicts;
            nodes.iter().any(|id| verdicts(id) > 0)
        });
        assert!(held.is_some(), "seed {seed}");
        let left_over = world.run_until(seconds(3.0), |world| {
            let verdicts = |id: &ProcessId| world.process(*id).node.state().held_verdicts;
            nodes.iter().all(|id| verdicts(id) == 0) && world.all_alive()
        });
        assert!(left_over.is_some(), "seed {seed}: {:?}", world.matrix());
    }
}

#[test]
fn a_pause_does_not_use_up_the_time_for_refutations() {
    for seed in 1..=10 {
        let mut world = World::new(Options::seeded(seed));
        let nodes = world.start_cluster(8);
        world.run_for(seconds(10.0));
        let cut = cut(&mut world, &nodes, 4);
        let healed = heal(&mut world, &cut);
        let holder = |world: &World| {
            world
                .up()
                .find(|it| it.node.state().held_verdicts > 0)
                .map(|it| it.id)
        };
        world.run_until(seconds(5.0), |world| holder(world).is_some());
        let holder = holder(&world).expect("a deferred verdict");
        // The subjects pause too, as on a host that is short of processors.
        let side = cut
            .sides
            .into_iter()
            .find(|it| it.contains(&holder))
            .unwrap();
        for &id in side {
            world.pause(id, seconds(if id == holder { 1.5 } else { 1.6 }));
        }
        world.run_for(seconds(10.0));
        assert!(world.all_alive(), "seed {seed}");
        for &id in side {
            let deaths = world.member_events_of(id, EventKind::MemberDead, healed);
            assert_eq!(deaths.count(), 0, "seed {seed}");
        }
    }
}
