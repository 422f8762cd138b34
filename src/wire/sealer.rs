//! Encryption policy and key selection for frames.
//!
//! To *seal* a frame is to encrypt and authenticate it, and to *open* it is the reverse. A node opens frames with
//! any key of its keyring, and normally seals with the *primary* key. During a key rotation, a peer may not have that
//! key yet, so frames to a peer use the key that it last used itself.

pub(super) mod checksum;
pub(super) mod sealing;

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;

use self::sealing::NONCE_BYTES;
use super::{Carrier, ClusterTag, DecodeError};
use crate::member::{KeyId, Keyring};
use crate::util::sorted::SortedMap;

/// Maximum number of peers tracked as using a non-primary key. Further peers get replies under the
/// primary key, which they may not have.
const PEERS_MAX: usize = 4096;

/// The gossip encryption mode. To enable encryption on a running cluster, move all members to
/// `Accept`, then `Send`, then `Require`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum SealingMode {
    /// Send plaintext; accept encrypted and plaintext frames.
    Accept,
    /// Send encrypted frames; also accept plaintext.
    Send,
    /// Send and accept only encrypted frames.
    #[default]
    Require,
}

impl SealingMode {
    /// The name used in settings and responses.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            SealingMode::Accept => "accept",
            SealingMode::Send => "send",
            SealingMode::Require => "require",
        }
    }
}

/// Encrypts and decrypts the frames of one node.
#[derive(Debug)]
pub struct Sealer {
    cluster: String,
    tag: ClusterTag,
    mode: SealingMode,
    /// `None` disables encryption.
    ring: Option<Arc<Keyring>>,
    /// Peers that use a non-primary key. Replies to them use the same key.
    peers: SortedMap<SocketAddr, KeyId>,
    plain_accepted: u64,
}

/// The result of decrypting a frame in place.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Opened {
    /// The position of the plaintext frame in the buffer.
    pub frame: Range<usize>,
    /// The key that decrypted it; `None` if it was not encrypted.
    pub key: Option<KeyId>,
}

impl Sealer {
    /// Creates a sealer for `ring`. Without a keyring, frames pass through unchanged.
    #[must_use]
    pub fn new(cluster: &str, ring: Option<Arc<Keyring>>, mode: SealingMode) -> Self {
        Sealer {
            cluster: cluster.to_owned(),
            tag: ClusterTag::of(cluster),
            mode,
            ring,
            peers: SortedMap::new(),
            plain_accepted: 0,
        }
    }

    /// The encryption mode; `None` without keys.
    #[must_use]
    pub fn mode(&self) -> Option<SealingMode> {
        self.ring.as_ref().map(|_| self.mode)
    }

    /// Sets the encryption mode.
    pub fn set_mode(&mut self, mode: SealingMode) {
        self.mode = mode;
    }

    /// The current keyring.
    #[must_use]
    pub fn ring(&self) -> Option<&Arc<Keyring>> {
        self.ring.as_ref()
    }

    /// Replaces the keyring.
    pub fn set_ring(&mut self, ring: Arc<Keyring>) {
        let primary = ring.primary_id();
        self.peers
            .retain(|_, key| *key != primary && ring.key(*key).is_some());
        self.ring = Some(ring);
    }

    /// The number of plaintext frames accepted while keys were installed.
    #[must_use]
    pub fn plain_accepted(&self) -> u64 {
        self.plain_accepted
    }

    /// Decrypts `bytes` in place. Later frames to `from`, a datagram's source, use the same key.
    ///
    /// # Errors
    /// The frame has the wrong protocol, version or cluster, no key decrypts it, or it is plaintext
    /// and encryption is required. `bytes` is left unchanged.
    pub fn open(
        &mut self,
        carrier: Carrier,
        from: Option<SocketAddr>,
        bytes: &mut [u8],
    ) -> Result<Opened, DecodeError> {
        sealing::check_head(self.tag, bytes)?;
        let sealed = sealing::sealed_with(bytes).is_some();
        match &self.ring {
            Some(ring) if sealed => {
                let associated_data = (carrier, self.cluster.as_str());
                let (frame, key) = sealing::open(ring.keys(), associated_data, bytes)?;
                if let Some(from) = from {
                    let primary = ring.primary_id();
                    self.note_peer(from, key, primary);
                }
                let key = Some(key);
                return Ok(Opened { frame, key });
            }
            None if sealed => return Err(DecodeError::Sealed),
            Some(_) if self.mode == SealingMode::Require => return Err(DecodeError::Plain),
            Some(_) => self.plain_accepted += 1,
            None => {}
        }
        let frame = 0..bytes.len();
        Ok(Opened { frame, key: None })
    }

    fn note_peer(&mut self, from: SocketAddr, key: KeyId, primary: KeyId) {
        if key == primary {
            self.peers.remove(&from);
        } else if self.peers.len() < PEERS_MAX || self.peers.contains_key(&from) {
            self.peers.insert(from, key);
        }
    }

    /// The key for frames to `to`: the one that the peer uses, or `None` for the primary key.
    #[must_use]
    pub fn key_for(&self, to: SocketAddr) -> Option<KeyId> {
        self.peers.get(&to).copied()
    }

    /// Encrypts `frame` with the key `wanted` if installed, or else the primary key. Each frame
    /// needs its own unpredictable nonce.
    #[must_use]
    pub fn seal(
        &self,
        carrier: Carrier,
        wanted: Option<KeyId>,
        nonce: [u8; NONCE_BYTES],
        frame: Vec<u8>,
    ) -> Vec<u8> {
        let ring = match &self.ring {
            Some(ring) if self.seals() => ring,
            _ => return frame,
        };
        let key = wanted.and_then(|id| ring.key(id));
        match key.or_else(|| ring.key(ring.primary_id())) {
            Some(key) => sealing::seal((key, nonce), (carrier, &self.cluster), &frame),
            // Unreachable, since a keyring has its primary key. Never fall back to plaintext.
            None => Vec::new(),
        }
    }

    /// The reply to a request that cannot be decrypted: a bare header that shows how this node encrypts. It is shorter
    /// than any request, so it cannot amplify traffic.
    #[must_use]
    pub fn mark(&self) -> Vec<u8> {
        match &self.ring {
            Some(ring) if self.seals() => sealing::mark(self.tag, ring.primary_id()),
            _ => super::head(self.tag),
        }
    }

    /// Whether outgoing frames are encrypted.
    #[must_use]
    pub fn seals(&self) -> bool {
        self.ring.is_some() && self.mode != SealingMode::Accept
    }
}

#[cfg(test)]
mod tests {
    use zeroize::Zeroizing;

    use super::super::{HEADER_BYTES, Message, SEALING_BYTES, Sender, Table, decode, encode};
    use super::*;
    use crate::member::{Generation, Key, KeyringChange, NameHash, Version};

    const CLUSTER: &str = "default";
    const NONCE: [u8; NONCE_BYTES] = [7; NONCE_BYTES];

    fn key(n: u8) -> Key {
        Key::new(Zeroizing::new([n; 32]))
    }

    fn sealer(keys: &[u8]) -> Sealer {
        let keys: Vec<Key> = keys.iter().copied().map(key).collect();
        let ring = Keyring::of_file(&keys).map(Arc::new);
        Sealer::new(CLUSTER, ring, SealingMode::Require)
    }

    fn peer(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn frame() -> Vec<u8> {
        let sender = Sender {
            member: NameHash::from_wire([0x41; 8]),
            generation: Generation(1),
            version: Version(2),
        };
        let table = Table {
            sender,
            records: Vec::new().into(),
            last: true,
        };
        encode(ClusterTag::of(CLUSTER), &Message::Table(table))
    }

    fn sealed(sealer: &Sealer, wanted: Option<KeyId>) -> Vec<u8> {
        sealer.seal(Carrier::Datagram, wanted, NONCE, frame())
    }

    fn open(sealer: &mut Sealer, bytes: &[u8]) -> Result<Vec<u8>, DecodeError> {
        let mut bytes = bytes.to_vec();
        let opened = sealer.open(Carrier::Datagram, Some(peer(1)), &mut bytes)?;
        Ok(bytes[opened.frame].to_vec())
    }

    #[test]
    fn encryption_round_trips_and_hides_the_plaintext() {
        let mut sealer = sealer(&[1]);
        let bytes = sealed(&sealer, None);
        assert_eq!(bytes.len(), frame().len() + SEALING_BYTES);
        assert_eq!(open(&mut sealer, &bytes), Ok(frame()));
        for place in 0..frame().len() - HEADER_BYTES {
            let window = &frame()[HEADER_BYTES + place..];
            let window = &window[..window.len().min(4)];
            if window.len() == 4 && window.iter().any(|&byte| byte != 0) {
                assert!(!bytes.windows(4).any(|part| part == window), "{place}");
            }
        }
        let plain = decode(ClusterTag::of(CLUSTER), &bytes, Carrier::Datagram);
        assert_eq!(plain, Err(DecodeError::Sealed));
    }

    /// Any flipped bit or truncation is rejected.
    #[test]
    fn damaged_frames_are_refused() {
        let mut sealer = sealer(&[1, 2]);
        let bytes = sealed(&sealer, None);
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(open(&mut sealer, &damaged).is_err(), "bit {bit}");
        }
        for length in 0..bytes.len() {
            assert!(open(&mut sealer, &bytes[..length]).is_err(), "{length}");
        }
        let mark = sealer.mark();
        assert_eq!(open(&mut sealer, &mark), Err(DecodeError::Sealed));
        let mut longer = bytes.clone();
        longer.push(0);
        assert!(open(&mut sealer, &longer).is_err());
        assert_eq!(open(&mut sealer, &bytes), Ok(frame()));
    }

    #[test]
    fn decryption_fails_with_another_key_cluster_or_transport() {
        let mut one = sealer(&[1]);
        let bytes = sealed(&one, None);
        assert_eq!(open(&mut sealer(&[2]), &bytes), Err(DecodeError::Sealed));
        let mut stream = bytes.clone();
        let opened = one.open(Carrier::Stream, None, &mut stream);
        assert_eq!(opened, Err(DecodeError::Sealed));
        let mut renamed = Sealer::new("other", one.ring().cloned(), SealingMode::Require);
        assert_eq!(open(&mut renamed, &bytes), Err(DecodeError::Cluster));
        // The full cluster name is authenticated, so colliding tags do not matter.
        renamed.tag = ClusterTag::of(CLUSTER);
        assert_eq!(open(&mut renamed, &bytes), Err(DecodeError::Sealed));
    }

    #[test]
    fn each_mode_sends_and_accepts_as_documented() {
        for (mode, accepts, seals) in [
            (SealingMode::Accept, true, false),
            (SealingMode::Send, true, true),
            (SealingMode::Require, false, true),
        ] {
            let mut sealer = sealer(&[1]);
            sealer.set_mode(mode);
            assert_eq!(open(&mut sealer, &frame()).is_ok(), accepts, "{mode:?}");
            assert_eq!(sealer.plain_accepted(), u64::from(accepts));
            assert_eq!(sealed(&sealer, None) != frame(), seals, "{mode:?}");
        }
        let mut without = Sealer::new(CLUSTER, None, SealingMode::Require);
        assert_eq!(open(&mut without, &frame()), Ok(frame()));
        let bytes = sealed(&sealer(&[1]), None);
        assert_eq!(open(&mut without, &bytes), Err(DecodeError::Sealed));
        assert_eq!(sealed(&without, None), frame());
    }

    /// A peer that missed a key rotation gets replies under its old key.
    #[test]
    fn a_peer_is_answered_with_the_key_it_uses() {
        let old = sealer(&[1]);
        let mut ring = (**old.ring().expect("keys")).clone();
        let author = NameHash::from_wire([9; 8]);
        for change in [
            KeyringChange::Install(key(2)),
            KeyringChange::Use(key(2).id()),
        ] {
            ring.change(&change, author).expect("possible");
        }
        let mut new = sealer(&[1]);
        new.set_ring(ring.into());
        assert_eq!(new.key_for(peer(1)), None);
        assert_eq!(open(&mut new, &sealed(&old, None)), Ok(frame()));
        assert_eq!(new.key_for(peer(1)), Some(key(1).id()));
        let answer = sealed(&new, new.key_for(peer(1)));
        assert_eq!(open(&mut sealer(&[1]), &answer), Ok(frame()));
        // Once it has the new key too, it is answered with that.
        let own = sealed(&new, None);
        assert_eq!(open(&mut new, &own), Ok(frame()));
        assert_eq!(new.key_for(peer(1)), None);
    }
}
