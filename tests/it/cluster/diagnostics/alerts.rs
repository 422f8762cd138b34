//! Incidents and routine work, as the shipped alert rules see them. The namespace tests have partitions.

use std::time::Duration;
use std::{fs, thread};

use rustix::process::Signal;
use serde_json::json;
use support::alerts::{Recording, scrape};
use support::problems::{await_absence, await_problem, failed_checks, history};
use support::tools::clean;
use support::{Agent, Cluster, Dir, all_alive, key_file, keygen, member, poll};

const DB_DOWN: &str = r#"alertname="RumordServiceDown",service="db""#;
/// The time for which checks must fail before a removal counts as an outage.
const OUTAGE: Duration = Duration::from_secs(60);

fn run(agent: &Agent, line: &str) -> String {
    clean(&agent.command_line(line))
}

/// Runs a command, and waits until all members have its effect.
fn change(agent: &Agent, line: &str) {
    run(agent, line);
    run(agent, "wait --converged");
}

fn await_loss(agents: &[Agent]) {
    for agent in agents {
        poll("the loss", || {
            let problem = await_problem(agent, "service-down", "db").to_string();
            problem.contains("rumord service retire db").then_some(())
        });
    }
}

fn stop(agent: &mut Agent, signal: Signal) {
    agent.signal(signal);
    agent.wait_for_end();
}

#[test]
#[ignore = "slow, and needs promtool"]
fn slow_a_service_that_is_deregistered_for_failing_stays_down_until_it_is_back() {
    let recording = Recording::start();
    let (mut recording, agents) = (recording.under_operator(), Cluster::new(&[]).start::<3>());
    let check = json!({"ttl": "1h", "status": "passing", "deregister_after": "1m"});
    let register = || {
        let body = json!({"port": 1, "checks": [check]}).to_string();
        assert_eq!(
            agents[2].put("/v1/self/services/db", &body).unwrap().status,
            201
        );
        run(&agents[2], "wait --converged");
    };
    register();
    recording.quiet(&scrape(&agents), 5);
    assert_eq!(
        agents[0].metric("rumord_service_healthy_instances", &[r#"name="db""#]),
        1.0
    );
    run(&agents[2], "service report db critical");
    thread::sleep(OUTAGE);
    await_loss(&agents);
    recording.outage(&scrape(&agents), DB_DOWN, 1);
    let metrics = agents[0].get("/metrics").unwrap().body;
    assert!(metrics.contains("rumord_service_healthy_instances{name=\"db\"} 0\n"));
    register();
    await_absence(&agents, "service-down");
    recording.quiet(&scrape(&agents), 20);
    change(&agents[2], "service remove db");
    recording.quiet(&scrape(&agents), 20);
    recording.verify();
}

#[test]
#[ignore = "slow, and needs promtool"]
fn slow_a_failing_service_whose_host_leaves_stays_down_until_it_is_retired() {
    let mut recording = Recording::start();
    let mut agents = Cluster::new(&[]).start::<3>();
    change(
        &agents[2],
        "service add db --id primary --port 1 --check-ttl 1h",
    );
    recording.outage(&scrape(&agents), DB_DOWN, 1);
    let refusal = agents[0].command(&["service", "retire", "db"]);
    assert!(
        String::from_utf8_lossy(&refusal.stderr).contains("still has the instance primary on n3")
    );
    thread::sleep(OUTAGE);
    stop(&mut agents[2], Signal::TERM);
    await_loss(&agents[..2]);
    recording.outage(&scrape(&agents), DB_DOWN, 0);
    let by_query = agents[0].post(
        "/v1/queries",
        r#"{"name": "_rumord.retire", "payload": "db"}"#,
    );
    assert_eq!(by_query.unwrap().status, 400);
    assert_eq!(
        run(&agents[0], "service retire DB"),
        "service DB retired on 2 members\n"
    );
    assert_eq!(
        run(&agents[1], "service retire db"),
        "no member lists service db as down\n"
    );
    recording.quiet(&scrape(&agents), 20);
    recording.verify();
}

#[test]
#[ignore = "needs promtool"]
fn a_job_that_stops_listening_just_before_its_removal_raises_nothing() {
    let mut recording = Recording::start();
    let mut agents = Cluster::new(&[]).start::<3>();
    for (agent, job) in agents[1..].iter().zip(["export", "backup"]) {
        run(agent, &format!("service add {job} --port 1 --check-ttl 1h"));
        change(agent, &format!("service report {job} passing"));
        change(agent, &format!("service report {job} critical"));
        await_problem(&agents[0], "service-down", job);
    }
    change(&agents[1], "service remove export");
    stop(&mut agents[2], Signal::TERM);
    await_absence(&agents[..2], "service-down");
    assert!(!failed_checks(&agents[0]).contains("service"));
    recording.quiet(&scrape(&agents), 20);
    recording.verify();
}

#[test]
#[ignore = "needs promtool"]
fn the_example_rule_fires_for_too_few_instances_and_for_none_among_many_services() {
    let recording = Recording::start();
    let mut recording = recording
        .with_rules("config/prometheus/required-services.yml")
        .under_operator();
    let others = Vec::from_iter((0..120).map(|number| format!("job{number}=1"))).join(",");
    let agent = Agent::start("n1", &["--service", &others]);
    let metrics = |query| agent.get(&format!("/metrics{query}")).unwrap().body;
    let named = || {
        [Some(metrics(
            "?service=web&service=job0&service=web&from=scraper",
        ))]
    };
    let too_few = r#"alertname="RumordTooFewInstances",name="web""#;
    assert!(metrics("?service=web").contains("rumord_service_healthy_instances{name=\"web\"} 0\n"));
    recording.outage(&named(), too_few, 2);
    for id in ["a", "b", "c"] {
        run(&agent, &format!("service add Web --id {id} --port 1"));
    }
    recording.quiet(&named(), 5);
    run(&agent, "service remove c");
    recording.outage(&named(), too_few, 2);
    recording.outage(&scrape([&agent]), too_few, 2);
    recording.verify();

    let series = |text: &str| text.matches("rumord_service_healthy_instances{").count();
    assert_eq!(series(&metrics("")), 100);
    assert_eq!(named()[0].as_deref().map(series), Some(101));
}

#[test]
fn no_query_fails_a_scrape() {
    let agent = Agent::start("n1", &[]);
    let long = format!("token={}&service=db", "x".repeat(2000));
    for (query, expected) in [
        ("service", &[][..]),
        ("service=&%ff=%&&==", &[]),
        ("service=web,+db,", &["db", "web"]),
        ("service=a%22%0Ab", &[r#"a\"\nb"#]),
        (&long, &["db"]),
    ] {
        let answer = agent.get(&format!("/metrics?{query}")).unwrap();
        assert_eq!(answer.status, 200, "{query}");
        let names = answer.body.lines().filter_map(|line| {
            line.strip_prefix("rumord_service_healthy_instances{name=\"")?
                .strip_suffix("\"} 0")
        });
        assert_eq!(Vec::from_iter(names), expected, "{query}");
    }
}

#[test]
fn the_history_of_a_service_keeps_its_removed_instances() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agents = cluster.start::<2>();
    for line in [
        "add db --id one --port 1",
        "add db --id one --port 2",
        "add web --port 1",
        "remove one",
    ] {
        change(&agents[1], &format!("service {line}"));
    }
    for _ in 0..2 {
        let text = history(&agents[0], "--service db --kind member-updated");
        let ends = Vec::from_iter(
            text.lines()
                .filter_map(|it| it.split_once(" alive "))
                .map(|it| it.1),
        );
        assert_eq!(
            ends,
            [
                "added instance:one",
                "changed instance:one",
                "removed instance:one"
            ]
        );
        stop(&mut agents[0], Signal::TERM);
        cluster.restart(&mut agents, 0);
    }
}

#[test]
#[ignore = "needs promtool"]
fn a_rotation_by_commands_alerts_until_the_key_files_follow() {
    let mut recording = Recording::start();
    let (dir, old, new) = (Dir::new(), keygen(), keygen());
    let keys = key_file(&dir, "keys", &[&old]);
    let agents = Cluster::new(&["--key-file", &keys])
        .persistent()
        .start::<2>();
    recording.quiet(&scrape(&agents), 5);
    run(&agents[0], &format!("keys install {new}"));
    let used = poll("the new key", || {
        Some(agents[0].command(&["keys", "use", &new])).filter(|it| it.status.success())
    });
    assert!(String::from_utf8_lossy(&used.stderr).contains("first in the key file of every host"));
    for agent in &agents {
        let problem = await_problem(agent, "key-file-stale", "key file").to_string();
        assert!(
            problem.contains("first in the file") && !problem.contains(&new),
            "{problem}"
        );
    }
    assert!(failed_checks(&agents[1]).contains("out of date"));
    recording.outage(&scrape(&agents), r#"alertname="RumordKeyFileStale""#, 15);
    key_file(&dir, "keys", &[&new, &old]);
    await_absence(&agents, "key-file-stale");
    recording.quiet(&scrape(&agents), 20);
    recording.verify();
}

#[test]
fn any_edit_that_would_stop_the_next_start_is_listed_without_a_reload() {
    let (dir, taken) = (
        Dir::new(),
        std::net::TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    let tokens = dir.secret("tokens", "ops:short");
    let valid = format!("http_token_file = '{tokens}'\n");
    let config = dir.write("rumord.toml", &valid);
    let wrapper = ["sh", "-c", "exec \"$@\" 2>\"$0\"", &dir.path("log")];
    let agents = [support::Starting::spawn_by(&wrapper, "n1", &["--config", &config]).ready()];
    for (text, words) in [
        (format!("{valid}probe_period = 'hunter2'"), "rumord.toml:2"),
        (
            format!("{valid}dns = '{}'", taken.local_addr().unwrap()),
            "in use",
        ),
        (format!("http_token_file = '{tokens}.gone'"), "tokens.gone"),
    ] {
        dir.write("rumord.toml", &text);
        let problem = await_problem(&agents[0], "start-blocked", "next start").to_string();
        assert!(
            problem.contains(words) && !problem.contains("hunter2"),
            "{problem}"
        );
        // This edit needs a restart too, but would not stop it.
        dir.write("rumord.toml", &format!("{valid}dns = '127.0.0.1:0'"));
        await_absence(&agents, "start-blocked");
    }
    let log = fs::read_to_string(dir.path("log")).unwrap();
    assert_eq!(log.matches("can be guessed").count(), 1, "{log}");
}

#[test]
#[ignore = "needs promtool"]
fn a_flapping_service_alerts_until_it_is_steady() {
    let mut recording = Recording::start();
    let agents = Cluster::new(&[]).start::<2>();
    let flapping = r#"alertname="RumordServiceFlapping""#;
    change(&agents[1], "service add db --port 1 --check-ttl 1h");
    for failure in 0..8 {
        change(&agents[1], "service report db passing");
        recording.passing(&scrape(&agents), 3, flapping, failure >= 3);
        change(&agents[1], "service report db critical");
    }
    change(&agents[1], "service report db passing");
    let problem = await_problem(&agents[0], "service-flapping", "db is flapping");
    assert_eq!(problem["members"], json!(["n2"]));
    recording.passing(&scrape(&agents), 10, flapping, false);
    recording.quiet(&scrape(&agents), 20);
    recording.verify();
}

#[test]
#[ignore = "needs promtool"]
fn a_failing_scrape_of_a_running_agent_alerts_and_that_of_a_dead_one_does_not() {
    let mut recording = Recording::start();
    let mut agents = Cluster::new(&[]).start::<3>();
    let mut scrapes = scrape(&agents);
    recording.quiet(&scrapes, 5);
    scrapes[1] = None;
    recording.outage(&scrapes, r#"alertname="RumordScrapeFailing""#, 5);
    recording.quiet(&scrape(&agents), 5);
    agents[1].kill();
    for agent in [&agents[0], &agents[2]] {
        await_problem(agent, "member-dead", "n2");
    }
    recording.outage(&scrape(&agents), r#"alertname="RumordMemberDead""#, 1);
    recording.verify();
}

#[cfg(feature = "locks")]
#[test]
#[ignore = "slow, and needs promtool"]
fn slow_stopping_all_voters_alerts_until_they_are_back() {
    let mut recording = Recording::start();
    let cluster = Cluster::new(&[]).voters(3);
    let mut agents = cluster.start::<5>();
    let await_quorum = |agents: &[Agent]| {
        let has_quorum = |agent: &Agent| agent.metric("rumord_lock_quorum", &[]) == 1.0;
        poll("a quorum", || {
            agents[..3].iter().all(has_quorum).then_some(())
        });
        run(&agents[3], "wait --converged");
    };
    let init = ["voters", "init", "n1", "n2", "n3"];
    poll("a group", || {
        agents[0].command(&init).status.success().then_some(())
    });
    await_quorum(&agents);
    recording.quiet(&scrape(&agents), 5);
    agents[..3].iter_mut().for_each(|it| stop(it, Signal::TERM));
    run(&agents[3], "wait --converged");
    recording.outage(&scrape(&agents), r#"alertname="RumordLockVotersAbsent""#, 2);
    (0..3).for_each(|index| cluster.restart(&mut agents, index));
    all_alive(&agents);
    await_quorum(&agents);
    recording.quiet(&scrape(&agents), 20);
    recording.verify();
}

#[test]
#[ignore = "slow, and needs promtool"]
fn slow_a_rolling_restart_a_deployment_and_a_scale_down_raise_nothing() {
    let mut recording = Recording::start();
    let cluster = Cluster::new(&["--service", "web=80"]).persistent();
    let mut agents = cluster.start::<3>();
    for signal in [Signal::TERM, Signal::USR2] {
        for index in 0..3 {
            stop(&mut agents[index], signal);
            recording.quiet(&scrape(&agents), 1);
            cluster.restart(&mut agents, index);
            all_alive(&agents);
            recording.quiet(&scrape(&agents), 1);
        }
    }
    for version in 1..=4 {
        change(
            &agents[2],
            &format!("service add api --id v{version} --port 1 --check-ttl 1h"),
        );
        recording.quiet(&scrape(&agents), 1);
        change(&agents[2], &format!("service report v{version} passing"));
        if version > 1 {
            change(&agents[2], &format!("service disable v{}", version - 1));
            change(&agents[2], &format!("service remove v{}", version - 1));
        }
        recording.quiet(&scrape(&agents), 2);
    }
    change(&agents[1], "service add db --port 1");
    change(&agents[1], "service disable db");
    change(&agents[1], "service remove db");
    stop(&mut agents[2], Signal::TERM);
    for agent in &agents[..2] {
        agent.wait_for("the leave", |table| member(table, "n3")["status"] == "left");
    }
    recording.quiet(&scrape(&agents), 30);
    recording.verify();
}

#[test]
#[ignore = "slow"]
fn slow_neither_a_drained_neighbour_nor_a_quick_restart_hides_a_loss() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agents = cluster.start::<3>();
    change(&agents[1], "service add api --port 1");
    for line in [
        "add db --id a --port 1 --check-ttl 1h",
        "add db --id b --port 2",
        "disable b",
    ] {
        change(&agents[2], &format!("service {line}"));
    }
    thread::sleep(OUTAGE);
    stop(&mut agents[2], Signal::TERM);
    await_loss(&agents[..2]);
    agents[1].kill();
    agents[0].wait_for("a suspicion", |table| {
        member(table, "n2")["status"] != "alive"
    });

    // The instance would survive the crash, so the host returns without it, as after a reboot.
    fs::remove_file(cluster.dir.path("n2/services.json")).unwrap();
    cluster.restart(&mut agents, 1);
    poll("the loss", || {
        (agents[0].metric("rumord_service_lost", &["api"]) == 1.0).then_some(())
    });
}
