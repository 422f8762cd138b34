//! `rumord doctor` on real agents: it names the peer and the cause, with what to do. What the
//! network does to them is in the tests in network namespaces.

use rustix::process::Signal;
use serde_json::Value;
use support::{Agent, Cluster, Dir, Starting, all_alive, key_file, keygen, member, poll, tools};

/// What the doctor of an agent says, and its exit code.
fn doctor(agent: &Agent) -> (Option<i32>, Value) {
    let output = agent.command(&["doctor", "--format", "json"]);
    let report = serde_json::from_slice(&output.stdout);
    (
        output.status.code(),
        report.unwrap_or_else(|error| panic!("{error}: {output:?}")),
    )
}

/// What failed: check, peer, cause, detail.
fn failures(report: &Value) -> Vec<[String; 4]> {
    let checks = report["checks"].as_array().expect("checks").iter();
    let text = |check: &Value, field: &str| check[field].as_str().unwrap_or("-").to_owned();
    checks
        .filter(|check| check["outcome"] == "fail")
        .map(|check| {
            assert!(check["remedy"].is_string(), "{check}");
            ["check", "peer", "cause", "detail"].map(|field| text(check, field))
        })
        .collect()
}

/// Waits until the doctor of `agent` finds this; its detail.
fn await_found(agent: &Agent, expected: [&str; 3]) -> String {
    poll(&format!("{expected:?} is found"), || {
        let (code, report) = doctor(agent);
        let failures = failures(&report);
        let found = failures.iter().find(|failure| failure[..3] == expected)?;
        assert_eq!(code, Some(1), "{report:#}");
        Some(found[3].clone())
    })
}

/// Waits until the doctor of `agent` finds nothing wrong; its report.
fn await_well(agent: &Agent) -> Value {
    poll("all is well", || {
        let (code, report) = doctor(agent);
        (code == Some(0)).then_some(report)
    })
}

#[test]
fn where_all_is_well_every_line_says_so() {
    let [n1, n2, n3] = Cluster::new(&[]).start();
    for agent in [&n1, &n2, &n3] {
        assert_eq!(await_well(agent)["ok"], true);
    }
    let output = poll("a clean bill", || {
        let output = n1.command(&["doctor"]);
        output.status.success().then_some(output)
    });
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.stderr.is_empty(), "{output:?}");
    for (line, n) in text.lines().filter(|line| line.contains("path")).zip(2..) {
        let words = ["both ways", "bytes pass", &format!("n{n}")];
        assert!(words.iter().all(|word| line.contains(word)), "{line}");
    }
    assert_eq!(text.matches("both ways").count(), 2, "{text}");
    assert!(text.contains("within 10 s of 2 other members"), "{text}");
}

#[test]
fn a_daemon_that_is_not_there_is_69_and_one_that_is_alone_says_so() {
    let mut n1 = Agent::start("n1", &[]);
    let report = await_well(&n1).to_string();
    assert!(report.contains("there is no other alive member"));
    n1.kill();
    let output = n1.command(&["doctor"]);
    assert_eq!(output.status.code(), Some(69), "{output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stderr).lines().count(), 1);
}

#[test]
fn another_key_is_named_on_both_sides() {
    let dir = Dir::new();
    let (right, wrong) = (
        key_file(&dir, "right", &[&keygen()]),
        key_file(&dir, "wrong", &[&keygen()]),
    );
    let sealed = ["--profile", "local", "--key-file"];
    let n1 = Agent::start("n1", &[&sealed[..], &[&right]].concat());
    let join = [&sealed[..], &[&wrong, "--join", &n1.gossip]].concat();
    let n2 = Agent::start("n2", &join);
    let said = await_found(&n1, ["key", &n2.gossip, "key"]);
    assert!(
        said.contains("a key that this node does not have"),
        "{said}"
    );
    await_found(&n2, ["key", &n1.gossip, "key"]);
    let said = await_found(&n2, ["state", "-", "state"]);
    assert!(said.starts_with("join: "), "{said}");
}

/// Such a node is alive for itself and dead for all others.
#[test]
fn an_advertised_port_that_nobody_reaches_is_named() {
    let n1 = Agent::start("n1", &["--profile", "local"]);
    let closed = ["--profile", "local", "--advertise", "127.0.0.1:1"];
    let n2 = Agent::start("n2", &[&closed[..], &["--join", &n1.gossip]].concat());
    let said = await_found(&n2, ["advertise", "n1", "advertise"]);
    assert!(
        said.contains("127.0.0.1:1,")
            && said.contains(&format!("this node listens on {}", n2.gossip)),
        "{said}"
    );
}

/// Two agents that bear with one that is silent for so long.
fn two(pause_tolerance: &str) -> [Agent; 2] {
    Cluster::new(&["--pause-tolerance", pause_tolerance]).start()
}

#[test]
fn a_member_that_stands_still_is_named() {
    // It stays suspect until it has been found.
    let [n1, n2] = two("5m");
    n2.signal(Signal::STOP);
    let said = await_found(&n1, ["path", "n2", "no-path"]);
    assert!(said.contains(&n2.gossip), "{said}");
    await_found(&n1, ["member", "n2", "suspect"]);
    n2.signal(Signal::CONT);
    await_well(&n1);
}

#[test]
fn a_dead_member_is_named() {
    let [n1, n2] = two("2s");
    drop(n2);
    let said = await_found(&n1, ["member", "n2", "dead"]);
    assert!(said.contains("dead since"), "{said}");
}

#[test]
fn a_clock_that_is_off_by_minutes_is_named_on_all_sides() {
    if !tools::has("faketime", "faketime") {
        return;
    }
    let n1 = Agent::start("n1", &["--profile", "local"]);
    let join = ["--profile", "local", "--join", n1.gossip.as_str()];
    let n2 = Agent::start("n2", &join);
    let ahead = tools::with_fake_clock("FAKETIME=+5m");
    let mut n3 = Starting::spawn_by(&ahead, "n3", &join).ready();
    all_alive([&n1, &n2, &n3]);
    for agent in [&n1, &n2] {
        let said = await_found(agent, ["clock", "n3", "clock"]);
        assert!(said.contains(" s ahead of this node's"), "{said}");
    }
    let said = await_found(&n3, ["clock", "-", "clock"]);
    assert!(said.contains("s ahead of those of n1, n2"), "{said}");
    n1.wait_for("n3 alive: a clock is no death", |table| {
        member(table, "n3")["status"] == "alive"
    });
    // Killed, it would leave its shared memory behind.
    n3.signal(Signal::TERM);
    assert_eq!(n3.wait_for_end().code(), Some(0));
}
