//! The ring of keys: changing it, telling it, and asking who holds which key.
//!
//! The core seals nothing. It spreads the ring; whoever drives it seals and opens frames with the
//! ring that [`Event::KeyringChanged`] brings.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;

use super::key_book::SELDOM;
use super::{Event, KeyringReport, KeysHeld, Node, Outbox, Rejection, Timer};
use crate::member::{Keyring, KeyringChange, NameHash, NodeName};
use crate::wire::{Extension, Gossip, KeyringHeld, KeyringTold, Message, Sender};

/// Pause between two rounds of a poll.
const ROUND: Duration = Duration::from_millis(200);

impl Node {
    /// The ring that this node holds; none where nothing is sealed.
    #[must_use]
    pub fn keyring(&self) -> Option<&Arc<Keyring>> {
        self.keys.ring()
    }

    /// The ring with which this node begins.
    pub(super) fn on_keyring(&mut self, ring: &Arc<Keyring>) {
        self.keys.set(Arc::clone(ring));
    }

    /// Changes the ring on behalf of an operator.
    pub(super) fn on_change_keyring(&mut self, change: &KeyringChange, out: &mut Outbox) {
        let Some(mut ring) = self.keys.ring().map(|ring| (**ring).clone()) else {
            return;
        };
        let outcome = ring.change(change, self.local.hash);
        if outcome == Ok(true) {
            self.hold_ring(ring.into(), out);
        }
        out.events.push(Event::KeyringSet(outcome));
    }

    fn hold_ring(&mut self, ring: Arc<Keyring>, out: &mut Outbox) {
        self.keys.set(Arc::clone(&ring));
        if self.keys.is_polling() {
            // What members said is of before.
            self.begin_poll();
        }
        out.events.push(Event::KeyringChanged(ring));
    }

    /// Asks every alive member which keys it holds, and tells it the ring. Who asks while a poll is
    /// under way gets its answers: else whoever asks often would keep all from an answer.
    pub(super) fn on_poll_keyrings(&mut self, out: &mut Outbox) {
        if self.keys.ring().is_none() || self.keys.is_polling() {
            return;
        }
        self.begin_poll();
        self.on_keyring_round(out);
    }

    fn begin_poll(&mut self) {
        let others = self.table.active().iter().copied();
        self.keys.begin_poll(self.now, others);
    }

    /// The next round of a poll, or its end.
    pub(super) fn on_keyring_round(&mut self, out: &mut Outbox) {
        let table = &self.table;
        self.keys.retain_asked(|member| table.is_active(member));
        if self.end_poll(out) {
            return;
        }
        for member in self.keys.next_round() {
            self.tell_ring(member, true, out);
        }
        if self.keys.is_polling() {
            self.timers.set(Timer::Keys, self.now, ROUND);
        }
    }

    /// Ends a running poll and reports the members that have not answered as silent.
    pub(super) fn abort_poll(&mut self, out: &mut Outbox) {
        self.keys.expire_poll(self.now);
        self.end_poll(out);
    }

    /// Reports a poll that is over; whether it was.
    fn end_poll(&mut self, out: &mut Outbox) -> bool {
        let ended = self.keys.take_ended(self.now);
        let (Some((answers, silent)), Some(ring)) = (ended, self.keys.ring().cloned()) else {
            return false;
        };
        self.timers.cancel(Timer::Keys);
        let own = KeysHeld {
            keys: ring.keys().map(|key| key.id()).collect(),
            primary: ring.primary().0,
        };
        let named = |member: NameHash| Some(self.table.get(member)?.record.name.clone());
        let mut held: Vec<(NodeName, KeysHeld)> = answers
            .into_iter()
            .chain([(self.local.hash, own)])
            .filter_map(|(member, keys)| Some((named(member)?, keys)))
            .collect();
        held.sort_by(|one, other| one.0.cmp(&other.0));
        let mut silent: Vec<NodeName> = silent.into_iter().filter_map(named).collect();
        silent.sort();
        out.events
            .push(Event::KeyringPolled(KeyringReport { ring, held, silent }));
        true
    }

    /// Tells `member` the ring.
    fn tell_ring(&mut self, member: NameHash, asks: bool, out: &mut Outbox) {
        let (Some(to), Some(told)) = (self.address_of(member), self.told_ring(asks)) else {
            return;
        };
        self.send(to, &told, out);
    }

    fn told_ring(&self, asks: bool) -> Option<Message> {
        let ring = self.keys.ring()?;
        Some(Message::KeyringTold(KeyringTold {
            sender: self.sender(),
            ring: (**ring).clone(),
            asks,
        }))
    }

    /// What a joiner is told beside the table.
    pub(super) fn ring_for_joiner(&self) -> Option<Message> {
        let changed = self.keys.ring().is_some_and(|ring| !ring.is_of_file());
        changed.then(|| self.told_ring(false)).flatten()
    }

    /// Which keys this node holds, for a message with `room`.
    pub(super) fn load_keys(&mut self, room: &mut usize) -> Option<Extension> {
        self.keys.ring()?;
        let drawn = self.rngs.keys.random_ratio(1, SELDOM);
        if !self.keys.is_to_be_told(drawn) {
            return None;
        }
        let extension = Extension::keys(self.keys.sum());
        *room = room.checked_sub(extension.encoded_bytes())?;
        Some(extension)
    }

    /// A ping has come that is about to be answered: the answer says what the question said.
    pub(super) fn note_key_sum(&mut self, gossip: &Gossip) {
        self.keys.echo = gossip.extensions.iter().any(|it| it.as_keys().is_some());
    }

    /// An ack has come: who holds another ring is told this one, and then tells its own.
    pub(super) fn compare_keys(&mut self, member: NameHash, gossip: &Gossip, out: &mut Outbox) {
        let told = gossip.extensions.iter().find_map(Extension::as_keys);
        if told.is_some_and(|sum| sum != self.keys.sum()) && self.table.is_active(member) {
            self.tell_ring(member, false, out);
        }
    }

    /// A ring has come as a datagram.
    pub(super) fn on_keyring_told(&mut self, told: &KeyringTold, out: &mut Outbox) {
        let sender = told.sender.member;
        if !self.is_known(&told.sender) || !self.take_ring(told, out) {
            self.reject(Rejection::Unsolicited);
            return;
        }
        self.hear_sender(&told.sender);
        // Only to the recorded address, and a larger answer than the question only to who has shown
        // that it listens there.
        if told.ring.sum() != self.keys.sum() && self.has_answered_lately(sender) {
            self.tell_ring(sender, false, out);
        }
        if told.asks {
            self.tell_held(sender, out);
        }
    }

    /// Merges a ring that somebody told; false where nothing is sealed.
    pub(super) fn take_ring(&mut self, told: &KeyringTold, out: &mut Outbox) -> bool {
        let Some(held) = self.keys.ring() else {
            return false;
        };
        let mut ring = (**held).clone();
        if ring.merge(&told.ring) {
            self.hold_ring(ring.into(), out);
        }
        true
    }

    fn tell_held(&mut self, member: NameHash, out: &mut Outbox) {
        let (Some(to), Some(ring)) = (self.address_of(member), self.keys.ring()) else {
            return;
        };
        let held = KeyringHeld::of(self.sender(), ring);
        self.send(to, &Message::KeyringHeld(held), out);
    }

    /// A member says which keys it holds.
    pub(super) fn on_keyring_held(&mut self, held: &KeyringHeld, out: &mut Outbox) {
        if !self.is_known(&held.sender) || !self.keys.note_held(held) {
            self.reject(Rejection::Unsolicited);
            return;
        }
        self.hear_sender(&held.sender);
        self.end_poll(out);
    }

    /// Whether the sender is an active member in this life. Nobody else is told anything: the
    /// address of one that is gone may be anybody's.
    fn is_known(&self, sender: &Sender) -> bool {
        self.table.is_active(sender.member)
            && self
                .target(sender.member)
                .is_some_and(|target| target.generation == sender.generation)
    }
}
