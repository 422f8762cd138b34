//! A record in several datagrams, for members that cannot fetch it over TCP.
//!
//! A *record* is one member's entry in the member table, with its tags and services. Each fragment travels as an
//! extension of a *push*, which is a `News` message.

use bincode::{Decode, Encode};

use crate::member::NameHash;
use crate::wire::{Carrier, Extension, Gossip, List, RecordUpdate, codec};

/// The content of one fragment. It fits into the smallest datagram.
const FRAGMENT_BYTES: usize = 900;
/// The maximum number of fragments of one record, which bounds the burst that one request causes.
const FRAGMENTS_MAX: usize = 32;

/// A record, and its complete tags and services if the record holds only an [excerpt](crate::wire::packing) of them.
type Whole = (RecordUpdate, List<u8, { FRAGMENT_BYTES * FRAGMENTS_MAX }>);

/// One part of the sender's own record.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(crate) struct Fragment {
    /// The CRC-32 of all parts together.
    pub checksum: u32,
    pub index: u8,
    count: u8,
    bytes: List<u8, FRAGMENT_BYTES>,
}

impl Extension {
    /// On a push, asks the receiver for its own record in fragments.
    pub const FRAGMENTS_WANTED: u16 = 28;
    /// On a push, one fragment of the sender's record.
    pub const FRAGMENT: u16 = 29;
}

impl Fragment {
    /// The extensions that carry `record` and its `content`, the second half of a `Whole`; none if they are too large.
    pub fn split(record: &RecordUpdate, content: &[u8]) -> Vec<Extension> {
        let mut whole = Vec::new();
        codec::encode_into(&(record, content), &mut whole);
        let checksum = crc32fast::hash(&whole);
        let parts = whole.chunks(FRAGMENT_BYTES);
        if parts.len() > FRAGMENTS_MAX {
            return Vec::new();
        }
        let count = parts.len() as u8;
        let extension = |(index, part): (u8, &[u8])| {
            let mut encoded = Vec::new();
            let bytes = part.to_vec().into();
            codec::encode_into(
                &Fragment {
                    checksum,
                    index,
                    count,
                    bytes,
                },
                &mut encoded,
            );
            Extension {
                tag: Extension::FRAGMENT,
                bytes: encoded.into(),
            }
        };
        (0..).zip(parts).map(extension).collect()
    }

    /// The fragment in `gossip`, if there is a well-formed one.
    pub fn find(gossip: &Gossip) -> Option<Self> {
        let extension = gossip
            .extensions
            .iter()
            .find(|extension| extension.tag == Extension::FRAGMENT)?;
        let fragment = codec::decode::<Self>(&extension.bytes, Carrier::Datagram).ok();
        fragment.filter(|fragment| {
            fragment.index < fragment.count && usize::from(fragment.count) <= FRAGMENTS_MAX
        })
    }

    /// The record of `member` and its content, if the sorted `fragments` are complete and intact.
    pub fn join(member: NameHash, fragments: &[Fragment]) -> Option<(RecordUpdate, Vec<u8>)> {
        let first = fragments
            .first()
            .filter(|first| usize::from(first.count) == fragments.len())?;
        let whole = Vec::from_iter(
            fragments
                .iter()
                .flat_map(|fragment| fragment.bytes.iter().copied()),
        );
        // The whole is larger than a datagram, so it gets the memory limit of a stream.
        let (record, content): Whole = codec::decode(&whole, Carrier::Stream).ok()?;
        (crc32fast::hash(&whole) == first.checksum && record.record.name.hash() == member)
            .then(|| (record, content.into_vec()))
    }
}
