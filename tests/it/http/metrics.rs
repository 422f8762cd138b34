//! The Prometheus metrics of a running agent.

mod reference;
mod shipped;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use support::tools::{clean, require, run};
use support::{Agent, BOUND, count, cpu, poll};

/// Number of random requests, none of which may create a series.
const REQUESTS: usize = 10_000;
/// Requests pipelined on one connection.
const PIPELINED: usize = 100;
/// The required metrics: name, type and one label.
const PROMISED: [(&str, &str, &str); 17] = [
    ("rumord_members", "gauge", "status=\"alive\""),
    (
        "rumord_probes_total",
        "counter",
        "kind=\"direct\",outcome=\"acked\"",
    ),
    ("rumord_probe_rtt_seconds", "histogram", ""),
    ("rumord_suspicions_total", "counter", "outcome=\"raised\""),
    ("rumord_refutations_total", "counter", ""),
    ("rumord_detection_seconds", "histogram", ""),
    ("rumord_convergence_seconds", "histogram", ""),
    (
        "rumord_messages_total",
        "counter",
        "direction=\"sent\",kind=\"ping\",transport=\"datagram\"",
    ),
    (
        "rumord_bytes_total",
        "counter",
        "direction=\"received\",transport=\"stream\"",
    ),
    ("rumord_rejected_total", "counter", "reason="),
    ("rumord_timer_lateness_seconds", "histogram", ""),
    ("rumord_local_health", "gauge", ""),
    ("rumord_agreement_ratio", "gauge", ""),
    ("rumord_queue_length", "gauge", "queue=\"updates\""),
    ("rumord_events_total", "counter", "kind=\"member-up\""),
    (
        "rumord_idempotency_total",
        "counter",
        "outcome=\"replayed\"",
    ),
    ("rumord_build_info", "gauge", "version="),
];
const PROCESS: [&str; 7] = [
    "cpu_seconds_total",
    "resident_memory_bytes",
    "virtual_memory_bytes",
    "open_fds",
    "max_fds",
    "threads",
    "start_time_seconds",
];

fn metrics(agent: &Agent) -> String {
    agent.get("/metrics").unwrap().body
}

/// The names of series with their labels, without values.
fn series(text: &str) -> BTreeSet<String> {
    let samples = text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    let series = samples.map(|line| line.rsplit_once(' ').unwrap().0.to_owned());
    series.collect()
}

/// The type of each metric that has one.
fn types(text: &str) -> BTreeMap<&str, &str> {
    let lines = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    lines.filter_map(|line| line.split_once(' ')).collect()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn required_metrics_exist_from_the_start() {
    let agent = Agent::start("n1", &[]);
    let text = metrics(&agent);
    let types = types(&text);
    for (name, kind, labels) in PROMISED {
        assert_eq!(types.get(name), Some(&kind), "{name}");
        assert!(
            text.contains(&format!("# HELP {name} ")),
            "{name} has no help"
        );
        let sample = match kind {
            "histogram" => format!("{name}_count"),
            _ => name.to_owned(),
        };
        let held = series(&text);
        let found = held
            .iter()
            .any(|series| series.starts_with(&sample) && series.contains(labels));
        assert!(found, "{name} with {labels:?}");
        if kind == "histogram" {
            assert!(text.contains(&format!("{name}_bucket{{le=\"+Inf\"}}")));
        }
    }
    for name in PROCESS {
        assert!(text.contains(&format!("\nprocess_{name} ")), "{name}");
    }
}

/// Label cardinality is fixed. See prometheus/consul_exporter#213.
#[test]
#[ignore = "slow"]
fn slow_neither_members_nor_requests_add_a_series() {
    let _turn = cpu::heavy();
    let first = Agent::start("n1", &[]);
    let alone = series(&metrics(&first));
    let join = ["--join", first.gossip.as_str()];
    let others = ["n2", "n3", "n4", "n5"].map(|name| Agent::start(name, &join));
    first.wait_for("five alive", |table| count(table, "alive") == 5);
    assert_eq!(series(&metrics(&first)), alone, "with five members");
    let mut random = Random(0x9e37_79b9_7f4a_7c15);
    for _ in 0..REQUESTS / PIPELINED {
        send(&first.http, &mut random);
    }
    drop(others);
    first.wait_for("four dead", |table| count(table, "dead") == 4);
    let after = series(&metrics(&first));
    assert_eq!(after, alone, "after random requests and four deaths");
}

/// Xorshift: the same requests in every run.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % limit as u64) as usize
    }

    fn of<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.below(choices.len())]
    }

    fn word(&mut self) -> String {
        let length = 1 + self.below(12);
        (0..length)
            .map(|_| char::from(b'a' + self.below(26) as u8))
            .collect()
    }
}

/// Sends random requests on one connection, and reads what comes back.
fn send(address: &str, random: &mut Random) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(BOUND)).unwrap();
    stream
        .set_write_timeout(Some(Duration::from_secs(5)))
        .unwrap();
    let requests: String = (1..=PIPELINED)
        .map(|number| request(random, address, number == PIPELINED))
        .collect();
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    let reading = std::thread::spawn(move || {
        let mut answers = 0;
        let mut line = Vec::new();
        // Bodies are skipped. The server may close the connection early.
        while reader
            .read_until(b'\n', &mut line)
            .is_ok_and(|read| read > 0)
        {
            answers += usize::from(line.starts_with(b"HTTP/1.1 "));
            line.clear();
        }
        answers
    });
    // The server may close the connection before reading everything.
    let _ = stream.write_all(requests.as_bytes());
    assert!(reading.join().unwrap() > 0, "nothing was answered");
}

/// Generates a plausible request.
fn request(random: &mut Random, address: &str, last: bool) -> String {
    let method = random.of(&[
        "GET", "GET", "GET", "PUT", "POST", "DELETE", "HEAD", "OPTIONS",
    ]);
    let known = random.of(&[
        "/v1/members",
        "/v1/members/n1",
        "/v1/events",
        "/v1/self/tags",
        "/v1/keys",
        "/v1/outbox",
        "/metrics",
        "/livez",
        "/",
    ]);
    let path = match random.below(3) {
        0 => known.to_owned(),
        1 => format!("{known}?{}={}", random.word(), random.word()),
        _ => format!("/v1/{}/{}", random.word(), random.word()),
    };
    let host = match random.below(4) {
        0 => format!("{}.example", random.word()),
        _ => address.to_owned(),
    };
    let key = random.word();
    let body = match method {
        "PUT" | "POST" => random.of(&["{}", "[]", "{\"name\": \"x\"}", "nonsense"]),
        _ => "",
    };
    let close = if last { "Connection: close\r\n" } else { "" };
    format!(
        "{method} {path} HTTP/1.1\r\nHost: {host}\r\nIdempotency-Key: {key}\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n{close}\r\n{body}",
        body.len()
    )
}

#[test]
#[ignore = "needs promtool"]
fn metrics_pass_promtool() {
    require("promtool");
    let agent = Agent::start("n1", &[]);
    let said = clean(&run("promtool", &["check", "metrics"], &metrics(&agent)));
    assert_eq!(said, "");
}

#[test]
fn each_health_event_is_counted_once() {
    let agent = Agent::start("n1", &["--service", "web=80"]);
    for line in ["service disable web", "service enable web"] {
        assert!(agent.command_line(line).status.success());
    }
    let counted = poll("both events", || {
        Some(agent.metric("rumord_events_total", &["service-health"])).filter(|&it| it >= 2.0)
    });
    assert_eq!(counted, 2.0);
}
