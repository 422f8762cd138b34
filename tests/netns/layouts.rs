//! Agents with default address settings on realistic hosts. Each layout must form a cluster with
//! the expected addresses, declare no healthy member dead, and detect a killed one.

use std::net::{IpAddr, SocketAddr};

use rumord::node::{AddressSpec, Node};
use support::netns::{Host, Lab, status, v4, v6};
use support::{member, poll};

use crate::cluster::{all_alive, nobody_dies};

const HOSTS: usize = 3;
const LAN: &str = "addr add 192.168.1.#/24 dev eth0\n";
const DEFAULT_ROUTE: &str = "route add default via 192.168.1.254\n";
const IPV6: &str = "addr add fd77::#/64 dev eth0 nodad\nroute add default via fd77::fe\n";

/// An interface that leads to no other host.
fn dead_end(name: &str, address: &str) -> String {
    format!("link add {name} type bridge\nlink set {name} up\naddr add {address} dev {name}\n")
}

fn bridges() -> String {
    dead_end("docker0", "172.17.0.1/16") + &dead_end("podman0", "10.88.0.1/16")
}

/// Replaces `#` in `pattern` by a host's number.
fn numbered(pattern: &str, number: usize) -> String {
    pattern.replace('#', &number.to_string())
}

fn addresses(pattern: &str) -> [IpAddr; HOSTS] {
    [1, 2, 3].map(|number| numbered(pattern, number).parse().unwrap())
}

/// Hosts with `eth0` and `eth1` on two separate segments, configured by `ip` scripts.
fn hosts(scripts: &[&str]) -> Lab {
    let lab = Lab::without_addresses(HOSTS);
    lab.add_segment("eth1");
    for (host, number) in lab.hosts.iter().zip(1..) {
        host.ip(&numbered(&scripts.concat(), number));
    }
    lab
}

/// Starts n1 without a join address, and the others with `--join seed`.
fn start(lab: &mut Lab, seed: &str, flags: &[&str]) {
    for (host, number) in lab.hosts.iter_mut().zip(1..) {
        let join: &[&str] = if number == 1 { &[] } else { &["--join", seed] };
        host.start(&format!("n{number}"), &[join, flags].concat());
    }
}

fn await_address(host: &Host, name: &str, ip: IpAddr) {
    let address = SocketAddr::new(ip, 7480).to_string();
    host.wait_for(&format!("{name} at {address}"), |table| {
        member(table, name)["address"] == address
    });
}

fn await_addresses(lab: &Lab, expected: [IpAddr; HOSTS]) {
    for host in &lab.hosts {
        for (ip, number) in expected.into_iter().zip(1..) {
            await_address(host, &format!("n{number}"), ip);
        }
    }
}

fn assert_works(lab: Lab, expected: [IpAddr; HOSTS]) {
    await_addresses(&lab, expected);
    nobody_dies(&lab);
    assert_recovers(lab, expected);
}

/// Like [`assert_works`], for outages that justify a death.
fn assert_recovers(mut lab: Lab, expected: [IpAddr; HOSTS]) {
    await_addresses(&lab, expected);
    all_alive(&lab);
    poll("doctor passes", || {
        lab.hosts[0]
            .client(&["doctor"])
            .status
            .success()
            .then_some(())
    });
    lab.hosts[0].kill();
    for host in &lab.hosts[1..] {
        host.wait_for("n1 dead", |table| status(table, "n1") == "dead");
    }
}

/// Joins through the first address of `pattern`, and expects all hosts to advertise theirs.
fn assert_forms(mut lab: Lab, pattern: &str) {
    start(&mut lab, &numbered(pattern, 1), &[]);
    assert_works(lab, addresses(pattern));
}

pub fn container_bridges() {
    assert_forms(hosts(&[&bridges(), LAN, DEFAULT_ROUTE]), "192.168.1.#");
}

pub fn container_bridges_without_a_default_route() {
    assert_forms(hosts(&[&bridges(), LAN]), "192.168.1.#");
}

/// Each host has its own uplink, and only the overlay connects them.
pub fn mesh_vpn() {
    let uplink = dead_end("wan0", "192.168.#.10/24") + "route add default via 192.168.#.1\n";
    let overlay = "addr add 100.64.0.#/32 dev eth1\nlink set eth1 mtu 1280\n\
                   route add 100.64.0.0/10 dev eth1 table 52\nrule add lookup 52\n";
    assert_forms(hosts(&[&uplink, overlay]), "100.64.0.#");
}

/// The tunnel takes the default route, but the cluster is on the LAN.
pub fn full_tunnel_vpn() {
    let tunnel = dead_end("tun0", "10.8.#.2/24")
        + "route add 0.0.0.0/1 dev tun0\nroute add 128.0.0.0/1 dev tun0\n";
    assert_forms(hosts(&[LAN, DEFAULT_ROUTE, &tunnel]), "192.168.1.#");
}

/// As under Vagrant, the default route leaves from the same address on every host.
pub fn identical_nat_interfaces() {
    let nat = dead_end("nat0", "10.0.2.15/24") + "route add default via 10.0.2.2\n";
    assert_forms(hosts(&[&nat, LAN]), "192.168.1.#");
}

/// The seed keeps the address of its default route, because peers can reach it.
pub fn two_nics() {
    let mut lab = hosts(&[LAN, DEFAULT_ROUTE, "addr add 10.77.0.#/24 dev eth1\n"]);
    start(&mut lab, "10.77.0.1", &[]);
    assert_works(lab, [[192, 168, 1, 1].into(), v4(2), v4(3)]);
}

pub fn two_nics_with_a_firewall_on_the_default_one() {
    let lab = hosts(&[LAN, DEFAULT_ROUTE, "addr add 10.77.0.#/24 dev eth1\n"]);
    lab.on_all(|host| host.filter("iifname eth0 drop"));
    assert_forms(lab, "10.77.0.#");
}

pub fn ipv6_only() {
    assert_forms(hosts(&[IPV6]), "fd77::#");
}

pub fn ipv6_only_with_ipv4_container_bridges() {
    assert_forms(hosts(&[&bridges(), IPV6]), "fd77::#");
}

pub fn ipv6_disabled() {
    let lab = hosts(&[LAN, DEFAULT_ROUTE]);
    let disable = || std::fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "1");
    lab.on_all(|host| host.inside(disable).unwrap());
    assert_forms(lab, "192.168.1.#");
}

pub fn dual_stack_joined_over_both_families() {
    let mut lab = Lab::new(HOSTS);
    lab.hosts[0].start("n1", &[]);
    lab.hosts[1].start("n2", &["--join", "10.77.0.1"]);
    lab.hosts[2].start("n3", &["--join", "fd77::1"]);
    assert_works(lab, [v4(1), v4(2), v6(3)]);
}

pub fn dual_stack_seed_with_ipv6_only_peers() {
    let lab = hosts(&[IPV6]);
    lab.hosts[0].ip(&(numbered(LAN, 1) + DEFAULT_ROUTE));
    assert_forms(lab, "fd77::#");
}

pub fn the_network_comes_up_after_the_agents() {
    let mut lab = hosts(&[&bridges()]);
    start(&mut lab, "192.168.1.1", &[]);
    for (host, number) in lab.hosts.iter().zip(1..) {
        host.ip(&(numbered(LAN, number) + DEFAULT_ROUTE));
    }
    assert_works(lab, addresses("192.168.1.#"));
}

/// A running dual-stack cluster on hosts with container bridges.
fn running(flags: &[&str]) -> Lab {
    let mut lab = hosts(&[&bridges(), "addr add 10.77.0.#/24 dev eth0\n", IPV6]);
    lab.hosts[0].ip("route add default via 10.77.0.254\n");
    start(&mut lab, "10.77.0.1", flags);
    all_alive(&lab);
    lab
}

fn renumber(host: &Host, old: usize, new: usize) {
    host.ip(&format!(
        "addr del {}/24 dev eth0\naddr add {}/24 dev eth0\n",
        v4(old),
        v4(new)
    ));
}

pub fn a_changed_address_is_announced() {
    let lab = running(&[]);
    renumber(&lab.hosts[2], 3, 33);
    await_addresses(&lab, [v4(1), v4(2), v4(33)]);
    renumber(&lab.hosts[0], 1, 11);
    assert_works(lab, [v4(11), v4(2), v4(33)]);
}

/// Neither a former address that no route uses, nor a new one that the routes prefer, replaces a working one.
pub fn a_floating_address_is_not_adopted() {
    let lab = running(&[]);
    renumber(&lab.hosts[2], 3, 33);
    lab.hosts[2].ip("addr add 10.77.0.99/24 dev eth0\n");
    await_addresses(&lab, [v4(1), v4(2), v4(33)]);
    lab.hosts[2].ip("addr add 10.77.0.3/24 dev eth0\n");
    nobody_dies(&lab);

    lab.hosts[2].ip("route replace 10.77.0.0/24 dev eth0 src 10.77.0.99\n");
    assert_works(lab, [v4(1), v4(2), v4(33)]);
}

pub fn a_host_returns_from_an_outage_with_another_address() {
    let lab = running(&[]);
    lab.hosts[2].ip("addr del 10.77.0.3/24 dev eth0\n");
    lab.hosts[0].wait_for("n3 dead", |table| status(table, "n3") == "dead");
    await_address(&lab.hosts[2], "n3", v4(3));
    lab.hosts[2].ip("addr add 10.77.0.33/24 dev eth0\n");
    assert_recovers(lab, [v4(1), v4(2), v4(33)]);
}

pub fn an_advertised_interface_is_followed() {
    let lab = running(&["--advertise", "eth0"]);
    renumber(&lab.hosts[2], 3, 33);
    assert_works(lab, [v4(1), v4(2), v4(33)]);
}

pub fn an_explicit_address_is_never_replaced() {
    let mut lab = Lab::new(2);
    lab.hosts[0].start("n1", &[]);
    lab.hosts[1].start("n2", &["--join", "10.77.0.1", "--advertise", "10.77.0.2"]);
    all_alive(&lab);
    renumber(&lab.hosts[1], 2, 22);
    poll("n2 is declared dead", || {
        (lab.hosts[0].events("member-dead") > 0).then_some(())
    });
    await_address(&lab.hosts[1], "n2", v4(2));
}

pub fn an_embedded_node_detects_and_follows_its_address() {
    let mut lab = hosts(&[&bridges(), "addr add 10.77.0.#/24 dev eth0\n"]);
    lab.hosts[0].start("n1", &[]);
    // The runtime's threads inherit the namespace.
    let _running = lab.hosts[1].inside(|| {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let builder = Node::builder()
            .name("n2")
            .cluster("lab")
            .insecure(true)
            .join(["10.77.0.1"]);
        let node = runtime.block_on(builder.bind_spec(AddressSpec::any(7480)).spawn());
        (node.unwrap(), runtime)
    });
    await_address(&lab.hosts[0], "n2", v4(2));
    renumber(&lab.hosts[1], 2, 22);
    await_address(&lab.hosts[0], "n2", v4(22));
}
