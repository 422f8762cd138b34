//! Links with a limited packet rate and a bounded queue.

use std::net::SocketAddr;
use std::time::Duration;

use rumord::time::Instant;

use crate::net::rules::Hosts;

/// A drop-tail queue shared by all datagrams from one set of hosts to another. TCP bypasses it.
#[derive(Clone, Debug)]
pub struct Bottleneck {
    from: Hosts,
    to: Hosts,
    packet_time: Duration,
    capacity: u32,
    /// The time at which the last queued datagram departs.
    empty_at: Instant,
}

impl Bottleneck {
    /// Creates a link that forwards one datagram per `packet_time` and queues up to `capacity`.
    #[must_use]
    pub fn new(from: Hosts, to: Hosts, packet_time: Duration, capacity: u32) -> Self {
        Bottleneck {
            from,
            to,
            packet_time,
            capacity,
            empty_at: Instant::ORIGIN,
        }
    }

    pub(super) fn carries(&self, from: SocketAddr, to: SocketAddr) -> bool {
        self.from.contain(from) && self.to.contain(to)
    }

    /// Queues a datagram and returns its departure time, or `None` if the queue is full.
    pub(super) fn enqueue(&mut self, now: Instant) -> Option<Instant> {
        let departure = self.empty_at.max(now) + self.packet_time;
        if departure.since(now) > self.packet_time.saturating_mul(self.capacity) {
            return None;
        }
        self.empty_at = departure;
        Some(departure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_datagrams_until_it_drains() {
        let ms = Duration::from_millis(1);
        let at = |n: u32| Instant::ORIGIN + n * ms;
        let mut link = Bottleneck::new(Hosts::All, Hosts::All, ms, 2);
        let departures = [0, 0, 0, 1, 9].map(|n| link.enqueue(at(n)));
        let expected = [Some(1), Some(2), None, Some(3), Some(10)];
        assert_eq!(departures, expected.map(|n| n.map(at)));
    }
}
