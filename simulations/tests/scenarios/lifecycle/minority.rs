//! Restarted nodes that find each other, but not most of their saved peers.

use rumord::internals::member::{Attribute, Status};
use rumord::protocol::ClusterView::{Alone, Whole};
use rumord::protocol::{Forgetting, MetadataChange};
use rumord_sim::{ProcessId, Restart, RuleId, Start, World};

use super::views::{expecting_scale_downs, force_forget, leave, scale_down, view, watching};
use crate::support::seconds;

/// The seconds in which hosts that start together serve their cluster, if some of its members are missing.
const PROMPTLY: f64 = 3.0;

type Stop = fn(&mut World, &[ProcessId]);

const STOPS: [(&str, Stop); 4] = [
    ("leave together", leave_together),
    ("leave in turn", leave_in_turn),
    ("announce a restart", announce_restarts),
    ("lose power", lose_power),
];

fn leave_together(world: &mut World, hosts: &[ProcessId]) {
    for &id in hosts {
        world.leave(id, seconds(1.0));
    }
    world.run_for(seconds(1.5));
    hosts.iter().for_each(|&id| world.exit(id));
}

fn leave_in_turn(world: &mut World, hosts: &[ProcessId]) {
    hosts.iter().for_each(|&id| leave(world, id));
}

fn announce_restarts(world: &mut World, hosts: &[ProcessId]) {
    hosts.iter().for_each(|&id| scale_down(world, id));
}

fn lose_power(world: &mut World, hosts: &[ProcessId]) {
    hosts.iter().for_each(|&id| world.fail_host(id));
}

fn start(world: &mut World, hosts: &[ProcessId], seeds: &[ProcessId]) -> Vec<ProcessId> {
    let join = Vec::from_iter(seeds.iter().map(|&id| world.address(id)));
    let start = |&id| world.restart_through(id, Restart::default(), join.clone());
    hosts.iter().map(start).collect()
}

/// Whether the node denies what it does not list, or claims keys.
fn is_certain(world: &World, id: ProcessId) -> bool {
    view(world, id) == Whole || !world.process(id).node.is_returning()
}

#[track_caller]
fn assert_keep_waiting(world: &mut World, hosts: &[ProcessId], case: &str) {
    assert_keep_waiting_for(world, hosts, 120.0, case);
}

#[track_caller]
fn assert_keep_waiting_for(world: &mut World, hosts: &[ProcessId], time: f64, case: &str) {
    let is_any_certain = |world: &World| hosts.iter().any(|&id| is_certain(world, id));
    let certain_after = world.run_until(seconds(time), is_any_certain);
    assert_eq!(certain_after, None, "{case}");

    for &id in hosts {
        assert_eq!(view(world, id), Alone, "{case}");
        let is_alive = |&other| world.status(id, other) == Some(Status::Alive);
        assert!(hosts.iter().all(is_alive), "{case}");
    }
}

#[track_caller]
fn assert_serve(world: &mut World, hosts: &[ProcessId], within: f64, case: &str) {
    let are_whole = |world: &World| hosts.iter().all(|&id| view(world, id) == Whole);
    let whole_after = world.run_until(seconds(within), are_whole);
    assert!(whole_after.is_some(), "{case}: {:?}", world.matrix());
}

/// A cluster whose first hosts have stopped, and have started again without their uplink.
struct CutOff {
    world: World,
    minority: Vec<ProcessId>,
    majority: Vec<ProcessId>,
    cut: Vec<RuleId>,
}

impl CutOff {
    /// The join list has the last `seeds` members.
    fn new(seed: u64, stopped: usize, count: usize, stop: Stop, seeds: usize) -> Self {
        let (mut world, nodes) = watching(seed, count);
        let (minority, majority) = nodes.split_at(stopped);
        stop(&mut world, minority);
        world.run_for(seconds(60.0));

        let cut = Vec::from_iter(world.partition(majority));
        CutOff {
            minority: start(&mut world, minority, &nodes[count - seeds..]),
            majority: majority.to_vec(),
            world,
            cut,
        }
    }

    fn two_of_five(stop: Stop) -> Self {
        CutOff::new(1, 2, 5, stop, 5)
    }
}

#[test]
fn a_minority_that_starts_before_its_uplink_denies_nothing_until_it_lists_the_rest() {
    for (how, stop) in STOPS {
        for (stopped, count) in [(2, 5), (3, 7), (2, 12)] {
            for (seed, seeds) in (1..=6).zip([1, count].into_iter().cycle()) {
                let case = format!("{stopped} of {count} {how}, {seeds} seeds, seed {seed}");
                let mut site = CutOff::new(seed, stopped, count, stop, seeds);
                let world = &mut site.world;
                assert_keep_waiting(world, &site.minority, &case);

                site.cut.iter().for_each(|&rule| world.remove_rule(rule));
                let is_certain_too_soon = |world: &World| {
                    site.minority.iter().any(|&id| {
                        let is_missing = |&other| world.status(id, other).is_none();
                        is_certain(world, id) && site.majority.iter().any(is_missing)
                    })
                };
                let wrong_after = world.run_until(seconds(10.0), is_certain_too_soon);
                assert_eq!(wrong_after, None, "{case}");
                assert_serve(world, &site.minority, 0.1, &case);
            }
        }
    }
}

#[test]
fn further_restarts_do_not_end_the_wait_of_a_minority() {
    for (how, stop) in STOPS {
        for restarted in [1, 2] {
            let case = format!("{restarted} of the two {how}");
            let mut site = CutOff::two_of_five(leave_together);
            let world = &mut site.world;
            let seeds = [site.minority.clone(), site.majority.clone()].concat();

            for _ in 0..2 {
                world.run_for(seconds(20.0));
                stop(world, &site.minority[..restarted]);
                let hosts = start(world, &site.minority[..restarted], &seeds);
                site.minority.splice(..restarted, hosts);
                assert_keep_waiting_for(world, &site.minority, 60.0, &case);
            }

            site.cut.iter().for_each(|&rule| world.remove_rule(rule));
            assert_serve(world, &site.minority, 10.0, &case);
        }
    }
}

#[test]
fn a_minority_keeps_waiting_if_its_hosts_stop_minutes_apart() {
    for (how, stop) in STOPS {
        let mut site = CutOff::two_of_five(leave_together);
        let world = &mut site.world;
        for &id in &site.minority {
            world.run_for(seconds(120.0));
            stop(world, &[id]);
        }

        let hosts = start(world, &site.minority, &site.minority);
        assert_keep_waiting(world, &hosts, how);
    }
}

#[test]
fn a_long_suspension_does_not_end_the_wait_of_a_minority() {
    let mut site = CutOff::two_of_five(leave_together);
    let world = &mut site.world;
    world.run_for(seconds(60.0));

    let length = seconds(1500.0);
    site.minority
        .iter()
        .for_each(|&id| world.outage(id, length));
    world.run_for(length);
    assert_keep_waiting(world, &site.minority, "suspended");
}

#[test]
fn a_minority_serves_once_the_operator_has_forgotten_enough_peers() {
    for (how, stop) in STOPS {
        let mut site = CutOff::two_of_five(stop);
        let world = &mut site.world;
        lose_power(world, &site.majority);
        assert_keep_waiting(world, &site.minority, how);

        let progress = force_forget(world, site.minority[0], site.majority[0]);
        assert_eq!(progress, Forgetting::Spreading { known: 2, alive: 2 });
        assert_serve(world, &site.minority, PROMPTLY, how);
    }
}

#[test]
fn one_late_host_delays_nobody_after_the_whole_cluster_has_stopped() {
    for (how, stop) in STOPS {
        for count in [3, 4, 5, 9] {
            for late in 0..count {
                let (mut world, nodes) = watching(1, count);
                stop(&mut world, &nodes);
                world.run_for(seconds(60.0));

                let mut punctual = nodes.clone();
                punctual.remove(late);
                let hosts = start(&mut world, &punctual, &nodes);
                let case = format!("{count} {how}, host {late} is late");
                assert_serve(&mut world, &hosts, PROMPTLY, &case);
            }
        }
    }
}

/// A host that meets nobody cannot tell a late peer from a missing uplink, unless it has seen that peer leave.
#[test]
fn the_first_host_of_a_pair_waits_only_for_a_peer_that_was_still_running() {
    for (first, expected) in [(0, Alone), (1, Whole)] {
        let (mut world, nodes) = watching(1, 2);
        leave_in_turn(&mut world, &nodes);

        let mut hosts = start(&mut world, &[nodes[first]], &[]);
        world.run_for(seconds(11.0));
        assert_eq!(view(&world, hosts[0]), expected);

        hosts.extend(start(&mut world, &[nodes[1 - first]], &nodes));
        assert_serve(&mut world, &hosts, PROMPTLY, "both run");
    }
}

#[test]
fn a_cluster_that_has_lost_power_serves_once_half_of_it_is_back() {
    for count in [5, 6, 9] {
        let (mut world, nodes) = watching(1, count);
        lose_power(&mut world, &nodes);

        let half = count.div_ceil(2);
        let mut hosts = start(&mut world, &nodes[..half - 1], &nodes);
        let case = format!("{count} hosts");
        assert_keep_waiting(&mut world, &hosts, &case);

        hosts.extend(start(&mut world, &nodes[half - 1..half], &nodes));
        assert_serve(&mut world, &hosts, PROMPTLY, &case);
    }
}

#[test]
fn a_minority_serves_if_one_of_its_hosts_has_seen_the_others_leave() {
    for pair in [[3, 4], [2, 3], [0, 4], [0, 3]] {
        let (mut world, nodes) = watching(1, 5);
        leave_in_turn(&mut world, &nodes);

        let hosts = start(&mut world, &pair.map(|index| nodes[index]), &nodes);
        assert_serve(&mut world, &hosts, 7.0, &format!("{pair:?}"));
    }
}

#[test]
fn the_rest_of_a_shrunken_cluster_restarts_without_delay() {
    for (removal, remove) in STOPS {
        for (how, stop) in STOPS {
            let (mut world, nodes) = watching(1, 7);
            let (kept, removed) = nodes.split_at(2);
            remove(&mut world, removed);
            world.run_for(seconds(60.0));

            stop(&mut world, kept);
            let hosts = start(&mut world, kept, &nodes);
            let case = format!("five {removal}, then two {how}");
            assert_serve(&mut world, &hosts, PROMPTLY, &case);
        }
    }
}

#[test]
fn a_scale_down_in_the_middle_of_a_rollout_delays_nobody() {
    let (mut world, nodes) = expecting_scale_downs(1, 7, 7);
    let (kept, removed) = nodes.split_at(2);
    announce_restarts(&mut world, removed);
    announce_restarts(&mut world, kept);

    let hosts = start(&mut world, kept, &nodes);
    assert_serve(&mut world, &hosts, PROMPTLY, "two of seven");
}

#[test]
fn a_host_that_has_missed_a_scale_down_trusts_the_running_cluster() {
    let (mut world, nodes) = watching(1, 7);
    leave(&mut world, nodes[0]);
    leave_in_turn(&mut world, &nodes[2..]);
    // The remaining member no longer lists those that have left.
    world.run_for(seconds(4000.0));
    assert_eq!(world.status(nodes[1], nodes[2]), None);

    let hosts = start(&mut world, &nodes[..1], &nodes);
    assert_serve(&mut world, &hosts, PROMPTLY, "two of seven");
}

#[test]
fn a_minority_stops_waiting_three_minutes_after_its_hosts_have_met() {
    // Hosts that leave together do not expect each other.
    for &(how, stop) in &STOPS[1..] {
        for delay in [0.0, 600.0] {
            let (mut world, nodes) = watching(1, 5);
            stop(&mut world, &nodes);
            let mut hosts = start(&mut world, &nodes[..1], &nodes);
            world.run_for(seconds(delay));
            hosts.extend(start(&mut world, &nodes[1..2], &nodes));

            let case = format!("{how}, {delay} s apart");
            assert_keep_waiting_for(&mut world, &hosts, 179.0, &case);
            assert_serve(&mut world, &hosts, 10.0, &case);
        }
    }
}

#[test]
fn newcomers_replace_the_missing_peers_of_a_minority() {
    for (how, stop) in STOPS {
        for seed in 1..=6 {
            let (mut world, nodes) = watching(seed, 5);
            stop(&mut world, &nodes);
            let mut hosts = start(&mut world, &nodes[..2], &nodes);
            world.run_for(seconds(20.0));

            let join = [world.address(hosts[0])];
            hosts.extend(["a", "b", "c"].map(|name| world.start(Start::named(name).joining(join))));
            // The newcomers need the table of a host that has stopped waiting.
            assert_serve(
                &mut world,
                &hosts,
                2.0 * PROMPTLY,
                &format!("{how}, seed {seed}"),
            );
        }
    }
}

#[test]
fn one_newcomer_does_not_make_two_of_six_a_majority() {
    for seed in 1..=20 {
        let (mut world, nodes) = watching(seed, 6);
        lose_power(&mut world, &nodes);
        let hosts = start(&mut world, &nodes[..2], &nodes);
        let join = [world.address(hosts[0])];
        let case = |when| format!("seed {seed}, {when}");
        assert_keep_waiting_for(&mut world, &hosts, 30.0, &case("before the newcomer"));

        let newcomer = world.start(Start::named("new").joining(join));
        assert_keep_waiting_for(&mut world, &hosts, 20.0, &case("with the newcomer"));
        leave(&mut world, newcomer);
        assert_keep_waiting_for(&mut world, &hosts, 60.0, &case("after the newcomer"));

        // A newcomer does not know who is missing, so its own wait is the usual one.
        let next = world.start(Start::named("next").joining(join));
        assert_keep_waiting_for(&mut world, &hosts, 29.0, &case("with the next one"));
        assert_serve(&mut world, &[next], PROMPTLY, &case("after its wait"));
    }
}

#[test]
fn lost_ephemeral_members_do_not_outnumber_the_permanent_ones() {
    let (mut world, nodes) = watching(1, 5);
    let (permanent, ephemeral) = nodes.split_at(2);
    for &id in ephemeral {
        let retention = MetadataChange::Attribute(Attribute::Ephemeral, "300".into());
        world.describe(id, &retention);
    }
    world.run_for(seconds(2.0));
    lose_power(&mut world, &nodes);

    let hosts = start(&mut world, permanent, permanent);
    assert_serve(&mut world, &hosts, PROMPTLY, "two permanent members");
}
