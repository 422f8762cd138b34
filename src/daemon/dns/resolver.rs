//! Completes a lookup by following the host names that lie in the zone (RFC 1034 4.3.2).
//!
//! A service instance may have a host name as its address. That name becomes an alias (CNAME) in the answer, or adds
//! its addresses to those of the other instances. If it is the queried name itself, the member's address is used.
//! Names outside the zone are left to a *recursor*, an upstream name server.
//!
//! One query follows at most 128 host names in the zone, in chains of up to 8. Further addresses are omitted.
//!
//! A member that loses many packets marks its link as faulty. The records of its instances are *demoted*: they come
//! last.

use std::collections::HashSet;
use std::net::IpAddr;

use domain::base::iana::Rtype;
use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;

use super::context::Context;
use super::lookup::{Data, Demoted, Entry, Found, look_up};
use super::zone::{DnsName, Zone, cluster_label};
use crate::daemon::services::cluster_catalog::Catalog;

/// Maximum length of a chain of aliases within the zone, which bounds the recursion.
const CHAIN_MAX: usize = 8;
/// Maximum number of host names that are looked up for one query. Each may lead to many more, so this bounds the work.
const LOOKUPS_MAX: usize = 128;

/// The host names that an answer may lead to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    Anywhere,
    /// Only those in the zone, for an answer that needs no recursor.
    Zone,
}

/// Answers a query. Aliases come first, each naming the owner of what follows it. The other records
/// are in an order that `seed` determines.
pub(super) fn resolve(
    cx: Context<'_>,
    catalog: Catalog<'_>,
    name: &DnsName,
    kind: Rtype,
    reach: Reach,
    seed: u64,
) -> Found {
    let mut resolver = Resolver {
        cx,
        catalog,
        reach,
        rng: Xoshiro256PlusPlus::seed_from_u64(seed),
        chain: Vec::new(),
        lookups: 0,
        met_isolation: false,
    };
    match resolver.resolve(name, kind) {
        // `Isolated` means that this node may be unable to see a name's records, and the client gets an error. If that
        // happened to a host name on the way, an empty answer is just as doubtful.
        Found::NoData if resolver.met_isolation => Found::Isolated,
        Found::Data(data) if resolver.met_isolation && is_negative(cx.zone, &data, kind) => {
            Found::Isolated
        }
        Found::Data(mut data) if kind == Rtype::SRV => {
            qualify_targets(cx.zone, catalog.cluster, name, &mut data);
            Found::Data(data)
        }
        Found::Data(mut data) if let Some(limit) = cx.policy.addresses_max => {
            // The aliases before the first address do not count towards the limit.
            if let Some(first) = data.iter().position(|it| matches!(it, Data::Address(_))) {
                data.truncate(first + usize::from(limit.get()));
            }
            Found::Data(data)
        }
        found => found,
    }
}

/// Names the cluster in the SRV targets of `data` if the `queried` name does, as in `web.service.dc1`. A resolver that
/// forwards to several clusters then asks this one for the targets' addresses.
fn qualify_targets(zone: &Zone, cluster: &str, queried: &DnsName, data: &mut [Data]) {
    let labels = zone.below(queried).unwrap_or_default();
    if cluster_label::strip(&labels, cluster).is_none() {
        return;
    }
    for record in data {
        if let Data::Service { host, ips, .. } = record
            && let Some(name) = cluster_label::qualify(zone, cluster, host, ips)
        {
            *host = name;
        }
    }
}

/// Whether `data` has nothing of type `kind`, and no alias that another zone could resolve.
pub(super) fn is_negative(zone: &Zone, data: &[Data], kind: Rtype) -> bool {
    match data.last() {
        Some(Data::Alias(name)) => kind != Rtype::CNAME && zone.contains(name),
        last => last.is_none(),
    }
}

struct Resolver<'a> {
    cx: Context<'a>,
    catalog: Catalog<'a>,
    reach: Reach,
    rng: Xoshiro256PlusPlus,
    /// The host names that are being followed.
    chain: Vec<DnsName>,
    lookups: usize,
    /// Whether a host name lacked records only because this node is isolated.
    met_isolation: bool,
}

impl Resolver<'_> {
    fn resolve(&mut self, name: &DnsName, kind: Rtype) -> Found {
        let (mut data, demoted) = match look_up(self.cx, self.catalog, name, kind) {
            Entry::Found(Found::Data(data)) => (data, Demoted::new()),
            Entry::Found(other) => return other,
            Entry::Aliases(names, demoted) => {
                return Found::of(self.choose_alias(names, &demoted, kind));
            }
            Entry::Mixed(data, names, demoted) if names.is_empty() => (data, demoted),
            Entry::Mixed(data, names, mut demoted) => (
                self.with_addresses_of(data, names, &mut demoted, kind),
                demoted,
            ),
        };

        // The stable sort moves the instances behind a faulty link to the end, and keeps the order otherwise random.
        // SRV records show that link in their priority, so they are not in `demoted`.
        data.shuffle(&mut self.rng);
        data.sort_by_key(|record| match record {
            Data::Service { priority, .. } => *priority,
            other => demoted.contains(other).into(),
        });

        // An SRV target that is a host name gets the addresses that the zone has for it.
        for record in &mut data {
            if let Data::Service { host, ips, .. } = record
                && ips.is_empty()
            {
                ips.extend(self.addresses(host, Rtype::A));
                ips.extend(self.addresses(host, Rtype::AAAA));
            }
        }
        Found::of(data)
    }

    /// A random one of `names` as an alias, followed by its records. Demoted names are tried last, and a name without
    /// records is chosen only if no other has any.
    fn choose_alias(
        &mut self,
        mut names: Vec<DnsName>,
        demoted: &Demoted,
        kind: Rtype,
    ) -> Vec<Data> {
        names.shuffle(&mut self.rng);
        names.sort_by_cached_key(|name| demoted.contains(&Data::Alias(name.clone())));
        let mut chosen = Vec::new();
        for name in names {
            if let Some(records) = self.follow(&name, kind) {
                chosen = [vec![Data::Alias(name)], records].concat();
                if !is_negative(self.cx.zone, &chosen, kind) {
                    break;
                }
            }
        }
        chosen
    }

    /// Adds the addresses of the host `names` to `data`. Those of a demoted name are demoted too.
    fn with_addresses_of(
        &mut self,
        mut data: Vec<Data>,
        mut names: Vec<DnsName>,
        demoted: &mut Demoted,
        kind: Rtype,
    ) -> Vec<Data> {
        names.shuffle(&mut self.rng);
        for name in names {
            let records = self.addresses(&name, kind).into_iter().map(Data::Address);
            if demoted.contains(&Data::Alias(name)) {
                demoted.extend(records.clone());
            }
            data.extend(records);
        }
        let mut seen = HashSet::new();
        data.retain(|record| seen.insert(record.clone()));
        data
    }

    fn addresses(&mut self, name: &DnsName, kind: Rtype) -> Vec<IpAddr> {
        let address = |record| match record {
            Data::Address(ip) => Some(ip),
            _ => None,
        };
        let records = self.follow(name, kind).into_iter().flatten();
        records.filter_map(address).collect()
    }

    /// The records that the zone has for a host name, which may be none. Returns `None` if the name cannot be used: it
    /// forms a loop, exceeds a limit, or needs a recursor that `reach` rules out.
    fn follow(&mut self, name: &DnsName, kind: Rtype) -> Option<Vec<Data>> {
        // A query for the CNAME itself ends at the alias, and a name outside the zone is left to a recursor.
        if kind == Rtype::CNAME || !self.cx.zone.contains(name) {
            return (self.reach == Reach::Anywhere).then(Vec::new);
        }
        if self.chain.contains(name) || self.chain.len() == CHAIN_MAX || self.lookups == LOOKUPS_MAX
        {
            return None;
        }
        self.lookups += 1;
        self.chain.push(name.clone());
        let found = self.resolve(name, kind);
        self.chain.pop();
        self.met_isolation |= found == Found::Isolated;
        match found {
            Found::Data(records) => Some(records),
            _ => Some(Vec::new()),
        }
    }
}
