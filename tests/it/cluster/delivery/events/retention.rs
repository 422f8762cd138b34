//! Catch-up after an absence, gaps, order across restarts, and cursors from other nodes.

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use rustix::process::Signal;
use serde_json::{Value, json};
use support::catch_up::{for_each_entry, publish_many};
use support::event_log::{self, head, user_events};
use support::{Agent, BOUND, Cluster, Dir, catch_up, count, cpu, own_address, poll};

/// Starts and restarts one member with a data directory and a fixed address.
pub(super) struct Member {
    name: &'static str,
    flags: Vec<String>,
    bind: RefCell<String>,
}

impl Member {
    pub(super) fn new(name: &'static str, dir: &Dir, flags: &[&str]) -> Self {
        let (data, bind) = (dir.path(name), own_address().to_string());
        let own = ["--data-dir", &data];
        let flags = own
            .iter()
            .chain(flags)
            .map(|&flag| flag.to_owned())
            .collect();
        Member {
            name,
            flags,
            bind: bind.into(),
        }
    }

    pub(super) fn start(&self) -> Agent {
        let bind = self.bind.take();
        let flags = self
            .flags
            .iter()
            .map(String::as_str)
            .chain(["--bind", &bind]);
        let agent = Agent::start(self.name, &flags.collect::<Vec<_>>());
        self.bind.replace(agent.gossip.clone());
        agent.wait_for_status("/readyz", 200);
        agent
    }
}

pub(super) fn terminate(agent: &mut Agent) {
    agent.signal(Signal::TERM);
    agent.wait_for_end();
}

fn get(agent: &Agent, path: &str) -> Value {
    serde_json::from_str(&agent.get(path).unwrap().body).unwrap()
}

/// Publishes an event and returns its path.
pub(super) fn publish(agent: &Agent, payload: &str) -> String {
    let body = json!({ "name": "deploy", "payload": payload }).to_string();
    let answer = agent.post("/v1/events", &body).unwrap();
    assert_eq!(answer.status, 201, "{}", answer.body);
    let accepted: Value = answer.json();
    format!("/v1/events/{}", accepted["id"])
}

pub(super) fn wait_for_payloads(agent: &Agent, count: usize) -> Vec<Value> {
    let events = poll("the events", || {
        Some(user_events(agent)).filter(|all| all.len() >= count)
    });
    events
        .iter()
        .map(|event| event["payload"].clone())
        .collect()
}

/// The type of the first message of a stream resumed at `cursor`.
fn first_sse_event(agent: &Agent, query: &str, cursor: u64) -> String {
    let mut stream = TcpStream::connect(&agent.http).unwrap();
    stream.set_read_timeout(Some(BOUND)).unwrap();
    let request = format!(
        "GET /v1/events?{query} HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\
         Last-Event-ID: {cursor}\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).unwrap();
    let mut lines = BufReader::new(stream)
        .lines()
        .map_while(Result::ok)
        .take(40);
    let kind = lines.find_map(|line| Some(line.strip_prefix("event: ")?.to_owned()));
    kind.unwrap()
}

/// hashicorp/serf#465, #692, AgentWorkforce/relay#1607: a node that restarted got old events again.
#[test]
fn events_from_eight_generations_arrive_in_order() {
    let dir = Dir::new();
    let seed = Member::new("n3", &dir, &[]).start();
    // Each leave waits out its timeout for the killed receiver.
    let flags = ["--join", &seed.gossip, "--leave-timeout", "500ms"];
    let [n1, n2] = ["n1", "n2"].map(|name| Member::new(name, &dir, &flags));
    let (mut sender, mut receiver) = (n1.start(), n2.start());
    publish(&sender, "0");
    wait_for_payloads(&receiver, 1);
    receiver.kill();
    let mut paths = Vec::new();
    for n in 1..=8 {
        paths.push(publish(&sender, &n.to_string()));
        match n % 4 {
            0 => terminate(&mut sender),
            _ => sender.kill(),
        }
        sender = n1.start();
    }
    publish(&sender, "9");
    let receiver = n2.start();
    let expected: Vec<String> = (0..=9).map(|n| n.to_string()).collect();
    for agent in [&receiver, &seed] {
        assert_eq!(wait_for_payloads(agent, 10), expected);
        assert_eq!(agent.metric("rumord_events_lost_total", &[]), 0.0);
    }
    poll("acknowledgement of the oldest generation", || {
        (get(&sender, &paths[0])["delivered"] == json!(["n1", "n2", "n3"])).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn slow_a_member_catches_up_on_more_bytes_than_fit_in_memory() {
    let _turn = cpu::heavy();
    catch_up::run(Dir::new(), 600, 65_000);
}

#[test]
#[ignore = "slow"]
fn slow_a_member_catches_up_on_200_000_events_in_bounded_memory() {
    let _turn = cpu::heavy();
    let report = catch_up::run(Dir::new(), 200_000, 100);
    println!(
        "caught up in {:.1?}, peak MiB {:?}",
        report.catch_up, report.peak_mib
    );
    // The events alone would take about 100 MiB in the log and the cache.
    assert!(report.peak_mib.iter().all(|&mib| mib < 96), "{report:?}");
}

#[test]
fn expired_events_are_reported_as_a_gap() {
    let dir = Dir::new();
    let n1 = Member::new("n1", &dir, &["--event-retention-size", "1MiB"]);
    let mut sender = n1.start();
    let (config, handled) = (dir.path("n2.toml"), dir.path("handled"));
    let handler = format!(
        "[[handler]]\nname = 'gaps'\nkinds = ['gap']\ncommand = ['sh', '-c', 'cat > {handled}']\n"
    );
    std::fs::write(&config, handler).unwrap();
    let n2 = Member::new("n2", &dir, &["--join", &sender.gossip, "--config", &config]);
    let mut receiver = n2.start();
    publish(&sender, "first");
    wait_for_payloads(&receiver, 1);
    terminate(&mut receiver);
    publish_many(&sender, 40, 65_000);
    let last = publish(&sender, "last");
    // The restart empties the sender's cache of everything that the disk no longer holds.
    terminate(&mut sender);
    sender = n1.start();

    receiver = n2.start();
    let entries = poll("the last event", || {
        let mut entries = Vec::new();
        for_each_entry(&receiver, 65_000, |entry| entries.push(entry.clone()));
        (entries.last()?["payload"] == "last").then_some(entries)
    });
    let gap = &entries[1];
    assert_eq!([&gap["kind"], &gap["origin"]], ["gap", "n1"]);
    assert_eq!(gap["first_sequence"], 2);
    let lost_upto = gap["last_sequence"].as_u64().unwrap();
    let rest = entries[2..]
        .iter()
        .filter_map(|entry| entry["sequence"].as_u64());
    assert_eq!(
        rest.collect::<Vec<_>>(),
        (lost_upto + 1..=42).collect::<Vec<_>>()
    );
    assert_eq!(first_sse_event(&receiver, "kind=gap&name=deploy", 0), "gap");
    poll("the metric", || {
        (receiver.metric("rumord_events_lost_total", &[]) as u64 == lost_upto - 1).then_some(())
    });
    let delivered: Value = poll("the handler", || {
        serde_json::from_slice(&std::fs::read(&handled).ok()?).ok()
    });
    assert_eq!(delivered["last_sequence"], lost_upto);

    // The sender learns of the gap, and does so again after both have restarted.
    let reported = json!([{
        "member": "n2", "origin": "n1", "origin_generation": gap["origin_generation"],
        "first_sequence": 2, "last_sequence": lost_upto,
    }]);
    let gaps = |sender: &Agent| {
        poll("the acknowledgement", || {
            let state = get(sender, &last);
            (state["delivered"] == json!(["n1", "n2"])).then(|| state["gaps"].clone())
        })
    };
    assert_eq!(gaps(&sender), reported);
    sender.kill();
    receiver.kill();
    let (sender, _receiver) = (n1.start(), n2.start());
    assert_eq!(gaps(&sender), reported);
}

#[test]
fn a_cursor_or_index_from_another_node_is_recognised() {
    let agents = Cluster::new(&[]).start::<2>();
    let cursors = agents.each_ref().map(head);
    publish_many(&agents[0], 10, 1);
    let indexes = agents.each_ref().map(|agent| {
        wait_for_payloads(agent, 10);
        get(agent, "/v1/members")["index"].clone()
    });
    for (own, other) in [(0, 1), (1, 0)] {
        let agent = &agents[own];
        assert_eq!(first_sse_event(agent, "kind=user", cursors[own]), "user");
        assert_eq!(first_sse_event(agent, "kind=user", cursors[other]), "reset");
        let path = format!("/v1/members?index={}&wait=10m", indexes[other]);
        let table = get(agent, &path);
        assert_eq!(count(&table, "dead"), 0);
        assert_ne!(table["index"], indexes[other]);
    }
}

/// Logs more health changes than fit in memory or in a stored log of 1 MiB.
fn flood_with_health_changes(agent: &Agent) {
    let end = head(agent) + rumord::internals::node::EVENTS_MAX as u64 + 1000;
    for status in ["passing", "critical"].iter().cycle() {
        let before = head(agent);
        if before > end {
            return;
        }
        let answer = agent.put(
            "/v1/self/checks/disk",
            &json!({ "status": status }).to_string(),
        );
        assert_eq!(answer.unwrap().status, 204);
        poll("health entries", || (head(agent) > before).then_some(()));
    }
}

/// Writes settings with a node check that decides the health of 400 instances.
fn busy_config(dir: &Dir) -> String {
    let services = (0..400).map(|n| format!("[[service]]\nname = 'web'\nid = 'w{n}'\nport = 1\n"));
    let text = services.collect::<String>() + "[[check]]\nname = 'disk'\nttl = '1h'\n";
    let path = dir.path("busy.toml");
    std::fs::write(&path, text).unwrap();
    path
}

#[test]
#[ignore = "slow"]
fn slow_health_changes_do_not_reset_a_reader_of_user_events() {
    let _turn = cpu::heavy();
    let dir = Dir::new();
    let (config, data) = (busy_config(&dir), dir.path("n1"));
    for storage in [
        &[][..],
        &["--data-dir", &data, "--event-retention-size", "1MiB"],
    ] {
        let agent = Agent::start("n1", &[&["--config", &config], storage].concat());
        let start = head(&agent);
        publish(&agent, "first");
        let middle = head(&agent);
        flood_with_health_changes(&agent);
        publish(&agent, "last");
        for (cursor, payload) in [(start, "first"), (middle, "last")] {
            let page = event_log::page(&agent, &format!("kind=user,gap&after={cursor}"));
            assert_eq!(page["events"][0]["payload"], payload);
            assert_eq!(page["reset"], Value::Null);
        }
        assert_eq!(
            first_sse_event(&agent, "kind=service-health", middle),
            "reset"
        );
    }
}
