//! Membership data types: names, generations, statuses and records.
//!
//! These are plain values. This module also defines *precedence*: which of two claims about a
//! member wins (the order of [`Standing`]) and how two records combine ([`Record::merge`]).

mod attribute;
mod changed_key;
mod coordinate;
mod event_range;
mod hash;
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

pub(crate) use attribute::{LinkMark, MarkEffect};
pub use event_range::EventRange;
pub use health::Health;
pub use instance::{Check, ServiceError, ServiceInstance};
pub use keyring::Key;
pub use metadata::{Lease, Metadata, MetadataError, Service, Tags};
pub use name::{NameError, NodeName};
#[cfg(feature = "runtime")]
pub(crate) use nearby::Nearby;
pub use query::{QueryError, QueryOutcome, QueryReply};
pub use record::HeartbeatState;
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
pub(crate) use site::{Distance, Site};
pub use standing::{Generation, Incarnation, NodeId, Status, Version};
pub use tag_tracker::TagChange;
pub use user_event::{Delivery, EventError, EventKey, EventName, EventRef, Uid, UserEvent};

pub(crate) use internals::*;

/// The items that the rest of the crate uses, and [`crate::internals`] exports.
pub(crate) mod internals {
    pub use super::attribute::Attribute;
    pub use super::changed_key::ChangedKey;
    pub use super::coordinate::Coordinate;
    pub use super::hash::keyed_hash;
    pub use super::health::{Availability, ParseHealthError};
    pub use super::instance::{CHECKS_MAX, INSTANCES_MAX};
    pub use super::keyring::{
        KEY_BYTES, KEYRING_ENTRIES_MAX, KEYS_MAX, KeyId, Keyring, KeyringChange, KeyringEntry,
        KeyringError, MalformedKeyring, Stamp,
    };
    pub use super::metadata::{
        LEASE_MAX, LEASE_REASON_BYTES_MAX, METADATA_BYTES_MAX, METADATA_ENTRIES_MAX,
        METADATA_ENTRIES_TOTAL_MAX, METADATA_INLINE_BYTES_MAX, TAG_BYTES_MAX, TAG_KEY_BYTES_MAX,
        TAGS_MAX, WireRange, is_advertisable,
    };
    pub use super::name::{NAME_BYTES_MAX, NameHash};
    pub use super::query::{QUERY_BYTES_MAX, QUERY_TIMEOUT_MAX};
    pub use super::record::Record;
    pub use super::remembered::Remembered;
    pub use super::services::{ServiceChange, ServiceSet};
    pub use super::standing::Standing;
    pub use super::tag_tracker::TagTracker;
    pub use super::user_event::{
        EVENT_NAME_BYTES_MAX, EVENT_PAYLOAD_BYTES_MAX, KeyContest, Precedence,
    };
}
