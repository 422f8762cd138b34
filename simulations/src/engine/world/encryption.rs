//! Changes keyrings, and encrypts and decrypts the frames that pass between the processes and the
//! network. To seal a frame is to encrypt it, and to open one is to decrypt it.

use std::borrow::Cow;
use std::net::SocketAddr;

use rand::Rng;
use rumord::internals::member::{KEY_BYTES, Key, KeyId, KeyringChange};
use rumord::internals::wire::{Carrier, NONCE_BYTES, SealingMode};
use rumord::protocol::{Command, StreamId};
use zeroize::Zeroizing;

use super::World;
use crate::engine::process::ProcessId;
use crate::engine::streams::Frames;

/// A deterministic encryption key for tests.
#[must_use]
pub fn ring_key(number: u8) -> Key {
    Key::new(Zeroizing::new([number; KEY_BYTES]))
}

impl World {
    /// Changes a node's keyring.
    pub fn change_keyring(&mut self, id: ProcessId, change: &KeyringChange) {
        let process = Some(&self.processes[id.0]);
        self.trace
            .note(self.now, process, "keys", format_args!("{change:?}"));
        // A scenario may make changes that the keyring refuses.
        self.call(id, |node, now, effects| {
            node.change_keyring(now, change, effects)
        });
    }

    /// Makes a node poll all members for their keys.
    pub fn poll_keyrings(&mut self, id: ProcessId) {
        self.feed(id, Command::PollKeyrings);
    }

    /// The number of frames that a node failed to decrypt.
    #[must_use]
    pub fn unopened(&self, id: ProcessId) -> u64 {
        self.processes[id.0].cipher.unopened
    }

    fn nonce(&mut self) -> [u8; NONCE_BYTES] {
        let mut nonce = [0; NONCE_BYTES];
        self.nonces_rng.fill_bytes(&mut nonce);
        nonce
    }

    pub(super) fn encrypt_datagram(
        &mut self,
        id: ProcessId,
        to: SocketAddr,
        frame: Vec<u8>,
    ) -> Vec<u8> {
        if !self.processes[id.0].cipher.sealer.seals() {
            return frame;
        }
        let nonce = self.nonce();
        let sealer = &self.processes[id.0].cipher.sealer;
        sealer.seal(Carrier::Datagram, sealer.key_for(to), nonce, frame)
    }

    pub(super) fn encrypt_request(
        &mut self,
        id: ProcessId,
        to: SocketAddr,
        frames: Frames,
    ) -> Frames {
        let key = self.processes[id.0].cipher.sealer.key_for(to);
        self.encrypt_frames(id, key, frames)
    }

    /// Encrypts a reply with the key that its request used.
    pub(super) fn encrypt_reply(
        &mut self,
        id: ProcessId,
        stream: StreamId,
        frames: Frames,
    ) -> Frames {
        let key = self.processes[id.0].cipher.request_keys.remove(&stream);
        self.encrypt_frames(id, key, frames)
    }

    fn encrypt_frames(&mut self, id: ProcessId, key: Option<KeyId>, frames: Frames) -> Frames {
        if !self.processes[id.0].cipher.sealer.seals() {
            return frames;
        }

        let seal = |frame| {
            let nonce = self.nonce();
            let sealer = &self.processes[id.0].cipher.sealer;
            sealer.seal(Carrier::Stream, key, nonce, frame)
        };
        frames.into_iter().map(seal).collect()
    }

    /// Decrypts a datagram. Returns `None` if it must be dropped.
    pub(super) fn decrypt_datagram<'a>(
        &mut self,
        id: ProcessId,
        from: SocketAddr,
        payload: &'a [u8],
    ) -> Option<Cow<'a, [u8]>> {
        // All processes share the mode, and in this one they all send plaintext.
        if self.options.sealing == SealingMode::Accept {
            return Some(Cow::Borrowed(payload));
        }
        let cipher = &mut self.processes[id.0].cipher;
        let opened = cipher.open(Carrier::Datagram, Some(from), payload.to_vec());
        opened.map(|(frame, _)| Cow::Owned(frame))
    }

    /// Decrypts stream frames and drops those that fail. For a request on `stream`, it remembers the key
    /// for the reply.
    pub(super) fn decrypt_frames(
        &mut self,
        id: ProcessId,
        stream: Option<StreamId>,
        frames: Frames,
    ) -> Frames {
        if self.options.sealing == SealingMode::Accept {
            return frames;
        }

        let cipher = &mut self.processes[id.0].cipher;
        let mut opened = Frames::new();
        for frame in frames {
            let Some((frame, key)) = cipher.open(Carrier::Stream, None, frame) else {
                continue;
            };
            if let (Some(stream), Some(key)) = (stream, key) {
                cipher.request_keys.insert(stream, key);
            }
            opened.push(frame);
        }
        opened
    }
}
