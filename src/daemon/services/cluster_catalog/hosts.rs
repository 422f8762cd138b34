//! The service catalog: a [`ServiceTable`] with its hosts and versions, for DNS and Consul's routes.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use super::directory::versions::Versions;
use super::directory::{Directory, Topic};
use super::table::{Host, Instance, ServiceTable};
use crate::member::{NodeName, Tags};
use crate::node::MemberView;

/// A view of the members in a snapshot that have not left, which are called *hosts*.
#[derive(Clone, Copy)]
pub(crate) struct Catalog<'a> {
    pub(crate) cluster: &'a str,
    /// This node's name.
    pub(crate) local: &'a NodeName,
    /// The snapshot's index.
    pub(crate) index: u64,
    table: ServiceTable<'a>,
}

impl<'a> Deref for Catalog<'a> {
    type Target = ServiceTable<'a>;

    fn deref(&self) -> &Self::Target {
        &self.table
    }
}

impl Directory {
    pub(crate) fn new(members: &[MemberView]) -> Self {
        let mut directory = Self::default();
        let replaced = None;
        let table_index = 0;
        directory.update(members, replaced, table_index);
        directory
    }
}

impl Topic {
    /// The topic that a blocking query for this host waits on. A *full name* is one that is too long for a member, and
    /// stands for its shortened form. An invalid name has no topic of its own, so it gets that of the list of hosts.
    pub(crate) fn host(name: &str) -> Self {
        NodeName::shorten(name).map_or(Topic::Hosts, |name| Topic::Host(name.hash()))
    }
}

impl<'a> Catalog<'a> {
    /// Returns `None` while the node answers no discovery requests.
    pub(crate) fn of(view: &'a super::View) -> Option<Self> {
        view.snapshot.may_answer().then(|| Self::partial(view))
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
            table: ServiceTable::new(members, directory),
        }
    }

    /// The instances that this node's own leave removes, once that has begun. See [`ServiceTable::withdrawn`].
    pub(crate) fn withdrawn(self) -> Option<Self> {
        let table = self.table.withdrawn()?;
        Some(Catalog { table, ..self })
    }

    /// Finds a host by its name or full name, ignoring case.
    pub(crate) fn host(self, name: &str) -> Option<Host<'a>> {
        self.host_named(NodeName::shorten(name).ok()?.hash())
    }

    /// The services of the instances that `keeps` selects, with all of their tags. This includes the instances that
    /// this node's leave has withdrawn. Names that differ only in case are merged under the first spelling.
    pub(crate) fn services(
        self,
        mut keeps: impl FnMut(Instance<'a>) -> bool,
    ) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
        let service = |name| {
            let mut instances = self
                .candidates(name)
                .filter(|instance| keeps(*instance))
                .peekable();
            let name = instances.peek()?.indexed.name();
            Some((
                name,
                instances
                    .flat_map(|instance| instance.service().tags())
                    .collect(),
            ))
        };
        self.candidate_names()
            .into_iter()
            .filter_map(service)
            .collect()
    }
}

impl<'a> Host<'a> {
    /// The member's tags, without the internal ones that rumord adds.
    pub(crate) fn tags(self) -> &'a Tags {
        &self.row.tags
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
    /// The version of its definition, which Consul's routes show as `ModifyIndex`.
    pub(crate) fn version(self) -> u64 {
        self.host.versions().of_instance(self.indexed)
    }

    /// The versions of its own checks.
    pub(crate) fn check_versions(self) -> &'a [u64] {
        self.host.versions().of_checks(self.indexed)
    }
}

#[cfg(test)]
pub(crate) mod tests;
