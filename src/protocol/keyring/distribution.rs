//! Changes the keyring and spreads it.
//!
//! Some pings and acks carry a checksum of the keyring. A node that gets an ack with another checksum sends its keyring
//! to that member, which merges it, and replies with the result if the two still differ. A *poll* asks every member
//! which keys it holds.

use std::sync::Arc;

use rand::RngExt;

use super::{CHECKSUM_ONE_IN, KeyManager};
use crate::member::{Keyring, KeyringChange, KeyringError, NameHash};
use crate::protocol::context::Context;
use crate::protocol::interface::effects::Event;
use crate::protocol::stats::Rejection;
use crate::wire::{Extension, Gossip, KeyringPush, KeyringSummary, Message, Sender};

impl KeyManager {
    /// The keyring of this node, or `None` if encryption is off.
    pub fn keyring(&self) -> Option<&Arc<Keyring>> {
        self.ring()
    }

    /// Sets the initial keyring.
    pub fn install(&mut self, ring: &Arc<Keyring>) {
        self.set(Arc::clone(ring));
    }

    /// Applies an operator's change, and returns whether it had an effect. Returns `None` if encryption is off.
    pub fn change(
        &mut self,
        cx: &mut Context,
        change: &KeyringChange,
    ) -> Option<Result<bool, KeyringError>> {
        let mut ring = (**self.ring()?).clone();
        let outcome = ring.change(change, cx.local.hash);
        if outcome == Ok(true) {
            self.replace_ring(cx, ring.into());
        }
        Some(outcome)
    }

    fn replace_ring(&mut self, cx: &mut Context, ring: Arc<Keyring>) {
        self.set(Arc::clone(&ring));
        if self.is_polling() {
            // The answers so far refer to the old keyring.
            self.restart_poll(cx);
        }
        cx.emit(Event::KeyringChanged(ring));
    }

    /// Sends the keyring to `member`. With `asks`, the member replies with its key ids.
    pub(super) fn send_ring(&self, cx: &mut Context, member: NameHash, asks: bool) {
        let (Some(to), Some(message)) = (cx.address_of(member), self.ring_message(cx, asks)) else {
            return;
        };
        cx.send(to, &message);
    }

    fn ring_message(&self, cx: &Context, asks: bool) -> Option<Message> {
        let ring = self.ring()?;
        Some(Message::KeyringPush(KeyringPush {
            sender: cx.sender(),
            ring: (**ring).clone(),
            asks,
        }))
    }

    /// The keyring for a joiner, if it has changed since it was read from the key file.
    pub fn ring_for_joiner(&self, cx: &Context) -> Option<Message> {
        let changed = self.ring().is_some_and(|ring| !ring.is_of_file());
        changed.then(|| self.ring_message(cx, false)).flatten()
    }

    /// The keyring checksum, if it is due and fits into `room`, which is reduced accordingly.
    pub fn piggyback(&mut self, cx: &mut Context, room: &mut usize) -> Option<Extension> {
        self.ring()?;
        let drawn = cx.rngs.keys.random_ratio(1, CHECKSUM_ONE_IN);
        if !self.is_checksum_due(drawn) {
            return None;
        }
        let extension = Extension::keys(self.sum());
        *room = room.checked_sub(extension.encoded_bytes())?;
        Some(extension)
    }

    /// Makes the ack carry a checksum if the ping did, because only the receiver of an ack compares them.
    pub fn on_ping(&mut self, gossip: &Gossip) {
        self.echo = gossip
            .extensions
            .iter()
            .any(|extension| extension.as_keys().is_some());
    }

    /// Sends the keyring to a member whose checksum differs.
    pub fn on_ack(&self, cx: &mut Context, member: NameHash, gossip: &Gossip) {
        let incoming = gossip.extensions.iter().find_map(Extension::as_keys);
        if incoming.is_some_and(|sum| sum != self.sum()) && cx.table.is_active(member) {
            self.send_ring(cx, member, false);
        }
    }

    /// Handles a keyring received over UDP.
    pub fn on_keyring(&mut self, cx: &mut Context, incoming: &KeyringPush) {
        let sender = incoming.sender.member;
        if !is_active_sender(cx, &incoming.sender) || !self.merge(cx, incoming) {
            cx.reject(Rejection::Unsolicited);
            return;
        }
        cx.observe_sender(&incoming.sender);

        // The reply may be larger than the request, so a forged request could use it for amplification. It goes only to
        // a member that has recently answered at its address.
        if incoming.ring.sum() != self.sum() && cx.answered_recently(sender) {
            self.send_ring(cx, sender, false);
        }
        if incoming.asks {
            self.send_key_ids(cx, sender);
        }
    }

    /// Merges a received keyring. Returns `false` if encryption is off.
    pub fn merge(&mut self, cx: &mut Context, incoming: &KeyringPush) -> bool {
        let Some(held) = self.ring() else {
            return false;
        };
        let mut ring = (**held).clone();
        if ring.merge(&incoming.ring) {
            self.replace_ring(cx, ring.into());
        }
        true
    }

    fn send_key_ids(&self, cx: &mut Context, member: NameHash) {
        let (Some(to), Some(ring)) = (cx.address_of(member), self.ring()) else {
            return;
        };
        let held = KeyringSummary::of(cx.sender(), ring);
        cx.send(to, &Message::KeyringSummary(held));
    }
}

/// Whether the sender is the current generation of an active member. The address of any other
/// may belong to somebody else by now.
pub(super) fn is_active_sender(cx: &Context, sender: &Sender) -> bool {
    cx.table.is_active(sender.member) && cx.is_current(sender)
}
