//! Delays and counts the datagrams between sites in user space, because not every kernel has netem.
//!
//! Each agent's IP address also has a relay socket. The packet filter redirects a datagram between
//! sites to the receiver's relay. After the delay, it is sent on from the sender's relay, and the
//! filter restores its source port.

use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;
use support::{Run, tools};

use crate::program::gossip_address;

/// The one-way delay between each two sites, in milliseconds.
pub const DELAYS: [[u64; 3]; 3] = [[0, 35, 75], [35, 0, 100], [75, 100, 0]];
const RELAY_PORT: u16 = 7999;

/// Divides the agents into sites of `site_size` for the rest of this process.
pub fn delay(site_size: usize) {
    let address = |index| {
        gossip_address(index)
            .parse::<SocketAddr>()
            .expect("an address")
    };
    let agents = Arc::<[_]>::from_iter((0..DELAYS.len() * site_size).map(address));
    let bind = |agent: &SocketAddr| UdpSocket::bind((agent.ip(), RELAY_PORT)).expect("a free port");
    let relays = Arc::<[_]>::from_iter(agents.iter().map(bind));
    let links = DELAYS
        .map(|row| row.map(|delay_ms| link(Duration::from_millis(delay_ms), Arc::clone(&relays))));

    // A thread per relay passes each datagram to the link between its sender's and receiver's sites.
    for receiver in 0..agents.len() {
        let agents = Arc::clone(&agents);
        let relays = Arc::clone(&relays);
        let links = links.clone();
        thread::spawn(move || {
            let mut buffer = [0; 2048];
            while let Ok((length, from)) = relays[receiver].recv_from(&mut buffer) {
                let sender = agents
                    .iter()
                    .position(|&agent| agent == from)
                    .expect("an agent");
                let datagram = Datagram {
                    sent_at: Instant::now(),
                    sender,
                    to: agents[receiver],
                    payload: buffer[..length].to_vec(),
                };
                links[sender / site_size][receiver / site_size]
                    .send(datagram)
                    .expect("the link runs");
            }
        });
    }

    redirect(&agents, site_size);
}

/// A datagram on its way between two sites.
struct Datagram {
    sent_at: Instant,
    /// The index of the sending agent.
    sender: usize,
    to: SocketAddr,
    payload: Vec<u8>,
}

/// Starts a thread that forwards the datagrams from one site to another after `delay`.
fn link(delay: Duration, relays: Arc<[UdpSocket]>) -> mpsc::Sender<Datagram> {
    let (queue_in, queue) = mpsc::channel::<Datagram>();
    thread::spawn(move || {
        for Datagram {
            sent_at,
            sender,
            to,
            payload,
        } in queue
        {
            thread::sleep(delay.saturating_sub(sent_at.elapsed()));
            relays[sender]
                .send_to(&payload, to)
                .expect("loopback works");
        }
    });
    queue_in
}

/// Installs the packet filter that counts the gossip and redirects it between sites.
fn redirect(agents: &[SocketAddr], site_size: usize) {
    let port = agents[0].port();
    let within_sites = String::from_iter(agents.chunks(site_size).map(|site| {
        let hosts = format!("{}-{}", site[0].ip(), site[site_size - 1].ip());
        format!("ip saddr {hosts} ip daddr {hosts} accept\n")
    }));
    nft(&format!(
        "table ip sites {{
            counter sent {{}}
            counter crossing {{}}
            chain sending {{
                type filter hook output priority 0
                udp sport {RELAY_PORT} udp sport set {port} accept
                udp dport {port} counter name sent
                {within_sites}
                udp dport {port} counter name crossing udp dport set {RELAY_PORT}
            }}
        }}"
    ));
}

/// The bytes of gossip datagrams, with their headers.
pub struct Traffic {
    pub total: f64,
    pub between_sites: f64,
}

/// The traffic so far.
pub fn traffic() -> Traffic {
    Traffic {
        total: counted_bytes("sent"),
        between_sites: counted_bytes("crossing"),
    }
}

fn counted_bytes(name: &str) -> f64 {
    let output = nft(&format!("list counter ip sites {name}"));
    let listed: Value = serde_json::from_slice(&output).expect("JSON");
    // The first entry of the list is nft's own version information.
    listed["nftables"][1]["counter"]["bytes"]
        .as_f64()
        .expect("a counter")
}

fn nft(command: &str) -> Vec<u8> {
    let output = tools::command("nft").args(["--json", command]).run();
    assert!(
        output.status.success(),
        "--sites needs root and nftables: {output:?}"
    );
    output.stdout
}
