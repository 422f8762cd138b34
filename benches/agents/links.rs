//! Delays and counts the datagrams between sites in user space, because not every kernel has netem.
//!
//! The packet filter redirects them to another port of the receiver's address. They are sent again from
//! that port of the sender's address, which the filter changes back.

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
    let bind = |it: &SocketAddr| UdpSocket::bind((it.ip(), RELAY_PORT)).expect("a free port");
    let relays = Arc::<[_]>::from_iter(agents.iter().map(bind));
    let links =
        DELAYS.map(|row| row.map(|it| link(Duration::from_millis(it), Arc::clone(&relays))));
    for receiver in 0..agents.len() {
        let (agents, relays, links) = (Arc::clone(&agents), Arc::clone(&relays), links.clone());
        thread::spawn(move || {
            let mut buffer = [0; 2048];
            while let Ok((length, from)) = relays[receiver].recv_from(&mut buffer) {
                let sender = agents.iter().position(|&it| it == from).expect("an agent");
                let datagram = (
                    Instant::now(),
                    sender,
                    agents[receiver],
                    buffer[..length].to_vec(),
                );
                links[sender / site_size][receiver / site_size]
                    .send(datagram)
                    .expect("the link runs");
            }
        });
    }
    redirect(&agents, site_size);
}

/// A datagram's time of sending, sender, destination and payload.
type Datagram = (Instant, usize, SocketAddr, Vec<u8>);

fn link(delay: Duration, relays: Arc<[UdpSocket]>) -> mpsc::Sender<Datagram> {
    let (entrance, queue) = mpsc::channel::<Datagram>();
    thread::spawn(move || {
        for (sent_at, sender, to, payload) in queue {
            thread::sleep(delay.saturating_sub(sent_at.elapsed()));
            relays[sender]
                .send_to(&payload, to)
                .expect("loopback works");
        }
    });
    entrance
}

fn redirect(agents: &[SocketAddr], site_size: usize) {
    let port = agents[0].port();
    let local = String::from_iter(agents.chunks(site_size).map(|site| {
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
                {local}
                udp dport {port} counter name crossing udp dport set {RELAY_PORT}
            }}
        }}"
    ));
}

/// The bytes of all datagrams so far, and of those between sites, with their headers.
pub fn bytes() -> [f64; 2] {
    ["sent", "crossing"].map(|name| {
        let listed: Value =
            serde_json::from_slice(&nft(&format!("list counter ip sites {name}"))).expect("JSON");
        listed["nftables"][1]["counter"]["bytes"]
            .as_f64()
            .expect("a counter")
    })
}

fn nft(command: &str) -> Vec<u8> {
    let output = tools::command("nft").args(["--json", command]).run();
    assert!(
        output.status.success(),
        "--sites needs root and nftables: {output:?}"
    );
    output.stdout
}
