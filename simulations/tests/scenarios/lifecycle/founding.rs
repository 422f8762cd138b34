//! Joiners that list each other as seeds found a cluster only if there is none.

use std::net::SocketAddr;

use rumord::protocol::ClusterView::Whole;
use rumord_sim::{Options, ProcessId, Start, World};

use super::views::{view, watching};
use crate::support::seconds;

/// Starts nodes at new addresses, which join through each other and the `others`.
fn deploy(world: &mut World, names: &[&str], others: &[ProcessId]) -> Vec<ProcessId> {
    let new = (1..).map(|host| SocketAddr::from(([10, 99, 0, host], 7480)));
    let others = others.iter().map(|&id| world.address(id));
    let seeds = Vec::from_iter(new.take(names.len()).chain(others));
    let start = |(name, &address): (&&str, _)| {
        world.start(Start {
            address: Some(address),
            ..Start::named(name).joining(seeds.clone())
        })
    };
    names.iter().zip(&seeds).map(start).collect()
}

fn have_formed(world: &World, nodes: &[ProcessId]) -> bool {
    let lists_all = |id| nodes.iter().all(|&it| world.status(id, it).is_some());
    nodes
        .iter()
        .all(|&id| view(world, id) == Whole && lists_all(id))
}

#[test]
fn replacements_found_no_cluster_beside_the_running_one() {
    for names in [["n4", "n5"], ["n4", "n6"], ["n6", "n7"]] {
        for seed in 1..=20 {
            let (mut world, nodes) = watching(seed, 5);
            nodes[3..].iter().for_each(|&id| world.fail_host(id));
            let new = deploy(&mut world, &names, &nodes[..3]);
            let split = world.run_until(seconds(7.0), |world| {
                let is_apart =
                    |id| view(world, id) == Whole && world.status(id, nodes[0]).is_none();
                new.iter().copied().any(is_apart)
            });
            assert_eq!(split, None, "{names:?}, seed {seed}");
            assert!(have_formed(&world, &[&nodes[..3], &new].concat()));
        }
    }
}

#[test]
fn a_first_deployment_waits_for_no_timeout() {
    for count in 2..=5 {
        for seed in 1..=20 {
            let mut world = World::new(Options::seeded(seed));
            let nodes = deploy(&mut world, &["a", "b", "c", "d", "e"][..count], &[]);
            world.run_for(seconds(0.05));
            assert!(have_formed(&world, &nodes), "{count} nodes, seed {seed}");
        }
    }
}

#[test]
fn frozen_seeds_delay_a_first_deployment_only_briefly() {
    for seed in 1..=20 {
        let (mut world, frozen) = watching(seed, 2);
        frozen.iter().for_each(|&id| world.pause(id, seconds(60.0)));
        let nodes = deploy(&mut world, &["a", "b", "c"], &frozen);
        world.run_for(seconds(1.0));
        assert!(have_formed(&world, &nodes), "seed {seed}");
    }
}

#[test]
fn joiners_found_a_cluster_once_the_deciding_seeds_have_exited() {
    for seed in 1..=10 {
        let (mut world, nodes) = watching(seed, 5);
        nodes[3..].iter().for_each(|&id| world.fail_host(id));
        let new = deploy(&mut world, &["n4", "n5"], &nodes[..3]);
        world.run_for(seconds(2.0));
        nodes[..3].iter().for_each(|&id| world.exit(id));
        world.run_for(seconds(0.1));
        assert!(have_formed(&world, &new), "seed {seed}");
    }
}
