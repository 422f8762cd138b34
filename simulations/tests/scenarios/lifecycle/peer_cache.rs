//! The cache of previously known peers.

use rumord::internals::member::{Remembered, Status};
use rumord::protocol::{Command, Config, EventKind};
use rumord_sim::engine::world::{AddressChoice, NodeIdChoice};
use rumord_sim::{Options, ProcessId, Restart, World};

use crate::support::{deaths, seconds, settled};

const RETENTION: f64 = 120.0;

/// A cluster with a short retention of dead members.
fn forgetful(seed: u64, count: usize) -> (World, Vec<ProcessId>) {
    let config = Config {
        dead_retention: seconds(RETENTION),
        ..Config::lan()
    };
    let mut world = World::new(Options {
        config,
        ..Options::seeded(seed)
    });
    let nodes = world.start_cluster(count);
    world.run_for(seconds(30.0));
    (world, nodes)
}

fn stored(world: &World, id: ProcessId) -> Vec<Remembered> {
    let process = world.process(id);
    let local = process.clock.local(world.now());
    let remembered = process.node.remembered(local);
    remembered.filter(|member| member.stored).collect()
}

/// The number of members that `id` lists.
fn listed(world: &World, id: ProcessId) -> usize {
    world.process(id).node.records().count()
}

/// A restarted node that knows only itself must not report convergence, or a rolling restart would
/// proceed too early.
#[test]
fn a_restarted_node_reports_convergence_only_after_finding_or_forgetting_its_peers() {
    let state = |world: &World, id: ProcessId| {
        let node = &world.process(id).node;
        (node.state().returning, node.has_converged())
    };
    let (world, nodes) = settled(1, 1);
    assert_eq!(
        state(&world, nodes[0]),
        (false, true),
        "a node without cached peers converges alone"
    );
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 3);
        world.crash(nodes[0]);
        let back = world.restart_through(nodes[0], Restart::default(), Vec::new());
        world.run_for(seconds(0.001));
        assert_eq!(state(&world, back), (true, false), "seed {seed}");
        let agree = |world: &World| world.process(back).node.has_converged();
        let agreed = world.run_until(seconds(20.0), agree);
        assert!(agreed.is_some() && world.all_alive(), "seed {seed}");
        world.crash(nodes[1]);
        world.crash(nodes[2]);
        world.crash(back);
        let alone = world.restart_through(back, Restart::default(), Vec::new());
        world.run_for(seconds(60.0));
        assert_eq!(state(&world, alone), (true, false), "seed {seed}");
        for peer in stored(&world, alone) {
            world.command(alone, Command::ForceForget(&peer.name));
        }
        world.run_for(seconds(2.0));
        assert_eq!(state(&world, alone), (false, true), "seed {seed}");
    }
}

/// hashicorp/consul#924: after a full stop, members that were not back yet had vanished.
#[test]
fn cached_peers_are_listed_until_seen_or_expired() {
    for seed in 1..=3 {
        let (mut world, nodes) = forgetful(seed, 3);
        nodes.iter().for_each(|&node| world.crash(node));
        world.run_for(seconds(5.0));
        let since = world.now();
        let back: Vec<_> = nodes[..2]
            .iter()
            .map(|&node| world.restart_through(node, Restart::default(), Vec::new()))
            .collect();
        let together = world.run_until(seconds(20.0), World::all_alive);
        assert!(together.is_some(), "seed {seed}: {:?}", world.matrix());
        for &node in &back {
            let shown = stored(&world, node);
            assert_eq!(shown.len(), 1, "seed {seed}: {shown:?}");
            assert_eq!(shown[0].name.as_str(), "n3");
            assert!(shown[0].silence >= seconds(5.0), "{shown:?}");
            assert_eq!(listed(&world, node), 2, "cached peers must not be gossiped");
        }
        assert_eq!(deaths(&world, since), [""; 0], "seed {seed}");
        let [one, other] = [back[0], back[1]].map(|id| world.process(id).node.fingerprint());
        assert_eq!(one, other, "seed {seed}");
        match seed {
            1 => {
                world.run_for(seconds(RETENTION));
                assert_eq!(
                    stored(&world, back[0]),
                    [],
                    "the cache entry must have expired"
                );
            }
            _ => {
                world.restart_through(nodes[2], Restart::default(), Vec::new());
                let together = world.run_until(seconds(20.0), World::all_alive);
                assert!(together.is_some(), "seed {seed}: {:?}", world.matrix());
                world.run_for(seconds(2.0));
                assert_eq!(
                    stored(&world, back[0]),
                    [],
                    "a peer that was seen must leave the cache"
                );
            }
        }
    }
}

/// hashicorp/serf#333, hashicorp/consul#1271: only alive peers were cached, so the last member to
/// fail knew no peers after its restart.
#[test]
fn members_that_failed_in_turn_find_each_other() {
    for seed in 1..=4 {
        let (mut world, nodes) = settled(seed, 5);
        for &node in &nodes {
            world.crash(node);
            world.run_for(seconds(12.0));
        }
        for &node in nodes.iter().rev() {
            world.restart_through(node, Restart::default(), Vec::new());
            world.run_for(seconds(0.2));
        }
        let together = world.run_until(seconds(20.0), World::all_alive);
        assert!(together.is_some(), "seed {seed}: {:?}", world.matrix());
    }
}

/// rqlite/rqlite#1293: one node failed to rejoin after all addresses had changed. Settings and join
/// addresses take precedence over cached addresses.
#[test]
fn members_with_new_addresses_rejoin_through_seeds() {
    let way = Restart {
        address: AddressChoice::Fresh,
        ..Restart::default()
    };
    for seed in 1..=4 {
        let (mut world, nodes) = settled(seed, 5);
        nodes.iter().for_each(|&node| world.crash(node));
        world.run_for(seconds(5.0));
        let first = world.restart_through(nodes[0], way, Vec::new());
        let join = vec![world.address(first)];
        for &node in &nodes[1..] {
            world.restart_through(node, way, join.clone());
        }
        let together = world.run_until(seconds(20.0), World::all_alive);
        assert!(together.is_some(), "seed {seed}: {:?}", world.matrix());
        world.run_for(seconds(30.0));
        assert!(world.all_alive(), "seed {seed}: {:?}", world.matrix());
    }
}

/// The node's seeds are down, and no peer knows its new address.
#[test]
fn a_moved_node_rejoins_through_cached_peers() {
    for seed in 1..=4 {
        let (mut world, nodes) = settled(seed, 5);
        world.crash(nodes[4]);
        world.run_for(seconds(15.0));
        let way = Restart {
            address: AddressChoice::Fresh,
            ..Restart::default()
        };
        let gone = vec![([10, 200, 0, 1], 7480).into()];
        let back = world.restart_through(nodes[4], way, gone);
        let together = world.run_until(seconds(20.0), World::all_alive);
        assert!(together.is_some(), "seed {seed}: {:?}", world.matrix());
        assert!(world.process(back).node.state().ready);
    }
}

/// akka/akka-core#25361: two islands never merged, because each had dropped the other's members.
#[test]
fn islands_merge_after_their_records_of_each_other_expire() {
    for seed in 1..=4 {
        let (mut world, nodes) = forgetful(seed, 6);
        let rules = world.partition(&nodes[..3]);
        world.run_for(seconds(3.0 * RETENTION));
        for &node in &nodes {
            assert_eq!(
                listed(&world, node),
                3,
                "seed {seed}: nothing is left in the table"
            );
        }
        rules.into_iter().for_each(|rule| world.remove_rule(rule));
        let together = world.run_until(seconds(30.0), World::all_alive);
        assert!(together.is_some(), "seed {seed}: {:?}", world.matrix());
    }
}

/// One side also restarts with its data directories.
#[test]
fn islands_remember_each_other_across_restarts() {
    let (mut world, nodes) = forgetful(1, 6);
    let rules = world.partition(&nodes[..3]);
    world.run_for(seconds(3.0 * RETENTION));
    for &node in &nodes[..3] {
        world.crash(node);
        world.restart_through(node, Restart::default(), Vec::new());
    }
    world.run_for(seconds(30.0));
    rules.into_iter().for_each(|rule| world.remove_rule(rule));
    let together = world.run_until(seconds(30.0), World::all_alive);
    assert!(together.is_some(), "{:?}", world.matrix());
}

/// A member that left is not cached, and a node without a data directory has no cache.
#[test]
fn left_members_and_diskless_nodes_leave_no_cache() {
    let (mut world, nodes) = forgetful(1, 4);
    world.leave(nodes[3], seconds(1.0));
    world.run_for(seconds(2.0));
    nodes.iter().for_each(|&node| world.crash(node));
    let since = world.now();
    let kept = world.restart_through(nodes[0], Restart::default(), Vec::new());
    let names: Vec<_> = stored(&world, kept)
        .into_iter()
        .map(|member| member.name.to_string())
        .collect();
    assert_eq!(names.len(), 2, "{names:?}");
    assert!(!names.contains(&"n4".to_owned()), "{names:?}");
    let way = Restart {
        node_id: NodeIdChoice::Fresh,
        ..Restart::default()
    };
    let fresh = world.restart_through(nodes[1], way, Vec::new());
    assert_eq!(stored(&world, fresh), []);
    // The first member finds it at the second's old address.
    let together = world.run_until(seconds(20.0), World::all_alive);
    assert!(together.is_some(), "{:?}", world.matrix());
    assert_eq!(world.status(kept, fresh), Some(Status::Alive));
    let ups = world
        .member_events_of(fresh, EventKind::MemberUp, since)
        .count();
    assert_eq!(ups, 1, "expected one up event and no restart");
}
