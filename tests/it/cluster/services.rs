//! Service instances and health checks on real agents.

mod capacity;
mod disk;
mod renumbering;
mod transient;
mod updates;

use std::fs;
use std::net::TcpListener;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};
use support::{Agent, Dir, member, own_address, poll, unstartable};

use crate::cluster::NO_DEATHS;

fn get(agent: &Agent, path: &str) -> Value {
    serde_json::from_str(&agent.wait_for_status(path, 200).body).unwrap()
}

fn put(agent: &Agent, path: &str, body: &Value) -> (u16, String) {
    let response = agent
        .put(&format!("/v1/self/{path}"), &body.to_string())
        .unwrap();
    (response.status, response.body)
}

/// Runs a command whose arguments are separated by spaces, and returns its output.
fn run(agent: &Agent, line: &str) -> String {
    let output = agent.command_line(line);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// All instances as `ID:HEALTH`, separated by spaces.
fn states(agent: &Agent) -> String {
    let list = get(agent, "/v1/services");
    let instances = list["instances"].as_array().unwrap().iter();
    let states: Vec<_> = instances
        .map(|one| format!("{}:{}", one["id"], one["health"]))
        .collect();
    states.join(" ").replace('"', "")
}

fn wait_for_states(agent: &Agent, expected: &str) {
    poll(expected, || (states(agent) == expected).then_some(()));
}

fn settings(dir: &Dir, name: &str, text: &str) -> String {
    let path = dir.path(&format!("{name}.toml"));
    fs::write(&path, text).unwrap();
    path
}

#[test]
fn a_failing_instance_leaves_discovery_on_other_members_and_returns() {
    let dir = Dir::new();
    let (flag, log) = (dir.path("up"), dir.path("log"));
    fs::write(&flag, "").unwrap();
    let hanging = TcpListener::bind(own_address()).unwrap();
    let services = format!(
        r#"
        [[service]]
        name = "web"
        port = 5001
        [service.check]
        command = ["sh", "-c", "test -e {flag} || (echo disk full; exit 2)"]
        interval = "100ms"
        timeout = "1h"
        [[service]]
        name = "slow"
        port = 1
        checks = [{{ http = "http://{}/", timeout = "1h" }}]
        "#,
        hanging.local_addr().unwrap()
    );
    let handler = format!(
        r#"
        [[handler]]
        name = "log"
        kinds = ["service-health"]
        names = ["web"]
        tags = {{ "k8s.io/zone" = "a" }}
        command = ["sh", "-c", "echo $RUMORD_EVENT_HEALTH $RUMORD_EVENT_TAG_K8S_IO_ZONE >> {log}"]
        "#
    );
    let n1 = Agent::start(
        "n1",
        &[
            "--config",
            &settings(&dir, "n1", &services),
            "--service=web=5002",
            "--tag=k8s.io/zone=a",
        ],
    );
    let n2 = Agent::start(
        "n2",
        &[
            "--config",
            &settings(&dir, "n2", &handler),
            "--join",
            &n1.gossip,
        ],
    );
    wait_for_states(&n2, "slow:critical web:passing web-5002:passing");

    fs::remove_file(&flag).unwrap();
    wait_for_states(&n2, "slow:critical web:critical web-5002:passing");
    assert!(run(&n2, "service list web --failing").contains("service:web: disk full"));
    let targets = get(&n2, "/v1/sd/prometheus?passing&tag=k8s.io/zone=a");
    assert_eq!(targets.as_array().unwrap().len(), 1);
    assert_eq!(targets[0]["labels"]["__meta_rumord_service_id"], "web-5002");
    assert_eq!(
        targets[0]["labels"]["__meta_rumord_member_tags"],
        ",k8s.io/zone=a,"
    );
    assert_eq!(
        get(&n2, "/v1/ring/k?service=web")["owners"][0]["service_address"],
        targets[0]["targets"][0]
    );
    assert_eq!(get(&n2, "/v1/ring/k?service=slow")["members"], 0);

    fs::write(&flag, "").unwrap();
    poll("both events", || {
        fs::read_to_string(&log)
            .ok()
            .filter(|log| log.ends_with("critical a\npassing a\n"))
    });
}

#[test]
fn persistent_registrations_tags_and_states_survive_sigkill() {
    let dir = Dir::new();
    let flags = [
        "--data-dir",
        &dir.path("n1"),
        "--tag=old=1",
        "--service=db=1",
    ];
    let mut agent = Agent::start("n1", &flags);
    for line in [
        "service add web --port 1 --id a/1 --tag urlprefix-/a --check-ttl 1h --persist",
        "service add removed --port 2 --persist",
        "service remove removed",
        "service disable db --reason upgrade",
        "tags set aws:stack=blue --persist",
        "tags unset old --persist",
        "service report service:a/1 warning --reason slow",
    ] {
        run(&agent, line);
    }
    agent.kill();
    let agent = Agent::start("n1", &flags);
    assert_eq!(states(&agent), "db:critical a/1:warning");
    assert_eq!(get(&agent, "/v1/self/tags"), json!({"aws:stack": "blue"}));
    assert!(run(&agent, "members --tag aws:stack=blue").contains("n1"));
    assert_eq!(get(&agent, "/v1/self/checks")[0]["output"], "slow");
    run(&agent, "service enable db");
    run(&agent, "service remove --id a/1");
    assert_eq!(states(&agent), "db:passing");
}

#[test]
fn a_ttl_expires_and_deregisters_but_renewals_are_not_gossiped() {
    let agent = Agent::start("n1", &[]);
    for (id, ttl, after) in [
        ("a", "1h", "1ms"),
        ("b", "50ms", "1h"),
        ("c", "50ms", "50ms"),
    ] {
        let check = json!({"ttl": ttl, "status": "passing", "deregister_after": after});
        assert_eq!(
            put(
                &agent,
                &format!("services/{id}"),
                &json!({"port": 1, "checks": [check]})
            )
            .0,
            201
        );
    }
    wait_for_states(&agent, "a:passing b:critical");
    let indexes = ["load 7", "load 8"].map(|reason| {
        assert_eq!(
            put(
                &agent,
                "checks/service:a",
                &json!({"status": "warning", "output": reason})
            )
            .0,
            204
        );
        get(&agent, "/v1/services")["index"].take()
    });
    assert_eq!(indexes[0], indexes[1]);
}

/// Consul's API shares this timer, but allows no delay below a minute.
#[test]
fn registering_again_restarts_the_time_until_deregistration() {
    let agent = Agent::start("n1", &[]);
    let service = json!({"port": 1, "checks": [{"ttl": "1h", "deregister_after": "2s"}]});
    assert_eq!(put(&agent, "services/web", &service).0, 201);
    thread::sleep(Duration::from_secs(1));

    let again = Instant::now();
    assert!(put(&agent, "services/web", &service).0 < 300);
    wait_for_states(&agent, "");
    assert!(again.elapsed() >= Duration::from_secs(2));
}

#[test]
fn a_refused_registration_names_the_cause_and_changes_nothing() {
    let dir = Dir::new();
    let agent = Agent::start("n1", &["--service=web=80", "--data-dir", &dir.path("n1")]);
    poll("the end of the first save", || {
        fs::create_dir(dir.path("n1/services.json.new")).ok()
    });
    let named = json!({"id": "x", "ttl": "1s"});
    for (field, value, status, cause) in [
        ("address", json!("0.0.0.0"), 400, "address"),
        ("weight", json!(0), 400, "weight"),
        ("checks", json!([{"ttl": "5"}]), 400, "checks[0].ttl"),
        (
            "checks",
            json!([{"command": ["true"]}]),
            400,
            "settings file",
        ),
        ("checks", json!([named, named]), 400, "already in use"),
        (
            "checks",
            json!(vec![json!({"ttl": "1s"}); 2049]),
            413,
            "2048",
        ),
        ("weight", json!(2), 503, "services.json"),
    ] {
        let response = put(
            &agent,
            "services/web?persist",
            &json!({"port": 81, field: value}),
        );
        assert!(
            response.0 == status && response.1.contains(cause),
            "{response:?}"
        );
        assert_eq!(get(&agent, "/v1/self/services/web")["port"], 80);
    }
    let invalid = settings(&dir, "bad", "[[service]]\nname = 'web'\nport = 'http'");
    let error = unstartable(&["--config", &invalid]);
    assert!(error.contains("bad.toml:3: service: port:"), "{error}");
}

#[test]
fn a_damaged_services_file_is_kept_and_the_agent_starts() {
    let dir = Dir::new();
    fs::create_dir_all(dir.path("n1")).unwrap();
    fs::write(dir.path("n1/services.json"), "{").unwrap();
    let agent = Agent::start("n1", &["--service=web=80", "--data-dir", &dir.path("n1")]);
    assert_eq!(states(&agent), "web:passing");
    let mut files = fs::read_dir(dir.path("n1")).unwrap().flatten();
    assert!(files.any(|file| {
        file.file_name()
            .to_string_lossy()
            .starts_with("services.json.damaged")
    }));
}

#[test]
fn a_reload_keeps_check_states_and_registrations_made_over_http() {
    let dir = Dir::new();
    let web = |port| format!("[[service]]\nname = 'web'\nport = {port}\ncheck.ttl = '1h'\n");
    let path = settings(
        &dir,
        "n1",
        &(web(1) + "[[check]]\nname = 'disk'\nttl = '1h'"),
    );
    let agent = Agent::start("n1", &["--config", &path]);
    run(&agent, "service report service:web passing");
    run(&agent, "service add api --port 1");
    assert_eq!(
        states(&agent),
        "api:critical web:critical",
        "the node check applies to both"
    );
    fs::write(path, web(2)).unwrap();
    agent.signal(Signal::HUP);
    wait_for_states(&agent, "api:passing web:passing");
    assert_eq!(get(&agent, "/v1/self/services/web")["port"], 2);
}

#[test]
fn suspects_are_a_fallback_unless_the_setting_keeps_them() {
    let start = |name, flags: &[&str]| Agent::start(name, &[&[NO_DEATHS], flags].concat());
    let paused = start("n1", &["--service=web=1,db=2"]);
    let default = start("n2", &["--service=web=1", "--join", &paused.gossip]);
    let keeping = start("n3", &["--keep-suspects=on", "--join", &paused.gossip]);
    for agent in [&default, &keeping] {
        agent.wait_for("three members", |table| table["counts"]["alive"] == 3);
        wait_for_states(agent, "db:passing web:passing web:passing");
    }
    paused.signal(Signal::STOP);
    for (agent, web) in [(&default, 1), (&keeping, 2)] {
        agent.wait_for("a suspect", |table| {
            member(table, "n1")["status"] == "suspect"
        });
        let count = |name| {
            get(agent, &format!("/v1/sd/prometheus?passing&service={name}"))
                .as_array()
                .unwrap()
                .len()
        };
        poll("the targets", || {
            ((count("web"), count("db")) == (web, 1)).then_some(())
        });
    }
}

#[test]
fn the_first_health_change_is_logged_on_its_own_member_and_stored() {
    let dir = Dir::new();
    let flags = ["--service=web=80", "--data-dir", &dir.path("n1")];
    let mut agent = Agent::start("n1", &flags);
    let events = |agent: &Agent| {
        get(agent, "/v1/events?after=0&kind=service-health&name=web")["events"].take()
    };
    run(&agent, "service disable web --reason upgrade");
    let logged = events(&agent);
    assert_eq!(logged[0]["previous"], "passing");
    assert_eq!(logged[0]["reason"], "_service_maintenance:web: upgrade");
    agent.signal(Signal::TERM);
    agent.wait_for_end();
    assert_eq!(events(&Agent::start("n1", &flags)), logged);
}
