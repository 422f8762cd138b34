//! Traffic totals of a simulated cluster.

use rumord::protocol::{Direction, Transport};
use rumord::wire::SEALING_BYTES;

use crate::engine::world::World;

/// IPv4 and UDP headers of one datagram.
const HEADER_BYTES: u64 = 28;

/// The traffic sent by all members of an unencrypted cluster.
#[derive(Clone, Copy)]
pub struct Traffic {
    pub datagrams: u64,
    /// Datagrams with their headers, plus TCP payload.
    pub bytes: u64,
}

impl Traffic {
    pub fn of(world: &World) -> Self {
        let tally = world.tally();
        let streams = world.total(|stats| stats.bytes.get((Direction::Sent, Transport::Stream)));
        Traffic {
            datagrams: tally.sent,
            bytes: tally.bytes + HEADER_BYTES * tally.sent + streams,
        }
    }

    pub fn since(self, earlier: Traffic) -> Self {
        Traffic {
            datagrams: self.datagrams - earlier.datagrams,
            bytes: self.bytes - earlier.bytes,
        }
    }

    /// The bytes with the overhead of encrypting each datagram.
    pub fn encrypted_bytes(self) -> u64 {
        self.bytes + self.datagrams * SEALING_BYTES as u64
    }
}
