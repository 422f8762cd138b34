//! Member metadata: address, tags, services and supported wire versions.
//!
//! Members gossip their metadata in *records*, which have a limited size. Besides the operator's tags, the map of tags
//! holds *attributes*: data that rumord itself keeps under reserved keys, such as the definitions of services.

pub(super) mod attribute;
pub(super) mod changed_key;
pub(super) mod shared_tags;
pub(super) mod tag_tracker;
pub(crate) mod tags;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use thiserror::Error;

use super::{Attribute, Generation, NodeId, NodeName, SharedTags};

/// Maximum number of tags per member.
pub const TAGS_MAX: usize = 4096;
/// Maximum size of a member's tags, counting keys and values.
pub const TAG_BYTES_MAX: usize = 512 * 1024;
/// Maximum size of a member's attributes in memory, where the service definitions are not compressed.
const ATTRIBUTE_BYTES_MAX: usize = 1536 * 1024;
/// Maximum size of the metadata in one record, counting keys, values and names. A member's services must fit into it.
/// Tags that do not fit are fetched separately.
pub const METADATA_BYTES_MAX: usize = 64 * 1024;
/// Maximum size of metadata sent inline over UDP. Larger metadata is announced and fetched over
/// TCP.
pub const METADATA_INLINE_BYTES_MAX: usize = 256;
/// Maximum number of tags per record, services per record, and tags per service.
pub const METADATA_ENTRIES_MAX: usize = 256;
/// Maximum total of a record's tags, services and service tags. It keeps the encoding overhead
/// within one frame.
pub const METADATA_ENTRIES_TOTAL_MAX: usize = 4096;
/// Longest tag key on the wire, in bytes. A longer key is *escaped*: the tag travels under a hash of its key, with
/// `KEY=VALUE` as the value.
pub const TAG_KEY_BYTES_MAX: usize = 64;
/// Maximum duration of a maintenance window.
pub const MAINTENANCE_MAX: Duration = Duration::from_hours(24);
/// Maximum length of a maintenance reason, in bytes.
pub const MAINTENANCE_REASON_BYTES_MAX: usize = 256;

/// Key-value labels of a member or a service, sorted by key.
pub type Tags = BTreeMap<String, String>;

/// The wire versions a node understands, both ends included.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct WireRange {
    /// Oldest version understood.
    pub min: u8,
    /// Newest version understood.
    pub max: u8,
}

impl WireRange {
    /// The versions that this build understands and advertises.
    pub const CURRENT: WireRange = WireRange { min: 5, max: 5 };

    /// Whether the range has a version in common with this build.
    #[must_use]
    pub const fn is_compatible(self) -> bool {
        self.min <= Self::CURRENT.max && Self::CURRENT.min <= self.max
    }
}

/// A service that a member offers.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Service {
    /// The service name, which follows the rules for member names.
    pub name: NodeName,
    /// Port on the member's address.
    pub port: u16,
    /// The service's tags.
    pub tags: Tags,
}

/// A maintenance window announced by a member, during which silence does not mark it dead.
///
/// The remaining time is sent alongside the record, and each receiver counts it down on its own
/// clock. The record is therefore identical on all nodes and does not change on expiry.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct MaintenanceWindow {
    /// The duration from the announcement; at most [`MAINTENANCE_MAX`].
    pub length: Duration,
    /// A reason for operators to read; may be empty.
    pub reason: String,
}

/// The metadata of one generation of a member. Only that member changes it.
///
/// The derived order is the merge rule: the newer generation wins, then the newer version. Content
/// breaks ties, so every node keeps the same value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Metadata {
    /// The generation this describes.
    pub generation: Generation,
    /// The process this describes.
    pub node_id: NodeId,
    /// Raised by the owner with every change.
    pub version: u32,
    /// The gossip address (UDP and TCP).
    pub address: SocketAddr,
    /// The member's tags in their wire form; see [`user_tags`](Self::user_tags).
    pub tags: SharedTags,
    /// The member's services if each has only a name, a port and tags. Otherwise this is empty, and attributes describe
    /// them all. `Snapshot::instances` reads both forms.
    pub services: Vec<Service>,
    /// Wire versions it understands.
    #[doc(hidden)]
    pub wire: WireRange,
    /// The announced maintenance window, which may have expired.
    pub maintenance: Option<MaintenanceWindow>,
}

/// A metadata validation error.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MetadataError {
    /// A tag key is invalid.
    #[error("tag key {0:?} must be 1-512 bytes without spaces, control characters or =; rename it")]
    TagKey(String),
    /// More tags than [`TAGS_MAX`], or more tags or services than one record holds.
    #[error("{0} tags or services exceed the limit of {limit}; remove some", limit = count_limit(*.0))]
    TooMany(usize),
    /// More bytes than [`TAG_BYTES_MAX`], or than one record holds.
    #[error("tags and services take {0} bytes, at most {limit} fit; shorten them", limit = size_limit(*.0))]
    TooLarge(usize),
    /// Two services share a name, ignoring case.
    #[error("service {0} is given twice; keep one")]
    DuplicateService(NodeName),
    /// A service on port 0.
    #[error("service {0} has port 0; give the port it listens on")]
    ServicePort(NodeName),
    /// A maintenance window is empty or longer than [`MAINTENANCE_MAX`].
    #[error("invalid maintenance duration {0:?}: expected more than 0 s and at most 24 h")]
    MaintenanceLength(Duration),
    /// A reason longer than [`MAINTENANCE_REASON_BYTES_MAX`].
    #[error("the reason has {0} bytes, at most {MAINTENANCE_REASON_BYTES_MAX} fit; shorten it")]
    MaintenanceReason(usize),
    /// The address cannot be advertised.
    #[error("{0} cannot be reached by others; give an address of this host and a port")]
    Address(SocketAddr),
    /// An empty wire range, or version 0.
    #[error("wire versions {min} to {max} are not a range")]
    WireRange {
        /// The claimed oldest version.
        min: u8,
        /// The claimed newest version.
        max: u8,
    },
}

/// The limit to name in `TooMany`, which carries only the count. A count that was refused although it is within
/// `TAGS_MAX` is taken to have exceeded the smaller limit of one record.
fn count_limit(count: usize) -> usize {
    if count > TAGS_MAX {
        TAGS_MAX
    } else {
        METADATA_ENTRIES_MAX
    }
}

/// Like `count_limit`, for a size.
fn size_limit(bytes: usize) -> usize {
    if bytes > TAG_BYTES_MAX {
        TAG_BYTES_MAX
    } else {
        METADATA_BYTES_MAX
    }
}

impl Metadata {
    /// Validates metadata from a peer or an operator.
    ///
    /// # Errors
    /// Returns the first violation found.
    pub fn check(&self) -> Result<(), MetadataError> {
        check_keys(self.tags.iter())?;
        check_count(self.services.len(), METADATA_ENTRIES_MAX)?;
        for service in &self.services {
            check_count(service.tags.len(), METADATA_ENTRIES_MAX)?;
            check_keys(service.tags.iter())?;
            if service.port == 0 {
                return Err(MetadataError::ServicePort(service.name.clone()));
            }
        }

        let mut names: Vec<_> = self.services.iter().map(|service| &service.name).collect();
        names.sort_by_key(|name| name.hash());
        for pair in names.windows(2) {
            if pair[0].hash() == pair[1].hash() {
                return Err(MetadataError::DuplicateService(pair[1].clone()));
            }
        }

        if let Some(window) = &self.maintenance {
            window.check()?;
        }
        self.check_limits()?;

        if !is_advertisable(self.address) {
            return Err(MetadataError::Address(self.address));
        }
        let WireRange { min, max } = self.wire;
        if min == 0 || min > max {
            return Err(MetadataError::WireRange { min, max });
        }
        Ok(())
    }

    /// Checks that the metadata fits into one record as it is.
    pub(crate) fn check_record_limits(&self) -> Result<(), MetadataError> {
        check_count(self.tags.len(), METADATA_ENTRIES_MAX)?;
        check_count(
            self.tags.len() + self.service_entries(),
            METADATA_ENTRIES_TOTAL_MAX,
        )?;
        check_size(self.content_bytes(), METADATA_BYTES_MAX)
    }

    /// Checks the limits on the whole metadata, which may be larger than one record.
    fn check_limits(&self) -> Result<(), MetadataError> {
        let mut tag_count = 0;
        let mut tag_bytes = 0;
        let mut attribute_bytes = 0;
        for (key, value) in self.tags.iter() {
            if Attribute::is_exempt_from_tag_limits(key) {
                attribute_bytes += value.len();
            } else {
                tag_count += 1;
                tag_bytes += key.len() + value.len();
            }
        }

        // The limit applies to the tags as their owner set them, which escaping only lengthens. Unescaping hashes every
        // escaped key, so it is done only if the escaped size is over the limit.
        if tag_bytes > TAG_BYTES_MAX {
            tag_bytes = tags::unescape(&self.tags)
                .map(|(key, value)| key.len() + value.len())
                .sum();
        }

        check_count(tag_count, TAGS_MAX)?;
        check_count(self.service_entries(), METADATA_ENTRIES_TOTAL_MAX)?;
        check_size(tag_bytes, TAG_BYTES_MAX)?;
        check_size(attribute_bytes, ATTRIBUTE_BYTES_MAX)?;
        check_size(self.service_bytes(), METADATA_BYTES_MAX)
    }

    /// Whether this has more tags or more bytes than `other`. The states of checks do not count, because they change
    /// without the owner's doing.
    pub(crate) fn is_larger_than(&self, other: &Metadata) -> bool {
        let size = |metadata: &Metadata| {
            metadata.content_bytes() - metadata.attribute(Attribute::Health).map_or(0, str::len)
        };
        self.tags.len() > other.tags.len() || size(self) > size(other)
    }

    /// The number of [`services`](Self::services) and their tags.
    fn service_entries(&self) -> usize {
        self.services
            .iter()
            .map(|service| 1 + service.tags.len())
            .sum()
    }

    fn service_bytes(&self) -> usize {
        self.services.iter().map(Service::content_bytes).sum()
    }

    /// Whether the metadata is too large to send inline over UDP.
    #[must_use]
    pub fn is_large(&self) -> bool {
        // This runs for every gossiped update. If there are many tags, the first few usually exceed the limit already,
        // which saves walking the rest.
        tags_bytes(self.tags.iter().take(16)) > METADATA_INLINE_BYTES_MAX
            || self.content_bytes() > METADATA_INLINE_BYTES_MAX
    }

    pub(crate) fn content_bytes(&self) -> usize {
        let reason = self
            .maintenance
            .as_ref()
            .map_or(0, |window| window.reason.len());
        tags_bytes(self.tags.iter()) + self.service_bytes() + reason
    }
}

impl Service {
    pub(crate) fn content_bytes(&self) -> usize {
        self.name.as_str().len() + tags_bytes(&self.tags)
    }
}

impl MaintenanceWindow {
    pub(crate) fn check(&self) -> Result<(), MetadataError> {
        // The wire format has millisecond resolution.
        if self.length < Duration::from_millis(1) || self.length > MAINTENANCE_MAX {
            return Err(MetadataError::MaintenanceLength(self.length));
        }
        if self.reason.len() > MAINTENANCE_REASON_BYTES_MAX {
            return Err(MetadataError::MaintenanceReason(self.reason.len()));
        }
        Ok(())
    }
}

fn check_count(count: usize, limit: usize) -> Result<(), MetadataError> {
    (count <= limit).ok_or(MetadataError::TooMany(count))
}

pub(super) fn check_size(bytes: usize, limit: usize) -> Result<(), MetadataError> {
    (bytes <= limit).ok_or(MetadataError::TooLarge(bytes))
}

fn check_keys<'a>(
    mut tags: impl Iterator<Item = (&'a String, &'a String)>,
) -> Result<(), MetadataError> {
    match tags.find(|(key, _)| !is_wire_key(key)) {
        Some((key, _)) => Err(MetadataError::TagKey(key.clone())),
        None => Ok(()),
    }
}

/// Whether `key` can be a tag's key on the wire. Other keys are escaped.
pub(crate) fn is_wire_key(key: &str) -> bool {
    // A table is faster than comparisons here. Escaped keys contain hashes, whose random mix of digits and letters
    // defeats branch prediction.
    static ALLOWED: [bool; 256] = {
        let mut table = [false; 256];
        let mut byte = 0_u8;
        while byte.is_ascii() {
            table[byte as usize] =
                byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | b'-');
            byte += 1;
        }
        table
    };
    (1..=TAG_KEY_BYTES_MAX).contains(&key.len())
        && key.bytes().all(|byte| ALLOWED[usize::from(byte)])
}

pub(super) fn tags_bytes<'a>(tags: impl IntoIterator<Item = (&'a String, &'a String)>) -> usize {
    tags.into_iter()
        .map(|(key, value)| key.len() + value.len())
        .sum()
}

/// Whether others can send to `address`: a port other than 0 and neither a wildcard, a multicast
/// nor a broadcast address.
#[must_use]
pub fn is_advertisable(address: SocketAddr) -> bool {
    let ip = address.ip();
    let broadcast = matches!(ip, IpAddr::V4(v4) if v4.is_broadcast());
    address.port() != 0 && !ip.is_unspecified() && !ip.is_multicast() && !broadcast
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata() -> Metadata {
        Metadata {
            generation: Generation(1),
            node_id: NodeId(1),
            version: 0,
            address: "127.0.0.1:7480".parse().expect("valid"),
            tags: SharedTags::default(),
            services: Vec::new(),
            wire: WireRange::CURRENT,
            maintenance: None,
        }
    }

    fn service(name: &str, port: u16) -> Service {
        Service {
            name: name.parse().expect("valid"),
            port,
            tags: Tags::new(),
        }
    }

    /// hashicorp/consul#9241, #15823: a wildcard bind address was advertised as such.
    #[test]
    fn unreachable_addresses_are_refused() {
        for bad in [
            "0.0.0.0:1",
            "[::]:1",
            "224.0.0.1:1",
            "255.255.255.255:1",
            "127.0.0.1:0",
        ] {
            let address = bad.parse().expect("an address");
            let error = Metadata {
                address,
                ..metadata()
            }
            .check();
            assert_eq!(error, Err(MetadataError::Address(address)));
        }
        assert_eq!(metadata().check(), Ok(()));
    }

    /// grafana/cortex#4327, prometheus/alertmanager#1412: an update larger than a packet was
    /// accepted and then blocked the queue for ever.
    #[test]
    fn too_large_metadata_is_refused_with_the_limit() {
        let mut large = metadata();
        large.tags.insert("k".into(), "v".repeat(TAG_BYTES_MAX - 1));
        assert_eq!(large.check(), Ok(()));
        large.tags.insert("l".into(), String::new());
        let message = large.check().expect_err("too large").to_string();
        assert!(
            message.contains("524289 bytes, at most 524288"),
            "{message}"
        );
    }

    #[test]
    fn a_record_limits_entries_one_by_one_and_together() {
        let tags =
            |count: usize| Tags::from_iter((0..count).map(|n| (n.to_string(), String::new())));
        let mut many = metadata();
        many.tags = tags(METADATA_ENTRIES_MAX).into();
        many.services = (1..=16)
            .map(|n| Service {
                tags: tags(METADATA_ENTRIES_MAX - 17),
                ..service(&format!("s{n}"), n)
            })
            .collect();
        assert_eq!(many.check_record_limits(), Ok(()), "4096 together");
        many.services[0].tags = tags(METADATA_ENTRIES_MAX - 16);
        assert_eq!(
            many.check_record_limits(),
            Err(MetadataError::TooMany(4097))
        );
        many.services.clear();
        many.tags = tags(METADATA_ENTRIES_MAX + 1).into();
        assert_eq!(many.check_record_limits(), Err(MetadataError::TooMany(257)));
    }

    #[test]
    fn the_limits_apply_to_the_tags_as_they_were_set() {
        let with = |count: usize, bytes: usize| {
            let tags = (0..count).map(|n| (format!("k:{n:04}"), "v".repeat(bytes - 6)));
            let mut tags = tags::escape(&tags.collect());
            tags.insert(Attribute::Voter.key().into(), "1".into());
            Metadata {
                tags: tags.into(),
                ..metadata()
            }
            .check()
            .map_err(|it| it.to_string())
        };
        assert_eq!(with(4096, 128), Ok(()));
        assert!(with(4097, 6).unwrap_err().contains("limit of 4096"));
        assert!(with(4096, 129).unwrap_err().contains("at most 524288"));
    }

    #[test]
    fn a_lease_has_a_length_and_a_short_reason() {
        let with = |length, reason: usize| {
            let window = MaintenanceWindow {
                length,
                reason: "r".repeat(reason),
            };
            Metadata {
                maintenance: Some(window),
                ..metadata()
            }
            .check()
        };
        assert_eq!(with(MAINTENANCE_MAX, MAINTENANCE_REASON_BYTES_MAX), Ok(()));
        for wrong in [Duration::ZERO, MAINTENANCE_MAX + Duration::from_millis(1)] {
            assert_eq!(with(wrong, 0), Err(MetadataError::MaintenanceLength(wrong)));
        }
        assert_eq!(
            with(MAINTENANCE_MAX, 257),
            Err(MetadataError::MaintenanceReason(257))
        );
    }

    #[test]
    fn services_are_sorted_unique_and_have_a_port() {
        let with = |services| {
            Metadata {
                services,
                ..metadata()
            }
            .check()
        };
        assert_eq!(with(vec![service("a", 1), service("b", 1)]), Ok(()));
        std::assert_matches!(
            with(vec![service("a", 1), service("A", 2)]),
            Err(MetadataError::DuplicateService(_))
        );
        std::assert_matches!(
            with(vec![service("a", 0)]),
            Err(MetadataError::ServicePort(_))
        );
    }

    #[test]
    fn a_range_is_compatible_if_it_includes_the_current_version() {
        let is_compatible = |(min, max)| WireRange { min, max }.is_compatible();
        assert_eq!([(1, 5), (5, 5), (5, 9)].map(is_compatible), [true; 3]);
        assert_eq!([(1, 1), (1, 4), (6, 9)].map(is_compatible), [false; 3]);
    }

    #[test]
    fn tag_keys_and_wire_ranges_are_checked() {
        let mut bad_key = metadata();
        bad_key.tags.insert("a b".into(), String::new());
        std::assert_matches!(bad_key.check(), Err(MetadataError::TagKey(_)));
        for (min, max) in [(0, 1), (3, 1)] {
            let range = Metadata {
                wire: WireRange { min, max },
                ..metadata()
            };
            assert_eq!(range.check(), Err(MetadataError::WireRange { min, max }));
        }
    }
}
