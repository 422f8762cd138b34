//! `rumord query` and its route, with an embedded node as the responder.

use std::process::Stdio;

use rumord::node::Node;
use rumord::protocol::Config;
use serde_json::{Value, json};
use support::{Agent, Lines, Process, binary, count, own_address, poll};
use tokio::runtime::Runtime;

use crate::library::fixtures::soon;

/// Starts the members `web` and `db`, each with a tag and a service of its name.
fn join_nodes(runtime: &Runtime, agent: &Agent) -> [Node; 2] {
    let nodes = ["web", "db"].map(|name| {
        let builder = Node::builder()
            .name(name)
            .bind(own_address())
            // Its pause tolerance outlasts a stall of the machine.
            .config(Config::wan())
            .tag("role", name)
            .service(name, 80);
        runtime
            .block_on(builder.join([agent.gossip.as_str()]).spawn())
            .unwrap()
    });
    agent.wait_for("three alive", |table| count(table, "alive") == 3);
    nodes
}

/// The counter comes from a snapshot, which can be published after the query has ended.
fn await_sent_queries(agent: &Agent, expected: f64) {
    let sent = poll("the count of sent queries", || {
        Some(agent.metric("rumord_queries_total", &["sent"])).filter(|&sent| sent >= expected)
    });
    assert_eq!(sent, expected);
}

#[test]
fn responses_are_printed_as_they_arrive_and_failures_are_named() {
    let (runtime, agent) = (Runtime::new().unwrap(), Agent::start("n1", &[]));
    let nodes = join_nodes(&runtime, &agent);
    let [mut web, mut db] = nodes.each_ref().map(|node| node.responder("load"));
    let mut command = binary::command();
    command
        .args([
            "query",
            "load",
            "now",
            "--timeout=5m",
            "--http",
            &agent.http,
        ])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut process = Process::spawn(&mut command);
    let query = runtime.block_on(soon("the query", web.next())).unwrap();
    assert_eq!(query.payload(), b"now");
    query.respond("a\tb\n\u{1b}[2J\n");
    let mut stdout = Lines::of(&mut process.stdout);
    let lines: Vec<_> = stdout.by_ref().take(2).collect();
    assert_eq!(lines, ["web: a\tb", "web: \\u{1b}[2J"]);

    runtime
        .block_on(soon("the query", db.next()))
        .unwrap()
        .fail("disk full");
    let output = process.output();
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(
        String::from_utf8_lossy(&output.stderr),
        "rumord: db failed: disk full\n\
         rumord: 1 of 3 members responded; failed: db; no-handler: n1\n"
    );
    await_sent_queries(&agent, 1.0);
    assert_eq!(agent.metric("rumord_query_replies_total", &[]), 3.0);
}

#[test]
fn filters_select_members_and_an_idempotent_retry_is_replayed() {
    let (runtime, agent) = (Runtime::new().unwrap(), Agent::start("n1", &[]));
    let nodes = join_nodes(&runtime, &agent);
    for mut responder in nodes.iter().map(|node| node.responder("load")) {
        runtime.spawn(async move {
            while let Some(query) = responder.next().await {
                query.respond([255]);
            }
        });
    }
    for (filters, expected, code) in [
        (&[][..], &["db", "n1", "web"][..], 0),
        (&["--node=WEB,n1,web"], &["n1", "web"], 0),
        (&["--tag=role"], &["db", "web"], 0),
        (&["--tag=role=w.*|d"], &["web"], 0),
        (&["--service=db"], &["db"], 0),
        (&["--service=db", "--node=web"], &[], 1),
        (&["--node=n1"], &["n1"], 1),
    ] {
        let output =
            agent.command(&[&["query", "load", "--format=json", "--timeout=1m"], filters].concat());
        let body: Value = serde_json::from_slice(&output.stdout).unwrap();
        let replies = body["replies"].as_array().unwrap().iter();
        let members: Vec<_> = replies
            .map(|reply| reply["member"].as_str().unwrap())
            .collect();
        assert_eq!(
            (&members[..], output.status.code()),
            (expected, Some(code)),
            "{filters:?}"
        );
    }

    let request = r#"{"name": "load", "nodes": "db", "timeout": "50s"}"#;
    let [first, retry] =
        ["key"; 2].map(|key| agent.post_once("/v1/queries", request, key).unwrap().body);
    assert!(first.contains(r#""payload_base64":"/w==""#), "{first}");
    assert_eq!(first, retry);
    let too_long = agent.post_once("/v1/queries", &request.replace("50s", "2m"), "other");
    assert_eq!(too_long.unwrap().status, 400);
    await_sent_queries(&agent, 8.0);
}

#[test]
fn invalid_queries_are_refused_with_the_cause() {
    let agent = Agent::start("n1", &[]);
    for (field, value, status, cause) in [
        ("name", json!("a\nb"), 400, "control characters"),
        ("payload", json!("x".repeat(65_537)), 413, "65536"),
        ("timeout", json!(5), 400, "with a unit"),
        ("timeout", json!("0s"), 400, "above zero"),
        ("timeout", json!("1000years"), 400, "at most 300s"),
        ("nodes", json!(["nobody"]), 400, "nobody"),
        ("tags", json!({"role": "a)|(b"}), 400, "unopened group"),
        ("tags", json!({"role": "a{999}{999}"}), 400, "size limit"),
    ] {
        let mut request = json!({"name": "load"});
        request[field] = value;
        let response = agent.post("/v1/queries", &request.to_string()).unwrap();
        assert_eq!(response.status, status, "{}", response.body);
        assert!(response.body.contains(cause), "{}", response.body);
    }
    assert_eq!(agent.metric("rumord_queries_total", &[]), 0.0);
}
