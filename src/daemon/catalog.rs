//! What discovery serves: the services of one table, and how fit the members that offer them are.
//!
//! Prometheus targets, the Consul-compatible routes and DNS all read this, so that they cannot
//! differ. A member is ready while its status is alive and no maintenance of it runs; a service is
//! as ready as its member, because nobody checks services one by one.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::member::{Attribute, Metadata, NodeName, Service, Status, Tags};
use crate::node::{MemberView, Readiness, Snapshot};

/// The listed members that have not left, of one snapshot.
#[derive(Clone, Copy)]
pub(super) struct Catalog<'a> {
    /// The cluster's name.
    pub(super) cluster: &'a str,
    /// This node's name.
    pub(super) local: &'a NodeName,
    /// Counts changes of the table.
    pub(super) index: u64,
    members: &'a [MemberView],
}

/// How fit a member is to serve, from the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Health {
    /// Alive, and in no maintenance: ready.
    Passing,
    /// Suspected.
    Warning,
    /// Dead, or in maintenance.
    Critical,
}

/// A member that has not left, and whose address is known.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    /// Its row of the table.
    pub(super) member: &'a MemberView,
    /// Where it is reached.
    pub(super) ip: IpAddr,
}

/// One service on one member.
#[derive(Clone, Copy)]
pub(super) struct Instance<'a> {
    /// Who offers it.
    pub(super) place: Place<'a>,
    /// What is offered.
    pub(super) service: &'a Service,
}

impl<'a> Catalog<'a> {
    /// The catalog of `snapshot`; `None` while the node does not know its cluster: before its first
    /// exchange, while it looks for the members of its earlier run, while another process holds its
    /// name, and once it leaves or was forgotten.
    pub(super) fn of(snapshot: &'a Snapshot) -> Option<Self> {
        let known = snapshot.node.readiness == Readiness::Ready && !snapshot.node.returning;
        known.then_some(Catalog {
            cluster: &snapshot.cluster,
            local: &snapshot.local,
            index: snapshot.index,
            members: &snapshot.members,
        })
    }

    /// A catalog of these rows.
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

    /// Everybody, in the order of the table.
    pub(super) fn places(self) -> impl Iterator<Item = Place<'a>> {
        let present = |member: &&MemberView| member.status != Status::Left;
        self.members.iter().filter(present).filter_map(|member| {
            let ip = member.address?.ip().to_canonical();
            Some(Place { member, ip })
        })
    }

    /// The member of this name, ignoring case.
    pub(super) fn place(self, name: &str) -> Option<Place<'a>> {
        let name = NodeName::shorten(name).ok()?;
        self.places()
            .find(|place| place.member.name.hash() == name.hash())
    }

    /// Every service of everybody, in the order of the table.
    pub(super) fn all_instances(self) -> impl Iterator<Item = Instance<'a>> {
        self.places().flat_map(Place::instances)
    }

    /// The service of this name, ignoring case, wherever it is offered.
    pub(super) fn instances(self, name: &str) -> impl Iterator<Item = Instance<'a>> {
        let named = move |one: &Instance<'_>| one.service.name.as_str().eq_ignore_ascii_case(name);
        self.all_instances().filter(named)
    }

    /// Every service of the members that `keeps` holds on to, with the tags of all its instances.
    /// Names that differ only in case are one service, called as on the first member.
    pub(super) fn services(
        self,
        keeps: impl Fn(Place<'a>) -> bool,
    ) -> BTreeMap<&'a str, BTreeSet<String>> {
        let mut services = BTreeMap::<String, (&str, BTreeSet<String>)>::new();
        let kept = self.places().filter(|place| keeps(*place));
        for Instance { service, .. } in kept.flat_map(Place::instances) {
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
    /// All of them.
    pub(super) const ALL: [Health; 3] = [Health::Passing, Health::Warning, Health::Critical];

    /// Its word in Consul's API.
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Health::Passing => "passing",
            Health::Warning => "warning",
            Health::Critical => "critical",
        }
    }
}

impl<'a> Place<'a> {
    /// How fit it is.
    pub(super) fn health(self) -> Health {
        match self.member.status {
            _ if self.is_in_maintenance() => Health::Critical,
            Status::Alive => Health::Passing,
            Status::Suspect => Health::Warning,
            Status::Dead | Status::Left => Health::Critical,
        }
    }

    /// Whether a maintenance of it runs.
    pub(super) fn is_in_maintenance(self) -> bool {
        self.member.maintenance_until.is_some()
    }

    /// What it says of itself; unknown of a member that only an earlier run has seen.
    pub(super) fn metadata(self) -> Option<&'a Metadata> {
        self.member.metadata.as_deref()
    }

    /// Its own labels.
    pub(super) fn tags(self) -> &'a Tags {
        static NO_TAGS: Tags = BTreeMap::new();
        self.metadata().map_or(&NO_TAGS, |metadata| &metadata.tags)
    }

    /// Its services, sorted by name.
    pub(super) fn instances(self) -> impl Iterator<Item = Instance<'a>> {
        let services = self.metadata().map_or(&[][..], |it| &it.services);
        let of = move |service| Instance {
            place: self,
            service,
        };
        services.iter().map(of)
    }

    /// Nearer to this node first: itself, then by round trip, then those not measured.
    pub(super) fn compare_distance(&self, other: &Self) -> Ordering {
        let distance = |place: &Self| {
            let member = place.member;
            (!member.local, member.rtt.is_none(), member.rtt)
        };
        distance(self).cmp(&distance(other))
    }
}

impl Instance<'_> {
    /// Whether it may be used now.
    pub(super) fn is_ready(&self) -> bool {
        self.place.health() == Health::Passing
    }

    /// Whether the instance is unhealthy only because this node is isolated and cannot reach it.
    pub(super) fn is_hidden_by_isolation(&self) -> bool {
        self.place.member.isolated_verdict && !self.place.is_in_maintenance()
    }
}

/// The original name of a member whose name was shortened. A value that does not shorten to the
/// member's name is ignored, so that one member cannot be displayed as another.
pub(super) fn full_name(member: &MemberView) -> Option<&str> {
    let full = member.metadata.as_deref()?.attribute(Attribute::FullName)?;
    (NodeName::shorten(full).ok()?.hash() == member.name.hash()).then_some(full)
}

/// A label as one text: the key alone when its value is empty, else both with `joint` between.
pub(super) fn tag(key: &str, value: &str, joint: char) -> String {
    match value {
        "" => key.to_owned(),
        value => format!("{key}{joint}{value}"),
    }
}

#[cfg(test)]
pub(super) mod tests;
