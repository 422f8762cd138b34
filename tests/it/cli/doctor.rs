//! `rumord doctor` on real agents names the peer, the cause and the remedy. The namespace tests
//! cover network faults.

use rustix::process::Signal;
use serde_json::Value;
use support::problems::{failed_checks, is_about_stalls};
use support::{
    Agent, Cluster, Dir, STEADY, Starting, all_alive, key_file, keygen, member, poll, tools,
};

/// Runs `doctor`. Returns the exit code and the report.
fn doctor(agent: &Agent) -> (Option<i32>, Value) {
    let output = agent.command(&["doctor", "--format", "json"]);
    let report = serde_json::from_slice(&output.stdout);
    (
        output.status.code(),
        report.unwrap_or_else(|error| panic!("{error}: {output:?}")),
    )
}

/// The failed checks as check, peer, cause and detail.
fn failures(report: &Value) -> Vec<[String; 4]> {
    let checks = report["checks"].as_array().unwrap().iter();
    let text = |check: &Value, field: &str| check[field].as_str().unwrap_or("-").to_owned();
    checks
        .filter(|check| check["outcome"] == "fail")
        .map(|check| {
            assert!(check["remedy"].is_string(), "{check}");
            ["check", "peer", "cause", "detail"].map(|field| text(check, field))
        })
        .collect()
}

/// Waits until `doctor` reports the expected failure, and returns its detail.
fn await_found(agent: &Agent, expected: [&str; 3]) -> String {
    poll(&format!("{expected:?} is found"), || {
        let (code, report) = doctor(agent);
        let failures = failures(&report);
        let found = failures.iter().find(|failure| failure[..3] == expected)?;
        assert_eq!(code, Some(1), "{report:#}");
        Some(found[3].clone())
    })
}

/// Waits until `doctor` passes, and returns the report. The stalls of a busy machine do not count,
/// because they are reported for up to 30 minutes.
fn await_well(agent: &Agent) -> Value {
    poll("a passing report", || {
        let (code, report) = doctor(agent);
        let failures = failures(&report);
        let is_ok = failures.is_empty();
        assert_eq!(
            (code == Some(0), &report["ok"]),
            (is_ok, &is_ok.into()),
            "{report:#}"
        );

        let mut causes = failures.iter().map(|failure| &*failure[2]);
        let is_of_load = |cause| ["agent-stalling", "member-flapping"].contains(&cause);
        causes.all(is_of_load).then_some(report)
    })
}

#[test]
fn a_healthy_cluster_passes_every_check() {
    let [n1, n2, n3] = Cluster::new(&STEADY).start();
    for agent in [&n1, &n2, &n3] {
        await_well(agent);
    }
    let text = poll("a passing report", || {
        let output = n1.command(&["doctor"]);
        assert_eq!(
            output.status.success(),
            output.stderr.is_empty(),
            "{output:?}"
        );
        let text = String::from_utf8(output.stdout).unwrap();
        let mut failed = text.lines().filter(|line| line.starts_with("FAIL"));
        failed.all(is_about_stalls).then_some(text)
    });
    for (line, n) in text.lines().filter(|line| line.contains("path")).zip(2..) {
        let words = ["both ways", "bytes pass", &format!("n{n}")];
        assert!(words.iter().all(|word| line.contains(word)), "{line}");
    }
    assert_eq!(text.matches("both ways").count(), 2, "{text}");
    assert!(text.contains("within 10 s of 2 other members"), "{text}");
}

#[test]
fn a_lone_agent_passes_and_a_missing_one_exits_69() {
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

#[test]
fn a_wrong_key_takes_one_line_whose_remedy_works() {
    let dir = Dir::new();
    let right = keygen();
    let start = |name: &str, key: &str, flags: &[&str]| {
        let keys = key_file(&dir, &format!("{name}.keys"), &[key]);
        let own = ["--key-file", &keys, "--data-dir", &dir.path(name)];
        Agent::start(name, &[&own, &STEADY[..], flags].concat())
    };
    let n1 = start("n1", &right, &[]);
    let n2 = start("n2", &right, &["--join", &n1.gossip]);
    let seeds = ["--join", &n1.gossip, "--join", &n2.gossip];
    let restart = |mut agent: Agent, key: &str| {
        agent.signal(Signal::TERM);
        agent.wait_for_end();
        // A saved keyring would take precedence over the file.
        let _ = std::fs::remove_file(dir.path("n3/keyring.json"));
        start("n3", key, &seeds)
    };
    let n3 = start("n3", &right, &seeds);
    all_alive([&n1, &n2, &n3]);

    let n3 = restart(n3, &keygen());
    for seed in ["n1", "n2"] {
        await_found(&n3, ["key", seed, "key"]);
    }
    let output = n3.command(&["doctor"]);
    let text = String::from_utf8_lossy(&output.stdout);
    let first = text.lines().find(|it| !is_about_stalls(it)).unwrap();
    assert!(
        first.contains("correct the key file on this host and restart"),
        "{text}"
    );
    for blame in ["partition", "MTU", "Builder", "keys install", "rumord join"] {
        assert!(!text.contains(blame), "{blame} in {text}");
    }
    let faults = 1 + text.lines().filter(|it| is_about_stalls(it)).count();
    assert!(
        tools::failed(&output, 1).contains(&format!("found {faults} fault")),
        "{text}"
    );

    let on_seed = poll("the seed's report", || {
        Some(failed_checks(&n1)).filter(|failed| failed.contains("a key that"))
    });
    assert!(
        on_seed.contains("on the rejected host and restart"),
        "{on_seed}"
    );

    let n3 = restart(n3, &right);
    all_alive([&n1, &n2, &n3]);
}

#[test]
fn a_name_conflict_takes_one_line() {
    let [n1, n2] = Cluster::new(&[]).start();
    let twin = Agent::start("n2", &["--join", &n1.gossip, "--join", &n2.gossip]);
    poll("only the conflict", || {
        let failed = failed_checks(&twin);
        (failed.lines().count() == 1 && failed.contains("two processes are called n2"))
            .then_some(())
    });
}

#[test]
fn a_bad_edit_takes_one_line_and_a_later_one_another() {
    let dir = Dir::new();
    let agent = Agent::start("n1", &["--config", &dir.write("n1.toml", "")]);
    let await_blocked = |line: &str| {
        poll("the blocked start", || {
            let failures = failures(&doctor(&agent).1);
            let mut starts = failures.iter().filter(|failure| failure[0] == "start");
            starts
                .any(|failure| failure[3].contains(line))
                .then_some(())
        });
    };

    dir.write("n1.toml", "tags = 3 3");
    tools::failed(&agent.command(&["reload"]), 1);
    await_blocked("n1.toml:1");
    let failed = failed_checks(&agent);
    assert!(
        failed.contains("reload failed") && !failed.contains("start would fail"),
        "{failed}"
    );

    dir.write("n1.toml", "\nunknown = 1");
    await_blocked("n1.toml:2");
    let failed = failed_checks(&agent);
    assert!(
        failed.contains("reload failed") && failed.contains("start would fail"),
        "{failed}"
    );
}

#[test]
fn an_outage_follows_from_a_death_only_if_no_other_host_has_the_service() {
    let [n1, n2] = two("2s");
    for line in ["service add db --port 1", "service add web --port 2"] {
        tools::clean(&n2.command_line(line));
    }
    tools::clean(&n1.command_line("service add web --port 2 --check-ttl 1h"));
    tools::clean(&n1.command_line("service report web critical"));
    for service in ["db", "web"] {
        tools::clean(&n1.command(&["wait", "--service", service]));
    }

    drop(n2);
    let said = await_found(&n1, ["member", "n2", "dead"]);
    assert!(said.contains("dead since"), "{said}");
    let failed = failed_checks(&n1);
    assert!(
        failed.contains("web has no healthy") && !failed.contains("db has"),
        "{failed}"
    );
    let text = String::from_utf8(n1.command(&["doctor"]).stdout).unwrap();
    assert!(
        text.contains("as a result: db has no healthy instance"),
        "{text}"
    );
}

/// Such a node looks healthy to itself and dead to all others.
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

/// Starts two agents with this pause tolerance.
fn two(pause_tolerance: &str) -> [Agent; 2] {
    Cluster::new(&["--pause-tolerance", pause_tolerance]).start()
}

#[test]
fn a_paused_member_is_named() {
    // The long tolerance keeps the member suspect throughout the test.
    let [n1, n2] = two("5m");
    n2.signal(Signal::STOP);
    let said = await_found(&n1, ["path", "n2", "no-path"]);
    assert!(said.contains(&n2.gossip), "{said}");
    await_found(&n1, ["member", "n2", "suspect"]);
    n2.signal(Signal::CONT);
    await_well(&n1);
}

#[test]
#[ignore = "needs faketime"]
fn a_clock_that_is_off_by_minutes_is_named_on_all_sides() {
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
    n1.wait_for("n3 alive despite its clock", |table| {
        member(table, "n3")["status"] == "alive"
    });
    // SIGKILL would leak the shared memory of libfaketime.
    n3.signal(Signal::TERM);
    assert_eq!(n3.wait_for_end().code(), Some(0));
}

#[test]
fn a_member_with_another_pause_tolerance_is_named_on_both_sides() {
    let [n1, n2] = two("30s");
    assert!(
        await_well(&n1)
            .to_string()
            .contains("settings match those of 1 other member")
    );
    let n3 = Agent::start("n3", &["--join", &n1.gossip]);
    all_alive([&n1, &n2, &n3]);
    let said = await_found(&n1, ["settings", "n3", "settings"]);
    assert!(
        said.starts_with("pause_tolerance is 5s there but 30s on this node"),
        "{said}"
    );
    for peer in ["n1", "n2"] {
        let said = await_found(&n3, ["settings", peer, "settings"]);
        assert!(
            said.starts_with("pause_tolerance is 30s there but 5s"),
            "{said}"
        );
    }
}
