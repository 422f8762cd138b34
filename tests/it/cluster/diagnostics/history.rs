//! `rumord history`, and the notes that it adds to the event log.

use std::fs;

use rustix::process::Signal;
use support::problems::history;
use support::tools::{clean, failed};
use support::{Agent, Cluster, Dir, all_alive, poll};

use super::logging::start_logging_to;

const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// Includes a TTL report, a refused request and a repeated one, and ends with the event `last`.
fn make_changes(agent: &Agent, tokens: &str) {
    let register = (
        "service/register",
        r#"{"ID": "db-1", "Name": "db", "Check": {"TTL": "1h"}}"#,
    );
    for (path, body) in [
        register,
        ("check/pass/service:db-1", ""),
        ("service/maintenance/db-1?enable=true&reason=disk", ""),
        ("service/maintenance/missing?enable=true", ""),
        register,
    ] {
        let path = format!("/v1/agent/{path}");
        agent
            .client()
            .send("PUT", &path, &[("X-Consul-Token", TOKEN)], Some(body));
    }
    for line in [
        "service enable db-1",
        "tags set a=b",
        "service remove db-1",
        "event last",
    ] {
        clean(&agent.command(&Vec::from_iter(
            line.split(' ').chain(["--token-file", tokens]),
        )));
    }
}

#[test]
fn changes_name_their_client_and_leave_the_event_log_as_it_was() {
    let dir = Dir::new();
    let tokens = dir.secret("tokens", &format!("deploy:{TOKEN}"));
    let [log, data, handled] = ["log", "data", "handled"].map(|name| dir.path(name));
    let handler = format!("[[handler]]\nname = 'all'\ncommand = ['sh', '-c', 'cat >> {handled}']");
    let config = dir.write("rumord.toml", &handler);
    let flags = [
        "--http-token-file",
        &tokens,
        "--data-dir",
        &data,
        "--config",
        &config,
    ];
    let mut agent = start_logging_to(&log, &flags);
    make_changes(&agent, &tokens);
    let seen = poll("the handler", || {
        fs::read_to_string(&handled)
            .ok()
            .filter(|it| it.contains("\"last\""))
    });
    assert!(!seen.contains("api-change"), "{seen}");
    assert!(!agent.json("/v1/events").to_string().contains("api-change"));
    let page = agent.json("/v1/events");
    let ids = page["events"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["id"].as_u64().unwrap());
    assert!(ids.eq(page["events"][0]["id"].as_u64().unwrap()..=page["head"].as_u64().unwrap()));
    assert_eq!(
        agent.json("/v1/history?kind=api-change")["events"][0]["client"],
        "deploy"
    );
    agent.signal(Signal::TERM);
    agent.wait_for_end();
    let logged = fs::read_to_string(&log).unwrap();
    assert!(
        logged
            .lines()
            .any(|it| it.contains("deploy") && it.contains("drained db-1")),
        "{logged}"
    );
    assert!(!logged.contains(TOKEN));

    let agent = Agent::start("n2", &flags);
    let text = history(&agent, "");
    let changes = text
        .lines()
        .filter_map(|it| Some(it.split_once("n2 by deploy: ")?.1));
    let expected = [
        "registered db-1",
        "drained db-1 for maintenance: disk",
        "ended the maintenance of db-1",
        "changed tag:a",
        "deregistered db-1",
    ];
    assert_eq!(Vec::from_iter(changes), expected, "{text}");
    assert!(!text.contains("agent-crashed"), "{text}");
    assert_eq!(
        history(&agent, "--service DB").matches("by deploy").count(),
        4
    );
}

#[test]
fn filters_select_by_time_member_and_service() {
    let cluster = Cluster::new(&[]);
    let [n1, n2, n3] = cluster.start();
    clean(&n3.command(&["service", "add", "db", "--port", "1"]));
    let shows = |flags: &str, text| history(&n1, flags).contains(text);
    poll("the registration", || {
        shows("--service db", "instance:db").then_some(())
    });
    drop(n3);
    poll("the death", || {
        shows("--service db", "member-dead").then_some(())
    });
    assert!(!shows("--service db", "member-up        n2") && shows("--member N2", "member-up"));
    assert!(!shows("--member n2", "member-up        n3"));

    let death = history(&n1, "--kind dead --member n3");
    let at = death.split('Z').next().unwrap();
    for (flags, is_included) in [
        ("--since 1h", true),
        ("--until 1h", false),
        (&format!("--since {at}Z --until {at}Z"), true),
        (&format!("--since {at}+02:00"), true),
        (&format!("--since {at}-0030"), false),
        (&format!("--since {}", &at[..10]), true),
        (&format!("--since {}", &at[..16]), true),
    ] {
        assert_eq!(shows(flags, "member-dead"), is_included, "{flags}");
    }
    for time in [
        "soon",
        "2026-13-01",
        "2026-12-28T09:00+2",
        "2026-12-28Zé",
        "",
    ] {
        assert!(failed(&n1.command(&["history", "--since", time]), 2).contains("such as 2h"));
    }
    assert_eq!(n1.get("/v1/history?until=soon").unwrap().status, 400);

    clean(&n2.command(&["service", "add", "web", "--port", "1"]));
    for tag in ["a=1", "a=2"] {
        clean(&n2.command(&["tags", "set", tag]));
    }
    assert_eq!(history(&n2, "").matches("changed tag:a").count(), 2);
    poll("web", || {
        shows("--service web", "instance:web").then_some(())
    });
    clean(&n2.command(&["leave"]));
    poll("the leave", || {
        shows("--service WEB", "member-left").then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn slow_pages_neither_lose_nor_repeat_the_retained_notes() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agent = cluster.launch(0, &[]);
    let client = agent.client();
    for number in 0..2100 {
        let answer = client.put("/v1/self/tags", &format!(r#"{{"k{number:04}": ""}}"#));
        assert_eq!(answer.unwrap().status, 200);
    }
    agent.signal(Signal::TERM);
    agent.wait_for_end();
    let text = history(&cluster.launch(0, &[]), "");
    let changes = text.lines().filter(|it| it.contains("api-change"));
    let numbers = changes.map(|it| it.rsplit_once('k').unwrap().1.parse::<u32>().unwrap());
    assert_eq!(Vec::from_iter(numbers), Vec::from_iter(100..2100));
}

#[test]
fn an_outage_stays_in_the_history_after_its_host_returns_without_the_service() {
    let cluster = Cluster::new(&["--profile", "local"]);
    let mut agents: [_; 2] = cluster.start();
    let shows = |agent: &Agent, flags, text| history(agent, flags).contains(text).then_some(());
    clean(&agents[1].command(&["service", "add", "db", "--id", "pg1", "--port", "1"]));
    poll("the registration", || {
        shows(&agents[0], "--service db", "pg1")
    });
    agents[1].kill();
    poll("the loss", || {
        shows(&agents[0], "--service db", "n2 was the host of pg1")
    });
    cluster.restart(&mut agents, 1);
    all_alive(&agents);
    assert!(shows(&agents[0], "--service db", "member-dead").is_some());
    assert!(shows(&agents[0], "", "instance-lost").is_none());
}

/// Waits until the history that `flags` select has `text` this many `times`.
#[track_caller]
fn await_history(agent: &Agent, flags: &str, text: &str, times: usize) {
    poll(text, || {
        (history(agent, flags).matches(text).count() == times).then_some(())
    });
}

#[test]
fn maintenance_shows_for_the_services_that_its_host_had_at_the_time() {
    let [n1, n2] = Cluster::new(&[]).start();
    let run = |line| clean(&n2.command_line(line));
    run("service add db --port 1");
    run("maintenance on --for 1h --reason kernel");
    await_history(
        &n1,
        "--service DB",
        "n2 is drained for maintenance: kernel",
        1,
    );
    run("maintenance off");
    await_history(&n1, "--service db", "n2 is no longer in maintenance", 1);
    run("maintenance on --for 1h");
    await_history(&n1, "--service db", "n2 is drained", 2);
    run("maintenance on --for 1s");
    await_history(&n1, "--service db", "n2 is no longer in maintenance", 2);

    run("service remove db");
    run("service add web --port 1");
    await_history(&n1, "--service web", "added instance:web", 1);
    assert!(!history(&n1, "--service web").contains("maintenance"));
    assert_eq!(
        history(&n1, "--service db --kind maintenance")
            .lines()
            .count(),
        4
    );
}

#[test]
fn instances_that_a_large_reload_or_a_restart_changes_are_in_the_history() {
    let (dir, cluster) = (Dir::new(), Cluster::new(&[]).persistent());
    let (n1, config) = (cluster.launch(0, &[]), dir.write("rumord.toml", ""));
    let flags = ["--config", &config, "--join", &n1.gossip];
    let mut n2 = cluster.launch(1, &flags);
    all_alive([&n1, &n2]);
    let services = (10..40).map(|it| format!("[[service]]\nname = 's{it}'\nport = 1\n"));
    dir.write("rumord.toml", &String::from_iter(services));
    clean(&n2.command(&["reload"]));
    await_history(&n1, "--service s39", "added instance:s39", 1);
    await_history(&n1, "--service s10", "added instance:s10", 1);

    n2.signal(Signal::USR2);
    n2.wait_for_end();
    dir.write("rumord.toml", "");
    let _n2 = cluster.launch(1, &flags);
    await_history(&n1, "--service s10", "removed instance:s10", 1);
    await_history(&n1, "--service s39", "member-restarted", 1);
}

#[test]
fn a_former_host_keeps_its_arrival_and_its_leave_on_any_page() {
    let cluster = Cluster::new(&[]);
    let n1 = cluster.launch(0, &[]);
    let n2 = cluster.launch(1, &["--service", "db=1", "--join", &n1.gossip]);
    await_history(&n1, "--service db", "member-up", 1);
    clean(&n2.command_line("service remove db"));
    await_history(&n1, "--service db", "removed instance:db", 1);
    let cursor = &n1.json("/v1/history")["head"];
    clean(&n2.command(&["leave"]));
    await_history(&n1, "--service db", "member-left", 1);
    assert_eq!(history(&n1, "--service db --kind up").lines().count(), 1);
    let page = n1.json(&format!("/v1/history?service=db&after={cursor}"));
    assert_eq!(page["events"][0]["kind"], "member-left");
}

#[test]
fn a_restart_repeats_no_note_and_records_what_changed_meanwhile() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agents: [_; 2] = cluster.start();
    let put = |agent: &Agent, path: &str, body| {
        let answer = agent.put(&format!("/v1/agent/{path}"), body).unwrap();
        assert_eq!(answer.status, 200);
    };
    let begin = |host: &Agent| {
        put(host, "check/fail/disk?note=full", "");
        put(host, "maintenance?enable=true", "");
    };
    let expect = |agent: &Agent, texts: [&str; 2], times| {
        for text in texts {
            await_history(agent, "", text, times);
        }
    };
    let beginnings = ["n2 is drained", "n2 fails the check disk"];

    put(
        &agents[1],
        "check/register",
        r#"{"Name": "disk", "TTL": "1h", "Status": "passing"}"#,
    );
    begin(&agents[1]);
    agents.iter().for_each(|agent| expect(agent, beginnings, 1));

    for (index, signal) in [
        (0, Signal::USR2),
        (0, Signal::TERM),
        (1, Signal::USR2),
        (1, Signal::TERM),
    ] {
        agents[index].signal(signal);
        agents[index].wait_for_end();
        cluster.restart(&mut agents, index);
        clean(&agents[index].command_line("wait --alive 2 --converged"));
    }

    agents[0].signal(Signal::TERM);
    agents[0].wait_for_end();
    put(&agents[1], "check/pass/disk", "");
    put(&agents[1], "maintenance?enable=false", "");
    cluster.restart(&mut agents, 0);
    for agent in &agents {
        expect(
            agent,
            [
                "n2 is no longer in maintenance",
                "n2 no longer fails the check disk",
            ],
            1,
        );
        expect(agent, beginnings, 1);
    }

    begin(&agents[1]);
    agents.iter().for_each(|agent| expect(agent, beginnings, 2));
}

#[test]
fn a_service_shows_only_the_api_changes_that_have_affected_it() {
    let agent = Agent::start("n1", &[]);
    let run = |line: &str| clean(&agent.command(&Vec::from_iter(line.split(' '))));
    run("maintenance on --for 1m --reason early");
    run("maintenance off");
    run("service add web --port 1");
    run("service add db --port 2");
    run("tags set zone=a");
    run("maintenance on --for 1m --reason late");
    let drain = agent.put("/v1/agent/maintenance?enable=true&reason=disk", "");
    assert_eq!(drain.unwrap().status, 200);

    let text = history(&agent, "--service web --kind api-change");
    let changes = text.lines().map(|line| line.split_once(" n1 ").unwrap().1);
    let expected = [
        "registered web",
        "began a maintenance window of 1m: late",
        "drained all instances for maintenance: disk",
    ];
    assert_eq!(Vec::from_iter(changes), expected);
    assert!(history(&agent, "--kind api-change").contains("changed tag:zone"));
}

#[test]
fn a_service_shows_the_removal_of_its_host() {
    let cluster = Cluster::new(&["--profile", "local"]);
    let [n1, n2] = cluster.start();
    clean(&n1.command(&["service", "add", "web", "--port", "1"]));
    clean(&n2.command(&["service", "add", "db", "--port", "1"]));
    await_history(&n1, "--service db", "added instance:db", 1);
    drop(n2);
    await_history(&n1, "--service db", "n2 was the host of db", 1);

    clean(&n1.command(&["forget", "n2", "--force"]));
    assert!(history(&n1, "--service db").contains("asked to forget n2"));
    assert!(!history(&n1, "--service web").contains("forget"));
}
