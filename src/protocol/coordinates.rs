//! Network coordinates, which predict the round-trip time between any two members.
//!
//! Every ack over UDP carries its sender's coordinate if there is room, and the prober moves its
//! own coordinate by the [`vivaldi`] rule. That needs no additional messages. A node probes only a
//! few members regularly, so it [fetches](refresh) the other coordinates when a caller wants them.
//!
//! Coordinates are not part of the member table and influence no protocol decision.
//! They take 14 bytes in an ack, and are not stored on disk.
//!
//! A coordinate has four dimensions and a height, and its relative error starts at 1.5. Coordinates beyond 10 s are
//! ignored. Across regions, estimates tell regions apart but not racks.
//!
//! Round trips longer than the probe period are ignored.

mod map;
mod refresh;
#[cfg(test)]
mod tests;
mod vivaldi;

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use super::context::Context;
use super::interface::effects::Event;
use super::stats::Rejection;
use crate::member::{Coordinate, NameHash};
use crate::time::Instant;
use crate::util::sorted::SortedMap;
use crate::wire;
use crate::wire::{Ack, CoordinateExchange, EXTENSIONS_MAX, Extension, Message, PackedCoordinate};
use refresh::Refresh;
use vivaldi::MedianFilter;

pub use map::Coordinates;

/// The number of probe periods between scans for members that have left the table.
const SWEEP_PERIODS: u64 = 64;

#[derive(Clone, Default)]
struct Peer {
    samples: MedianFilter,
    /// The time at which the coordinate last arrived, or a refresh gave up on it.
    checked_at: Instant,
}

/// Maintains the local coordinate and caches those of other members.
#[derive(Clone)]
pub struct Locator {
    /// The coordinates of this node and of its peers.
    known: Coordinates,
    peers: SortedMap<NameHash, Peer>,
    /// The fetch of missing coordinates that is under way.
    refresh: Option<Refresh>,
}

/// Omits the coordinates. `Node::state_hash` hashes the `Debug` output, and must cover only what affects the
/// protocol.
impl fmt::Debug for Locator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Locator")
            .field("refresh", &self.refresh)
            .finish_non_exhaustive()
    }
}

impl Locator {
    pub fn new(cx: &Context) -> Self {
        let mut known = Coordinates::default();
        known
            .entries_mut()
            .insert(cx.local.hash, Coordinate::INITIAL);
        Locator {
            known,
            peers: SortedMap::new(),
            refresh: None,
        }
    }

    pub fn coordinates(&self) -> &Coordinates {
        &self.known
    }

    fn local(&self, cx: &Context) -> Coordinate {
        self.known
            .by_hash(cx.local.hash)
            .unwrap_or(Coordinate::INITIAL)
    }

    /// Adds the local coordinate to an ack if there is room. The ack is otherwise complete, so the coordinate never
    /// displaces gossip.
    pub fn attach(&self, cx: &Context, reply: &mut Message, budget: usize) {
        let extension = Extension::coordinate(PackedCoordinate::new(&self.local(cx)));
        if wire::encode(cx.cluster, reply).len() + extension.encoded_bytes() <= budget
            && let Message::Ack(ack) = reply
            && ack.gossip.extensions.len() < EXTENSIONS_MAX
        {
            ack.gossip.extensions.push(extension);
        }
    }

    /// Updates the local coordinate from an ack that arrived after `rtt`.
    pub fn on_ack(&mut self, cx: &mut Context, ack: &Ack, rtt: Duration) {
        // Another process that claims this node's name must not overwrite the local coordinate.
        if ack.sender.member == cx.local.hash {
            return;
        }
        let packed = ack
            .gossip
            .extensions
            .iter()
            .find_map(Extension::as_coordinate);
        let Some(remote) = packed.and_then(|packed| self.store(cx, ack.sender.member, packed))
        else {
            return;
        };
        // A longer round trip measures a paused process rather than the network.
        if rtt.is_zero() || rtt > cx.config.probe_period {
            return;
        }
        let local = self.local(cx);
        let rtt = self
            .peer(ack.sender.member)
            .samples
            .add(rtt, local.rtt(&remote));
        if let Some(moved) = vivaldi::update(&local, &remote, rtt, &mut cx.rngs.coordinates) {
            self.known.entries_mut().insert(cx.local.hash, moved);
            cx.emit(Event::CoordinateMoved(moved));
        }
    }

    /// Answers an active member's request for the local coordinate, or stores a coordinate that a refresh awaits.
    pub fn on_exchange(
        &mut self,
        cx: &mut Context,
        from: SocketAddr,
        message: &CoordinateExchange,
    ) {
        if message.is_request && cx.table.is_active(message.sender) {
            self.send_reply(cx, from);
        } else if self.awaits(message.sender) {
            self.store(cx, message.sender, message.coordinate);
        }
    }

    fn send_request(&self, cx: &mut Context, to: SocketAddr) {
        let request = CoordinateExchange {
            is_request: true,
            ..self.reply(cx)
        };
        cx.send(to, &Message::Coordinate(request));
    }

    fn send_reply(&self, cx: &mut Context, to: SocketAddr) {
        let reply = self.reply(cx);
        cx.send(to, &Message::Coordinate(reply));
    }

    fn reply(&self, cx: &Context) -> CoordinateExchange {
        CoordinateExchange {
            sender: cx.local.hash,
            coordinate: PackedCoordinate::new(&self.local(cx)),
            is_request: false,
        }
    }

    /// Validates and caches the coordinate of another member.
    fn store(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        packed: PackedCoordinate,
    ) -> Option<Coordinate> {
        let Some(coordinate) = packed.unpack() else {
            cx.reject(Rejection::Malformed);
            return None;
        };
        self.known.entries_mut().insert(member, coordinate);
        self.peer(member).checked_at = cx.now;
        self.on_received(cx, member);
        Some(coordinate)
    }

    fn peer(&mut self, member: NameHash) -> &mut Peer {
        self.peers.get_or_insert_with(member, Peer::default)
    }

    /// Occasionally drops the members that are no longer listed.
    pub fn on_period(&mut self, cx: &Context) {
        if cx.local.periods.is_multiple_of(SWEEP_PERIODS) {
            self.retain(cx, |member| {
                cx.table.get(member).is_some_and(|entry| entry.is_shown())
            });
        }
    }

    /// Ends a running refresh and keeps only the local coordinate.
    pub fn reset(&mut self, cx: &mut Context) {
        self.end_refresh(cx);
        self.retain(cx, |_| false);
    }

    fn retain(&mut self, cx: &Context, keep: impl Fn(NameHash) -> bool) {
        self.peers.retain(|&member, _| keep(member));
        self.known
            .entries_mut()
            .retain(|&member, _| member == cx.local.hash || keep(member));
    }
}
