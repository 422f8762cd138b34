//! Handler programs that answer queries.

use serde_json::Value;
use support::{Agent, Dir};

const HANDLERS: &str = r#"
log_level = "error"
event_handlers = [
    "query:load,query:quiet=true",
    "query:load=echo $SERF_QUERY_NAME",
    "query:load=echo too late",
    "query:broken=echo no disk; exit 3",
    "query:bytes=head -c $(cat) /dev/zero | tr '\\0' x",
]

[[handler]]
name = "events-only"
command = ["echo", "wrong"]

[[handler]]
name = "echo"
command = ["sh", "-c", "echo ignored >&2; test $RUMORD_EVENT_PAYLOAD = hello && cat"]
kinds = "query"
names = "echo"

[[handler]]
name = "native-quiet"
command = ["true"]
kinds = "query"
names = "native-quiet"

[[handler]]
name = "stuck"
command = ["sleep", "1000"]
kinds = "query"
names = "stuck"
timeout = "100ms"
"#;

fn start() -> Agent {
    let dir = Dir::new();
    std::fs::write(dir.path("rumord.toml"), HANDLERS).unwrap();
    Agent::start("n1", &["--config", &dir.path("rumord.toml")])
}

fn ask(agent: &Agent, name: &str, payload: &str) -> Value {
    let output = agent.command(&["query", "--format=json", "--timeout=50s", name, payload]);
    serde_json::from_slice::<Value>(&output.stdout).unwrap()["replies"][0].take()
}

#[test]
fn the_first_handler_with_output_responds() {
    let agent = start();
    assert_eq!(ask(&agent, "load", "")["payload"], "load\n");
    assert_eq!(ask(&agent, "quiet", "")["status"], "no-handler");
    assert_eq!(ask(&agent, "native-quiet", "")["payload"], "");
    assert_eq!(ask(&agent, "other", "")["status"], "no-handler");
    assert_eq!(ask(&agent, "bytes", "65536")["payload"], "x".repeat(65536));

    let reply = ask(&agent, "echo", "hello");
    let input: Value = serde_json::from_str(reply["payload"].as_str().unwrap()).unwrap();
    let fields = ["kind", "name", "origin", "payload"].map(|field| &input[field]);
    assert_eq!(fields, ["query", "echo", "n1", "hello"]);
}

#[test]
fn a_failure_is_reported_to_the_origin_and_not_retried() {
    let agent = start();
    for (name, payload, cause) in [
        ("broken", "", "exit status: 3: no disk"),
        ("bytes", "65537", "exceeds the limit"),
        ("stuck", "", "was killed"),
    ] {
        let reply = ask(&agent, name, payload);
        assert_eq!(reply["status"], "failed");
        assert!(reply.to_string().contains(cause), "{reply}");
    }
    let outbox = agent.get("/v1/outbox").unwrap().body;
    assert!(
        !outbox.contains("serf-") && !outbox.contains("stuck"),
        "{outbox}"
    );
}
