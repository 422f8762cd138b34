//! The directory's copy of one member, and the topics that a change of it affects.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use super::Topic;
use super::versions::Versions;
use crate::discovery::{Doubt, Tier};
use crate::member::{
    ChangedKey, Distance, Generation, IndexedInstance, MarkEffect, Metadata, NodeId, NodeName,
    ServiceIndex, Status, Tags,
};
use crate::node::{MemberView, ServiceCache};

/// Everything that the catalog shows of a member, apart from samples.
pub(in crate::daemon::catalog) struct Row {
    pub(super) name: NodeName,
    identity: Identity,
    pub(in crate::daemon::catalog) standing: Standing,
    /// The distance from this node.
    pub(in crate::daemon::catalog) distance: Distance,
    /// The reason for the current maintenance window.
    maintenance: Option<String>,
    pub(in crate::daemon::catalog) tags: Arc<Tags>,
    pub(in crate::daemon::catalog) services: Arc<ServiceIndex>,
    pub(in crate::daemon::catalog) versions: Versions,
}

/// A member's status for discovery.
#[derive(PartialEq, Eq)]
pub(in crate::daemon::catalog) struct Standing {
    pub(in crate::daemon::catalog) status: Status,
    pub(super) isolated_verdict: bool,
    /// The tier of its healthy instances, unless the `doubt` rules them out.
    pub(in crate::daemon::catalog) tier: Option<Tier>,
    pub(in crate::daemon::catalog) doubt: Option<Doubt>,
    pub(super) link_fault: Option<String>,
    /// The effect of the member's link mark, unless this node is marked too.
    pub(in crate::daemon::catalog) mark: Option<MarkEffect>,
}

/// Another row of the same member, and the keys in which it differs.
pub(super) type Difference<'a> = (&'a Row, &'a [ChangedKey]);

/// The fields that decide whether and where the catalog lists a member.
#[derive(PartialEq, Eq)]
struct Identity {
    node_id: NodeId,
    generation: Generation,
    ip: Option<IpAddr>,
    has_left: bool,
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
    /// `old` is the member's previous row. Also returns the keys that differ from that.
    pub(super) fn new(
        member: &MemberView,
        standing: Standing,
        distance: Distance,
        old: Option<&Row>,
        cache: &ServiceCache,
    ) -> (Self, Arc<[ChangedKey]>) {
        let metadata = member.metadata.as_deref();
        let lease = metadata.and_then(|metadata| metadata.maintenance.as_ref());
        let reason = lease.map_or("", |lease| &lease.reason);

        let read = |metadata| cache.read(&member.name, metadata, old.map(|old| &*old.services));
        let services: Arc<ServiceIndex> = member.metadata.as_ref().map(read).unwrap_or_default();
        let keys = old
            .map(|old| services.changes_since(&old.services))
            .unwrap_or_default();
        let tags = match old {
            Some(old) if !keys.iter().any(|key| matches!(key, ChangedKey::Tag(_))) => {
                Arc::clone(&old.tags)
            }
            _ => Arc::new(metadata.map(Metadata::user_tags).unwrap_or_default()),
        };

        let mut row = Row {
            name: member.name.clone(),
            identity: Identity::of(member),
            standing,
            distance,
            maintenance: member.maintenance_until.map(|_| reason.to_owned()),
            tags,
            services,
            versions: Versions::default(),
        };
        let old = old.filter(|old| old.identity.generation == member.described_generation());
        row.versions = row.versions_after(old, Versions::latest(member));
        (row, keys)
    }

    /// Whether the row is up to date with `member`, which has the same name.
    pub(super) fn describes(&self, member: &MemberView, standing: &Standing) -> bool {
        self.services.is_from(member.metadata.as_ref())
            && self.identity == Identity::of(member)
            && self.standing == *standing
            && self.maintenance.is_some() == member.maintenance_until.is_some()
    }

    fn has_host_of(&self, other: &Row) -> bool {
        self.identity == other.identity && Arc::ptr_eq(&self.tags, &other.tags)
    }

    fn has_status_of(&self, other: &Row) -> bool {
        let status = |row: &Row| (row.standing.status, row.standing.isolated_verdict);
        status(self) == status(other) && self.standing.link_fault == other.standing.link_fault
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
    /// instances that `other` lacks or defines differently.
    pub(super) fn compare(
        &self,
        other: Option<Difference<'_>>,
        changed: &mut BTreeSet<Topic>,
    ) -> Vec<IndexedInstance<'_>> {
        let same_host = other.filter(|(other, _)| other.has_host_of(self));
        let same_health = same_host.filter(|(other, keys)| {
            self.standing == other.standing
                && self.distance == other.distance
                && self.maintenance == other.maintenance
                && !keys.contains(&ChangedKey::NodeChecks)
        });

        let affected: Vec<_> = match same_health {
            Some((_, keys)) => self.services.select(keys).collect(),
            None => self.services.instances().collect(),
        };
        changed.extend(affected.iter().map(|one| Topic::service(one.name())));
        let differs = same_health.is_none() || !affected.is_empty();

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
