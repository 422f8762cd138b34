//! The wire format: a fixed header that can be checked without decoding, and a bounded body.
//!
//! ```text
//!  0      2        3            4         8      9
//!  +------+--------+------------+---------+------+----------------------+
//!  | "rM" | version| key        | cluster | type | body (bincode)       |
//!  +------+--------+------------+---------+------+----------------------+
//! ```
//!
//! This is an unencrypted frame, whose `key` byte is 0. It may have a checksum; see the `checksum` module. If the
//! cluster has keys, frames are encrypted, or *sealed*; see the `sealing` module for that layout.
//!
//! `cluster` is a hash of the cluster's name, so that two clusters that meet on a recycled address
//! cannot read each other (hashicorp/memberlist#241, grafana/mimir#6187). Over TCP each frame
//! is preceded by its length in four big-endian bytes.
//!
//! Bodies use bincode 2's standard encoding (little endian, variable-length integers) through its native derive. This
//! module adds what untrusted input needs: each list has a limit that is checked before allocating, each body has a
//! memory limit, trailing bytes are refused, no type is recursive, and no list has zero-sized elements. For speed,
//! most pings and acks are written and read by hand, to the same bytes. This module is the only user of bincode; golden
//! bytes in its tests pin the format.

mod checkpoint;
mod codec;
mod encodings;
mod event;
mod exchange;
mod extension;
mod keyring;
mod large;
mod message;
pub(crate) mod packing;
mod query;
mod sealer;
mod values;

use self::message::fast_path;
use self::sealer::sealing;
use crate::member::{Metadata, UserEvent, keyed_hash};

pub use self::values::peer::{Sender, Target};
pub use self::values::update::{RecordUpdate, StatusUpdate};
pub(crate) use checkpoint::{CHECKPOINT_MEMBERS_MAX, Checkpoint, Progress};
pub use event::{
    AckHolders, AckSet, EVENT_HEADS_MAX, EVENT_SPANS_MAX, EVENTS_PER_MESSAGE_MAX, EventAcks,
    EventContent, EventHead, EventHeads, EventPull, EventSpan, EventValues, Events, GossipedEvent,
};
pub(crate) use event::{Ahead, EVENT_AGES_MAX, EventAges, EventSamples, SeriesAges};
pub use exchange::{
    Advice, Bucket, DIGEST_BUCKETS, DIGEST_IDS_MAX, Delta, Difference, Digest, IDS_MAX, Place,
    Summary,
};
pub(crate) use extension::EXTENSIONS_MAX;
pub use extension::Extension;
pub(crate) use extension::coordinate::{CoordinateExchange, PackedCoordinate};
pub(crate) use extension::patch::{Attachment, Attachments, Patch, Span};
pub(crate) use extension::settings::{RetentionClaim, SettingValues};
pub(crate) use extension::verdict::{VerdictOrigin, VerdictOrigins};
pub use keyring::{KeyringPush, KeyringSummary};
pub use large::{Announcement, Pull, Values};
pub(crate) use message::fragment::Fragment;
pub(crate) use message::watch::WatchHandshake;
pub use message::{
    Ack, Busy, Gossip, Join, Message, MessageKind, Nack, News, Ping, PingReq, Refused, RelayedAck,
    Superseded, Table, Update, WrongTarget,
};
pub(crate) use query::{QueryBody, QueryHeader, QueryRequest, QueryState, QueryStatus};
pub use sealer::checksum::{add_checksum, has_valid_checksum};
pub use sealer::sealing::NONCE_BYTES;
pub(crate) use sealer::sealing::{key_byte, sealed_with};
pub use sealer::{Opened, Sealer, SealingMode};
pub use values::heartbeats::{HEARTBEATS_MAX, HeartbeatEntry, Heartbeats};
pub use values::holders::{HOLDER_BYTES_MAX, HolderMap, HolderPlaces, Holders, Wish};
pub use values::list::List;
pub use values::reach::{ReachReport, Unreached, Ways};
pub use values::{
    Age, Ask, BucketSum, Centiseconds, Cookie, Fingerprint, Flags, GenerationLow, MetadataDigest,
    MissRate, NameHashHigh, NodeIdLow, PeriodPhase, ProbeSeq, RefusalCode, Salt, ShortId,
    VersionLow,
};

/// The first bytes of every frame.
pub const MAGIC: [u8; 2] = *b"rM";
/// The version byte of a frame without a checksum. It is unrelated to the
/// [wire versions](crate::member::WireRange) that members advertise.
pub const VERSION: u8 = 1;
/// The length of the frame header.
pub const HEADER_BYTES: usize = 9;
/// Bytes kept free in every datagram for a nonce and an authentication tag.
pub const SEALING_BYTES: usize = 40;
/// Largest frame on a stream, its length prefix excluded.
pub const STREAM_FRAME_BYTES_MAX: usize = 256 * 1024;
/// The message type of the lock service's long-lived TCP channels. They bypass the protocol core, so no `Message` has
/// this type.
pub(crate) const CHANNEL_MESSAGE_TYPE: u8 = 64;

// These keep the uses of `keyed_hash` apart.
const CLUSTER_DOMAIN: u64 = 2;
const DIGEST_DOMAIN: u64 = 5;

/// The hash of a cluster's name that every frame carries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterTag([u8; 4]);

impl ClusterTag {
    /// The tag of the cluster called `name`.
    #[must_use]
    pub fn of(name: &str) -> Self {
        let [a, b, c, d, ..] = keyed_hash(CLUSTER_DOMAIN, name.as_bytes()).to_be_bytes();
        ClusterTag([a, b, c, d])
    }
}

/// The reason a received frame was dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DecodeError {
    /// Too short, or of another protocol.
    NotOurs,
    /// The version byte is unknown.
    Version,
    /// The frame belongs to another cluster.
    Cluster,
    /// The frame is encrypted and no installed key decrypts it.
    Sealed,
    /// The frame is not encrypted, but this node requires encryption.
    Plain,
    /// A message type this build does not know.
    UnknownType,
    /// The body is truncated, has trailing bytes, exceeds a limit or does not match its type.
    Malformed,
}

/// The transport of a frame, which sets the memory limit for decoding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Carrier {
    /// A UDP datagram.
    Datagram,
    /// A frame on a TCP stream.
    Stream,
}

/// Encodes `message` as a frame.
#[must_use]
pub fn encode(cluster: ClusterTag, message: &Message) -> Vec<u8> {
    // This is enough for a typical ping or ack.
    let mut bytes = Vec::with_capacity(160);
    put_head(cluster, message.kind() as u8, &mut bytes);
    if !fast_path::write(message, &mut bytes) {
        message.encode_body(&mut bytes);
    }
    bytes
}

/// A bare header. Its message type is 0, which no message has, so it never decodes as one.
#[must_use]
pub fn head(cluster: ClusterTag) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_BYTES);
    put_head(cluster, 0, &mut bytes);
    bytes
}

fn put_head(cluster: ClusterTag, kind: u8, bytes: &mut Vec<u8>) {
    let [m0, m1] = MAGIC;
    let [c0, c1, c2, c3] = cluster.0;
    let no_key = 0;
    let head: [u8; HEADER_BYTES] = [m0, m1, VERSION, no_key, c0, c1, c2, c3, kind];
    bytes.extend_from_slice(&head);
}

/// Decodes an unencrypted frame, and verifies its checksum if it has one.
///
/// # Errors
/// See [`DecodeError`].
pub fn decode(cluster: ClusterTag, bytes: &[u8], carrier: Carrier) -> Result<Message, DecodeError> {
    let (kind, body) = split_frame(cluster, bytes)?;
    let kind = MessageKind::from_wire(kind).ok_or(DecodeError::UnknownType)?;
    match fast_path::read(kind, body) {
        Some(message) => Ok(message),
        None => Message::decode_body(kind, body, carrier),
    }
}

/// Checks the header of an unencrypted frame, and returns the message type and the body.
fn split_frame(cluster: ClusterTag, bytes: &[u8]) -> Result<(u8, &[u8]), DecodeError> {
    let (header, body) = bytes
        .split_first_chunk::<HEADER_BYTES>()
        .ok_or(DecodeError::NotOurs)?;
    sealing::check_head(cluster, bytes)?;
    if sealed_with(header).is_some() {
        return Err(DecodeError::Sealed);
    }
    Ok((header[HEADER_BYTES - 1], body))
}

/// The digest that stands in for large `metadata` in gossip. Pass the metadata in the form that a record carries, as
/// `packing::pack` returns it. This encodes all of it, so it is not cheap.
#[must_use]
pub fn metadata_digest(metadata: &Metadata) -> MetadataDigest {
    let bytes = encodings::metadata_bytes(metadata);
    MetadataDigest {
        version: metadata.version,
        bytes: u32::try_from(bytes.len()).unwrap_or(u32::MAX),
        hash: keyed_hash(DIGEST_DOMAIN, &bytes),
    }
}

/// Bytes that `update` adds to a message.
#[must_use]
pub fn update_bytes(update: &Update) -> usize {
    codec::encoded_bytes(update)
}

/// Bytes that `event` adds to a message.
#[must_use]
pub fn gossiped_event_bytes(event: &GossipedEvent) -> usize {
    codec::encoded_bytes(event)
}

/// Bytes that `event` adds to a message; at most 65,536 for its payload and some 300 for the rest.
#[must_use]
pub fn event_bytes(event: &UserEvent) -> usize {
    codec::encoded_bytes(event)
}

/// Bytes that `ages` add to a message.
pub(crate) fn event_ages_bytes(ages: &EventAges) -> usize {
    codec::encoded_bytes(ages)
}

/// Bytes that `set` adds to a message.
#[must_use]
pub fn ack_set_bytes(set: &AckSet) -> usize {
    codec::encoded_bytes(set)
}

/// Bytes that `head` adds to a message.
#[must_use]
pub fn event_head_bytes(head: &EventHead) -> usize {
    codec::encoded_bytes(head)
}

/// Bytes that `holders` takes in a message, including the one byte that an empty value takes too.
#[must_use]
pub fn holder_bytes(holders: &Holders) -> usize {
    codec::encoded_bytes(holders)
}

/// The type of an unencrypted frame of `cluster`, without decoding its body.
#[must_use]
pub fn peek_kind(cluster: ClusterTag, frame: &[u8]) -> Option<MessageKind> {
    sealing::check_head(cluster, frame).ok()?;
    let kind = MessageKind::from_wire(*frame.get(HEADER_BYTES - 1)?);
    if sealed_with(frame).is_some() {
        None
    } else {
        kind
    }
}

#[cfg(test)]
mod tests;
