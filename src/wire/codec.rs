//! Encodings of individual values, and the bincode entry points.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bincode::config::{Configuration, Limit, LittleEndian, Varint, standard};
use bincode::de::read::{Reader, SliceReader};
use bincode::de::{BorrowDecode, BorrowDecoder, Decode, Decoder, DecoderImpl};
use bincode::enc::write::Writer;
use bincode::enc::{Encode, Encoder};
use bincode::error::{DecodeError as BincodeDecodeError, EncodeError};

use zeroize::Zeroizing;

use super::heartbeats::{HEARTBEATS_MAX, HeartbeatEntry, Heartbeats};
use super::large::Announcement;
use super::list::{List, Text, decode_length};
use super::message::{RecordUpdate, StatusUpdate};
use super::reach::Ways;
use super::values::{
    Age, Ask, BucketSum, Centiseconds, Cookie, Fingerprint, Flags, GenerationLow, MetadataDigest,
    MissRate, NameHashHigh, NodeIdLow, PeriodPhase, ProbeSeq, Salt, ShortId, VersionLow,
};
use super::{Carrier, DecodeError};
use crate::member::{
    Delivery, EVENT_NAME_BYTES_MAX, EVENT_PAYLOAD_BYTES_MAX, EventKey, EventName, EventRef,
    Generation, Incarnation, KEY_BYTES, KEYRING_ENTRIES_MAX, Key, KeyId, Keyring, KeyringEntry,
    LEASE_REASON_BYTES_MAX, Lease, METADATA_BYTES_MAX, METADATA_ENTRIES_MAX, Metadata,
    NAME_BYTES_MAX, NameHash, NodeId, NodeName, Record, Service, Stamp, Standing, Status, Tags,
    UserEvent, Version, WireRange,
};

/// Memory limit for decoding a datagram. It counts decoded structures, so it is much larger than
/// the datagram.
const DATAGRAM_MEMORY_MAX: usize = 256 * 1024;
/// Memory limit for decoding a stream frame.
const STREAM_MEMORY_MAX: usize = 16 * 1024 * 1024;

type Bounded = Configuration<LittleEndian, Varint, Limit<STREAM_MEMORY_MAX>>;
const BOUNDED: Bounded = standard().with_limit::<STREAM_MEMORY_MAX>();

/// Appends the encoding of `value`.
pub(super) fn encode_into<T: Encode>(value: &T, bytes: &mut Vec<u8>) {
    let written = bincode::encode_into_writer(value, Appended(bytes), standard());
    debug_assert!(
        written.is_ok(),
        "encoding into memory cannot fail: {written:?}"
    );
}

/// A writer that appends to a vector, much faster than the standard library's adapter.
struct Appended<'a>(&'a mut Vec<u8>);

impl Writer for Appended<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

/// Length of the encoding of `value`.
pub(super) fn encoded_bytes<T: Encode>(value: &T) -> usize {
    let mut writer = bincode::enc::write::SizeWriter::default();
    let sized = bincode::encode_into_writer(value, &mut writer, standard());
    debug_assert!(sized.is_ok(), "counting bytes cannot fail: {sized:?}");
    writer.bytes_written
}

/// Decodes a value, rejecting trailing bytes.
pub(super) fn decode<T: Decode<()>>(bytes: &[u8], carrier: Carrier) -> Result<T, DecodeError> {
    let mut decoder = DecoderImpl::new(SliceReader::new(bytes), BOUNDED, ());
    if carrier == Carrier::Datagram {
        // The limit is part of the decoder's type. Claiming part of it up front lets one type serve
        // both transports and halves the generated code.
        let rest = STREAM_MEMORY_MAX - DATAGRAM_MEMORY_MAX;
        let claimed = decoder.claim_bytes_read(rest);
        debug_assert!(claimed.is_ok(), "the claim is below the limit: {claimed:?}");
    }
    let value = T::decode(&mut decoder).map_err(|_| DecodeError::Malformed)?;
    let is_all = decoder.reader().peek_read(1).is_none();
    is_all.then_some(value).ok_or(DecodeError::Malformed)
}

/// A 16-bit value in two bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Raw2(u16);
/// A 32-bit value in four bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Raw4(u32);
/// A 64-bit value in eight bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Raw8(u64);

/// Encodes a value as another one: `wire_as!(type => wire type, to wire, from wire)`.
macro_rules! wire_as {
    ($type:ty => $wire:ty, $to:expr, $from:expr) => {
        impl Encode for $type {
            fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
                let to: fn(&$type) -> $wire = $to;
                to(self).encode(encoder)
            }
        }

        decode_as!($type => $wire, $from);
    };
}

/// The decoding half of [`wire_as`], for types that are encoded without copying them.
macro_rules! decode_as {
    ($type:ty => $wire:ty, $from:expr) => {
        impl<C> Decode<C> for $type {
            fn decode<D: Decoder<Context = C>>(
                decoder: &mut D,
            ) -> Result<Self, BincodeDecodeError> {
                let from: fn($wire) -> Result<$type, &'static str> = $from;
                from(<$wire>::decode(decoder)?).map_err(BincodeDecodeError::Other)
            }
        }

        // The derive requires this for every field, although nothing here borrows.
        impl<'de, C> BorrowDecode<'de, C> for $type {
            fn borrow_decode<D: BorrowDecoder<'de, Context = C>>(
                decoder: &mut D,
            ) -> Result<Self, BincodeDecodeError> {
                Self::decode(decoder)
            }
        }
    };
}

wire_as!(Raw2 => [u8; 2], |raw| raw.0.to_be_bytes(), |b| Ok(Raw2(u16::from_be_bytes(b))));
wire_as!(Raw4 => [u8; 4], |raw| raw.0.to_be_bytes(), |b| Ok(Raw4(u32::from_be_bytes(b))));
wire_as!(Raw8 => [u8; 8], |raw| raw.0.to_be_bytes(), |b| Ok(Raw8(u64::from_be_bytes(b))));
wire_as!(NameHash => [u8; 8], |hash| hash.to_wire(), |b| Ok(NameHash::from_wire(b)));
wire_as!(NodeId => Raw8, |id| Raw8(id.0), |raw| Ok(NodeId(raw.0)));
wire_as!(ProbeSeq => Raw4, |seq| Raw4(seq.0), |raw| Ok(ProbeSeq(raw.0)));
wire_as!(Fingerprint => Raw8, |sum| Raw8(sum.0), |raw| Ok(Fingerprint(raw.0)));
wire_as!(
    MetadataDigest => (u32, u32, Raw8),
    |digest| (digest.version, digest.bytes, Raw8(digest.hash)),
    |(version, bytes, hash)| Ok(MetadataDigest { version, bytes, hash: hash.0 })
);
wire_as!(NameHashHigh => Raw4, |high| Raw4(high.0), |raw| Ok(NameHashHigh(raw.0)));
wire_as!(VersionLow => Raw2, |low| Raw2(low.0), |raw| Ok(VersionLow(raw.0)));
wire_as!(GenerationLow => Raw2, |low| Raw2(low.0), |raw| Ok(GenerationLow(raw.0)));
wire_as!(NodeIdLow => Raw2, |low| Raw2(low.0), |raw| Ok(NodeIdLow(raw.0)));
wire_as!(Centiseconds => Raw2, |cs| Raw2(cs.0), |raw| Ok(Centiseconds(raw.0)));
wire_as!(MissRate => Raw2, |rate| Raw2(rate.0), |raw| Ok(MissRate(raw.0)));
wire_as!(Ask => Raw4, |ask| Raw4(ask.0), |raw| Ok(Ask(raw.0)));
wire_as!(ShortId => Raw4, |id| Raw4(id.0), |raw| Ok(ShortId(raw.0)));
wire_as!(BucketSum => Raw2, |sum| Raw2(sum.0), |raw| Ok(BucketSum(raw.0)));
wire_as!(Salt => Raw8, |salt| Raw8(salt.0), |raw| Ok(Salt(raw.0)));
wire_as!(Cookie => Raw8, |cookie| Raw8(cookie.0), |raw| Ok(Cookie(raw.0)));
wire_as!(Generation => u64, |generation| generation.0, |n| Ok(Generation(n)));
wire_as!(Version => u64, |version| version.0, |n| Ok(Version(n)));
wire_as!(Incarnation => u32, |incarnation| incarnation.0, |n| Ok(Incarnation(n)));
wire_as!(Ways => u8, |ways| ways.bits(), |bits| Ok(Ways::from_bits(bits)));
wire_as!(Flags => u8, |flags| u8::from(flags.quiet), |bits| Ok(Flags { quiet: bits & 1 != 0 }));
wire_as!(
    PeriodPhase => [u8; 4],
    |place| {
        let ([a, b], [c, d]) = (place.period.to_be_bytes(), place.phase.to_be_bytes());
        [a, b, c, d]
    },
    |[a, b, c, d]| Ok(PeriodPhase {
        period: u16::from_be_bytes([a, b]), phase: u16::from_be_bytes([c, d]),
    })
);
wire_as!(HeartbeatEntry => [u8; 10], |told| told.to_wire(), |b| Ok(HeartbeatEntry::from_wire(b)));
wire_as!(
    Heartbeats => List<HeartbeatEntry, HEARTBEATS_MAX>,
    |told| told.iter().collect::<Vec<_>>().into(),
    |list| Ok(list.into_vec().into())
);

impl Encode for NodeName {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.as_str().encode(encoder)
    }
}

decode_as!(NodeName => Text<NAME_BYTES_MAX>, |text| text.0.parse().map_err(|_| "invalid name"));
wire_as!(
    WireRange => (u8, u8),
    |range| (range.min, range.max),
    |(min, max)| Ok(WireRange { min, max })
);

impl Encode for Service {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        (&self.name, Raw2(self.port), &self.tags).encode(encoder)
    }
}

decode_as!(
    Service => (NodeName, Raw2, TagsOnWire),
    |(name, port, tags)| Ok(Service { name, port: port.0, tags: tags.0 })
);

wire_as!(
    Delivery => u8,
    |delivery| *delivery as u8,
    |byte| Delivery::ALL.get(usize::from(byte)).copied().ok_or("an unknown delivery")
);
wire_as!(EventKey => [u8; 16], |key| key.0, |bytes| Ok(EventKey(bytes)));
wire_as!(
    EventName => List<u8, EVENT_NAME_BYTES_MAX>,
    |name| name.as_str().as_bytes().to_vec().into(),
    |bytes| {
        let text = std::str::from_utf8(&bytes).map_err(|_| "an event's name is not UTF-8")?;
        EventName::new(text).map_err(|_| "invalid event name")
    }
);
wire_as!(
    EventRef => (NameHash, Generation, Delivery, u64),
    |event| (event.origin, event.generation, event.delivery, event.sequence),
    |(origin, generation, delivery, sequence)| Ok(EventRef {
        origin, generation, delivery, sequence,
    })
);

wire_as!(KeyId => [u8; 8], |id| id.0, |bytes| Ok(KeyId(bytes)));
wire_as!(
    Stamp => (u64, NameHash),
    |stamp| (stamp.count, stamp.author),
    |(count, author)| Ok(Stamp { count, author })
);

/// A keyring entry: id, timestamp, removal flag and secret.
type KeyOnWire = (KeyId, Stamp, bool, Option<[u8; KEY_BYTES]>);

wire_as!(
    Keyring => (List<KeyOnWire, KEYRING_ENTRIES_MAX>, (KeyId, Stamp), u64),
    |ring| {
        let secret = |entry: &KeyringEntry| entry.key.as_ref().map(|key| *key.secret());
        let entries = ring.entries().map(|(id, it)| (id, it.at, it.removed, secret(it)));
        (entries.collect::<Vec<_>>().into(), ring.primary(), ring.forgotten())
    },
    |(entries, primary, forgotten)| {
        let entries = entries.into_vec().into_iter().map(|(id, at, removed, secret)| {
            let key = secret.map(|secret| Key::new(Zeroizing::new(secret)));
            (id, KeyringEntry { key, removed, at })
        });
        Keyring::from_entries(entries, primary, forgotten)
            .map_err(|_| "invalid keyring")
    }
);

type Payload = List<u8, EVENT_PAYLOAD_BYTES_MAX>;

wire_as!(
    UserEvent => (
        NodeName, Generation, Delivery, u64, Option<EventKey>, u64, EventName, Payload,
    ),
    |event| (
        event.origin.clone(), event.generation, event.delivery, event.sequence, event.key,
        event.unix_ms, event.name.clone(), event.payload.clone().into(),
    ),
    |(origin, generation, delivery, sequence, key, unix_ms, name, payload)| Ok(UserEvent {
        origin, generation, delivery, sequence, key, unix_ms, name, payload: payload.into_vec(),
    })
);

type TagText = Text<METADATA_BYTES_MAX>;

struct TagsOnWire(Tags);

impl<C> Decode<C> for TagsOnWire {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, BincodeDecodeError> {
        let count = decode_length(decoder)?;
        if count > METADATA_ENTRIES_MAX {
            return Err(BincodeDecodeError::Other("there are too many tags"));
        }
        let mut tags = Tags::new();
        for _ in 0..count {
            let (Text(key), Text(value)) = <(TagText, TagText)>::decode(decoder)?;
            if tags.insert(key, value).is_some() {
                return Err(BincodeDecodeError::Other("a tag key is given twice"));
            }
        }
        Ok(TagsOnWire(tags))
    }
}

/// Status and the forgotten mark in one byte.
struct Claim {
    status: Status,
    forgotten: bool,
}

wire_as!(
    Claim => u8,
    |claim| claim.status as u8 | u8::from(claim.forgotten) << 7,
    |bits| {
        let status = *Status::ALL.get(usize::from(bits & 0x7f)).ok_or("an unknown status")?;
        let forgotten = bits & 0x80 != 0;
        match (forgotten, status) {
            (true, Status::Alive | Status::Suspect | Status::Dead) => Err("forgotten, not left"),
            _ => Ok(Claim { status, forgotten }),
        }
    }
);

wire_as!(
    Standing => (Generation, u16, NodeId, Incarnation, Claim),
    |s| (
        s.generation, s.strikes, s.node_id, s.incarnation,
        Claim { status: s.status, forgotten: s.forgotten },
    ),
    |(generation, strikes, node_id, incarnation, claim)| Ok(Standing {
        generation, forgotten: claim.forgotten, strikes, node_id, incarnation, status: claim.status,
    })
);

wire_as!(
    StatusUpdate => (NameHash, Generation, NodeIdLow, Incarnation, u16, Claim, Age),
    |u| (
        u.member, u.generation, u.node_id, u.incarnation, u.strikes,
        Claim { status: u.status, forgotten: u.forgotten }, u.age,
    ),
    |(member, generation, node_id, incarnation, strikes, claim, age)| Ok(StatusUpdate {
        member, generation, node_id, incarnation, strikes, status: claim.status,
        forgotten: claim.forgotten, age,
    })
);

/// Metadata without generation and node id, which the accompanying standing carries.
type MetadataOnWire = (
    u32,
    SocketAddr,
    TagsOnWire,
    List<Service, METADATA_ENTRIES_MAX>,
    WireRange,
    Option<LeaseOnWire>,
);

/// A maintenance window and its remaining time, in milliseconds.
type LeaseOnWire = (u32, List<u8, LEASE_REASON_BYTES_MAX>, u32);

fn millis(length: Duration) -> u32 {
    u32::try_from(length.as_millis()).unwrap_or(u32::MAX)
}

fn lease_to_wire(lease: &Lease, left: Duration) -> LeaseOnWire {
    let reason = lease.reason.as_bytes().to_vec().into();
    (millis(lease.length), reason, millis(left))
}

fn lease_from_wire((length, reason, left): LeaseOnWire) -> Result<(Lease, Duration), &'static str> {
    let reason = String::from_utf8(reason.into_vec()).map_err(|_| "a reason is not UTF-8")?;
    let lease = Lease {
        length: Duration::from_millis(length.into()),
        reason,
    };
    // The remaining time cannot exceed the duration.
    let left = Duration::from_millis(left.into()).min(lease.length);
    Ok((lease, left))
}

/// Encodes `metadata` without the remaining maintenance time, so all nodes get the same bytes.
pub(super) fn metadata_bytes(metadata: &Metadata) -> Vec<u8> {
    let wire = metadata_to_wire(metadata, Duration::ZERO);
    let mut bytes = Vec::with_capacity(encoded_bytes(&wire));
    encode_into(&wire, &mut bytes);
    bytes
}

wire_as!(
    Announcement => (NodeName, Standing, Version, Age, SocketAddr, MetadataDigest, NameHash),
    |told| (
        told.name.clone(), told.standing, told.version, told.age, told.address, told.digest,
        told.holder,
    ),
    |(name, standing, version, age, address, digest, holder)| Ok(Announcement {
        name, standing, version, age, address, digest, holder,
    })
);

/// The fields of [`MetadataOnWire`], borrowed.
fn metadata_to_wire(metadata: &Metadata, lease_left: Duration) -> impl Encode {
    let lease = metadata.maintenance.as_ref();
    (
        metadata.version,
        metadata.address,
        &metadata.tags,
        &metadata.services,
        metadata.wire,
        lease.map(|lease| lease_to_wire(lease, lease_left)),
    )
}

/// Returns the metadata and its remaining maintenance time.
fn metadata_from_wire(
    (version, address, tags, services, wire, lease): MetadataOnWire,
    (generation, node_id): (Generation, NodeId),
) -> Result<(Metadata, Duration), &'static str> {
    let (maintenance, lease_left) = lease.map(lease_from_wire).transpose()?.unzip();
    let metadata = Metadata {
        generation,
        node_id,
        version,
        address,
        tags: tags.0,
        services: services.into_vec(),
        wire,
        maintenance,
    };
    Ok((metadata, lease_left.unwrap_or_default()))
}

impl Encode for RecordUpdate {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let Record { name, standing, .. } = &*self.record;
        let metadata = self.record.current_metadata();
        let metadata = metadata.map(|metadata| metadata_to_wire(metadata, self.lease_left));
        (name, standing, self.version, metadata, self.age).encode(encoder)
    }
}

decode_as!(
    RecordUpdate => (NodeName, Standing, Version, Option<MetadataOnWire>, Age),
    |(name, standing, version, metadata, age)| {
        let metadata = metadata.map(|wire| metadata_from_wire(wire, standing.instance()));
        let (metadata, lease_left) = metadata.transpose()?.unzip();
        let record = Arc::new(Record { name, standing, metadata: metadata.map(Arc::new) });
        Ok(RecordUpdate { record, version, age, lease_left: lease_left.unwrap_or_default() })
    }
);
