//! Sealing what goes out and opening what comes in, and what to show of it.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::SystemTime;

use super::nonces::Nonces;
use super::rejected_sources::{Strangeness, Stranger, Strangers};
use crate::member::{KeyId, Keyring, NodeName};
use crate::protocol::{Counts, Direction, Rejection, Stats, StreamId, Transport};
use crate::wire::{
    self, Carrier, ClusterTag, DecodeError, List, Message, RefusalCode, Refused, SEALING_BYTES,
    Sealer, SealingMode,
};

/// How a node seals, for readers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SealingView {
    /// How strictly; none without keys.
    pub mode: Option<SealingMode>,
    /// Keys that open.
    pub keys: usize,
    /// The key that seals.
    pub primary: Option<KeyId>,
    /// Whether the keys are those of a file, and not of a ring that was changed since.
    pub of_file: bool,
    /// Plain frames that were accepted although there are keys.
    pub plain_accepted: u64,
    /// Addresses whose frames are not taken, sorted; with the member listed at each, if any.
    pub strangers: Vec<(SocketAddr, Option<NodeName>, Stranger)>,
}

/// Seals and opens the frames of one driver.
#[derive(Debug)]
pub(in crate::node) struct Seals {
    sealer: Sealer,
    cluster: ClusterTag,
    nonces: Nonces,
    strangers: Strangers,
    /// The keys with which the requests on streams of peers were sealed.
    streams: HashMap<StreamId, KeyId>,
    rejected: Counts<Rejection>,
    /// Grows with every change that readers are to see at once.
    revision: u64,
    /// Bytes that sealing adds to those the core counts.
    added: Counts<(Direction, Transport)>,
}

impl Seals {
    pub(in crate::node) fn new(
        cluster: &str,
        ring: Option<Arc<Keyring>>,
        mode: SealingMode,
    ) -> Self {
        Seals {
            sealer: Sealer::new(cluster, ring, mode),
            cluster: ClusterTag::of(cluster),
            nonces: Nonces::default(),
            strangers: Strangers::default(),
            streams: HashMap::new(),
            rejected: Counts::default(),
            revision: 0,
            added: Counts::default(),
        }
    }

    /// Opens and seals with `ring` from now on.
    pub(in crate::node) fn set_ring(&mut self, ring: &Arc<Keyring>) {
        self.revision += 1;
        self.sealer.set_ring(Arc::clone(ring));
    }

    pub(in crate::node) fn set_mode(&mut self, mode: SealingMode) {
        self.revision += 1;
        self.sealer.set_mode(mode);
    }

    /// Grows with every change that readers are to see at once.
    pub(in crate::node) fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether frames may be sealed at all.
    pub(in crate::node) fn has_keys(&self) -> bool {
        self.sealer.ring().is_some()
    }

    /// The frame in a datagram; none where it cannot be opened, which is counted: by address, and
    /// whether it is `expected` to send some. What is no frame of this cluster comes back as it is:
    /// the core says what is wrong with it.
    pub(in crate::node) fn open_datagram<'a>(
        &mut self,
        (from, expected): (SocketAddr, bool),
        bytes: &'a mut [u8],
    ) -> Option<&'a [u8]> {
        match self.sealer.open(Carrier::Datagram, Some(from), bytes) {
            Ok(opened) => {
                self.is_opened(from);
                self.count_opened(Transport::Datagram, opened.key);
                Some(&bytes[opened.frame])
            }
            Err(error) => {
                let strange = self.judge(error, Some((from, expected)));
                strange.is_none().then_some(bytes)
            }
        }
    }

    /// The frame of a request on the stream of a peer; none where it cannot be opened.
    pub(in crate::node) fn open_request<'a>(
        &mut self,
        stream: StreamId,
        bytes: &'a mut [u8],
    ) -> Option<&'a [u8]> {
        match self.sealer.open(Carrier::Stream, None, bytes) {
            Ok(opened) => {
                self.count_opened(Transport::Stream, opened.key);
                if let Some(key) = opened.key {
                    self.streams.insert(stream, key);
                }
                Some(&bytes[opened.frame])
            }
            // The port is one that the peer is gone from when the stream is.
            Err(error) => self.judge(error, None).is_none().then_some(bytes),
        }
    }

    /// The frame of a reply of `from`; none where it cannot be opened.
    pub(in crate::node) fn open_reply<'a>(
        &mut self,
        from: SocketAddr,
        bytes: &'a mut [u8],
    ) -> Option<&'a [u8]> {
        match self.sealer.open(Carrier::Stream, None, bytes) {
            Ok(opened) => {
                self.is_opened(from);
                self.count_opened(Transport::Stream, opened.key);
                Some(&bytes[opened.frame])
            }
            Err(error) => {
                let strange = self.judge(error, Some((from, true)));
                strange.is_none().then_some(bytes)
            }
        }
    }

    /// A frame of `from` was opened.
    fn is_opened(&mut self, from: SocketAddr) {
        if let Some(told) = self.strangers.forget(from) {
            self.revision += 1;
            if told {
                tracing::info!(%from, "what it sends can be opened now");
            }
        }
    }

    /// Counts a frame that is not taken, and remembers who sent it. None where it is for the core
    /// to judge.
    fn judge(
        &mut self,
        error: DecodeError,
        from: Option<(SocketAddr, bool)>,
    ) -> Option<Strangeness> {
        let strangeness = Strangeness::of(error, self.has_keys())?;
        let reason = match strangeness {
            Strangeness::Plain => Rejection::Plain,
            Strangeness::Key | Strangeness::NoKey => Rejection::Sealing,
        };
        self.rejected.add(reason, 1);
        let now = SystemTime::now();
        let noted =
            from.and_then(|from| Some((from.0, self.strangers.note(from, strangeness, now)?)));
        if let Some((from, told)) = noted {
            self.revision += 1;
            if !told {
                return Some(strangeness);
            }
            let why = match strangeness {
                Strangeness::Key => "it is sealed with a key that this node does not have",
                Strangeness::Plain => "it is not sealed, and this node requires it",
                Strangeness::NoKey => "it is sealed, and this node has no key",
            };
            tracing::warn!(%from, "what it sends cannot be taken: {why}; compare the key files");
        }
        Some(strangeness)
    }

    fn count_opened(&mut self, transport: Transport, key: Option<KeyId>) {
        if key.is_some() {
            let amount = SEALING_BYTES as u64;
            self.added.add((Direction::Received, transport), amount);
        }
    }

    /// A datagram to `to`, as it is sent; none when it cannot be sealed.
    pub(in crate::node) fn seal_datagram(
        &mut self,
        to: SocketAddr,
        frame: Vec<u8>,
    ) -> Option<Vec<u8>> {
        let key = self.sealer.key_for(to);
        self.seal(Transport::Datagram, key, frame)
    }

    /// The frames of a request to `to`.
    pub(in crate::node) fn seal_request(
        &mut self,
        to: SocketAddr,
        frames: Vec<Vec<u8>>,
    ) -> Vec<Vec<u8>> {
        let key = self.sealer.key_for(to);
        self.seal_all(key, frames)
    }

    /// The frames that answer the request on `stream`, sealed as that was.
    pub(in crate::node) fn seal_answer(
        &mut self,
        stream: StreamId,
        frames: Vec<Vec<u8>>,
    ) -> Vec<Vec<u8>> {
        let key = self.streams.remove(&stream);
        self.seal_all(key, frames)
    }

    fn seal_all(&mut self, key: Option<KeyId>, frames: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        let seal = |frame| self.seal(Transport::Stream, key, frame);
        frames.into_iter().map_while(seal).collect()
    }

    fn seal(&mut self, by: Transport, key: Option<KeyId>, frame: Vec<u8>) -> Option<Vec<u8>> {
        if !self.sealer.seals() {
            return Some(frame);
        }
        let Some(nonce) = self.nonces.draw() else {
            tracing::error!("the system gives no random numbers: nothing can be sealed or sent");
            return None;
        };
        self.added.add((Direction::Sent, by), SEALING_BYTES as u64);
        let carrier = match by {
            Transport::Datagram => Carrier::Datagram,
            Transport::Stream => Carrier::Stream,
        };
        Some(self.sealer.seal(carrier, key, nonce, frame))
    }

    /// The stream of a peer is closed.
    pub(in crate::node) fn forget_stream(&mut self, stream: StreamId) {
        self.streams.remove(&stream);
    }

    /// What answers a request that cannot be opened.
    pub(in crate::node) fn mark(&self) -> Vec<u8> {
        self.sealer.mark()
    }

    /// What the core is told where a reply cannot be opened: a refusal that says so.
    pub(in crate::node) fn refusal(&self) -> Vec<u8> {
        let refused = Refused {
            reason: RefusalCode::KEY,
            holder: List::default(),
        };
        wire::encode(self.cluster, &Message::Refused(refused))
    }

    /// A datagram that says nothing. Who cannot open it either learns at which address this node
    /// listens: a stream does not tell.
    pub(in crate::node) fn knock(&mut self, to: SocketAddr) -> Option<Vec<u8>> {
        let frame = wire::head(self.cluster);
        self.seal_datagram(to, frame)
    }

    /// What the core counted, with what it cannot see.
    pub(in crate::node) fn complete(&self, mut stats: Stats) -> Stats {
        for (reason, count) in self.rejected.iter() {
            stats.rejected.add(reason, count);
        }
        for (way, bytes) in self.added.iter() {
            stats.bytes.add(way, bytes);
        }
        stats
    }

    /// How it seals, for readers; `listed` finds the member at an address.
    pub(in crate::node) fn view(
        &self,
        listed: impl Fn(SocketAddr) -> Option<NodeName>,
    ) -> SealingView {
        let ring = self.sealer.ring();
        let strangers = self.strangers.lately(SystemTime::now());
        SealingView {
            mode: self.sealer.mode(),
            keys: ring.map_or(0, |ring| ring.keys().count()),
            primary: ring.map(|ring| ring.primary().0),
            of_file: ring.is_some_and(|ring| ring.is_of_file()),
            plain_accepted: self.sealer.plain_accepted(),
            strangers: strangers
                .map(|(address, stranger)| (address, listed(address), stranger))
                .collect(),
        }
    }
}
