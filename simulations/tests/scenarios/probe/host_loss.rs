//! A node reports lasting packet loss only if its own host is the cause.

use std::collections::BTreeSet;

use rumord_sim::net::rules::{Effect, Hosts, Rule, TransportFilter};
use rumord_sim::{Link, Options, ProcessId, World};

use crate::support::{seconds, settled};

/// The nodes that report loss at any time within the next `length` seconds.
fn reporters(world: &mut World, length: u32) -> Vec<ProcessId> {
    let mut all = BTreeSet::new();
    for _ in 0..length {
        world.run_for(seconds(1.0));
        let lossy = world
            .up()
            .filter(|process| process.node.host_loss().is_some());
        all.extend(lossy.map(|process| process.id));
    }
    all.into_iter().collect()
}

/// Loses a `share` of the packets in one direction.
fn lose(world: &mut World, from: &[ProcessId], to: &[ProcessId], share: f64) {
    let hosts = |ids: &[ProcessId]| Hosts::from_iter(ids.iter().map(|&id| world.address(id)));
    let rule = Rule {
        from: hosts(from),
        to: hosts(to),
        carried: TransportFilter::Everything,
        effect: Effect::Lose(share),
    };
    world.add_rule(rule);
}

/// Twelve members, of which the first `remote` have a zone of their own.
fn two_zones(remote: usize) -> (World, Vec<ProcessId>) {
    let mut world = World::new(Options::seeded(1));
    for number in 1..=12 {
        world.set_zone(
            &format!("n{number}"),
            if number <= remote { "far" } else { "near" },
        );
    }
    let nodes = world.start_full(12);
    (world, nodes)
}

#[test]
fn only_the_lossy_host_reports_and_only_while_the_loss_lasts() {
    for (mut world, nodes) in [settled(1, 3), settled(2, 8), settled(3, 30), two_zones(6)] {
        let rules = world.lose(nodes[0], 0.25);
        assert_eq!(reporters(&mut world, 120), nodes[..1]);
        for _ in 0..30 {
            assert_eq!(reporters(&mut world, 10), nodes[..1]);
        }
        let share = world.process(nodes[0]).node.host_loss().unwrap();
        assert!((0.3..0.6).contains(&share), "{share}");

        rules.into_iter().for_each(|rule| world.remove_rule(rule));
        world.run_for(seconds(120.0));
        assert_eq!(reporters(&mut world, 10), []);
    }
}

#[test]
fn loss_in_one_direction_is_reported() {
    let (mut world, nodes) = settled(1, 6);
    lose(&mut world, &nodes[1..], &nodes[..1], 0.25);
    assert_eq!(reporters(&mut world, 150), nodes[..1]);
}

#[test]
fn two_agents_behind_one_bad_card_both_report() {
    for count in [5, 8, 20] {
        for outgoing in [0.0, 0.9] {
            let (mut world, nodes) = settled(1, count);
            let (behind, others) = nodes.split_at(2);
            lose(&mut world, others, behind, 0.9);
            lose(&mut world, behind, others, outgoing);
            assert_eq!(reporters(&mut world, 180), behind, "{count} {outgoing}");
        }
    }
}

#[test]
fn a_bad_link_between_sites_blames_no_host() {
    for remote in [1, 2, 3, 6] {
        let (mut world, nodes) = two_zones(remote);
        let (far, near) = nodes.split_at(remote);
        lose(&mut world, far, near, 0.25);
        lose(&mut world, near, far, 0.25);
        assert_eq!(reporters(&mut world, 300), []);
    }
}

#[test]
fn one_lossy_path_blames_neither_end() {
    let (mut world, nodes) = settled(1, 2);
    world.lose(nodes[0], 0.25);
    assert_eq!(reporters(&mut world, 200), []);
}

#[test]
fn stalls_a_cut_failures_and_slight_loss_blame_no_host() {
    for count in [3, 8] {
        let (mut world, nodes) = settled(1, count);
        world.set_usual_link(Link::LAN.losing(0.01));
        for _ in 0..60 {
            nodes[1..]
                .iter()
                .for_each(|&id| world.pause(id, seconds(1.5)));
            assert_eq!(reporters(&mut world, 3), [], "stalls");
        }

        let cut = world.partition(&nodes[..1]);
        assert_eq!(reporters(&mut world, 40), [], "during a cut");
        cut.into_iter().for_each(|rule| world.remove_rule(rule));
        assert_eq!(reporters(&mut world, 130), [], "after a cut");

        nodes[2..].iter().for_each(|&id| world.fail_host(id));
        assert_eq!(reporters(&mut world, 130), [], "failures");
    }
}

#[test]
fn blocked_udp_is_no_packet_loss() {
    for blocked in 1..=3 {
        let (mut world, nodes) = settled(1, 4);
        for &id in &nodes[..blocked] {
            world.block_inbound(id, TransportFilter::Datagrams);
            world.block_outbound(id, TransportFilter::Datagrams);
        }
        assert_eq!(reporters(&mut world, 150), []);
    }
}

#[test]
fn udp_that_is_blocked_in_one_direction_is_no_packet_loss() {
    let (mut world, nodes) = settled(1, 4);
    let rules = [nodes[2], nodes[3]].map(|id| world.block_inbound(id, TransportFilter::Datagrams));
    assert_eq!(reporters(&mut world, 150), []);

    rules.into_iter().for_each(|rule| world.remove_rule(rule));
    assert_eq!(reporters(&mut world, 60), []);
}
