//! Service instances and the published state of their health checks.

use std::net::{IpAddr, SocketAddr};

use thiserror::Error;

use crate::member::metadata::is_wire_key;
use crate::member::metadata::tags::{join_tag, split_tag};
use crate::member::{Health, Lease, METADATA_ENTRIES_MAX, MetadataError, Service, Tags};

/// Maximum service instances per member.
pub const INSTANCES_MAX: usize = 1024;
/// Maximum health checks per member, besides the one that an application reports for each instance.
pub const CHECKS_MAX: usize = 2048;
/// The type of the check that an application reports.
pub(super) const APPLICATION_CHECK: &str = "application";
/// Maximum length of the ID or name of an instance or check, in bytes. This is a generous bound.
const LABEL_BYTES_MAX: usize = 512;

/// One instance of a service. A member can run several instances of the same service.
///
/// ```
/// use rumord::member::ServiceInstance;
///
/// let instance = ServiceInstance::new("web", 5001).with_id("web-1").with_tag("urlprefix-/api");
/// assert_eq!(instance.tag("urlprefix-/api"), Some(""));
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct ServiceInstance {
    /// Identifies the instance on its member, ignoring case.
    pub id: String,
    /// The service name. Lookups ignore case.
    pub name: String,
    /// An IP address or host name. `None` stands for the member's address.
    pub address: Option<String>,
    /// The port, or 0 if the service has none.
    pub port: u16,
    /// Free-form tags, in the order given.
    pub tags: Vec<String>,
    /// Key-value metadata.
    pub meta: Tags,
    /// The load-balancing weight while all checks pass; at least 1.
    pub weight: u16,
    /// The load-balancing weight while a check warns.
    pub warning_weight: u16,
    /// Consul's `EnableTagOverride`. It is reported back to clients and has no effect.
    pub enable_tag_override: bool,
    /// The instance's own checks.
    pub checks: Vec<Check>,
}

/// The state of a health check, as every member sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Check {
    /// Identifies the check on its member.
    pub id: String,
    /// A name for display.
    pub name: String,
    /// The type of check, such as `http`, `ttl` or `maintenance`.
    pub kind: String,
    /// A description for operators.
    pub notes: String,
    /// The current state.
    pub status: Health,
    /// The reason for the state. Only its start is gossiped, and only if the check is not passing.
    pub output: String,
}

/// The reason why a change of services was refused.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum ServiceError {
    /// A field has an invalid value.
    #[error("invalid {field}: expected {expected}")]
    Invalid {
        /// The field's name.
        field: &'static str,
        /// The values that it accepts.
        expected: &'static str,
    },
    /// A limit would be exceeded.
    #[error("{count} {what} exceed the limit of {limit}; remove some")]
    Limit {
        /// The things counted.
        what: &'static str,
        /// Their number after the change.
        count: usize,
        /// The maximum.
        limit: usize,
    },
    /// No instance has this ID.
    #[error("this node has no service instance {0:?}; register it first")]
    Unknown(String),
    /// The member's metadata as a whole would be invalid.
    #[error(transparent)]
    Metadata(#[from] MetadataError),
}

impl ServiceInstance {
    /// Creates an instance on the member's address, with its name as ID and no checks.
    #[must_use]
    pub fn new(name: impl Into<String>, port: u16) -> Self {
        let name = name.into();
        ServiceInstance {
            id: name.clone(),
            name,
            address: None,
            port,
            tags: Vec::new(),
            meta: Tags::new(),
            weight: 1,
            warning_weight: 1,
            enable_tag_override: false,
            checks: Vec::new(),
        }
    }

    /// Sets the ID.
    #[must_use]
    pub fn with_id(mut self, id: impl Into<String>) -> Self {
        self.id = id.into();
        self
    }

    /// Sets the IP address or host name.
    #[must_use]
    pub fn with_address(mut self, address: impl Into<String>) -> Self {
        self.address = Some(address.into());
        self
    }

    /// Appends a tag.
    #[must_use]
    pub fn with_tag(mut self, tag: impl Into<String>) -> Self {
        self.tags.push(tag.into());
        self
    }

    /// Sets a metadata entry.
    #[must_use]
    pub fn with_meta(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.meta.insert(key.into(), value.into());
        self
    }

    /// Sets the load-balancing weight.
    #[must_use]
    pub fn with_weight(mut self, weight: u16) -> Self {
        self.weight = weight;
        self
    }

    /// Sets the health that the application reports, as a check of the type `application`.
    #[must_use]
    pub fn with_health(mut self, status: Health, output: impl Into<String>) -> Self {
        self.checks.retain(|check| check.kind != APPLICATION_CHECK);
        self.checks.push(Check {
            id: format!("{APPLICATION_CHECK}:{}", self.id),
            name: "Application health".into(),
            kind: APPLICATION_CHECK.into(),
            notes: String::new(),
            status,
            output: output.into(),
        });
        self
    }

    /// The grant of a lock that the instance is tied to, if any. The ID of one of its checks names it. Of the instances
    /// that are tied to one lock, lookups offer only that of the latest holder.
    pub(crate) fn lease(&self) -> Option<Lease<'_>> {
        Lease::among(self.checks.iter().map(|check| check.id.as_str()))
    }

    /// Whether this is an instance of the service `name`, ignoring case.
    #[must_use]
    pub fn is_named(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
    }

    /// The tags, each split at its first `=`. A tag without one has an empty value.
    pub fn tag_pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.tags.iter().map(|tag| split_tag(tag))
    }

    /// The value of the last tag `key=VALUE`.
    #[must_use]
    pub fn tag(&self, key: &str) -> Option<&str> {
        let matching = self.tag_pairs().filter(|(other, _)| *other == key);
        matching.last().map(|(_, value)| value)
    }

    /// The instance's socket address on a member at `member_ip`. `None` if it has no port or its
    /// address is a host name.
    #[must_use]
    pub fn socket_address(&self, member_ip: IpAddr) -> Option<SocketAddr> {
        let ip = Self::ip_of(self.address.as_deref(), member_ip)?;
        (self.port != 0).then_some(SocketAddr::new(ip, self.port))
    }

    /// The IP address of an instance that was registered with `address`, unless that is a host name.
    pub(crate) fn ip_of(address: Option<&str>, member_ip: IpAddr) -> Option<IpAddr> {
        address.map_or(Ok(member_ip), str::parse).ok()
    }

    /// Validates all fields.
    ///
    /// # Errors
    /// The error names the first invalid field.
    pub fn validate(&self) -> Result<(), ServiceError> {
        validate_label("service name", &self.name)?;
        validate_label("service ID", &self.id)?;
        require(
            self.address.as_deref().is_none_or(is_host),
            "address",
            "a host name or an IP address other than a wildcard, without a port",
        )?;
        require(self.weight > 0, "weight", "1 to 65535")?;
        require(
            !self.meta.contains_key(""),
            "meta",
            "keys that are not empty",
        )?;
        within("service tags", self.tags.len(), METADATA_ENTRIES_MAX)?;
        within("meta entries", self.meta.len(), METADATA_ENTRIES_MAX)?;
        self.checks.iter().try_for_each(Check::validate)
    }

    /// The instance as a [`Service`], the simpler form with only a name, a port and tags. That form has stricter rules:
    /// it needs a port and a name that a member could have, and loses the tags whose keys the wire format forbids.
    pub(crate) fn to_service(&self) -> Option<Service> {
        to_service(&self.name, self.port, self.tag_pairs())
    }

    /// The equivalent [`Service`], if the conversion loses nothing.
    pub(crate) fn as_plain(&self) -> Option<Service> {
        self.to_service()
            .filter(|service| Self::from(service) == *self)
    }
}

/// Like [`ServiceInstance::to_service`], for an instance that is not decoded.
pub(super) fn to_service<'a>(
    name: &str,
    port: u16,
    tags: impl Iterator<Item = (&'a str, &'a str)>,
) -> Option<Service> {
    Some(Service {
        name: name.parse().ok()?,
        port: Some(port).filter(|&port| port != 0)?,
        tags: tags
            .filter(|(key, _)| is_wire_key(key))
            .map(|(key, value)| (key.into(), value.into()))
            .collect(),
    })
}

/// The service's name becomes the ID, and its key-value tags become both tags and metadata.
impl From<&Service> for ServiceInstance {
    fn from(service: &Service) -> Self {
        let tags = service.tags.iter();
        ServiceInstance {
            tags: tags.map(|(key, value)| join_tag(key, value)).collect(),
            meta: service.tags.clone(),
            ..Self::new(service.name.as_str(), service.port)
        }
    }
}

impl Check {
    /// The kind of the check with which an operator *drains* an instance or a node: takes it out of discovery. The name
    /// is Consul's.
    pub(crate) const DRAIN_KIND: &str = "maintenance";

    /// Explains a state other than passing in one line. Empty if the check is passing.
    #[must_use]
    pub fn reason(&self) -> String {
        match self.detail() {
            _ if self.status == Health::Passing => String::new(),
            "" => format!("{} is {}", self.id, self.status),
            detail => format!("{}: {detail}", self.id),
        }
    }

    /// The operator's note, if this check is a drain. It may be empty.
    pub(crate) fn drain_note(&self) -> Option<String> {
        let is_drain = self.kind == Self::DRAIN_KIND && self.status != Health::Passing;
        is_drain.then(|| self.detail().to_owned())
    }

    fn detail(&self) -> &str {
        if self.output.is_empty() {
            &self.notes
        } else {
            &self.output
        }
    }

    pub(super) fn validate(&self) -> Result<(), ServiceError> {
        require(!self.id.is_empty(), "check ID", "text that is not empty")
    }
}

fn is_host(text: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    // DNS limits a label to 63 bytes, and a name to 253.
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(allowed);
    match text.parse::<IpAddr>() {
        Ok(ip) => !ip.is_unspecified(),
        Err(_) => {
            let name = text.trim_suffix('.');
            name.len() <= 253 && name.split('.').all(is_label)
        }
    }
}

fn validate_label(field: &'static str, text: &str) -> Result<(), ServiceError> {
    let valid = (1..=LABEL_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control);
    require(valid, field, "1 to 512 bytes without control characters")
}

fn require(valid: bool, field: &'static str, expected: &'static str) -> Result<(), ServiceError> {
    valid.ok_or(ServiceError::Invalid { field, expected })
}

pub(crate) fn within(what: &'static str, count: usize, limit: usize) -> Result<(), ServiceError> {
    (count <= limit).ok_or(ServiceError::Limit { what, count, limit })
}
