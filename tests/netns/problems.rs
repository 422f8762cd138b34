//! Network faults in the list of problems and in the history.

use support::netns::{Host, Lab, status, v4};
use support::poll;
use support::problems::{await_problem, failed_checks, history, problems};
use support::tools::clean;

use crate::cluster::{all_alive, cluster};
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
