//! Floods an agent with invalid packets and observes it.

use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::{Agent, sum_metric};

/// The interval between batches.
const BATCH_INTERVAL: Duration = Duration::from_millis(1);
/// The interval between HTTP requests for each path.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The paths requested during a flood.
const PATHS: [&str; 3] = ["/v1/members", "/v1/self", "/livez"];

/// Generates the content of each datagram.
pub type Payload = Box<dyn FnMut() -> Vec<u8> + Send>;

/// The parameters of a flood.
pub struct Flood {
    /// The agent's gossip address.
    pub to: SocketAddr,
    /// The packets' content.
    pub payload: Payload,
    /// The total number of datagrams.
    pub packets: u64,
    /// Datagrams per second.
    pub per_second: u64,
    /// The number of loopback source addresses, at most 250.
    pub hosts: u8,
}

impl Flood {
    /// Sends all datagrams and returns how long that took.
    pub fn run(&mut self) -> Duration {
        let bind = |host: u8| UdpSocket::bind(SocketAddr::from(([127, 9, 0, host], 0)));
        let sockets: Vec<_> = (1..=self.hosts).map(bind).collect();

        let began = Instant::now();
        let mut sent = 0;
        while sent < self.packets {
            let due = (began.elapsed().as_secs_f64() * self.per_second as f64) as u64;
            while sent < due.min(self.packets) {
                let socket = &sockets[sent as usize % sockets.len()];
                let socket = socket.as_ref().expect("bind a loopback address");
                // A full buffer counts as packet loss.
                let _ = socket.send_to(&(self.payload)(), self.to);
                sent += 1;
            }
            thread::sleep(BATCH_INTERVAL);
        }
        began.elapsed()
    }
}

/// A snapshot of an agent's members and metrics.
#[derive(Clone, PartialEq, Debug)]
pub struct AgentSnapshot {
    /// Member names, generations and addresses. Incarnations are omitted because a lost ack can
    /// raise them.
    pub members: Vec<(String, String, String)>,
    /// Resident memory.
    pub resident_kib: u64,
    /// Dropped datagrams, by reason.
    pub rejected: BTreeMap<String, u64>,
    /// Probes that were answered in time, late, and not at all.
    pub probes: [u64; 3],
    /// Total suspicions and deaths.
    pub verdicts: [u64; 2],
}

impl AgentSnapshot {
    /// Takes a snapshot of `agent`.
    pub fn of(agent: &Agent) -> Self {
        let table = agent.members(0).expect("GET /v1/members");
        let members = table["members"].as_array().expect("`members` is a list");
        let members = members.iter();
        let metrics = agent.get("/metrics").expect("GET /metrics").body;
        let count = |name: &str, label: String| sum_metric(&metrics, name, &[&label]) as u64;
        let probes = |word: &str| count("rumord_probes_total", format!("outcome=\"{word}\""));
        let events = |word: &str| count("rumord_events_total", format!("kind=\"{word}\""));
        let rejected = metrics.lines().filter_map(|line| {
            let series = line.strip_prefix("rumord_rejected_total{reason=\"")?;
            let (reason, total) = series.split_once("\"} ")?;
            Some((reason.to_owned(), total.parse().expect(line)))
        });
        AgentSnapshot {
            members: members
                .map(|row| ["name", "generation", "address"].map(|key| row[key].to_string()))
                .map(|[name, generation, address]| (name, generation, address))
                .collect(),
            resident_kib: agent.resident_kib(),
            rejected: rejected.collect(),
            probes: ["acked", "late", "missed"].map(probes),
            verdicts: ["member-suspect", "member-dead"].map(events),
        }
    }

    /// The total number of dropped datagrams.
    pub fn dropped(&self) -> u64 {
        self.rejected.values().sum()
    }
}

/// Polls the agent over HTTP while `work` runs. Returns its result and the sorted latencies.
pub fn poll_during<T: Send>(agent: &Agent, work: impl FnOnce() -> T + Send) -> (T, Vec<Duration>) {
    let over = AtomicBool::new(false);
    thread::scope(|scope| {
        let working = scope.spawn(|| {
            let done = work();
            over.store(true, Ordering::Relaxed);
            done
        });
        let mut latencies = Vec::new();
        while !over.load(Ordering::Relaxed) && !working.is_finished() {
            for path in PATHS {
                let asked = Instant::now();
                let answer = agent.get(path).expect(path);
                assert_eq!(answer.status, 200, "{path}");
                latencies.push(asked.elapsed());
            }
            thread::sleep(POLL_INTERVAL);
        }
        latencies.sort();
        (working.join().expect("the flood panicked"), latencies)
    })
}

/// The 99th percentile.
pub fn p99(sorted: &[Duration]) -> Duration {
    let last = sorted.len().saturating_sub(1);
    sorted.get(last * 99 / 100).copied().unwrap_or_default()
}
