//! Delays, reorders, duplicates or corrupts datagrams in user space, because not every kernel has
//! netem.
//!
//! The packet filter redirects incoming datagrams to the relay, which forwards them with the
//! original source address.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use socket2::{Domain, Socket, Type};

/// The port of agents.
pub const GOSSIP: u16 = 7480;
/// The port of the relay.
const PORT: u16 = 7999;
/// Read timeout while nothing is queued.
const IDLE: Duration = Duration::from_millis(20);
/// Queue capacity. Further datagrams are dropped.
const HELD_MAX: usize = 10_000;
const DATAGRAM_BYTES_MAX: usize = 65_536;

/// The impairments to apply.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Impairment {
    /// Minimum delay.
    pub delay: Duration,
    /// Maximum additional delay.
    pub jitter: Duration,
    /// Percentage duplicated.
    pub twice: u8,
    /// Percentage with one flipped bit.
    pub flipped: u8,
}

/// The relay of one host.
pub struct Relay {
    way: Mutex<Impairment>,
    over: AtomicBool,
}

/// Stops the relays on drop, so that a panic does not leave their thread scope waiting.
pub struct Running<'a>(pub &'a [Relay]);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let end = |relay: &Relay| relay.over.store(true, Ordering::Relaxed);
        self.0.iter().for_each(end);
    }
}

/// A queued datagram: due time, sequence number, sender and payload.
type Held = Reverse<(Instant, u64, SocketAddr, Vec<u8>)>;

impl Relay {
    pub fn new() -> Self {
        Relay {
            way: Mutex::new(Impairment::default()),
            over: AtomicBool::new(false),
        }
    }

    /// The nftables rules that redirect datagrams to the relay.
    pub fn rules() -> String {
        format!(
            "table inet ways {{\n}}\ndelete table inet ways\n\
             table inet ways {{\nchain arriving {{\n\
             type filter hook prerouting priority -150; policy accept;\n\
             iifname \"eth0\" udp dport {GOSSIP} udp dport set {PORT}\n}}\n}}\n"
        )
    }

    pub fn set(&self, way: Impairment) {
        *self.way.lock().unwrap_or_else(PoisonError::into_inner) = way;
    }

    /// Binds the relay's socket. Call inside the host's namespace.
    pub fn bind(address: IpAddr) -> UdpSocket {
        UdpSocket::bind((address, PORT)).expect("bind the relay port")
    }

    /// Forwards datagrams until [`Running`] is dropped. Call inside the host's namespace.
    pub fn run(&self, arriving: &UdpSocket, rng_seed: u64) {
        let address = arriving.local_addr().expect("read the relay address").ip();
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(rng_seed);
        let mut senders = BTreeMap::new();
        let mut held: BinaryHeap<Held> = BinaryHeap::new();
        let mut bytes = vec![0; DATAGRAM_BYTES_MAX];
        let mut count = 0;
        while !self.over.load(Ordering::Relaxed) {
            let now = Instant::now();
            while held.peek().is_some_and(|Reverse(next)| next.0 <= now) {
                if let Some(Reverse((_, _, from, datagram))) = held.pop() {
                    deliver(&mut senders, from, address, &datagram);
                }
            }
            let due = held.peek().map(|Reverse(next)| next.0 - now);
            let wait = due.unwrap_or(IDLE).clamp(Duration::from_micros(200), IDLE);
            arriving
                .set_read_timeout(Some(wait))
                .expect("set the read timeout");
            let Ok((length, from)) = arriving.recv_from(&mut bytes) else {
                continue;
            };
            let way = *self.way.lock().unwrap_or_else(PoisonError::into_inner);
            for datagram in pass(&way, &bytes[..length], &mut rng) {
                if held.len() < HELD_MAX {
                    count += 1;
                    let due = Instant::now() + way.delay + way.jitter.mul_f64(rng.random());
                    held.push(Reverse((due, count, from, datagram)));
                }
            }
        }
    }
}

/// The copies of `datagram` to deliver.
fn pass(way: &Impairment, datagram: &[u8], rng: &mut Xoshiro256PlusPlus) -> Vec<Vec<u8>> {
    let copies = 1 + usize::from(rng.random_range(0..100) < way.twice);
    let mut all = vec![datagram.to_vec(); copies];
    for copy in &mut all {
        if !copy.is_empty() && rng.random_range(0..100) < way.flipped {
            let at = rng.random_range(0..copy.len());
            copy[at] ^= 1 << rng.random_range(0..8);
        }
    }
    all
}

/// Sends a datagram to the agent with its original, non-local source address.
fn deliver(
    senders: &mut BTreeMap<SocketAddr, UdpSocket>,
    from: SocketAddr,
    to: IpAddr,
    datagram: &[u8],
) {
    let socket = senders.entry(from).or_insert_with(|| {
        let socket = Socket::new(Domain::IPV4, Type::DGRAM, None).expect("create a socket");
        socket
            .set_ip_transparent_v4(true)
            .expect("set IP_TRANSPARENT");
        socket.bind(&from.into()).expect("bind the source address");
        socket.into()
    });
    // A failed send counts as packet loss.
    let _ = socket.send_to(datagram, (to, GOSSIP));
}
