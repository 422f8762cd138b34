//! Finds the marked instances that a lookup leaves out. An instance is *marked* while its member reports that its own
//! network link is faulty.
//!
//! A marked instance still works, only badly, and a primary may look exactly like its standby. Its member must therefore
//! allow the omission. Others must also be able to take its place: at least as many unmarked instances must have the same
//! tags, meta and kind of address. Clients may choose by any of these, as between shards.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::Candidate;
use crate::member::{Health, MarkEffect};

/// A client may reach only one kind of address, and a DNS query asks for only one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum AddressKind {
    Name,
    Loopback,
    Ipv4,
    Ipv6,
}

/// Equal for the instances that can replace each other.
fn group(candidate: &impl Candidate) -> (BTreeSet<&str>, Vec<&str>, AddressKind) {
    let kind = match candidate.ip().map(|ip| ip.to_canonical()) {
        None => AddressKind::Name,
        Some(ip) if ip.is_loopback() => AddressKind::Loopback,
        Some(IpAddr::V4(_)) => AddressKind::Ipv4,
        Some(IpAddr::V6(_)) => AddressKind::Ipv6,
    };
    (candidate.tags(), candidate.meta(), kind)
}

/// The positions of the marked `candidates` that the others can replace.
pub(super) fn replaced<'a, T: Candidate + 'a>(
    candidates: impl Iterator<Item = &'a T> + Clone,
) -> BTreeSet<usize> {
    let may_omit = |candidate: &T| candidate.mark() == Some(MarkEffect::Omit);
    if !candidates.clone().any(may_omit) {
        return BTreeSet::new();
    }

    // For each group, the unmarked instances less those that may be left out.
    let mut surplus = BTreeMap::<_, isize>::new();
    for one in candidates.clone() {
        // Some clients drop an instance with a warning, or with the weight 0.
        let can_replace = one.check_health() == Health::Passing && one.weight() > 0;
        *surplus.entry(group(one)).or_default() += match one.mark() {
            Some(MarkEffect::Omit) => -1,
            Some(MarkEffect::Demote) => 0,
            None => can_replace.into(),
        };
    }

    let replaced = candidates
        .enumerate()
        .filter(|(_, candidate)| may_omit(candidate) && surplus[&group(*candidate)] >= 0);
    replaced.map(|(position, _)| position).collect()
}
