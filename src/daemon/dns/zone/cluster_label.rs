//! The cluster's name before the zone, as in `web.service.dc1`. Like Consul's datacenter, it is optional.

use std::net::IpAddr;

use super::{ADDRESS, DnsName, NAME_SERVER, NEARBY, NODE, SERVICE, Zone};

/// The other labels, if the last of the `labels` below the zone stands for the cluster.
///
/// A cluster may be named like a subdomain. `node`, `service` and `addr` then always mean the subdomain. `nearby` means
/// the cluster if it stands alone or follows a subdomain, as in `web.service.nearby`.
pub(crate) fn strip<'a>(labels: &'a [Vec<u8>], cluster: &str) -> Option<&'a [Vec<u8>]> {
    let (last, rest) = labels.split_last()?;
    let is_cluster =
        last.eq_ignore_ascii_case(cluster.as_bytes()) && !is_any(last, &[NODE, SERVICE, ADDRESS]);
    let can_follow = match rest.last() {
        Some(label) => is_subdomain(label),
        // A lone `ns` is the zone's name server, even if the cluster has that name.
        None => last != NAME_SERVER.as_bytes(),
    };
    (is_cluster && can_follow).then_some(rest)
}

/// An SRV `target` with the cluster's name, so that a resolver which forwards to several clusters asks
/// this one for its addresses. If that is too long, the name of the target's only address is used.
///
/// Returns `None` for a target that is outside the zone or already names a cluster.
pub(crate) fn qualify(
    zone: &Zone,
    cluster: &str,
    target: &DnsName,
    ips: &[IpAddr],
) -> Option<DnsName> {
    let labels = zone.below(target)?;
    if !is_subdomain(labels.last()?) || strip(&labels, cluster).is_some() {
        return None;
    }
    zone.insert_label(target, cluster).or_else(|| match ips {
        [ip] => zone.insert_label(&zone.address(*ip)?, cluster),
        _ => None,
    })
}

/// The `_TAG` of `_SERVICE._TAG` counts too, because `.service` is optional after it.
fn is_subdomain(label: &[u8]) -> bool {
    is_any(label, &[NODE, SERVICE, NEARBY, ADDRESS]) || label.starts_with(b"_")
}

fn is_any(label: &[u8], names: &[&str]) -> bool {
    names.iter().any(|name| name.as_bytes() == label)
}
