//! Resolves names in the zone against the catalog, without IO.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use domain::base::iana::Rtype;

use super::super::catalog::{Catalog, Host, Instance, tag};
use super::zone::{ADDRESS, DnsName, NAME_SERVER, NODE, SERVICE, Zone};
use crate::daemon::json::full_name;
use crate::member::NAME_BYTES_MAX;

/// The protocol label that matches every instance, whatever its tags.
const TCP: &str = "tcp";

/// The result of a lookup.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// The name is outside the zone.
    Outside,
    /// There is no such name.
    NoName,
    /// The name has no data of this type.
    NoData,
    /// There would be records if this node were not isolated.
    Isolated,
    /// One or more records.
    Data(Vec<Data>),
}

/// One record's data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Data {
    /// A or AAAA.
    Address(IpAddr),
    /// SRV, with the address of its target.
    Service {
        port: u16,
        host: DnsName,
        ip: IpAddr,
    },
    /// SOA of the zone.
    Authority,
    /// NS of the zone, and the address of the name server if it is known.
    NameServer(Option<IpAddr>),
    /// The minimal response to an ANY query (RFC 8482).
    MinimalAny,
}

/// The thing that a name refers to.
enum Target<'a> {
    Apex,
    /// An empty non-terminal: no records, but there are names below it.
    Empty,
    /// A single address.
    Host(IpAddr),
    /// A service's instances.
    Service(Vec<Instance<'a>>),
    /// A service's instances, named as in RFC 2782. Has only SRV records.
    Port(Vec<Instance<'a>>),
    Unknown,
}

/// Looks `name` up in one table.
pub(super) fn look_up(zone: &Zone, catalog: Catalog<'_>, name: &DnsName, kind: Rtype) -> Found {
    let Some(labels) = zone.below(name) else {
        return Found::Outside;
    };
    let data = match resolve(catalog, &labels) {
        Target::Unknown => return Found::NoName,
        _ if kind == Rtype::ANY => vec![Data::MinimalAny],
        Target::Empty => Vec::new(),
        Target::Apex => at_apex(catalog, kind),
        Target::Host(ip) => addresses([ip].into_iter(), kind),
        Target::Service(found) => return look_up_service(zone, &found, kind),
        Target::Port(found) if kind == Rtype::SRV => return look_up_service(zone, &found, kind),
        Target::Port(_) => Vec::new(),
    };
    match data.is_empty() {
        true => Found::NoData,
        false => Found::Data(data),
    }
}

/// Whether `name` is in the zone.
pub(super) fn is_inside(zone: &Zone, name: &DnsName) -> bool {
    zone.below(name).is_some()
}

fn at_apex(catalog: Catalog<'_>, kind: Rtype) -> Vec<Data> {
    match kind {
        Rtype::SOA => vec![Data::Authority],
        Rtype::NS => vec![Data::NameServer(own_address(catalog))],
        _ => Vec::new(),
    }
}

fn own_address(catalog: Catalog<'_>) -> Option<IpAddr> {
    let own = catalog.host(catalog.local.as_str());
    own.map(|host| host.ip)
}

/// The distinct addresses of the family that `kind` selects.
fn addresses(ips: impl Iterator<Item = IpAddr>, kind: Rtype) -> Vec<Data> {
    let mut ips: Vec<_> = ips
        .filter(|ip| match kind {
            Rtype::A => ip.is_ipv4(),
            Rtype::AAAA => ip.is_ipv6(),
            _ => false,
        })
        .collect();
    ips.sort_unstable();
    ips.dedup();
    ips.into_iter().map(Data::Address).collect()
}

/// The records of the healthy `instances`.
fn look_up_service<'a>(zone: &Zone, instances: &'a [Instance<'a>], kind: Rtype) -> Found {
    let records = |include: fn(&Instance<'a>) -> bool| {
        let included = instances.iter().filter(|instance| include(instance));
        match kind {
            Rtype::SRV => services(zone, included),
            _ => addresses(included.map(|instance| instance.host.ip), kind),
        }
    };
    let healthy = records(Instance::is_healthy);
    if !healthy.is_empty() {
        Found::Data(healthy)
    } else if records(Instance::is_hidden_by_isolation).is_empty() {
        Found::NoData
    } else {
        Found::Isolated
    }
}

fn services<'a>(zone: &Zone, found: impl Iterator<Item = &'a Instance<'a>>) -> Vec<Data> {
    let data = |one: &Instance<'_>| {
        let Host { member, ip } = one.host;
        Some(Data::Service {
            port: one.service.port,
            host: zone.host(&member.name, ip)?,
            ip,
        })
    };
    found.filter_map(data).collect()
}

fn resolve<'a>(catalog: Catalog<'a>, labels: &[Vec<u8>]) -> Target<'a> {
    let Some((last, rest)) = labels.split_last() else {
        return Target::Apex;
    };
    // Every name in the zone is valid UTF-8.
    let texts = rest.iter().map(|label| std::str::from_utf8(label));
    let (Ok(last), Ok(rest)) = (
        std::str::from_utf8(last),
        texts.collect::<Result<Vec<_>, _>>(),
    ) else {
        return Target::Unknown;
    };
    // An escaped dot is not a label separator, and no name in the zone contains one.
    if rest.iter().any(|label| label.contains('.')) {
        return Target::Unknown;
    }
    labelled(catalog, last, &rest)
}

fn labelled<'a>(catalog: Catalog<'a>, last: &str, rest: &[&str]) -> Target<'a> {
    match (last, rest) {
        (NAME_SERVER, []) => own_address(catalog).map_or(Target::Empty, Target::Host),
        (NODE | SERVICE | ADDRESS, []) => Target::Empty,
        (NODE, rest) => of_member(catalog, &rest.join(".")),
        (ADDRESS, [hex]) => of_address(catalog, hex),
        (SERVICE, rest) => of_service(catalog, rest),
        // As in Consul, the datacenter is optional: `web.service.dc1`.
        (last, rest) if last.eq_ignore_ascii_case(catalog.cluster) => match rest.split_last() {
            None => Target::Empty,
            Some((&kind @ (NODE | SERVICE | ADDRESS), rest)) => labelled(catalog, kind, rest),
            Some(_) => Target::Unknown,
        },
        _ => Target::Unknown,
    }
}

fn of_member<'a>(catalog: Catalog<'a>, name: &str) -> Target<'a> {
    let above = |host: Host<'_>| {
        is_below(host.member.name.as_str(), name)
            || full_name(host.member).is_some_and(|full| is_below(full, name))
    };
    match catalog.host(name) {
        Some(host) => Target::Host(host.ip),
        None if catalog.hosts().any(above) => Target::Empty,
        None => Target::Unknown,
    }
}

/// Resolves only members' addresses, so the zone cannot be used to name arbitrary hosts.
fn of_address<'a>(catalog: Catalog<'a>, hex: &str) -> Target<'a> {
    let digits = hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    let ip = match hex.len() {
        8 if digits => u32::from_str_radix(hex, 16)
            .ok()
            .map(|bits| IpAddr::V4(Ipv4Addr::from_bits(bits))),
        32 if digits => u128::from_str_radix(hex, 16)
            .ok()
            .map(|bits| IpAddr::V6(Ipv6Addr::from_bits(bits))),
        _ => None,
    };
    let held = |ip: &IpAddr| catalog.hosts().any(|host| host.ip == *ip);
    ip.filter(held).map_or(Target::Unknown, Target::Host)
}

/// Tags and service names may contain dots, so every split between them is tried.
fn of_service<'a>(catalog: Catalog<'a>, labels: &[&str]) -> Target<'a> {
    if let Some(found) = by_port(catalog, labels) {
        return Target::Port(found);
    }
    for begin in 0..labels.len() {
        let name = labels[begin..].join(".");
        if name.len() > NAME_BYTES_MAX {
            continue;
        }
        let wanted = labels[..begin].join(".");
        let found = instances(catalog, &name, &wanted);
        if !found.is_empty() {
            return Target::Service(found);
        }
    }
    let text = labels.join(".");
    match catalog.all_instances().any(|one| is_above(&text, &one)) {
        true => Target::Empty,
        false => Target::Unknown,
    }
}

/// `_SERVICE._tcp` or `_SERVICE._TAG`.
fn by_port<'a>(catalog: Catalog<'a>, labels: &[&str]) -> Option<Vec<Instance<'a>>> {
    let (last, rest) = labels.split_last()?;
    let wanted = last.strip_prefix('_')?;
    let name = rest.join(".");
    let name = name.strip_prefix('_')?;
    let wanted = if wanted == TCP { "" } else { wanted };
    let found = instances(catalog, name, wanted);
    (!found.is_empty()).then_some(found)
}

/// The instances of `name`, with the tag `wanted` unless that is empty.
fn instances<'a>(catalog: Catalog<'a>, name: &str, wanted: &str) -> Vec<Instance<'a>> {
    let tagged = |one: &Instance<'_>| wanted.is_empty() || has_tag(one, |text| text == wanted);
    catalog.instances(name).filter(tagged).collect()
}

/// Whether `fits` accepts any lower-case spelling of one of the service's tags.
fn has_tag(one: &Instance<'_>, fits: impl Fn(&str) -> bool) -> bool {
    let mut tags = one.service.tags.iter();
    tags.any(|(key, value)| {
        let spellings = ['-', '=', ':'].map(|separator| tag(key, value, separator));
        spellings
            .iter()
            .any(|text| fits(&text.to_ascii_lowercase()))
    })
}

/// Whether `text` is an ancestor of one of this instance's names.
fn is_above(text: &str, one: &Instance<'_>) -> bool {
    let name = one.service.name.as_str();
    if is_below(name, text) {
        return true;
    }
    // `TAG.NAME`, with a dot in the tag.
    if let Some(end) = strip_domain(text, name)
        && has_tag(one, |tag| is_below(tag, end))
    {
        return true;
    }
    // `_NAME._TAG`, with or without a part of the name.
    let (begin, last) = text.rsplit_once('.').unwrap_or(("", text));
    let is_part = begin.is_empty() || is_below(name, begin);
    match last.strip_prefix('_') {
        Some(wanted) if is_part => wanted == TCP || has_tag(one, |tag| tag == wanted),
        _ => false,
    }
}

/// Whether `name` ends with `.` and `end`, ignoring case.
fn is_below(name: &str, end: &str) -> bool {
    strip_domain(name, end).is_some()
}

/// Strips `.` and `end` from the end of `name`, ignoring case.
fn strip_domain<'a>(name: &'a str, end: &str) -> Option<&'a str> {
    let dot = name.len().checked_sub(end.len())?.checked_sub(1)?;
    let (begin, rest) = (name.get(..dot)?, name.get(dot..)?);
    let rest = rest.strip_prefix('.')?;
    (rest.eq_ignore_ascii_case(end) && !begin.is_empty()).then_some(begin)
}
