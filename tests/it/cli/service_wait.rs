//! `rumord wait --service`.

use std::thread;

use rustix::process::Signal;
use serde_json::Value;
use support::tools::{clean, failed};
use support::{Agent, Cluster, NOBODY, STEADY, member};

fn run(agent: &Agent, line: &str) -> String {
    clean(&agent.command_line(line))
}

/// Asserts that a wait for `web` times out with `words` in its message.
#[track_caller]
fn times_out(agent: &Agent, flags: &str, words: &str) {
    let line = format!("wait --service web --timeout 200ms {flags}");
    let error = failed(&agent.command_line(line.trim()), 1);
    assert!(error.contains(words), "{error}");
}

#[test]
fn only_selected_healthy_instances_count_and_a_timeout_names_the_others() {
    let [n1, n2] = Cluster::new(&STEADY).start();
    run(&n1, "wait --converged");
    times_out(
        &n1,
        "",
        "0 of 1 required instances of web are healthy; no instance matches",
    );
    run(&n1, "service add web --port 1 --tag v=1");
    run(&n2, "service add web --port 2 --tag v=2 --check-ttl 1h");
    run(&n2, "service report web critical --reason full\u{202e}");
    run(&n2, "service add web --port 3 --id spare");
    run(&n2, "service disable spare --reason deploy");
    run(&n2, "wait --converged");
    for flags in [
        "--healthy 1",
        "--id WEB",
        "--member n1",
        "--instance-tag v=1",
    ] {
        assert_eq!(
            run(&n1, &format!("wait --service web {flags}")),
            "web has 1 healthy instance\n"
        );
    }
    for flags in ["--healthy 2", "--member n2 --id web", "--instance-tag v=2"] {
        times_out(
            &n1,
            flags,
            "healthy; web on n2: check service:web is critical (full\\u{202e})",
        );
    }
    times_out(
        &n1,
        "--id spare",
        "healthy; spare on n2: drained (deploy)\n",
    );
    times_out(&n1, "--alive 3", "2 of 3 required members");

    run(&n2, "service report web warning");
    let result = run(&n1, "wait --service web --healthy 2 --alive 2 --json");
    let result: Value = serde_json::from_str(&result).unwrap();
    assert_eq!([&result["healthy"], &result["alive"]], [2, 2]);
}

#[test]
fn an_instance_on_a_suspect_member_does_not_count_although_discovery_offers_it() {
    for keep in ["--keep-suspects=off", "--keep-suspects=on"] {
        let [n1, n2, _n3] = Cluster::new(&["--pause-tolerance=5m", keep]).start();
        run(&n2, "service add web --port 1");
        run(&n1, "wait --service web");
        n2.signal(Signal::STOP);
        n1.wait_for("the suspicion", |table| {
            member(table, "n2")["status"] == "suspect"
        });
        assert_eq!(n1.json("/v1/services?passing")["instances"][0]["port"], 1);
        times_out(&n1, "", "web on n2: the member is suspect");
        n2.signal(Signal::CONT);
        run(&n1, "wait --service web");
    }
}

#[test]
fn an_agent_that_has_not_joined_does_not_open_the_gate() {
    let agent = Agent::start("n1", &["--service=web=1", "--join", NOBODY]);
    times_out(&agent, "", "the agent cannot look up web");
}

#[test]
fn the_checkpoint_is_taken_after_the_count_is_reached() {
    // The wait would not include a suspect member, so no probe may fail while n2 is paused.
    let flags = [
        "--pause-tolerance=5m",
        "--probe-period=1m",
        "--ack-timeout=15s",
        "--relay-timeout=15s",
    ];
    let [n1, n2] = Cluster::new(&flags).start();
    run(&n1, "wait --converged");
    thread::scope(|scope| {
        let gate = scope.spawn(|| run(&n1, "wait --service web --converged --timeout 60s"));
        times_out(&n1, "--converged", "no instance matches");
        n2.signal(Signal::STOP);
        run(&n1, "service add web --port 1");
        run(&n1, "wait --service web");
        times_out(&n1, "--converged", "waiting for n2");
        assert!(!gate.is_finished());
        n2.signal(Signal::CONT);
        let output = gate.join().unwrap();
        assert!(
            output.starts_with("web has 1 healthy instance\n2 members"),
            "{output}"
        );
    });
    run(&n2, "wait --service web --timeout 0s");
}
