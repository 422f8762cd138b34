//! Writes that the disk does not finish.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;
use std::{fs, thread};

use rustix::process::Signal;
use serde_json::json;
use support::http::Client;
use support::problems::{await_problem, failed_checks, has_problem};
use support::tools::clean;
use support::{Agent, disk, key_file, keygen, poll};

const EVENT: &str = r#"{"name": "keyed"}"#;

/// Runs a command that must succeed, and returns whether it warned of an unsaved keyring.
fn warns_of_unsaved_keyring(agent: &Agent, arguments: &[&str]) -> bool {
    let output = agent.command(arguments);
    clean(&output);
    String::from_utf8_lossy(&output.stderr).contains("has not saved its keyring")
}

fn user_events(agent: &Agent) -> Vec<String> {
    let log = agent.json("/v1/events?kind=user&after=0");
    let events = log["events"].as_array().unwrap().iter();
    events
        .map(|it| it["name"].as_str().unwrap().into())
        .collect()
}

fn await_recovery(agent: &Agent) {
    let is_failing = || has_problem(agent, "store-failing");
    poll("the recovery", || (!is_failing()).then_some(()));
    assert_eq!(agent.metric("rumord_store_failing", &[]), 0.0);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn an_overdue_write_fails_and_its_retry_makes_one_event() {
    let dir = disk::faulty();
    let mut agent = disk::start_on(&dir, &[]);
    let peer = Agent::start("n2", &["--join", &agent.gossip]);
    support::all_alive([&agent, &peer]);
    assert_eq!(
        agent
            .post("/v1/events", r#"{"name": "before"}"#)
            .unwrap()
            .status,
        201
    );

    let fault = dir.write("hanging", "");
    let answers = thread::scope(|scope| {
        let requests = [
            scope.spawn(|| agent.post_once("/v1/events", EVENT, "k")),
            scope.spawn(|| agent.post("/v1/events", r#"{"name": "unkeyed"}"#)),
            scope.spawn(|| agent.post_once("/v1/join", r#"{"addresses": []}"#, "j")),
        ];
        requests.map(|it| it.join().unwrap().unwrap().status)
    });
    // The last one gives up waiting for its key after two seconds.
    assert!(matches!(answers, [503, 503, 409 | 503]), "{answers:?}");
    let retry = agent.post_once("/v1/events", EVENT, "k").unwrap();
    assert!(
        retry.status == 503 && retry.body.contains("has not finished a write"),
        "{retry:?}"
    );
    assert_eq!(agent.get("/v1/outbox").unwrap().status, 503);
    await_problem(&agent, "store-failing", "data directory");
    assert!(failed_checks(&agent).contains("has not finished a write"));
    assert_eq!(agent.metric("rumord_store_failing", &[]), 1.0);
    poll("the log line", || {
        let log = fs::read_to_string(dir.path("log")).ok()?;
        log.find("has not finished a write")
    });
    assert_eq!(
        peer.post("/v1/events", r#"{"name": "remote"}"#)
            .unwrap()
            .status,
        201
    );

    fs::remove_file(fault).unwrap();
    await_recovery(&agent);
    poll("the peer's event", || {
        (user_events(&agent).len() == 2).then_some(())
    });
    let statuses = [(); 2].map(|()| agent.post_once("/v1/events", EVENT, "k").unwrap().status);
    assert_eq!(statuses, [201, 200]);
    let expected = ["before", "remote", "keyed"];
    poll("the event", || {
        (user_events(&peer).len() >= 3).then_some(())
    });
    assert_eq!(user_events(&peer), expected);
    agent.kill();
    assert_eq!(user_events(&disk::start_on(&dir, &[])), expected);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_slow_write_succeeds_although_its_client_has_gone() {
    let dir = disk::faulty();
    let agent = disk::start_on(&dir, &[]);
    // After this write, the store has nothing else to save.
    assert_eq!(agent.post("/v1/events", EVENT).unwrap().status, 201);

    let fault = dir.write("hanging", "");
    let request = format!(
        "POST /v1/events HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
         Idempotency-Key: k\r\nContent-Length: {}\r\n\r\n{EVENT}",
        EVENT.len()
    );
    let mut client = TcpStream::connect(&agent.http).unwrap();
    client.write_all(request.as_bytes()).unwrap();
    poll("the write", || fs::metadata(dir.path("hung")).ok());
    drop(client);
    // Gives the agent time to notice.
    thread::sleep(Duration::from_millis(200));

    fs::remove_file(fault).unwrap();
    poll("the event", || {
        (user_events(&agent).len() == 2).then_some(())
    });
    let retry = poll("the end of the first request", || {
        let retry = agent.post_once("/v1/events", EVENT, "k");
        retry.filter(|answer| answer.status != 409)
    });
    assert_eq!(retry.status, 200);
    assert_eq!(agent.metric("rumord_store_failures_total", &[]), 0.0);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn unwritable_services_are_a_problem_although_the_database_works() {
    let dir = disk::faulty();
    let agent = disk::start_on(&dir, &[]);
    let register = || {
        agent
            .put("/v1/self/services/web?persist", r#"{"port": 1}"#)
            .unwrap()
    };
    let obstacle = dir.path("data/services.json.new");
    poll("the obstacle", || fs::create_dir(&obstacle).ok());
    assert_eq!(register().status, 503);
    let problem = await_problem(&agent, "store-failing", "data directory");
    assert!(problem.to_string().contains("services.json"), "{problem}");
    fs::remove_dir(obstacle).unwrap();
    assert_eq!(register().status, 201);
    await_recovery(&agent);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_hang_uses_up_no_attempts_and_a_refused_discard_has_no_effect() {
    let dir = disk::faulty();
    // The handler makes the disk hang before its first failure is recorded.
    let (runs, fault) = (dir.path("runs"), dir.path("hanging"));
    let script = format!("test -e {runs} || touch {fault}; echo >>{runs}; exit 1");
    let handler = format!(
        "[[handler]]\nname = 'h'\nkinds = ['user']\nattempts = 3\ncommand = ['sh', '-c', '{script}']"
    );
    let agent = disk::start_on(&dir, &["--config", &dir.write("rumord.toml", &handler)]);
    assert_eq!(agent.post("/v1/events", EVENT).unwrap().status, 201);
    await_problem(&agent, "store-failing", "data directory");
    for _ in 0..3 {
        let discard = agent.client().send("DELETE", "/v1/outbox/1", &[], None);
        assert_eq!(discard.unwrap().status, 503);
    }
    fs::remove_file(fault).unwrap();
    let parked = poll("the parked delivery", || {
        let call = agent.json("/v1/outbox")["calls"][0].clone();
        (call["state"] == "parked").then_some(call)
    });
    assert_eq!(
        (&parked["attempts"], fs::read(runs).unwrap().len()),
        (&json!(3), 3)
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_key_change_and_its_retry_wait_for_a_slow_write() {
    let dir = disk::faulty();
    let flags = ["--key-file", &key_file(&dir, "keys", &[&keygen()])];
    let mut agent = disk::start_on(&dir, &flags);
    let install = json!({"op": "install", "key": keygen()}).to_string();

    let fault = dir.write("hanging", "");
    let hasty = Client::with_timeout(&agent.http, Duration::from_secs(1));
    let hasty = hasty.authorized(agent.admin_authorization());
    for _ in 0..2 {
        assert!(hasty.post("/v1/keys", &install).is_none());
    }

    fs::remove_file(fault).unwrap();
    let answer = agent.admin_client().post("/v1/keys", &install).unwrap();
    assert_eq!(answer.status, 202);
    assert!(answer.json().get("warning").is_none());
    agent.kill();

    let restarted = disk::start_on(&dir, &flags);
    assert_eq!(restarted.json("/v1/self")["sealing"]["keys"], 2);
}

/// Rotates the key while the disk has the `fault`, and checks that the result is saved afterwards.
fn rotate_on_a_failing_disk(fault: &str) {
    let dir = disk::faulty();
    let [old, new] = [keygen(), keygen()];
    let flags = ["--key-file", &key_file(&dir, "keys", &[&old])];
    let mut agent = disk::start_on(&dir, &flags);

    let fault = dir.write(fault, "");
    for (step, key) in [("install", &new), ("use", &new), ("remove", &old)] {
        assert!(warns_of_unsaved_keyring(&agent, &["keys", step, key]));
    }
    let rotated = agent.json("/v1/keys")["keys"].take();
    await_problem(&agent, "store-failing", "data directory");

    fs::remove_file(fault).unwrap();
    await_recovery(&agent);
    assert!(!warns_of_unsaved_keyring(&agent, &["keys", "remove", &old]));
    agent.kill();

    let restarted = disk::start_on(&dir, &flags);
    assert_eq!(restarted.json("/v1/keys")["keys"], rotated);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_full_disk_prevents_no_key_rotation() {
    rotate_on_a_failing_disk("full");
}

/// Each step waits for ten seconds.
#[test]
#[ignore = "slow"]
fn slow_a_hanging_disk_prevents_no_key_rotation() {
    rotate_on_a_failing_disk("hanging");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_key_change_is_audited_before_its_write_and_warns_if_the_agent_stops() {
    let dir = disk::faulty();
    let file = key_file(&dir, "keys", &[&keygen()]);
    let agent = disk::start_on(&dir, &["--key-file", &file, "--log-level", "info"]);
    let is_audited = || {
        let log = fs::read_to_string(dir.path("log")).unwrap();
        log.contains("installed key")
    };

    dir.write("hanging", "");
    thread::scope(|scope| {
        let install = || warns_of_unsaved_keyring(&agent, &["keys", "install", &keygen()]);
        let install = scope.spawn(install);
        poll("the audit record", || is_audited().then_some(()));
        assert!(!install.is_finished());

        agent.signal(Signal::TERM);
        assert!(install.join().unwrap());
    });
}

/// The rotation needs two writes of six seconds each.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_rotation_runs_ahead_of_a_slow_disk_and_makes_no_write_overdue() {
    let dir = disk::faulty();
    let [old, new] = [keygen(), keygen()];
    let file = key_file(&dir, "keys", &[&old]);
    let agent = disk::start_on(&dir, &["--key-file", &file, "--log-level", "warn"]);
    let peer = Agent::start("n2", &["--key-file", &file, "--join", &agent.gossip]);
    support::all_alive([&agent, &peer]);

    let log = || fs::read_to_string(dir.path("log")).unwrap();
    let primary = || agent.json("/v1/self")["sealing"]["primary"].take();
    let before = primary();

    dir.write("slow-keyring", "");
    let hasty = Client::with_timeout(&agent.http, Duration::from_secs(1));
    let hasty = hasty.authorized(agent.admin_authorization());
    let request = |op: &str| hasty.post("/v1/keys", &json!({"op": op, "key": new}).to_string());
    poll("the rotation", || {
        request("install");
        request("use");
        (primary() != before).then_some(())
    });
    assert!(!log().contains("writable again"), "{}", log());

    poll("the saved keyring", || {
        log().contains("writable again").then_some(())
    });
    await_recovery(&agent);
    assert!(!log().contains("has not finished a write"), "{}", log());
}
