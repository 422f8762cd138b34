//! Scoped tokens with real agents.

use std::collections::BTreeSet;

use rustix::process::Signal;
use serde_json::json;
use support::http::JSON;
use support::{Agent, Answer, Dir, poll};

use super::files::{failed, refused};

const TOKENS: &str = "a:db services:db\na:web services:web*\na:any services\na:root\n";

fn send(agent: &Agent, token: &str, method: &str, path: &str, body: &str) -> Answer {
    let headers = [JSON, ("X-Consul-Token", token)];
    let answer = agent.client().send(method, path, &headers, Some(body));
    answer.unwrap()
}

#[track_caller]
fn assert_lacks(answer: &Answer, scope: &str) {
    assert_eq!(answer.status, 403, "{answer:?}");
    let missing = format!("missing scope {scope};");
    assert!(answer.body.contains(&missing), "{answer:?}");
}

/// A change of the instance `web-1` or its check `beat` for each route, as `METHOD ROUTE [BODY]`.
const CHANGES: [&str; 14] = [
    r#"PUT /v1/self/checks/{id} {}"#,
    r#"PUT /v1/agent/check/pass/{id}"#,
    r#"PUT /v1/agent/check/warn/{id}"#,
    r#"PUT /v1/agent/check/fail/{id}"#,
    r#"PUT /v1/agent/check/update/{id} {"Status":"passing"}"#,
    r#"PUT /v1/agent/check/deregister/{id}"#,
    r#"PUT /v1/agent/check/register {"Name":"new","ServiceID":"web-1","TTL":"1h"}"#,
    r#"PUT /v1/agent/service/maintenance/{id}?enable=true"#,
    r#"POST /v1/self/services/{name}/maintenance"#,
    r#"DELETE /v1/self/services/{name}/maintenance"#,
    r#"DELETE /v1/self/services/{name}"#,
    r#"PUT /v1/agent/service/deregister/{id}"#,
    r#"PUT /v1/self/services/{name} {"name":"web","port":1}"#,
    r#"PUT /v1/agent/service/register {"ID":"WEB-1","Name":"web"}"#,
];

/// Registers an instance of `db` whose ID matches the prefix of the token `web`.
fn register_db(agent: &Agent) {
    let db = r#"{"name": "db", "port": 5432, "checks": [{"id": "beat", "ttl": "1h"}]}"#;
    let answer = send(agent, "db", "PUT", "/v1/self/services/web-1", db);
    assert!(answer.status < 300, "{answer:?}");
}

#[test]
fn no_route_changes_the_instance_of_another_service() {
    let dir = Dir::new();
    let agent = Agent::start("n1", &["--http-token-file", &dir.secret("tokens", TOKENS)]);
    let state = || ["/v1/agent/services", "/v1/agent/checks"].map(|path| agent.json(path));
    let mut covered = BTreeSet::new();
    for change in CHANGES {
        let mut words = change.split(' ');
        let [method, route, body] = [(); 3].map(|()| words.next().unwrap_or_default());
        let id = if route.contains("/check") {
            "beat"
        } else {
            "WEB-1"
        };
        let path = route.replace("{id}", id).replace("{name}", id);
        register_db(&agent);
        let before = state();
        assert_lacks(&send(&agent, "web", method, &path, body), "services:db");
        assert_eq!(state(), before, "{change}");
        let token = if body.contains("\"web\"") {
            "any"
        } else {
            "db"
        };
        let allowed = send(&agent, token, method, &path, body);
        assert!(allowed.status < 300, "{change}: {allowed:?}");
        send(&agent, "any", "DELETE", "/v1/self/services/web-1", "");
        let route = route.split('?').next().unwrap();
        covered.insert(format!("{} {route}", method.to_lowercase()));
    }
    let mut documented = BTreeSet::new();
    for (route, methods) in agent.json("/openapi.json")["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            if operation["security"][1] == json!({"token": ["services"]}) {
                documented.insert(format!("{method} {route}"));
            }
        }
    }
    assert_eq!(covered, documented);
}

#[test]
fn checks_cannot_reach_beyond_the_scope_of_their_token() {
    let dir = Dir::new();
    let agent = Agent::start("n1", &["--http-token-file", &dir.secret("tokens", TOKENS)]);
    let put = |token, path, body| send(&agent, token, "PUT", &format!("/v1/agent/{path}"), body);
    register_db(&agent);
    let own = put("web", "service/register", r#"{"Name": "web2"}"#);
    assert_eq!(own.status, 200);
    let named = r#"{"ID": "web-2", "Name": "db"}"#;
    assert_lacks(&put("web", "service/register", named), "services:db");
    let moved = r#"{"Name": "beat", "ServiceID": "web2", "TTL": "1h"}"#;
    assert_lacks(&put("web", "check/register", moved), "services:db");
    let nested = r#"{"Name": "web2", "Check": {"CheckID": "beat", "TTL": "1h"}}"#;
    assert!(put("web", "service/register", nested).status >= 400);
    assert_eq!(agent.json("/v1/agent/checks")["beat"]["ServiceID"], "web-1");

    let of_node = r#"{"Name": "disk", "TTL": "1h"}"#;
    assert_lacks(&put("web", "check/register", of_node), "services:*");
    assert_eq!(put("any", "check/register", of_node).status, 200);
    assert_lacks(&put("web", "check/fail/disk", ""), "services:*");
    let maintenance = "check/deregister/_service_maintenance:web-1";
    assert_lacks(&put("web", maintenance, ""), "services:db");
    assert_lacks(
        &put("any", "check/deregister/_node_maintenance", ""),
        "admin",
    );
    assert_lacks(&put("any", "maintenance?enable=true", ""), "admin");
    let command = r#"{"Name": "run", "Args": ["true"], "Interval": "1s"}"#;
    assert_eq!(put("root", "check/register", command).status, 400);
}

#[test]
fn commands_read_with_a_scoped_token_until_a_reload_narrows_it() {
    let dir = Dir::new();
    let file = dir.secret("tokens", "app:secret read events\n");
    let flags = ["--http-token-file", &file, "--http-reads", "authenticated"];
    let agent = Agent::start("n1", &flags);
    let run = |command: &[&str]| agent.command(&[command, &["--token-file", &file]].concat());
    assert!(failed(&agent.command(&["members"]), 1).contains("--token-file"));
    agent.wait_for_status("/readyz", 200);
    for command in [&["members"][..], &["info"], &["event", "deploy"]] {
        let output = run(command);
        assert!(output.status.success(), "{output:?}");
    }
    assert!(failed(&run(&["leave"]), 1).contains("missing scope admin"));

    dir.secret("tokens", "app:secret events\n");
    agent.signal(Signal::HUP);
    let output = poll("the reload", || {
        Some(run(&["members"])).filter(|output| !output.status.success())
    });
    assert!(failed(&output, 1).contains("missing scope read"));
}

#[test]
fn authenticated_reads_need_a_way_to_authenticate() {
    let said = refused(&["--http", "127.0.0.1:0", "--http-reads", "authenticated"]);
    assert!(said.contains("requires http_token_file"), "{said}");
}
