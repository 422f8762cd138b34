//! A mock API that serves a real agent's web page.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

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
    answers: Arc<Mutex<Answers>>,
    /// Serves the page's files. Owned here so that it stops with the mock.
    _agent: Agent,
}

impl MockApi {
    /// Serves `members`.
    pub fn serve(members: Vec<Value>) -> Self {
        let agent = Agent::start("n1", &[]);
        let node = agent.get("/v1/self").unwrap().body;
        let answers = Arc::new(Mutex::new(Answers {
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
        }));
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (inner, page) = (Arc::clone(&answers), agent.http.clone());
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let (shared, page) = (Arc::clone(&inner), page.clone());
                if shared.lock().unwrap().over {
                    return;
                }
                // The browser may disconnect at any time.
                thread::spawn(move || serve(&shared, &page, stream).is_ok());
            }
        });
        MockApi {
            address,
            answers,
            _agent: agent,
        }
    }

    /// Updates the data.
    pub fn change(&self, change: impl FnOnce(&mut Answers)) {
        let mut answers = self.answers.lock().unwrap();
        change(&mut answers);
        answers.index += 1;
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
fn serve(shared: &Mutex<Answers>, page: &str, mut stream: TcpStream) -> std::io::Result<()> {
    let (target, held_tag) = request(&mut stream)?;
    let (path, query) = target.split_once('?').unwrap_or((&target, ""));
    let parameter = |name: &str| {
        let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, _)| *key == name).map(|(_, value)| value)
    };
    let held = || shared.lock().unwrap();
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
            let table = table(&held());
            send_tagged(&mut stream, &table, &held_tag)
        }
        "/v1/self" => send(&mut stream, &held().node.clone()),
        "/v1/reachability" => send(&mut stream, &json!({"pairs": held().pairs})),
        "/v1/events" | "/v1/history" => {
            let after = parameter("after").and_then(|text| text.parse().ok());
            let page = events(&held(), after, parameter("kind"));
            send(&mut stream, &page)
        }
        path if path.ends_with("/explain") => {
            let name = path.split('/').nth(3).unwrap_or_default();
            let mut explanation = held().explanation.clone();
            explanation["name"] = name.into();
            send(&mut stream, &explanation)
        }
        path => proxy(page, &mut stream, path),
    }
}

/// The target of a request, and the entity tag that its sender holds.
fn request(stream: &mut TcpStream) -> std::io::Result<(String, String)> {
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let target = line.split(' ').nth(1).unwrap_or("/").to_owned();
    let mut held_tag = String::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        let line = line.trim().to_ascii_lowercase();
        if line.is_empty() {
            return Ok((target, held_tag));
        }
        if let Some(tag) = line.strip_prefix("if-none-match:") {
            held_tag = tag.trim().into();
        }
    }
}

fn table(answers: &Answers) -> Value {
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

/// Sends the table, unless `held_tag` names its index.
fn send_tagged(stream: &mut TcpStream, table: &Value, held_tag: &str) -> std::io::Result<()> {
    let tag = format!("\"{}\"", table["index"]);
    if tag == held_tag {
        return respond(stream, "304 Not Modified", JSON, "");
    }
    let head = format!("200 OK\r\nETag: {tag}");
    respond(stream, &head, JSON, &table.to_string())
}

/// The events of a `kind` that follow the id `after`, or none without that.
fn events(answers: &Answers, after: Option<usize>, kind: Option<&str>) -> Value {
    let head = answers.events.len();
    let later = answers.events.iter().skip(after.unwrap_or(head));
    let events = later.filter(|event| kind.is_none_or(|kind| event["kind"] == kind));
    json!({"events": Vec::from_iter(events), "next": head, "head": head})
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
