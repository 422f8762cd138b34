//! Handlers and webhooks of real agents.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ring::hmac;
use rustix::process::Signal;
use serde_json::{Value, json};
use support::{Agent, BOUND, Dir, key_file, keygen, poll};

/// A request received by [`server`].
pub(super) struct Post {
    headers: BTreeMap<String, String>,
    pub(super) body: String,
    received: Instant,
}

/// Starts a webhook receiver. It sends `responses` (a status and optional headers) in order, and
/// then repeats the last one.
fn server(responses: &'static [&str]) -> (String, Receiver<Post>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    let (sender, posts) = channel();
    thread::spawn(move || {
        let requests = listener
            .incoming()
            .flatten()
            .filter_map(|stream| Some((read_post(&stream)?, stream)));
        for (number, (post, mut stream)) in requests.enumerate() {
            let head = responses[number.min(responses.len() - 1)];
            // The test may have killed the agent.
            let _ = stream
                .write_all(format!("HTTP/1.1 {head}\r\nContent-Length: 0\r\n\r\n").as_bytes());
            if sender.send(post).is_err() {
                return;
            }
        }
    });
    (url, posts)
}

pub(super) fn read_post(stream: &TcpStream) -> Option<Post> {
    let mut reader = BufReader::new(stream);
    let header = |line: String| {
        let (name, value) = line.split_once(": ")?;
        Some((name.to_ascii_lowercase(), value.to_owned()))
    };
    let headers: BTreeMap<_, _> = (&mut reader)
        .lines()
        .skip(1)
        .map_while(|line| header(line.ok()?))
        .collect();
    let mut body = vec![0; headers.get("content-length")?.parse().ok()?];
    reader.read_exact(&mut body).ok()?;
    Some(Post {
        headers,
        body: String::from_utf8(body).ok()?,
        received: Instant::now(),
    })
}

/// Returns the idempotency key and the body of the next request.
fn next(posts: &Receiver<Post>) -> (String, Value) {
    let post = posts.recv_timeout(BOUND).unwrap();
    let body = serde_json::from_str(&post.body).unwrap();
    (post.headers["idempotency-key"].clone(), body)
}

fn webhook(name: &str, url: &str, kind: &str) -> String {
    format!("[[webhook]]\nname = '{name}'\nurl = '{url}'\nkinds = '{kind}'\n")
}

fn configured(dir: &Dir, text: &str) -> String {
    let path = dir.path("rumord.toml");
    std::fs::write(&path, text).unwrap();
    path
}

fn calls(agent: &Agent) -> Vec<Value> {
    let body = agent.get("/v1/outbox").unwrap().body;
    let json: Value = serde_json::from_str(&body).unwrap();
    json["calls"].as_array().unwrap().clone()
}

fn send(agent: &Agent, name: &str, payload: &str) {
    let body = json!({ "name": name, "payload": payload }).to_string();
    let answer = agent.post("/v1/events", &body).unwrap();
    assert_eq!(answer.status, 201, "{answer:?}");
}

#[test]
fn webhook_receives_only_matching_events() {
    let dir = Dir::new();
    let (url, posts) = server(&["204 OK"]);
    let config = configured(
        &dir,
        &format!(
            "[[webhook]]\nname = \"deploys\"\nurl = \"{url}\"\nkinds = [\"user\"]\n\
             names = [\"deploy\"]\ntags = {{ zone = \"a\" }}\n"
        ),
    );
    let agent = Agent::start("n1", &["--config", &config, "--tag", "zone=a"]);
    send(&agent, "other", "x");
    send(&agent, "deploy", "v1");
    send(&agent, "deploy", "v2");
    for expected in ["v1", "v2"] {
        let (key, event) = next(&posts);
        assert_eq!(event["payload"], expected);
        assert_eq!(
            (event["kind"].as_str(), event["origin"].as_str()),
            (Some("user"), Some("n1"))
        );
        assert_eq!(key, event["idempotency_key"]);
    }
    poll("the outbox is empty", || {
        calls(&agent).is_empty().then_some(())
    });
}

#[test]
fn server_errors_are_retried_and_client_errors_are_parked_until_redriven() {
    let dir = Dir::new();
    let (url, posts) = server(&["503 Busy", "204 OK", "400 Bad", "204 OK"]);
    let config = configured(
        &dir,
        &format!(
            "[[webhook]]\nname = \"hook\"\nurl = \"{url}\"\nkinds = [\"user\"]\nattempts = 3\n"
        ),
    );
    let agent = Agent::start("n1", &["--config", &config]);
    send(&agent, "deploy", "v1");
    let first = next(&posts);
    let again = next(&posts);
    assert_eq!(first, again);
    send(&agent, "deploy", "v2");
    let refused = next(&posts);
    let parked = poll("it is parked", || {
        calls(&agent)
            .into_iter()
            .find(|call| call["state"] == "parked")
    });
    assert_eq!(parked["target"], "hook");
    assert_eq!(parked["event"], refused.1["id"]);
    assert!(
        parked["error"]
            .as_str()
            .is_some_and(|error| error.contains("400")),
        "{parked}"
    );
    let listed = agent.command(&["outbox", "list"]);
    let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
    assert!(listed.contains("parked"), "{listed}");
    let id = parked["id"].to_string();
    assert!(agent.command(&["outbox", "redrive", &id]).status.success());
    assert_eq!(next(&posts), refused);
    poll("the outbox is empty", || {
        calls(&agent).is_empty().then_some(())
    });
    for word in ["redrive", "discard"] {
        let unknown = agent.command(&["outbox", word, &id]);
        assert_eq!(unknown.status.code(), Some(1));
    }
}

#[test]
fn a_retry_holds_back_only_related_deliveries_even_across_a_crash() {
    let dir = Dir::new();
    // The handlers fail on v1 until the file `repaired` exists.
    let handler = |name: &str, keys: &str| {
        let script = format!(
            "cd {}; test -e repaired || test \"$RUMORD_EVENT_PAYLOAD\" != v1 || exit 1; \
             echo ${{RUMORD_EVENT_PAYLOAD:-$RUMORD_EVENT_KIND}} >> {name}",
            dir.path("")
        );
        format!(
            "[[handler]]\nname = '{name}'\nkinds = ['user', 'member-left']\n\
             command = ['sh', '-c', {script:?}]\n{keys}\n"
        )
    };
    let handled = |name: &str, last: &str| {
        let mut lines = poll(last, || {
            let text = std::fs::read_to_string(dir.path(name)).ok()?;
            text.contains(last)
                .then(|| Vec::from_iter(text.lines().map(String::from)))
        });
        // A crash can repeat a delivery.
        lines.dedup();
        lines.join(" ")
    };
    let handlers = handler("default", "")
        + &handler("unordered", "ordered = false")
        + &handler("parking", "attempts = 1");
    let config = configured(&dir, &handlers);
    let flags = ["--config", &config, "--data-dir", &dir.path("data")];

    let mut agent = Agent::start("n1", &flags);
    let peer = Agent::start("n2", &["--join", &agent.gossip]);
    support::all_alive([&agent, &peer]);
    send(&agent, "deploy", "v1");
    send(&agent, "deploy", "v2");
    peer.signal(Signal::TERM);
    assert_eq!(handled("default", "member-left"), "member-left");
    for name in ["unordered", "parking"] {
        assert_eq!(handled(name, "member-left"), "v2 member-left", "{name}");
    }

    agent.kill();
    let agent = Agent::start("n1", &flags);
    agent.wait_for_status("/readyz", 200);
    send(&agent, "backup", "other");
    assert_eq!(handled("default", "other"), "member-left other");
    dir.write("repaired", "");
    assert_eq!(handled("default", "v2"), "member-left other v1 v2");
}

#[test]
fn a_webhook_gets_the_events_of_one_name_in_order() {
    let dir = Dir::new();
    let (url, posts) = server(&["503 Busy", "503 Busy", "204 OK"]);
    let config = configured(&dir, &webhook("hook", &url, "user"));
    let agent = Agent::start("n1", &["--config", &config]);
    send(&agent, "deploy", "v1");
    send(&agent, "deploy", "v2");
    for expected in ["v1", "v1", "v1", "v2"] {
        assert_eq!(next(&posts).1["payload"], expected);
    }
}

#[test]
fn calls_are_listed_page_by_page_and_can_be_discarded() {
    let dir = Dir::new();
    let handler = "[[handler]]\nname = \"bad\"\ncommand = [\"false\"]\nattempts = 1\n";
    let config = configured(&dir, &format!("{handler}kinds = [\"user\"]\n"));
    let agent = Agent::start("n1", &["--config", &config]);
    for payload in ["v1", "v2", "v3"] {
        send(&agent, "deploy", payload);
    }
    let all = poll("all are parked", || {
        let calls = calls(&agent);
        let parked = calls.iter().filter(|call| call["state"] == "parked");
        (parked.count() == 3).then_some(calls)
    });
    let page = |arguments: &[&str]| {
        let line = [&["outbox", "list", "--format", "json"][..], arguments].concat();
        let output = agent.command(&line);
        let page: Value = serde_json::from_slice(&output.stdout).unwrap();
        (page, String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let (first, said) = page(&["--limit", "2"]);
    let next = first["next"].as_str().unwrap();
    assert!(said.contains(&format!("--after {next}")), "{said}");
    let (last, said) = page(&["--after", next]);
    assert_eq!((last.get("next"), said.as_str()), (None, ""));
    let pages = [&first, &last].map(|page| page["calls"].as_array().unwrap().clone());
    assert_eq!(pages.concat(), all);
    for call in all {
        let id = call["id"].to_string();
        assert!(agent.command(&["outbox", "discard", &id]).status.success());
    }
    assert_eq!(calls(&agent), Vec::<Value>::new());
}

/// See hashicorp/serf#369 and psviderski/uncloud#291.
#[test]
fn stuck_handlers_block_neither_other_targets_nor_the_agent() {
    // Both stuck handlers write to stderr, so SIGPIPE ends them when the agent is killed.
    let dir = Dir::new();
    let output = dir.path("output");
    let config = configured(
        &dir,
        &format!(
            "[[handler]]\nname = \"sleeper\"\n\
             command = ['sh', '-c', 'while echo >&2; do sleep 1; done']\n\
             [[handler]]\nname = \"printer\"\ncommand = ['sh', '-c', 'yes >&2']\ntimeout = \"2s\"\n\
             [[handler]]\nname = \"recorder\"\nkinds = [\"user\"]\n\
             command = [\"sh\", \"-c\", \"echo $RUMORD_EVENT_NAME $RUMORD_EVENT_PAYLOAD >> {output}\"]\n"
        ),
    );
    let agent = Agent::start("n1", &["--config", &config]);
    for number in 0..30 {
        send(&agent, "tick", &number.to_string());
    }
    let expected: String = (0..30).map(|number| format!("tick {number}\n")).collect();
    poll("the recorder gets every event in order", || {
        let text = std::fs::read_to_string(&output).unwrap_or_default();
        (text == expected).then_some(())
    });
    let other = Agent::start("n2", &["--join", &agent.gossip]);
    other.wait_for("two alive", |table| table["counts"]["alive"] == 2);
    agent.wait_for("two alive", |table| table["counts"]["alive"] == 2);
    let waiting = calls(&agent);
    assert!(
        waiting.iter().any(|call| call["target"] == "sleeper"),
        "{waiting:?}"
    );
}

/// An event and its delivery are committed in one transaction.
#[test]
fn delivery_survives_a_crash() {
    let dir = Dir::new();
    let (data, output) = (dir.path("n1"), dir.path("output"));
    let gate = dir.path("gate");
    let script = format!("test -e {gate} && echo $RUMORD_EVENT_PAYLOAD >> {output}");
    let config = configured(
        &dir,
        &format!(
            "[[handler]]\nname = \"recorder\"\nkinds = [\"user\"]\nattempts = 100\n\
             command = [\"sh\", \"-c\", \"{script}\"]\n"
        ),
    );
    let arguments = ["--config", &config, "--data-dir", &data];
    let mut agent = Agent::start("n1", &arguments);
    send(&agent, "deploy", "v1");
    agent.kill();
    std::fs::write(&gate, "").unwrap();
    let agent = Agent::start("n1", &arguments);
    poll("the handler runs", || {
        let text = std::fs::read_to_string(Path::new(&output)).unwrap_or_default();
        text.starts_with("v1\n").then_some(())
    });
    poll("the outbox is empty", || {
        calls(&agent).is_empty().then_some(())
    });
}

#[test]
fn keys_differ_between_targets_and_agents_that_use_the_same_event_id() {
    let dir = Dir::new();
    let (url, posts) = server(&["204 OK"]);
    let config = configured(
        &dir,
        &(webhook("a", &url, "user") + &webhook("b", &url, "user")),
    );
    let mut deliveries = BTreeMap::new();
    let generation = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 3600;
    for name in ["n1", "n2"] {
        // Clones of one data directory continue with the same event ids.
        let data = dir.path(name);
        Agent::start(name, &["--data-dir", &data]).kill();
        rusqlite::Connection::open(format!("{data}/rumord.db"))
            .and_then(|db| {
                db.execute(
                    "update node set node_id = 7, generation = ?1, next_event_id = 1 << 53",
                    [generation.cast_signed()],
                )
            })
            .unwrap();
        let agent = Agent::start(name, &["--config", &config, "--data-dir", &data]);
        send(&agent, "deploy", name);
        for (key, event) in [next(&posts), next(&posts)] {
            assert_eq!(event["reporter"], name);
            deliveries.insert(key, event["id"].clone());
        }
    }
    let ids: Vec<Value> = deliveries.into_values().collect();
    assert_eq!(ids, vec![ids[0].clone(); 4]);
}

#[test]
fn key_and_body_survive_a_restart_under_another_name() {
    let dir = Dir::new();
    let data = dir.path("data");
    let [before, after] = ["n1", "renamed"].map(|name| {
        let (url, posts) = server(&["503 Busy"]);
        let config = configured(&dir, &webhook("hook", &url, "user"));
        let agent = Agent::start(name, &["--config", &config, "--data-dir", &data]);
        if name == "n1" {
            send(&agent, "deploy", "v1");
        }
        next(&posts)
    });
    assert_eq!(before, after);
}

#[test]
fn member_events_include_the_reporter_and_the_members_tags() {
    let dir = Dir::new();
    let (url, posts) = server(&["204 OK"]);
    let kinds = ["member-up", "member-dead"];
    let config = configured(
        &dir,
        &kinds
            .map(|kind| webhook(kind, &url, kind) + "names = 'n2'\n")
            .concat(),
    );
    let first = Agent::start("n1", &["--config", &config, "--profile", "local"]);
    let mut second = Agent::start(
        "n2",
        &[
            "--join",
            &first.gossip,
            "--profile",
            "local",
            "--tag",
            "role=db",
        ],
    );
    let (_, up) = next(&posts);
    second.kill();
    let (_, dead) = next(&posts);
    for (event, kind) in [up, dead].iter().zip(kinds) {
        assert_eq!(event["kind"], kind);
        assert_eq!(event["reporter"], "n1");
        assert_eq!(event["tags"], json!({"role": "db"}));
    }
}

#[test]
fn retry_after_pauses_every_delivery_to_the_webhook() {
    let dir = Dir::new();
    let (url, posts) = server(&["429 Busy\r\nRetry-After: 3", "204 OK"]);
    let config = configured(&dir, &webhook("hook", &url, "user"));
    let agent = Agent::start("n1", &["--config", &config]);
    send(&agent, "deploy", "v1");
    send(&agent, "deploy", "v2");
    let [refused, retried] = [(); 2].map(|()| posts.recv_timeout(BOUND).unwrap());
    assert!(retried.received - refused.received >= Duration::from_secs(3));
    assert_eq!(retried.body, refused.body);
    assert_eq!(next(&posts).1["payload"], "v2");
}

fn is_signed_with(post: &Post, secrets: &[&str]) -> bool {
    let (id, time) = (
        &post.headers["webhook-id"],
        &post.headers["webhook-timestamp"],
    );
    assert_eq!(*id, post.headers["idempotency-key"]);
    let sign = |secret: &&str| {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &BASE64_STANDARD.decode(secret).unwrap());
        let tag = hmac::sign(&key, format!("{id}.{time}.{}", post.body).as_bytes());
        format!("v1,{}", BASE64_STANDARD.encode(tag))
    };
    post.headers["webhook-signature"]
        .split(' ')
        .eq(secrets.iter().map(sign))
}

#[test]
fn requests_are_signed_and_secrets_can_be_rotated() {
    let dir = Dir::new();
    let (url, posts) = server(&["204 OK"]);
    let (hook, old, new) = (webhook("hook", &url, "user"), keygen(), keygen());
    let config = configured(
        &dir,
        &format!("{hook}secret_file = '{}'", dir.path("secret")),
    );
    let agent = Agent::start("n1", &["--config", &config]);
    send(&agent, "deploy", "v1");
    poll("the missing file is reported", || {
        calls(&agent).first()?["error"]
            .as_str()?
            .contains("secret: cannot be read")
            .then_some(())
    });
    key_file(&dir, "secret", &[&old, &new]);
    let receive = || posts.recv_timeout(BOUND).unwrap();
    assert!(is_signed_with(&receive(), &[&old, &new]));
    configured(&dir, &format!("{hook}secret = 'whsec_{new}'"));
    agent.signal(Signal::HUP);
    poll("the new secret is used alone", || {
        send(&agent, "deploy", "v2");
        is_signed_with(&receive(), &[&new]).then_some(())
    });
}

#[test]
fn shell_handler_reads_a_line_and_leaves_a_background_job() {
    let dir = Dir::new();
    let (gate, output) = (dir.path("gate"), dir.path("output"));
    let script = format!(
        r#"while read -r line; do (
            for i in $(seq 600); do test -e {gate} && break; sleep 0.1; done
            echo out; echo err >&2; echo "$line" > {output}
        ) & done"#
    );
    let config = configured(
        &dir,
        &format!("[handler]\nname = 'a'\nkinds = 'user'\ncommand = ['sh', '-c', {script:?}]"),
    );
    let agent = Agent::start("n1", &["--config", &config]);
    send(&agent, "deploy", "v1");
    poll("the handler exits", || {
        calls(&agent).is_empty().then_some(())
    });
    std::fs::write(&gate, "").unwrap();
    let event: Value = poll("the background job finishes", || {
        serde_json::from_slice(&std::fs::read(&output).ok()?).ok()
    });
    assert_eq!(event["payload"], "v1");
}

#[test]
fn a_delivery_that_keeps_restarting_the_agent_is_parked_and_later_ones_follow() {
    for format in ["json", "serf"] {
        let dir = Dir::new();
        let (log, turn) = (dir.path("log"), dir.path("turn"));
        // The handler kills the agent at each `restart`, and at the first `once`.
        let script = format!(
            "word=$(grep -Eo 'restart|once|later' | head -n 1); echo $word >>{log}; \
             [ $word = restart ] || [ $word = once -a $(grep -c once {log}) = 1 ] || exit 0; rm {turn}; kill -9 $PPID"
        );
        let text = format!(
            "[[handler]]\nname = 'h'\nformat = '{format}'\nkinds = 'user'\nattempts = 1\n\
             command = ['sh', '-c', \"while [ ! -e {turn} ]; do sleep 0.1; done; {script}\"]\n"
        );
        let flags = [
            "--config",
            &configured(&dir, &text),
            "--data-dir",
            &dir.path("data"),
        ];
        let mut agent = Agent::start("n1", &flags);
        for payload in ["restart", "once", "later"] {
            send(&agent, "deploy", payload);
        }

        // A handler waits for its turn, because an agent that is killed early never reports its addresses.
        for _ in 0..3 {
            dir.write("turn", "");
            agent.wait_for_end();
            agent = Agent::start("n1", &flags);
        }
        dir.write("turn", "");
        poll("only the parked delivery", || {
            (calls(&agent).len() == 1).then_some(())
        });
        let runs = std::fs::read_to_string(&log).unwrap();
        assert_eq!(runs, "restart\nrestart\nonce\nonce\nlater\n", "{format}");
        let parked = &calls(&agent)[0];
        assert_eq!(parked["error"], "the agent stopped during the delivery");
        assert_eq!(parked["attempts"], 2);
    }
}
