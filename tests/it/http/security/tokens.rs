//! Tokens of real agents.

use std::fs;

use rustix::process::Signal;
use serde_json::Value;
use support::{Agent, Dir, Starting, poll};

use super::files::{charge, failed, program, refused};

const ALICE: &str = "alice-secret-0123456789abcdef";
const BOB: &str = "bob-secret-0123456789abcdef";

fn token_file(dir: &Dir) -> String {
    let text = format!("# who may change things\nalice:{ALICE}\nbob:{BOB}\n");
    dir.secret("tokens", &text)
}

fn uid(body: &str) -> String {
    let answer: Value = serde_json::from_str(body).unwrap();
    answer["uid"].as_str().unwrap().to_owned()
}

#[test]
fn write_commands_need_a_token() {
    let dir = Dir::new();
    let agent = Agent::start("n1", &["--http-token-file", &token_file(&dir)]);
    let url = format!("http://{}", agent.http);
    let event = ["event", "deploy", "v1", "--http", &url];
    let with = |file: &str| program(&[&event[..], &["--token-file", file]].concat(), &[]);

    assert!(failed(&program(&event, &[]), 1).contains("--token-file"));
    let wrong = dir.secret("wrong", "alice:guessed-0123456789abcdef");
    let said = failed(&with(&wrong), 1);
    assert!(
        said.contains("invalid token") && !said.contains("guessed"),
        "{said}"
    );
    for (name, text) in [
        ("bare", ALICE.to_owned()),
        ("named", format!("bob:{BOB}\n")),
    ] {
        let output = with(&dir.secret(name, &text));
        assert!(output.status.success(), "{name}: {output:?}");
    }
    let bare = dir.path("bare");
    let output = program(&event, &[("RUMORD_TOKEN_FILE", &bare)]);
    assert!(output.status.success(), "{output:?}");
    failed(&with(&dir.secret("empty", "# nobody\n")), 78);
    failed(&with("/nowhere/token"), 78);
    // Reads need none.
    let output = program(&["members", "--http", &url], &[]);
    assert!(output.status.success(), "{output:?}");
    let counted = poll("the events", || {
        Some(agent.metric("rumord_events_total", &["user"])).filter(|&it| it >= 3.0)
    });
    assert_eq!(counted, 3.0);
    assert_eq!(
        agent.metric("rumord_http_refused_total", &["no-token"]),
        1.0
    );
    assert_eq!(
        agent.metric("rumord_http_refused_total", &["wrong-token"]),
        1.0
    );
}

/// Callers that share a key must not see each other's responses, even across nodes
/// (josipmusa/idempotency4j#9, arun0009/idempotent PR#217).
#[test]
fn principals_with_one_key_are_independent_on_every_node() {
    let dir = Dir::new();
    let file = token_file(&dir);
    let first = Agent::start("n1", &["--http-token-file", &file]);
    let second = Agent::start("n2", &["--http-token-file", &file, "--join", &first.gossip]);
    for agent in [&first, &second] {
        agent.wait_for("both", |table| table["counts"]["alive"] == 2);
        agent.wait_for_status("/readyz", 200);
    }
    let alice = charge(&first, "k", Some(ALICE));
    let bob = charge(&first, "k", Some(BOB));
    assert_eq!(
        (alice.status, bob.status),
        (201, 201),
        "{} {}",
        alice.body,
        bob.body
    );
    assert_ne!(uid(&alice.body), uid(&bob.body));
    for (token, answer) in [(ALICE, &alice), (BOB, &bob)] {
        let again = charge(&first, "k", Some(token));
        assert_eq!((again.status, &again.body), (200, &answer.body));
        let elsewhere = charge(&second, "k", Some(token));
        assert_eq!(
            uid(&elsewhere.body),
            uid(&answer.body),
            "one event everywhere"
        );
    }
    for wrong in [None, Some("k"), Some("alice")] {
        assert_eq!(charge(&second, "k", wrong).status, 401, "{wrong:?}");
    }
    for agent in [&first, &second] {
        let logged = || agent.metric("rumord_events_total", &["user"]);
        poll("two events", || (logged() == 2.0).then_some(()));
    }
}

#[test]
fn an_agent_that_would_be_open_to_the_network_does_not_start() {
    let dir = Dir::new();
    let tokens = token_file(&dir);
    let said = refused(&["--http", "0.0.0.0:0", "--http-writes", "on"]);
    assert!(
        said.contains("http_token_file") && said.contains("tls_client_ca"),
        "{said}"
    );
    let open = [
        "--http",
        "0.0.0.0:0",
        "--http-writes",
        "on",
        "--http-token-file",
    ];
    let shut = Agent::start("n1", &[&open[..], &[&tokens]].concat());
    assert!(shut.http.starts_with("0.0.0.0:"), "{}", shut.http);
    assert_eq!(charge(&shut, "k", None).status, 401);
    assert_eq!(charge(&shut, "k", Some(ALICE)).status, 201);
    // Without tokens, auto means reads only.
    let reads = Agent::start("n2", &["--http", "0.0.0.0:0"]);
    assert_eq!(charge(&reads, "k", None).status, 403);
    assert_eq!(reads.get("/v1/members").unwrap().status, 200);
    // With tokens, auto means changes too.
    let auto = Agent::start("n3", &["--http", "0.0.0.0:0", "--http-token-file", &tokens]);
    assert_eq!(charge(&auto, "k", Some(BOB)).status, 201);
}

#[test]
fn token_file_errors_do_not_reveal_its_contents() {
    let dir = Dir::new();
    let open = dir.write("open", &format!("alice:{ALICE}\n"));
    let said = refused(&["--http-token-file", &open]);
    assert!(said.contains(&format!("chmod 600 {open}")), "{said}");
    for (text, expected) in [
        (format!("alice:{ALICE}\n{BOB}\n"), "wrong:2: missing colon"),
        (format!("{ALICE} {BOB}\n"), "wrong:1: missing colon"),
        (
            format!("alice:{ALICE}\nbob:{ALICE}\n"),
            "wrong:2: duplicate token",
        ),
        ("# nobody\n".to_owned(), "contains no token"),
    ] {
        let said = refused(&["--http-token-file", &dir.secret("wrong", &text)]);
        assert!(said.contains(expected), "{expected} in {said}");
        assert!(!said.contains("secret-"), "{said}");
    }
    refused(&["--http-token-file", "/nowhere/tokens"]);
}

#[test]
fn sighup_reloads_tokens_and_keeps_the_old_ones_on_error() {
    let dir = Dir::new();
    let file = token_file(&dir);
    let agent = Agent::start("n1", &["--http-token-file", &file]);
    assert_eq!(charge(&agent, "1", Some(ALICE)).status, 201);
    let fresh = "fresh-secret-0123456789abcdef";
    dir.secret("tokens", &format!("alice:{fresh}\n"));
    agent.signal(Signal::HUP);
    let status = |token: &str| charge(&agent, "2", Some(token)).status;
    poll("the new token", || (status(fresh) != 401).then_some(()));
    assert_eq!(status(ALICE), 401);
    assert_eq!(status(BOB), 401);
    // An invalid file changes nothing, and a later valid one takes effect.
    dir.secret("tokens", "alice\n");
    agent.signal(Signal::HUP);
    dir.secret("other", &format!("bob:{BOB}\n"));
    for _ in 0..20 {
        assert_eq!(status(fresh), 200);
    }
    fs::rename(dir.path("other"), &file).unwrap();
    agent.signal(Signal::HUP);
    poll("the third token", || (status(BOB) != 401).then_some(()));
}

/// Responses, logs and printed settings are visible to people without write access.
#[test]
fn tokens_never_appear_in_responses_logs_or_settings() {
    let dir = Dir::new();
    let log = dir.path("log");
    let redirect = format!("exec \"$@\" 2>{log}");
    let arguments = [
        "--http-token-file",
        &token_file(&dir),
        "--log-level",
        "trace",
    ];
    let wrapper = ["sh", "-c", &redirect, "sh"];
    let agent = Starting::spawn_by(&wrapper, "n1", &arguments).ready();
    assert_eq!(charge(&agent, "k", Some(ALICE)).status, 201);
    assert_eq!(charge(&agent, "k", Some("wrong-secret-0123")).status, 401);
    dir.secret("tokens", &format!("alice:{ALICE}\nbob {BOB}\n"));
    agent.signal(Signal::HUP);
    poll("the error in the log", || {
        let text = fs::read_to_string(&log).ok()?;
        text.contains("keeping the previous").then_some(())
    });
    let description = agent.json("/openapi.json");
    let paths = description["paths"].as_object().unwrap();
    let reads = paths
        .iter()
        .filter(|(_, methods)| methods["get"].is_object());
    for (path, _) in reads {
        let path = path.replace("{name}", "n1").replace("{id}", "1");
        let answer = agent.get(&path).unwrap().body;
        assert!(!answer.contains("secret-0123"), "{path}: {answer}");
    }
    let text = fs::read_to_string(&log).unwrap();
    assert!(
        text.contains("reload failed") && !text.contains("secret-0123"),
        "{text}"
    );
    let settings = format!(
        "http_token_file = \"{}\"\n[[webhook]]\nname = \"w\"\nurl = \"https://h/\"\n\
         headers = {{ Authorization = \"Bearer secret-0123\", X = [3] }}\n",
        dir.path("tokens")
    );
    let wrong = dir.write("wrong.toml", &settings);
    let said = failed(&program(&["config", "check", &wrong], &[]), 78);
    assert!(
        said.contains("headers") && !said.contains("secret-0123"),
        "{said}"
    );
    let right = dir.write("right.toml", &settings.replace(", X = [3]", ""));
    let output = program(&["config", "check", &right], &[support::binary::INSECURE]);
    assert!(output.status.success(), "{output:?}");
    let said = format!("{output:?}");
    assert!(!said.contains("secret-0123"), "{said}");
}
