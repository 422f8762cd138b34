//! Mistakes in the configuration are reported without the secrets near them.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::{fs, thread};

use rustix::process::Signal;
use serde_json::json;
use support::problems::{await_problem, history};
use support::{Agent, Dir, Starting, poll};

use super::files::{failed, program, refused};

const SECRET: &str = "hunter2hunter2hunter2hunter2hunter2";

#[track_caller]
fn assert_discreet(text: &str, expected: &str) {
    assert!(text.contains(expected), "{expected} in {text}");
    assert!(!text.contains("hunter2"), "{text}");
}

#[test]
fn configuration_errors_name_the_place_but_not_the_secret() {
    let dir = Dir::new();
    let check = "[[check]]\nname = 'a'\n";
    let http = format!("{check}http = 'http://localhost/'\n");
    let webhook = "[[webhook]]\nname = 'a'\nurl = 'http://localhost/'\n";
    let consul = |header| format!(r#"{{"check": {{"name": "a", "header": {header}}}}}"#);
    for (text, expected) in [
        (
            format!("{http}headers = {{ Authorization = 'Bearer $', X = 1 }}"),
            ":4: check: headers: invalid type: string, expected a sequence",
        ),
        (format!("{http}headers = 'X: $'"), "expected a map"),
        (
            format!("{http}headers = {{ 'X: $' = '' }}"),
            "headers: invalid type",
        ),
        (format!("{http}headers = {{ 'X: $' = [] }}"), "\"X\""),
        (format!("{http}headers = {{ X = $ }}"), ":4: invalid TOML"),
        (
            format!("{check}command = 'curl -u $'"),
            ":3: check: command",
        ),
        (format!("{check}tcp = 'pg://u:$@db:1'"), "HOST:PORT"),
        (format!("{webhook}headers = {{ 'X: $' = '' }}"), "\"X\""),
        (format!("{webhook}secret = '$!'"), "base64"),
        (
            "event_handlers = 'curl -u $ h/?a=b'".into(),
            "put *= before",
        ),
        ("http = 'http://u:$@localhost:1'".into(), ":1: http"),
        (consul(r#"{"X": "$"}"#), "Header: invalid type"),
        (consul("$"), "line 1"),
    ] {
        let name = if text.starts_with('{') {
            "check.json"
        } else {
            "rumord.toml"
        };
        let file = dir.write(name, &text.replace('$', SECRET));
        let said = failed(&program(&["config", "check", &file], &[]), 78);
        assert_discreet(&said, expected);
    }
    let serf = dir.write("serf.json", &json!(SECRET).to_string());
    let said = failed(&program(&["config", "import", &serf], &[]), 78);
    assert_discreet(&said, "invalid JSON");
}

#[test]
fn a_secret_in_place_of_a_path_or_address_is_not_repeated() {
    let dir = Dir::new();
    for (flag, value) in [
        ("--key-file", format!("/a+{SECRET}=")),
        ("--http-token-file", format!("deploy:{SECRET}")),
    ] {
        let said = refused(&["--http", "off", flag, &value]);
        assert_discreet(&said, "put the secret in a file");
    }
    let text = format!(
        "key_file = '{SECRET}'\n[[webhook]]\nname = 'a'\nurl = 'http://localhost/'\n\
         secret_file = 'whsec_{SECRET}'"
    );
    let output = program(&["config", "check", &dir.write("a.toml", &text)], &[]);
    assert_discreet(&format!("{output:?}"), "key_file");
    let url = format!("http://u:{SECRET}@{}", support::NOBODY);
    let said = failed(&program(&["members", "--http", &url], &[]), 69);
    assert_discreet(&said, support::NOBODY);
}

/// Answers `count` requests with an error page that repeats the start of the request.
fn echo_server(count: usize) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for mut stream in listener.incoming().take(count).flatten() {
            let mut request = [0; 8192];
            let length = stream.read(&mut request).unwrap();
            let head = format!("HTTP/1.1 404 X\r\nContent-Length: {length}\r\n\r\n");
            let response = [head.as_bytes(), &request[..length]].concat();
            stream.write_all(&response).unwrap();
            // Closing with unread input would reset the connection.
            let _ = std::io::copy(&mut stream, &mut std::io::sink());
        }
    });
    address
}

#[test]
fn the_urls_of_failing_checks_stay_on_their_host() {
    let dir = Dir::new();
    let page = format!("http://{}/ping/{SECRET}", echo_server(1));
    let argument = format!("https://ops:{SECRET}a@db.example/{SECRET}b?key={SECRET}c");
    let text = format!(
        "[[check]]\nname = 'page'\nhttp = '{page}'\ninterval = '1h'\n\
         [[check]]\nname = 'script'\ninterval = '1h'\n\
         command = ['sh', '-c', 'echo \"no answer from $0 for ${{0##*=}}\"; exit 2', '{argument}']\n"
    );
    let config = dir.write("rumord.toml", &text);
    let start = |name: &str, flags: &[&str]| {
        let redirect = format!("exec \"$@\" 2>{}", dir.path(name));
        let flags = [flags, &["--log-level", "debug"]].concat();
        Starting::spawn_by(&["sh", "-c", &redirect, "sh"], name, &flags).ready()
    };
    let peer = start("n2", &[]);
    let owner = start("n1", &["--config", &config, "--join", &peer.gossip]);

    let (origin, _) = page.split_once("/ping").unwrap();
    let reasons = [
        format!("HTTP GET {origin}: 404 Not Found Output: GET ***"),
        "no answer from https://[hidden]@db.example?[hidden] for ***".to_owned(),
    ];
    for agent in [&owner, &peer] {
        for reason in &reasons {
            let health = poll(reason, || {
                let body = agent.get("/v1/health/node/n1")?.body;
                body.contains(reason).then_some(body)
            });
            assert_discreet(&health, reason);
            let past = poll(reason, || {
                Some(history(agent, "")).filter(|text| text.contains(reason))
            });
            assert_discreet(&past, reason);
        }
        let problem = await_problem(agent, "member-unhealthy", "");
        assert_discreet(&problem.to_string(), "n1");
    }
    for name in ["n1", "n2"] {
        assert_discreet(&fs::read_to_string(dir.path(name)).unwrap(), "n1");
    }

    for path in ["/v1/self/checks", "/v1/agent/checks"] {
        assert_discreet(&owner.get(path).unwrap().body, &reasons[0]);
    }
    let own = support::tools::clean(&owner.command(&["service", "checks"]));
    assert!(own.contains(&page) && own.contains(&argument), "{own}");
}

#[test]
fn logs_and_responses_omit_the_secrets_of_webhooks_checks_and_requests() {
    let dir = Dir::new();
    let (hook, check) = (echo_server(1), echo_server(1));
    let text = format!(
        "[[webhook]]\nname = 'w'\nurl = 'http://{hook}/hooks/{SECRET}'\nkinds = ['user']\n\
         [[check]]\nname = 'c'\nhttp = 'http://{check}/health?key={SECRET}'\ninterval = '1s'\n\
         headers = {{ Authorization = ['Bearer {SECRET}x'] }}\n"
    );
    let (config, log) = (dir.write("rumord.toml", &text), dir.path("log"));
    let wrapper = ["sh", "-c", &format!("exec \"$@\" 2>{log}"), "sh"];
    let flags = ["--config", &config, "--log-level", "trace"];
    let agent: Agent = Starting::spawn_by(&wrapper, "n1", &flags).ready();
    let logged = |part: &str| {
        poll(part, || {
            Some(fs::read_to_string(&log).ok()?).filter(|text| text.contains(part))
        })
    };
    agent.wait_for_status("/readyz", 200);
    agent.post("/v1/events", r#"{"name": "deploy"}"#);
    let outbox = poll("the failed delivery", || {
        let body = agent.get("/v1/outbox")?.body;
        body.contains("HTTP 404").then_some(body)
    });
    assert_discreet(&outbox, "POST /hooks/***");
    logged("Output: GET ***");

    let native = json!({"port": 1, "checks": [{"headers": {"X": SECRET}}]});
    let consul = json!({"Name": "a", "Check": {"Header": {"X": SECRET}}});
    let register = format!("/v1/agent/service/register?token={SECRET}");
    for (path, body) in [("/v1/self/services/a", native), (&register, consul)] {
        let answer = agent.put(path, &body.to_string()).unwrap();
        assert_discreet(&answer.body, "invalid type: string");
    }
    dir.write(
        "rumord.toml",
        &text.replace("['Bearer", "'Bearer").replace("x']", "x'"),
    );
    agent.signal(Signal::HUP);
    assert_discreet(&logged("reload failed"), "headers: invalid type");
}
