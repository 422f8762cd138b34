//! Floods an agent with invalid packets and observes it.

use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rumord::protocol::Rejection;
use rumord::wire::{self, ClusterTag};

use crate::agent::Agent;
use crate::captured::{CLUSTER, Captured, news};
use crate::cases::mutation::Rng;

/// The interval between batches.
const BATCH_INTERVAL: Duration = Duration::from_millis(1);
/// The interval between HTTP requests for each path.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The paths requested during a flood.
const PATHS: [&str; 3] = ["/v1/members", "/v1/self", "/livez"];

/// The packets' content.
pub enum Payload {
    /// Mutations of real messages that no longer decode.
    Mutated(Captured),
    /// Random bytes, frames with only a valid header, and empty datagrams.
    Garbage,
}

/// The parameters of a flood.
pub struct Flood {
    /// The agent's gossip address.
    pub to: SocketAddr,
    /// The packets' content.
    pub what: Payload,
    /// The total number of datagrams.
    pub packets: u64,
    /// Datagrams per second.
    pub per_second: u64,
    /// The number of loopback source addresses, at most 250.
    pub hosts: u8,
    /// The random seed.
    pub seed: u64,
}

impl Flood {
    /// Sends all of it, and returns how long that took.
    pub fn run(&mut self) -> Duration {
        let bind = |host: u8| UdpSocket::bind(SocketAddr::from(([127, 9, 0, host], 0)));
        let sockets: Vec<_> = (1..=self.hosts).map(bind).collect();
        let mut rng = Rng::seeded(self.seed);
        let began = Instant::now();
        let mut sent = 0;
        while sent < self.packets {
            let due = (began.elapsed().as_secs_f64() * self.per_second as f64) as u64;
            while sent < due.min(self.packets) {
                let socket = &sockets[sent as usize % sockets.len()];
                let socket = socket.as_ref().expect("all of 127.0.0.0/8 is of this host");
                // A full buffer loses it, as networks do.
                let _ = socket.send_to(&self.what.next(&mut rng), self.to);
                sent += 1;
            }
            thread::sleep(BATCH_INTERVAL);
        }
        began.elapsed()
    }
}

impl Payload {
    fn next(&mut self, rng: &mut Rng) -> Vec<u8> {
        match self {
            Payload::Mutated(captured) => captured.undecodable(rng),
            Payload::Garbage => garbage(rng),
        }
    }
}

fn garbage(rng: &mut Rng) -> Vec<u8> {
    let length = rng.below(1200);
    let mut bytes = vec![rng.byte(); length];
    match rng.below(4) {
        0 => bytes.clear(),
        1 => {
            let head = wire::encode(ClusterTag::of(CLUSTER), &news());
            let head = &head[..wire::HEADER_BYTES];
            bytes.splice(0..0, head.iter().copied());
        }
        _ => {
            for _ in 0..8.min(length) {
                let place = rng.below(length);
                bytes[place] = rng.byte();
            }
        }
    }
    bytes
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
    pub rejected: Vec<(&'static str, u64)>,
    /// Probes that were answered in time, late, and not at all.
    pub probes: [u64; 3],
    /// Total suspicions and deaths.
    pub accused: [u64; 2],
}

impl AgentSnapshot {
    /// Takes a snapshot of `agent`.
    pub fn by(agent: &Agent) -> Self {
        let table = agent.members(0).expect("it serves");
        let members = table["members"].as_array().expect("a list");
        let members = members.iter();
        let count = |name: &str, label: String| agent.metric(name, &[&label]) as u64;
        let probes = |word: &str| count("rumord_probes_total", format!("outcome=\"{word}\""));
        let events = |word: &str| count("rumord_events_total", format!("kind=\"{word}\""));
        let rejected = Rejection::ALL.iter().map(|reason| {
            let word = reason.as_str();
            (
                word,
                count("rumord_rejected_total", format!("reason=\"{word}\"")),
            )
        });
        AgentSnapshot {
            members: members
                .map(|row| ["name", "generation", "address"].map(|key| row[key].to_string()))
                .map(|[name, generation, address]| (name, generation, address))
                .collect(),
            resident_kib: agent.resident_kib(),
            rejected: rejected.collect(),
            probes: ["acked", "late", "missed"].map(probes),
            accused: ["member-suspect", "member-dead"].map(events),
        }
    }

    /// The total number of dropped datagrams.
    pub fn dropped(&self) -> u64 {
        self.rejected.iter().map(|(_, count)| count).sum()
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
        let mut lengths = Vec::new();
        while !over.load(Ordering::Relaxed) && !working.is_finished() {
            for path in PATHS {
                let asked = Instant::now();
                let answer = agent.get(path).expect("it serves");
                assert_eq!(answer.status, 200, "{path}");
                lengths.push(asked.elapsed());
            }
            thread::sleep(POLL_INTERVAL);
        }
        lengths.sort();
        (working.join().expect("it only sends"), lengths)
    })
}

/// The 99th percentile.
pub fn p99(sorted: &[Duration]) -> Duration {
    let last = sorted.len().saturating_sub(1);
    sorted.get(last * 99 / 100).copied().unwrap_or_default()
}
