//! Link properties that depend on the hosts: latency between zones, and temporary impairments.
//!
//! A push is a datagram sent only to spread gossip, as opposed to a probe that carries some along.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::link::{Latency, Link};
use super::rules::Hosts;

/// The bits of an IPv4 address that number a host in 10.0.0.0/8.
const HOST_MASK: u32 = 0x00ff_ffff;

/// A fault that changes incoming packets without dropping them.
#[derive(Clone, Copy, Debug)]
pub enum Impairment {
    /// A fixed delay plus a uniformly distributed one.
    Delay { fixed: Duration, jitter: Duration },
    /// The share of datagrams that arrive twice.
    Duplicate(f64),
    /// The share of datagrams that are corrupted.
    Corrupt(f64),
}

/// The payload sent in a network with zones, over UDP and TCP.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct ZoneTraffic {
    pub bytes: u64,
    /// The part that went to another zone.
    pub crossing_bytes: u64,
    /// The pushes among that part, including those of the broadcast tree.
    pub crossing_pushes: u64,
}

/// Adjustments to the network's default link.
#[derive(Default)]
pub struct Topology {
    /// The zone of each host, starting with 10.0.0.1. Later hosts repeat the sequence.
    pub zones: Vec<usize>,
    /// The latency by source and destination zone.
    pub latencies: Vec<Vec<Latency>>,
    /// Added delays between two groups of hosts, in both directions, by an id of the caller's choice.
    pub detours: BTreeMap<u64, ([Hosts; 2], Duration)>,
    /// The active impairments and their receivers, by an id of the caller's choice.
    pub impairments: BTreeMap<usize, (Hosts, Impairment)>,
    pub traffic: ZoneTraffic,
}

impl Topology {
    /// Adapts `link` to the path between two hosts.
    pub fn adjust(&self, mut link: Link, from: SocketAddr, to: SocketAddr) -> Link {
        if let (Some(from), Some(to)) = (self.zone(from), self.zone(to)) {
            link.latency = self.latencies[from][to];
        }

        for ([one, other], delay) in self.detours.values() {
            if (one.contain(from) && other.contain(to)) || (other.contain(from) && one.contain(to))
            {
                lengthen(&mut link.latency, *delay);
            }
        }

        for (_, impairment) in self
            .impairments
            .values()
            .filter(|(hosts, _)| hosts.contain(to))
        {
            match *impairment {
                Impairment::Delay { fixed, jitter } => {
                    lengthen(&mut link.latency, fixed);
                    // The jitter reuses the uniform delay of reordering, applied to every datagram.
                    link.reordered = 1.0;
                    link.reordered_by += jitter;
                }
                Impairment::Duplicate(share) => link.duplicated = link.duplicated.max(share),
                Impairment::Corrupt(share) => link.corrupted = link.corrupted.max(share),
            }
        }
        link
    }

    /// Counts a message of `bytes`.
    pub fn count(&mut self, from: SocketAddr, to: SocketAddr, bytes: usize, is_push: bool) {
        self.traffic.bytes += bytes as u64;
        if self.zone(from) != self.zone(to) {
            self.traffic.crossing_bytes += bytes as u64;
            self.traffic.crossing_pushes += u64::from(is_push);
        }
    }

    /// The zone of a host, from the last three bytes of its address. `None` without zones, or for IPv6.
    pub fn zone(&self, address: SocketAddr) -> Option<usize> {
        let IpAddr::V4(ip) = address.ip() else {
            return None;
        };
        let host = (ip.to_bits() & HOST_MASK).checked_sub(1)? as usize;
        Some(self.zones[host.checked_rem(self.zones.len())?])
    }
}

/// Adds a `fixed` delay. The spread of a lognormal delay grows with its median, so `sigma` shrinks
/// to keep the jitter about the same.
fn lengthen(latency: &mut Latency, fixed: Duration) {
    let median = latency.median + fixed;
    if !median.is_zero() {
        latency.sigma *= latency.median.div_duration_f64(median);
    }
    latency.median = median;
}
