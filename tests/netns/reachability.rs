//! Broken paths between live members must be reported by all agents and cause no death.

use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;
use support::netns::{Host, Lab, status, v4};
use support::poll;

use crate::cluster::{all_alive, cluster, nobody_dies};

/// Deadline for listing a broken UDP path, and for clearing a repaired one.
const LISTED_WITHIN: Duration = Duration::from_secs(60);
/// The deadline for paths that are probed at one member a minute.
const LISTED_IN_TURN: Duration = Duration::from_secs(150);
/// Several times the detection time.
const LONG: Duration = Duration::from_secs(30);

/// Observer, subject and cause.
pub type Pair = (&'static str, &'static str, &'static str);

/// The pairs that an agent lists.
fn listed(host: &Host) -> Vec<(String, String, String)> {
    let body: Value = serde_json::from_str(&host.get("/v1/reachability").body).unwrap();
    let pairs = body["pairs"].as_array().unwrap();
    let word = |pair: &Value, key: &str| pair[key].as_str().unwrap().to_owned();
    let pair = |pair| {
        (
            word(pair, "observer"),
            word(pair, "subject"),
            word(pair, "cause"),
        )
    };
    pairs.iter().map(pair).collect()
}

/// Waits until every agent lists exactly `expected`.
fn await_listed(lab: &Lab, within: Duration, expected: &[Pair]) {
    let expected: Vec<_> = expected
        .iter()
        .map(|&(one, other, cause)| (one.to_owned(), other.to_owned(), cause.to_owned()))
        .collect();
    let begun = Instant::now();
    loop {
        let all: Vec<_> = lab.hosts.iter().map(listed).collect();
        if all.iter().all(|listed| *listed == expected) {
            println!("all list {expected:?} after {:.1?}", begun.elapsed());
            return;
        }
        assert!(begun.elapsed() < within, "not {expected:?} but {all:#?}");
        thread::sleep(Duration::from_millis(200));
    }
}

/// Drops packets from host `from` to host `at` that match `what`.
pub fn block(lab: &Lab, at: usize, from: usize, what: &str) {
    let rules = format!("ip saddr {} {what} drop", v4(from));
    lab.hosts[at - 1].filter(&rules);
}

/// hashicorp/memberlist#234, hashicorp/consul#2200: "UDP failed, TCP works" named no cause.
pub fn blocked_udp_is_reported_until_repaired() {
    let lab = cluster(5);
    block(&lab, 1, 2, "meta l4proto udp");
    block(&lab, 2, 1, "meta l4proto udp");
    let expected = [("n1", "n2", "udp-blocked"), ("n2", "n1", "udp-blocked")];
    await_listed(&lab, LISTED_WITHIN, &expected);
    let output = lab.hosts[4].client(&["reachability"]);
    let text = String::from_utf8_lossy(&output.stdout);
    println!("{text}");
    assert!(output.status.success(), "{output:?}");
    assert!(
        text.contains("UDP blocked: TCP works between n1 and n2"),
        "{text}"
    );
    let datagram = ["transport=\"datagram\""];
    poll("two pairs", || {
        let pairs = lab.hosts[2].ask(|agent| agent.metric("rumord_unreachable_pairs", &datagram));
        (pairs == 2.0).then_some(())
    });
    nobody_dies(&lab);
    lab.hosts[..2].iter().for_each(Host::clear_filter);
    await_listed(&lab, LISTED_WITHIN, &[]);
    poll("no pair is named", || {
        let output = lab.hosts[0].client(&["reachability"]);
        let text = String::from_utf8_lossy(&output.stdout);
        let none = text.starts_with("no UDP or TCP connectivity problems");
        none.then_some(())
    });
    nobody_dies(&lab);
}

/// hashicorp/consul#5928: operators could not tell which direction was blocked.
pub fn a_one_way_block_is_reported_by_both_sides() {
    let lab = cluster(5);
    block(&lab, 2, 1, "meta l4proto udp");
    let expected = [("n1", "n2", "one-way"), ("n2", "n1", "one-way")];
    await_listed(&lab, LISTED_WITHIN, &expected);
    let output = lab.hosts[3].client(&["reachability"]);
    let text = String::from_utf8_lossy(&output.stdout);
    println!("{text}");
    let broken = text.matches("packets from n1 to n2 are lost").count();
    assert_eq!(broken, 2, "{text}");
    nobody_dies(&lab);
}

/// hashicorp/serf#498: TCP was blocked for hours without any report.
pub fn blocked_streams_are_named() {
    let lab = cluster(2);
    block(&lab, 1, 2, "meta l4proto tcp");
    let expected = [("n1", "n2", "tcp-blocked"), ("n2", "n1", "tcp-blocked")];
    await_listed(&lab, LISTED_IN_TURN, &expected);
    nobody_dies(&lab);
}

/// A link that silently drops large packets passes pings but not updates.
pub fn a_smaller_mtu_is_named() {
    let mut lab = Lab::new(2);
    lab.hosts[1].filter("meta l4proto udp meta length > 1000 drop");
    let first = v4(1).to_string();
    lab.hosts[0].start("n1", &[]);
    lab.hosts[1].start("n2", &["--join", &first]);
    all_alive(&lab);
    let expected = [("n1", "n2", "mtu"), ("n2", "n1", "mtu")];
    await_listed(&lab, LISTED_IN_TURN, &expected);
    nobody_dies(&lab);
}

/// With UDP blocked for all nodes or for one, TCP probes keep members alive.
fn only_streams(hosts: usize) {
    let lab = cluster(hosts);
    let udp = "iifname \"eth0\" meta l4proto udp drop";
    lab.on_all(|host| host.filter(udp));
    thread::sleep(LONG);
    nobody_dies(&lab);
    lab.on_all(Host::clear_filter);
    // Now block only one node's input.
    lab.hosts[1].filter(udp);
    thread::sleep(LONG);
    nobody_dies(&lab);
    lab.hosts[1].clear_filter();
    let from_second = format!("ip saddr {} meta l4proto udp drop", v4(2));
    lab.on_all(|host| host.filter(&from_second));
    thread::sleep(LONG);
    nobody_dies(&lab);
}

/// An ack over TCP counts like any other.
pub fn where_only_streams_pass_three_live() {
    only_streams(3);
}

/// The same in a cluster where each node monitors only some members.
pub fn where_only_streams_pass_ten_live() {
    only_streams(10);
}

/// Blocks UDP between the first `count` hosts and all others.
pub fn pass_only_tcp(lab: &Lab, count: usize) {
    let (blocked, others) = lab.hosts.split_at(count);
    for host in blocked {
        host.filter("iifname \"eth0\" meta l4proto udp drop");
    }
    for host in others {
        host.filter(&format!(
            "ip saddr <= {} iifname \"eth0\" meta l4proto udp drop",
            v4(count)
        ));
    }
}

/// Sends `signal` to the last agent, and asserts that the others declare only that one dead.
fn assert_last_dies(lab: &Lab, signal: Signal) {
    let (failed, survivors) = lab.hosts.split_last().unwrap();
    let name = format!("n{}", lab.hosts.len());
    failed.ask(|agent| agent.signal(signal));

    for host in survivors {
        // A verdict of an isolated agent is no event.
        poll("the death", || {
            (host.events("member-dead") > 0).then_some(())
        });
        let table = host.wait_for("the status", |table| status(table, &name) == "dead");
        assert_eq!(host.events("member-dead"), 1, "{table:#}");
    }
}

pub fn a_failure_is_detected_where_only_tcp_passes() {
    for (blocked, signal) in [(3, Signal::KILL), (1, Signal::STOP)] {
        let lab = cluster(3);
        pass_only_tcp(&lab, blocked);
        assert_last_dies(&lab, signal);
    }
}
