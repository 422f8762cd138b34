//! The service catalog: the services in a snapshot, and their health.
//!
//! Prometheus discovery, the Consul routes and DNS all use it, so they agree. An instance is
//! healthy while its member is alive and not in maintenance; services are not checked individually.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::member::{Metadata, NodeName, Service, Status, Tags};
use crate::node::{MemberView, Readiness, Snapshot};

/// A view of the members in a snapshot that have not left.
#[derive(Clone, Copy)]
pub(super) struct Catalog<'a> {
    pub(super) cluster: &'a str,
    /// This node's name.
    pub(super) local: &'a NodeName,
    /// The snapshot's index.
    pub(super) index: u64,
    members: &'a [MemberView],
}

/// A member's health, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Health {
    /// Alive and not in maintenance.
    Passing,
    /// Suspected.
    Warning,
    /// Dead, or in maintenance.
    Critical,
}

/// A member that has not left, and whose address is known.
#[derive(Clone, Copy)]
pub(super) struct Host<'a> {
    pub(super) member: &'a MemberView,
    pub(super) ip: IpAddr,
}

/// One service on one member.
#[derive(Clone, Copy)]
pub(super) struct Instance<'a> {
    pub(super) host: Host<'a>,
    pub(super) service: &'a Service,
}

impl<'a> Catalog<'a> {
    /// Returns `None` while the node's view may be incomplete: it has not joined, is reconnecting
    /// after a restart, has a name conflict, is leaving or was forgotten.
    pub(super) fn of(snapshot: &'a Snapshot) -> Option<Self> {
        let known = snapshot.node.readiness == Readiness::Ready && !snapshot.node.returning;
        known.then_some(Catalog {
            cluster: &snapshot.cluster,
            local: &snapshot.local,
            index: snapshot.index,
            members: &snapshot.members,
        })
    }

    pub(super) fn new(
        (cluster, local): (&'a str, &'a NodeName),
        index: u64,
        members: &'a [MemberView],
    ) -> Self {
        Catalog {
            cluster,
            local,
            index,
            members,
        }
    }

    /// All hosts, in table order.
    pub(super) fn hosts(self) -> impl Iterator<Item = Host<'a>> {
        let present = |member: &&MemberView| member.status != Status::Left;
        self.members.iter().filter(present).filter_map(|member| {
            let ip = member.address?.ip().to_canonical();
            Some(Host { member, ip })
        })
    }

    /// Finds a host by its name or full name, ignoring case.
    pub(super) fn host(self, name: &str) -> Option<Host<'a>> {
        let name = NodeName::shorten(name).ok()?;
        self.hosts()
            .find(|host| host.member.name.hash() == name.hash())
    }

    /// All service instances, in table order.
    pub(super) fn all_instances(self) -> impl Iterator<Item = Instance<'a>> {
        self.hosts().flat_map(Host::instances)
    }

    /// The instances of the service `name`, ignoring case.
    pub(super) fn instances(self, name: &str) -> impl Iterator<Item = Instance<'a>> {
        let named = move |one: &Instance<'_>| one.service.name.as_str().eq_ignore_ascii_case(name);
        self.all_instances().filter(named)
    }

    /// The services on hosts selected by `keeps`, each with the tags of all its instances. Names
    /// that differ only in case are merged under the first spelling.
    pub(super) fn services(
        self,
        keeps: impl Fn(Host<'a>) -> bool,
    ) -> BTreeMap<&'a str, BTreeSet<String>> {
        let mut services = BTreeMap::<String, (&str, BTreeSet<String>)>::new();
        let kept = self.hosts().filter(|host| keeps(*host));
        for Instance { service, .. } in kept.flat_map(Host::instances) {
            let name = service.name.as_str();
            let (_, tags) = services
                .entry(name.to_ascii_lowercase())
                .or_insert_with(|| (name, BTreeSet::new()));
            tags.extend(service.tags.iter().map(|(key, value)| tag(key, value, '=')));
        }
        services.into_values().collect()
    }
}

impl Health {
    pub(super) const ALL: [Health; 3] = [Health::Passing, Health::Warning, Health::Critical];

    /// The name used in Consul's API.
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Health::Passing => "passing",
            Health::Warning => "warning",
            Health::Critical => "critical",
        }
    }
}

impl<'a> Host<'a> {
    pub(super) fn health(self) -> Health {
        match self.member.status {
            _ if self.is_in_maintenance() => Health::Critical,
            Status::Alive => Health::Passing,
            Status::Suspect => Health::Warning,
            Status::Dead | Status::Left => Health::Critical,
        }
    }

    pub(super) fn is_in_maintenance(self) -> bool {
        self.member.maintenance_until.is_some()
    }

    /// `None` for a member that has not been seen since this node restarted.
    pub(super) fn metadata(self) -> Option<&'a Metadata> {
        self.member.metadata.as_deref()
    }

    pub(super) fn tags(self) -> &'a Tags {
        static NO_TAGS: Tags = BTreeMap::new();
        self.metadata().map_or(&NO_TAGS, |metadata| &metadata.tags)
    }

    /// Its services, sorted by name.
    pub(super) fn instances(self) -> impl Iterator<Item = Instance<'a>> {
        let services = self.metadata().map_or(&[][..], |it| &it.services);
        let of = move |service| Instance {
            host: self,
            service,
        };
        services.iter().map(of)
    }

    /// Orders this node first, then by round-trip time, then unmeasured hosts.
    pub(super) fn compare_distance(&self, other: &Self) -> Ordering {
        let distance = |host: &Self| {
            let member = host.member;
            (!member.local, member.rtt.is_none(), member.rtt)
        };
        distance(self).cmp(&distance(other))
    }
}

impl Instance<'_> {
    pub(super) fn is_healthy(&self) -> bool {
        self.host.health() == Health::Passing
    }

    /// Whether the instance is unhealthy only because this node is isolated and cannot reach it.
    pub(super) fn is_hidden_by_isolation(&self) -> bool {
        self.host.member.isolated_verdict && !self.host.is_in_maintenance()
    }
}

/// Formats a tag as key, `separator` and value, or as the key alone if the value is empty.
pub(super) fn tag(key: &str, value: &str, separator: char) -> String {
    match value {
        "" => key.to_owned(),
        value => format!("{key}{separator}{value}"),
    }
}

#[cfg(test)]
pub(super) mod tests;
