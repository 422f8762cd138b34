//! A mock API that serves a real agent's web page.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use support::Agent;

/// The timestamp used in all mock data.
pub const AT: &str = "2026-11-30T15:20:04.512Z";

const JSON: &str = "application/json";

/// The data that the mock serves.
pub struct Answers {
    index: u64,
    /// The table's members.
    pub members: Vec<Value>,
    /// `/v1/self`.
    pub node: Value,
    /// The pairs of `/v1/reachability`.
    pub pairs: Vec<Value>,
    /// The explanation served for every member.
    pub explanation: Value,
    /// The log, with ids from 1.
    pub events: Vec<Value>,
    /// The instances of `/v1/services`.
    pub instances: Vec<Value>,
    /// `/v1/voters`. The route is missing, as on an embedded node, while this is null.
    pub group: Value,
    pub locks: Vec<Value>,
    /// The deliveries of `/v1/outbox`.
    pub calls: Vec<Value>,
    pub problems: Vec<Value>,
    /// A path that answers with an error.
    pub broken: Option<&'static str>,
    over: bool,
}

/// A server on a free port.
pub struct MockApi {
    pub address: String,
    shared: Arc<Shared>,
    /// Serves the page's files. Owned here so that it stops with the mock.
    _agent: Agent,
}

struct Shared {
    answers: Mutex<Answers>,
    changed: Condvar,
}

impl MockApi {
    /// Serves `members`.
    pub fn serve(members: Vec<Value>) -> Self {
        let agent = Agent::start("n1", &[]);
        let node = agent.get("/v1/self").unwrap().body;
        let shared = Arc::new(Shared {
            answers: Mutex::new(Answers {
                index: 1,
                members,
                node: serde_json::from_str(&node).unwrap(),
                pairs: Vec::new(),
                explanation: explanation(),
                events: Vec::new(),
                instances: Vec::new(),
                group: Value::Null,
                locks: Vec::new(),
                calls: Vec::new(),
                problems: Vec::new(),
                broken: None,
                over: false,
            }),
            changed: Condvar::new(),
        });
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (inner, page) = (Arc::clone(&shared), agent.http.clone());
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let (shared, page) = (Arc::clone(&inner), page.clone());
                if shared.answers.lock().unwrap().over {
                    return;
                }
                // The browser may disconnect at any time.
                thread::spawn(move || serve(&shared, &page, stream).is_ok());
            }
        });
        MockApi {
            address,
            shared,
            _agent: agent,
        }
    }

    /// Updates the data and wakes blocked requests.
    pub fn change(&self, change: impl FnOnce(&mut Answers)) {
        let mut answers = self.shared.answers.lock().unwrap();
        change(&mut answers);
        answers.index += 1;
        self.shared.changed.notify_all();
    }
}

impl Drop for MockApi {
    fn drop(&mut self) {
        self.change(|answers| answers.over = true);
        // Wake the listener thread.
        let _ = TcpStream::connect(&self.address);
    }
}

/// A member of the table.
pub fn member(name: &str, status: &str) -> Value {
    json!({
        "name": name, "address": "127.0.0.1:7480", "status": status, "local": false,
        "generation": 1_764_516_000, "version": 1, "incarnation": 0,
        "phi": if status == "suspect" { 6.2 } else { 0.1 }, "rtt_ms": 0.4, "since": AT,
        "tags": {"zone": "a"}, "services": [{"name": "web", "port": 8080, "tags": {}}],
        "maintenance": null, "wire_version": 1,
    })
}

/// An instance that discovery routes to unless it is critical.
pub fn instance(service: &str, member: &str, health: &str) -> Value {
    let reason = match health {
        "passing" => "",
        _ => "HTTP GET http://10.0.0.7:8080/health: 503 Service Unavailable",
    };
    let rank = ["passing", "drained", "warning", "critical"]
        .iter()
        .position(|&it| it == health);
    let check = json!({
        "id": "service:web", "name": "health", "instance": service, "kind": "http",
        "status": health, "output": reason, "notes": "",
    });
    json!({
        "service": service, "id": service, "member": member, "address": "10.0.0.7", "port": 8080,
        "weight": 1, "tags": ["v=2"], "meta": {"v": "2"}, "health": health, "reason": reason,
        "routable": health != "critical", "checks": [check], "drained": false, "rank": rank,
    })
}

/// An entry of `/v1/problems` about the member or service `subject`.
pub fn problem(kind: &str, subject: &str, title: &str, detail: &str) -> Value {
    let is_critical = ["store-failing", "service-down", "member-dead"].contains(&kind);
    json!({
        "kind": kind, "severity": if is_critical { "critical" } else { "warning" }, "title": title,
        "detail": detail, "remedy": "", "members": [subject], "service": subject,
    })
}

fn explanation() -> Value {
    let parts = json!({"own_misses": 3.0, "witnesses": 3.0, "heartbeats": 0.2});
    let thresholds = json!({
        "phi_suspect": 4.0, "phi_late": 3.0, "phi_dead": 9.4, "pause_tolerance_ms": 5000,
    });
    json!({
        "address": "127.0.0.1:7480", "status": "alive", "summary": "It is alive.", "rule": "told",
        "rule_time": AT, "told_by": "n2", "generation": 1, "incarnation": 0, "since": AT,
        "time": AT, "phi": 6.2, "parts": parts, "thresholds": thresholds, "case": null,
        "verdict": null, "probes": [], "phi_history": [], "accusers": [], "refutations": [],
        "heartbeats": null, "own": null,
    })
}

/// Answers one request.
fn serve(shared: &Shared, page: &str, mut stream: TcpStream) -> std::io::Result<()> {
    let (target, last) = request(&mut stream)?;
    let (path, query) = target.split_once('?').unwrap_or((&target, ""));
    let parameter = |name: &str| {
        let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, _)| *key == name).map(|(_, value)| value)
    };
    let held = || shared.answers.lock().unwrap();
    if held().broken == Some(path) {
        let problem = r#"{"detail": "the store is unavailable"}"#;
        return respond(&mut stream, "503 Service Unavailable", JSON, problem);
    }
    match path {
        "/v1/services" => {
            let answers = held();
            let (index, instances) = (answers.index, &answers.instances);
            let body = json!({"index": index, "complete": true, "instances": instances});
            drop(answers);
            send(&mut stream, &body)
        }
        "/v1/voters" if held().group.is_null() => respond(&mut stream, "404 Not Found", JSON, "{}"),
        "/v1/voters" => send(&mut stream, &held().group),
        "/v1/locks" => send(&mut stream, &json!({"locks": held().locks})),
        "/v1/outbox" => send(&mut stream, &json!({"calls": held().calls})),
        "/v1/problems" => send(&mut stream, &json!({"problems": held().problems})),
        "/v1/members" => {
            let index = parameter("index").and_then(|text| text.parse().ok());
            let wait = parameter("wait").and_then(|text| text.strip_suffix("ms")?.parse().ok());
            let table = table(shared, index.unwrap_or(0), wait.unwrap_or(0));
            send(&mut stream, &table)
        }
        "/v1/self" => send(&mut stream, &held().node.clone()),
        "/v1/reachability" => send(&mut stream, &json!({"pairs": held().pairs})),
        "/v1/events" if parameter("limit").is_some() => {
            let head = held().events.len();
            send(
                &mut stream,
                &json!({"events": [], "next": head, "head": head}),
            )
        }
        "/v1/events" => stream_events(shared, &mut stream, last),
        path if path.ends_with("/explain") => {
            let name = path.split('/').nth(3).unwrap_or_default();
            let mut explanation = held().explanation.clone();
            explanation["name"] = name.into();
            send(&mut stream, &explanation)
        }
        path => proxy(page, &mut stream, path),
    }
}

/// The target of a request, and the last event that its sender has seen.
fn request(stream: &mut TcpStream) -> std::io::Result<(String, usize)> {
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let target = line.split(' ').nth(1).unwrap_or("/").to_owned();
    let mut last = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        let line = line.trim().to_ascii_lowercase();
        if line.is_empty() {
            return Ok((target, last));
        }
        if let Some(id) = line.strip_prefix("last-event-id:") {
            last = id.trim().parse().unwrap_or(0);
        }
    }
}

/// The table once its index is above `index`, or when `wait` milliseconds are over.
fn table(shared: &Shared, index: u64, wait: u64) -> Value {
    let began = Instant::now();
    let wait = Duration::from_millis(wait);
    let mut answers = shared.answers.lock().unwrap();
    while index > 0 && answers.index <= index && began.elapsed() < wait && !answers.over {
        let left = wait.saturating_sub(began.elapsed());
        let woken = shared.changed.wait_timeout(answers, left);
        answers = woken.unwrap().0;
    }
    let count = |status: &str| {
        let members = answers.members.iter();
        members.filter(|member| member["status"] == status).count()
    };
    json!({
        "cluster": answers.node["cluster"], "local": "n1", "index": answers.index,
        "fingerprint": "9f86d081884c7d65",
        "counts": {"alive": count("alive"), "suspect": count("suspect"), "dead": count("dead"),
            "left": count("left")},
        "members": answers.members,
    })
}

fn send(stream: &mut TcpStream, body: &Value) -> std::io::Result<()> {
    respond(stream, "200 OK", JSON, &body.to_string())
}

fn respond(stream: &mut TcpStream, status: &str, kind: &str, body: &str) -> std::io::Result<()> {
    let length = body.len();
    write!(
        stream,
        "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n{body}"
    )
}

/// Streams the events after the id `last`.
fn stream_events(shared: &Shared, stream: &mut TcpStream, mut last: usize) -> std::io::Result<()> {
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n"
    )?;
    let mut answers = shared.answers.lock().unwrap();
    while !answers.over {
        let mut text = Vec::new();
        for (at, event) in answers.events.iter().enumerate().skip(last) {
            let kind = event["kind"].as_str().unwrap_or_default();
            write!(text, "id: {}\nevent: {kind}\ndata: {event}\n\n", at + 1)?;
        }
        stream.write_all(&text)?;
        last = answers.events.len();
        let woken = shared.changed.wait_timeout(answers, Duration::from_secs(1));
        answers = woken.unwrap().0;
    }
    Ok(())
}

/// Proxies a page file, with its headers, from the agent at `host`.
fn proxy(host: &str, stream: &mut TcpStream, path: &str) -> std::io::Result<()> {
    let mut node = TcpStream::connect(host)?;
    write!(
        node,
        "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n"
    )?;
    stream.write_all(&support::stream::read_until_closed(node)?)
}
