//! A member's service instances and checks, and their place in its metadata.
//!
//! If [`Metadata::services`] can represent every instance, nothing else is sent. Otherwise two
//! attributes carry the whole set, and `services` summarises it for version 1 agents: for each
//! name, the first instance that they can represent and that is not critical.

pub(super) mod encoding;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use super::instance::within;
use super::{
    Attribute, CHECKS_MAX, Check, Health, INSTANCES_MAX, LEASE_REASON_BYTES_MAX,
    METADATA_BYTES_MAX, METADATA_ENTRIES_MAX, METADATA_ENTRIES_TOTAL_MAX, Metadata, Service,
    ServiceError, ServiceInstance, Tags,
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
        instances.sort_by(|a, b| folded(&a.id).cmp(folded(&b.id)));
        instances.dedup_by(|a, b| a.id.eq_ignore_ascii_case(&b.id));
        ServiceSet {
            instances,
            node_checks,
        }
    }

    /// Decodes the attributes in `tags`. Falls back to `services` if they are absent or malformed.
    pub(crate) fn decode(tags: &Tags, services: &[Service]) -> Self {
        Self::from_attributes(tags)
            .unwrap_or_else(|| Self::new(services.iter().map(Into::into).collect(), Vec::new()))
    }

    fn from_attributes(tags: &Tags) -> Option<Self> {
        let attribute = |attribute: Attribute| tags.get(attribute.key());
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
            .binary_search_by(|other| folded(&other.id).cmp(folded(id)))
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
        within("health checks", self.checks().count(), CHECKS_MAX)?;
        self.instances
            .iter()
            .try_for_each(ServiceInstance::validate)?;
        self.node_checks.iter().try_for_each(Check::validate)
    }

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

fn folded(text: &str) -> impl Iterator<Item = u8> {
    text.bytes().map(|byte| byte.to_ascii_lowercase())
}

impl Metadata {
    /// Decodes the member's service instances and checks. Keep the result if you need it often.
    #[must_use]
    pub fn service_set(&self) -> ServiceSet {
        ServiceSet::decode(&self.tags, &self.services)
    }

    /// Stores `set`. After an error the metadata must be discarded.
    ///
    /// The check outputs, and then the summary, use only the space that is left, so a change of
    /// health alone is never refused.
    pub(crate) fn set_services(&mut self, set: &ServiceSet) -> Result<(), ServiceError> {
        set.validate()?;
        let (definitions, states) = (Attribute::Services.key(), Attribute::Health.key());
        if let Some(services) = set.as_plain() {
            self.tags.remove(definitions);
            self.tags.remove(states);
            self.services = services;
        } else {
            self.tags
                .insert(definitions.into(), encoding::definitions(set)?);
            self.services.clear();
            self.tags.insert(states.into(), encoding::states(set, 0));
            self.tags
                .insert(states.into(), encoding::states(set, self.spare_bytes()));
            self.summarise(set);
        }
        self.services.sort();
        Ok(self.check()?)
    }

    /// Encodes the services again after the tags or the address have changed.
    pub(crate) fn refit_services(&mut self) {
        if let Some(set) = ServiceSet::from_attributes(&self.tags) {
            // A decoded set is valid, and callers check the size of the result.
            let _ = self.set_services(&set);
        }
    }

    /// The unused space, less a reserve for a maintenance reason.
    fn spare_bytes(&self) -> usize {
        (METADATA_BYTES_MAX - LEASE_REASON_BYTES_MAX).saturating_sub(self.content_bytes())
    }

    /// Derives [`services`](Self::services) from the attributes. `None` if they are malformed.
    pub(crate) fn with_summary(mut self) -> Option<Self> {
        let set = ServiceSet::from_attributes(&self.tags)?;
        self.summarise(&set);
        self.services.sort();
        Some(self)
    }

    /// Stores the summary. The receivers of a patch may repeat this, so another result would make
    /// them fetch.
    fn summarise(&mut self, set: &ServiceSet) {
        self.services.clear();
        let ip = self.address.ip();
        let usable = set.instances.iter().filter(|instance| {
            instance
                .socket_address(ip)
                .is_some_and(|address| address.ip() == ip)
                && set.health(instance) != Health::Critical
        });
        let mut bytes = self.spare_bytes();
        let mut entries = METADATA_ENTRIES_TOTAL_MAX.saturating_sub(self.tags.len());
        let mut names = BTreeSet::new();
        for service in usable.filter_map(ServiceInstance::to_service) {
            if service.content_bytes() <= bytes
                && service.tags.len() < entries
                && names.len() < METADATA_ENTRIES_MAX
                && names.insert(service.name.hash())
            {
                bytes -= service.content_bytes();
                entries -= 1 + service.tags.len();
                self.services.push(service);
            }
        }
    }
}

/// Validates the `tags` and services of a node that has not started, and returns their wire form.
#[cfg(any(feature = "runtime", test))]
pub(crate) fn initial_metadata(tags: &Tags, set: &ServiceSet) -> Result<Metadata, ServiceError> {
    let mut metadata = Metadata {
        generation: super::Generation(1),
        node_id: super::NodeId(1),
        version: 0,
        address: ([127, 0, 0, 1], 1).into(),
        tags: super::tags::escape(tags),
        services: Vec::new(),
        wire: super::WireRange::CURRENT,
        maintenance: None,
    };
    metadata.set_services(set)?;
    Ok(metadata)
}
