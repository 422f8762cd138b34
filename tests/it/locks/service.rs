//! `rumord lock --service`, `rumord locks --watch`, and locks in the history.

use std::process::Stdio;
use std::{fs, thread};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};
use support::locks::{Api, Wrapper};
use support::tools::{clean, failed};
use support::{Agent, Lines, Process, binary, poll};

use super::processes::await_detached;
use super::{start_group, start_voters};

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

/// Uses blocking reads, because every read takes a round of messages between the voters.
fn await_free(api: &Api, name: &str) {
    let mut query = String::new();
    poll("the end of the lease", || {
        let lock = api.get(&format!("/v1/locks/{name}{query}"));
        query = format!("?token={}&wait=5s", lock["token"]);
        lock.is_null().then_some(())
    });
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
    let (_slot, _, agents) = start_group();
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

    let mut first = hold(&agents[3], "--ttl 5m --tag role=primary", RUN);
    first.line();
    await_offered(&agents[0], &["n4"]);
    await_holder(json!("n4"));
    assert_eq!(
        agents[3].json("/v1/self/services/db")["tags"]["role"],
        "primary"
    );
    let mut second = hold(&agents[1], "--ttl 5m --check-ttl 1h", RUN);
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
    let (_slot, _, agents) = start_voters();
    thread::scope(|scope| {
        for (agent, signal, lock) in [
            (&agents[2], Signal::STOP, "a"),
            (&agents[1], Signal::KILL, "b"),
        ] {
            scope.spawn(move || {
                let flags = [lock, "--service", "db=5432", "--ttl", "10s"];
                let mut holder = Wrapper::start(&agent.http, &flags, RUN);
                holder.line();
                assert!(is_registered(agent));
                holder.signal(signal);

                await_free(&Api::new(&agent.http), lock);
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
    let (_slot, cluster, mut agents) = start_group();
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
    let (_slot, _, agents) = start_group();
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
    for line in [
        "service add db --port 1",
        "service remove db",
        "service report db passing",
    ] {
        assert!(failed(&agent.command_line(line), 1).contains("belongs to the holder"));
    }
    let metadata = agent.etag("/v1/self");
    assert_eq!(renew(&service).0, 200);
    assert!(is_registered(agent));
    assert_eq!(agent.etag("/v1/self"), metadata);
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
        (
            "--service other=1 --check-ttl 5s --deregister-after 1m",
            75,
            "--deregister-after",
        ),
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
    let (_slot, _, agents) = start_voters();
    let script = "exec 3<&0; (read line <&3) & echo started";
    let mut holder = hold(&agents[2], "--ttl 5m --min-hold 5m", script);
    holder.await_message("until its descendants");
    assert!(is_registered(&agents[2]));

    holder.write_line("");
    poll("the withdrawal", || {
        (!is_registered(&agents[2])).then_some(())
    });
    assert!(!Api::new(&agents[2].http).get(LOCK).is_null());
}

#[test]
fn a_member_that_is_out_of_traffic_leaves_the_lock_to_others() {
    let (_slot, _, agents) = start_voters();
    clean(&agents[2].command_line("maintenance on --for 1h"));
    agents[1]
        .put("/v1/agent/maintenance?enable=true", "")
        .unwrap();
    let mut waiters = [2, 1].map(|index| hold(&agents[index], "--ttl 5m", RUN));
    for waiter in &mut waiters {
        waiter.await_message("in maintenance");
    }
    assert_eq!(
        Wrapper::start(&agents[2].http, &["db", "--ttl", "5m"], "true").exit_code(),
        Some(0)
    );

    clean(&agents[2].command_line("maintenance off"));
    waiters[0].line();
    await_offered(&agents[0], &["n3"]);
}

#[test]
fn a_suspended_job_loses_its_lock_only_if_it_has_a_service() {
    let (_slot, _, agents) = start_voters();
    let api = Api::new(&agents[0].http);
    // The first renewal of `plain` is due after 8 s, and may be 24 s late.
    let [(mut plain, plain_group), (mut db, db_group)] = [
        &["plain", "--ttl", "40s"][..],
        &["db", "--ttl", "10s", "--service", "db=1"],
    ]
    .map(|flags| {
        let script = "echo $PPID; read line";
        let mut job = Wrapper::start_by(&["setsid"], &agents[2].http, flags, script);
        await_detached(job.pids()[0]);
        let group = Pid::from_child(&job.process);
        kill_process_group(group, Signal::STOP).unwrap();
        (job, group)
    });

    let revision = || api.get("/v1/locks/plain")["revision"].as_u64();
    let suspended = revision();
    await_free(&api, "db");
    poll("a renewal", || (revision() > suspended).then_some(()));

    for group in [plain_group, db_group] {
        kill_process_group(group, Signal::CONT).unwrap();
    }
    plain.write_line("");
    assert_eq!([plain.exit_code(), db.exit_code()], [Some(0), Some(69)]);
}

#[test]
fn a_reload_neither_replaces_nor_removes_the_instance() {
    let (_slot, cluster, agents) = start_voters();
    let configured = "services = ['db=1']";
    let file = cluster.dir.write("n4.toml", configured);
    let agent = cluster.launch(3, &["--config", &file, "--join", &agents[0].gossip]);
    clean(&agent.command_line("service remove db"));
    let mut holder = hold(&agent, "--ttl 5m", RUN);
    holder.line();

    cluster.dir.write("n4.toml", "services = ['db=2']");
    assert!(failed(&agent.command_line("reload"), 1).contains("belongs to the holder"));
    cluster.dir.write("n4.toml", "tags = ['a']");
    clean(&agent.command_line("reload"));
    assert_eq!(agent.json("/v1/self/services/db")["port"], 5432);
}
