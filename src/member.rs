//! Membership data types: names, generations, statuses and records.
//!
//! These are plain values. This module also defines *precedence*: which of two claims about a
//! member wins (the order of [`StatusClaim`]) and how two records combine ([`Record::merge`]).

mod claim;
mod coordinate;
mod hash;
mod keyring;
pub(crate) mod metadata;
mod name;
mod query;
mod record;
mod remembered;
pub mod ring;
mod services;
mod site;
mod user_event;

pub use claim::{Generation, Incarnation, NodeId, Status, Version};
pub use keyring::Key;
pub(crate) use metadata::attribute::{LinkMark, MarkEffect};
pub use metadata::shared_tags::SharedTags;
pub use metadata::tag_tracker::TagChange;
pub use metadata::{MaintenanceWindow, Metadata, MetadataError, Service, Tags};
pub use name::{NameError, NodeName};
pub use query::{QueryError, QueryOutcome, QueryReply};
pub use record::HeartbeatState;
pub(crate) use services::compression::{Compression, compress as compress_definitions};
pub(crate) use services::encoding::{CheckRef, InstanceRef, Texts};
pub(crate) use services::entries::{Entries, Entry};
pub use services::health::Health;
pub(crate) use services::index::{IndexedInstance, ServiceIndex};
pub(crate) use services::initial_metadata;
pub use services::instance::{Check, ServiceError, ServiceInstance};
pub(crate) use services::lease::Lease;
pub(crate) use services::summary::serves;
pub(crate) use site::nearby::Nearby;
pub(crate) use site::{Distance, Site};
pub use user_event::event_range::EventRange;
pub use user_event::{Delivery, EventError, EventKey, EventName, EventRef, Uid, UserEvent};

pub(crate) use internals::*;

/// The items that the rest of the crate uses, and [`crate::internals`] exports.
pub(crate) mod internals {
    pub use super::claim::StatusClaim;
    pub use super::coordinate::Coordinate;
    pub use super::hash::keyed_hash;
    pub use super::keyring::{
        KEY_BYTES, KEYRING_ENTRIES_MAX, KEYS_MAX, KeyId, Keyring, KeyringChange, KeyringEntry,
        KeyringError, MalformedKeyring, Stamp,
    };
    pub use super::metadata::attribute::Attribute;
    pub use super::metadata::changed_key::ChangedKey;
    pub use super::metadata::shared_tags::TagMap;
    pub use super::metadata::tag_tracker::TagTracker;
    pub use super::metadata::{
        MAINTENANCE_MAX, MAINTENANCE_REASON_BYTES_MAX, METADATA_BYTES_MAX, METADATA_ENTRIES_MAX,
        METADATA_ENTRIES_TOTAL_MAX, METADATA_INLINE_BYTES_MAX, TAG_BYTES_MAX, TAG_KEY_BYTES_MAX,
        TAGS_MAX, WireRange, is_advertisable,
    };
    pub use super::name::{NAME_BYTES_MAX, NameHash};
    pub use super::query::{QUERY_BYTES_MAX, QUERY_TIMEOUT_MAX};
    pub use super::record::Record;
    pub use super::remembered::Remembered;
    pub use super::services::health::{Availability, ParseHealthError};
    pub use super::services::instance::{CHECKS_MAX, INSTANCES_MAX};
    pub use super::services::{ServiceChange, ServiceSet};
    pub use super::user_event::{
        EVENT_NAME_BYTES_MAX, EVENT_PAYLOAD_BYTES_MAX, KeyContest, Precedence,
    };
}
