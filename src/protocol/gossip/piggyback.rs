//! Fills the spare bytes of pings, acks and ping-reqs with gossip, so that it spreads without packets of its own.
//!
//! Every message carries the fingerprint of its sender's table, by which the receiver notices a difference. The
//! rest of the room goes to these, in order:
//!
//! 1. An accusation of the receiver, which only the receiver can refute.
//! 2. The checksums of the keyring and of the user events.
//! 3. Heartbeats and membership updates, as chosen by [`Fill`].
//! 4. Reports of [blocked paths](super::reachability).
//! 5. The *holders*: the members [known to have the same table](super::convergence).

use super::Disseminator;
use super::payload::{Payload, add_peer_status, bare_gossip};
use super::push::send_news;
use crate::member::NameHash;
use crate::protocol::context::Context;
use crate::protocol::events::UserEvents;
use crate::protocol::keyring::KeyManager;
use crate::wire::Gossip;

/// The content to piggyback on a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fill {
    /// Queued updates that have retransmissions left.
    Updates,
    /// Also heartbeats. Only scheduled pings carry them, because their rate is steady.
    Heartbeats,
    /// Also recent changes, for a peer whose table differs.
    Recent,
}

/// The subsystems that piggyback data. Whoever sends a ping or an ack needs all three.
#[derive(Clone, Debug)]
pub struct Piggyback {
    pub keys: KeyManager,
    pub events: UserEvents,
    pub gossip: Disseminator,
}

impl Piggyback {
    /// Creates the three subsystems.
    pub fn new(cx: &Context) -> Self {
        Piggyback {
            keys: KeyManager::default(),
            events: UserEvents::new(&cx.config),
            gossip: Disseminator::new(cx),
        }
    }

    /// Builds the gossip section of a message to `peer` of at most `budget` bytes. Building uses up
    /// retransmissions, so the result must be sent.
    pub fn build(&mut self, cx: &mut Context, peer: NameHash, budget: usize, fill: Fill) -> Gossip {
        // A node that has yielded its name to another process gossips nothing.
        let mut payload = Payload::new(if cx.is_silent() { 0 } else { budget });
        add_peer_status(cx, peer, &mut payload);
        self.add_checksums(cx, &mut payload);
        match fill {
            Fill::Updates => self.gossip.add_queued(cx, &mut payload),
            Fill::Heartbeats => {
                self.gossip.add_heartbeats(cx, peer, &mut payload);
                self.gossip.add_queued(cx, &mut payload);
            }
            Fill::Recent => {
                self.gossip.add_queued(cx, &mut payload);
                self.gossip.add_recent(cx, &mut payload);
            }
        }
        payload.finish();

        if let Some(reports) = self.gossip.piggyback_reports(cx, &mut payload.room) {
            payload.extensions.put_first(reports);
        }

        // Holders come last, because they matter only once updates have stopped.
        let holders = self.gossip.encode_holders(cx, payload.room);

        Gossip {
            heartbeats: payload.heartbeats,
            holders,
            extensions: payload.extensions,
            ..bare_gossip(cx, payload.updates)
        }
    }

    /// Adds the keyring and event checksums. They precede updates, which could otherwise crowd them
    /// out of every short ack.
    fn add_checksums(&mut self, cx: &mut Context, payload: &mut Payload) {
        if let Some(keys) = self.keys.piggyback(cx, &mut payload.room) {
            payload.extensions.push(keys);
        }
        let event_extensions = self.events.load_events(cx, &mut payload.room);
        for extension in event_extensions.into_iter().flatten() {
            payload.extensions.push(extension);
        }
    }

    /// Sends recent changes to a peer whose table differs. They go to its advertised address,
    /// because the source of an ack can be forged.
    pub fn send_recent(&mut self, cx: &mut Context, peer: NameHash) {
        let Some(to) = cx.address_of(peer) else {
            return;
        };

        let gossip = self.build(cx, peer, cx.datagram_budget(), Fill::Recent);
        if !gossip.updates.is_empty() {
            send_news(cx, to, gossip);
        }
    }

    /// Sends `peer` its own status, so that it can refute at once. Every message to a suspect or dead member begins
    /// with that status.
    pub fn send_status(&mut self, cx: &mut Context, peer: NameHash) {
        if let Some(to) = cx.address_of(peer) {
            let gossip = self.build(cx, peer, cx.datagram_budget(), Fill::Updates);
            send_news(cx, to, gossip);
        }
    }
}
