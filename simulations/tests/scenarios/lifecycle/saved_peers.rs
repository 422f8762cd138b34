//! The time for which a restarted node waits for its saved peers.

use rumord::internals::member::{Attribute, Status};
use rumord::protocol::ClusterView::{Alone, Searching, Whole};
use rumord::protocol::MetadataChange;
use rumord_sim::{ProcessId, Start, World};

use super::views::{assert_becomes, assert_stays, leave, restart, view, watching};
use crate::support::seconds;

/// A seed that has stopped, and its two running peers, of which `ephemeral` have a retention of 10 s.
fn stopped_seed(ephemeral: usize) -> (World, ProcessId, Vec<ProcessId>) {
    let (mut world, mut nodes) = watching(1, 3);
    let seed = nodes.remove(0);
    for &id in &nodes[..ephemeral] {
        world.describe(
            id,
            &MetadataChange::Attribute(Attribute::Ephemeral, "10".into()),
        );
    }
    world.run_for(seconds(2.0));
    leave(&mut world, seed);
    (world, seed, nodes)
}

/// Like [`stopped_seed`], after the peers have left and the seed has started again.
fn lone_seed(ephemeral: usize) -> (World, ProcessId) {
    let (mut world, seed, peers) = stopped_seed(ephemeral);
    peers.iter().for_each(|&id| leave(&mut world, id));
    let seed = restart(&mut world, seed, &[]);
    (world, seed)
}

fn add_worker(world: &mut World, seed: ProcessId) -> ProcessId {
    world.start(Start::named("new").joining([world.address(seed)]))
}

fn may_deny(world: &World, id: ProcessId) -> bool {
    view(world, id) == Whole && !world.process(id).node.awaits_restarts()
}

#[test]
fn expired_ephemeral_peers_are_awaited_until_any_member_is_reached() {
    for restarts in 0..=1 {
        let (mut world, mut seed) = lone_seed(2);
        for _ in 0..restarts {
            world.run_for(seconds(20.0));
            seed = restart(&mut world, seed, &[]);
        }
        assert_becomes(&mut world, seed, Alone, 11.0);
        assert_stays(&mut world, seed, Alone, 30.0);
        let worker = add_worker(&mut world, seed);
        world.run_for(seconds(0.05));
        assert!(may_deny(&world, seed) && may_deny(&world, worker));
    }
}

#[test]
fn ephemeral_peers_are_awaited_for_their_retention_in_this_run() {
    let (mut world, seed) = lone_seed(2);
    let worker = add_worker(&mut world, seed);
    assert_stays(&mut world, seed, Searching, 9.5);
    assert_becomes(&mut world, seed, Whole, 1.5);
    assert_becomes(&mut world, worker, Whole, 1.5);
}

#[test]
fn a_permanent_peer_is_still_awaited_after_the_ephemeral_one() {
    let (mut world, seed) = lone_seed(1);
    world.run_for(seconds(40.0));
    add_worker(&mut world, seed);
    assert_stays(&mut world, seed, Alone, 25.0);
}

#[test]
fn expired_ephemeral_peers_return_if_they_were_only_cut_off() {
    let (mut world, seed, peers) = stopped_seed(2);
    peers.iter().for_each(|&id| world.set_seeds(id, &[]));
    let rules = world.partition(&peers);
    let seed = restart(&mut world, seed, &[]);
    world.run_for(seconds(40.0));
    add_worker(&mut world, seed);
    assert_becomes(&mut world, seed, Whole, 0.05);
    rules.into_iter().for_each(|it| world.remove_rule(it));
    assert!(world.run_until(seconds(10.0), World::all_alive).is_some());
}

/// Stops three members one after the other, and restarts the first two after `downtime`.
fn two_of_three_restarted(downtime: f64) -> (World, Vec<ProcessId>) {
    let (mut world, mut nodes) = watching(1, 3);
    for &id in &nodes {
        world.announce_restart(id, seconds(1.0));
        world.run_for(seconds(0.01));
        world.exit(id);
    }
    world.run_for(seconds(downtime));
    for index in 0..2 {
        nodes[index] = restart(&mut world, nodes[index], &nodes);
    }
    assert_becomes(&mut world, nodes[0], Whole, 2.0);
    assert_becomes(&mut world, nodes[1], Whole, 0.5);
    (world, nodes)
}

#[test]
fn restarted_members_and_their_joiners_deny_nothing_until_the_last_returns_or_is_overdue() {
    for returns in [true, false] {
        let (mut world, nodes) = two_of_three_restarted(0.1);
        add_worker(&mut world, nodes[0]);
        let denies = |world: &World| world.up().any(|it| may_deny(world, it.id));
        assert_eq!(world.run_until(seconds(7.0), denies), None);
        if returns {
            restart(&mut world, nodes[2], &nodes);
        }
        world.run_for(seconds(if returns { 0.1 } else { 3.0 }));
        assert!(world.up().all(|it| may_deny(&world, it.id)));
    }
}

#[test]
fn a_cluster_that_was_stopped_for_long_awaits_no_restart() {
    let (world, _) = two_of_three_restarted(3600.0);
    assert!(world.up().all(|it| may_deny(&world, it.id)));
}

/// A crash can leave last-seen times that are 10 s old, which looks like a longer downtime.
#[test]
fn stale_last_seen_times_do_not_cancel_the_grace_period() {
    let (world, _) = two_of_three_restarted(14.0);
    assert!(!world.up().any(|it| may_deny(&world, it.id)));
}

#[test]
fn members_that_have_left_await_only_an_announced_restart() {
    for is_announced in [false, true] {
        let (mut world, mut nodes) = watching(1, 3);
        if is_announced {
            world.announce_restart(nodes[2], seconds(1.0));
            world.run_for(seconds(0.01));
        }
        nodes[..2].iter().for_each(|&id| leave(&mut world, id));
        world.exit(nodes[2]);
        for index in 0..2 {
            nodes[index] = restart(&mut world, nodes[index], &nodes);
        }
        assert_becomes(&mut world, nodes[0], Whole, 2.0);
        assert_eq!(may_deny(&world, nodes[0]), !is_announced);
    }
}

#[test]
fn a_grace_period_outlasts_the_restarts_of_those_who_granted_it() {
    let (mut world, mut nodes) = watching(1, 3);
    for index in [2, 0, 1] {
        world.announce_restart(nodes[index], seconds(0.3));
        world.run_for(seconds(0.4));
        world.exit(nodes[index]);
        if index != 2 {
            nodes[index] = restart(&mut world, nodes[index], &nodes);
            world.run_for(seconds(0.1));
        }
    }
    let accused = world.run_until(seconds(8.0), |it| {
        !it.everyone_sees(nodes[2], Status::Alive)
    });
    assert_eq!(accused, None);
    world.run_for(seconds(10.0));
    assert!(world.everyone_sees(nodes[2], Status::Dead));
}

#[test]
fn a_new_join_list_is_a_move_only_after_a_leave() {
    for has_left in [true, false] {
        let (mut world, nodes) = watching(1, 3);
        let other = world.start(Start::named("other"));
        if has_left {
            leave(&mut world, nodes[1]);
        }
        let moved = restart(&mut world, nodes[1], &[other]);
        world.run_for(seconds(60.0));
        assert_eq!(world.status(other, moved), Some(Status::Alive));
        assert_eq!(world.status(other, nodes[0]).is_none(), has_left);
    }
}
