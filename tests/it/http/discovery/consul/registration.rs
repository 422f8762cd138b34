//! Persistence of registrations, and definitions in JSON files.

use std::fs;

use rustix::process::Signal;
use serde_json::json;
use support::{Agent, Dir, poll, unstartable};

use super::{get, put};

#[test]
fn registrations_and_check_states_survive_sigkill() {
    let dir = Dir::new();
    let start = || Agent::start("n1", &["--data-dir", &dir.path("data")]);
    let mut agent = start();
    for id in ["pg/1", "pg/2", "removed"] {
        let service = json!({"Name": "pg", "ID": id, "Tags": ["b", "a"], "Check": {"TTL": "1h"}});
        put(&agent, "service/register", &service);
    }
    put(
        &agent,
        "check/register",
        &json!({"Name": "disk", "TTL": "1h"}),
    );
    for path in [
        "service/deregister/removed",
        "service/maintenance/pg/2?enable=true&reason=vacuum",
        "maintenance?enable=true&reason=upgrade",
        "check/pass/service:pg/1?note=primary",
    ] {
        put(&agent, path, &json!({}));
    }
    let state = |agent: &Agent| {
        let checks = get(agent, "agent/checks");
        let checks = checks.as_object().unwrap().values();
        let fields = ["CheckID", "ServiceID", "Status", "Notes", "Output"];
        let checks = checks.map(|check| fields.map(|field| check[field].clone()));
        (get(agent, "agent/services"), checks.collect::<Vec<_>>())
    };
    let before = state(&agent);
    assert_eq!(before.1.len(), 5, "{before:?}");
    agent.kill();
    let agent = start();
    assert_eq!(state(&agent), before);
    poll("both instances in the catalog", || {
        get(&agent, "catalog/service/pg").get(1).cloned()
    });
}

#[test]
fn a_refused_definition_changes_nothing() {
    let agent = Agent::start("n1", &[]);
    put(
        &agent,
        "service/register",
        &json!({"Name": "web", "Port": 80}),
    );
    let checks = json!([{"TTL": "1h"}, {"Args": ["true"], "Interval": "1s"}]);
    let body = json!({"Name": "web", "Port": 81, "Checks": checks}).to_string();
    let answer = agent.put("/v1/agent/service/register", &body).unwrap();
    assert_eq!(answer.status, 400);
    assert!(answer.body.contains("Checks[1].Args"), "{}", answer.body);
    assert_eq!(get(&agent, "agent/service/web")["Port"], 80);
    assert_eq!(get(&agent, "agent/checks"), json!({}));
}

#[test]
fn a_long_note_is_truncated() {
    let agent = Agent::start("n1", &[]);
    put(
        &agent,
        "check/register",
        &json!({"Name": "job", "TTL": "1h"}),
    );
    put(
        &agent,
        &format!("check/warn/job?note={}", "x".repeat(5000)),
        &json!({}),
    );
    assert_eq!(
        get(&agent, "agent/checks")["job"]["Output"],
        "x".repeat(4096)
    );
}

#[test]
fn json_files_define_services_and_are_reloaded() {
    let dir = Dir::new();
    let check = json!({"id": "db", "service_id": "web", "args": ["echo", "up"], "interval": "1s"});
    let checks = dir.write("a.json", &json!({"checks": [check]}).to_string());
    dir.write("b.json", r#"{"service": {"name": "web", "port": 80}}"#);
    let agent = Agent::start("n1", &["--config", &dir.path(""), "--log-level", "error"]);
    agent.wait_for_status("/v1/agent/health/service/id/web", 200);
    let check = &get(&agent, "agent/checks")["db"];
    assert_eq!([&check["Type"], &check["Output"]], ["script", "up\n"]);

    fs::remove_file(checks).unwrap();
    dir.write("b.json", r#"{"services": [{"name": "api"}]}"#);
    agent.signal(Signal::HUP);
    agent.wait_for_status("/v1/agent/service/api", 200);
    agent.wait_for_status("/v1/agent/service/web", 404);

    let file = dir.write("b.json", r#"{"services": [{"name": "api", "prot": 1}]}"#);
    let error = unstartable(&["--config", &file]);
    assert!(
        error.contains("b.json") && error.contains("services[0].prot"),
        "{error}"
    );
    let file = dir.write("b.json", r#"{"encrypt": "key"}"#);
    assert!(unstartable(&["--config", &file]).contains("unknown key \"encrypt\""));
}
