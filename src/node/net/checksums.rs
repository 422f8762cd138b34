//! Decides which unencrypted frames carry a checksum.
//!
//! A frame gets one if its destination is a member that advertises [`Capability::Checksum`], or an
//! unlisted address that has just sent one. A reply on TCP follows its request.
//!
//! The table is out of date when a member is rolled back to a version 1 agent, which drops frames
//! with a checksum. Three rules find that agent without exposing other traffic to corruption:
//!
//! - Join requests never have a checksum.
//! - A version 1 datagram from a generation other than the listed one suspends checksums for its
//!   address.
//! - A ping to a silent member is followed by a version 1 copy. Nodes that understand checksums
//!   discard the copy. Only timers cause copies, so they cannot amplify forged requests.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;
use std::time::Duration;

use super::recent::Recent;
use crate::member::{Capability, Generation, Metadata, NameHash};
use crate::protocol::{StreamId, Transmit};
use crate::time::Instant;
use crate::wire::{self, Carrier, ClusterTag, Message, MessageKind};

/// Silence before the first version 1 copy, and the minimum interval between copies.
const COPY_INTERVAL: Duration = Duration::from_millis(500);

/// Per-peer checksum negotiation.
#[derive(Debug)]
pub(in crate::node) struct Checksums {
    cluster: ClusterTag,
    members: HashMap<SocketAddr, Peer>,
    /// Whether the latest datagram from an address showed support for checksums.
    observed: Recent<bool>,
    /// Length of the latest datagram from an address, if a version 1 copy may follow it.
    original_bytes: Recent<Option<usize>>,
    /// Inbound connections whose reply gets a checksum.
    streams: HashSet<StreamId>,
}

#[derive(Debug)]
struct Peer {
    identity: (NameHash, Generation),
    is_capable: bool,
    probe: Probe,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Probe {
    Answered,
    UnansweredSince(Instant),
    CopyDue,
}

impl Checksums {
    pub(in crate::node) fn new(cluster: ClusterTag) -> Self {
        Checksums {
            cluster,
            members: HashMap::new(),
            observed: Recent::new(),
            original_bytes: Recent::new(),
            streams: HashSet::new(),
        }
    }

    /// Replaces the members at `addresses`. Of several at one address, the last counts.
    pub(in crate::node) fn update_members<'a>(
        &mut self,
        addresses: &BTreeSet<SocketAddr>,
        members: impl IntoIterator<Item = (NameHash, &'a Metadata)>,
    ) {
        let peers = members.into_iter().map(|(name, metadata)| {
            let known = self.members.get(&metadata.address);
            let peer = Peer {
                identity: (name, metadata.generation),
                is_capable: is_capable(metadata),
                probe: known.map_or(Probe::Answered, |peer| peer.probe),
            };
            (metadata.address, peer)
        });
        let peers: Vec<_> = peers.collect();
        for address in addresses {
            self.members.remove(address);
        }
        self.members.extend(peers);
    }

    /// Learns from a received datagram. Returns `false` if it is a version 1 copy to drop.
    pub(in crate::node) fn admit(&mut self, from: SocketAddr, frame: &[u8], now: Instant) -> bool {
        let is_version_1 = frame.get(2) == Some(&wire::VERSION);
        let follows_original = self.original_bytes.get(from, now) == Some(Some(frame.len()));
        // A corrupt original counts too: its copy crossed the same faulty path.
        self.original_bytes
            .insert(from, (!is_version_1).then_some(frame.len()), now);
        if is_version_1 && follows_original && self.is_ping(frame) {
            return false;
        }
        if let Some(peer) = self.members.get_mut(&from) {
            peer.probe = Probe::Answered;
        }
        if wire::has_valid_checksum(self.cluster, frame) {
            self.observed.insert(from, true, now);
        } else if is_version_1 && self.is_enabled(from, now) && self.is_from_unlisted(from, frame) {
            self.observed.insert(from, false, now);
        }
        true
    }

    /// Whether `frame` names a sender other than the member listed at `from`.
    fn is_from_unlisted(&self, from: SocketAddr, frame: &[u8]) -> bool {
        let sender = match wire::decode(self.cluster, frame, Carrier::Datagram) {
            Ok(Message::Ping(ping)) => ping.sender,
            Ok(Message::WrongTarget(reply)) => reply.sender,
            _ => return false,
        };
        let listed = self.members.get(&from).map(|peer| peer.identity);
        listed != Some((sender.member, sender.generation))
    }

    fn is_enabled(&self, to: SocketAddr, now: Instant) -> bool {
        let observed = self.observed.get(to, now);
        match self.members.get(&to) {
            Some(peer) => peer.is_capable && observed != Some(false),
            None => observed == Some(true),
        }
    }

    fn is_ping(&self, frame: &[u8]) -> bool {
        wire::peek_kind(self.cluster, frame) == Some(MessageKind::Ping)
    }

    /// Notes the pings among the `transmits` that a timer produced.
    pub(in crate::node) fn note_probes(&mut self, transmits: &[Transmit], now: Instant) {
        for transmit in transmits {
            if let Transmit::Datagram { to, payload } = transmit
                && self.is_ping(payload)
                && let Some(peer) = self.members.get_mut(to)
            {
                peer.probe = match peer.probe {
                    Probe::Answered => Probe::UnansweredSince(now),
                    Probe::UnansweredSince(at) if now.since(at) < COPY_INTERVAL => continue,
                    Probe::UnansweredSince(_) | Probe::CopyDue => Probe::CopyDue,
                };
            }
        }
    }

    /// Adds the checksum if `to` supports it. Returns a version 1 copy to send next, if due.
    pub(in crate::node) fn protect_datagram(
        &mut self,
        to: SocketAddr,
        frame: &mut [u8],
        now: Instant,
    ) -> Option<Vec<u8>> {
        if !self.is_enabled(to, now) {
            return None;
        }
        let mut copy = None;
        if self.is_ping(frame)
            && let Some(peer) = self.members.get_mut(&to)
            && peer.probe == Probe::CopyDue
        {
            peer.probe = Probe::UnansweredSince(now);
            copy = Some(frame.to_vec());
        }
        wire::add_checksum(frame);
        copy
    }

    /// Adds checksums to a TCP request if `to` supports them.
    pub(in crate::node) fn protect_request(
        &self,
        to: SocketAddr,
        frames: &mut [Vec<u8>],
        now: Instant,
    ) {
        if self.is_enabled(to, now) && !frames.iter().any(|frame| self.is_join(frame)) {
            frames
                .iter_mut()
                .for_each(|frame| wire::add_checksum(frame));
        }
    }

    fn is_join(&self, frame: &[u8]) -> bool {
        wire::peek_kind(self.cluster, frame) == Some(MessageKind::Join)
    }

    /// Learns from a frame of an inbound TCP request.
    pub(in crate::node) fn note_request(&mut self, stream: StreamId, frame: &[u8]) {
        let is_capable_joiner = || match wire::decode(self.cluster, frame, Carrier::Stream) {
            Ok(Message::Join(join)) => join
                .record
                .record
                .metadata
                .as_deref()
                .is_some_and(is_capable),
            _ => false,
        };
        if wire::has_valid_checksum(self.cluster, frame)
            || (self.is_join(frame) && is_capable_joiner())
        {
            self.streams.insert(stream);
        }
    }

    /// Adds checksums to the reply on `stream` if the requester supports them.
    pub(in crate::node) fn protect_reply(&self, stream: StreamId, frames: &mut [Vec<u8>]) {
        if self.streams.contains(&stream) {
            frames
                .iter_mut()
                .for_each(|frame| wire::add_checksum(frame));
        }
    }

    pub(in crate::node) fn forget_stream(&mut self, stream: StreamId) {
        self.streams.remove(&stream);
    }
}

fn is_capable(metadata: &Metadata) -> bool {
    metadata.wire.supports(Capability::Checksum)
}

#[cfg(test)]
mod tests;
