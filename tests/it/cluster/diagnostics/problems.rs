//! The agent's list of problems. The namespace tests cover network faults.

use std::time::Duration;
use std::{fs, thread};

use rustix::process::Signal;
use serde_json::{Value, json};
use support::problems::{await_problem, failed_checks, has_problem, history, lasting};
use support::tools::clean;
use support::{Agent, Cluster, Dir, all_alive, member, poll};

use super::logging::start_logging_to;
use crate::cluster::NO_DEATHS;

fn run(agent: &Agent, line: &str) {
    clean(&agent.command_line(line));
}

fn await_status(agent: &Agent, name: &str, status: &str) {
    agent.wait_for(status, |table| member(table, name)["status"] == status);
}

#[test]
fn a_service_is_down_or_degraded_but_a_drained_instance_is_no_problem() {
    let [n1, n2] = Cluster::new(&[]).start();
    run(&n1, "service add db --port 1 --check-ttl 1h");
    for agent in [&n1, &n2] {
        await_problem(agent, "service-down", "db has no healthy instance");
        assert!(failed_checks(agent).contains("db has no healthy instance"));
        assert_eq!(
            agent.metric("rumord_service_down", &[r#"service="db""#]),
            1.0
        );
        assert_eq!(agent.metric("rumord_service_instances", &["critical"]), 1.0);
    }
    assert_eq!(
        [&n1, &n2].map(|it| it.metric("rumord_checks", &["critical"])),
        [1.0, 0.0]
    );
    run(&n2, "service add db --port 1");
    await_problem(&n1, "service-degraded", "db has 1 failing instance");
    run(&n1, "service disable db");
    poll("no problem", || lasting(&n2).is_empty().then_some(()));
    run(&n2, "maintenance on --for 1h");
    await_problem(&n1, "service-down", "db");
}

#[test]
fn a_failure_ranks_before_a_drain_and_both_are_described() {
    let [n1, n2] = Cluster::new(&[]).start();
    run(&n1, "service add web --id a --port 1");
    run(&n1, "service disable a --reason deploy");
    run(&n2, "service add web --id b --port 2 --check-ttl 1h");
    let output = "HTTP GET /: 502 Bad Gateway";
    clean(&n2.command(&["service", "report", "b", "critical", "--reason", output]));
    run(&n1, "wait --converged");
    let text = |line| String::from_utf8(n2.command_line(line).stdout).unwrap();
    let failure = "n2: service:b: HTTP GET /: 502 Bad Gateway";
    let problem = await_problem(&n2, "service-down", "web");
    assert_eq!(problem["detail"], format!("0 of 2 healthy; b on {failure}"));
    assert!(text("service summary").trim_end().ends_with(failure));
    assert!(text("service list").contains("drained   deploy"));
    let drained = &n2.json("/v1/services")["instances"][0];
    assert_eq!(drained["health"], "critical");
    assert_eq!(drained["reason"], "_service_maintenance:a: deploy");
    assert_eq!(drained["drain_note"], "deploy");

    run(&n2, "service report b warning --reason slow");
    assert!(text("service summary").contains("n2: service:b: slow"));
    run(&n2, "service report b passing");
    assert!(text("service summary").contains("n1: drained: deploy"));
    assert!(text("service summary --json").contains("n1: _service_maintenance:a: deploy"));
}

#[test]
fn a_critical_node_check_is_a_problem_of_its_member_unless_that_is_drained() {
    let [n1, n2] = Cluster::new(&[]).start();
    let put = |path, body| {
        assert_eq!(
            n2.put(&format!("/v1/agent/{path}"), body).unwrap().status,
            200
        )
    };
    put(
        "check/register",
        r#"{"Name": "disk", "TTL": "1h", "Status": "passing"}"#,
    );
    for (failure, end) in [
        ("check/fail/disk?note=full", "maintenance?enable=true"),
        ("maintenance?enable=false", "check/pass/disk"),
    ] {
        put(failure, "");
        let problem = await_problem(&n1, "member-unhealthy", "n2");
        assert_eq!(problem["detail"], "disk: full");
        assert_eq!(problem["members"], json!(["n2"]));
        put(end, "");
        poll("no problem", || lasting(&n1).is_empty().then_some(()));
    }
    assert!(history(&n1, "").contains("n2 is drained for maintenance"));
    let notes = poll("the recovery", || {
        Some(history(&n1, "--member n2 --kind node-check")).filter(|it| it.contains("no longer"))
    });
    let notes = notes
        .lines()
        .filter_map(|it| Some(it.split_once(" n2 ")?.1));
    assert_eq!(
        Vec::from_iter(notes),
        [
            "fails the check disk: full",
            "no longer fails the check disk"
        ]
    );
}

#[test]
#[ignore = "slow"]
fn slow_processes_that_exit_together_are_no_partition_but_silent_ones_are() {
    let mut agents: [_; 6] = Cluster::new(&["--profile=lan"]).start();
    run(&agents[0], "wait --converged");
    agents[4..].iter_mut().for_each(Agent::kill);
    for name in ["n5", "n6"] {
        await_problem(&agents[0], "member-dead", name);
    }
    assert!(!has_problem(&agents[0], "partition"));
    agents[2..4].iter().for_each(|it| it.signal(Signal::STOP));
    let members = await_problem(&agents[0], "partition", "2 members")["members"].to_string();
    assert!(
        members.contains("n3") && members.contains("n4"),
        "{members}"
    );
}

#[test]
#[ignore = "slow"]
fn slow_deaths_found_at_a_restart_are_a_partition_only_if_they_are_half_of_the_cluster() {
    // Only frozen agents look cut off, because the news of an exit may still reach the restarted agent.
    for (size, failure, is_partition) in [
        (5, Signal::KILL, false),
        (5, Signal::STOP, false),
        (4, Signal::STOP, true),
    ] {
        let cluster = Cluster::new(&["--profile=lan"]).persistent();
        let mut agents = cluster.start_many(size);
        run(&agents[0], "wait --converged");
        for agent in &agents[2..4] {
            agent.signal(failure);
        }

        for survivor in agents[..2].iter().chain(&agents[4..]) {
            await_status(survivor, "n3", "dead");
            await_status(survivor, "n4", "dead");
        }
        for signal in [Signal::USR2, Signal::TERM] {
            agents[1].signal(signal);
            agents[1].wait_for_end();
            cluster.restart(&mut agents, 1);
            agents[1].wait_for_status("/v1/catalog/nodes", 200);

            if is_partition {
                await_problem(&agents[1], "partition", "2 members");
            } else {
                await_problem(&agents[1], "member-dead", "n3");
                await_problem(&agents[1], "member-dead", "n4");
                assert!(!has_problem(&agents[1], "partition"));
            }
        }

        // A later leave changes nothing.
        agents[0].signal(Signal::TERM);
        agents[1].wait_for("the leave", |table| member(table, "n1")["status"] == "left");
        assert_eq!(has_problem(&agents[1], "partition"), is_partition);
    }
}

#[test]
fn a_service_that_loses_all_of_its_ephemeral_hosts_is_down() {
    let cluster = Cluster::new(&["--profile", "local"]);
    let n1 = cluster.launch(0, &[]);
    let n2 = cluster.launch(
        1,
        &[
            "--ephemeral",
            "1h",
            "--service",
            "api=1",
            "--join",
            &n1.gossip,
        ],
    );
    all_alive([&n1, &n2]);
    drop(n2);
    await_problem(&n1, "service-down", "api");
}

#[test]
fn few_services_become_labels() {
    let agent = Agent::start("n1", &[]);
    for number in 0..50 {
        let body = json!({"Name": format!("s\"\\{number}"), "Check": {"TTL": "1h"}});
        assert_eq!(
            agent
                .put("/v1/agent/service/register", &body.to_string())
                .unwrap()
                .status,
            200
        );
    }
    let text = agent.get("/metrics").unwrap().body;
    assert_eq!(
        text.matches(r#"rumord_service_down{service="s\"\\"#)
            .count(),
        20
    );
    assert!(
        text.contains("rumord_service_down{service=\"\"} 30\n"),
        "{text}"
    );
    assert_eq!(lasting(&agent).len(), 50);
}

#[test]
fn a_frozen_agent_says_so_and_repeated_pauses_are_a_problem() {
    let (dir, cluster) = (Dir::new(), Cluster::new(&["--profile", "local"]));
    let n1 = cluster.launch(0, &[]);
    let n2 = start_logging_to(
        &dir.path("log"),
        &["--profile", "local", "--join", &n1.gossip],
    );
    let n3 = cluster.launch(2, &["--join", &n1.gossip]);
    for status in ["dead", "suspect", "suspect"] {
        all_alive([&n1, &n2, &n3]);
        n2.signal(Signal::STOP);
        n1.wait_for(status, |table| {
            [status, "dead"]
                .iter()
                .any(|it| member(table, "n2")["status"] == *it)
        });
        // The length of the pause is the input.
        thread::sleep(Duration::from_millis(1500));
        n2.signal(Signal::CONT);
    }
    await_problem(&n1, "member-flapping", "n2");
    assert!(failed_checks(&n1).contains("n2 is flapping"));
    assert_eq!(n1.metric("rumord_problems", &["member-crashing"]), 0.0);
    await_problem(&n2, "agent-stalling", "");
    poll("the note", || {
        history(&n2, "--kind agent-stalled").find("n2 was stalled for")
    });
    poll("the log line", || {
        let log = fs::read_to_string(dir.path("log")).ok()?;
        log.find("this agent was stalled for")
    });
}

#[test]
fn repeated_crashes_are_a_problem_on_both_sides() {
    let cluster = Cluster::new(&[NO_DEATHS]).persistent();
    let mut agents: [_; 2] = cluster.start();
    for _ in 0..5 {
        agents[1].kill();
        cluster.restart(&mut agents, 1);
        agents[1].wait_for_status("/readyz", 200);
        all_alive(&agents);
        // The store saves its notes between these commits, if not before.
        run(&agents[1], "event first");
        run(&agents[1], "event second");
    }
    for agent in &agents {
        let problem = await_problem(agent, "member-crashing", "n2 keeps crashing");
        assert!(
            problem["detail"].to_string().contains("5 times"),
            "{problem}"
        );
    }
    assert_eq!(history(&agents[1], "").matches("agent-crashed").count(), 5);
}

#[test]
fn a_failed_start_is_no_crash_and_hides_none() {
    let (dir, taken) = (
        Dir::new(),
        std::net::TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    let (data, taken) = (dir.path("data"), taken.local_addr().unwrap().to_string());
    let free = support::own_address().to_string();
    for (crashes, signal) in [
        (0, Signal::TERM),
        (0, Signal::KILL),
        (1, Signal::TERM),
        (1, Signal::TERM),
    ] {
        for [http, bind] in [[&taken, &free], [&free, &taken]] {
            let flags = ["agent", "--data-dir", &data, "--http", http, "--bind", bind];
            assert!(!support::binary::run(&flags, &[]).status.success());
        }
        let mut agent = Agent::start("n1", &["--data-dir", &data]);
        assert_eq!(
            history(&agent, "").matches("agent-crashed").count(),
            crashes
        );
        agent.signal(signal);
        agent.wait_for_end();
    }
}

#[test]
fn an_ephemeral_member_reports_its_own_crashes() {
    let cluster = Cluster::new(&["--ephemeral", "1h"]).persistent();
    for _ in 0..3 {
        let agent = cluster.launch(0, &[]);
        run(&agent, "event first");
        run(&agent, "event second");
    }
    await_problem(&cluster.launch(0, &[]), "member-crashing", "n1");
}

#[test]
fn members_that_flap_together_are_one_problem_until_their_maintenance() {
    let flags = ["--profile", "local", "--pause-tolerance-factor-max", "1"];
    let agents: [_; 4] = Cluster::new(&flags).start();
    let (n1, paused) = (&agents[0], &agents[2..]);
    for _ in 0..3 {
        paused.iter().for_each(|it| it.signal(Signal::STOP));
        for name in ["n3", "n4"] {
            await_status(n1, name, "dead");
        }
        // The length of the pause is the input.
        thread::sleep(Duration::from_millis(500));
        paused.iter().for_each(|it| it.signal(Signal::CONT));
        all_alive(&agents);
    }
    await_problem(n1, "member-flapping", "members are flapping");
    let blames_n4 = || {
        lasting(n1)
            .iter()
            .any(|it| it["members"].to_string().contains("n4"))
    };
    poll("the pauses to be excused", || {
        let is_over = |table: &Value| member(table, "n4")["maintenance"].is_null();
        run(&agents[3], "maintenance on --for 1h");
        n1.wait_for("the window", |table| !is_over(table));
        // The agent excuses pauses in a periodic review, which leaves no trace during the window.
        thread::sleep(Duration::from_secs(2));
        run(&agents[3], "maintenance off");
        n1.wait_for("the end of the window", is_over);
        (!blames_n4()).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn slow_rolling_restarts_and_ephemeral_members_are_no_problem() {
    let _cpu = support::cpu::exclusive();
    let voters = if cfg!(feature = "locks") { 3 } else { 0 };
    let cluster = Cluster::new(&["--profile=lan", "--service", "web=80"]).voters(voters);
    let mut agents: [_; 4] = cluster.start();
    if voters > 0 {
        poll("a group", || {
            agents[0]
                .command(&["voters", "init", "n1", "n2", "n3"])
                .status
                .success()
                .then_some(())
        });
    }
    for agent in &agents {
        poll("a calm start", || lasting(agent).is_empty().then_some(()));
    }
    let assert_calm = |agent: &Agent| {
        let found = lasting(agent);
        assert!(found.is_empty(), "{found:#?}");
    };
    for signal in [Signal::TERM, Signal::USR2].repeat(3) {
        for index in 0..3 {
            agents[index].signal(signal);
            agents[index].wait_for_end();
            assert_calm(&agents[3]);
            cluster.restart(&mut agents, index);
            all_alive(&agents);
            agents.iter().for_each(assert_calm);
        }
    }
    let flags = ["--ephemeral", "1h", "--join", &agents[0].gossip];
    let spots = [4, 5].map(|index| cluster.launch(index, &flags));
    all_alive(agents.iter().chain(&spots));
    run(
        &spots[0],
        "service add web --id starting --port 81 --check-ttl 1h",
    );
    assert_calm(&spots[0]);
    drop(spots);
    for name in ["n5", "n6"] {
        agents[0].wait_for("a suspicion", |table| {
            member(table, name)["status"] != "alive"
        });
        assert_calm(&agents[0]);
        await_status(&agents[0], name, "dead");
    }
    agents.iter().for_each(assert_calm);

    // A new observer does not excuse the voter for its restart.
    let observer = cluster.launch(6, &["--join", &agents[0].gossip]);
    run(&agents[2], "maintenance on --for 1h");
    observer.wait_for("maintenance", |it| {
        !member(it, "n3")["maintenance"].is_null()
    });
    agents[2].kill();
    observer.wait_for("a suspicion", |it| member(it, "n3")["status"] != "alive");
    assert_calm(&observer);
}
