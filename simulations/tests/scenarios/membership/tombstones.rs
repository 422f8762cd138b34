//! Dead members stay dead despite long partitions, suspensions and clock drift, and tombstones
//! expire.

use std::time::Duration;

use rumord::member::Status;
use rumord::protocol::{Config, Event, EventKind};
use rumord::time::Instant;
use rumord_sim::{Link, Options, ProcessId, Start, World};

use crate::support::{assert_each_said, seconds};

/// Tombstones are gossiped for a minute and kept for two.
const RETENTION: f64 = 60.0;

fn world(seed: u64) -> World {
    World::new(Options {
        config: Config {
            dead_retention: seconds(RETENTION),
            ..Config::lan()
        },
        ..Options::seeded(seed)
    })
}

fn settled(seed: u64, count: usize) -> (World, Vec<ProcessId>) {
    let mut world = world(seed);
    let nodes = world.start_cluster(count);
    world.run_for(seconds(30.0));
    (world, nodes)
}

/// Counts alive events for `whom` after `since`.
fn risings(world: &World, whom: ProcessId, since: Instant) -> usize {
    world
        .member_events_of(whom, EventKind::MemberUp, since)
        .count()
}

fn is_listed(world: &World, whom: ProcessId) -> bool {
    let name = &world.process(whom).name;
    let mut up = world.up();
    up.any(|observer| observer.node.status_of(name).is_some())
}

fn started_over(world: &World, id: ProcessId) -> bool {
    let events = &world.process(id).events;
    let said = |event: &Event| matches!(event, Event::StartedOver { .. });
    events.iter().any(|(_, event)| said(event))
}

/// Dead members are listed for the retention and dropped after twice that, however often tables are
/// synced.
#[test]
fn forwarding_a_tombstone_preserves_its_age() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 5);
        world.crash(nodes[4]);
        world.run_until(seconds(20.0), |world| world.everyone_marks_dead(nodes[4]));
        // A new member joins every ten seconds and receives the tombstone.
        let mut newcomers = Vec::new();
        for n in 0..8 {
            let start = Start::named(&format!("late{n}")).joining([world.address(nodes[0])]);
            newcomers.push(world.start(start));
            world.run_for(seconds(10.0));
        }
        assert!(
            !is_listed(&world, nodes[4]),
            "seed {seed}: {:?}",
            world.matrix()
        );
        let since = world.now();
        world.run_for(seconds(3.0 * RETENTION));
        assert!(!is_listed(&world, nodes[4]));
        assert_each_said(&world, nodes[4], EventKind::MemberDead, 0, since);
    }
}

/// A node suspended beyond the tombstone lifetime discards its table and queued packets, then
/// rejoins.
#[test]
fn a_long_suspend_discards_the_table_and_queued_packets() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 5);
        world.pause(nodes[2], seconds(2.5 * RETENTION));
        world.run_for(seconds(2.0));
        world.crash(nodes[4]);
        world.run_for(seconds(2.5 * RETENTION - 3.0));
        let since = world.now();
        world.run_for(seconds(5.0));
        assert!(started_over(&world, nodes[2]));
        assert!(world.all_alive(), "seed {seed}: {:?}", world.matrix());
        world.run_for(seconds(2.0 * RETENTION));
        assert!(world.all_alive(), "seed {seed}: {:?}", world.matrix());
        for observer in [nodes[0], nodes[1], nodes[3]] {
            assert_eq!(world.status(observer, nodes[4]), None, "seed {seed}");
        }
        assert_eq!(risings(&world, nodes[4], since), 0, "seed {seed}");
    }
}

/// A pause below a quarter of the tombstone lifetime does not reset the table.
#[test]
fn a_shorter_suspension_keeps_the_table() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 5);
        world.pause(nodes[2], seconds(0.4 * RETENTION));
        world.run_for(seconds(0.4 * RETENTION + 10.0));
        assert!(!started_over(&world, nodes[2]));
        assert!(world.all_alive(), "seed {seed}: {:?}", world.matrix());
    }
}

/// An isolated node must not keep a dead member alive for longer than others keep its tombstone, or
/// it would revive it.
#[test]
fn isolation_beyond_the_tombstone_lifetime_revives_no_member() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 6);
        let rules = world.partition(&nodes[2..3]);
        world.run_for(seconds(3.0));
        world.crash(nodes[4]);
        world.run_for(seconds(3.0 * RETENTION));
        let since = world.now();
        for rule in rules {
            world.remove_rule(rule);
        }
        let healed = world.run_until(seconds(35.0), World::all_alive);
        assert!(healed.is_some(), "seed {seed}: {:?}", world.matrix());
        world.run_for(seconds(2.0 * RETENTION));
        assert!(world.all_alive(), "seed {seed}: {:?}", world.matrix());
        assert_eq!(risings(&world, nodes[4], since), 0, "seed {seed}");
        assert!(!is_listed(&world, nodes[4]), "seed {seed}");
    }
}

/// caio/foca#15, antrea-io/antrea PR#4491: halves never merged after an outage beyond the
/// retention. Here the seeds merge them without reviving members that died meanwhile.
#[test]
fn halves_that_have_forgotten_each_other_merge_and_revive_no_member() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 10);
        let (left, right) = nodes.split_at(5);
        let rules = world.partition(left);
        world.run_for(seconds(10.0));
        world.crash(left[4]);
        world.crash(right[4]);
        world.run_for(seconds(3.0 * RETENTION));
        assert_eq!(
            world.status(left[1], right[1]),
            None,
            "the records must have expired"
        );
        let since = world.now();
        for rule in rules {
            world.remove_rule(rule);
        }
        let healed = world.run_until(seconds(60.0), World::all_alive);
        assert!(healed.is_some(), "seed {seed}: {:?}", world.matrix());
        world.run_for(seconds(2.0 * RETENTION));
        assert!(world.all_alive(), "seed {seed}: {:?}", world.matrix());
        for gone in [left[4], right[4]] {
            assert_eq!(risings(&world, gone, since), 0, "seed {seed}");
        }
    }
}

/// Nodes expire a death at slightly different times. That difference must not trigger a sync.
#[test]
fn expiring_dead_members_causes_no_syncs() {
    for seed in 1..=10 {
        let mut world = world(seed);
        let first = world.start(Start {
            drift_ppm: 200,
            ..Start::named("n1")
        });
        let join = [world.address(first)];
        let mut nodes = vec![first];
        for (n, drift_ppm) in [(2, -200), (3, 0), (4, 100), (5, 0), (6, 0)] {
            let start = Start {
                drift_ppm,
                ..Start::named(&format!("n{n}")).joining(join)
            };
            nodes.push(world.start(start));
        }
        world.run_for(seconds(30.0));
        assert!(world.all_alive());
        for &gone in &nodes[3..] {
            world.crash(gone);
            world.run_for(seconds(8.0));
        }
        world.run_for(seconds(15.0));
        assert!(
            nodes[3..]
                .iter()
                .all(|&gone| world.everyone_marks_dead(gone))
        );
        let before = world.total(|stats| stats.exchanges);
        world.run_for(seconds(RETENTION));
        assert!(!nodes[3..].iter().any(|&gone| is_listed(&world, gone)));
        let exchanges = world.total(|stats| stats.exchanges) - before;
        assert_eq!(exchanges, 0, "seed {seed}");
    }
}

/// caio/foca#31, moby/swarmkit#1323: 400 nodes were listed as 6,000, because every restart used a
/// new name.
#[test]
fn short_lived_names_do_not_accumulate() {
    for seed in 1..=2 {
        let mut world = world(seed);
        world.set_usual_link(Link::LAN.losing(0.2));
        let mut running = vec![world.start(Start::named("seed"))];
        let join = [world.address(running[0])];
        for round in 0..12 {
            for place in 0..10 {
                if round > 0 {
                    world.crash(running[1 + place]);
                }
                let start = Start::named(&format!("r{round}-{place}")).joining(join);
                let id = world.start(start);
                match round {
                    0 => running.push(id),
                    _ => running[1 + place] = id,
                }
            }
            let brief = Start::named(&format!("brief{round}")).joining(join);
            let brief = world.start(brief);
            world.run_for(seconds(0.1));
            world.crash(brief);
            world.run_for(seconds(15.0));
        }
        // Each dead name remains for its detection time, the retention and one sweep.
        let window = seconds(RETENTION + 15.0);
        let listed_at_most = 11 + 11 * window.as_secs() as usize / 15 + 11;
        for process in world.up() {
            let listed = process.node.members(world.now()).count();
            assert!(listed <= listed_at_most, "{}: {listed}", process.name);
        }
        world.run_for(window + seconds(10.0));
        let settled = world.run_until(seconds(30.0), |world| {
            world
                .up()
                .all(|process| process.node.members(world.now()).count() == 11)
        });
        assert!(settled.is_some(), "seed {seed}: {:?}", world.matrix());
    }
}

/// quickwit-oss/quickwit#4562: a node's final update reached only one peer before it died.
#[test]
fn a_dead_members_final_update_reaches_all() {
    for seed in 1..=10 {
        let (mut world, nodes) = settled(seed, 5);
        world.set_usual_link(Link::LAN.losing(0.2));
        let start = Start::named("brief").joining([world.address(nodes[0])]);
        let brief = world.start(start);
        let first = world.run_until(seconds(5.0), |world| {
            world.status(nodes[0], brief) == Some(Status::Alive)
        });
        assert!(first.is_some());
        world.crash(brief);
        let known = world.run_until(seconds(20.0), |world| world.everyone_marks_dead(brief));
        assert!(known.is_some(), "seed {seed}: {:?}", world.matrix());
        let words = |id: &ProcessId| {
            let node = &world.process(*id).node;
            let record = node.record_of(&world.process(brief).name);
            record.and_then(|record| record.current_metadata().cloned())
        };
        let first = words(&nodes[0]);
        assert!(first.is_some());
        assert!(nodes.iter().all(|id| words(id) == first), "seed {seed}");
        world.run_for(seconds(RETENTION + 20.0));
        assert!(!is_listed(&world, brief), "seed {seed}");
        world.run_for(Duration::from_secs(120));
        assert!(!is_listed(&world, brief), "seed {seed}");
    }
}

/// moby/moby PR#53142: the data of a failed peer was dropped, and names were unresolved long after
/// it had recovered.
#[test]
fn a_recovered_member_keeps_its_metadata() {
    for seed in 1..=10 {
        let (mut world, nodes) = settled(seed, 6);
        let rules = world.partition(&nodes[2..3]);
        let buried = world.run_until(seconds(20.0), |world| {
            let others = nodes.iter().filter(|&&other| other != nodes[2]);
            others
                .copied()
                .all(|other| world.status(other, nodes[2]) == Some(Status::Dead))
        });
        assert!(buried.is_some());
        for rule in rules {
            world.remove_rule(rule);
        }
        let complete = |world: &World| {
            world.up().all(|observer| {
                let record = observer.node.record_of(&world.process(nodes[2]).name);
                record.is_some_and(|record| record.current_metadata().is_some())
            })
        };
        let seen = world.run_until(seconds(5.0), |world| {
            assert!(
                complete(world),
                "metadata must survive a death and a recovery"
            );
            world.everyone_sees_process(nodes[2])
        });
        assert!(seen.is_some(), "seed {seed}: {:?}", world.matrix());
    }
}
