//! Membership data types: names, generations, statuses and records.
//!
//! These are plain values. This module also defines *precedence*: which of two claims about a
//! member wins (the order of [`Standing`]) and how two records combine ([`Record::merge`]).

mod attribute;
mod changed_key;
mod coordinate;
mod event_range;
mod health;
mod instance;
mod keyring;
mod metadata;
mod name;
#[cfg(feature = "runtime")]
mod nearby;
mod query;
mod record;
mod remembered;
pub mod ring;
mod services;
mod site;
mod standing;
mod tag_tracker;
pub(crate) mod tags;
mod user_event;

pub use attribute::Attribute;
pub use changed_key::ChangedKey;
pub use coordinate::Coordinate;
pub use event_range::EventRange;
pub use health::{Availability, Health, ParseHealthError};
pub use instance::{CHECKS_MAX, Check, INSTANCES_MAX, ServiceError, ServiceInstance};
pub use keyring::{
    KEY_BYTES, KEYRING_ENTRIES_MAX, KEYS_MAX, Key, KeyId, Keyring, KeyringChange, KeyringEntry,
    KeyringError, MalformedKeyring, Stamp,
};
pub use metadata::{
    LEASE_MAX, LEASE_REASON_BYTES_MAX, Lease, METADATA_BYTES_MAX, METADATA_ENTRIES_MAX,
    METADATA_ENTRIES_TOTAL_MAX, METADATA_INLINE_BYTES_MAX, Metadata, MetadataError, Service,
    TAG_BYTES_MAX, TAG_KEY_BYTES_MAX, TAGS_MAX, Tags, WireRange, is_advertisable,
};
pub use name::{NAME_BYTES_MAX, NameError, NameHash, NodeName};
#[cfg(feature = "runtime")]
pub(crate) use nearby::Nearby;
pub use query::{QUERY_BYTES_MAX, QUERY_TIMEOUT_MAX, QueryError, QueryOutcome, QueryReply};
pub use record::{HeartbeatState, Record};
pub use remembered::Remembered;
pub(crate) use services::compression::Compression;
#[cfg(any(feature = "serde", test))]
pub(crate) use services::compression::compress as compress_definitions;
#[cfg(feature = "daemon")]
pub(crate) use services::encoding::Texts;
#[cfg(feature = "status")]
pub(crate) use services::encoding::{CheckRef, InstanceRef};
pub(crate) use services::entries::{Entries, Entry};
#[cfg(feature = "runtime")]
pub(crate) use services::index::{IndexedInstance, ServiceIndex};
#[cfg(any(feature = "runtime", test))]
pub(crate) use services::initial_metadata;
#[cfg(any(feature = "runtime", test))]
pub(crate) use services::summary::serves;
pub use services::{ServiceChange, ServiceSet};
pub(crate) use site::{Distance, Site};
pub use standing::{Generation, Incarnation, NodeId, Standing, Status, Version};
pub use tag_tracker::{TagChange, TagTracker};
pub use user_event::{
    Delivery, EVENT_NAME_BYTES_MAX, EVENT_PAYLOAD_BYTES_MAX, EventError, EventKey, EventName,
    EventRef, KeyContest, Precedence, Uid, UserEvent,
};

/// Keyed 64-bit hash used for name hashes, fingerprints and the hash ring.
///
/// SipHash-2-4 with fixed keys: the value goes over the wire, so it must be the same on every
/// machine and in every release. `domain` keeps the uses apart.
#[must_use]
pub fn keyed_hash(domain: u64, bytes: &[u8]) -> u64 {
    use std::hash::Hasher;
    let mut hasher = siphasher::sip::SipHasher24::new_with_keys(0x7275_6d6f_7264_0001, domain);
    hasher.write(bytes);
    hasher.finish()
}
