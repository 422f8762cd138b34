//! The accuracy and cost of network coordinates.

use rumord::internals::protocol::{Command, Config, Coordinates, Direction, Transport};
use rumord::internals::wire::MessageKind;
use rumord_sim::engine::world::{Checking, Recording};
use rumord_sim::{Hosts, Latency, Link, Options, ProcessId, World};

use crate::support::{quiet_cluster, seconds, sent, settled};

/// Round trips between three regions, in seconds. Member `i` is in region `i % 3`.
const REGIONS: [[f64; 3]; 3] = [
    [0.001, 0.07, 0.15],
    [0.07, 0.001, 0.21],
    [0.15, 0.21, 0.001],
];

fn three_regions(seed: u64, count: usize) -> (World, Vec<ProcessId>) {
    let mut world = World::new(Options {
        config: Config::wan(),
        recording: Recording::Nothing,
        checking: Checking::Nothing,
        ..Options::seeded(seed)
    });
    let nodes = world.start_full(count);
    let hosts = [0, 1, 2].map(|region| {
        Hosts::Only(
            nodes[region..]
                .iter()
                .step_by(3)
                .map(|&node| world.address(node))
                .collect(),
        )
    });
    for (from, rtts) in hosts.iter().zip(REGIONS) {
        for (to, rtt) in hosts.iter().zip(rtts) {
            let latency = Latency {
                median: seconds(rtt / 2.0),
                sigma: 0.05,
            };
            world.set_link(
                from.clone(),
                to.clone(),
                Link {
                    latency,
                    ..Link::LAN.losing(0.01)
                },
            );
        }
    }
    (world, nodes)
}

fn refreshed(world: &mut World, node: ProcessId) -> Coordinates {
    world.command(node, Command::RefreshCoordinates);
    world.run_for(seconds(1.0));
    world.process(node).node.coordinates().clone()
}

/// The median relative error of the first node's predictions, over the pairs that `actual` covers.
fn median_error(
    world: &mut World,
    nodes: &[ProcessId],
    actual: impl Fn(usize, usize) -> Option<f64>,
) -> f64 {
    let coordinates = refreshed(world, nodes[0]);
    let name = |index: usize| &world.process(nodes[index]).name;
    let pairs = (0..nodes.len()).flat_map(|a| (0..a).map(move |b| (a, b)));
    let error = |(a, b)| {
        let predicted = coordinates
            .rtt(name(a), name(b))
            .expect("both coordinates are known");
        Some((predicted.as_secs_f64() / actual(a, b)? - 1.0).abs())
    };
    let mut errors: Vec<f64> = pairs.filter_map(error).collect();
    errors.sort_by(f64::total_cmp);
    errors[errors.len() / 2]
}

#[test]
fn predictions_across_three_regions_are_accurate() {
    for (seed, count) in [(1, 9), (2, 99), (3, 300)] {
        let (mut world, nodes) = three_regions(seed, count);
        let fingerprint = world.process(nodes[0]).node.fingerprint();
        for minutes in [5, 10] {
            world.run_for(seconds(298.0));
            let all = median_error(&mut world, &nodes, |a, b| Some(REGIONS[a % 3][b % 3]));
            let local = median_error(&mut world, &nodes, |a, b| (a % 3 == b % 3).then_some(0.001));
            println!(
                "N = {count}, {minutes} min: median error {:.1} %",
                100.0 * all
            );
            println!("  within a region: {local:.1} ms");
            assert!(all < 0.15);
        }

        let coordinates = refreshed(&mut world, nodes[0]);
        let origin = world.process(nodes[0]);
        let mut members: Vec<_> = nodes
            .iter()
            .map(|&node| &world.process(node).name)
            .enumerate()
            .collect();
        coordinates.sort_nearest(&origin.name, &mut members, |(_, name)| name);
        assert!(members.is_sorted_by_key(|(index, _)| index % 3));
        assert_eq!(origin.node.fingerprint(), fingerprint);
    }
}

#[test]
fn pauses_do_not_distort_a_lan() {
    let (mut world, nodes) = quiet_cluster(1, 30);
    world.run_for(seconds(60.0));
    for &node in &nodes {
        world.pause(node, seconds(0.8));
        world.run_for(seconds(1.0));
    }
    let error = median_error(&mut world, &nodes, |_, _| Some(0.0005));
    println!("LAN after pauses: median error {:.1} %", 100.0 * error);
    assert!(error < 0.5);
}

#[test]
fn coordinates_add_little_to_idle_traffic() {
    /// The sizes of the coordinate on an ack, and of the IP and UDP headers.
    const EXTENSION: u64 = 14;
    const HEADERS: u64 = 28;
    let bytes = |world: &World| {
        let acks = (Direction::Sent, MessageKind::Ack, Transport::Datagram);
        let (datagrams, payload) = sent(world);
        [
            EXTENSION * world.total(|stats| stats.messages.get(acks)),
            payload + HEADERS * datagrams,
        ]
    };
    for count in [3, 20, 100] {
        let (mut world, _) = settled(1, count);
        let before = bytes(&world);
        world.run_for(seconds(100.0));
        let [added, total] = [0, 1].map(|i| (bytes(&world)[i] - before[i]) as f64);
        let percent = 100.0 * added / (total - added);
        println!("N = {count}: coordinates add {percent:.1} % to idle traffic");
        assert!(percent <= 10.0);
    }
}
