//! The service catalog: the instances in a snapshot, and their health.
//!
//! The native routes, Prometheus discovery, the Consul routes and DNS all read it, so they agree.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

pub(crate) use super::directory::Versions;
use super::directory::{Directory, Row};
use super::views::is_complete;
use crate::member::{
    Availability, Check, Health, NodeName, PackedInstance, ServiceInstance, Status, Tags,
};
use crate::node::MemberView;

/// A view of the members in a snapshot that have not left.
#[derive(Clone, Copy)]
pub(crate) struct Catalog<'a> {
    pub(crate) cluster: &'a str,
    /// This node's name.
    pub(crate) local: &'a NodeName,
    /// The snapshot's index.
    pub(crate) index: u64,
    members: &'a [MemberView],
    directory: &'a Directory,
}

/// A member that has not left, and whose address is known.
#[derive(Clone, Copy)]
pub(crate) struct Host<'a> {
    pub(crate) member: &'a MemberView,
    pub(crate) ip: IpAddr,
    /// The status for discovery: alive instead of suspect if suspects are kept.
    pub(crate) status: Status,
    row: &'a Row,
}

/// One service instance on one member.
#[derive(Clone, Copy)]
pub(crate) struct Instance<'a> {
    pub(crate) host: Host<'a>,
    pub(crate) service: &'a ServiceInstance,
    packed: PackedInstance<'a>,
}

impl<'a> Catalog<'a> {
    /// Returns `None` while the node's view may be incomplete: it has not joined, is reconnecting
    /// after a restart, has a name conflict, is leaving or was forgotten.
    pub(crate) fn of(view: &'a super::View) -> Option<Self> {
        is_complete(&view.snapshot).then(|| Self::partial(view))
    }

    /// The catalog as far as this node knows it, whether or not the node is ready.
    pub(crate) fn partial(view: &'a super::View) -> Self {
        let snapshot = &view.snapshot;
        let names = (snapshot.cluster.as_str(), &snapshot.local);
        Self::new(names, snapshot.index, &snapshot.members, &view.directory)
    }

    /// `directory` must have been built from `members`.
    pub(crate) fn new(
        (cluster, local): (&'a str, &'a NodeName),
        index: u64,
        members: &'a [MemberView],
        directory: &'a Directory,
    ) -> Self {
        Catalog {
            cluster,
            local,
            index,
            members,
            directory,
        }
    }

    fn host_at(self, position: usize) -> Option<Host<'a>> {
        let (member, row) = (&self.members[position], &self.directory.rows[position]);
        Some(Host {
            member,
            ip: member.address?.ip().to_canonical(),
            status: Some(row.status).filter(|&status| status != Status::Left)?,
            row,
        })
    }

    /// All hosts, in table order.
    pub(crate) fn hosts(self) -> impl Iterator<Item = Host<'a>> {
        (0..self.members.len()).filter_map(move |position| self.host_at(position))
    }

    /// Finds a host by its name or full name, ignoring case.
    pub(crate) fn host(self, name: &str) -> Option<Host<'a>> {
        let name = NodeName::shorten(name).ok()?;
        self.hosts()
            .find(|host| host.member.name.hash() == name.hash())
    }

    /// The instances of the service `name`, ignoring case, in table order.
    pub(crate) fn instances(self, name: &str) -> impl Iterator<Item = Instance<'a>> + use<'a> {
        let (name, positions) = self.directory.providers(name);
        let hosts = positions
            .iter()
            .filter_map(move |&position| self.host_at(position));
        hosts.flat_map(move |host| {
            host.row
                .services
                .named(name)
                .map(move |packed| host.instance(packed))
        })
    }

    /// The lower-case names of all services, sorted.
    pub(crate) fn names(self) -> impl Iterator<Item = &'a str> {
        self.directory.names()
    }

    /// The services of the instances that `keeps` selects, with all of their tags. Names
    /// that differ only in case are merged under the first spelling.
    pub(crate) fn services(
        self,
        keeps: impl Fn(Instance<'a>) -> bool,
    ) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
        let service = |name| {
            let mut instances = self.instances(name).filter(|one| keeps(*one)).peekable();
            let name = instances.peek()?.service.name.as_str();
            let tags = instances.flat_map(|one| &one.service.tags);
            Some((name, tags.map(String::as_str).collect()))
        };
        self.names().filter_map(service).collect()
    }
}

/// The instances that receive traffic, out of the `candidates` of one service. Apply all other
/// filters first, so that suspicion never empties the result.
pub(crate) fn routable<'a>(
    candidates: impl IntoIterator<Item = Instance<'a>>,
) -> Vec<Instance<'a>> {
    Availability::select(candidates.into_iter().map(|one| (one.availability(), one)))
}

impl<'a> Host<'a> {
    /// The health of the member itself, without its checks.
    pub(crate) fn health(self) -> Health {
        match Availability::of(self.status, self.is_in_maintenance(), Health::Passing) {
            Availability::Available => Health::Passing,
            Availability::Fallback => Health::Warning,
            Availability::Unavailable => Health::Critical,
        }
    }

    /// Whether the member is in a maintenance window.
    pub(crate) fn is_in_maintenance(self) -> bool {
        self.member.maintenance_until.is_some()
    }

    /// The member's tags, without attributes.
    pub(crate) fn tags(self) -> &'a Tags {
        &self.row.tags
    }

    /// The node checks, which apply to all of its instances.
    pub(crate) fn checks(self) -> &'a [Check] {
        self.row.services.node_checks()
    }

    /// Its instances, sorted by ID.
    pub(crate) fn instances(self) -> impl Iterator<Item = Instance<'a>> {
        self.instances_where(|_| true)
    }

    /// The instances that `keeps` selects. The others are not decoded.
    pub(crate) fn instances_where(
        self,
        keeps: impl Fn(&PackedInstance<'a>) -> bool,
    ) -> impl Iterator<Item = Instance<'a>> {
        let kept = self.row.services.instances().filter(keeps);
        kept.map(move |packed| self.instance(packed))
    }

    fn instance(self, packed: PackedInstance<'a>) -> Instance<'a> {
        Instance {
            host: self,
            service: packed.get(),
            packed,
        }
    }

    pub(crate) fn versions(self) -> &'a Versions {
        &self.row.versions
    }

    /// Orders this node first, then by round-trip time, then unmeasured hosts.
    pub(crate) fn compare_distance(&self, other: &Self) -> Ordering {
        let distance = |host: &Self| {
            let member = host.member;
            (!member.local, member.rtt.is_none(), member.rtt)
        };
        distance(self).cmp(&distance(other))
    }
}

impl<'a> Instance<'a> {
    /// The version of its definition.
    pub(crate) fn version(self) -> u64 {
        self.host.versions().of_instance(self.packed)
    }

    /// The versions of its own checks.
    pub(crate) fn check_versions(self) -> &'a [u64] {
        self.host.versions().of_checks(self.packed)
    }

    /// The worst state of the instance's checks and its node's checks.
    pub(crate) fn check_health(&self) -> Health {
        self.packed.health()
    }

    /// The worst of [`check_health`](Self::check_health) and the member's health.
    pub(crate) fn health(&self) -> Health {
        self.check_health().max(self.host.health())
    }

    /// The cause of a state other than passing.
    pub(crate) fn reason(&self) -> String {
        match self.host.row.services.worst_check(self.service) {
            Some(check) if check.status > self.host.health() => check.reason(),
            _ if self.host.is_in_maintenance() => "the member is in maintenance".into(),
            _ if self.host.status == Status::Alive => String::new(),
            _ => format!("the member is {}", self.host.status.as_str()),
        }
    }

    fn availability(&self) -> Availability {
        Availability::of(
            self.host.status,
            self.host.is_in_maintenance(),
            self.check_health(),
        )
    }

    /// The load-balancing weight for the state of its checks.
    pub(crate) fn weight(&self) -> u16 {
        match self.check_health() {
            Health::Passing => self.service.weight,
            Health::Warning | Health::Critical => self.service.warning_weight,
        }
    }

    /// The instance's own address or host name, or else its member's IP address.
    pub(crate) fn address(&self) -> String {
        let own = self.service.address.clone();
        own.unwrap_or_else(|| self.host.ip.to_string())
    }

    /// Whether the instance is unhealthy only because this node is isolated and cannot reach it.
    pub(crate) fn is_hidden_by_isolation(&self) -> bool {
        self.host.member.isolated_verdict
            && !self.host.is_in_maintenance()
            && self.check_health() != Health::Critical
    }
}

#[cfg(test)]
pub(in crate::daemon) mod tests;
