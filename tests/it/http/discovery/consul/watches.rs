//! Blocking queries against real agents.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};
use support::tools::require;
use support::{Agent, BOUND, Cluster, Dir, Starting, cpu, poll};

use super::{get, pair, put};
use crate::http::discovery::programs::Program;

/// A query for the passing instances of a service, on a connection of its own.
struct Query(TcpStream);

impl Query {
    fn send(agent: &Agent, service: &str, index: u64) -> Self {
        let mut stream = TcpStream::connect(&agent.http).unwrap();
        let request =
            format!("GET /v1/health/service/{service}?passing&index={index} HTTP/1.0\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        Query(stream)
    }

    fn is_blocked(&self) -> bool {
        self.0.set_nonblocking(true).unwrap();
        let peeked = self.0.peek(&mut [0]);
        self.0.set_nonblocking(false).unwrap();
        peeked.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }

    /// Waits for a response with `instances` entries and returns its index.
    fn returns(self, instances: usize) -> u64 {
        self.0.set_read_timeout(Some(BOUND)).unwrap();
        let text = support::stream::text_until_closed(self.0);
        let (head, body) = text.split_once("\r\n\r\n").expect(&text);
        let entries: Vec<Value> = serde_json::from_str(body).expect(&text);
        assert_eq!(entries.len(), instances, "{text}");
        let index = head
            .lines()
            .find_map(|line| line.strip_prefix("X-Consul-Index: "));
        index.and_then(|index| index.parse().ok()).expect(head)
    }
}

fn register(agent: &Agent, name: &str) {
    let check = json!({"TTL": "1h", "Status": "passing"});
    put(
        agent,
        "service/register",
        &json!({"Name": name, "Port": 80, "Check": check}),
    );
}

fn fail(agent: &Agent, name: &str) {
    put(agent, &format!("check/fail/service:{name}"), &Value::Null);
}

fn await_passing(agent: &Agent, name: &str, count: usize) {
    poll("the passing instances", || {
        let entries = get(agent, &format!("health/service/{name}?passing"));
        (entries.as_array()?.len() == count).then_some(())
    });
}

#[test]
fn a_watcher_follows_a_service_from_its_registration_to_its_members_death() {
    let [mut owner, reader, _witness] = Cluster::new(&[]).start();
    reader.wait_for_status("/v1/catalog/nodes", 200);
    let mut index = Query::send(&reader, "web", 0).returns(0);
    let mut after = |change: &dyn Fn(), instances| {
        let query = Query::send(&reader, "web", index);
        change();
        let previous = std::mem::replace(&mut index, query.returns(instances));
        assert!(index > previous);
    };
    after(&|| register(&owner, "web"), 1);
    after(&|| put(&owner, "service/deregister/web", &Value::Null), 0);
    after(&|| register(&owner, "web"), 1);
    let maintain = |length: &str| {
        let answer = owner.post("/v1/maintenance", &json!({"for": length}).to_string());
        assert_eq!(answer.unwrap().status, 200);
    };
    after(&|| maintain("10m"), 0);
    // The shortened window expires without another request.
    after(&|| maintain("1s"), 1);

    // With an instance on an alive member, the suspicion does not show as a step of its own.
    register(&reader, "web");
    let query = Query::send(
        &reader,
        "web",
        Query::send(&reader, "web", index).returns(2),
    );
    owner.kill();
    query.returns(1);
}

#[test]
fn tagged_addresses_survive_a_crash_and_reach_other_members() {
    let dir = Dir::new();
    let start = || Agent::start("n1", &["--data-dir", &dir.path("data")]);
    let tagged = json!({"grpc": {"Address": "grpc://192.0.2.1:9000", "Port": 9000}});
    let mut owner = start();
    put(
        &owner,
        "service/register",
        &json!({"Name": "web", "TaggedAddresses": tagged}),
    );
    owner.kill();
    let owner = start();
    let reader = Agent::start("n2", &["--join", &owner.gossip]);
    await_passing(&reader, "web", 1);
    let service = &get(&reader, "health/service/web")[0]["Service"];
    assert_eq!(
        [&service["TaggedAddresses"], &service["Meta"]],
        [&tagged, &json!({})]
    );
}

#[test]
fn an_index_from_another_agent_or_an_earlier_run_gets_a_higher_one() {
    let dir = Dir::new();
    let start = || Agent::start("n1", &["--data-dir", &dir.path("data")]);
    let (mut first, other) = (start(), Agent::start("n2", &[]));
    let [own, foreign] = [&first, &other].map(|agent| Query::send(agent, "web", 0).returns(0));
    assert!(Query::send(&first, "web", foreign).returns(0) > foreign);
    assert_eq!(Query::send(&other, "web", own).returns(0), foreign);
    first.kill();
    assert!(Query::send(&start(), "web", own).returns(0) > own);
}

/// Dubbo's and Seata's watchers ignore a response unless its index is higher.
#[test]
fn a_watcher_that_needs_higher_indexes_follows_changes_across_agents() {
    let agents = pair();
    let (mut index, mut count) = (0, 0);
    let add = |count: &mut usize| {
        *count += 1;
        let body = json!({"Name": "web", "ID": format!("w{count}")});
        put(&agents[*count % 2], "service/register", &body);
    };
    for agent in agents.iter().cycle().take(6) {
        // This change happens while the watcher moves.
        add(&mut count);
        await_passing(agent, "web", count);
        let moved = Query::send(agent, "web", index).returns(count);
        let query = Query::send(agent, "web", moved);
        add(&mut count);
        let changed = query.returns(count);
        assert!(index < moved && moved < changed);
        // As if this agent's clock were an hour ahead of the next one's.
        index = changed + 36_000_000 * (count as u64 % 4 / 2);
    }
}

#[test]
#[ignore = "needs consul"]
fn consul_watch_runs_its_handler_only_for_its_own_service() {
    let program = require("consul");
    let ([owner, reader], dir) = (pair(), Dir::new());
    register(&owner, "web");
    await_passing(&reader, "web", 1);
    let arguments = [
        "-i",
        "CHECKPOINT_DISABLE=1",
        &program.to_string_lossy(),
        "watch",
        &format!("-http-addr={}", reader.http),
        "-type=service",
        "-service=web",
        "-shell=false",
        "/bin/cat",
    ]
    .map(str::to_owned);
    let _watch = Program::start("env".as_ref(), &arguments, &dir);
    let runs_until = |status: &str| {
        poll("the handler", || {
            let log = fs::read_to_string(dir.path("log")).ok()?;
            log.contains(status).then(|| log.lines().count())
        })
    };
    assert_eq!(runs_until("passing"), 1);
    for name in ["db", "cache", "queue"] {
        register(&owner, name);
        await_passing(&reader, name, 1);
        fail(&owner, name);
        await_passing(&reader, name, 0);
    }
    fail(&owner, "web");
    assert_eq!(runs_until("critical"), 2);
}

#[test]
#[ignore = "slow"]
fn slow_thousands_of_queries_block_cheaply_while_other_clients_are_served() {
    let _turn = cpu::heavy();
    const WATCHERS: usize = 4200;
    // The agent must raise the customary soft limit itself.
    let limited = ["sh", "-c", r#"ulimit -Sn 1024 && exec "$@""#, "sh"];
    let agent = Starting::spawn_by(&limited, "n1", &[]).ready();
    let services = ["web", "db"].map(|name| {
        register(&agent, name);
        (name, Query::send(&agent, name, 0).returns(1))
    });
    let before = agent.resident_kib();
    let [web, db] = services.map(|(name, index)| {
        Vec::from_iter((0..WATCHERS / 2).map(|_| Query::send(&agent, name, index)))
    });
    register(&agent, "cache");
    await_passing(&agent, "cache", 1);
    assert!(web.iter().chain(&db).all(Query::is_blocked));
    let each = agent.resident_kib().saturating_sub(before) / WATCHERS as u64;
    println!("a blocking query takes {each} KiB");
    assert!(each < 48, "{each} KiB");

    for (name, queries) in [("web", web), ("db", db)] {
        assert!(queries.iter().all(Query::is_blocked));
        fail(&agent, name);
        for query in queries {
            query.returns(0);
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn open_connections_keep_no_copy_of_their_last_response() {
    const CONNECTIONS: u64 = 300;
    const TAG_BYTES: usize = 100_000;
    let agent = Agent::start("n1", &[]);
    let tags = Vec::from_iter((0..TAG_BYTES / 1000).map(|number| format!("{number:01000}")));
    put(
        &agent,
        "service/register",
        &json!({"Name": "web", "Tags": tags}),
    );
    await_passing(&agent, "web", 1);
    let before = agent.resident_kib();
    let read = |_| {
        let mut stream = TcpStream::connect(&agent.http).unwrap();
        stream.set_read_timeout(Some(BOUND)).unwrap();
        let request = "GET /v1/health/service/web HTTP/1.1\r\nHost: localhost\r\n\r\n";
        stream.write_all(request.as_bytes()).unwrap();
        stream.read_exact(&mut vec![0; TAG_BYTES]).unwrap();
        stream
    };
    let _open = Vec::from_iter((0..CONNECTIONS).map(read));
    let each = agent.resident_kib().saturating_sub(before) / CONNECTIONS;
    assert!(each < 48, "{each} KiB");
}

#[test]
fn queries_with_large_heads_have_a_lower_limit() {
    let agent = Agent::start("n1", &[]);
    // The budget holds just over 512 of these.
    let name = "w".repeat(12_000);
    let index = Query::send(&agent, &name, 0).returns(0);
    let queries = Vec::from_iter((0..530).map(|_| Query::send(&agent, &name, index)));
    let refused = poll("a refusal", || queries.iter().find(|it| !it.is_blocked()));
    let text = std::io::read_to_string(&refused.0).unwrap();
    assert!(
        text.contains(" 503 ") && text.contains("large headers"),
        "{text}"
    );
    Query::send(&agent, "web", 0).returns(0);
    assert!(queries.iter().filter(|it| it.is_blocked()).count() >= 512);
}
