//! Expensive requests, and the budgets that they share.
//!
//! Each load is a function that checks its own responses. It accepts a refusal that gives a reason,
//! so that loads can run together.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use support::http::Client;
use support::stream::text_until_closed;
use support::{Agent, BOUND, Cluster, Process, binary, cpu, poll};

/// The memory limit of the Kubernetes manifests.
pub(super) const MEMORY_KIB_MAX: u64 = 256 * 1024;
const INSTANCES: usize = 900;
const WATCHERS: usize = 300;
const EVENTS: usize = 1000;

/// A request on a connection of its own, whose response is read only on demand.
struct Request(BufReader<TcpStream>);

/// The status line and headers of a response.
#[derive(Debug)]
struct Head(String);

impl Request {
    fn get(agent: &Agent, target: &str, headers: &str) -> Self {
        Self::send(agent, &format!("GET {target} HTTP/1.0\r\n{headers}\r\n"))
    }

    fn send(agent: &Agent, text: &str) -> Self {
        let mut stream = TcpStream::connect(&agent.http).unwrap();
        stream.set_read_timeout(Some(BOUND)).unwrap();
        stream.write_all(text.as_bytes()).unwrap();
        Request(BufReader::new(stream))
    }

    fn is_blocked(&self) -> bool {
        let stream = self.0.get_ref();
        stream.set_nonblocking(true).unwrap();
        let peeked = stream.peek(&mut [0]);
        stream.set_nonblocking(false).unwrap();
        peeked.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }

    /// The head of a success, or `None` for a well-formed refusal.
    fn head(&mut self) -> Option<Head> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(self.0.read_line(&mut head).unwrap() > 0, "{head:?}");
        }
        if head[9..].starts_with("200") {
            return Some(Head(head));
        }
        let body = text_until_closed(&mut self.0);
        let is_refusal = head[9..].starts_with("503") && head.contains("Retry-After: ");
        assert!(is_refusal && body.contains("retry later"), "{head}{body}");
        None
    }

    fn json(mut self) -> Option<(Head, Value)> {
        let head = self.head()?;
        Some((head, serde_json::from_reader(self.0).unwrap()))
    }
}

impl Head {
    fn index(&self) -> &str {
        let mut lines = self.0.lines();
        let index = lines.find_map(|line| line.strip_prefix("X-Consul-Index: "));
        index.expect(&self.0)
    }
}

fn filtered(filter: &str) -> String {
    let encoded: String = filter.bytes().map(|byte| format!("%{byte:02x}")).collect();
    format!("/v1/health/service/shop?filter={encoded}")
}

/// Repeats a read until it is not refused.
fn read(agent: &Agent, target: &str) -> (Head, Value) {
    poll(target, || Request::get(agent, target, "").json())
}

fn count(list: &Value) -> usize {
    list.as_array().expect("a list").len()
}

/// Repeats a write until it is not refused.
fn write(client: &Client, method: &str, path: &str, body: &Value) {
    let answer = poll(path, || {
        let answer = client.send(
            method,
            path,
            &[support::http::JSON],
            Some(&body.to_string()),
        );
        answer.filter(|answer| ![429, 503].contains(&answer.status))
    });
    assert!(answer.status < 300, "{answer:?}");
}

fn register(client: &Client, service: &Value) {
    write(client, "PUT", "/v1/agent/service/register", service);
}

fn register_instance(client: &Client, number: usize, port: u16) {
    let (id, shard) = (format!("shop_{number}"), (number % WATCHERS).to_string());
    let service = json!({"Name": "shop", "ID": id, "Port": port, "Meta": {"shard": shard}});
    register(client, &service);
}

/// Calls `each` with every number below `count`, from `threads` clients.
fn in_parallel(agent: &Agent, threads: usize, count: usize, each: impl Fn(&Client, usize) + Sync) {
    thread::scope(|scope| {
        for first in 0..threads {
            let (client, each) = (agent.client(), &each);
            scope.spawn(move || {
                (first..count)
                    .step_by(threads)
                    .for_each(|it| each(&client, it))
            });
        }
    });
}

/// Registers the 900 instances that the filters read, and waits until `reader` lists them.
pub(super) fn register_instances(owner: &Agent, reader: &Agent) {
    in_parallel(owner, 32, INSTANCES, |client, number| {
        register_instance(client, number, 80);
    });
    let last = "/v1/catalog/service/shop";
    poll("the instances", || {
        (count(&read(reader, last).1) == INSTANCES).then_some(())
    });
}

/// Sends 24 different reads at once, each with a case-insensitive pattern of 250 `[\S]` classes.
pub(super) fn read_with_wide_patterns(agent: &Agent) {
    let send = |number| {
        let classes = r"[\S]".repeat(250);
        let filter = format!("Node.ID matches `(?i){classes}{number}`");
        Request::get(agent, &filtered(&filter), "")
    };
    for request in Vec::from_iter((0..24).map(send)) {
        assert!(request.json().is_none_or(|(_, list)| count(&list) == 0));
    }
}

/// Reads with a pattern that Consul accepts.
pub(super) fn read_with_an_ordinary_pattern(agent: &Agent) {
    let (_, list) = read(agent, &filtered(r"Service.ID matches `^\w{1,20}$`"));
    assert_eq!(list[0]["Service"]["ID"], "shop_0");
}

/// Blocks 300 watchers with different filters on `reader`, and changes an instance of the last.
pub(super) fn watch_with_filters(owner: &Agent, reader: &Agent) {
    let watch = |shard: usize| {
        let target = filtered(&format!("Service.Meta.shard == {shard}"));
        let (head, list) = read(reader, &target);
        assert_eq!(count(&list), INSTANCES / WATCHERS);
        let target = format!("{target}&index={}", head.index());
        (Request::get(reader, &target, ""), list)
    };
    let mut watchers = Vec::from_iter((0..WATCHERS).map(watch));
    let (watcher, before) = watchers.pop().unwrap();
    let service = &before[0]["Service"];
    let number = service["ID"].as_str().unwrap()["shop_".len()..].parse();
    let port = service["Port"].as_u64().unwrap() + 1;
    register_instance(&owner.client(), number.unwrap(), port as u16);
    if let Some((_, after)) = watcher.json() {
        assert_eq!(after[0]["Service"]["Port"], port);
    }
    for (watcher, before) in watchers.into_iter().filter(|it| !it.0.is_blocked()) {
        if let Some((head, after)) = watcher.json() {
            let log = reader.json("/v1/events?kind=member-suspect");
            panic!("an unrelated watch ended: {head:?}\nbefore: {before}\nafter: {after}\n{log}");
        }
    }
}

/// Sends 1,000 events of 60 kB. The agent needs a data directory to keep them all.
pub(super) fn store_large_events(agent: &Agent) {
    let event = json!({"name": "large", "payload": "x".repeat(60_000)});
    in_parallel(agent, 4, EVENTS, |client, _| {
        write(client, "POST", "/v1/events", &event);
    });
}

/// Runs `rumord watch --after 0` beside clients that request the same events and do not read them.
pub(super) fn replay_large_events(agent: &Agent) {
    let stall = |headers| Request::get(agent, "/v1/events?limit=1000", headers);
    let formats = ["", "Accept: text/event-stream\r\n"];
    let _stalled = Vec::from_iter(formats.repeat(32).into_iter().map(stall));
    let mut command = binary::command();
    command.args(["watch", "--after", "0", "--name", "large", "--http"]);
    command.arg(format!("http://{}", agent.http));
    let mut watch = Process::spawn_logged("watch", command.stdout(Stdio::piped()));
    let lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    let (sender, receiver) = std::sync::mpsc::channel();
    thread::spawn(move || {
        lines
            .map_while(Result::ok)
            .try_for_each(|it| sender.send(it))
    });
    for sequence in 1..=EVENTS {
        let line = receiver.recv_timeout(BOUND).expect("the next event");
        assert!(line.contains(&format!(" #{sequence} ")), "{line}");
    }
}

/// Registers an instance with 250 tags of 1 kB and `checks` checks. Consul's format repeats the
/// tags in every check.
fn register_amplifier_with(owner: &Agent, reader: &Agent, checks: usize) {
    let tags = Vec::from_iter((0..250).map(|number| format!("{number:01000}")));
    let checks = vec![json!({"TTL": "1h", "Name": "c"}); checks];
    let service = json!({"Name": "wide", "Tags": tags, "Checks": checks});
    register(&owner.client(), &service);
    poll("the instance", || {
        (count(&read(reader, "/v1/catalog/service/wide").1) == 1).then_some(())
    });
}

/// Registers the instance whose 2,000 checks make a response of 500 MB.
pub(super) fn register_amplifier(owner: &Agent, reader: &Agent) {
    register_amplifier_with(owner, reader, 2000);
}

/// Reads the first `bytes` of all checks, beside clients that request them and read nothing.
pub(super) fn read_amplified_checks(agent: &Agent, bytes: u64) {
    let routes = ["state/any", "service/wide", "checks/wide?filter=Name==c"];
    let _stalled = routes.map(|route| Request::get(agent, &format!("/v1/health/{route}"), ""));
    poll("the checks", || {
        let mut request = Request::get(agent, "/v1/health/state/any", "");
        request.head()?;
        // The agent may disconnect a client that a busy machine has kept from reading.
        let read = std::io::copy(&mut request.0.take(bytes), &mut std::io::sink());
        (read.ok()? == bytes).then_some(())
    });
}

/// Asserts that `agent` answers health checks during `load`, and stays within its memory limit.
fn assert_unharmed(agent: &Agent, load: impl FnOnce() + Send) {
    thread::scope(|scope| {
        let load = scope.spawn(load);
        while !load.is_finished() {
            let client = Client::with_timeout(&agent.http, Duration::from_secs(10));
            assert_eq!(client.get("/livez").expect("an answer").status, 200);
            thread::sleep(Duration::from_millis(50));
        }
    });
    let peak = agent.peak_kib();
    println!("peak memory: {} MiB", peak / 1024);
    assert!(peak < MEMORY_KIB_MAX, "{peak} KiB");
}

fn pair() -> [Agent; 2] {
    Cluster::new(&[]).start()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn patterns_are_compiled_without_delaying_other_work() {
    let _turn = cpu::heavy();
    let [agent, peer] = pair();
    register_instance(&agent.client(), 0, 80);
    assert_unharmed(&agent, || read_with_wide_patterns(&agent));
    read_with_an_ordinary_pattern(&agent);
    let deaths = peer.json("/v1/events?kind=member-dead");
    assert_eq!(count(&deaths["events"]), 0);
}

#[test]
#[ignore = "slow"]
fn slow_a_change_ends_only_the_filtered_watch_that_it_concerns() {
    let _turn = cpu::heavy();
    let [agent, peer] = pair();
    register_instances(&agent, &agent);
    assert_unharmed(&agent, || watch_with_filters(&agent, &agent));
    let deaths = peer.json("/v1/events?kind=member-dead");
    assert_eq!(count(&deaths["events"]), 0);
}

#[test]
fn a_filter_that_would_run_for_long_is_refused() {
    let agent = Agent::start("n1", &[]);
    let tags = json!({"long": "a".repeat(60_000)});
    write(&agent.client(), "PUT", "/v1/self/tags", &tags);
    register_instance(&agent.client(), 0, 80);
    let target = filtered("Node.Meta.long matches `(?:a{1,50}){99}b`");
    let refusal = agent.wait_for_status(&target, 503);
    assert!(refusal.body.contains("simplify its filter"), "{refusal:?}");
    assert!(agent.metric("rumord_http_refused_total", &["cpu"]) >= 1.0);
}

#[test]
#[ignore = "slow"]
fn slow_large_events_are_replayed_in_bounded_memory() {
    let _turn = cpu::heavy();
    let [agent] = Cluster::new(&[]).persistent().start();
    store_large_events(&agent);
    assert_unharmed(&agent, || replay_large_events(&agent));
}

#[test]
#[ignore = "slow"]
fn slow_an_amplified_response_is_streamed() {
    let _turn = cpu::heavy();
    let [owner, reader] = pair();
    register_amplifier(&owner, &reader);
    // An unoptimized build renders only about twice as much in the processor time of one response.
    let kib = 128 * 1024;
    assert_unharmed(&reader, || read_amplified_checks(&reader, kib * 1024 + 1));
    let peak = reader.peak_kib();
    assert!(peak < kib, "{peak} KiB");
}

#[test]
fn a_streamed_response_is_complete() {
    let agent = Agent::start("n1", &[]);
    register_amplifier_with(&agent, &agent, 28);
    let checks = agent.wait_for_status("/v1/health/checks/wide", 200).json();
    assert_eq!(count(&checks), 28);
    assert_eq!(count(&checks[27]["ServiceTags"]), 250);
}

#[test]
#[ignore = "slow"]
fn slow_clients_that_do_not_read_lose_their_share_of_the_memory() {
    let _turn = cpu::heavy();
    let agent = Agent::start("n1", &[]);
    // Each response takes 5.5 MB, which is more than a socket holds.
    register_amplifier_with(&agent, &agent, 22);
    let target = |number| format!("/v1/health/checks/wide?number={number}");
    assert_unharmed(&agent, || {
        let mut stalled = Vec::from_iter((0..20).map(|it| Request::get(&agent, &target(it), "")));
        stalled.retain_mut(|request| request.head().is_some());

        // A busy machine refuses most of that burst. Four responses exceed the budget.
        for number in stalled.len()..4 {
            stalled.push(poll("a response", || {
                let mut request = Request::get(&agent, &target(100 + number), "");
                request.head().map(|_| request)
            }));
        }

        assert_eq!(count(&read(&agent, &target(20)).1), 22);
        assert!(agent.metric("rumord_http_refused_total", &["slow"]) >= 1.0);
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn unfinished_uploads_share_a_budget_and_leave_room_for_small_ones() {
    let _turn = cpu::heavy();
    let agent = Agent::start("n1", &[]);
    let start = format!(
        "POST /v1/events HTTP/1.0\r\nContent-Type: application/json\r\n\
         Content-Length: 500000\r\n\r\n{:499}{}",
        r#"{"name": "padded""#,
        " ".repeat(499_500)
    );
    assert_unharmed(&agent, || {
        let mut uploads = Vec::from_iter((0..20).map(|_| Request::send(&agent, &start)));
        let small = agent.post("/v1/events", r#"{"name": "small"}"#).unwrap();
        assert!(small.status < 300, "{small:?}");
        let finish = |upload: &mut Request| {
            upload.0.get_mut().write_all(b"}").unwrap();
            let text = text_until_closed(&mut upload.0);
            text.contains(" 503 ") && text.contains("memory for requests")
        };
        let refused = uploads.iter_mut().rev().map(finish).filter(|&it| it);
        assert!((1..20).contains(&refused.count()));
    });
    assert!(agent.metric("rumord_http_refused_total", &["memory"]) >= 1.0);
}
