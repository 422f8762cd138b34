//! `rumord doctor` on broken networks must name the peer and the cause.

use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;
use support::event_log::user_events;
use support::netns::{Host, Lab, v4};
use support::problems::{await_problem, failed_checks, has_problem};
use support::{Dir, Starting, count, poll, tools};

use crate::cluster::{all_alive, cluster};
use crate::reachability::block;

/// A generous timeout for a busy machine.
const FOUND_WITHIN: Duration = Duration::from_secs(60);

/// Runs `doctor`. Returns the exit code and the report.
fn doctor(host: &Host) -> (Option<i32>, Value) {
    let output = host.client(&["doctor", "--format", "json"]);
    let text = String::from_utf8_lossy(&output.stdout);
    let report = serde_json::from_str(&text);
    (
        output.status.code(),
        report.unwrap_or_else(|error| panic!("{error}: {output:?}")),
    )
}

/// Finds a failure by check, peer and cause.
fn failure<'a>(report: &'a Value, expected: (&str, &str, &str)) -> Option<&'a Value> {
    let mut checks = report["checks"].as_array().unwrap().iter();
    checks.find(|check| {
        check["outcome"] == "fail"
            && (&check["check"], &check["peer"], &check["cause"])
                == (&expected.0.into(), &expected.1.into(), &expected.2.into())
    })
}

/// Waits until `doctor` reports the expected failure, and returns its message.
fn await_found(host: &Host, expected: (&str, &str, &str)) -> String {
    let begun = Instant::now();
    loop {
        let (code, report) = doctor(host);
        if let Some(check) = failure(&report, expected) {
            assert_eq!(code, Some(1), "{report:#}");
            let text = |field: &str| check[field].as_str().unwrap().to_owned();
            let said = format!("{}; {}", text("detail"), text("remedy"));
            println!("after {:.1?}: {said}", begun.elapsed());
            return said;
        }
        let waited = begun.elapsed();
        assert!(waited < FOUND_WITHIN, "not {expected:?} but {report:#}");
        thread::sleep(Duration::from_millis(200));
    }
}

/// Waits until `doctor` passes on all hosts.
fn await_healthy(lab: &Lab) {
    for host in lab.hosts.iter().filter(|host| host.runs()) {
        let begun = Instant::now();
        loop {
            let (code, report) = doctor(host);
            if code == Some(0) {
                assert_eq!(report["ok"], true);
                break;
            }
            assert!(begun.elapsed() < FOUND_WITHIN, "{report:#}");
            thread::sleep(Duration::from_millis(200));
        }
    }
}

/// hashicorp/consul#5928, hashicorp/memberlist#234: operators could not tell which direction was
/// blocked.
pub fn blocked_datagrams_are_found_at_once_with_their_direction() {
    let lab = cluster(3);
    await_healthy(&lab);
    block(&lab, 2, 1, "meta l4proto udp");
    let said = await_found(&lab.hosts[0], ("udp", "n2", "one-way"));
    assert!(said.contains("n1") && said.contains("n2"), "{said}");
    poll("nothing else fails", || {
        (doctor(&lab.hosts[0]).1["failed"] == 1).then_some(())
    });
    lab.hosts[1].clear_filter();
    await_healthy(&lab);
    block(&lab, 1, 2, "meta l4proto udp");
    block(&lab, 2, 1, "meta l4proto udp");
    let said = await_found(&lab.hosts[0], ("udp", "n2", "udp-blocked"));
    assert!(said.contains("UDP port 7480"), "{said}");
    await_found(&lab.hosts[1], ("udp", "n1", "udp-blocked"));
}

/// hashicorp/serf#498: TCP was blocked for hours without any report.
pub fn blocked_streams_are_found_at_once() {
    let lab = cluster(2);
    let opening = "tcp flags & (syn | ack) == syn";
    block(&lab, 2, 1, opening);
    let said = await_found(&lab.hosts[0], ("tcp", "n2", "tcp-blocked"));
    assert!(
        said.starts_with("TCP connections to 10.77.0.2:7480 fail"),
        "{said}"
    );
    // The blocked side is pointed to its own port.
    let said = await_found(&lab.hosts[1], ("tcp", "n1", "tcp-blocked"));
    assert!(
        said.starts_with("TCP connections from n1 to n2 fail"),
        "{said}"
    );
    lab.hosts[1].clear_filter();
    await_healthy(&lab);
}

pub fn the_largest_datagram_that_passes_is_found() {
    let lab = cluster(2);
    lab.hosts[1].filter("meta l4proto udp meta length > 1000 drop");
    let said = await_found(&lab.hosts[0], ("mtu", "n2", "mtu"));
    assert!(said.contains("datagrams of 768 bytes reach n2"), "{said}");
    let said = await_found(&lab.hosts[1], ("mtu", "n1", "mtu"));
    assert!(
        said.contains("its replies of that size do not arrive"),
        "{said}"
    );
}

/// Smaller datagrams hide such a path from everything but TCP.
pub fn lost_segments_and_the_events_that_they_stall_are_found() {
    let (mut lab, seed) = (Lab::new(2), v4(1).to_string());
    for (host, name) in lab.hosts.iter_mut().zip(["n1", "n2"]) {
        host.start(name, &["--join", &seed, "--datagram-bytes-max", "1232"]);
    }
    all_alive(&lab);
    await_healthy(&lab);
    let [origin, receiver] = [&lab.hosts[0], &lab.hosts[1]];
    receiver.filter("iifname != lo meta length > 1280 drop");
    for payload in ["x".repeat(2000), "later".into()] {
        assert!(origin.client(&["event", "e", &payload]).status.success());
    }
    for (host, peer, transfer) in [(origin, "n2", "delivery"), (receiver, "n1", "fetch")] {
        let said = await_found(host, ("tcp", peer, "mtu"));
        assert!(said.contains("full segments"), "{said}");
        await_found(host, ("events", peer, "stalled"));
        let gauge = format!("rumord_event_stalls{{transfer=\"{transfer}\"}} 1");
        assert!(host.get("/metrics").body.contains(&gauge), "{gauge}");
    }
    receiver.clear_filter();
    await_healthy(&lab);
    assert_eq!(receiver.ask(user_events).len(), 2);
}

/// Such a node looks healthy to itself and dead to all others.
pub fn an_address_that_nobody_reaches_is_found() {
    let mut lab = Lab::new(2);
    let first = v4(1).to_string();
    lab.hosts[0].start("n1", &[]);
    let wrong = ["--advertise", "10.77.0.99:7480", "--join", first.as_str()];
    lab.hosts[1].start("n2", &wrong);
    let said = await_found(&lab.hosts[1], ("advertise", "n1", "advertise"));
    assert!(
        said.contains("10.77.0.99:7480") && said.contains("no interface of this host has"),
        "{said}"
    );
}

pub fn a_shared_address_is_found() {
    let mut lab = Lab::new(2);
    for (host, name) in lab.hosts.iter_mut().zip(["n1", "n2"]) {
        host.ip("addr add 172.17.0.1/32 dev lo\n");
        host.start(name, &["--advertise", "172.17.0.1", "--join", "10.77.0.1"]);
    }
    poll("the shared address is reported", || {
        let (code, report) = doctor(&lab.hosts[0]);
        let expected = "n1, n2 advertise the same address, 172.17.0.1:7480";
        (code == Some(1) && report.to_string().contains(expected)).then_some(())
    });
}

/// Debian resolves a host's own name to 127.0.1.1. If all hosts bind to their names, no seed answers.
pub fn a_loopback_address_is_the_cause_only_beside_seeds_on_other_hosts() {
    let lab = Lab::new(2);
    let dir = Dir::new();
    for (seed, is_remote) in [(v4(2), true), (v4(1), false)] {
        let log = dir.path("log");
        let wrapper = ["sh", "-c", "exec \"$@\" 2>\"$0\"", &log];
        let seed = seed.to_string();
        let flags = [
            "--bind",
            "127.0.1.1:7480",
            "--join",
            &seed,
            "--log-level",
            "warn",
        ];

        lab.hosts[0].inside(|| {
            let agent = Starting::spawn_with_default_bind(&wrapper, "n1", &flags).ready();
            let log = poll("the failed join", || {
                let log = std::fs::read_to_string(&log).unwrap();
                log.contains("join failed").then_some(log)
            });
            assert_eq!(
                log.contains("advertises a loopback address"),
                is_remote,
                "{log}"
            );
            assert_eq!(has_problem(&agent, "loopback-address"), is_remote);

            let failed = failed_checks(&agent);
            let cause = if is_remote {
                "set --bind to a network address"
            } else {
                "was refused"
            };
            assert!(
                failed.lines().count() == 1 && failed.contains(cause),
                "{failed}"
            );
        });
    }
}

pub fn a_loopback_address_is_not_mistaken_for_a_firewall() {
    let mut lab = Lab::new(2);
    let seed = v4(1).to_string();
    lab.hosts[0].start("n1", &[]);
    lab.hosts[1].start("n2", &["--bind", "127.0.1.1:7480", "--join", &seed]);

    await_found(&lab.hosts[1], ("udp", "n1", "udp-blocked"));
    let failed = lab.hosts[1].ask(failed_checks);
    assert!(
        failed.lines().count() == 1 && failed.contains("set --bind"),
        "{failed}"
    );
}

/// A laptop's agents may have moved to loopback from an address that it no longer has.
pub fn a_saved_peer_makes_a_loopback_address_wrong_only_once_it_answers() {
    let mut lab = Lab::new(2);
    let dir = Dir::new();
    let data = dir.path("n2");
    lab.hosts[0].start("n1", &[]);
    lab.hosts[1].start("n2", &["--data-dir", &data, "--join", &v4(1).to_string()]);
    lab.hosts[1].wait_for("the peer", |table| count(table, "alive") == 2);
    lab.hosts[1].ask(|agent| agent.signal(Signal::TERM));
    lab.hosts[0].wait_for("the leave", |table| count(table, "alive") == 1);
    lab.hosts[0].filter(&format!("ip saddr {} drop", v4(2)));
    poll("the agent's exit", || {
        (lab.hosts[1].client(&["info"]).status.code() == Some(69)).then_some(())
    });

    lab.hosts[1].kill();
    lab.hosts[1].start("n2", &["--data-dir", &data, "--bind", "127.0.0.1:7480"]);
    lab.hosts[1].wait_for("the saved peer", |table| {
        table.to_string().contains("stored")
    });
    assert!(!lab.hosts[1].ask(|agent| has_problem(agent, "loopback-address")));

    lab.hosts[0].clear_filter();
    lab.hosts[1].ask(|agent| await_problem(agent, "loopback-address", "n2"));
}

pub fn neither_half_of_an_even_split_is_the_smaller_side() {
    let lab = cluster(4);
    let (first, second) = lab.hosts.split_at(2);
    for (side, others) in [(first, [3, 4]), (second, [1, 2])] {
        let rule = format!("ip saddr {}-{} drop", v4(others[0]), v4(others[1]));
        side.iter().for_each(|host| host.filter(&rule));
    }

    for host in [&first[0], &second[0]] {
        host.wait_for("the verdicts", |table| count(table, "dead") == 2);
        host.ask(|agent| await_problem(agent, "partition", "2 members"));
        let output = host.client(&["doctor"]);
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(
            text.contains("split in half") && !text.contains("smaller side"),
            "{text}"
        );
        assert_eq!(text.matches("may be a partition").count(), 1, "{text}");

        let faults = format!("found {} fault", text.matches("FAIL").count());
        assert!(tools::failed(&output, 1).contains(&faults), "{output:?}");
    }
}
