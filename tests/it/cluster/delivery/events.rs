//! User events in a cluster of agents: delivery, restarts and slow readers.

mod expiry;
mod handover;
mod retention;
mod turnover;

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Output;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use support::event_log::{head, user_events};
use support::{Agent, BOUND, Cluster, Dir, Run, binary, cpu, poll};

/// The payloads, in log order.
fn payloads(agent: &Agent) -> Vec<String> {
    let events = user_events(agent);
    let said = |event: &Value| event["payload"].as_str().unwrap().to_owned();
    events.iter().map(said).collect()
}

/// Sends an event without a key.
fn publish(agent: &Agent, payload: &str) -> Value {
    let body = json!({ "name": "deploy", "payload": payload }).to_string();
    let answer = agent.post("/v1/events", &body).unwrap();
    assert_eq!(answer.status, 201, "{}", answer.body);
    answer.json()
}

/// Two runs that start in the same second share a generation, so their events would be taken for
/// duplicates.
#[test]
fn an_agent_without_a_data_directory_waits_out_its_first_second() {
    for _ in 0..3 {
        let agent = Agent::start("n1", &[]);
        let generation = publish(&agent, "early")["origin_generation"].as_u64();
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.unwrap().as_secs();
        assert!(generation.is_some_and(|it| it < now), "{generation:?}");
    }
}

#[test]
fn every_node_logs_and_acknowledges_an_event() {
    let [first, second, third] = &Cluster::new(&[]).start();
    for n in 0..10 {
        publish(first, &n.to_string());
    }
    let large = "x".repeat(65_536);
    let last = publish(first, &large);
    let wanted: Vec<String> = (0..10).map(|n| n.to_string()).chain([large]).collect();
    for agent in [second, third] {
        let all = poll("all events", || {
            let all = payloads(agent);
            (all.len() >= wanted.len()).then_some(all)
        });
        assert!(all == wanted, "events are missing or out of order");
    }
    let path = format!("/v1/events/{}", last["id"]);
    let one = poll("acknowledged by all", || {
        let one: Value = serde_json::from_str(&first.get(&path)?.body).ok()?;
        (one["complete"] == true).then_some(one)
    });
    assert_eq!(one["delivered"], json!(["n1", "n2", "n3"]));
    assert_eq!(one["owed"], json!([]));
    let there = user_events(second).pop().unwrap();
    assert_eq!(there["uid"], last["uid"]);
    let path = format!("/v1/events/{}", there["id"]);
    let elsewhere = second.get(&path).unwrap().body;
    assert!(
        !elsewhere.contains("\"delivered\""),
        "only the origin tracks delivery"
    );
}

/// hashicorp/serf#369, psviderski/uncloud PR#291, moby#5456: an unread stream blocked the agent or
/// exhausted its memory.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_stalled_stream_resumes_or_gets_a_reset() {
    let _turn = cpu::heavy();
    let agent = Agent::start("n1", &[]);
    let from = head(&agent);
    let mut stream = TcpStream::connect(&agent.http).unwrap();
    let request = format!(
        "GET /v1/events?after={from} HTTP/1.1\r\nHost: {}\r\nAccept: text/event-stream\r\n\r\n",
        agent.http
    );
    stream.write_all(request.as_bytes()).unwrap();
    // Publish more than the in-memory log holds while the client is not reading.
    let load = agent.command(&["bench", "charge", "--seconds", "3", "--connections", "16"]);
    assert!(load.status.success(), "{}", text(&load.stderr));
    let end = publish(&agent, "end")["id"].as_u64().unwrap();
    assert_eq!(agent.get("/livez").unwrap().status, 200);
    let resident = agent.resident_kib();
    assert!(resident < 256 * 1024, "{resident} KiB");
    stream.set_read_timeout(Some(BOUND)).unwrap();
    let (mut seen, mut resets, mut line) = (from, 0, Vec::new());
    let mut bytes = vec![0; 65_536];
    // Keep-alive comments restart the timeout of the socket.
    let mut advanced = Instant::now();
    while seen < end {
        assert!(advanced.elapsed() < BOUND, "stuck at {seen} of {end}");
        let count = stream.read(&mut bytes).unwrap();
        assert!(count > 0, "ended at {seen} of {end}");
        for &byte in &bytes[..count] {
            if byte != b'\n' {
                line.push(byte);
                continue;
            }
            let said = text(&line);
            line.clear();
            if said == "event: reset" {
                resets += 1;
            } else if let Some(id) = said.strip_prefix("id: ") {
                let id: u64 = id.trim().parse().unwrap();
                // A reset names the id before the next event.
                let jumps = id > seen + 1;
                assert!(id >= seen, "{id} after {seen}");
                resets -= i32::from(jumps);
                if id > seen {
                    (seen, advanced) = (id, Instant::now());
                }
            }
        }
    }
    assert_eq!(resets, 0, "expected exactly one reset per gap");
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// tendermint/tendermint#2600, prometheus/prometheus#496, aws/amazon-vpc-cni-k8s#112: names of
/// peers, events or errors became labels, and the series grew without a limit.
#[test]
#[ignore = "slow"]
fn slow_client_input_creates_no_metric_series() {
    let agent = Agent::start("n1", &[]);
    publish(&agent, "warm");
    let series = || {
        let metrics = agent.get("/metrics").unwrap().body;
        let names = metrics.lines().filter(|line| !line.starts_with('#'));
        names
            .filter_map(|line| Some(line.rsplit_once(' ')?.0.to_owned()))
            .collect::<BTreeSet<_>>()
    };
    let before = series();
    for n in 0..300 {
        let body = json!({ "name": format!("chosen-{n}") }).to_string();
        agent.post_once("/v1/events", &body, &format!("key-{n}"));
        agent.post(&format!("/v1/none-{n}"), "{}");
        agent.get(&format!("/v1/members/member-{n}?wrong-{n}=1"));
        agent.send_datagram(format!("garbage {n}").as_bytes());
    }
    let after = series();
    let fresh: Vec<_> = after.symmetric_difference(&before).collect();
    assert!(fresh.is_empty(), "{fresh:?}");
    let metrics = agent.get("/metrics").unwrap().body;
    assert!(
        !metrics.contains("chosen-") && !metrics.contains("key-7"),
        "{metrics}"
    );
}

#[test]
fn the_command_sends_shows_and_repeats() {
    let agent = Agent::start("n1", &[]);
    let sent = agent.command(&["event", "deploy", "v1", "--key", "release,7"]);
    let line = text(&sent.stdout);
    assert!(sent.status.success(), "{}", text(&sent.stderr));
    assert!(line.starts_with("published deploy: id "), "{line}");
    let again = agent.command(&["event", "deploy", "v1", "--key", "release,7"]);
    assert_eq!(text(&again.stdout), format!("already {line}"));
    let other = agent.command(&["event", "deploy", "v2", "--key", "release,7"]);
    assert_eq!(other.status.code(), Some(1));
    assert!(
        text(&other.stderr).contains("another request"),
        "{}",
        text(&other.stderr)
    );
    let most = [
        "event",
        "tick",
        "--delivery",
        "at-most-once",
        "--format",
        "json",
    ];
    let answer: Value = serde_json::from_slice(&agent.command(&most).stdout).unwrap();
    assert_eq!(answer["sequence"], 1);
    let piped = piped(&agent, &[0, 159, 146, 150]);
    assert!(piped.status.success(), "{}", text(&piped.stderr));
    let events = user_events(&agent);
    assert_eq!(events.len(), 3);
    assert_eq!(events[1]["delivery"], "at-most-once");
    assert_eq!(events[2]["payload_base64"], "AJ+Slg==");
    let wrong = agent.command(&["event", ""]);
    assert_eq!(wrong.status.code(), Some(1));
    assert!(
        text(&wrong.stderr).contains("cannot be empty"),
        "{}",
        text(&wrong.stderr)
    );
}

/// Runs `rumord event bin -` with `payload` on stdin.
fn piped(agent: &Agent, payload: &[u8]) -> Output {
    binary::command()
        .args(["event", "bin", "-", "--http", &agent.http])
        .run_with_input(payload)
}

/// Events survive even if no other member has received them.
#[test]
fn accepted_events_survive_a_crash_of_the_sender() {
    let dir = Dir::new();
    let data = dir.path("n1");
    let mut first = Agent::start("n1", &["--data-dir", &data]);
    let bind = first.gossip.clone();
    for n in 0..5 {
        publish(&first, &n.to_string());
    }
    // No other member has the events.
    first.kill();
    let line = ["--data-dir", &data, "--bind", &bind];
    let first = Agent::start("n1", &line);
    assert_eq!(payloads(&first), ["0", "1", "2", "3", "4"]);
    let began = Instant::now();
    while began.elapsed() < Duration::from_millis(300) {
        assert_eq!(payloads(&first).len(), 5, "an event was duplicated");
        thread::sleep(Duration::from_millis(50));
    }
    let again = publish(&first, "5");
    assert_eq!(
        again["sequence"], 1,
        "a new generation restarts the sequence"
    );
}
