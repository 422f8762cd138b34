//! Decrypts input for the core, and applies keyring changes.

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
    /// Decrypts the datagram in `buffer` and passes it to the core.
    pub(super) fn on_datagram(&mut self, datagram: Received, buffer: &mut [u8], now: Instant) {
        let Received { bytes, from, to } = datagram;
        let payload = &mut buffer[..bytes];
        if !self.checksums.admit(from, payload, now) {
            return;
        }
        let expected = self.rate_limiter.has_member(from);
        let Some(payload) = self.encryption.decrypt_datagram((from, expected), payload) else {
            return;
        };
        if let Some(to) = to
            && wire::peek_kind(self.cluster, payload).is_some()
        {
            self.advertised.observe(from.ip(), to, expected, now);
        }
        let input = Input::Datagram { from, payload };
        self.handle(now, input);
    }

    /// Passes a request frame to the core. If decryption fails, the reply reveals the mismatch to
    /// the peer.
    pub(super) fn on_request(&mut self, stream: StreamId, from: SocketAddr, mut frame: Vec<u8>) {
        self.checksums.note_request(stream, &frame);
        if let Some(frame) = self.encryption.decrypt_request(stream, &mut frame) {
            #[cfg(feature = "locks")]
            if let Some(handover) = self.encryption.channels.claim(frame)
                && let Some(reply) = self.answers.remove(&stream)
            {
                let _ = reply.send(handover.into());
                return;
            }
            let input = Input::Request {
                stream,
                from,
                frame,
            };
            self.execute(input.into());
        } else if let Some(reply) = self.answers.remove(&stream) {
            // The peer may have disconnected.
            let _ = reply.send(vec![self.encryption.mark()].into());
        }
    }

    /// Passes a reply frame to the core. A decryption failure counts as a refusal, and the peer is
    /// notified over UDP.
    pub(super) fn on_reply(&mut self, exchange: ExchangeId, from: SocketAddr, mut frame: Vec<u8>) {
        let now = self.clock.now();
        if let Some(frame) = self.encryption.decrypt_reply(from, &mut frame) {
            let input = Input::Reply { exchange, frame };
            return self.handle(now, input);
        }
        let refusal = self.encryption.refusal();
        let input = Input::Reply {
            exchange,
            frame: &refusal,
        };
        self.handle(now, input);
        if let Some(mismatch_notice) = self.encryption.mismatch_notice(from) {
            self.udp.send(&mismatch_notice, from, now);
        }
    }

    /// Persists `ring`, then starts using it.
    pub(super) fn use_ring(&mut self, ring: &Arc<Keyring>) {
        if let Err(error) = self.store.persist_keyring(ring) {
            tracing::error!(%error, "cannot persist the keyring");
        }
        let primary = ring.primary().0;
        tracing::info!(keys = ring.keys().count(), %primary, "keyring changed");
        self.encryption.set_ring(ring);
    }

    /// Returns whether the keyring changed.
    pub(super) fn change_keyring(&mut self, change: &KeyringChange) -> Result<bool, KeyringError> {
        let input = Input::ChangeKeyring { change };
        self.handle(self.clock.now(), input);
        let set = self.latest(|event| match event {
            Event::KeyringSet(outcome) => Some(*outcome),
            _ => None,
        });
        // A core with a keyring always reports a result.
        set.unwrap_or(Ok(false))
    }

    /// Starts a key listing. The result arrives as an event.
    pub(super) fn poll_keyrings(&mut self, reply: oneshot::Sender<KeyringReport>) {
        if self.encryption.has_keys() {
            self.key_waiters.push(reply);
            self.handle(self.clock.now(), Input::PollKeyrings);
        }
    }

    /// Sends a finished key listing to all waiting callers.
    pub(super) fn report_keyrings(&mut self, report: &KeyringReport) {
        for reply in self.key_waiters.drain(..) {
            // The caller may have stopped waiting.
            let _ = reply.send(report.clone());
        }
    }
}
