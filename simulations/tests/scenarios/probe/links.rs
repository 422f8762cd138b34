//! One-way links and links that carry only TCP.

use rumord::protocol::EventKind;
use rumord::time::Instant;
use rumord_sim::{Effect, Hosts, ProcessId, Rule, TransportFilter, World};

use crate::support::{datagrams_per_second, deaths, other_deaths, seconds, settled};

/// A broken link costs only a few indirect probes. Their misses must not reopen a cleared
/// suspicion.
fn assert_calm(datagrams_per_second: f64) {
    assert!(datagrams_per_second < 8.0, "{datagrams_per_second}");
}

/// Breaks links in a settled cluster and checks that it stays stable for two minutes.
fn assert_bridged(count: usize, break_links: impl Fn(&mut World, &[ProcessId])) {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, count);
        break_links(&mut world, &nodes);
        assert_calm(datagrams_per_second(&mut world, seconds(120.0)));
        let dead = deaths(&world, Instant::ORIGIN);
        assert_eq!(dead, [""; 0], "seed {seed}, N = {count}");
        assert!(world.all_alive(), "seed {seed}: {:?}", world.matrix());
    }
}

#[test]
fn indirect_probes_bridge_a_one_way_cut() {
    for count in [3, 5] {
        assert_bridged(count, |world, nodes| {
            world.cut(nodes[0], nodes[1], TransportFilter::Datagrams);
        });
    }
}

#[test]
fn two_members_without_a_direct_link_stay_alive() {
    for carried in [TransportFilter::Datagrams, TransportFilter::Everything] {
        assert_bridged(5, |world, nodes| {
            world.cut(nodes[0], nodes[1], carried);
            world.cut(nodes[1], nodes[0], carried);
        });
    }
}

/// Two members alone cannot distinguish a crash from a broken link. A third member can.
#[test]
fn a_broken_link_causes_a_death_only_without_a_third_member() {
    for count in [2, 3] {
        let (mut world, nodes) = settled(3, count);
        let since = world.now();
        let rules = [(0, 1), (1, 0)].map(|(from, to)| {
            let (from, to) = (nodes[from], nodes[to]);
            world.cut(from, to, TransportFilter::Everything)
        });
        world.run_for(seconds(10.0));
        let expected = if count == 2 { 2 } else { 0 };
        assert_eq!(deaths(&world, since).len(), expected, "N = {count}");
        rules.into_iter().for_each(|rule| world.remove_rule(rule));
        let healed = world.run_until(seconds(10.0), World::all_alive);
        assert!(healed.is_some(), "N = {count}: {:?}", world.matrix());
    }
}

#[test]
fn tcp_probes_keep_members_alive_when_udp_is_blocked() {
    for count in [2, 3, 5] {
        assert_bridged(count, |world, nodes| {
            world.block_inbound(nodes[1], TransportFilter::Datagrams);
            world.block_outbound(nodes[1], TransportFilter::Datagrams);
        });
    }
}

/// The node keeps sending pings, but those do not prove that it is reachable.
#[test]
fn a_deaf_node_is_declared_dead_and_spreads_no_verdicts() {
    for count in [5, 20] {
        for seed in 1..=5 {
            let (mut world, nodes) = settled(seed, count);
            let (deaf, since) = (nodes[2], world.now());
            world.block_inbound(deaf, TransportFilter::Everything);
            let buried = world.run_until(seconds(10.0), |world| world.everyone_marks_dead(deaf));
            assert!(buried.is_some(), "seed {seed}: {:?}", world.matrix());
            world.run_for(seconds(60.0));
            assert_eq!(other_deaths(&world, since, &[deaf]), [""; 0], "seed {seed}");
            assert!(world.process(deaf).node.state().isolated);
        }
    }
}

/// A node loses its link while it suspects a paused member, and so misses the refutation. The heartbeats that
/// it misses meanwhile must not count against the member.
#[test]
fn a_reconnected_node_does_not_bury_a_member_that_has_resumed() {
    for (count, pause, outage) in [(3, 2.5, 4.0), (3, 4.8, 4.0), (6, 2.5, 20.0)] {
        for seed in 1..=100 {
            let (mut world, nodes) = settled(seed, count);
            let deaf = nodes[2];
            world.pause(nodes[0], seconds(pause));
            world.run_for(seconds(pause - 0.05));

            let rule = world.block_inbound(deaf, TransportFilter::Everything);
            world.run_for(seconds(outage));
            let reconnected = world.now();
            world.remove_rule(rule);
            world.run_for(seconds(10.0));

            let wrong = other_deaths(&world, reconnected, &[deaf]);
            assert_eq!(wrong, [""; 0], "seed {seed}, N = {count}, {pause} s");
        }
    }
}

#[test]
fn a_reconnected_node_completes_the_verdict_on_a_crashed_member() {
    for outage in [4.0, 20.0] {
        for seed in 1..=20 {
            let (mut world, nodes) = settled(seed, 3);
            world.fail_host(nodes[0]);
            world.run_for(seconds(2.5));

            let rule = world.block_inbound(nodes[2], TransportFilter::Everything);
            world.run_for(seconds(outage));
            world.remove_rule(rule);
            world.run_for(seconds(5.0));

            assert!(
                world.everyone_marks_dead(nodes[0]),
                "seed {seed}, {outage} s"
            );
            assert!(world.all_alive(), "seed {seed}: {:?}", world.matrix());
        }
    }
}

/// The node receives everything, but its own packets are lost.
#[test]
fn a_mute_node_is_declared_dead_and_spreads_no_verdicts() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 20);
        let (mute, since) = (nodes[2], world.now());
        world.block_outbound(mute, TransportFilter::Everything);
        let buried = world.run_until(seconds(10.0), |world| world.everyone_marks_dead(mute));
        assert!(buried.is_some(), "seed {seed}: {:?}", world.matrix());
        world.run_for(seconds(60.0));
        assert_eq!(other_deaths(&world, since, &[mute]), [""; 0], "seed {seed}");
    }
}

/// Everything is held back for three seconds and then arrives at once.
#[test]
fn held_datagrams_that_arrive_late_cause_no_deaths() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 10);
        let hold = world.add_rule(Rule {
            from: Hosts::All,
            to: Hosts::one(world.address(nodes[4])),
            carried: TransportFilter::Datagrams,
            effect: Effect::Hold,
        });
        world.run_for(seconds(3.0));
        world.remove_rule(hold);
        world.run_for(seconds(20.0));
        assert_eq!(deaths(&world, Instant::ORIGIN), [""; 0], "seed {seed}");
        assert!(world.all_alive());
        let restarted =
            world.member_events_of(nodes[4], EventKind::MemberRestarted, Instant::ORIGIN);
        assert_eq!(restarted.count(), 0);
    }
}
