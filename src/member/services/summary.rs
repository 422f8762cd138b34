//! Answers questions about a member's services without decoding its instances.
//!
//! Lists of members ask them of every member, and decoding takes several allocations per instance.
//!
//! A member gossips its services in one of two forms. If each has only a name, a port and tags, they are listed in
//! `Metadata::services`. Otherwise two reserved tags, the *service attributes*, encode the instances and their checks.

use std::borrow::Cow;

use super::encoding::{InstanceRef, Reader, read_states};
use super::instance::to_service;
use super::{compare_folded, encoding};
use crate::member::metadata::tags::split_tag;
use crate::member::{Attribute, Health, Metadata, Service, ServiceInstance, TagMap};

impl Metadata {
    /// For each service, the first instance that has a port on the member's address and no critical check, sorted by
    /// name. A `Service` has no address of its own, and cannot hold tags whose keys the wire format does not allow.
    pub(crate) fn service_summary(&self) -> Cow<'_, [Service]> {
        let ip = self.address.ip();
        let summary = with_serving(&self.tags, |mut instances| {
            instances.retain(|instance| {
                let has_port = instance.port != 0;
                has_port && ServiceInstance::ip_of(instance.address, ip) == Some(ip)
            });
            instances.sort_by(|a, b| compare_folded(a.name, b.name));
            instances.dedup_by(|a, b| a.name.eq_ignore_ascii_case(b.name));

            let services = instances.iter().filter_map(|instance| {
                to_service(instance.name, instance.port, instance.tags().map(split_tag))
            });
            let mut services: Vec<_> = services.collect();
            services.sort();
            services
        });
        // A member without the service attributes lists its services in this very form.
        summary.map_or(Cow::Borrowed(&self.services), Cow::Owned)
    }
}

/// Whether a member has an instance of the service `name` without a critical check.
pub(crate) fn serves(tags: &impl TagMap, services: &[Service], name: &str) -> bool {
    let is_named = |other: &str| other.eq_ignore_ascii_case(name);
    let has_instance =
        |instances: Vec<InstanceRef<'_>>| instances.iter().any(|instance| is_named(instance.name));

    // `services` is tried first, which may save decompressing the attributes. A follower, which is a program that
    // mirrors an agent's table, keeps each member's summary there.
    services
        .iter()
        .any(|service| is_named(service.name.as_str()))
        || with_serving(tags, has_instance) == Some(true)
}

/// Passes the instances without a critical check to `read`. Returns `None` if the service attributes
/// are absent or malformed.
fn with_serving<T>(tags: &impl TagMap, read: impl FnOnce(Vec<InstanceRef<'_>>) -> T) -> Option<T> {
    let definitions = encoding::as_text(tags.value(Attribute::Services.key())?)?;
    let (mut reader, count) = Reader::open(&definitions, tags.value(Attribute::Health.key())?)?;
    let is_critical = |states| read_states(states).any(|(status, _)| status == Health::Critical);

    let mut serving = Vec::with_capacity(count);
    for _ in 0..count {
        let instance = reader.instance()?;
        if !is_critical(instance.checks.states) {
            serving.push(instance);
        }
    }

    // The checks of the node itself follow the instances, and apply to all of them.
    let node_checks = reader.checks()?;
    if is_critical(node_checks.states) {
        serving.clear();
    }
    Some(read(serving))
}
