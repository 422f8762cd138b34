//! Encrypts outgoing frames, decrypts incoming ones, and tracks failures.
//!
//! *Sealing* is the wire format's word for authenticated encryption. A *stranger* is a source whose frames are rejected
//! because its keys or its mode differ from this node's.
//!
//! The protocol core handles only plaintext. Decryption returns `None` for a frame that fails because of such a
//! mismatch. A frame that is invalid for any other reason is returned unchanged, for the core to reject.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use super::rejected_sources::{RejectedSources, Strangeness, Stranger};
use crate::member::{KeyId, Keyring, NodeName};
use crate::node::net::stream::nonces::Nonces;
use crate::protocol::{Counts, Direction, Rejection, Stats, StreamId, Transport};
use crate::wire;
use crate::wire::{
    Carrier, ClusterTag, DecodeError, List, Message, RefusalCode, Refused, SEALING_BYTES, Sealer,
    SealingMode,
};

/// The state of gossip encryption.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SealingView {
    /// The encryption mode; `None` without keys.
    pub mode: Option<SealingMode>,
    /// Number of installed keys.
    pub keys: usize,
    /// The key that encrypts.
    pub primary: Option<KeyId>,
    /// Whether the keyring still equals the key file, with no later change.
    pub of_file: bool,
    /// Unencrypted frames accepted despite installed keys.
    pub plain_accepted: u64,
    /// Sources whose frames are rejected, sorted by address, each with its member if known.
    pub strangers: Vec<(SocketAddr, Option<NodeName>, Stranger)>,
}

/// The encryption state of one node.
#[derive(Debug)]
pub(in crate::node) struct Encryption {
    sealer: Sealer,
    cluster: ClusterTag,
    nonces: Nonces,
    strangers: RejectedSources,
    /// The key that encrypted the request on each inbound connection.
    streams: HashMap<StreamId, KeyId>,
    /// The frames that were rejected here, and so never reached the core's counters.
    rejected: Counts<Rejection>,
    revision: u64,
    /// Encryption overhead in bytes, which the core does not see.
    added: Counts<(Direction, Transport)>,
}

impl Encryption {
    pub(in crate::node) fn new(
        cluster: &str,
        ring: Option<Arc<Keyring>>,
        mode: SealingMode,
    ) -> Self {
        Encryption {
            sealer: Sealer::new(cluster, ring, mode),
            cluster: ClusterTag::of(cluster),
            nonces: Nonces::default(),
            strangers: RejectedSources::default(),
            streams: HashMap::new(),
            rejected: Counts::default(),
            revision: 0,
            added: Counts::default(),
        }
    }

    pub(in crate::node) fn set_ring(&mut self, ring: &Arc<Keyring>) {
        self.revision += 1;
        self.sealer.set_ring(Arc::clone(ring));
    }

    pub(in crate::node) fn set_mode(&mut self, mode: SealingMode) {
        self.revision += 1;
        self.sealer.set_mode(mode);
    }

    /// Increases with every change that needs a new snapshot.
    pub(in crate::node) fn revision(&self) -> u64 {
        self.revision
    }

    pub(in crate::node) fn has_keys(&self) -> bool {
        self.sealer.ring().is_some()
    }

    pub(in crate::node) fn ring(&self) -> Option<&Arc<Keyring>> {
        self.sealer.ring()
    }

    /// The rejected sources that seem to encrypt with `key`.
    pub(in crate::node) fn sources_using(&self, key: KeyId) -> Vec<(SocketAddr, Stranger)> {
        self.strangers.using(key, SystemTime::now())
    }

    /// Decrypts a datagram, or records the mismatch and returns `None`. `expected` says whether
    /// `from` is a member.
    pub(in crate::node) fn decrypt_datagram<'a>(
        &mut self,
        (from, expected): (SocketAddr, bool),
        bytes: &'a mut [u8],
    ) -> Option<&'a [u8]> {
        match self.sealer.open(Carrier::Datagram, Some(from), bytes) {
            Ok(opened) => {
                self.note_accepted(from);
                self.count_overhead(Transport::Datagram, opened.key);
                Some(&bytes[opened.frame])
            }
            Err(error) => {
                let mismatch = self.record_rejection(error, bytes, Some((from, expected)));
                mismatch.is_none().then_some(bytes)
            }
        }
    }

    /// Decrypts a frame of an inbound TCP request.
    pub(in crate::node) fn decrypt_request<'a>(
        &mut self,
        stream: StreamId,
        bytes: &'a mut [u8],
    ) -> Option<&'a [u8]> {
        match self.sealer.open(Carrier::Stream, None, bytes) {
            Ok(opened) => {
                self.count_overhead(Transport::Stream, opened.key);
                if let Some(key) = opened.key {
                    self.streams.insert(stream, key);
                }
                Some(&bytes[opened.frame])
            }
            // The source port is ephemeral, so it is not worth recording.
            Err(error) => self
                .record_rejection(error, bytes, None)
                .is_none()
                .then_some(bytes),
        }
    }

    /// Decrypts a frame of a TCP reply, and returns the position of the plaintext.
    pub(in crate::node) fn decrypt_reply(
        &mut self,
        from: SocketAddr,
        bytes: &mut [u8],
    ) -> Option<Range<usize>> {
        match self.sealer.open(Carrier::Stream, None, bytes) {
            Ok(opened) => {
                self.note_accepted(from);
                self.count_overhead(Transport::Stream, opened.key);
                Some(opened.frame)
            }
            Err(error) => {
                // This node has opened the connection, so it knows the source.
                let expected = true;
                let mismatch = self.record_rejection(error, bytes, Some((from, expected)));
                mismatch.is_none().then_some(0..bytes.len())
            }
        }
    }

    /// Clears the failures recorded for `from`.
    fn note_accepted(&mut self, from: SocketAddr) {
        if let Some(logged) = self.strangers.forget(from) {
            self.revision += 1;
            if logged {
                tracing::info!(%from, "gossip from this peer is accepted again");
            }
        }
    }

    /// Records an encryption mismatch. Returns `None` for other errors, which the core handles.
    ///
    /// `from` has the source's gossip address, if known, and whether the source is *expected*: a member, or an address
    /// that this node has contacted. Unexpected sources, which are easy to forge, cannot displace those.
    fn record_rejection(
        &mut self,
        error: DecodeError,
        frame: &[u8],
        from: Option<(SocketAddr, bool)>,
    ) -> Option<Strangeness> {
        let strangeness = Strangeness::of(error, self.has_keys())?;
        let reason = match strangeness {
            Strangeness::Plain => Rejection::Plain,
            Strangeness::Key | Strangeness::NoKey => Rejection::Sealing,
        };
        self.rejected.add(reason, 1);
        let Some(source @ (from, _)) = from else {
            return Some(strangeness);
        };

        let noted = self.strangers.note(source, strangeness, SystemTime::now());
        self.strangers.note_key(from, frame);
        // A source is reported once, after a few failures in a row, and `noted` is `Some` only for that frame. The
        // warning is left out if too many have been logged lately.
        if let Some(should_log) = noted {
            self.revision += 1;
            if !should_log {
                return Some(strangeness);
            }
            let why = match strangeness {
                Strangeness::Key => "it is encrypted with a key that this node does not have",
                Strangeness::Plain => "it is not encrypted, but this node requires encryption",
                Strangeness::NoKey => "it is encrypted, but this node has no key",
            };
            tracing::warn!(%from, "rejecting gossip from a peer: {why}; compare the key files");
        }
        Some(strangeness)
    }

    fn count_overhead(&mut self, transport: Transport, key: Option<KeyId>) {
        if key.is_some() {
            let amount = SEALING_BYTES as u64;
            self.added.add((Direction::Received, transport), amount);
        }
    }

    /// Encrypts a datagram if encryption is on. It takes the key that `to` itself uses, since a peer may lack the
    /// primary key during a rotation. `None` if no nonce is available.
    pub(in crate::node) fn encrypt_datagram(
        &mut self,
        to: SocketAddr,
        frame: Vec<u8>,
    ) -> Option<Vec<u8>> {
        let key = self.sealer.key_for(to);
        self.seal(Transport::Datagram, key, frame)
    }

    /// Encrypts a TCP request.
    pub(in crate::node) fn encrypt_request(
        &mut self,
        to: SocketAddr,
        frames: Vec<Vec<u8>>,
    ) -> Vec<Vec<u8>> {
        let key = self.sealer.key_for(to);
        self.encrypt_all(key, frames)
    }

    /// Encrypts a TCP reply with the key of its request.
    pub(in crate::node) fn encrypt_reply(
        &mut self,
        stream: StreamId,
        frames: Vec<Vec<u8>>,
    ) -> Vec<Vec<u8>> {
        let key = self.streams.remove(&stream);
        self.encrypt_all(key, frames)
    }

    /// Stops at the first frame that cannot be encrypted.
    fn encrypt_all(&mut self, key: Option<KeyId>, frames: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        let seal = |frame| self.seal(Transport::Stream, key, frame);
        frames.into_iter().map_while(seal).collect()
    }

    /// A `key` of `None` stands for the primary key.
    fn seal(&mut self, by: Transport, key: Option<KeyId>, frame: Vec<u8>) -> Option<Vec<u8>> {
        if !self.sealer.seals() {
            return Some(frame);
        }
        let carrier = match by {
            Transport::Datagram => Carrier::Datagram,
            Transport::Stream => Carrier::Stream,
        };
        let Some(nonce) = self.nonces.draw(carrier, &frame) else {
            tracing::error!("cannot encrypt a message: the random number generator failed");
            return None;
        };
        self.added.add((Direction::Sent, by), SEALING_BYTES as u64);
        Some(self.sealer.seal(carrier, key, nonce, frame))
    }

    pub(in crate::node) fn forget_stream(&mut self, stream: StreamId) {
        self.streams.remove(&stream);
    }

    /// The reply to a request that cannot be decrypted: a bare header, from which the peer learns that the keys differ.
    pub(in crate::node) fn mark(&self) -> Vec<u8> {
        self.sealer.mark()
    }

    /// The refusal passed to the core in place of a reply that cannot be decrypted.
    pub(in crate::node) fn refusal(&self) -> Vec<u8> {
        let refused = Refused {
            reason: RefusalCode::KEY,
            holder: List::default(),
        };
        wire::encode(self.cluster, &Message::Refused(refused))
    }

    /// An empty datagram that lets the peer record the mismatch under this node's gossip address,
    /// which a TCP connection does not reveal.
    pub(in crate::node) fn mismatch_notice(&mut self, to: SocketAddr) -> Option<Vec<u8>> {
        let frame = wire::head(self.cluster);
        self.encrypt_datagram(to, frame)
    }

    /// Adds the encryption counters to the core's.
    pub(in crate::node) fn complete(&self, mut stats: Stats) -> Stats {
        for (reason, count) in self.rejected.iter() {
            stats.rejected.add(reason, count);
        }
        for (way, bytes) in self.added.iter() {
            stats.bytes.add(way, bytes);
        }
        stats
    }

    /// The state for a snapshot. `listed` looks up the member at an address.
    pub(in crate::node) fn view(
        &self,
        listed: impl Fn(SocketAddr) -> Option<NodeName>,
    ) -> SealingView {
        let ring = self.sealer.ring();
        let strangers = self.strangers.recent(SystemTime::now());
        SealingView {
            mode: self.sealer.mode(),
            keys: ring.map_or(0, |ring| ring.keys().count()),
            primary: ring.map(|ring| ring.primary_id()),
            of_file: ring.is_some_and(|ring| ring.is_of_file()),
            plain_accepted: self.sealer.plain_accepted(),
            strangers: strangers
                .map(|(address, stranger)| (address, listed(address), stranger))
                .collect(),
        }
    }
}
