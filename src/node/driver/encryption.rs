//! The driver's part in sealing: what cannot be opened, and what the core says of the ring.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::Driver;
use crate::member::{Keyring, KeyringChange, KeyringError};
use crate::node::net::udp::Received;
use crate::protocol::{Event, ExchangeId, Input, KeyringReport, StreamId};
use crate::time::Instant;
use crate::wire;

impl Driver {
    /// Hands a datagram of so many bytes in the buffer to the core, if it can be opened.
    pub(super) fn on_datagram(&mut self, datagram: Received, now: Instant) {
        let Received { bytes, from, to } = datagram;
        let payload = &mut self.buffer[..bytes];
        if !self.checksums.admit(from, payload, now) {
            return;
        }
        let expected = self.sources.has_member(from);
        let Some(payload) = self.seals.open_datagram((from, expected), payload) else {
            return;
        };
        if let Some(to) = to
            && wire::peek_kind(self.cluster, payload).is_some()
        {
            self.advertised.observe(from.ip(), to, expected, now);
        }
        let input = Input::Datagram { from, payload };
        self.core.handle(now, input, &mut self.outbox);
    }

    /// Hands a frame on the stream of a peer to the core. Where it cannot be opened the peer gets
    /// an answer that it cannot open either, and so learns why.
    pub(super) fn on_request(&mut self, stream: StreamId, from: SocketAddr, mut frame: Vec<u8>) {
        self.checksums.note_request(stream, &frame);
        if let Some(frame) = self.seals.open_request(stream, &mut frame) {
            let input = Input::Request {
                stream,
                from,
                frame,
            };
            self.core.handle(self.clock.now(), input, &mut self.outbox);
        } else if let Some(reply) = self.answers.remove(&stream) {
            // An error means that the peer has gone.
            let _ = reply.send(vec![self.seals.mark()]);
        }
    }

    /// Hands a reply to the core. One that cannot be opened is a refusal, and the peer is shown
    /// where this node listens.
    pub(super) fn on_reply(&mut self, exchange: ExchangeId, from: SocketAddr, mut frame: Vec<u8>) {
        let now = self.clock.now();
        if let Some(frame) = self.seals.open_reply(from, &mut frame) {
            let input = Input::Reply { exchange, frame };
            return self.core.handle(now, input, &mut self.outbox);
        }
        let refusal = self.seals.refusal();
        let input = Input::Reply {
            exchange,
            frame: &refusal,
        };
        self.core.handle(now, input, &mut self.outbox);
        if let Some(knock) = self.seals.knock(from) {
            self.udp.send(&knock, from, now);
        }
    }

    /// Opens and seals with another ring. It is kept before anybody hears of it.
    pub(super) fn use_ring(&mut self, ring: &Arc<Keyring>) {
        if let Err(error) = self.store.persist_keyring(ring) {
            tracing::error!(%error, "cannot persist the ring of keys");
        }
        let primary = ring.primary().0;
        tracing::info!(keys = ring.keys().count(), %primary, "the ring of keys has changed");
        self.seals.set_ring(ring);
    }

    /// Changes the ring; whether that did anything.
    pub(super) fn change_keyring(&mut self, change: &KeyringChange) -> Result<bool, KeyringError> {
        let input = Input::ChangeKeyring { change };
        self.core.handle(self.clock.now(), input, &mut self.outbox);
        let set = self.latest(|event| match event {
            Event::KeyringSet(outcome) => Some(*outcome),
            _ => None,
        });
        // A core with a ring answers every change.
        set.unwrap_or(Ok(false))
    }

    /// Asks the members which keys they hold; the answer comes with an event.
    pub(super) fn poll_keyrings(&mut self, reply: oneshot::Sender<KeyringReport>) {
        if self.seals.has_keys() {
            self.polling.push(reply);
            self.core
                .handle(self.clock.now(), Input::PollKeyrings, &mut self.outbox);
        }
    }

    /// A poll is over.
    pub(super) fn report_keyrings(&mut self, report: &KeyringReport) {
        for reply in self.polling.drain(..) {
            // An error means that the caller has gone.
            let _ = reply.send(report.clone());
        }
    }
}
