//! Name conflicts: their reports and their resolution.

use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use support::tools::clean;
use support::{Agent, Dir, all_alive, member, poll};

use crate::cluster::NO_DEATHS;
use crate::cluster::storage::store::await_saved_peers;

fn own(agent: &Agent) -> Value {
    let answer = agent.get("/v1/self").unwrap();
    answer.json()
}

/// Waits until `agent` shows the conflict with the one at `other`.
fn wait_for_conflict(agent: &Agent, other: &Agent) -> Value {
    poll("the conflict is shown", || {
        let shown = own(agent)["conflict"].clone();
        (shown["other_address"] == other.gossip.as_str()).then_some(shown)
    })
}

fn assert_names_both(text: &str, one: &Agent, other: &Agent) {
    for agent in [one, other] {
        assert!(text.contains(&agent.gossip), "{} in {text}", agent.gossip);
    }
}

/// Starts `n1`, which offers `web`, on the data directory `data`.
fn start_on(data: &str, flags: &[&str]) -> Agent {
    Agent::start(
        "n1",
        &[&["--data-dir", data, "--service", "web=80"], flags].concat(),
    )
}

/// Copies the data directory of a running agent.
fn clone_disk(agent: &Agent, dir: &Dir) -> String {
    await_saved_peers(agent, dir, 2);
    agent.signal(Signal::STOP);
    let copy = dir.copy_private(&dir.path("n1"), "copy");
    agent.signal(Signal::CONT);
    copy
}

/// Starts `n2` and `n3`, and `n1` with its data in `dir`.
fn start_three(dir: &Dir, flags: &[&str]) -> (Agent, [Agent; 2]) {
    let seed = Agent::start("n2", flags);
    let flags = [flags, &["--join", &seed.gossip]].concat();
    let (peer, agent) = (
        Agent::start("n3", &flags),
        start_on(&dir.path("n1"), &flags),
    );
    all_alive([&agent, &seed, &peer]);
    (agent, [seed, peer])
}

/// Waits until `peers` list `n1` as alive at the address of `holder`.
fn wait_for_holder(peers: &[Agent], holder: &Agent) {
    for peer in peers {
        peer.wait_for("the holder of the name", |table| {
            let row = member(table, "n1");
            row["address"] == holder.gossip.as_str() && row["status"] == "alive"
        });
    }
}

/// Boots a copy of a running member's disk. The original must keep its name and traffic throughout.
fn boot_copy(has_seed: bool) -> (Agent, Agent, [Agent; 2], Dir) {
    let dir = Dir::new();
    let (original, peers) = start_three(&dir, &[]);
    let generation = own(&original)["generation"].take();
    let join = ["--join", &peers[0].gossip];
    let copy = start_on(
        &clone_disk(&original, &dir),
        if has_seed { &join } else { &[] },
    );
    assert_eq!(wait_for_conflict(&copy, &original)["silent"], true);
    assert_eq!(wait_for_conflict(&original, &copy)["silent"], false);
    let readiness = copy.wait_for_status("/readyz", 503);
    assert_names_both(&readiness.body, &original, &copy);
    assert!(readiness.body.contains("data-dir"), "{}", readiness.body);
    assert_eq!(own(&copy)["readiness"], "conflict");

    // The copy's record would have spread by then.
    thread::sleep(Duration::from_secs(3));
    let verbose = original.get("/readyz?verbose").unwrap();
    assert_eq!(verbose.status, 200, "{}", verbose.body);
    assert_names_both(&verbose.body, &original, &copy);
    wait_for_holder(&peers, &original);
    for peer in &peers {
        assert_eq!(peer.json("/v1/members/n1")["generation"], generation);
        let instance = &peer.json("/v1/catalog/service/web")[0];
        assert_eq!(
            instance["Address"],
            original.gossip.split(':').next().unwrap()
        );
    }
    (original, copy, peers, dir)
}

/// docker-archive/classicswarm#1114, weaveworks/weave#2767: a machine was cloned with its identity.
#[test]
fn a_cloned_data_directory_gets_the_name_only_once_the_original_is_gone() {
    let (mut original, copy, peers, _dir) = boot_copy(true);
    original.kill();
    peers[0].wait_for("the end of the original", |table| {
        let row = member(table, "n1");
        row["status"] == "dead" || row["address"] == copy.gossip.as_str()
    });
    clean(&copy.command(&["join", &peers[0].gossip]));
    copy.wait_for_status("/readyz", 200);
    wait_for_holder(&peers, &copy);
}

#[test]
fn a_clone_that_finds_the_cluster_through_saved_peers_does_not_take_the_name() {
    boot_copy(false);
}

/// The old process is not dead within this test. The simulator's `lifecycle::copies` bounds the duration.
#[test]
fn a_member_that_has_moved_takes_its_name_along_at_once() {
    // The old address refuses connections, or is silent.
    for end in [Signal::KILL, Signal::STOP] {
        let dir = Dir::new();
        let (old, peers) = start_three(&dir, &[NO_DEATHS]);
        let copy = clone_disk(&old, &dir);
        old.signal(end);
        let moved = start_on(&copy, &["--join", &peers[0].gossip]);
        wait_for_holder(&peers, &moved);
        moved.wait_for_status("/readyz", 200);
    }
}

/// grafana/agent#3919, grafana/ckit PR#17: a name conflict at the join hung the node.
#[test]
fn a_taken_name_is_reported_by_both_and_the_join_ends() {
    let first = Agent::start("n1", &[]);
    let intruder = Agent::start("N1", &["--join", &first.gossip]);
    assert_eq!(wait_for_conflict(&intruder, &first)["silent"], true);
    assert_eq!(wait_for_conflict(&first, &intruder)["silent"], false);
    let readiness = intruder.wait_for_status("/readyz", 503);
    assert_names_both(&readiness.body, &first, &intruder);
    let joined = intruder.command(&["join", &first.gossip]);
    assert_eq!(joined.status.code(), Some(1), "{joined:?}");
    let said = String::from_utf8_lossy(&joined.stderr).into_owned()
        + &String::from_utf8_lossy(&joined.stdout);
    assert!(said.contains("already uses this name"), "{said}");
    assert_names_both(&said, &first, &intruder);
    let body = json!({ "addresses": [&first.gossip] }).to_string();
    assert_eq!(intruder.post("/v1/join", &body).unwrap().status, 502);
    assert_eq!(first.get("/readyz").unwrap().status, 200);
    let conflicts = first.metric("rumord_events_total", &["kind=\"conflict\""]);
    assert_eq!(conflicts, 1.0, "once a minute at most");
}
