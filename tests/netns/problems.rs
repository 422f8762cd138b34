//! Network faults in the list of problems and in the history.

use std::time::Duration;

use serde_json::Value;
use support::alerts::{Recording, scrape};
use support::netns::{Host, Lab, status, v4};
use support::problems::{await_problem, failed_checks, has_problem, history, lasting, problems};
use support::tools::clean;
use support::{Agent, Dir, count, key_file, keygen, poll, poll_within};

use crate::cluster::{all_alive, cluster};
use crate::link_marks::{DIAGNOSIS_BOUND, await_mark};
use crate::reachability::block;

pub fn both_sides_of_a_partition_are_told_so() {
    let lab = cluster(5);
    let (small, large) = lab.hosts.split_at(2);
    small
        .iter()
        .for_each(|it| it.filter(&format!("ip saddr {}-{} drop", v4(3), v4(5))));
    large
        .iter()
        .for_each(|it| it.filter(&format!("ip saddr {}-{} drop", v4(1), v4(2))));
    for (host, title) in [(&small[0], "3 members"), (&large[0], "2 members")] {
        host.ask(|agent| await_problem(agent, "partition", title));
        for text in [
            host.ask(failed_checks),
            clean(&host.client(&["reachability"])),
        ] {
            assert!(
                text.contains("may be a partition") && !text.contains("rumord forget"),
                "{text}"
            );
        }
    }
    lab.hosts.iter().for_each(Host::clear_filter);
    lab.on_all(|host| poll("no problem", || host.ask(problems).is_empty().then_some(())));
}

pub fn a_broken_path_and_its_repair_are_in_the_history() {
    let lab = cluster(3);
    let await_entry = |kind: &str| {
        let read = || lab.hosts[2].ask(|agent| history(agent, "--member n2"));
        poll(kind, || read().contains(kind).then_some(()));
    };
    block(&lab, 2, 1, "meta l4proto udp");
    await_entry("path-broken");
    lab.hosts[2].ask(|agent| await_problem(agent, "path-broken", "cannot fully reach"));
    lab.hosts[1].clear_filter();
    await_entry("path-repaired");
}

pub fn only_a_lossy_host_reports_packet_loss() {
    let lab = cluster(3);
    let (lossy, healthy) = lab.hosts.split_first().unwrap();
    let quarter = "meta l4proto udp numgen random mod 4 == 0 drop";
    lossy.filter(quarter);
    for host in healthy {
        host.filter(&format!("ip saddr {} {quarter}", v4(1)));
    }

    lossy.ask(|agent| await_problem(agent, "packet-loss", "loses packets"));
    assert!(lossy.ask(failed_checks).contains("went unanswered"));
    for host in healthy {
        assert!(!host.ask(|agent| has_problem(agent, "packet-loss")));
    }
}

pub fn a_faulty_link_is_a_problem_also_without_a_mark() {
    let mut lab = Lab::new(3);
    let seed = v4(1).to_string();
    for (host, name) in lab.hosts.iter_mut().zip(["n1", "n2", "n3"]) {
        host.start(name, &["--join", &seed, "--mark-faulty-link", "off"]);
    }
    all_alive(&lab);

    let lossy = &lab.hosts[2];
    lossy.filter("iif eth0 numgen random mod 100 < 40 drop");
    poll_within(DIAGNOSIS_BOUND, "the diagnosis", || {
        lossy.ask(|agent| has_problem(agent, "packet-loss").then_some(()))
    });
    lossy.ask(|agent| await_problem(agent, "packet-loss", "loses packets"));
    let explanation = lossy.get("/v1/members/n3/explain").json();
    assert!(explanation["link_fault"].is_null(), "{explanation}");
}

pub fn a_mark_leaves_the_ring_and_a_primary_in_place() {
    let lab = cluster(3);
    for host in &lab.hosts[1..] {
        assert!(
            host.client(&["service", "add", "db", "--port", "5432"])
                .status
                .success()
        );
    }
    let owners = |agent: &Agent| {
        let owner = |key| agent.json(&format!("/v1/ring/key-{key}"))["owners"][0]["name"].take();
        Vec::from_iter((0..40).map(owner))
    };
    let before = poll("a ring of all members", || {
        let owners = lab.hosts[0].ask(owners);
        let owns_keys = |name: &&str| owners.contains(&(*name).into());
        ["n1", "n2", "n3"].iter().all(owns_keys).then_some(owners)
    });

    lab.hosts[2].filter("iif eth0 numgen random mod 100 < 40 drop");
    await_mark(&lab.hosts[0], "n3");
    lab.hosts[2].clear_filter();

    poll("the marked instance beside the other", || {
        let listing = lab.hosts[0].get("/v1/services?service=db&passing").json();
        (listing["instances"][1]["link_fault"] == "loss").then_some(())
    });

    poll("the same ring", || {
        let is_same = |host: &Host| host.ask(owners) == before;
        lab.hosts.iter().all(is_same).then_some(())
    });
}

pub fn failed_udp_sends_are_a_problem() {
    let lab = cluster(3);
    lab.hosts[0].nft(
        "table inet sends {
            chain output {
                type filter hook output priority 0
                meta l4proto udp numgen random mod 2 == 0 drop
            }
        }\n",
    );
    lab.hosts[0].ask(|agent| await_problem(agent, "udp-sends-failing", "UDP"));
    assert!(
        lab.hosts[0]
            .ask(failed_checks)
            .contains("Operation not permitted")
    );
    let failures =
        lab.on_all(|host| host.ask(|agent| agent.metric("rumord_udp_send_failures_total", &[])));
    assert!(
        failures[0] >= 5.0 && failures[1..] == [0.0; 2],
        "{failures:?}"
    );
}

pub fn the_lost_route_of_an_ephemeral_member_is_no_problem() {
    let (mut lab, seed) = (Lab::new(3), v4(1).to_string());
    for (host, name) in lab.hosts.iter_mut().zip(["n1", "n2", "n3"]) {
        host.start(name, &["--join", &seed, "--ephemeral", "1h"]);
    }
    all_alive(&lab);
    lab.hosts[2].kill();
    let host = &lab.hosts[0];
    host.ip(&format!("route add blackhole {}/32\n", v4(3)));
    host.wait_for("a death", |table| status(table, "n3") == "dead");
    poll("failed sends", || {
        let failed = host.ask(|agent| agent.metric("rumord_udp_send_failures_total", &[]));
        (failed >= 10.0).then_some(())
    });
    let found = host.ask(problems);
    assert!(
        found.iter().all(|it| it["kind"] != "udp-sends-failing"),
        "{found:?}"
    );
}

pub fn an_isolated_agent_reports_no_remote_service_as_down() {
    let lab = cluster(3);
    clean(&lab.hosts[1].client(&["service", "add", "db", "--port", "1"]));
    let host = &lab.hosts[0];
    host.wait_for("db", |table| table.to_string().contains("\"db\""));
    host.filter(&format!("ip saddr {}-{} drop", v4(2), v4(3)));
    host.ask(|agent| await_problem(agent, "isolated", ""));
    let found = host.ask(problems);
    assert!(found.iter().all(|it| it["service"].is_null()), "{found:?}");
}

/// Cuts the first `cut` of five hosts off. The first runs a service, and votes like the last two.
fn a_partition_raises_one_alert(cut: usize) {
    let mut recording = Recording::start();
    let (mut lab, seed, dir) = (Lab::new(5), v4(1).to_string(), Dir::new());
    let keys = key_file(&dir, "keys", &[&keygen()]);
    for (number, host) in (1..).zip(&mut lab.hosts) {
        let (name, data) = (format!("n{number}"), dir.path(&format!("n{number}")));
        let is_voter = cfg!(feature = "locks") && (number == 1 || number > 3);
        let flags = [
            "--join",
            &seed,
            "--data-dir",
            &data,
            "--key-file",
            &keys,
            "--voter",
        ];
        host.start(&name, &flags[..6 + usize::from(is_voter)]);
    }
    all_alive(&lab);
    let init = ["voters", "init", "n1", "n4", "n5"];
    let has_group = || !cfg!(feature = "locks") || lab.hosts[0].client(&init).status.success();
    poll("a group", || has_group().then_some(()));
    clean(&lab.hosts[0].client(&["service", "add", "db", "--port", "1"]));
    let scrapes = || lab.on_all(|host| host.ask(|agent| scrape([agent]).remove(0)));
    let await_calm = || {
        let is_calm = |agent: &Agent| {
            let [voter, quorum] =
                ["voter", "quorum"].map(|it| agent.metric(&format!("rumord_lock_{it}"), &[]));
            lasting(agent).is_empty() && voter <= quorum
        };
        lab.on_all(|host| poll("no problem", || host.ask(is_calm).then_some(())));
        clean(&lab.hosts[0].client(&["wait", "--converged"]));
    };
    await_calm();
    recording.quiet(&scrapes(), 5);

    let (small, large) = lab.hosts.split_at(cut);
    for (side, others) in [(small, [cut + 1, 5]), (large, [1, cut])] {
        let others = Vec::from_iter((others[0]..=others[1]).map(|it| v4(it).to_string()));
        side.iter()
            .for_each(|it| it.filter(&format!("ip saddr {{ {} }} drop", others.join(","))));
    }
    for (side, dead) in [(small, large.len()), (large, small.len())] {
        side.iter().for_each(|it| {
            drop(it.wait_for("the verdicts", |table| count(table, "dead") == dead as u64))
        });
    }
    let advice = String::from_utf8(small[0].client(&["doctor"]).stdout).unwrap();
    assert!(advice.contains("smaller side"), "{advice}");
    assert!(
        !advice.contains("voters replace") && !advice.contains("rumord forget"),
        "{advice}"
    );
    if cut > 1 {
        let warning = large[0].client(&["forget", "n2", "--dry-run"]).stderr;
        assert!(String::from_utf8_lossy(&warning).contains("may be a partition"));
    }
    recording.outage(&scrapes(), r#"alertname="RumordPartitioned""#, 1);
    lab.hosts.iter().for_each(Host::clear_filter);
    await_calm();
    recording.quiet(&scrapes(), 90);
    recording.verify();
}

pub fn a_host_that_is_cut_off_raises_one_alert() {
    a_partition_raises_one_alert(1);
}

pub fn a_split_raises_one_alert() {
    a_partition_raises_one_alert(2);
}

pub fn an_advertised_address_that_leads_nowhere_is_a_problem() {
    let (mut lab, seed) = (Lab::new(3), v4(1).to_string());
    for (host, name) in lab.hosts.iter_mut().zip(["n1", "n2"]) {
        host.start(name, &["--join", &seed]);
    }
    let wrong = v4(9).to_string();
    lab.hosts[2].start("n3", &["--join", &seed, "--advertise", &wrong]);
    let problem = lab.hosts[2].ask(|agent| await_problem(agent, "address-unreachable", "address"));
    assert!(problem["detail"].to_string().contains(&wrong), "{problem}");
    let is_listed = |agent: &Agent| has_problem(agent, "address-unreachable");
    assert!(!lab.hosts[0].ask(is_listed));
    let await_rings = |size: u64| {
        let ring_size = |agent: &Agent| agent.json("/v1/ring/key")["members"].clone();
        let sizes = || lab.on_all(|host| host.ask(ring_size));
        poll("equal rings", || (sizes() == [size; 3]).then_some(()));
    };
    await_rings(2);
    let mut recording = Recording::start();
    let scrapes = || lab.on_all(|host| host.ask(|agent| scrape([agent]).remove(0)));

    recording.outage(&scrapes(), r#"alertname="RumordAddressUnreachable""#, 1);
    lab.hosts[2].ip(&format!("address add {wrong}/32 dev eth0\n"));
    poll("the repair", || {
        (!lab.hosts[2].ask(is_listed)).then_some(())
    });
    await_rings(3);

    recording.verify();
}

pub fn each_side_of_a_partition_sends_one_message() {
    let dir = Dir::new();
    let log = dir.path("messages");
    let handler = format!(
        "[[handler]]\nname = 'ops'\nkinds = 'problem'\nnames = ['member-dead', 'isolated']\nafter = '20s'\n\
         command = ['sh', '-c', 'cat >>{log}']"
    );
    let config = dir.write("rumord.toml", &handler);
    let mut lab = Lab::new(6);
    let seed = v4(1).to_string();
    for (host, number) in lab.hosts.iter_mut().zip(1..) {
        host.start(
            &format!("n{number}"),
            &["--config", &config, "--join", &seed],
        );
    }
    all_alive(&lab);

    // Waits for the last candidate's turn after the expected messages, and returns the keys of each message.
    let messages = |expected: usize| {
        let read = || std::fs::read_to_string(&log).unwrap_or_default();
        poll_within(Duration::from_secs(180), "messages", || {
            (read().lines().count() >= expected).then_some(())
        });
        std::thread::sleep(Duration::from_secs(65));
        let keys = |line: &str| {
            let message: Value = serde_json::from_str(line).unwrap();
            let problems = message["problems"].as_array().unwrap().iter();
            String::from_iter(
                problems.map(|problem| format!("{}:{} ", problem["state"], problem["key"])),
            )
        };
        Vec::from_iter(read().lines().map(keys))
    };

    let (small, large) = lab.hosts.split_at(2);
    for (side, others) in [(small, (3, 6)), (large, (1, 2))] {
        let rule = format!("ip saddr {}-{} drop", v4(others.0), v4(others.1));
        side.iter().for_each(|host| host.filter(&rule));
    }
    let during = messages(2);
    let mut deaths = Vec::from_iter(during.iter().map(|keys| keys.matches("open").count()));
    deaths.sort_unstable();
    assert_eq!(deaths, [2, 4], "{during:?}");

    lab.hosts.iter().for_each(Host::clear_filter);
    let all = messages(3);
    assert_eq!(
        (all.len(), all[2].matches("ended").count()),
        (3, 6),
        "{all:?}"
    );
}
