//! Python programs use the native API, by hand and through a generated client.

use std::collections::BTreeSet;
use std::fs;
use std::process::{Command, Stdio};

use rustix::process::Signal;
use serde_json::{Value, json};
use support::tools::{clean, repository, require};
use support::{Agent, Dir, Process, Run, all_alive, cpu, poll};

/// Registers and discovers an instance with the generated package `rumord`.
const CALLER: &str = r#"
import sys
from rumord import Client
from rumord.api.default import list_services, set_service
from rumord.models import ServiceBody

client = Client(sys.argv[1], raise_on_unexpected_status=True)
body = ServiceBody(port=8080)
for expected in 201, 412:
    response = set_service.sync_detailed("web", client=client, body=body, if_none_match="*")
    assert response.status_code == expected, response
found = list_services.sync(client=client, service="web", passing="true")
print(found.instances[0].port)
"#;

#[test]
#[ignore = "needs openapi-python"]
fn a_generated_client_has_every_operation() {
    let python = require("openapi-python");
    let (agent, dir) = (Agent::start("n1", &[]), Dir::new());
    let document = agent.json("/openapi.json");
    dir.write("openapi.json", &document.to_string());
    // The hooks only format the code.
    dir.write("generator.json", r#"{"post_hooks": []}"#);
    let run = |arguments: &[&str]| {
        let mut command = Command::new(&python);
        command
            .args(arguments)
            .current_dir(&dir)
            .env("NO_PROXY", "*");
        clean(&command.run())
    };
    cpu::background();
    let generate = "-m openapi_python_client generate --path openapi.json --config generator.json \
                    --meta none --output-path rumord --fail-on-warning";
    run(&generate.split(' ').collect::<Vec<_>>());

    let values = |object: &Value| Vec::from_iter(object.as_object().unwrap().values().cloned());
    let operations: BTreeSet<_> = (values(&document["paths"]).iter())
        .flat_map(values)
        .map(|operation| operation["operationId"].as_str().unwrap().to_lowercase() + ".py")
        .collect();
    let modules: BTreeSet<_> = fs::read_dir(dir.path("rumord/api/default"))
        .unwrap()
        .map(|file| file.unwrap().file_name().to_str().unwrap().replace('_', ""))
        .filter(|name| name != "init.py")
        .collect();
    assert_eq!(modules, operations);
    let url = format!("http://{}", agent.http);
    assert_eq!(run(&["-c", CALLER, &url]), "8080\n");
}

#[test]
#[ignore = "needs python3"]
fn the_example_registers_heartbeats_and_follows() {
    let example = std::env::var("RUMORD_TEST_DISCOVERY_PY");
    let example = example.unwrap_or_else(|_| repository("examples/discovery.py"));
    let python = require("python3");
    let first = Agent::start("n1", &[]);
    let second = Agent::start("n2", &["--join", &first.gossip]);
    let (agents, dir) = ([first, second], Dir::new());
    all_alive(&agents);
    let start = |agent: &Agent, port: &str| {
        let mut command = Command::new(&python);
        command
            .args([&example, "web", port])
            .env("RUMORD_HTTP", &agent.http)
            .stdin(Stdio::null())
            .stdout(fs::File::create(dir.path(port)).unwrap());
        let (ip, _) = agent.gossip.split_once(':').unwrap();
        let process = Process::spawn_logged("python", &mut command);
        (process, format!("{ip}:{port}"))
    };
    let expect = |what, mut addresses: Vec<&String>| {
        addresses.sort();
        poll(what, || {
            let printed = fs::read_to_string(dir.path("1")).ok()?;
            let last: Value = serde_json::from_str(printed.lines().last()?).ok()?;
            (last == json!(addresses)).then_some(())
        });
    };
    let (_follower, own) = start(&agents[0], "1");
    let (mut peer, other) = start(&agents[1], "2");
    expect("both instances", vec![&own, &other]);

    peer.signal(Signal::STOP);
    expect("the TTL to expire", vec![&own]);
    // An agent that restarts forgets the instance in the same way.
    clean(&agents[1].command(&["service", "remove", "web-2"]));
    peer.signal(Signal::CONT);
    expect("a new registration", vec![&own, &other]);

    peer.signal(Signal::TERM);
    assert!(peer.wait_for_end().success());
    agents[1].wait_for_status("/v1/self/services/web-2", 404);
}
