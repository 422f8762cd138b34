//! Tests of the cluster view of restarted and isolated nodes.

use rumord::internals::member::{Attribute, Status};
use rumord::protocol::ClusterView::{self, Alone, Outsider, Searching, Whole};
use rumord::protocol::{Command, Config, EventKind, Forgetting, MetadataChange};
use rumord_sim::engine::world::NodeIdChoice;
use rumord_sim::{Options, ProcessId, Restart, RuleId, Start, TransportFilter, World};

use crate::support::seconds;

/// A cluster with exit detection, whose dead members are listed for 20 minutes.
pub(super) fn watching(seed: u64, count: usize) -> (World, Vec<ProcessId>) {
    expecting_scale_downs(seed, count, 0)
}

/// Like [`watching`], but the first `expecting` members expect scale-downs.
pub(super) fn expecting_scale_downs(
    seed: u64,
    count: usize,
    expecting: usize,
) -> (World, Vec<ProcessId>) {
    let config = Config {
        dead_retention: seconds(1200.0),
        ..Config::lan()
    };
    let mut world = World::new(Options {
        config,
        ..Options::seeded(seed)
    });
    world.enable_watches();
    (1..=expecting).for_each(|number| world.expect_scale_downs(&format!("n{number}")));
    let nodes = world.start_cluster(count);
    world.run_for(seconds(10.0));
    (world, nodes)
}

pub(super) fn view(world: &World, id: ProcessId) -> ClusterView {
    world.process(id).node.view()
}

#[track_caller]
pub(super) fn assert_becomes(world: &mut World, id: ProcessId, wanted: ClusterView, within: f64) {
    world.run_until(seconds(within), |world| view(world, id) == wanted);
    assert_eq!(view(world, id), wanted, "{:?}", world.matrix());
}

#[track_caller]
pub(super) fn assert_stays(world: &mut World, id: ProcessId, wanted: ClusterView, length: f64) {
    world.run_until(seconds(length), |world| view(world, id) != wanted);
    assert_eq!(view(world, id), wanted, "{:?}", world.matrix());
}

pub(super) fn restart(world: &mut World, id: ProcessId, seeds: &[ProcessId]) -> ProcessId {
    world.exit(id);
    let join = seeds.iter().map(|&it| world.address(it)).collect();
    world.restart_through(id, Restart::default(), join)
}

pub(super) fn leave(world: &mut World, id: ProcessId) {
    world.leave(id, seconds(1.0));
    world.run_for(seconds(1.5));
    world.exit(id);
}

/// Ends a pod, whose address disappears with it.
pub(super) fn scale_down(world: &mut World, id: ProcessId) {
    world.announce_restart(id, seconds(1.0));
    world.run_for(seconds(0.1));
    world.fail_host(id);
}

pub(super) fn force_forget(world: &mut World, id: ProcessId, other: ProcessId) -> Forgetting {
    let name = world.process(other).name.clone();
    world.command(id, Command::ForceForget(&name));
    world.run_for(seconds(0.5));
    world.process(id).node.forgetting(&name)
}

#[test]
fn a_rejecting_firewall_isolates_and_leads_to_no_accusation() {
    for (seed, count, length) in [(1, 3, 5.0), (2, 3, 60.0), (3, 8, 5.0), (4, 8, 60.0)] {
        let (mut world, nodes) = watching(seed, count);
        let rules = world.reject(nodes[0]);
        world.run_for(seconds(length));
        assert_eq!(view(&world, nodes[0]) == Alone, length > 10.0);
        rules.into_iter().for_each(|it| world.remove_rule(it));
        world.run_for(seconds(20.0));
        assert!(world.all_alive() && view(&world, nodes[0]) == Whole);
        let mut accused = world.member_events().filter(|it| {
            matches!(
                it.event.kind,
                EventKind::MemberSuspect | EventKind::MemberDead
            )
        });
        assert!(
            accused.all(|it| it.event.member.as_str() == "n1"),
            "seed {seed}"
        );
    }
}

#[test]
fn one_exit_does_not_vouch_for_the_refusals_of_a_firewall() {
    for exited in 1..5 {
        let (mut world, nodes) = watching(1, 5);
        world.exit(nodes[exited]);
        world.run_for(seconds(0.5));
        world.reject(nodes[0]);
        assert_becomes(&mut world, nodes[0], Alone, 15.0);
        assert_stays(&mut world, nodes[0], Alone, 120.0);
    }
}

#[test]
fn the_survivor_of_exits_takes_over_whatever_their_pace() {
    for (seed, gap) in (1..=40).zip([0.0, 0.05, 0.7, 2.0, 4.0].into_iter().cycle()) {
        let (mut world, nodes) = watching(seed, 3 + seed as usize % 8);
        for &id in &nodes[1..] {
            world.exit(id);
            world.run_for(seconds(gap));
        }
        world.run_for(seconds(30.0));
        let survivor = &world.process(nodes[0]).node;
        assert!(
            survivor.has_converged() && survivor.agreeing() == 1,
            "seed {seed}"
        );
        let back = restart(&mut world, nodes[0], &[]);
        assert_becomes(&mut world, back, Whole, 11.0);
    }
}

#[test]
fn neither_time_nor_restarts_make_a_cut_off_node_certain() {
    for restarts in 0..=2 {
        let (mut world, nodes) = watching(1, 3);
        let (rules, mut id) = (world.partition(&nodes[..1]), nodes[0]);
        assert_becomes(&mut world, id, Alone, 15.0);
        for _ in 0..restarts {
            id = restart(&mut world, id, &[]);
            assert_stays(&mut world, id, Searching, 9.5);
            assert_becomes(&mut world, id, Alone, 1.5);
        }
        assert_stays(&mut world, id, Alone, 3000.0);
        let (node, clock) = (&world.process(id).node, &world.process(id).clock);
        assert!(node.is_returning(), "it must own no keys");
        assert_eq!(
            node.remembered(clock.local(world.now()))
                .filter(|it| it.stored)
                .count(),
            2
        );
        rules.into_iter().for_each(|it| world.remove_rule(it));
        assert_becomes(&mut world, id, Whole, 40.0);
        assert!(world.run_until(seconds(5.0), World::all_alive).is_some());
    }
}

#[test]
fn the_last_of_a_join_list_serves_alone_until_its_peers_are_forgotten() {
    for end in [World::exit, World::fail_host, leave] {
        let (mut world, nodes) = watching(1, 3);
        nodes[..2].iter().for_each(|&id| end(&mut world, id));
        world.run_for(seconds(20.0));
        let back = restart(&mut world, nodes[2], &nodes);
        assert_becomes(&mut world, back, Alone, 11.0);
        assert_stays(&mut world, back, Alone, 100.0);
        assert!(world.process(back).node.state().ready);
        for &gone in &nodes[..2] {
            assert_eq!(
                force_forget(&mut world, back, gone),
                Forgetting::Spreading { known: 1, alive: 1 }
            );
        }
        assert_stays(&mut world, back, Whole, 5.0);
        let again = restart(&mut world, back, &nodes);
        assert_becomes(&mut world, again, Whole, 11.0);
    }
}

fn restart_without_data(world: &mut World, id: ProcessId) -> ProcessId {
    let without_data = Restart {
        node_id: NodeIdChoice::Fresh,
        ..Restart::default()
    };
    world.restart_through(id, without_data, Vec::new())
}

/// Restarts a cluster whose first node has lost its data and TCP. The others can ping it, but not join it.
fn restart_with_blocked_seed(world: &mut World, nodes: &mut [ProcessId]) -> [RuleId; 2] {
    let rules = [
        world.block_inbound(nodes[0], TransportFilter::Streams),
        world.block_outbound(nodes[0], TransportFilter::Streams),
    ];
    nodes.iter().for_each(|&id| world.fail_host(id));

    nodes[0] = restart_without_data(world, nodes[0]);
    for id in &mut nodes[1..] {
        *id = world.restart_through(*id, Restart::default(), Vec::new());
    }
    rules
}

/// A peer pauses after its first ping, so it can take two searches. The run lasts until the pings slow down.
#[test]
fn a_seed_stays_alone_while_its_cluster_can_only_ping_it() {
    for (seed, count) in [(1, 2), (2, 3), (3, 8)] {
        let (mut world, mut nodes) = watching(seed, count);
        let rules = restart_with_blocked_seed(&mut world, &mut nodes);
        assert_becomes(&mut world, nodes[0], Alone, 12.0);
        assert_stays(&mut world, nodes[0], Alone, 900.0);

        rules.into_iter().for_each(|it| world.remove_rule(it));
        assert_becomes(&mut world, nodes[0], Whole, 40.0);
        assert!(world.run_until(seconds(5.0), World::all_alive).is_some());
    }
}

#[test]
fn a_seed_trusts_its_view_once_the_pings_of_its_cluster_end() {
    let (mut world, mut nodes) = watching(1, 3);
    restart_with_blocked_seed(&mut world, &mut nodes);
    world.run_for(seconds(300.0));
    assert_eq!(view(&world, nodes[0]), Alone);

    nodes[1..].iter().for_each(|&id| world.fail_host(id));
    assert_becomes(&mut world, nodes[0], Whole, 62.0);
    assert_stays(&mut world, nodes[0], Whole, 100.0);
}

#[test]
fn a_brief_contact_does_not_isolate_a_seed() {
    for seed in 1..=20 {
        let (mut world, mut nodes) = watching(seed, 2);
        restart_with_blocked_seed(&mut world, &mut nodes);
        world.run_for(seconds(2.0));
        assert_eq!(view(&world, nodes[0]), Searching);

        world.fail_host(nodes[1]);
        world.run_until(seconds(5.0), |world| view(world, nodes[0]) != Searching);
        assert_stays(&mut world, nodes[0], Whole, 100.0);
    }
}

/// The survivor of a pair keeps pinging the member that it has forgotten, in case they were only cut apart.
#[test]
fn a_forgotten_host_serves_as_a_cluster_of_one() {
    for delay in [1.0, 700.0] {
        let (mut world, nodes) = watching(1, 2);
        world.fail_host(nodes[1]);
        world.run_for(seconds(10.0));
        force_forget(&mut world, nodes[0], nodes[1]);
        world.run_for(seconds(delay));

        let reused = restart_without_data(&mut world, nodes[1]);
        assert_stays(&mut world, reused, Whole, 200.0);
        assert_eq!(world.status(reused, nodes[0]), None);
    }
}

/// The survivor still retries the seed's address, so an empty answer from the new process would be wrong.
#[test]
fn a_forgotten_seed_waits_to_be_joined_once_it_is_rebuilt() {
    for delay in [1.0, 700.0] {
        let (mut world, nodes) = watching(1, 2);
        world.fail_host(nodes[0]);
        world.run_for(seconds(10.0 + delay));
        force_forget(&mut world, nodes[1], nodes[0]);
        world.run_for(seconds(1.0));

        let rule = world.block_inbound(nodes[0], TransportFilter::Streams);
        let rebuilt = restart_without_data(&mut world, nodes[0]);
        assert_becomes(&mut world, rebuilt, Searching, 2.0);
        assert_becomes(&mut world, rebuilt, Alone, 12.0);
        assert_stays(&mut world, rebuilt, Alone, 60.0);

        world.remove_rule(rule);
        assert_becomes(&mut world, rebuilt, Whole, 50.0);
        assert_eq!(world.status(rebuilt, nodes[1]), Some(Status::Alive));
    }
}

#[test]
fn a_node_that_was_never_a_member_or_is_refused_stays_outside() {
    let (mut world, nodes) = watching(1, 2);
    world.exit(nodes[0]);
    let new = world.start(Start::named("new").joining([world.address(nodes[0])]));
    let new = restart(&mut world, new, &nodes[..1]);
    assert_stays(&mut world, new, Outsider, 60.0);
    let foreign = world.start(Start {
        cluster: "other".into(),
        ..Start::named("foreign")
    });
    let refused = restart(&mut world, nodes[1], &[foreign]);
    assert_becomes(&mut world, refused, Outsider, 1.0);
    assert_stays(&mut world, refused, Outsider, 60.0);
    let partly_refused = restart(&mut world, refused, &[foreign, nodes[0]]);
    assert_becomes(&mut world, partly_refused, Alone, 11.0);
}

#[test]
fn a_clone_that_has_served_alone_does_not_take_the_name() {
    let (mut world, nodes) = watching(1, 3);
    let rules = world.partition(&nodes);
    let clone = world.boot_clone(nodes[1], vec![world.address(nodes[0])]);
    assert_becomes(&mut world, clone, Alone, 11.0);
    rules.into_iter().for_each(|it| world.remove_rule(it));
    assert_stays(&mut world, nodes[1], Whole, 30.0);
    assert_eq!(view(&world, clone), Outsider);
}

#[test]
fn any_two_hosts_of_a_stopped_cluster_serve_without_the_late_ones() {
    for (one, other) in [(0, 1), (1, 0), (1, 2), (2, 0), (3, 1), (0, 3)] {
        let (mut world, nodes) = watching(1, 4);
        nodes.iter().for_each(|&id| leave(&mut world, id));
        let first = restart(&mut world, nodes[one], &nodes);
        assert_becomes(&mut world, first, Alone, 11.0);
        let second = restart(&mut world, nodes[other], &nodes);
        assert_becomes(&mut world, first, Whole, 4.0);
        assert_becomes(&mut world, second, Whole, 2.0);
    }
}

#[test]
fn a_scale_down_needs_no_help_even_if_a_rollout_follows() {
    for (from, to, rollout_after) in [
        (3, 1, 1.0),
        (3, 1, 25.0),
        (5, 3, 1.0),
        (5, 3, 25.0),
        (5, 3, 600.0),
    ] {
        let (mut world, mut nodes) = expecting_scale_downs(1, from, from);
        nodes.drain(to..).for_each(|it| scale_down(&mut world, it));
        assert_stays(&mut world, nodes[0], Whole, rollout_after);
        for index in (0..to).chain(0..to) {
            scale_down(&mut world, nodes[index]);
            nodes[index] = restart(&mut world, nodes[index], &nodes);
            assert_becomes(&mut world, nodes[index], Whole, 11.0);
        }
        world.run_for(seconds(20.0));
        for process in world.up() {
            let (node, now) = (&process.node, process.clock.local(world.now()));
            assert_eq!(
                node.members(now)
                    .filter(|it| it.status != Status::Left)
                    .count(),
                to
            );
            assert!(node.remembered(now).all(|it| !it.stored));
        }
    }
}

#[test]
fn a_failed_restart_ends_as_a_leave_only_where_scale_downs_are_expected() {
    for (expecting, status) in [(0, Status::Dead), (1, Status::Left)] {
        let (mut world, nodes) = expecting_scale_downs(1, 3, expecting);
        scale_down(&mut world, nodes[2]);
        world.run_for(seconds(400.0));
        assert!(world.everyone_sees(nodes[2], Status::Dead));
        world.run_for(seconds(200.0));
        assert!(world.everyone_sees(nodes[2], status));
    }
}

#[test]
fn a_cut_of_any_length_heals_without_a_false_claim() {
    for length in (2..=11).map(|it| 300.0 * f64::from(it) + 50.0) {
        let (mut world, nodes) = watching(1, 3);
        let rules = world.partition(&nodes[..1]);
        world.run_for(seconds(length));
        rules.into_iter().for_each(|it| world.remove_rule(it));
        assert_becomes(&mut world, nodes[0], Whole, 45.0);
        assert!(
            nodes
                .iter()
                .all(|&it| world.status(nodes[0], it) == Some(Status::Alive)),
            "{length}"
        );
    }
}

#[test]
fn a_cut_during_the_restart_of_one_peer_is_no_scale_down() {
    let (mut world, nodes) = watching(1, 3);
    scale_down(&mut world, nodes[1]);
    world.partition(&nodes[..1]);
    restart(&mut world, nodes[1], &nodes);
    assert_becomes(&mut world, nodes[0], Alone, 15.0);
    assert_stays(&mut world, nodes[0], Alone, 120.0);
}

#[test]
fn a_forced_removal_of_a_running_member_is_reported_as_refused() {
    let (mut world, nodes) = watching(1, 4);
    let progress = force_forget(&mut world, nodes[0], nodes[1]);
    assert!(
        matches!(progress, Forgetting::Refused { .. }),
        "{progress:?}"
    );
    world.run_for(seconds(5.0));
    world.fail_host(nodes[1]);
    assert_eq!(
        force_forget(&mut world, nodes[0], nodes[1]),
        Forgetting::Spreading { known: 3, alive: 3 }
    );
}

#[test]
fn ephemeral_members_that_restart_during_a_partition_rejoin() {
    // A node with neither data nor seeds is a stranger at a forgotten member's address.
    let ways = [(NodeIdChoice::Kept, false), (NodeIdChoice::Fresh, true)];
    for (count, side, ephemeral, delay) in [
        (2, 1, 2, 40.0),
        (3, 1, 1, 1.0),
        (4, 2, 2, 40.0),
        (4, 2, 4, 40.0),
        (5, 2, 5, 40.0),
    ] {
        for (node_id, has_seeds) in ways {
            let (mut world, nodes) = watching(1, count);
            for &id in &nodes[count - ephemeral..] {
                world.describe(
                    id,
                    &MetadataChange::Attribute(Attribute::Ephemeral, "5".into()),
                );
            }
            world.run_for(seconds(2.0));
            let rules = world.partition(&nodes[count - side..]);
            world.run_for(seconds(delay));
            for &id in &nodes[count - side..] {
                world.exit(id);
                let join = Vec::from_iter(has_seeds.then(|| world.address(nodes[0])));
                world.restart_through(
                    id,
                    Restart {
                        node_id,
                        ..Restart::default()
                    },
                    join,
                );
                world.run_for(seconds(3.0));
            }
            world.run_for(seconds(40.0));
            rules.into_iter().for_each(|it| world.remove_rule(it));
            let rejoined = world.run_until(seconds(40.0), World::all_alive);
            assert!(rejoined.is_some(), "{side} of {count}, {node_id:?}");
        }
    }
}

#[test]
fn an_evicted_node_is_alone_only_while_it_is_cut_off() {
    let (mut world, nodes) = watching(1, 18);
    let (id, loss) = (nodes[7], world.lose(nodes[7], 0.8));
    let is_evicted = |world: &World| world.process(id).node.state().quarantine_ends.is_some();
    assert!(world.run_until(seconds(20.0), is_evicted).is_some());
    loss.into_iter().for_each(|it| world.remove_rule(it));
    assert_becomes(&mut world, id, Whole, 2.0);
    assert_stays(&mut world, id, Whole, 20.0);
    let cut = world.partition(&[id]);
    assert_becomes(&mut world, id, Alone, 12.0);
    assert_stays(&mut world, id, Alone, 100.0);
    cut.into_iter().for_each(|it| world.remove_rule(it));
    assert_becomes(&mut world, id, Whole, 3.0);
    assert!(world.run_until(seconds(40.0), World::all_alive).is_some());
}

#[test]
fn a_disproved_exit_does_not_vouch_for_the_refusals_of_a_firewall() {
    let (mut world, nodes) = watching(1, 3);
    nodes[1..].iter().for_each(|&id| world.forge_exit(id));
    world.run_for(seconds(0.9));
    world.reject(nodes[0]);
    assert_becomes(&mut world, nodes[0], Alone, 15.0);
}

/// Adds a member to a cluster of `count`, and returns 100 ms after it is ready.
fn just_joined(seed: u64, count: usize) -> (World, Vec<ProcessId>, ProcessId) {
    let (mut world, nodes) = watching(seed, count);
    let new = world.start(Start::named(&format!("new{seed}")).joining([world.address(nodes[0])]));
    assert_becomes(&mut world, new, Whole, 0.1);
    world.run_for(seconds(0.1));
    (world, nodes, new)
}

#[test]
fn a_member_that_has_just_joined_takes_over_from_peers_that_exit() {
    for seed in 1..=40 {
        let (mut world, nodes, new) = just_joined(seed, 2 + seed as usize % 6);
        assert!(
            world.up().all(|it| it.node.watched().count() == 2),
            "seed {seed}"
        );
        nodes.iter().for_each(|&id| world.exit(id));
        world.run_for(seconds(30.0));
        assert_eq!(view(&world, new), Whole, "seed {seed}");
        assert!(nodes.iter().all(|&id| world.everyone_marks_dead(id)));
    }
}

#[test]
fn a_member_that_has_just_joined_takes_no_firewall_for_exits() {
    for seed in 1..=10 {
        let (mut world, _, new) = just_joined(seed, 2);
        world.reject(new);
        assert_becomes(&mut world, new, Alone, 15.0);
        assert_stays(&mut world, new, Alone, 60.0);
    }
}
