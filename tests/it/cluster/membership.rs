//! Joins, leaves, failures and restarts of real agents.

use rustix::process::Signal;
use serde_json::Value;
use support::event_log::{await_kinds, head, kinds};
use support::flood::AgentSnapshot;
use support::tools::failed;
use support::{Agent, Cluster, STEADY, all_alive, count, member, poll, three};

use crate::cluster::NO_DEATHS;

fn status(table: &Value, name: &str) -> String {
    member(table, name)["status"]
        .as_str()
        .unwrap_or("unknown")
        .to_owned()
}

fn generation(agent: &Agent, name: &str) -> u64 {
    let table = agent.members(0).unwrap();
    member(&table, name)["generation"].as_u64().unwrap()
}

fn events(agent: &Agent, kind: &str) -> f64 {
    agent.metric("rumord_events_total", &[&format!("kind=\"{kind}\"")])
}

#[test]
fn a_killed_agent_is_suspected_then_dead_and_alive_again_after_a_restart() {
    let [first, second, mut third] = Cluster::new(&[]).start();
    let before = generation(&first, "n3");
    let logged = [&first, &second].map(head);
    third.kill();
    for agent in [&first, &second] {
        agent.wait_for("n3 dead", |table| status(table, "n3") == "dead");
    }
    // Until the watches are established, a suspicion may reach only the node that raised it.
    poll("a suspicion, and then the verdict", || {
        let said = [(&first, logged[0]), (&second, logged[1])];
        let mut said = said
            .map(|(agent, after)| kinds(agent, after, "n3"))
            .into_iter();
        said.any(|kinds| kinds.ends_with(&["member-suspect", "member-dead"].map(String::from)))
            .then_some(())
    });
    let third = Agent::start("n3", &["--join", &first.gossip]);
    for agent in [&first, &second, &third] {
        let table = agent.wait_for("three alive", |table| count(table, "alive") == 3);
        assert!(
            member(&table, "n3")["generation"].as_u64() > Some(before),
            "{table:#}"
        );
    }
    for agent in [&first, &second] {
        assert_eq!(
            events(agent, "member-dead"),
            1.0,
            "only n3 may be declared dead"
        );
    }
}

/// hashicorp/consul#733, caio/foca#34, akkadotnet/akka.net#2419: a quick restart was a name conflict, or a death.
#[test]
fn a_restart_within_the_pause_tolerance_is_one_restart() {
    let [first, second, mut third] = Cluster::new(&[NO_DEATHS]).start();
    let before = generation(&first, "n3");
    let logged = [&first, &second].map(head);
    third.kill();
    let _third = Agent::start("n3", &[NO_DEATHS, "--join", &first.gossip]);
    for (agent, logged) in [&first, &second].into_iter().zip(logged) {
        agent.wait_for("a new generation of n3", |table| {
            status(table, "n3") == "alive"
                && member(table, "n3")["generation"].as_u64() > Some(before)
        });
        await_kinds(agent, logged, "n3", &["member-restarted"]);
    }
}

/// `rumord wait` ends on convergence, and names the lagging members on timeout.
#[test]
fn agreement_is_waited_for_and_laggards_are_named() {
    let first = Agent::start("n1", &[NO_DEATHS]);
    let flags = [NO_DEATHS, "--join", &first.gossip];
    let [second, third] = ["n2", "n3"].map(|name| Agent::start(name, &flags));
    for agent in [&first, &second, &third] {
        let waited = agent.command(&["wait", "--alive", "3", "--converged", "--timeout", "60s"]);
        let said = String::from_utf8_lossy(&waited.stdout);
        assert!(
            waited.status.success() && said.starts_with("3 members agree on"),
            "{waited:?}"
        );
    }
    poll("convergence in readiness and metrics", || {
        let verbose = first.get("/readyz?verbose")?.body;
        let said = verbose.contains("[+]agreement 3 of 3");
        (said && first.metric("rumord_agreement_ratio", &[]) == 1.0).then_some(())
    });
    let looked = first.command(&["wait", "--alive", "3", "--converged", "--timeout", "0s"]);
    assert!(
        looked.status.success(),
        "a zero timeout must check once: {looked:?}"
    );
    third.signal(Signal::STOP);
    // The paused member cannot receive the table change that a join causes.
    let fourth = Agent::start("n4", &flags);
    fourth.wait_for("four members", |table| {
        count(table, "alive") + count(table, "suspect") == 4
    });
    let assert_named = || {
        let waited = fourth.command(&["wait", "--converged", "--timeout", "1s"]);
        let said = failed(&waited, 1);
        assert!(said.contains("n3"), "{said}");
    };
    // The member may be alive or suspect the first time. A suspicion does not excuse it.
    assert_named();
    fourth.wait_for("n3 suspect", |table| status(table, "n3") == "suspect");
    assert_named();
    third.signal(Signal::CONT);
    let waited = fourth.command(&["wait", "--converged", "--timeout", "60s"]);
    assert!(waited.status.success(), "{waited:?}");
}

#[test]
fn sigterm_leaves_gracefully_and_exits_0() {
    let [first, second, mut third] = Cluster::new(&[NO_DEATHS]).start();
    let logged = [&first, &second].map(head);
    third.signal(Signal::TERM);
    assert!(third.wait_for_end().success());
    for (agent, logged) in [&first, &second].into_iter().zip(logged) {
        agent.wait_for("n3 left", |table| status(table, "n3") == "left");
        await_kinds(agent, logged, "n3", &["member-left"]);
    }
}

#[test]
fn a_leave_over_http_counts_acks_and_ends_the_agent() {
    let flags = [&STEADY[..], &["--leave-timeout", "5m"]].concat();
    let [first, _second, mut third] = Cluster::new(&flags).start();
    let answer = third.post("/v1/leave", "").unwrap();
    assert_eq!(answer.status, 202, "{}", answer.body);
    let report: Value = answer.json();
    assert_eq!(
        (report["acknowledged"].as_u64(), report["expected"].as_u64()),
        (Some(2), Some(2))
    );
    assert!(third.wait_for_end().success());
    first.wait_for("n3 left", |table| status(table, "n3") == "left");
}

/// pathosDev/actor-ts#1452: an observer resumed from a pause and declared all others dead.
#[test]
fn an_agent_stopped_for_two_seconds_is_not_dead_and_declares_nobody_dead() {
    // The long pause tolerance allows for delays in the test itself.
    let agents = three("wan");
    let [first, _, third] = &agents;
    let beat = |agent: &Agent| member(&agent.members(0).unwrap(), "n3")["version"].as_u64();
    third.signal(Signal::STOP);
    let stopped = beat(first);
    // Wait for two of the observer's probe periods, however busy the machine is.
    let periods = |agent: &Agent| agent.get("/v1/members/n1").map(|answer| answer.body);
    let version = |body: String| {
        let parsed: Value = serde_json::from_str(&body).ok()?;
        parsed["version"].as_u64()
    };
    let start = periods(first).and_then(version).unwrap();
    poll("two periods", || {
        periods(first)
            .and_then(version)
            .filter(|now| *now >= start + 2)
    });
    third.signal(Signal::CONT);
    poll("a new heartbeat from n3", || {
        beat(first).filter(|now| Some(*now) > stopped)
    });
    all_alive(&agents);
    for agent in &agents {
        assert_eq!(events(agent, "member-dead"), 0.0);
    }
}

/// grafana/mimir#10866, hashicorp/consul#2461: nodes were ready before they had joined, or never
/// retried the join.
#[test]
fn an_unreachable_join_address_keeps_the_agent_unready_and_is_tried_until_it_answers() {
    let first = Agent::start("n1", &[]);
    let address = first.gossip.clone();
    let mut first = first;
    first.kill();
    let second = Agent::start("n2", &["--join", &address]);
    second.wait_for_status("/readyz", 503);
    second.wait_for_status("/livez", 200);
    let verbose = second.get("/readyz?verbose").unwrap();
    assert!(
        verbose.status == 503 && verbose.body.contains("[-]"),
        "{}",
        verbose.body
    );
    let first = Agent::start("n1", &["--bind", &address]);
    second.wait_for_status("/readyz", 200);
    for agent in [&first, &second] {
        agent.wait_for("two alive", |table| count(table, "alive") == 2);
    }
}

/// hashicorp/consul#2868: a join list that named only the node itself.
#[test]
fn an_agent_that_joins_itself_is_alone_and_ready() {
    let probe = Agent::start("n1", &[]);
    let address = probe.gossip.clone();
    drop(probe);
    let agent = Agent::start("n1", &["--bind", &address, "--join", &address]);
    agent.wait_for_status("/readyz", 200);
    agent.wait_for("one alive", |table| count(table, "alive") == 1);
}

/// hashicorp/memberlist#241, grafana/agent PR#4988: clusters that merged, or refused with EOF.
#[test]
fn another_cluster_is_refused_and_says_so() {
    let ours = Agent::start("n1", &["--cluster", "a"]);
    let theirs = Agent::start("n2", &["--cluster", "b"]);
    let body = format!("{{\"addresses\":[\"{}\"]}}", ours.gossip);
    let answer = theirs.post("/v1/join", &body).unwrap();
    assert_eq!(answer.status, 502, "{}", answer.body);
    assert!(answer.body.contains("cluster"), "{}", answer.body);
    let joined = theirs.command(&["join", &ours.gossip]);
    let said = String::from_utf8_lossy(&joined.stderr).into_owned()
        + &String::from_utf8_lossy(&joined.stdout);
    assert_eq!(joined.status.code(), Some(1), "{joined:?}");
    assert!(said.contains("another cluster"), "{said}");
    for agent in [&ours, &theirs] {
        let table = agent.members(0).unwrap();
        assert_eq!(table["members"].as_array().map(Vec::len), Some(1));
    }
    poll("the refusal counted", || {
        (ours.metric("rumord_rejected_total", &["reason=\"cluster\""]) >= 1.0).then_some(())
    });
}

/// hashicorp/memberlist#236, grafana/pyroscope#2116: garbage, also during the start, crashed it.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn garbage_is_counted_and_changes_nothing() {
    let agents = Cluster::new(&STEADY).start::<2>();
    let first = &agents[0];
    let before = AgentSnapshot::of(first).members;
    let frame = [b"rM\x01\x00".as_slice(), &[0; 4], &[1]].concat();
    for length in 0..64 {
        first.send_datagram(&vec![0xa5; length]);
        first.send_datagram(&[&frame[..], &vec![0xff; length]].concat());
    }
    poll("all datagrams counted", || {
        (first.metric("rumord_rejected_total", &[]) >= 128.0).then_some(())
    });
    assert_eq!(AgentSnapshot::of(first).members, before);
    all_alive(&agents);
}

#[test]
fn a_data_directory_keeps_the_identity_and_serves_one_agent() {
    let cluster = Cluster::new(&[]).persistent();
    let mut seen = Vec::new();
    for _ in 0..3 {
        let mut agent = cluster.launch(0, &[]);
        let own = agent.json("/v1/self");
        seen.push((own["node_id"].clone(), own["generation"].as_u64()));
        agent.kill();
    }
    assert!(
        seen.windows(2).all(|pair| pair[0].0 == pair[1].0),
        "{seen:?}"
    );
    assert!(
        seen.windows(2).all(|pair| pair[0].1 < pair[1].1),
        "{seen:?}"
    );
}
