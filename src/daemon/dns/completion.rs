//! Adds the addresses of host names outside the zone to a reply, without IO.
//!
//! One query resolves at most 16 SRV targets outside the zone, and follows at most 16 CNAMEs in a recursor's response.

use domain::base::iana::Rtype;

use super::lookup::Data;
use super::message::Reply;
use super::upstream::{Query, Response};
use super::zone::Zone;

/// Maximum SRV targets that are looked up for one query. Each costs two upstream queries, A and AAAA.
const TARGETS_MAX: usize = 16;

/// The queries for the outside names in `data`, which answers a query of type `kind`.
pub(super) fn queries(zone: &Zone, data: &[Data], kind: Rtype) -> Vec<Query> {
    let mut queries = Vec::new();
    for record in data {
        match record {
            Data::Alias(name) if kind != Rtype::CNAME && !zone.contains(name) => {
                queries.push(Query::host(name, kind));
            }
            Data::Service { host, .. }
                if queries.len() < 2 * TARGETS_MAX
                    && !zone.contains(host)
                    && queries.iter().all(|query| query.name != *host) =>
            {
                queries.extend([Rtype::A, Rtype::AAAA].map(|kind| Query::host(host, kind)));
            }
            _ => {}
        }
    }
    queries
}

/// Adds the `response` to one of the [`queries`] to `reply`. A name without addresses stays bare.
pub(super) fn complete(zone: &Zone, reply: &mut Reply, response: &Response) {
    let Some(found) = response.addresses().filter(|found| !found.ips.is_empty()) else {
        return;
    };
    reply.ttl = reply.ttl.min(found.ttl);
    if matches!(reply.data.last(), Some(Data::Alias(_))) {
        // Only the catalog supplies the records of names in the zone. If the chain returns to it,
        // the last outside name gets the addresses.
        let aliases = found.aliases.into_iter();
        let aliases = aliases.take_while(|name| !zone.contains(name));
        reply.data.extend(aliases.map(Data::Alias));
        reply.data.extend(found.ips.into_iter().map(Data::Address));
        return;
    }
    // A response carries the addresses of each target once.
    let target = reply.data.iter_mut().find_map(|record| match record {
        Data::Service { host, ips, .. } if *host == response.query.name => Some(ips),
        _ => None,
    });
    if let Some(ips) = target {
        ips.extend(found.ips);
    }
}
