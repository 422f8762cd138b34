//! Address reuse within a cluster.

use std::net::SocketAddr;

use rumord::member::{Generation, Status};
use rumord::time::Instant;
use rumord_sim::{ProcessId, Start, World};

use crate::support::{other_deaths, seconds, settled};

/// hashicorp/serf#116, scalecube/scalecube-cluster#132: a stopped member stayed listed after a
/// process with another name had taken its address.
#[test]
fn the_former_owner_of_an_address_is_declared_dead() {
    for (seed, count) in [(1, 3), (2, 5), (3, 20)] {
        for absence in [0.1, 2.0] {
            let (mut world, nodes) = settled(seed, count);
            let (former, since) = (nodes[1], world.now());
            world.crash(former);
            world.run_for(seconds(absence));
            let heir = Start {
                address: Some(world.address(former)),
                ..Start::named("heir")
            };
            let heir = world.start(heir.joining([world.address(nodes[0])]));
            let seen = world.run_until(seconds(2.0), |world| world.everyone_sees_process(heir));
            assert!(seen.is_some(), "{count}, {absence} s: {:?}", world.matrix());
            let gone = |world: &World| world.everyone_sees(former, Status::Dead);
            let buried = world.run_until(seconds(12.0), gone);
            assert!(
                buried.is_some(),
                "{count}, {absence} s: {:?}",
                world.matrix()
            );
            world.run_for(seconds(60.0));
            assert!(
                world.all_alive(),
                "{count}, {absence} s: {:?}",
                world.matrix()
            );
            assert!(gone(&world), "{count}, {absence} s: {:?}", world.matrix());
            let others = other_deaths(&world, since, &[former]);
            assert_eq!(others, [""; 0], "{count}, {absence} s");
        }
    }
}

/// moby/moby PR#53688: late gossip about an address's former owner evicted the current one. A probe
/// must decide, whatever arrived first.
#[test]
fn late_gossip_about_the_former_owner_evicts_no_member() {
    use rumord_sim::{Effect, Hosts, Rule, TransportFilter};
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 6);
        let (former, since) = (nodes[1], world.now());
        let rule = world.add_rule(Rule {
            from: Hosts::one(world.address(former)),
            to: Hosts::All,
            carried: TransportFilter::Datagrams,
            effect: Effect::Hold,
        });
        world.run_for(seconds(1.0));
        world.crash(former);
        let address = world.address(former);
        let heir = Start {
            address: Some(address),
            ..Start::named("heir")
        };
        let heir = world.start(heir.joining([world.address(nodes[0])]));
        world.run_for(seconds(1.0));
        assert!(world.held() > 0);
        world.remove_rule(rule);
        world.run_for(seconds(60.0));
        assert!(
            world.everyone_sees_process(heir),
            "seed {seed}: {:?}",
            world.matrix()
        );
        assert!(
            world.everyone_marks_dead(former),
            "seed {seed}: {:?}",
            world.matrix()
        );
        let others = other_deaths(&world, since, &[former]);
        assert_eq!(others, [""; 0], "seed {seed}");
    }
}

/// Restarts the member of `old` at `address`.
fn move_to(world: &mut World, old: ProcessId, address: SocketAddr) -> ProcessId {
    let earlier = world.process(old);
    let start = Start {
        node_id: Some(earlier.node_id),
        generation: Some(Generation(earlier.node.state().generation.0 + 100)),
        address: Some(address),
        ..Start::named(earlier.name.as_str())
    };
    let contact = world.up().find(|process| process.name != start.name);
    let join = [contact.expect("another member is running").address];
    world.start(start.joining(join))
}

fn assert_whole(world: &mut World, what: &str, since: Instant) {
    let together = world.run_until(seconds(5.0), World::all_alive);
    assert!(together.is_some(), "{what}: {:?}", world.matrix());
    world.run_for(seconds(60.0));
    assert!(world.all_alive(), "{what}: {:?}", world.matrix());
    let (matrix, count) = (world.matrix(), world.up().count());
    assert!(
        matrix.iter().all(|(_, row)| row.len() == count),
        "{what}: {matrix:?}"
    );
    assert_eq!(other_deaths(world, since, &[]), [""; 0], "{what}");
}

/// Two members restart at each other's addresses. Neither may ack pings meant for the other.
#[test]
fn two_members_swap_their_addresses() {
    for seed in 1..=5 {
        for gap in [0.0, 0.7, 3.0] {
            let (mut world, nodes) = settled(seed, 6);
            let since = world.now();
            let [one, other] = [world.address(nodes[1]), world.address(nodes[2])];
            world.crash(nodes[1]);
            world.crash(nodes[2]);
            move_to(&mut world, nodes[1], other);
            world.run_for(seconds(gap));
            move_to(&mut world, nodes[2], one);
            assert_whole(&mut world, &format!("seed {seed}, {gap} s"), since);
        }
    }
}

/// hashicorp/consul#733, #4879: a node that restarted at another address was refused while its old
/// address was still gossiped.
#[test]
fn a_member_restarts_at_another_address() {
    for seed in 1..=5 {
        for absence in [0.0, 2.0] {
            let (mut world, nodes) = settled(seed, 5);
            let since = world.now();
            world.crash(nodes[1]);
            world.run_for(seconds(absence));
            move_to(&mut world, nodes[1], ([10, 77, 0, 1], 7480).into());
            assert_whole(&mut world, &format!("seed {seed}, {absence} s"), since);
        }
    }
}

/// A new member has taken the old address and receives the probes sent to it.
#[test]
fn a_member_restarts_elsewhere_after_its_address_is_reused() {
    for seed in 1..=5 {
        for absence in [0.2, 2.0] {
            let (mut world, nodes) = settled(seed, 5);
            let (old, since) = (world.address(nodes[1]), world.now());
            world.crash(nodes[1]);
            let newcomer = Start {
                address: Some(old),
                ..Start::named("newcomer")
            };
            let join = [world.address(nodes[0])];
            world.start(newcomer.joining(join));
            world.run_for(seconds(absence));
            move_to(&mut world, nodes[1], ([10, 77, 0, 1], 7480).into());
            assert_whole(&mut world, &format!("seed {seed}, {absence} s"), since);
        }
    }
}

/// Agents that started before the network did have joined under the addresses that they guessed.
#[test]
fn members_that_all_move_at_once_meet_again_through_their_seed() {
    let lan = |host: u8| SocketAddr::from(([192, 168, 1, host], 7480));
    for (seed, joined_for) in (1..).zip([0.001, 0.02, 0.3, 5.0]) {
        let (mut world, mut nodes) = settled(seed, 1);
        let since = world.now();
        world.add_address(nodes[0], lan(1));
        nodes.extend(["b", "c"].map(|name| world.start(Start::named(name).joining([lan(1)]))));
        world.run_for(seconds(joined_for));
        for (&id, host) in nodes.iter().zip(1..) {
            world.change_address(id, lan(host));
        }
        assert_whole(&mut world, &format!("after {joined_for} s"), since);
    }
}
