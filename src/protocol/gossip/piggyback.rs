//! Combines the data that several subsystems attach to outgoing messages.

use super::Disseminator;
use super::payload::{Payload, add_peer_status};
use crate::member::NameHash;
use crate::protocol::context::Context;
use crate::protocol::events::UserEvents;
use crate::protocol::keyring::KeyManager;
use crate::wire::{Fingerprint, Flags, Gossip, Message, News};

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

    /// Builds the gossip section of a message to `peer` of at most `budget` bytes. A suspicion of
    /// the peer comes first, because only the peer can refute it. Building uses up retransmissions,
    /// so the result must be sent.
    pub fn build(
        &mut self,
        cx: &mut Context,
        peer: Option<NameHash>,
        budget: usize,
        flags: Flags,
        fill: Fill,
    ) -> Gossip {
        // A silent node gossips nothing.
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
            fingerprint: Fingerprint(cx.table.fingerprint()),
            flags,
            updates: payload.updates.into(),
            heartbeats: payload.heartbeats,
            holders,
            extensions: payload.extensions,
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

        let flags = Flags {
            quiet: cx.is_quiet(),
        };
        let gossip = self.build(cx, Some(peer), cx.datagram_budget(), flags, Fill::Recent);
        if !gossip.updates.is_empty() {
            let news = News {
                sender: cx.sender(),
                gossip,
            };
            cx.send(to, &Message::News(news));
        }
    }

    /// Sends `peer` its own status, so that it can refute at once.
    pub fn send_status(&mut self, cx: &mut Context, peer: NameHash) {
        if let Some(to) = cx.address_of(peer) {
            let flags = Flags {
                quiet: cx.is_quiet(),
            };
            let gossip = self.build(cx, Some(peer), cx.datagram_budget(), flags, Fill::Updates);
            let news = News {
                sender: cx.sender(),
                gossip,
            };
            cx.send(to, &Message::News(news));
        }
    }
}
