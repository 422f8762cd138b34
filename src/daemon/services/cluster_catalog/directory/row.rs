//! The directory's copy of one member, and the topics that a change of it affects.
//!
//! A *topic* is a part of the catalog that a blocking query can wait for. A *key* names a part of the member's metadata
//! that can change by itself: a tag, an instance, or the node checks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use super::Topic;
use super::versions::Versions;
use crate::discovery::{Doubt, Tier};
use crate::json::full_name;
use crate::member::{
    ChangedKey, Distance, Generation, Health, IndexedInstance, MarkEffect, Metadata, NodeId,
    NodeName, ServiceIndex, Status, Tags,
};
use crate::node::{MemberView, ServiceCache};

/// Everything that the catalog shows of a member, apart from measurements such as its round-trip time.
pub(crate) struct Row {
    pub(super) name: NodeName,
    /// The original name, if `name` is a shortened form of it.
    pub(super) full_name: Option<Box<str>>,
    identity: Identity,
    pub(crate) availability: Availability,
    /// The distance from this node.
    pub(crate) distance: Distance,
    /// The reason for the current maintenance window.
    maintenance: Option<String>,
    pub(crate) tags: Arc<Tags>,
    pub(crate) services: Arc<ServiceIndex>,
    /// When each part of the member last changed, for Consul's `ModifyIndex`.
    pub(crate) versions: Versions,
    /// Whether the member, one of its checks or one of its instances may not be passing.
    pub(super) is_unhealthy: bool,
    /// The position of the first instance with each address. It is computed on first use, and shared by the rows
    /// with the same definitions.
    by_address: Arc<OnceLock<BTreeMap<IpAddr, u16>>>,
}

/// A member's status for discovery.
#[derive(PartialEq, Eq)]
pub(crate) struct Availability {
    pub(crate) status: Status,
    /// Whether this node decided the status while it could reach no peer.
    pub(super) isolated_verdict: bool,
    /// The confidence that its healthy instances are running, except for those that `doubt` has found unreachable.
    pub(crate) tier: Option<Tier>,
    /// Present if it was lost together with most of the cluster, and so may still be running.
    pub(crate) doubt: Option<Doubt>,
    /// The member's own report that its network link is faulty.
    pub(super) link_fault: Option<String>,
    /// How lookups avoid the member if it has reported a faulty link. `None` also if this node's own link is faulty.
    pub(crate) mark: Option<MarkEffect>,
}

/// Another row of the same member, and the keys in which it differs.
pub(super) type Difference<'a> = (&'a Row, &'a [ChangedKey]);

/// The fields that decide whether and where the catalog lists a member.
#[derive(PartialEq, Eq)]
struct Identity {
    node_id: NodeId,
    /// Identifies the run of the member's process that its metadata describes.
    generation: Generation,
    ip: Option<IpAddr>,
    has_left: bool,
}

/// The IP address with which `instance` was registered, in canonical form.
pub(super) fn own_ip(instance: IndexedInstance<'_>) -> Option<IpAddr> {
    let ip: IpAddr = instance.address()?.parse().ok()?;
    Some(ip.to_canonical())
}

impl Identity {
    fn of(member: &MemberView) -> Self {
        Identity {
            node_id: member.node_id,
            generation: member.described_generation(),
            ip: member.address.map(|address| address.ip()),
            has_left: member.status == Status::Left,
        }
    }
}

impl Row {
    /// Returns the row, and the keys in which it differs from `old`, the member's previous row. Without `old` there are
    /// no keys.
    pub(super) fn new(
        member: &MemberView,
        availability: Availability,
        distance: Distance,
        old: Option<&Row>,
        cache: &ServiceCache,
    ) -> (Self, Arc<[ChangedKey]>) {
        let metadata = member.metadata.as_deref();
        let window = metadata.and_then(|metadata| metadata.maintenance.as_ref());
        let reason = window.map_or("", |window| &window.reason);

        let read = |metadata| cache.read(&member.name, metadata, old.map(|old| &*old.services));
        let services: Arc<ServiceIndex> = member.metadata.as_ref().map(read).unwrap_or_default();
        let keys = old
            .map(|old| services.changes_since(&old.services))
            .unwrap_or_default();
        // Unchanged tags must keep their allocation, because `has_host_of` compares the pointers.
        let tags = match old {
            Some(old) if !keys.iter().any(|key| matches!(key, ChangedKey::Tag(_))) => {
                Arc::clone(&old.tags)
            }
            _ => Arc::new(metadata.map(Metadata::user_tags).unwrap_or_default()),
        };

        let by_address = match old {
            Some(old)
                if !keys
                    .iter()
                    .any(|key| matches!(key, ChangedKey::Instance(_))) =>
            {
                Arc::clone(&old.by_address)
            }
            _ => Arc::default(),
        };

        let node_health = services.node_checks().iter().map(|check| check.status);
        let is_unhealthy = availability.status != Status::Alive
            || availability.doubt.is_some()
            || member.maintenance_until.is_some()
            || node_health
                .chain(services.instances().map(IndexedInstance::health))
                .any(|health| health != Health::Passing);

        let mut row = Row {
            name: member.name.clone(),
            full_name: full_name(member).map(Into::into),
            identity: Identity::of(member),
            availability,
            distance,
            maintenance: member.maintenance_until.map(|_| reason.to_owned()),
            tags,
            services,
            versions: Versions::default(),
            is_unhealthy,
            by_address,
        };
        // After a restart of the member, all of its parts get a new version.
        let old = old.filter(|old| old.identity.generation == member.described_generation());
        row.versions = row.versions_after(old, Versions::latest(member));
        (row, keys)
    }

    /// Whether the row is up to date with `member`, which has the same name.
    pub(super) fn describes(&self, member: &MemberView, availability: &Availability) -> bool {
        self.services.is_from(member.metadata.as_ref())
            && self.identity == Identity::of(member)
            && self.availability == *availability
            && self.maintenance.is_some() == member.maintenance_until.is_some()
    }

    /// The member's address in canonical form, if the catalog lists it.
    pub(super) fn host_ip(&self) -> Option<IpAddr> {
        let ip = self.identity.ip.filter(|_| !self.identity.has_left)?;
        Some(ip.to_canonical())
    }

    /// The first instance that was registered with the address `ip`.
    pub(crate) fn instance_at(&self, ip: IpAddr) -> Option<IndexedInstance<'_>> {
        let by_address = self.by_address.get_or_init(|| {
            let mut positions = BTreeMap::new();
            for (instance, position) in self.services.instances().zip(0..) {
                if let Some(ip) = own_ip(instance) {
                    positions.entry(ip).or_insert(position);
                }
            }
            positions
        });
        let position = *by_address.get(&ip)?;
        self.services.instances().nth(position.into())
    }

    /// Whether both rows have the same identity and tags.
    fn has_host_of(&self, other: &Row) -> bool {
        self.identity == other.identity && Arc::ptr_eq(&self.tags, &other.tags)
    }

    fn has_status_of(&self, other: &Row) -> bool {
        let status = |row: &Row| (row.availability.status, row.availability.isolated_verdict);
        status(self) == status(other)
            && self.availability.link_fault == other.availability.link_fault
    }

    /// Keeps the versions of the parts that equal those of `old`. The others get `latest`.
    fn versions_after(&self, old: Option<&Row>, latest: u64) -> Versions {
        let previous = old.map(|old| (&*old.services, &old.versions));
        let mut versions = Versions::new(&self.services, previous, latest);
        if let Some(old) = old {
            let keep = |same, version| if same { version } else { latest };
            versions.host = keep(self.has_host_of(old), old.versions.host);
            versions.status = keep(self.has_status_of(old), old.versions.status);
            versions.maintenance = keep(
                self.maintenance == old.maintenance,
                old.versions.maintenance,
            );
        }
        versions
    }

    /// Adds the topics in which this row shows something that `other` does not. Returns the
    /// instances that `other` lacks or defines differently. Without `other`, all of the row counts.
    ///
    /// An update compares in both directions: the new row finds what was added, and the old one what was removed.
    pub(super) fn compare(
        &self,
        other: Option<Difference<'_>>,
        changed: &mut BTreeSet<Topic>,
    ) -> Vec<IndexedInstance<'_>> {
        // `same_host` and `same_health` hold `other` if it agrees in that respect, and are `None` otherwise.
        let same_host = other.filter(|(other, _)| other.has_host_of(self));
        // A change of the host or its health affects all of its instances. Otherwise only the changed keys do.
        let same_health = same_host.filter(|(other, keys)| {
            self.availability == other.availability
                && self.distance == other.distance
                && self.maintenance == other.maintenance
                && !keys.contains(&ChangedKey::NodeChecks)
        });

        let affected: Vec<_> = match same_health {
            Some((_, keys)) => self.services.select(keys).collect(),
            None => self.services.instances().collect(),
        };
        changed.extend(
            affected
                .iter()
                .map(|instance| Topic::service(instance.name())),
        );
        let differs = same_health.is_none() || !affected.is_empty();

        // A key may name an instance whose health alone has changed. Only `ChangedKey::Instance` means its definition.
        let redefined = other.map_or(affected, |(_, keys)| {
            let keys = keys
                .iter()
                .filter(|key| matches!(key, ChangedKey::Instance(_)));
            keys.filter_map(|key| self.services.instance(key.instance()?))
                .collect()
        });

        if same_host.is_none() {
            changed.insert(Topic::Hosts);
        }
        if same_host.is_none() || !redefined.is_empty() {
            changed.insert(Topic::Definitions);
        }
        if differs {
            changed.extend([Topic::All, Topic::Host(self.name.hash())]);
        }
        redefined
    }
}
