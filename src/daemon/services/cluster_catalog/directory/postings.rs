//! An inverted index from a *property*, such as an address, to the hosts that have it. A query with a small answer
//! thus need not read all hosts. Each member is given as its `Row` in the service directory.
//!
//! An update applies only a member's changed instances. The index holds 64-bit hashes instead of texts. Collisions are
//! ignored, because they are as unlikely as those of a member's [`NameHash`](crate::member::NameHash).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::sync::Arc;

use super::row::{Row, own_ip};
use crate::member::{ChangedKey, IndexedInstance, NodeName};

/// The index is copied on write while a reader holds it. With shards, an update copies only those that it changes.
const SHARDS: usize = 32;

/// A fact about a host or one of its instances. Texts are in lower case.
#[derive(Clone, Copy, Hash)]
pub(crate) enum Property<'a> {
    HostAddress(IpAddr),
    /// An instance has this address, which is not that of its host.
    InstanceAddress(IpAddr),
    /// The host, one of its checks or one of its instances may not be passing.
    Unhealthy,
    /// The part of a host's name after one of its dots. A name that was too long counts in its full form too.
    HostDomain(&'a str),
    /// The part of a service's name after one of its dots.
    ServiceDomain(&'a str),
    /// An instance's tag that has no dot, and so may be a DNS label.
    Label(&'a str),
}

/// The hash of a property, and its host unless the property is only counted.
type Posting = (u64, Option<NodeName>);

/// The number of occurrences of each posting. Several instances can give the same one, which stays until the last goes.
#[derive(Clone, Default)]
#[cfg_attr(test, derive(PartialEq, Debug))]
pub(crate) struct Postings([Arc<BTreeMap<Posting, u32>>; SHARDS]);

impl Property<'_> {
    fn digest(self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::new().hash_one(self)
    }

    fn posting(self, host: &NodeName) -> Posting {
        let host = match self {
            Property::HostAddress(_) | Property::InstanceAddress(_) | Property::Unhealthy => {
                Some(host.clone())
            }
            // Many hosts share these, and lookups only ask whether they occur.
            Property::HostDomain(_) | Property::ServiceDomain(_) | Property::Label(_) => None,
        };
        (self.digest(), host)
    }
}

impl Postings {
    pub(crate) fn contains(&self, property: Property<'_>) -> bool {
        self.find(property).next().is_some()
    }

    /// The hosts of `property` in table order, or one `None` if it occurs but is only counted.
    pub(crate) fn find<'a>(
        &'a self,
        property: Property<'_>,
    ) -> impl Iterator<Item = Option<&'a NodeName>> + use<'a> {
        let digest = property.digest();
        self.0[shard(digest)]
            .range((digest, None)..)
            .take_while(move |((other, _), _)| *other == digest)
            .map(|((_, host), _)| host.as_ref())
    }

    pub(super) fn insert(&mut self, row: &Row) {
        all_properties(row, &mut |property| self.increment(property, row));
    }

    pub(super) fn remove(&mut self, row: &Row) {
        all_properties(row, &mut |property| self.decrement(property, row));
    }

    /// Replaces a member's row. `keys` names the tags, instances and checks in which the new one differs.
    pub(super) fn replace(&mut self, old: &Row, new: &Row, keys: &[ChangedKey]) {
        // These affect the properties of the whole host, so all of them are replaced.
        if old.host_ip() != new.host_ip() || old.full_name != new.full_name {
            self.insert(new);
            self.remove(old);
            return;
        }
        // A member that has left or has no address has no `host_ip`, and is not indexed.
        let Some(ip) = new.host_ip() else {
            return;
        };

        match (old.is_unhealthy, new.is_unhealthy) {
            (false, true) => self.increment(Property::Unhealthy, new),
            (true, false) => self.decrement(Property::Unhealthy, old),
            _ => {}
        }

        for key in keys {
            let ChangedKey::Instance(id) = key else {
                continue;
            };
            if let Some(instance) = new.services.instance(id) {
                instance_properties(instance, ip, &mut |property| self.increment(property, new));
            }
            if let Some(instance) = old.services.instance(id) {
                instance_properties(instance, ip, &mut |property| self.decrement(property, old));
            }
        }
    }

    fn entry(&mut self, property: Property<'_>, row: &Row) -> Entry<'_, Posting, u32> {
        let posting = property.posting(&row.name);
        Arc::make_mut(&mut self.0[shard(posting.0)]).entry(posting)
    }

    fn increment(&mut self, property: Property<'_>, row: &Row) {
        *self.entry(property, row).or_default() += 1;
    }

    fn decrement(&mut self, property: Property<'_>, row: &Row) {
        if let Entry::Occupied(mut count) = self.entry(property, row) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }

    /// The number of shards that are not shared with `other`.
    #[cfg(test)]
    pub(super) fn copied_shards(&self, other: &Self) -> usize {
        let pairs = self.0.iter().zip(&other.0);
        pairs.filter(|(a, b)| !Arc::ptr_eq(a, b)).count()
    }
}

fn shard(digest: u64) -> usize {
    digest as usize % SHARDS
}

fn all_properties(row: &Row, visit: &mut impl FnMut(Property<'_>)) {
    let Some(ip) = row.host_ip() else {
        return;
    };

    visit(Property::HostAddress(ip));
    if row.is_unhealthy {
        visit(Property::Unhealthy);
    }
    for name in std::iter::once(row.name.as_str()).chain(row.full_name.as_deref()) {
        for domain in domains(name) {
            visit(Property::HostDomain(&domain));
        }
    }
    for instance in row.services.instances() {
        instance_properties(instance, ip, visit);
    }
}

fn instance_properties(
    instance: IndexedInstance<'_>,
    host_ip: IpAddr,
    visit: &mut impl FnMut(Property<'_>),
) {
    if let Some(ip) = own_ip(instance).filter(|&ip| ip != host_ip) {
        visit(Property::InstanceAddress(ip));
    }
    for domain in domains(instance.name()) {
        visit(Property::ServiceDomain(&domain));
    }
    for tag in instance.get().tags().filter(|tag| !tag.contains('.')) {
        visit(Property::Label(&tag.to_ascii_lowercase()));
    }
}

/// The parent domains of `name` in lower case: `b.c` and `c` for `a.b.c`. A leading dot starts none.
fn domains(name: &str) -> impl Iterator<Item = String> {
    let dots = name.match_indices('.').filter(|&(at, _)| at > 0);
    dots.map(|(at, _)| name[at + 1..].to_ascii_lowercase())
}
