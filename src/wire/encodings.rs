//! The encodings of the values that do not derive theirs.
//!
//! Most are declared with `wire_as!`, as a conversion to and from a simpler type. Plain integers are encoded as
//! varints. Hashes and other values that use all their bits are shorter with a fixed width, as `Raw2` to `Raw8`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bincode::de::{BorrowDecode, BorrowDecoder, Decode, Decoder};
use bincode::enc::{Encode, Encoder};
use bincode::error::{DecodeError as BincodeDecodeError, EncodeError};
use zeroize::Zeroizing;

use super::codec::{encode_into, encoded_bytes};
use super::large::Announcement;
use super::values::heartbeats::{HEARTBEATS_MAX, HeartbeatEntry, Heartbeats};
use super::values::list::{List, Text, decode_length};
use super::values::reach::Ways;
use super::values::update::{RecordUpdate, StatusUpdate};
use super::values::{
    Age, Ask, BucketSum, Centiseconds, Cookie, Fingerprint, Flags, GenerationLow, MetadataDigest,
    MissRate, NameHashHigh, NodeIdLow, PeriodPhase, ProbeSeq, Salt, ShortId, VersionLow,
};
use crate::member::{
    Delivery, EVENT_NAME_BYTES_MAX, EVENT_PAYLOAD_BYTES_MAX, EventKey, EventName, EventRef,
    Generation, Incarnation, KEY_BYTES, KEYRING_ENTRIES_MAX, Key, KeyId, Keyring, KeyringEntry,
    MAINTENANCE_REASON_BYTES_MAX, METADATA_BYTES_MAX, METADATA_ENTRIES_MAX, MaintenanceWindow,
    Metadata, NAME_BYTES_MAX, NameHash, NodeId, NodeName, Record, Service, SharedTags, Stamp,
    Status, StatusClaim, Tags, UserEvent, Version, WireRange,
};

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

/// The decoding half of [`wire_as`]. It serves types that implement `Encode` by hand, because a conversion would copy
/// their content.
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
        let [a, b] = place.period.to_be_bytes();
        let [c, d] = place.phase.to_be_bytes();
        [a, b, c, d]
    },
    |[a, b, c, d]| Ok(PeriodPhase {
        period: u16::from_be_bytes([a, b]), phase: u16::from_be_bytes([c, d]),
    })
);
wire_as!(HeartbeatEntry => [u8; 10], |entry| entry.to_wire(), |b| Ok(HeartbeatEntry::from_wire(b)));
wire_as!(
    Heartbeats => List<HeartbeatEntry, HEARTBEATS_MAX>,
    |heartbeats| heartbeats.iter().collect::<Vec<_>>().into(),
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
    // The entries; the primary key and when it became primary; the timestamp count up to which removed keys may have
    // been pruned.
    Keyring => (List<KeyOnWire, KEYRING_ENTRIES_MAX>, (KeyId, Stamp), u64),
    |ring| {
        let secret = |entry: &KeyringEntry| entry.key.as_ref().map(|key| *key.secret());
        let entries = ring.entries().map(|(id, entry)| (id, entry.at, entry.removed, secret(entry)));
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

/// The encoding is that of [`Tags`].
impl Encode for SharedTags {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        (self.len() as u64).encode(encoder)?;
        self.iter().try_for_each(|entry| entry.encode(encoder))
    }
}

type TagText = Text<METADATA_BYTES_MAX>;

/// Tags that are decoded within the limits of metadata, and without duplicate keys.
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

/// The status in the low seven bits, and in the highest whether the member is forgotten (removed for good). That bit is
/// valid only with the status `left`.
struct StatusByte {
    status: Status,
    forgotten: bool,
}

wire_as!(
    StatusByte => u8,
    |byte| byte.status as u8 | u8::from(byte.forgotten) << 7,
    |bits| {
        let status = *Status::ALL.get(usize::from(bits & 0x7f)).ok_or("an unknown status")?;
        let forgotten = bits & 0x80 != 0;
        match (forgotten, status) {
            (true, Status::Alive | Status::Suspect | Status::Dead) => Err("forgotten, not left"),
            _ => Ok(StatusByte { status, forgotten }),
        }
    }
);

wire_as!(
    StatusClaim => (Generation, u16, NodeId, Incarnation, StatusByte),
    |s| (
        s.generation, s.strikes, s.node_id, s.incarnation,
        StatusByte { status: s.status, forgotten: s.forgotten },
    ),
    |(generation, strikes, node_id, incarnation, byte)| Ok(StatusClaim {
        generation, forgotten: byte.forgotten, strikes, node_id, incarnation, status: byte.status,
    })
);

wire_as!(
    StatusUpdate => (NameHash, Generation, NodeIdLow, Incarnation, u16, StatusByte, Age),
    |u| (
        u.member, u.generation, u.node_id, u.incarnation, u.strikes,
        StatusByte { status: u.status, forgotten: u.forgotten }, u.age,
    ),
    |(member, generation, node_id, incarnation, strikes, byte, age)| Ok(StatusUpdate {
        member, generation, node_id, incarnation, strikes, status: byte.status,
        forgotten: byte.forgotten, age,
    })
);

/// Metadata: its version, the address, tags, services, supported wire versions and maintenance window. The generation
/// and the node id are left out, because the accompanying status claim carries them.
type MetadataOnWire = (
    u32,
    SocketAddr,
    TagsOnWire,
    List<Service, METADATA_ENTRIES_MAX>,
    WireRange,
    Option<WindowOnWire>,
);

/// A maintenance window: its length, its reason and its remaining time. The times are in milliseconds.
type WindowOnWire = (u32, List<u8, MAINTENANCE_REASON_BYTES_MAX>, u32);

fn millis(length: Duration) -> u32 {
    u32::try_from(length.as_millis()).unwrap_or(u32::MAX)
}

fn window_to_wire(window: &MaintenanceWindow, remaining: Duration) -> WindowOnWire {
    let reason = window.reason.as_bytes().to_vec().into();
    (millis(window.length), reason, millis(remaining))
}

fn window_from_wire(
    (length, reason, remaining): WindowOnWire,
) -> Result<(MaintenanceWindow, Duration), &'static str> {
    let reason = String::from_utf8(reason.into_vec()).map_err(|_| "a reason is not UTF-8")?;
    let window = MaintenanceWindow {
        length: Duration::from_millis(length.into()),
        reason,
    };
    let remaining = Duration::from_millis(remaining.into()).min(window.length);
    Ok((window, remaining))
}

/// Encodes `metadata` for hashing. The remaining maintenance time is set to zero, so all nodes get the same bytes.
pub(super) fn metadata_bytes(metadata: &Metadata) -> Vec<u8> {
    let wire = metadata_to_wire(metadata, Duration::ZERO);
    let mut bytes = Vec::with_capacity(encoded_bytes(&wire));
    encode_into(&wire, &mut bytes);
    bytes
}

wire_as!(
    Announcement => (NodeName, StatusClaim, Version, Age, SocketAddr, MetadataDigest, NameHash),
    |announcement| (
        announcement.name.clone(), announcement.claim, announcement.version, announcement.age,
        announcement.address, announcement.digest, announcement.holder,
    ),
    |(name, claim, version, age, address, digest, holder)| Ok(Announcement {
        name, claim, version, age, address, digest, holder,
    })
);

/// The fields of [`MetadataOnWire`], borrowed.
fn metadata_to_wire(metadata: &Metadata, window_left: Duration) -> impl Encode {
    let window = metadata.maintenance.as_ref();
    (
        metadata.version,
        metadata.address,
        &metadata.tags,
        &metadata.services,
        metadata.wire,
        window.map(|window| window_to_wire(window, window_left)),
    )
}

/// Returns the metadata and its remaining maintenance time.
fn metadata_from_wire(
    (version, address, tags, services, wire, window): MetadataOnWire,
    (generation, node_id): (Generation, NodeId),
) -> Result<(Metadata, Duration), &'static str> {
    let (maintenance, window_left) = window.map(window_from_wire).transpose()?.unzip();
    let metadata = Metadata {
        generation,
        node_id,
        version,
        address,
        tags: tags.0.into(),
        services: services.into_vec(),
        wire,
        maintenance,
    };
    Ok((metadata, window_left.unwrap_or_default()))
}

impl Encode for RecordUpdate {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let Record { name, claim, .. } = &*self.record;
        let metadata = self.record.current_metadata();
        let metadata = metadata.map(|metadata| metadata_to_wire(metadata, self.window_left));
        (name, claim, self.version, metadata, self.age).encode(encoder)
    }
}

decode_as!(
    RecordUpdate => (NodeName, StatusClaim, Version, Option<MetadataOnWire>, Age),
    |(name, claim, version, metadata, age)| {
        let metadata = metadata.map(|wire| metadata_from_wire(wire, claim.process()));
        let (metadata, window_left) = metadata.transpose()?.unzip();
        let record = Arc::new(Record { name, claim, metadata: metadata.map(Arc::new) });
        Ok(RecordUpdate { record, version, age, window_left: window_left.unwrap_or_default() })
    }
);
