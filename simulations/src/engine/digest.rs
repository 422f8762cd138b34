//! A running hash of everything that the nodes of a run output.
//!
//! The text trace shows only the kind and length of a message. The digest covers every payload
//! byte, event and deadline, so two builds with equal digests behaved identically in that run.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use rumord::internals::member::keyed_hash;
use rumord::internals::protocol::{Event, Node, Outgoing, Transmit};
use rumord::time::Instant;

/// The number of members per node whose explanations enter the digest.
const EXPLAINED_MEMBERS: usize = 8;

/// The rotation and the odd multiplier that mix a number into the hash. Changing either changes
/// every digest.
const MIX_ROTATION: u32 = 23;
const MIX_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// The hash of a run so far.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Digest(u64);

impl Digest {
    /// Adds the result of one input to `node`.
    pub(crate) fn add_step(&mut self, node: &Node, outbox: &Outgoing) {
        self.add_number(node.next_deadline().as_nanos());
        self.add_number(node.revision());
        self.add_number(node.evidence_revision());

        for transmit in &outbox.transmits {
            let (to, frames) = match transmit {
                Transmit::Datagram { to, payload } => (Some(to), std::slice::from_ref(payload)),
                Transmit::Open {
                    to,
                    frames,
                    timeout,
                    ..
                } => {
                    self.add_number(timeout.as_nanos() as u64);
                    (Some(to), &frames[..])
                }
                Transmit::Answer { frames, .. } => (None, &frames[..]),
            };
            to.into_iter().for_each(|to| self.add_address(to));
            frames.iter().for_each(|frame| self.add_bytes(frame));
        }

        for event in &outbox.events {
            match event {
                // These are too frequent to format.
                Event::Late(time) | Event::ProbeAnswered(time) => {
                    self.add_number(time.as_nanos() as u64)
                }
                _ if event.is_measurement() => {}
                Event::User(event) => self.add_number(event.sequence),
                Event::Member(event) if event.to.is_active() && event.evidence.is_none() => {
                    self.add_bytes(event.member.as_str().as_bytes());
                    self.add_number(event.kind as u64);
                }
                event => self.add_debug(event),
            }
        }
    }

    /// Adds the counters, state and explanations that `node` shows at the end of a run.
    pub(crate) fn add_views(&mut self, node: &Node, now: Instant) {
        self.add_debug(&(node.stats(), node.state(), node.unreached()));
        for member in node.members(now).take(EXPLAINED_MEMBERS) {
            self.add_debug(&(member.phi, member.since, node.explain(&member.name, now)));
        }
    }

    fn add_address(&mut self, address: &SocketAddr) {
        self.add_number(address.port().into());
        match address.ip() {
            IpAddr::V4(ip) => self.add_number(ip.to_bits().into()),
            IpAddr::V6(ip) => self.add_bytes(&ip.octets()),
        }
    }

    fn add_debug(&mut self, value: &impl fmt::Debug) {
        self.add_bytes(format!("{value:?}").as_bytes());
    }

    fn add_bytes(&mut self, bytes: &[u8]) {
        self.0 = keyed_hash(self.0, bytes);
    }

    fn add_number(&mut self, number: u64) {
        self.0 = (self.0.rotate_left(MIX_ROTATION) ^ number).wrapping_mul(MIX_MULTIPLIER);
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
