//! Traffic totals of a simulated cluster.

use rumord::protocol::{Direction, Stats, Transport};
use rumord::wire::{MessageKind, SEALING_BYTES};

use crate::engine::world::World;

/// IPv4 and UDP headers of one datagram.
const HEADER_BYTES: u64 = 28;
/// IPv4 and TCP headers of one segment, with timestamps.
const SEGMENT_HEADER_BYTES: u64 = 52;
const SEGMENT_PAYLOAD_BYTES: u64 = 1448;
/// A connection with one request and one reply takes about ten segments to open, use and close.
const SEGMENTS_PER_FRAME: u64 = 5;

/// The bytes that an unencrypted node would have sent with encryption and all headers.
pub fn wire_bytes(stats: &Stats) -> u64 {
    let sent = |transport| {
        let count = |&kind| stats.messages.get((Direction::Sent, kind, transport));
        let messages: u64 = MessageKind::ALL.iter().map(count).sum();
        let payload = stats.bytes.get((Direction::Sent, transport));
        (messages, payload + messages * SEALING_BYTES as u64)
    };
    let (datagrams, udp) = sent(Transport::Datagram);
    let (frames, tcp) = sent(Transport::Stream);
    let segments = frames * SEGMENTS_PER_FRAME + tcp / SEGMENT_PAYLOAD_BYTES;
    udp + datagrams * HEADER_BYTES + tcp + segments * SEGMENT_HEADER_BYTES
}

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
