//! A cluster's whole life cycle on networks that never become ordinary.

use rumord::member::{Delivery, Status};
use rumord::protocol::{Event, EventKind, MetadataChange};
use rumord_sim::net::rules::{Effect, Hosts, Rule, TransportFilter};
use rumord_sim::{Link, Options, ProcessId, Restart, Start, World};

use crate::support::{other_deaths, seconds};

/// Whether small datagrams pass between all members, as the acks of events require.
#[derive(Clone, Copy, PartialEq)]
enum Udp {
    Everywhere,
    Blocked,
}

struct Cluster {
    world: World,
    nodes: Vec<ProcessId>,
    case: String,
}

impl Cluster {
    #[track_caller]
    fn wait(&mut self, what: &str, bound: f64, holds: impl Fn(&World) -> bool) {
        let start = self.world.now();
        while !holds(&self.world) {
            let is_late = self.world.now().since(start) > seconds(bound);
            assert!(!is_late, "{what}, {}: {:?}", self.case, self.world.matrix());
            self.world.run_for(seconds(0.05));
        }
        println!(
            "{}: {what} {:.1?}",
            self.case,
            self.world.now().since(start)
        );
    }

    fn change_tags_and_publish(&mut self, udp: Udp) {
        for id in [self.nodes[1], self.nodes[2]] {
            for size in [1, 30] {
                let tags =
                    (0..size).map(|n| (format!("tag{n}"), format!("{:x}", u128::MAX / (n + 97))));
                self.world
                    .describe(id, &MetadataChange::Tags(tags.collect()));
                self.wait("tags", 15.0, |world| world.everyone_reads(id));
            }

            for bytes in [10, 900, 1200, 20_000] {
                let event = self
                    .world
                    .publish(id, Delivery::AtLeastOnce, vec![vec![7; bytes]])[0];
                self.wait("event", 30.0, |world| world.everyone_has(&event));
                if udp == Udp::Everywhere {
                    self.wait("acks", 30.0, |world| world.sender_knows(id, &event));
                }
            }
        }
    }

    fn pause_and_crash(&mut self, index: usize) {
        let id = self.nodes[index];
        let since = self.world.now();
        self.world.pause(id, seconds(15.0));
        self.world.run_for(seconds(15.0));
        self.wait("resume", 30.0, World::all_alive);

        self.world.exit(id);
        self.wait("death", 30.0, |world| world.everyone_marks_dead(id));
        self.nodes[index] = self
            .world
            .restart_through(id, Restart::default(), Vec::new());
        self.wait("return", 30.0, World::all_alive);

        self.world.run_for(seconds(20.0));
        assert_eq!(
            other_deaths(&self.world, since, &[id]),
            [""; 0],
            "{}",
            self.case
        );
    }

    fn partition(&mut self) {
        let (side, _) = self.nodes.split_at(self.nodes.len() / 2);
        let cut = self.world.partition(side);
        self.world.run_for(seconds(25.0));

        cut.into_iter()
            .for_each(|rule| self.world.remove_rule(rule));
        self.wait("heal", 60.0, World::all_alive);
        self.world.run_for(seconds(20.0));
    }

    /// Lets the first node leave, and stops it as soon as the daemon would.
    fn leave(&mut self) {
        let id = self.nodes.remove(0);
        let since = self.world.now();
        self.world.leave(id, seconds(5.0));
        self.wait("leave", 6.0, |world| {
            let mut events = world.process(id).events.iter();
            events.any(|(_, event)| matches!(event, Event::LeaveCompleted { .. }))
        });

        self.world.exit(id);
        self.wait("left", 0.0, |world| world.everyone_sees(id, Status::Left));
        assert_eq!(
            self.world
                .member_events_of(id, EventKind::MemberDead, since)
                .count(),
            0
        );
    }
}

/// Runs the life cycle on the network that `shape` builds for the given hosts.
fn life_cycle(udp: Udp, shape: impl Fn(&mut World, &[Hosts])) {
    for (seed, count) in (1..).zip([5, 5, 5, 9, 21]) {
        let mut world = World::new(Options::seeded(seed));
        world.enable_watches();
        let addresses = Vec::from_iter((1..=count).map(|host| ([10, 9, 0, host], 7480).into()));
        shape(
            &mut world,
            &Vec::from_iter(addresses.iter().copied().map(Hosts::one)),
        );

        let start = |(number, &address)| {
            let mut start = Start::named(&format!("n{number}")).joining([addresses[0]]);
            start.address = Some(address);
            world.start(start)
        };
        let nodes = (1..).zip(&addresses).map(start).collect();
        let case = format!("{count} members, seed {seed}");
        let mut cluster = Cluster { world, nodes, case };

        cluster.wait("join", 30.0, World::all_alive);
        cluster.change_tags_and_publish(udp);
        // Without the seed, no join can repair what the protocol misses.
        cluster.leave();
        cluster.pause_and_crash(0);
        cluster.pause_and_crash(1);
        cluster.partition();
        cluster.leave();
    }
}

fn block(world: &mut World, from: &Hosts, to: &Hosts, carried: TransportFilter) {
    world.add_rule(Rule {
        from: from.clone(),
        to: to.clone(),
        carried,
        effect: Effect::Lose(1.0),
    });
}

fn block_udp(world: &mut World, one: &Hosts, other: &Hosts) {
    block(world, one, other, TransportFilter::Datagrams);
    block(world, other, one, TransportFilter::Datagrams);
}

#[test]
fn only_tcp_passes() {
    life_cycle(Udp::Blocked, |world, _| {
        block_udp(world, &Hosts::All, &Hosts::All)
    });
}

#[test]
fn only_tcp_passes_for_one_host() {
    life_cycle(Udp::Blocked, |world, hosts| {
        block_udp(world, &hosts[1], &Hosts::All)
    });
}

#[test]
fn only_tcp_passes_between_two_sites() {
    life_cycle(Udp::Blocked, |world, hosts| {
        let (here, there) = hosts.split_at(hosts.len().div_ceil(2));
        for one in here {
            there.iter().for_each(|other| block_udp(world, one, other));
        }
    });
}

#[test]
fn a_link_works_one_way() {
    life_cycle(Udp::Blocked, |world, hosts| {
        block(world, &hosts[1], &hosts[4], TransportFilter::Everything)
    });
}

#[test]
fn a_tunnel_with_an_mtu_of_1280_drops_fragments() {
    let tunnel = Link {
        datagram_bytes_max: 1280 - 48,
        ..Link::LAN
    };
    life_cycle(Udp::Everywhere, |world, _| world.set_usual_link(tunnel));
}
