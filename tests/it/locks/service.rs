//! `rumord lock --service`, `rumord locks --watch`, and locks in the history.

use std::process::Stdio;
use std::{fs, thread};

use rustix::process::Signal;
use serde_json::{Value, json};
use support::locks::{Api, Wrapper};
use support::tools::{clean, failed};
use support::{Agent, Lines, Process, binary, poll};

use super::start_group;

const LOCK: &str = "/v1/locks/db";
const HOLDER: &str = "first-holder-0123456789";
const RUN: &str = "echo started; read line";

/// The members whose instances of `db` the agent offers.
fn offered(agent: &Agent) -> Option<Vec<String>> {
    let list = agent.client().json("/v1/services?service=db&passing")?;
    let instances = list["instances"].as_array()?.iter();
    instances
        .map(|it| Some(it["member"].as_str()?.to_owned()))
        .collect()
}

#[track_caller]
fn await_offered(agent: &Agent, members: &[&str]) {
    poll(&format!("db on {members:?}"), || {
        (offered(agent)? == members).then_some(())
    });
}

fn is_registered(agent: &Agent) -> bool {
    agent.get("/v1/self/services/db").unwrap().status == 200
}

fn hold(agent: &Agent, flags: &str, script: &str) -> Wrapper {
    let line = format!("db --service db=5432 {flags}");
    Wrapper::start(
        &agent.http,
        &Vec::from_iter(line.split_whitespace()),
        script,
    )
}

/// The first word of each note about locks.
fn notes(agent: &Agent, filter: &str) -> Vec<String> {
    let history = agent.json(&format!("/v1/history?kind=lock{filter}"));
    let notes = history["events"].as_array().unwrap().iter();
    Vec::from_iter(notes.map(|it| {
        it["detail"]
            .as_str()
            .unwrap()
            .split(' ')
            .next()
            .unwrap()
            .to_owned()
    }))
}

#[test]
fn the_name_and_the_watches_follow_the_holder() {
    let (_, agents) = start_group();
    let mut watches = ["db --watch --json", "db --watch -- cat", "--watch --json"].map(|flags| {
        let mut command = binary::command();
        command
            .args(["locks", "--http", &agents[0].http])
            .args(flags.split(' '));
        let mut process = Process::spawn(command.stdout(Stdio::piped()));
        (Lines::of(&mut process.stdout), process)
    });
    let mut await_holder = |expected: Value| {
        for (lines, _) in &mut watches {
            lines.wait_for("the holder", |line| {
                serde_json::from_str::<Value>(line).unwrap()["locks"][0]["member"] == expected
            });
        }
    };
    await_holder(Value::Null);

    let mut first = hold(&agents[3], "--ttl 1m --tag role=primary", RUN);
    first.line();
    await_offered(&agents[0], &["n4"]);
    await_holder(json!("n4"));
    assert_eq!(
        agents[3].json("/v1/self/services/db")["tags"]["role"],
        "primary"
    );
    let mut second = hold(&agents[1], "--ttl 1m --check-ttl 1h", RUN);
    second.await_message("waiting");
    assert!(!is_registered(&agents[1]));

    first.write_line("");
    second.line();
    assert!(!is_registered(&agents[3]));
    assert_eq!(
        offered(&agents[1]).map(|members| members.contains(&"n2".into())),
        Some(false)
    );
    clean(&agents[1].command_line("service report db passing"));
    await_offered(&agents[0], &["n2"]);
    await_holder(json!("n2"));

    assert_eq!(first.exit_code(), Some(0));
    assert_eq!(notes(&agents[3], "&service=db"), ["acquired", "released"]);
    assert_eq!(notes(&agents[1], ""), ["acquired"]);
    assert_eq!(notes(&agents[0], ""), [""; 0]);
}

#[test]
fn a_paused_or_killed_holder_is_withdrawn_before_its_lease_ends() {
    let (_, agents) = start_group();
    thread::scope(|scope| {
        for (agent, signal, lock) in [
            (&agents[3], Signal::STOP, "a"),
            (&agents[2], Signal::KILL, "b"),
        ] {
            scope.spawn(move || {
                let flags = [lock, "--service", "db=5432", "--ttl", "10s"];
                let mut holder = Wrapper::start(&agent.http, &flags, RUN);
                holder.line();
                assert!(is_registered(agent));
                holder.signal(signal);

                let api = Api::new(&agent.http);
                poll("the end of the lease", || {
                    api.get(&format!("/v1/locks/{lock}"))
                        .is_null()
                        .then_some(())
                });
                assert!(!is_registered(agent));
                poll("the note", || {
                    (notes(agent, "") == ["acquired", "lost"]).then_some(())
                });
                if signal == Signal::STOP {
                    holder.signal(Signal::CONT);
                    assert_eq!(holder.exit_code(), Some(69));
                    assert!(!is_registered(agent));
                    assert_eq!(notes(agent, ""), ["acquired", "lost"]);
                }
            });
        }
    });
}

/// No renewal is due within the test.
#[test]
fn the_instance_ends_with_its_agent_and_returns_with_it() {
    let (cluster, mut agents) = start_group();
    let mut holder = hold(&agents[3], "--ttl 5m", RUN);
    holder.line();
    await_offered(&agents[0], &["n4"]);
    clean(&agents[3].command_line("service disable db"));
    clean(&agents[3].command_line("service enable db"));

    for signal in [Signal::USR2, Signal::TERM, Signal::KILL] {
        agents[3].signal(signal);
        agents[3].wait_for_end();
        if signal != Signal::KILL {
            await_offered(&agents[0], &[]);
        }
        for file in ["services.json", "services.reserve"] {
            let saved = fs::read(cluster.dir.path(&format!("n4/{file}"))).unwrap_or_default();
            assert!(!String::from_utf8_lossy(&saved).contains("db\""), "{file}");
        }

        cluster.restart(&mut agents, 3);
        support::poll_within(
            std::time::Duration::from_secs(45),
            "the registration",
            || is_registered(&agents[3]).then_some(()),
        );
        await_offered(&agents[0], &["n4"]);
    }

    // Even the leaver itself, which keeps a service's last instance, no longer offers it.
    let index = agents[3].json("/v1/services?service=db&passing")["index"].clone();
    let last = thread::scope(|scope| {
        let path = format!("/v1/services?service=db&passing&index={index}&wait=1m");
        let (client, agent) = (agents[3].client(), &agents[3]);
        client.get("/livez");
        let watch = scope.spawn(move || client.json(&path));
        clean(&agent.command_line("leave"));
        watch.join().unwrap()
    });
    assert!(last.is_none_or(|list| list["instances"] == json!([])));
    await_offered(&agents[0], &[]);
}

#[test]
fn only_the_holder_changes_the_instance_and_it_replaces_no_other() {
    let (_, agents) = start_group();
    let (agent, api) = (&agents[3], Api::new(&agents[3].http));
    let service = json!({"name": "db", "port": 5432});
    let (_, lock) = api.send(
        "POST",
        LOCK,
        &json!({"holder": HOLDER, "ttl": "5m", "service": service}),
    );
    let token = &lock["token"];
    let renew = |service: &Value| {
        api.send(
            "PUT",
            LOCK,
            &json!({"holder": HOLDER, "token": token, "service": service}),
        )
    };

    let stranger = format!("{LOCK}?holder=somebody-else-0123456789&token={token}");
    assert_eq!(api.send("DELETE", &stranger, &Value::Null).0, 409);
    for line in ["service add db --port 1", "service report db passing"] {
        assert!(failed(&agent.command_line(line), 1).contains("belongs to the holder"));
    }
    let version = &agent.json("/v1/services?service=db")["index"];
    assert_eq!(renew(&service).0, 200);
    assert!(is_registered(agent));
    assert_eq!(&agent.json("/v1/services?service=db")["index"], version);
    assert_eq!(notes(agent, ""), ["acquired"]);

    renew(&Value::Null);
    assert!(!is_registered(agent));
    clean(&agent.command_line("service add db --port 1"));
    let (status, lock) = renew(&service);
    assert_eq!(status, 200);
    assert!(lock["service_error"].as_str().unwrap().contains("--id"));
    for (flags, code, problem) in [
        ("--service db=5432", 75, "another --id"),
        ("--service other=1 --check-ttl 5", 75, "--check-ttl"),
        ("--service db", 2, "NAME=PORT"),
        ("--tag a", 2, "need --service"),
    ] {
        let mut line = vec!["lock", "other", "--http", &agent.http];
        line.extend(flags.split(' ').chain(["--", "true"]));
        assert!(
            failed(&binary::run(&line, &[]), code).contains(problem),
            "{flags}"
        );
    }
    api.send(
        "DELETE",
        &format!("{LOCK}?holder={HOLDER}&token={token}"),
        &Value::Null,
    );
    assert_eq!(agent.json("/v1/self/services/db")["port"], 1);
    assert_eq!(notes(agent, ""), ["acquired", "released"]);
}

#[test]
fn descendants_keep_the_instance_and_a_minimum_hold_does_not() {
    let (_, agents) = start_group();
    let script = "exec 3<&0; (read line <&3) & echo started";
    let mut holder = hold(&agents[3], "--ttl 5m --min-hold 5m", script);
    holder.await_message("until its descendants");
    assert!(is_registered(&agents[3]));

    holder.write_line("");
    poll("the withdrawal", || {
        (!is_registered(&agents[3])).then_some(())
    });
    assert!(!Api::new(&agents[3].http).get(LOCK).is_null());
}
