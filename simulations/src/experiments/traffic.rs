//! Adds up the traffic of a simulated cluster, with estimates for headers and encryption.
//!
//! The traffic always includes the checksum by which members compare their keyrings.

use rumord::internals::protocol::{Direction, Stats, Transport};
use rumord::internals::wire::{MessageKind, SEALING_BYTES};

use crate::engine::world::World;

/// IPv4 and UDP headers of one datagram.
const DATAGRAM_HEADER_BYTES: u64 = 28;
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

    let (datagrams, udp_bytes) = sent(Transport::Datagram);
    let (frames, tcp_bytes) = sent(Transport::Stream);
    let segments = frames * SEGMENTS_PER_FRAME + tcp_bytes / SEGMENT_PAYLOAD_BYTES;
    udp_bytes + datagrams * DATAGRAM_HEADER_BYTES + tcp_bytes + segments * SEGMENT_HEADER_BYTES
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
        let stream_bytes =
            world.total(|stats| stats.bytes.get((Direction::Sent, Transport::Stream)));
        Traffic {
            datagrams: tally.sent,
            bytes: tally.bytes + DATAGRAM_HEADER_BYTES * tally.sent + stream_bytes,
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
