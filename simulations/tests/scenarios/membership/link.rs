//! A node marks itself if its own link is faulty, and in none of the situations that look the same.

use std::collections::BTreeSet;

use rumord::internals::member::{Attribute, Status};
use rumord::protocol::EventKind;
use rumord_sim::net::link::{Bursts, Loss};
use rumord_sim::net::rules::{Effect, Hosts, Rule, RuleId, TransportFilter};
use rumord_sim::{Link, Options, ProcessId, World};

use super::stalls::{MINIMUM, allowance};
use crate::support::{datagrams_per_second, seconds, settled_with_watches as settled};

const SEEDS: u64 = 2;

/// The nodes that have done something at any time of an observation.
#[derive(Default, PartialEq, Debug)]
struct Seen {
    marked: BTreeSet<ProcessId>,
    /// Those that have reported packet loss.
    reporting: BTreeSet<ProcessId>,
}

impl Seen {
    fn marks(nodes: &[ProcessId]) -> Self {
        Seen {
            marked: nodes.iter().copied().collect(),
            ..Seen::reports(nodes)
        }
    }

    fn reports(nodes: &[ProcessId]) -> Self {
        Seen {
            marked: BTreeSet::new(),
            reporting: nodes.iter().copied().collect(),
        }
    }

    fn watch(&mut self, world: &mut World, length: f64) {
        let steps = length.ceil();
        for _ in 0..steps as u32 {
            world.run_for(seconds(length / steps));
            for process in world.up() {
                if is_marked(world, process.id, process.id) {
                    self.marked.insert(process.id);
                }
                if process.node.host_loss().is_some() {
                    self.reporting.insert(process.id);
                }
            }
        }
    }

    /// Cuts `side` off for `down` seconds, and then watches for `up` seconds.
    fn cut(&mut self, world: &mut World, side: &[ProcessId], down: f64, up: f64) {
        let rules = world.partition(side);
        self.watch(world, down);
        remove_rules(world, rules);
        self.watch(world, up);
    }
}

fn watch(world: &mut World, length: f64) -> Seen {
    let mut seen = Seen::default();
    seen.watch(world, length);
    seen
}

fn is_marked(world: &World, observer: ProcessId, member: ProcessId) -> bool {
    let name = &world.process(member).name;
    let record = world.process(observer).node.record_of(name);
    let metadata = record.and_then(|record| record.current_metadata());
    metadata.is_some_and(|metadata| metadata.attribute(Attribute::LinkFault).is_some())
}

fn is_marked_everywhere(world: &World, member: ProcessId) -> bool {
    world
        .up()
        .all(|observer| is_marked(world, observer.id, member))
}

/// Loses a `share` of the packets in one direction.
fn lose(
    world: &mut World,
    from: &[ProcessId],
    to: &[ProcessId],
    carried: TransportFilter,
    share: f64,
) -> RuleId {
    let hosts = |ids: &[ProcessId]| Hosts::from_iter(ids.iter().map(|&id| world.address(id)));
    let rule = Rule {
        from: hosts(from),
        to: hosts(to),
        carried,
        effect: Effect::Lose(share),
    };
    world.add_rule(rule)
}

fn lose_between(world: &mut World, one: &[ProcessId], other: &[ProcessId], share: f64) {
    lose(world, one, other, TransportFilter::Everything, share);
    lose(world, other, one, TransportFilter::Everything, share);
}

fn remove_rules(world: &mut World, rules: impl IntoIterator<Item = RuleId>) {
    rules.into_iter().for_each(|rule| world.remove_rule(rule));
}

/// A cluster whose members have these zones.
fn in_zones(seed: u64, zones: &[&str]) -> (World, Vec<ProcessId>) {
    let mut world = World::new(Options::seeded(seed));
    for (zone, number) in zones.iter().zip(1..) {
        world.set_zone(&format!("n{number}"), zone);
    }
    let nodes = world.start_full(zones.len());
    (world, nodes)
}

#[test]
fn a_lossy_host_is_marked_in_either_direction() {
    for (share, median_max) in [(0.5, 30.0), (0.3, 30.0), (0.15, 60.0)] {
        let mut times = Vec::new();
        for seed in 1..=4 * SEEDS {
            let (mut world, nodes) = settled(seed, 6);
            let (host, others) = nodes.split_at(1);
            match seed % 2 {
                0 => lose(&mut world, host, others, TransportFilter::Everything, share),
                _ => lose(&mut world, others, host, TransportFilter::Everything, share),
            };

            let time =
                world.run_until(seconds(300.0), |world| is_marked_everywhere(world, host[0]));
            times.push(time.expect("a mark").as_secs_f64());
            assert_eq!(watch(&mut world, 10.0), Seen::marks(host));
        }

        times.sort_by(f64::total_cmp);
        assert!(times[times.len() / 2] < median_max, "{share}: {times:?}");
    }
}

#[test]
fn the_mark_lasts_as_long_as_the_loss_and_ends_within_two_minutes() {
    let clusters = [
        settled(1, 3),
        settled(2, 8),
        settled(3, 30),
        in_zones(4, &["a", "b", "c"]),
        in_zones(5, &["a", "a", "a", "b", "b", "b"]),
    ];
    for (mut world, nodes) in clusters {
        let rules = world.lose(nodes[0], 0.25);
        assert_eq!(watch(&mut world, 120.0), Seen::marks(&nodes[..1]));
        for _ in 0..60 {
            assert_eq!(watch(&mut world, 5.0), Seen::marks(&nodes[..1]));
        }
        let share = world.process(nodes[0]).node.host_loss().unwrap();
        assert!((0.3..0.6).contains(&share), "{share}");

        remove_rules(&mut world, rules);
        world.run_for(seconds(125.0));
        assert_eq!(watch(&mut world, 10.0), Seen::default());
        assert!(nodes.iter().all(|&id| !is_marked(&world, id, nodes[0])));
    }
}

#[test]
fn two_lossy_hosts_are_both_marked() {
    for seed in 1..=SEEDS {
        let (mut world, nodes) = settled(seed, 6);
        world.lose(nodes[0], 0.2);
        world.lose(nodes[1], 0.2);
        assert_eq!(watch(&mut world, 240.0), Seen::marks(&nodes[..2]));
    }
}

#[test]
fn a_flapping_host_is_marked_and_earns_no_allowance() {
    for count in [3, 6, 14, 30] {
        for seed in 1..=SEEDS {
            let (mut world, nodes) = settled(seed, count);
            let mut seen = Seen::default();
            for _ in 0..4 {
                seen.cut(&mut world, &nodes[..1], 3.0, 3.0);
            }
            assert!(is_marked_everywhere(&world, nodes[0]), "{count}, {seed}");

            for _ in 0..30 {
                let since = world.now();
                seen.cut(&mut world, &nodes[..1], 2.0, 4.3);
                let suspicions = world.member_events_of(nodes[0], EventKind::MemberSuspect, since);
                assert!(suspicions.count() > 0);
                assert!(is_marked_everywhere(&world, nodes[0]));
            }
            assert_eq!(seen, Seen::marks(&nodes[..1]));
            assert_eq!(allowance(&world, nodes[1], nodes[0]), MINIMUM);

            world.run_for(seconds(125.0));
            assert_eq!(watch(&mut world, 10.0), Seen::default());
        }
    }
}

#[test]
fn loss_everywhere_marks_nobody_and_stays_within_the_reserved_rate() {
    for count in [3, 6, 20] {
        for share in [0.01, 0.03, 0.05, 0.1, 0.2] {
            let (mut world, _) = settled(1, count);
            world.set_usual_link(Link::LAN.losing(share));

            for _ in 0..10 {
                let rate = datagrams_per_second(&mut world, seconds(59.0));
                assert!(rate <= 12.0, "{count}, {share}: {rate}");
                assert!(watch(&mut world, 1.0).marked.is_empty(), "{count}, {share}");
            }
        }
    }
}

#[test]
fn heavy_or_bursty_loss_everywhere_marks_nobody() {
    let bursts = |share, mean| {
        let bad_mean = seconds(mean);
        Loss::Bursty(Bursts { share, bad_mean })
    };
    let losses = [Loss::Independent(0.4), bursts(0.1, 1.0), bursts(0.2, 3.0)];

    // Among three members, a single path is all that a node can compare its own with.
    for (count, seeds) in [(3, 20), (6, SEEDS)] {
        for loss in losses {
            for seed in 1..=seeds {
                let (mut world, _) = settled(seed, count);
                world.set_usual_link(Link { loss, ..Link::LAN });
                let seen = watch(&mut world, 600.0);
                assert!(seen.marked.is_empty(), "{count}, {loss:?}, {seed}");
            }
        }
    }
}

#[test]
fn a_lossy_link_between_tagged_sites_blames_no_host() {
    for remote in [1, 2, 3, 6] {
        let zones = [vec!["far"; remote], vec!["near"; 12 - remote]].concat();
        let (mut world, nodes) = in_zones(1, &zones);
        let (far, near) = nodes.split_at(remote);
        lose_between(&mut world, far, near, 0.25);
        assert_eq!(watch(&mut world, 300.0), Seen::default(), "{remote}");
    }
}

#[test]
fn a_lossy_link_between_untagged_sites_marks_nobody() {
    for (remote, count) in [(2, 4), (2, 12), (3, 6), (3, 23)] {
        for share in [0.1, 0.25] {
            for seed in 1..=SEEDS {
                let (mut world, nodes) = settled(seed, count);
                let (far, near) = nodes.split_at(remote);
                lose_between(&mut world, far, near, share);
                let seen = watch(&mut world, 300.0);
                assert!(
                    seen.marked.is_empty(),
                    "{remote} of {count}, {share}, {seed}"
                );
            }
        }
    }
}

#[test]
fn a_lossy_link_between_sites_stays_within_the_reserved_rate() {
    for (remote, count) in [(2, 4), (2, 5), (3, 6), (5, 10), (3, 12), (10, 20)] {
        for share in [0.15, 0.3] {
            for seed in 1..=SEEDS {
                let zones = [vec!["far"; remote], vec!["near"; count - remote]].concat();
                let clusters = [
                    ("tagged", in_zones(seed, &zones)),
                    ("untagged", settled(seed, count)),
                ];
                for (tags, (mut world, nodes)) in clusters {
                    let (far, near) = nodes.split_at(remote);
                    lose_between(&mut world, far, near, share);

                    for minute in 0..5 {
                        let rate = datagrams_per_second(&mut world, seconds(60.0));
                        assert!(
                            rate <= 12.0,
                            "{remote} of {count} {tags}, {share}, seed {seed}, minute {minute}: {rate}"
                        );
                    }
                }
            }
        }
    }
}

#[test]
fn two_agents_behind_one_bad_card_report_it_without_a_mark() {
    for count in [5, 8, 20] {
        for (incoming, outgoing) in [(0.3, 0.0), (0.6, 0.0), (0.4, 0.4)] {
            let (mut world, nodes) = settled(1, count);
            let (behind, others) = nodes.split_at(2);
            lose(
                &mut world,
                others,
                behind,
                TransportFilter::Everything,
                incoming,
            );
            lose(
                &mut world,
                behind,
                others,
                TransportFilter::Everything,
                outgoing,
            );
            let seen = watch(&mut world, 180.0);
            assert_eq!(
                seen,
                Seen::reports(behind),
                "{count}, {incoming}, {outgoing}"
            );
        }
    }
}

#[test]
fn a_bad_switch_under_most_hosts_marks_nobody() {
    for sound in [1, 2] {
        for seed in 1..=SEEDS {
            let (mut world, nodes) = settled(seed, 6);
            let (others, behind) = nodes.split_at(sound);
            lose_between(&mut world, behind, others, 0.2);
            lose(&mut world, behind, behind, TransportFilter::Everything, 0.2);
            assert!(
                watch(&mut world, 600.0).marked.is_empty(),
                "{sound}, {seed}"
            );
        }
    }
}

#[test]
fn one_good_host_among_lossy_ones_is_not_marked() {
    for count in [3, 6] {
        for seed in 1..=SEEDS {
            let (mut world, nodes) = settled(seed, count);
            for &id in &nodes[1..] {
                world.lose(id, 0.2);
            }
            assert!(!watch(&mut world, 600.0).marked.contains(&nodes[0]));
        }
    }
}

#[test]
fn hosts_that_turn_lossy_in_turn_mark_no_other() {
    for length in [4.0, 15.0, 40.0] {
        for seed in 1..=SEEDS {
            let (mut world, nodes) = settled(seed, 6);
            let mut seen = Seen::default();
            for id in nodes[2..].repeat(3) {
                let rules = world.lose(id, 0.3);
                seen.watch(&mut world, length);
                remove_rules(&mut world, rules);
            }
            assert!(nodes[..2].iter().all(|id| !seen.marked.contains(id)));
        }
    }
}

#[test]
fn switches_that_reboot_in_turn_twice_mark_nobody() {
    for per_switch in [1, 2, 3, 6] {
        for length in [3.0, 12.0] {
            let (mut world, nodes) = settled(1, 6);
            let mut seen = Seen::default();
            for _ in 0..2 {
                for hosts in nodes.chunks(per_switch) {
                    let cuts = Vec::from_iter(hosts.iter().flat_map(|&id| world.partition(&[id])));
                    seen.watch(&mut world, length);
                    remove_rules(&mut world, cuts);
                    seen.watch(&mut world, 4.0);
                }
            }
            seen.watch(&mut world, 60.0);
            assert!(seen.marked.is_empty(), "{per_switch}, {length}");
        }
    }
}

/// The first cut starts a test, into which the second falls.
#[test]
fn one_or_two_cuts_mark_nobody() {
    for count in [3, 8] {
        for length in [0.7, 2.0, 4.0, 40.0] {
            for pause in [3.0, 6.0, 200.0] {
                let (mut world, nodes) = settled(1, count);
                world.set_usual_link(Link::LAN.losing(0.01));
                let mut seen = Seen::default();
                seen.cut(&mut world, &nodes[..1], length, pause);
                seen.cut(&mut world, &nodes[..1], length, 60.0);
                assert_eq!(seen, Seen::default(), "{count}, {length}, {pause}");
            }
        }
    }
}

#[test]
fn a_flapping_link_between_groups_marks_nobody() {
    for (count, side) in [(4, 2), (6, 3), (20, 10), (23, 3)] {
        let (mut world, nodes) = settled(1, count);
        let mut seen = Seen::default();
        for _ in 0..30 {
            seen.cut(&mut world, &nodes[..side], 3.0, 3.0);
        }
        assert!(seen.marked.is_empty(), "{side} of {count}");
    }
}

/// A suspended host drops its packets, as does a stalled one whose buffer is full.
#[test]
fn suspends_and_stalls_that_drop_packets_mark_nobody() {
    for count in [3, 6] {
        for (length, pause) in [(0.3, 0.4), (1.0, 0.7), (3.0, 3.0), (20.0, 10.0)] {
            let (mut world, nodes) = settled(1, count);
            let mut seen = Seen::default();
            for _ in 0..(200.0 / (length + pause)) as u32 {
                world.outage(nodes[0], seconds(length));
                seen.watch(&mut world, length + pause);
            }
            assert_eq!(seen, Seen::default(), "{count}, {length}");
        }
    }
}

#[test]
fn a_starved_host_that_drops_datagrams_is_not_marked() {
    for seed in 1..=SEEDS {
        let (mut world, nodes) = settled(seed, 6);
        lose(
            &mut world,
            &nodes[1..],
            &nodes[..1],
            TransportFilter::Datagrams,
            0.3,
        );
        world.starve(nodes[0], seconds(600.0));
        assert!(watch(&mut world, 600.0).marked.is_empty());
    }
}

#[test]
fn lossy_udp_is_reported_without_a_mark() {
    for share in [0.25, 0.5] {
        let (mut world, nodes) = settled(1, 6);
        let (host, others) = nodes.split_at(1);
        let rule = lose(&mut world, others, host, TransportFilter::Datagrams, share);
        assert_eq!(watch(&mut world, 600.0), Seen::reports(host));

        world.remove_rule(rule);
        world.run_for(seconds(120.0));
        assert_eq!(watch(&mut world, 10.0), Seen::default());
    }
}

#[test]
fn blocked_udp_is_no_packet_loss() {
    for blocked in 1..=3 {
        for is_mute in [false, true] {
            let (mut world, nodes) = settled(1, 4);
            let mut rules = Vec::new();
            for &id in &nodes[..blocked] {
                rules.push(world.block_inbound(id, TransportFilter::Datagrams));
                rules.extend(is_mute.then(|| world.block_outbound(id, TransportFilter::Datagrams)));
            }
            assert_eq!(watch(&mut world, 150.0), Seen::default());

            remove_rules(&mut world, rules);
            assert_eq!(watch(&mut world, 60.0), Seen::default());
        }
    }
}

#[test]
fn one_bad_path_blames_neither_end() {
    for count in [2, 3] {
        let (mut world, nodes) = settled(1, count);
        lose_between(&mut world, &nodes[..1], &nodes[1..2], 0.25);
        assert_eq!(watch(&mut world, 300.0), Seen::default());
    }

    let (mut world, nodes) = settled(1, 2);
    let mut seen = Seen::default();
    for _ in 0..20 {
        seen.cut(&mut world, &nodes[..1], 3.0, 3.0);
    }
    assert_eq!(seen, Seen::default());
}

#[test]
fn an_overloaded_host_starts_no_test() {
    let ((), situations) = rumord::internals::situation::record(|| {
        let (mut world, nodes) = settled(1, 6);
        world.starve(nodes[0], seconds(300.0));
        world.run_for(seconds(10.0));
        lose(
            &mut world,
            &nodes[1..],
            &nodes[..1],
            TransportFilter::Everything,
            0.3,
        );
        world.run_for(seconds(200.0));
    });
    assert!(!situations.contains("link-is-tested"));
}

#[test]
fn stalls_and_failures_start_no_test() {
    let ((), situations) = rumord::internals::situation::record(|| {
        let (mut world, nodes) = settled(1, 8);
        for length in [0.3, 1.5, 4.0, 20.0].repeat(5) {
            nodes[4..]
                .iter()
                .for_each(|&id| world.pause(id, seconds(length)));
            world.run_for(seconds(length + 3.3));
        }

        nodes[4..].iter().for_each(|&id| world.fail_host(id));
        world.run_for(seconds(60.0));
        assert!(world.everyone_sees(nodes[4], Status::Dead));
    });
    assert!(!situations.contains("link-is-tested"));
}
