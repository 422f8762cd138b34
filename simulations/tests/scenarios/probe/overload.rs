//! Overload delays verdicts, causes no false deaths and ends by itself.

use std::time::Duration;

use rumord::internals::protocol::{Config, Direction, EventKind, Transport};
use rumord::internals::situation;
use rumord::internals::wire::MessageKind;
use rumord::time::Instant;
use rumord_sim::engine::world::CpuId;
use rumord_sim::net::bottleneck::Bottleneck;
use rumord_sim::{Hosts, Latency, Lateness, Link, Options, ProcessId, Start, World};

use crate::support::{checking, datagrams_per_second, deaths, other_deaths, seconds, sent};

const MEMBERS: usize = 60;
/// At this cost, the idle cluster uses a quarter of its CPU.
const MESSAGE_COST: Duration = Duration::from_micros(500);

fn world(seed: u64, count: usize) -> World {
    World::new(Options {
        checking: checking(count),
        ..Options::seeded(seed)
    })
}

fn cluster(seed: u64, count: usize) -> (World, Vec<ProcessId>) {
    let mut world = world(seed, count);
    let nodes = world.start_full(count);
    world.run_for(seconds(10.0));
    (world, nodes)
}

fn share_cpu(world: &mut World, nodes: &[ProcessId]) -> CpuId {
    let cpu = world.add_cpu(MESSAGE_COST);
    nodes.iter().for_each(|&id| world.assign_cpu(id, cpu));
    cpu
}

/// Limits the whole network to `rate` datagrams per member and second.
fn limit_network(world: &mut World, rate: u32) {
    let packet_time = seconds(1.0) / (rate * MEMBERS as u32);
    world.set_bottlenecks(vec![Bottleneck::new(
        Hosts::All,
        Hosts::All,
        packet_time,
        64,
    )]);
}

/// Like `World::run_until`, but evaluates an expensive condition only four times a second.
#[track_caller]
fn wait(world: &mut World, bound: f64, holds: impl Fn(&World) -> bool) -> Duration {
    let start = world.now();
    while !holds(world) {
        assert!(world.now().since(start) < seconds(bound), "timed out");
        world.run_for(seconds(0.25));
    }
    world.now().since(start)
}

/// Crashes a quarter of the members and waits until they, and no others, are dead everywhere.
#[track_caller]
fn crash_quarter(world: &mut World, nodes: &[ProcessId], bound: f64) -> Duration {
    let victims = &nodes[..nodes.len() / 4];
    victims.iter().for_each(|&id| world.crash(id));
    let elapsed = wait(world, bound, |world| {
        victims.iter().all(|&id| world.everyone_marks_dead(id))
    });
    assert_eq!(other_deaths(world, Instant::ORIGIN, victims), [""; 0]);
    elapsed
}

fn backing_off(world: &World) -> usize {
    world
        .up()
        .filter(|it| it.node.probe_load().backoff > 1)
        .count()
}

#[track_caller]
fn assert_returns_to_idle(world: &mut World) {
    world.run_for(seconds(30.0));
    let rate = datagrams_per_second(world, seconds(10.0));
    assert!(rate < 3.0, "{rate} datagrams per member and second");
    assert!(world.all_alive());
}

#[test]
fn a_mass_failure_on_a_shared_cpu_is_detected() {
    for seed in 1..=3 {
        let (mut world, nodes) = cluster(seed, MEMBERS);
        share_cpu(&mut world, &nodes);
        crash_quarter(&mut world, &nodes, 30.0);
        assert_returns_to_idle(&mut world);
    }
}

#[test]
fn traffic_returns_to_idle_after_cpu_overload() {
    for slowdown in [3, 5, 10, 30] {
        let (mut world, nodes) = cluster(slowdown.into(), MEMBERS);
        let cpu = share_cpu(&mut world, &nodes);
        world.set_message_cost(cpu, MESSAGE_COST * slowdown);
        world.run_for(seconds(60.0));
        assert!(backing_off(&world) > 0, "slowdown {slowdown}");
        world.set_message_cost(cpu, MESSAGE_COST);
        assert_returns_to_idle(&mut world);
        assert_eq!(deaths(&world, Instant::ORIGIN), [""; 0]);
    }
}

/// The link stays narrow afterwards, so that retries alone could keep its queue full.
#[test]
fn traffic_returns_to_idle_after_link_congestion() {
    for seed in 1..=3 {
        let (mut world, _) = cluster(seed, MEMBERS);
        limit_network(&mut world, 2);
        world.run_for(seconds(60.0));
        assert!(backing_off(&world) > MEMBERS / 2);
        limit_network(&mut world, 12);
        assert_returns_to_idle(&mut world);
        assert_eq!(deaths(&world, Instant::ORIGIN), [""; 0]);
    }
}

#[test]
fn cpu_overload_is_not_taken_for_a_firewall() {
    let (mut world, nodes) = cluster(1, MEMBERS);
    let cpu = share_cpu(&mut world, &nodes);
    world.set_message_cost(cpu, MESSAGE_COST * 10);

    let ((), situations) = situation::record(|| world.run_for(seconds(60.0)));
    assert!(!situations.contains("member-needs-tcp"));
}

/// This link drops most datagrams and passes TCP, so it looks like a firewall until a node backs off.
#[test]
fn link_congestion_starts_no_syncs_over_tcp() {
    let (mut world, _) = cluster(1, MEMBERS);
    limit_network(&mut world, 2);
    world.run_for(seconds(60.0));

    let sent = |kind| {
        world.total(|stats| {
            stats
                .messages
                .get((Direction::Sent, kind, Transport::Stream))
        })
    };
    assert!(sent(MessageKind::Ack) > 0);
    assert_eq!(sent(MessageKind::Digest), 0);
}

#[test]
fn nodes_whose_timers_are_always_late_reach_verdicts() {
    for tick in [0.3, 0.7, 1.3] {
        let (mut world, nodes) = cluster(1, 20);
        for &id in &nodes {
            world.delay_timers(id, Lateness::Grid(seconds(tick)));
        }
        crash_quarter(&mut world, &nodes, 90.0);
    }
}

#[test]
fn starved_nodes_reach_verdicts() {
    let (mut world, nodes) = cluster(1, 20);
    nodes
        .iter()
        .for_each(|&id| world.starve(id, seconds(600.0)));
    world.run_for(seconds(30.0));
    crash_quarter(&mut world, &nodes, 60.0);
}

#[test]
fn a_mass_failure_causes_little_traffic() {
    let (mut world, nodes) = cluster(1, 200);
    let before = sent(&world).0;
    let elapsed = crash_quarter(&mut world, &nodes, 10.0);
    let rate = (sent(&world).0 - before) as f64 / 200.0 / elapsed.as_secs_f64();
    assert!(rate < 30.0, "{rate} datagrams per member and second");
}

#[test]
fn packet_loss_and_one_slow_member_cause_no_backoff_in_others() {
    let (mut world, nodes) = cluster(1, 20);
    world.set_usual_link(Link::LAN.losing(0.3));
    world.starve(nodes[0], seconds(60.0));
    for _ in 0..60 {
        world.run_for(seconds(1.0));
        for &id in &nodes[1..] {
            assert_eq!(world.process(id).node.probe_load().backoff, 1);
        }
    }
}

#[test]
fn a_join_storm_is_pushed_in_batches() {
    let mut world = world(1, 200);
    let seed = world.start(Start::named("n1"));
    let join = [world.address(seed)];
    for n in 2..=200 {
        world.start(Start::named(&format!("n{n}")).joining(join));
        world.run_for(seconds(0.02));
    }
    wait(&mut world, 1.0, World::all_alive);
    let datagrams = sent(&world).0 / 200;
    assert!(datagrams < 250, "{datagrams} per member");
}

/// The minority backs off, and may have reached no verdicts of its own when the partition heals.
#[test]
fn a_partition_on_slow_links_causes_no_deaths_within_the_minority() {
    for seed in 1..=30 {
        let (mut world, nodes) = cluster(seed, 6);
        let latency = Latency {
            median: seconds(0.06),
            sigma: 0.1,
        };
        world.set_usual_link(Link {
            latency,
            ..Link::LAN
        });
        world.run_for(seconds(20.0));
        let minority = &nodes[4..];
        let rules = world.partition(minority);
        world.run_for(seconds(12.0));
        rules.into_iter().for_each(|rule| world.remove_rule(rule));
        wait(&mut world, 10.0, World::all_alive);
        for &id in minority {
            let mut verdicts = world.member_events_of(id, EventKind::MemberDead, Instant::ORIGIN);
            assert!(
                !verdicts.any(|it| minority.contains(&it.observer)),
                "seed {seed}"
            );
        }
    }
}

/// Back-off makes relays expensive, and pings to the crashed members must not use up their budget.
#[test]
fn two_survivors_that_back_off_find_each_other() {
    for seed in 1..=30 {
        let mut world = World::new(Options {
            config: Config::local(),
            link: Link {
                latency: Latency::WAN,
                ..Link::LAN
            },
            ..Options::seeded(seed)
        });
        let nodes = world.start_full(24);
        world.run_for(seconds(30.0));
        assert!(backing_off(&world) > 0, "seed {seed}");
        let victims = &nodes[2..];
        victims.iter().for_each(|&id| world.crash(id));
        wait(&mut world, 90.0, |world| {
            world.up().all(|it| !it.node.state().isolated)
                && victims.iter().all(|&id| world.everyone_marks_dead(id))
        });
    }
}
