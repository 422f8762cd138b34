//! Resource exhaustion on one host: ephemeral ports and slow HTTP clients.

use std::io::Write;
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::thread;
use std::time::{Duration, Instant};

use super::api;

/// The reduced ephemeral port range.
const RANGE: std::ops::RangeInclusive<u16> = 50_000..=50_007;
/// Timeout for occupying the range.
const TAKEN_WITHIN: Duration = Duration::from_secs(5);
const RANGE_FILE: &str = "/proc/sys/net/ipv4/ip_local_port_range";
/// The start of an endless request head.
const HEAD: &[u8] = b"GET /v1/members HTTP/1.1\r\nHost: 127.0.0.1\r\nX-Padding: ";
const BYTE_EVERY: Duration = Duration::from_secs(1);
/// Polling interval of the stop condition.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The occupied ports, and the original range to restore.
pub struct NoPorts {
    before: String,
    streams: Vec<TcpListener>,
    datagrams: Vec<UdpSocket>,
}

impl NoPorts {
    /// Occupies all ephemeral ports. Call inside the host's namespace.
    pub fn take() -> Self {
        let before = std::fs::read_to_string(RANGE_FILE).expect("read the port range");
        let range = format!("{} {}", RANGE.start(), RANGE.end());
        std::fs::write(RANGE_FILE, range).expect("set the port range");
        let mut taken = NoPorts {
            before,
            streams: Vec::new(),
            datagrams: Vec::new(),
        };
        let begun = Instant::now();
        // An existing connection may release its port later.
        while TcpStream::connect(api::ADDRESS).is_ok() || taken.streams.is_empty() {
            assert!(begun.elapsed() < TAKEN_WITHIN, "a port is still free");
            taken.take_free();
            thread::sleep(POLL_INTERVAL);
        }
        taken
    }

    /// Binds the ports that are still free.
    fn take_free(&mut self) {
        let streams = RANGE.filter_map(|port| TcpListener::bind(("0.0.0.0", port)).ok());
        self.streams.extend(streams);
        let datagrams = RANGE.filter_map(|port| UdpSocket::bind(("0.0.0.0", port)).ok());
        self.datagrams.extend(datagrams);
    }

    /// Releases the ports. Call inside the host's namespace.
    pub fn release(self) {
        std::fs::write(RANGE_FILE, self.before.trim()).expect("set the port range");
    }
}

/// Slow clients, inside the host's namespace, until `is_over`.
pub fn slow_clients(clients: usize, is_over: impl Fn() -> bool) {
    let mut streams: Vec<(TcpStream, usize)> = Vec::new();
    while !is_over() {
        // Reconnect the clients that the agent has disconnected.
        while streams.len() < clients {
            match TcpStream::connect(api::ADDRESS) {
                Ok(stream) => streams.push((stream, 0)),
                Err(_) => break,
            }
        }
        streams.retain_mut(|(stream, sent)| {
            let byte = HEAD.get(*sent).copied().unwrap_or(b'x');
            *sent += 1;
            stream.write_all(&[byte]).is_ok()
        });
        let mut slept = Duration::ZERO;
        while slept < BYTE_EVERY && !is_over() {
            thread::sleep(POLL_INTERVAL);
            slept += POLL_INTERVAL;
        }
    }
}
