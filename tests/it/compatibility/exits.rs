//! Exit detection in a cluster that includes an agent of 0.1.0.

use std::thread;
use std::time::Duration;

use support::watches::{await_watches, knows_exit};
use support::{Agent, Starting, all_alive, member, poll};

use super::Release;

#[test]
#[ignore = "needs released binaries"]
fn a_released_agent_is_not_watched_but_witnesses_an_exit() {
    let released = Release::V0_1.program();
    let old = Starting::spawn_program(&[&released], "old", &["--profile=lan"]).ready();
    let [new, victim] =
        ["new", "victim"].map(|name| Agent::start(name, &["--profile=lan", "--join", &old.gossip]));
    let mut agents = [old, new, victim];
    all_alive(&agents);
    let [old, new, victim] = &mut agents;
    await_watches(victim, 1);

    // Retries would have reached their third attempt by then.
    thread::sleep(Duration::from_secs(7));
    let tcp_pings = old.metric(
        "rumord_messages_total",
        &["\"received\"", "\"ping\"", "\"stream\""],
    );
    let tcp_probes = |agent: &Agent| agent.metric("rumord_probes_total", &["\"stream\""]);
    assert!(tcp_pings >= 2.0, "{tcp_pings}");
    let probes = tcp_probes(new) + tcp_probes(victim);
    // Each peer sends one handshake, and may have a probe in flight.
    assert!(
        tcp_pings - probes <= 4.0,
        "{tcp_pings} pings, {probes} probes"
    );

    victim.kill();
    poll("the exit", || knows_exit(new, "victim").then_some(()));
    for agent in [&*old, &*new] {
        agent.wait_for("the death", |table| {
            member(table, "victim")["status"] == "dead"
        });
        let output = agent.command(&["wait", "--converged", "--timeout", "60s"]);
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(old.metric("rumord_", &["reason=\"malformed\""]), 0.0);
}
