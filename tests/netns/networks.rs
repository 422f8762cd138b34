//! Real agents on lasting networks that the simulator cannot describe: NAT, proxies and tunnels.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use support::event_log::user_events;
use support::netns::{Host, Lab, status, v4};
use support::recipes::{blocks, relocate};
use support::{Dir, count, member, poll, tools};

use crate::cluster::all_alive;
use crate::proxy::Proxy;
use crate::reachability::pass_only_tcp;
use crate::wireguard::Tunnel;

const HOSTS: usize = 4;

/// Starts the agent of the host with this `number`, which replaces each `#` in `flags`.
fn start(lab: &mut Lab, number: usize, flags: &str) {
    let flags = flags.replace('#', &number.to_string());
    lab.hosts[number - 1].start(
        &format!("n{number}"),
        &Vec::from_iter(flags.split_whitespace()),
    );
}

fn await_status(hosts: &[Host], name: &str, expected: &str) {
    for host in hosts {
        host.wait_for(&format!("{name} {expected}"), |table| {
            status(table, name) == expected
        });
    }
}

fn life_cycle(lab: &mut Lab, flags: &str) {
    (1..=HOSTS).for_each(|number| start(lab, number, flags));
    all_alive(lab);

    tools::clean(&lab.hosts[3].client(&["tags", "set", "role=db"]));
    tools::clean(&lab.hosts[3].client(&["event", "deploy", &"x".repeat(1200)]));
    for host in &lab.hosts {
        host.wait_for("the tag", |table| {
            member(table, "n4")["tags"]["role"] == "db"
        });
        host.ask(|agent| poll("the event", || user_events(agent).pop()));
    }

    lab.hosts[3].ask(|agent| agent.signal(Signal::STOP));
    await_status(&lab.hosts[..3], "n4", "dead");
    lab.hosts[3].ask(|agent| agent.signal(Signal::CONT));
    all_alive(lab);

    lab.hosts[3].kill();
    await_status(&lab.hosts[..3], "n4", "dead");
    start(lab, 4, flags);
    all_alive(lab);

    for (host, others) in lab.hosts.iter().zip([">", ">", "<=", "<="]) {
        host.nft(&format!(
            "table ip cut {{\nchain arriving {{\ntype filter hook input priority -10;\n\
             iifname eth0 ip saddr {others} {} drop\n}}\n}}\n",
            v4(2)
        ));
    }
    lab.on_all(|host| host.wait_for("the partition", |table| count(table, "dead") == 2));
    lab.on_all(|host| host.nft("delete table ip cut\n"));
    all_alive(lab);

    let left = tools::clean(&lab.hosts[3].client(&["leave"]));
    assert!(left.contains("acknowledged by 3 of 3"), "{left}");
    await_status(&lab.hosts[..3], "n4", "left");
}

pub fn life_cycle_where_only_tcp_passes() {
    let mut lab = Lab::new(HOSTS);
    pass_only_tcp(&lab, HOSTS);
    life_cycle(&mut lab, "--join 10.77.0.1");
}

pub fn life_cycle_behind_forwarded_ports() {
    let mut lab = Lab::new(HOSTS);
    for host in &lab.hosts {
        host.nft(
            "table ip gateway {\nchain arriving {\ntype nat hook prerouting priority -100;\n\
             meta l4proto { tcp, udp } th dport 17480 redirect to :7480\n}\n\
             chain leaving {\ntype nat hook postrouting priority 100;\n\
             oifname eth0 masquerade random\n}\n}\n",
        );
    }
    life_cycle(
        &mut lab,
        "--join 10.77.0.1:17480 --advertise 10.77.0.#:17480",
    );
}

pub fn life_cycle_behind_tcp_proxies() {
    let mut lab = Lab::new(HOSTS);
    let proxy = |(host, number)| Proxy::start(host, SocketAddr::new(v4(number), 7480));
    let _proxies = Vec::from_iter(lab.hosts.iter().zip(1..).map(proxy));
    life_cycle(&mut lab, "--join 10.77.0.1");
}

pub fn life_cycle_over_wireguard() {
    let mut lab = Lab::new(HOSTS);
    let _tunnels = Vec::from_iter((1..=HOSTS).map(|number| Tunnel::up(&lab, number)));
    let recipe = &blocks("tunnels", "sh")[0];
    let flags = relocate(recipe, "rumord agent --key-file rumord.key ", "");
    life_cycle(&mut lab, flags.trim());
}

fn await_address(lab: &Lab, number: usize, network: &str) {
    let name = format!("n{number}");
    let address = format!("{network}.{number}:7480");
    lab.hosts[number - 1].wait_for(&address, |table| member(table, &name)["address"] == address);
}

pub fn a_host_returns_to_its_network_after_a_restart_of_the_interface() {
    let mut lab = Lab::new(3);
    lab.add_segment("eth1");
    lab.on_all(|host| host.ip("route add default via 10.77.0.254\n"));
    let change = |lab: &Lab, verb: &str, number: usize| {
        lab.hosts[number - 1].ip(&format!("address {verb} 100.64.0.{number}/24 dev eth1\n"));
    };
    (1..=3).for_each(|number| change(&lab, "add", number));
    (1..=3).for_each(|number| start(&mut lab, number, "--join 100.64.0.1"));

    for restarted in [3..=3, 1..=1, 1..=3] {
        all_alive(&lab);
        restarted
            .clone()
            .for_each(|number| change(&lab, "delete", number));
        restarted
            .clone()
            .for_each(|number| await_address(&lab, number, "10.77.0"));
        thread::sleep(Duration::from_secs(3));

        restarted.for_each(|number| change(&lab, "add", number));
        (1..=3).for_each(|number| await_address(&lab, number, "100.64.0"));
    }
    all_alive(&lab);
}

/// Two hosts with a tunnel between them, and a default route outside it.
fn hosts_with_tunnels() -> (Lab, [Tunnel; 2]) {
    let lab = Lab::new(2);
    lab.on_all(|host| host.ip("route add default via 10.77.0.254\n"));
    let tunnels = [1, 2].map(|number| Tunnel::up(&lab, number));
    (lab, tunnels)
}

/// Takes the `tunnel` of n2 away until each host has declared the other dead.
fn assert_outage_keeps_the_address(lab: &Lab, tunnel: Tunnel) {
    drop(tunnel);
    await_status(&lab.hosts[..1], "n2", "dead");
    await_status(&lab.hosts[1..], "n1", "dead");
    await_address(lab, 2, "100.64.0");
}

/// Takes the tunnel of n2 away, brings it back and renumbers it.
fn assert_stays_in_its_tunnel(first_flags: &str, second_flags: &str) {
    let (mut lab, [_first, second]) = hosts_with_tunnels();
    start(&mut lab, 1, first_flags);
    start(&mut lab, 2, second_flags);
    all_alive(&lab);

    assert_outage_keeps_the_address(&lab, second);
    let _second = Tunnel::up(&lab, 2);
    all_alive(&lab);

    lab.hosts[1].ip("address flush dev wg0\naddress add 100.64.1.2/16 dev wg0\n");
    await_address(&lab, 2, "100.64.1");
}

pub fn an_advertised_tunnel_is_never_left() {
    let flags = "--join 100.64.0.1 --advertise wg0";
    assert_stays_in_its_tunnel(flags, flags);
}

pub fn a_detected_tunnel_is_never_left() {
    assert_stays_in_its_tunnel("--join 100.64.0.1", "--join 100.64.0.1");
}

pub fn a_tunnel_that_is_renumbered_before_its_first_use_is_never_left() {
    let (mut lab, [_first, second]) = hosts_with_tunnels();
    lab.hosts[1].ip("address flush dev wg0\naddress add 100.64.1.2/16 dev wg0\n");
    start(&mut lab, 2, "--join 100.64.0.1");
    await_address(&lab, 2, "100.64.1");
    lab.hosts[1].ip("address flush dev wg0\naddress add 100.64.0.2/16 dev wg0\n");
    await_address(&lab, 2, "100.64.0");
    start(&mut lab, 1, "--join 100.64.0.1");
    all_alive(&lab);

    assert_outage_keeps_the_address(&lab, second);
}

/// The tunnel comes up at various times between two periodic reviews of the address.
pub fn an_agent_that_starts_before_its_tunnel_joins_with_the_tunnel_address() {
    let (mut lab, _tunnels) = hosts_with_tunnels();
    let dir = Dir::new();
    let flags = format!("--data-dir {} --join 100.64.0.1", dir.path("n2"));
    start(&mut lab, 1, "--join 100.64.0.1 --probe-period 100ms");
    start(&mut lab, 2, &flags);

    for _ in 0..8 {
        all_alive(&lab);
        lab.hosts[1].kill();
        lab.hosts[1].ip("address flush dev wg0\n");
        start(&mut lab, 2, &flags);
        await_address(&lab, 2, "10.77.0");

        lab.hosts[1].ip("address add 100.64.0.2/24 dev wg0\n");
        let generation = member(&lab.hosts[1].table(), "n2")["generation"].clone();
        let table = lab.hosts[0].wait_for("the new run", |table| {
            member(table, "n2")["generation"] == generation
        });
        assert_eq!(member(&table, "n2")["address"], "100.64.0.2:7480");
    }
}

/// The VPN of n2 leads to the network of n1. Its default route leads elsewhere.
pub fn a_vanished_tunnel_is_left_only_for_the_network_of_the_peers() {
    let (mut lab, [_first, vpn]) = hosts_with_tunnels();
    lab.add_segment("eth1");
    lab.hosts[0].ip("address add 192.168.1.1/24 dev eth1\n");
    let through_vpn = "route add 192.168.1.0/24 dev wg0\n";
    lab.hosts[1].ip(through_vpn);
    start(&mut lab, 1, "--advertise 192.168.1.1");
    start(&mut lab, 2, "--join 100.64.0.1");
    all_alive(&lab);
    assert_outage_keeps_the_address(&lab, vpn);

    lab.hosts[1].ip("address add 192.168.1.2/24 dev eth1\n");
    await_address(&lab, 2, "192.168.1");
    all_alive(&lab);

    // The laptop is unplugged, and must not take the address of its default route.
    lab.hosts[1].ip("address flush dev eth1\n");
    await_status(&lab.hosts[1..], "n1", "dead");
    await_address(&lab, 2, "192.168.1");

    // Another network has the same prefix, and the VPN takes the route from it.
    lab.hosts[1].ip("address add 192.168.1.9/23 dev lo\n");
    let _vpn = Tunnel::up(&lab, 2);
    lab.hosts[1].ip(through_vpn);
    await_address(&lab, 2, "100.64.0");
}

/// The seed advertises an outside address behind a gateway, and can answer n2 from there.
pub fn a_detected_tunnel_is_kept_while_a_peer_answers_outside() {
    let (mut lab, [_first, second]) = hosts_with_tunnels();
    lab.hosts[0].ip("address add 10.88.0.1/24 dev eth0\n");
    lab.hosts[1].ip("route add 10.88.0.0/24 via 10.77.0.1\n");
    start(&mut lab, 1, "--advertise 10.88.0.1");
    start(&mut lab, 2, "--join 100.64.0.1");
    all_alive(&lab);
    let probes = |lab: &Lab| {
        let labels = ["direction=\"received\"", "kind=\"ping\""];
        lab.hosts[1].ask(|agent| agent.metric("rumord_messages_total", &labels))
    };
    poll("a probe through the tunnel", || {
        (probes(&lab) > 1.0).then_some(())
    });

    drop(second);
    // An ordinary address is given up after ten probe periods.
    thread::sleep(Duration::from_secs(15));
    await_address(&lab, 2, "100.64.0");
}

/// The VPN of the seed holds its default route, but the cluster is on the LAN.
pub fn a_detected_tunnel_is_left_only_for_an_address_that_peers_reach() {
    let mut lab = Lab::new(2);
    let vpn = Tunnel::up(&lab, 1);
    lab.hosts[0].ip("route add default via 10.77.0.254 metric 9\nroute add default dev wg0\n");
    start(&mut lab, 1, "");
    await_address(&lab, 1, "100.64.0");

    drop(vpn);
    thread::sleep(Duration::from_secs(3));
    await_address(&lab, 1, "100.64.0");

    start(&mut lab, 2, "--join 10.77.0.1");
    await_address(&lab, 1, "10.77.0");
    all_alive(&lab);
}

/// The VPN of n2 also leads to the cluster's network, like a route to `10.0.0.0/8`.
pub fn a_tunnel_that_replaces_a_lost_address_is_left_when_that_returns() {
    let mut lab = Lab::new(2);
    lab.add_segment("eth1");
    let _tunnels = [1, 2].map(|number| Tunnel::up(&lab, number));
    lab.hosts[0].ip("address add 192.168.1.1/24 dev eth1\n");
    lab.hosts[1].ip("address add 192.168.1.2/24 dev eth1\nroute add 192.168.0.0/16 dev wg0\n");
    (1..=2).for_each(|number| start(&mut lab, number, "--join 192.168.1.1"));
    all_alive(&lab);

    lab.hosts[1].ip("address delete 192.168.1.2/24 dev eth1\n");
    await_address(&lab, 2, "100.64.0");
    lab.hosts[0].wait_for("the tunnel's address", |table| {
        member(table, "n2")["address"] == "100.64.0.2:7480"
    });
    // The peer's probes now use that address.
    thread::sleep(Duration::from_secs(5));

    lab.hosts[1].ip("address add 192.168.1.2/24 dev eth1\n");
    await_address(&lab, 2, "192.168.1");
    all_alive(&lab);
}

pub fn unreachable_private_addresses_cause_one_isolation() {
    let mut lab = Lab::new(3);
    start(&mut lab, 1, "--advertise 10.77.0.10#");
    (2..=3).for_each(|number| start(&mut lab, number, "--join 10.77.0.1 --advertise 10.77.0.10#"));

    let joiner = &lab.hosts[2];
    poll("the isolation", || {
        (joiner.events("isolated") > 0).then_some(())
    });
    let advice = String::from_utf8(joiner.client(&["doctor"]).stdout).unwrap();
    assert!(
        advice.contains("--advertise with its outside address"),
        "{advice}"
    );

    thread::sleep(Duration::from_secs(10));
    assert_eq!(joiner.events("isolated"), 1);
}
