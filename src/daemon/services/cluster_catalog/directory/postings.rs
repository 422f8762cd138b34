//! An inverted index of the hosts, so that a small answer need not read them all.
//!
//! An update applies only a member's changed instances. The index holds 64-bit hashes instead of texts, which
//! identify a term as well as a [`NameHash`](crate::member::NameHash) identifies a member.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::sync::Arc;

use super::row::{Row, own_ip};
use crate::member::{ChangedKey, IndexedInstance, NodeName};

/// An update during a read has to copy what it changes, so the index is divided.
const SHARDS: usize = 32;

/// A fact about a host or one of its instances. Texts are in lower case.
#[derive(Clone, Copy, Hash)]
pub(crate) enum Term<'a> {
    HostAddress(IpAddr),
    /// An instance has this address, which is not that of its host.
    InstanceAddress(IpAddr),
    /// The host, one of its checks or one of its instances may not be passing.
    Unhealthy,
    /// The part of a host's name or full name after one of its dots.
    HostDomain(&'a str),
    /// The part of a service's name after one of its dots.
    ServiceDomain(&'a str),
    /// An instance's tag that has no dot, and so may be a DNS label.
    Label(&'a str),
}

/// The hash of a term, and its host unless the term is only counted.
type Posting = (u64, Option<NodeName>);

/// The number of occurrences of each posting.
#[derive(Clone, Default)]
#[cfg_attr(test, derive(PartialEq, Debug))]
pub(crate) struct Postings([Arc<BTreeMap<Posting, u32>>; SHARDS]);

impl Term<'_> {
    fn digest(self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::new().hash_one(self)
    }

    fn posting(self, host: &NodeName) -> Posting {
        let host = match self {
            Term::HostAddress(_) | Term::InstanceAddress(_) | Term::Unhealthy => Some(host.clone()),
            // Many hosts share these, and lookups only ask whether they occur.
            Term::HostDomain(_) | Term::ServiceDomain(_) | Term::Label(_) => None,
        };
        (self.digest(), host)
    }
}

impl Postings {
    pub(crate) fn contains(&self, term: Term<'_>) -> bool {
        self.find(term).next().is_some()
    }

    /// The hosts of `term` in table order, or one `None` if it occurs but is only counted.
    pub(crate) fn find<'a>(
        &'a self,
        term: Term<'_>,
    ) -> impl Iterator<Item = Option<&'a NodeName>> + use<'a> {
        let digest = term.digest();
        self.0[shard(digest)]
            .range((digest, None)..)
            .take_while(move |((other, _), _)| *other == digest)
            .map(|((_, host), _)| host.as_ref())
    }

    pub(super) fn insert(&mut self, row: &Row) {
        all_terms(row, &mut |term| self.increment(term, row));
    }

    pub(super) fn remove(&mut self, row: &Row) {
        all_terms(row, &mut |term| self.decrement(term, row));
    }

    /// Replaces a member's row by one that differs in `keys`.
    pub(super) fn replace(&mut self, old: &Row, new: &Row, keys: &[ChangedKey]) {
        if old.host_ip() != new.host_ip() || old.full_name != new.full_name {
            self.insert(new);
            self.remove(old);
            return;
        }
        let Some(ip) = new.host_ip() else {
            return;
        };

        match (old.is_unhealthy, new.is_unhealthy) {
            (false, true) => self.increment(Term::Unhealthy, new),
            (true, false) => self.decrement(Term::Unhealthy, old),
            _ => {}
        }

        for key in keys {
            let ChangedKey::Instance(id) = key else {
                continue;
            };
            if let Some(instance) = new.services.instance(id) {
                instance_terms(instance, ip, &mut |term| self.increment(term, new));
            }
            if let Some(instance) = old.services.instance(id) {
                instance_terms(instance, ip, &mut |term| self.decrement(term, old));
            }
        }
    }

    fn entry(&mut self, term: Term<'_>, row: &Row) -> Entry<'_, Posting, u32> {
        let posting = term.posting(&row.name);
        Arc::make_mut(&mut self.0[shard(posting.0)]).entry(posting)
    }

    fn increment(&mut self, term: Term<'_>, row: &Row) {
        *self.entry(term, row).or_default() += 1;
    }

    fn decrement(&mut self, term: Term<'_>, row: &Row) {
        if let Entry::Occupied(mut count) = self.entry(term, row) {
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

fn all_terms(row: &Row, visit: &mut impl FnMut(Term<'_>)) {
    let Some(ip) = row.host_ip() else {
        return;
    };

    visit(Term::HostAddress(ip));
    if row.is_unhealthy {
        visit(Term::Unhealthy);
    }
    for name in std::iter::once(row.name.as_str()).chain(row.full_name.as_deref()) {
        for domain in domains(name) {
            visit(Term::HostDomain(&domain));
        }
    }
    for instance in row.services.instances() {
        instance_terms(instance, ip, visit);
    }
}

fn instance_terms(
    instance: IndexedInstance<'_>,
    host_ip: IpAddr,
    visit: &mut impl FnMut(Term<'_>),
) {
    if let Some(ip) = own_ip(instance).filter(|&ip| ip != host_ip) {
        visit(Term::InstanceAddress(ip));
    }
    for domain in domains(instance.name()) {
        visit(Term::ServiceDomain(&domain));
    }
    for tag in instance.get().tags().filter(|tag| !tag.contains('.')) {
        visit(Term::Label(&tag.to_ascii_lowercase()));
    }
}

/// The parent domains of `name` in lower case: `b.c` and `c` for `a.b.c`. A leading dot starts none.
fn domains(name: &str) -> impl Iterator<Item = String> {
    let dots = name.match_indices('.').filter(|&(at, _)| at > 0);
    dots.map(|(at, _)| name[at + 1..].to_ascii_lowercase())
}
