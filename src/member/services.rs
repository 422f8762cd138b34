//! A member's service instances and checks, and their place in its metadata.
//!
//! A *plain* service has only a name, a port and tags. If all instances are plain, [`Metadata::services`] lists them,
//! and nothing else is sent. Otherwise `services` is empty, and two *attributes* (tags with reserved keys) carry the
//! whole set: one has the definitions, and the other the states of the checks. *Node checks* apply to all of a member's
//! instances.
//!
//! Members gossip their metadata in a *record* of at most `METADATA_BYTES_MAX`. The definitions are kept as text in
//! memory, and are compressed in a record. The `Compression` that functions here take caches that compressed form.

pub(super) mod compression;
pub(super) mod encoding;
pub(super) mod entries;
pub(super) mod health;
pub(super) mod index;
pub(super) mod instance;
pub(super) mod lease;
pub(super) mod summary;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::net::{IpAddr, SocketAddr};

use self::compression::{Compression, DEFINITION_BYTES_MAX};
use self::instance::{APPLICATION_CHECK, within};
use super::metadata::{check_size, tags_bytes};
use super::{
    Attribute, CHECKS_MAX, Check, Health, INSTANCES_MAX, MAINTENANCE_REASON_BYTES_MAX,
    METADATA_BYTES_MAX, METADATA_ENTRIES_MAX, Metadata, Service, ServiceError, ServiceInstance,
    TagMap, Tags,
};

/// The service instances and node checks of one member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ServiceSet {
    /// Sorted by ID, ignoring case.
    instances: Vec<ServiceInstance>,
    node_checks: Vec<Check>,
}

/// A change of the local [`ServiceSet`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ServiceChange {
    /// Adds an instance, or replaces the one with the same ID.
    Put(ServiceInstance),
    /// Removes the instance with this ID, if there is one.
    Remove(String),
    /// Reports an instance's health; see [`ServiceInstance::with_health`].
    SetHealth {
        /// The instance's ID.
        id: String,
        /// Its new state.
        status: Health,
        /// The reason for that state.
        output: String,
    },
    /// Replaces the checks that apply to all instances.
    NodeChecks(Vec<Check>),
}

impl ServiceChange {
    /// The ID of the instance that is changed.
    #[must_use]
    pub fn id(&self) -> Option<&str> {
        match self {
            Self::Put(ServiceInstance { id, .. })
            | Self::Remove(id)
            | Self::SetHealth { id, .. } => Some(id),
            Self::NodeChecks(_) => None,
        }
    }
}

impl ServiceSet {
    pub(crate) fn new(mut instances: Vec<ServiceInstance>, node_checks: Vec<Check>) -> Self {
        instances.sort_by(|a, b| compare_folded(&a.id, &b.id));
        instances.dedup_by(|a, b| a.id.eq_ignore_ascii_case(&b.id));
        ServiceSet {
            instances,
            node_checks,
        }
    }

    /// Decodes the attributes in `tags`. Falls back to `services` if they are absent or malformed.
    pub(crate) fn decode(tags: &impl TagMap, services: &[Service]) -> Self {
        Self::from_attributes(tags)
            .unwrap_or_else(|| Self::new(services.iter().map(Into::into).collect(), Vec::new()))
    }

    fn from_attributes(tags: &impl TagMap) -> Option<Self> {
        let attribute = |attribute: Attribute| tags.value(attribute.key());
        attribute(Attribute::Services)
            .zip(attribute(Attribute::Health))
            .and_then(|(definitions, states)| encoding::decode(definitions, states))
            .filter(|set| set.validate().is_ok())
    }

    /// All instances, sorted by ID.
    #[must_use]
    pub fn instances(&self) -> &[ServiceInstance] {
        &self.instances
    }

    /// The instance with this ID, ignoring case.
    #[must_use]
    pub fn instance(&self, id: &str) -> Option<&ServiceInstance> {
        self.position(id)
            .ok()
            .map(|position| &self.instances[position])
    }

    /// The checks that apply to all instances.
    #[must_use]
    pub fn node_checks(&self) -> &[Check] {
        &self.node_checks
    }

    /// The worst state among the node checks and those of `instance`; passing if there are none.
    #[must_use]
    pub fn health(&self, instance: &ServiceInstance) -> Health {
        self.worst_check(instance)
            .map_or(Health::Passing, |check| check.status)
    }

    /// The check that determines the [`health`](Self::health) of `instance`.
    #[must_use]
    pub fn worst_check<'a>(&'a self, instance: &'a ServiceInstance) -> Option<&'a Check> {
        let checks = instance.checks.iter().chain(&self.node_checks);
        checks.max_by_key(|check| check.status)
    }

    /// The instances of the service `name` that have no critical check.
    pub fn serving(&self, name: &str) -> impl Iterator<Item = &ServiceInstance> {
        let instances = self.instances.iter();
        instances.filter(move |instance| {
            instance.is_named(name) && self.health(instance) != Health::Critical
        })
    }

    /// The first socket address among the [`serving`](Self::serving) instances on a member at `ip`.
    #[must_use]
    pub fn address(&self, name: &str, ip: IpAddr) -> Option<SocketAddr> {
        self.serving(name)
            .find_map(|instance| instance.socket_address(ip))
    }

    fn position(&self, id: &str) -> Result<usize, usize> {
        self.instances
            .binary_search_by(|other| compare_folded(&other.id, id))
    }

    /// All checks, in the order of their encoding.
    fn checks(&self) -> impl Iterator<Item = &Check> {
        let of_instances = self.instances.iter().flat_map(|instance| &instance.checks);
        of_instances.chain(&self.node_checks)
    }

    pub(crate) fn apply(&mut self, change: &ServiceChange) -> Result<(), ServiceError> {
        match change {
            ServiceChange::Put(instance) => match self.position(&instance.id) {
                Ok(position) => self.instances[position].clone_from(instance),
                Err(position) => self.instances.insert(position, instance.clone()),
            },
            ServiceChange::Remove(id) => {
                self.instances
                    .retain(|instance| !instance.id.eq_ignore_ascii_case(id));
            }
            ServiceChange::SetHealth { id, status, output } => {
                let position = self
                    .position(id)
                    .map_err(|_| ServiceError::Unknown(id.clone()))?;
                let instance = &mut self.instances[position];
                *instance = instance.clone().with_health(*status, output);
            }
            ServiceChange::NodeChecks(checks) => self.node_checks.clone_from(checks),
        }
        Ok(())
    }

    fn validate(&self) -> Result<(), ServiceError> {
        within("service instances", self.instances.len(), INSTANCES_MAX)?;
        // The check through which an application reports an instance's health does not count against the limit.
        let is_reported = |instance: &&ServiceInstance| {
            instance
                .checks
                .iter()
                .any(|check| check.kind == APPLICATION_CHECK)
        };
        let reported = self.instances.iter().filter(is_reported).count();
        within(
            "health checks",
            self.checks().count() - reported,
            CHECKS_MAX,
        )?;
        self.instances
            .iter()
            .try_for_each(ServiceInstance::validate)?;
        self.node_checks.iter().try_for_each(Check::validate)
    }

    /// The set as plain services, if that form loses nothing and fits into a record.
    fn as_plain(&self) -> Option<Vec<Service>> {
        if !self.node_checks.is_empty() || self.instances.len() > METADATA_ENTRIES_MAX {
            return None;
        }
        self.instances
            .iter()
            .map(ServiceInstance::as_plain)
            .collect()
    }
}

/// Orders two texts, ignoring case.
fn compare_folded(a: &str, b: &str) -> Ordering {
    if a == b {
        return Ordering::Equal;
    }
    let [a, b] = [a, b].map(|text| text.bytes().map(|byte| byte.to_ascii_lowercase()));
    a.cmp(b)
}

impl Metadata {
    /// Decodes the member's service instances and checks. Keep the result if you need it often.
    #[must_use]
    #[doc(hidden)]
    pub fn service_set(&self) -> ServiceSet {
        ServiceSet::decode(&self.tags, &self.services)
    }

    /// Stores `set`, without checking its size.
    ///
    /// The check outputs use only the space that is left in the member's gossiped record. Otherwise a failing check
    /// could make the metadata outgrow the record, and every peer would have to fetch the rest separately.
    pub(crate) fn set_services(
        &mut self,
        set: &ServiceSet,
        compression: &mut Compression,
    ) -> Result<(), ServiceError> {
        set.validate()?;
        let definitions = Attribute::Services.key();
        let states = Attribute::Health.key();
        if let Some(services) = set.as_plain() {
            self.tags.remove(definitions);
            self.tags.remove(states);
            self.services = services;
            self.services.sort();
            return Ok(());
        }

        self.services.clear();
        self.tags
            .insert(definitions.into(), encoding::definitions(set));
        // The states are first stored without outputs, in order to measure the space that is left.
        self.tags.insert(states.into(), encoding::states(set, 0));

        if self.has_check_outputs() {
            // Every check gets an equal share of the space, even while it is passing.
            let wanted = set.checks().count().max(1) * encoding::OUTPUT_BYTES_MAX;
            let spare = self.spare_bytes(compression, wanted);
            self.tags
                .insert(states.into(), encoding::states(set, spare));
        }
        Ok(())
    }

    /// Whether any check is not passing. Only such checks have their output gossiped.
    fn has_check_outputs(&self) -> bool {
        let states = self.attribute(Attribute::Health).unwrap_or_default();
        encoding::read_states(states).any(|(status, _)| status != Health::Passing)
    }

    /// Fits the check outputs into the space that is left after the tags have changed.
    pub(crate) fn refit_services(&mut self, compression: &mut Compression) {
        if self.has_check_outputs()
            && let Some(set) = ServiceSet::from_attributes(&self.tags)
        {
            // A decoded set is valid.
            let _ = self.set_services(&set, compression);
        }
    }

    /// Checks that the services would fit into a record without the tags.
    pub(crate) fn check_service_limits(
        &self,
        compression: &mut Compression,
    ) -> Result<(), ServiceError> {
        let text = self.attribute(Attribute::Services);
        // The limit applies to the binary form. That is at most twice as long as the text, so a short text need not be
        // converted.
        let text = text.filter(|text| 2 * text.len() > DEFINITION_BYTES_MAX);
        let bytes = text
            .and_then(compression::to_binary)
            .map_or(0, |binary| binary.len());
        within("bytes of service definitions", bytes, DEFINITION_BYTES_MAX)?;
        let states = self.attribute(Attribute::Health).unwrap_or_default();
        // The state of each check ends in `|`. Unlike in `validate`, the checks that applications report count here.
        // A change that only reports health skips these limits, so it is still never refused for that.
        within("health checks", states.matches('|').count(), CHECKS_MAX)?;
        let wanted_free = 0;
        Ok(check_size(
            self.attribute_bytes(compression, wanted_free),
            METADATA_BYTES_MAX,
        )?)
    }

    /// The size of the attributes in a record, where the definitions are compressed. If a cheap upper bound already
    /// leaves `wanted` bytes free, this returns the bound. That saves compressing versions that are replaced before
    /// they are ever sent.
    fn attribute_bytes(&self, compression: &mut Compression, wanted: usize) -> usize {
        let all = tags_bytes(
            self.tags
                .iter()
                .filter(|(key, _)| Attribute::is_reserved(key)),
        );
        let Some(text) = self.attribute(Attribute::Services) else {
            return all;
        };
        let others = all - text.len();
        match others + Compression::size_bound(text) {
            bound if bound + wanted <= METADATA_BYTES_MAX => bound,
            _ => others + compression.of(text).len(),
        }
    }

    /// The space that the attributes and the tags leave in a record, less a reserve for a maintenance reason. If either
    /// does not fit, it is sent separately and takes no space. The result is exact only up to `wanted`, and may be too
    /// low beyond it.
    fn spare_bytes(&self, compression: &mut Compression, wanted: usize) -> usize {
        let tags = tags_bytes(
            self.tags
                .iter()
                .filter(|(key, _)| !Attribute::is_reserved(key)),
        );
        let wanted = wanted + tags + MAINTENANCE_REASON_BYTES_MAX;
        let parts = [self.attribute_bytes(compression, wanted), tags].into_iter();
        let room = parts.fold(METADATA_BYTES_MAX, |room, part| {
            room.checked_sub(part).unwrap_or(room)
        });
        room.saturating_sub(MAINTENANCE_REASON_BYTES_MAX)
    }
}

/// Validates the `tags` and services of a node that has not started, and returns their wire form.
pub(crate) fn initial_metadata(tags: &Tags, set: &ServiceSet) -> Result<Metadata, ServiceError> {
    // Only the tags and services matter. The other fields are placeholders that pass validation.
    let mut metadata = Metadata {
        generation: super::Generation(1),
        node_id: super::NodeId(1),
        version: 0,
        address: ([127, 0, 0, 1], 1).into(),
        tags: super::metadata::tags::escape(tags).into(),
        services: Vec::new(),
        wire: super::WireRange::CURRENT,
        maintenance: None,
    };
    let mut compression = Compression::default();
    metadata.set_services(set, &mut compression)?;
    metadata.check_service_limits(&mut compression)?;
    metadata.check()?;
    Ok(metadata)
}
