//! Resolves names in the zone against the catalog of members and service instances, without IO.
//!
//! | Labels before the zone | Meaning |
//! |---|---|
//! | `NAME.node` | A member |
//! | `web.service`, `TAG.web.service` | The instances of the service `web`, or those with a tag |
//! | `_web._tcp.service`, `_web._TAG.service` | The same, with only SRV records |
//! | These with `nearby` instead of `service` | Only the nearest of the instances |
//! | `HEX.addr` | An IP address, in hexadecimal |
//! | `ns` | This agent, as the zone's name server |
//!
//! The cluster's name may stand between these labels and the zone, like Consul's datacenter in `web.service.dc1`.
//!
//! An SRV target is a name under `addr` if the instance has its own IP address, or if its member's
//! name is not a valid host name.
//!
//! A member that loses many packets *marks* its link as faulty, and its instances then come last. A leaving agent
//! *withdraws* itself and its instances into a separate part of the catalog, and still offers those that are the last
//! of their service.

mod consul_service;

use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use domain::base::iana::Rtype;

use self::consul_service::CONSUL;
use super::context::Context;
use super::zone::{
    ADDRESS, DnsName, NAME_SERVER, NEARBY, NODE, SERVICE, Zone, cluster_label, replace_label,
    reverse,
};
use crate::daemon::services::cluster_catalog::{Catalog, Instance, Property, address};
use crate::discovery::{Candidate, Policy};
use crate::member::{Health, Nearby, Tags};

/// The protocol label that matches every instance, whatever its tags.
const TCP: &str = "tcp";
/// The priority of an SRV record. That of an instance behind a faulty link is one worse.
const PRIORITY: u16 = 1;

/// The result of a lookup.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// The name is outside the zone.
    Outside,
    /// There is no such name.
    NoName,
    /// The name has no data of this type.
    NoData,
    /// This node has no records, but must not deny that they exist. Members that it cannot reach may have some, or it
    /// has withdrawn its own.
    Isolated,
    /// One or more records.
    Data(Vec<Data>),
}

impl Found {
    pub(super) fn of(data: Vec<Data>) -> Self {
        if data.is_empty() {
            Found::NoData
        } else {
            Found::Data(data)
        }
    }
}

/// The contents of one name, before any host name in it is followed.
pub(super) enum Entry {
    Found(Found),
    /// The host names of a service without IP addresses. One of them becomes its CNAME.
    Aliases(Vec<DnsName>, Demoted),
    /// The addresses of a service, and the host names whose addresses join them. A CNAME cannot accompany addresses.
    Mixed(Vec<Data>, Vec<DnsName>, Demoted),
}

/// The addresses and aliases that only instances behind a faulty link have. They come last.
pub(super) type Demoted = HashSet<Data>;

/// One record's data.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Data {
    /// A or AAAA.
    Address(IpAddr),
    /// SRV, with the known addresses of its target.
    Service {
        priority: u16,
        port: u16,
        weight: u16,
        host: DnsName,
        ips: Vec<IpAddr>,
    },
    /// CNAME. The records after it belong to this name.
    Alias(DnsName),
    /// PTR.
    Pointer(DnsName),
    /// TXT.
    Text(String),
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
    /// A member's address and tags.
    Member(IpAddr, &'a Tags),
    /// A service's instances.
    Service(Form, Vec<Instance<'a>>),
    /// The port and addresses of this agent's HTTP API.
    Agent(Form, u16, Vec<IpAddr>),
    Unknown,
}

/// The two ways to name a service.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// `web.service`, which has addresses and SRV records.
    Plain,
    /// `_web._tcp` (RFC 2782), which has only SRV records.
    SrvOnly,
}

/// The network location of a service instance.
enum Location {
    /// The address of its member.
    Member(IpAddr),
    Ip(IpAddr),
    Name(DnsName),
}

/// Looks `name` up in the catalog.
pub(super) fn look_up(cx: Context<'_>, catalog: Catalog<'_>, name: &DnsName, kind: Rtype) -> Entry {
    let zone = cx.zone;
    let Some(labels) = zone.below(name) else {
        // Outside the zone, only reverse lookups of the cluster's own addresses are answered.
        let owner = reverse::address(name, kind).and_then(|ip| {
            name_of(zone, catalog, ip).or_else(|| name_of(zone, catalog.withdrawn()?, ip))
        });
        let pointer = |name| Found::Data(vec![Data::Pointer(name)]);
        return Entry::Found(owner.map_or(Found::Outside, pointer));
    };

    let relative = cluster_label::strip(&labels, catalog.cluster).unwrap_or(&labels);
    let target = match (target(catalog, relative), catalog.withdrawn()) {
        // A leaving agent may still offer its instances, whose SRV records point to its own withdrawn names.
        (Target::Unknown, Some(withdrawn)) => target(withdrawn, relative),
        (target, _) => target,
    };
    let target = match target {
        // The cluster's name alone is not the apex.
        Target::Apex if !labels.is_empty() => Target::Empty,
        vacant @ (Target::Unknown | Target::Empty) => {
            of_agent(cx, catalog, &labels).unwrap_or(vacant)
        }
        target => target,
    };

    let data = match target {
        // A node with an incomplete view cannot know that a name does not exist.
        Target::Unknown if !catalog.may_deny() => return Entry::Found(Found::Isolated),
        Target::Unknown => return Entry::Found(Found::NoName),
        // A name such as `_web._tcp` exists only while it has healthy instances, which `look_up_service` decides.
        _ if kind == Rtype::ANY && !matches!(target, Target::Service(Form::SrvOnly, _)) => {
            vec![Data::MinimalAny]
        }
        Target::Empty => Vec::new(),
        Target::Apex => at_apex(catalog, kind),
        Target::Member(_, tags) if kind == Rtype::TXT => tags
            .iter()
            .map(|(key, value)| Data::Text(format!("{key}={value}")))
            .collect(),
        Target::Host(ip) | Target::Member(ip, _) => addresses([ip].into_iter(), kind),
        Target::Agent(_, port, ips) if kind == Rtype::SRV => {
            let record = zone.host_name(CONSUL, SERVICE).map(|host| Data::Service {
                priority: PRIORITY,
                port,
                weight: 1,
                host,
                ips,
            });
            Vec::from_iter(record)
        }
        Target::Agent(Form::Plain, _, ips) => addresses(ips.into_iter(), kind),
        Target::Agent(Form::SrvOnly, ..) => Vec::new(),
        Target::Service(form, found) => {
            return look_up_service(cx, catalog, name, relative, kind, form, found);
        }
    };
    Entry::Found(Found::of(data))
}

/// The entry of a `name` that selects the instances `found`. Its labels before the cluster and the zone are `relative`.
fn look_up_service<'a>(
    cx: Context<'_>,
    catalog: Catalog<'a>,
    name: &DnsName,
    relative: &[Vec<u8>],
    kind: Rtype,
    form: Form,
    mut found: Vec<Instance<'a>>,
) -> Entry {
    // An instance may be registered with arbitrary text as its address. It then has the placeholder in the catalog, and
    // is left out because no record can hold that text.
    found.retain(|instance| instance.indexed.address() != Some(address::PLACEHOLDER));
    let is_nearby = relative
        .last()
        .is_some_and(|label| label == NEARBY.as_bytes());
    let policy = Policy {
        only_passing: cx.policy.only_passing,
        nearby: is_nearby.then_some(Nearby::ANY),
        ..Policy::default()
    };
    // The catalog chooses the instances that receive traffic. It names no tier of instances if it has chosen none.
    let decision = catalog.decide(found, policy);

    let offers_none = decision.tier.is_none();
    if offers_none {
        return Entry::Found(match form {
            _ if !decision.may_be_empty => Found::Isolated,
            // HAProxy removes its servers only for NXDOMAIN. It treats NODATA like SERVFAIL, and would keep them.
            Form::SrvOnly => Found::NoName,
            Form::Plain => Found::NoData,
        });
    }
    if kind == Rtype::ANY {
        return Entry::Found(Found::Data(vec![Data::MinimalAny]));
    }
    // A service with instances may lack a record type, which is never an error. Resolvers ask for A and AAAA together,
    // and some fail if either query does.
    if form == Form::SrvOnly && kind != Rtype::SRV {
        return Entry::Found(Found::NoData);
    }

    // An instance may have its own service's name as its address. `locate` detects that loop, for which a query for
    // `web.nearby` must also supply the name `web.service`.
    let without_nearby = is_nearby
        .then(|| replace_label(name, relative.len() - 1, SERVICE))
        .flatten();
    let names = [name, without_nearby.as_ref().unwrap_or(name)];
    service_entry(cx.zone, names, &decision.into_offered(), kind)
}

/// Whether `name` is in the zone, or the query is a reverse lookup.
pub(super) fn is_served(zone: &Zone, name: &DnsName, kind: Rtype) -> bool {
    zone.contains(name) || reverse::address(name, kind).is_some()
}

fn at_apex(catalog: Catalog<'_>, kind: Rtype) -> Vec<Data> {
    match kind {
        Rtype::SOA => vec![Data::Authority],
        Rtype::NS => vec![Data::NameServer(own_address(catalog))],
        _ => Vec::new(),
    }
}

/// This member's address. While it leaves, only the withdrawn part of the catalog has it.
fn own_address(catalog: Catalog<'_>) -> Option<IpAddr> {
    let own = catalog
        .withdrawn()
        .unwrap_or(catalog)
        .host(catalog.local.as_str());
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

/// The entry of the service with these `names`, from the `instances` that receive traffic.
fn service_entry(
    zone: &Zone,
    names: [&DnsName; 2],
    instances: &[Instance<'_>],
    kind: Rtype,
) -> Entry {
    let located = instances
        .iter()
        .filter_map(|instance| Some((instance, locate(instance, names)?)));
    if kind == Rtype::SRV {
        let mut seen = HashSet::new();
        let records =
            located.filter_map(|(instance, location)| srv_record(zone, instance, location));
        let records = records.filter(|record| seen.insert(record.clone()));
        return Entry::Found(Found::of(records.collect()));
    }

    let mut ips = Vec::new();
    let mut aliases = Vec::new();
    let mut demoted = Demoted::new();
    // An address or alias is demoted only if no unmarked instance shares it. The marked instances come last, so
    // `ips` and `aliases` hold those of all others by then.
    for (instance, location) in located {
        match location {
            Location::Member(ip) | Location::Ip(ip) => {
                if instance.is_marked() && !ips.contains(&ip) {
                    demoted.insert(Data::Address(ip));
                }
                ips.push(ip);
            }
            Location::Name(name) => {
                if instance.is_marked() && !aliases.contains(&name) {
                    demoted.insert(Data::Alias(name.clone()));
                }
                aliases.push(name);
            }
        }
    }

    match kind {
        Rtype::A | Rtype::AAAA | Rtype::CNAME if ips.is_empty() => Entry::Aliases(aliases, demoted),
        Rtype::A | Rtype::AAAA => {
            // An outside name would need a CNAME, which cannot accompany addresses.
            aliases.retain(|name| zone.contains(name));
            Entry::Mixed(addresses(ips.into_iter(), kind), aliases, demoted)
        }
        _ => Entry::Found(Found::NoData),
    }
}

/// Where `instance` is reached. If its address is the `queried` name itself, following it would loop, so it has its
/// member's address, as in Consul. For a name under `nearby`, the same holds for its form under `service`.
fn locate(instance: &Instance<'_>, queried: [&DnsName; 2]) -> Option<Location> {
    let Some(address) = instance.indexed.address() else {
        return Some(Location::Member(instance.host.ip));
    };
    if let Ok(ip) = address.parse::<IpAddr>() {
        return Some(Location::Ip(ip.to_canonical()));
    }
    let name = DnsName::vec_from_str(address).ok()?;
    if queried.contains(&&name) {
        Some(Location::Member(instance.host.ip))
    } else {
        Some(Location::Name(name))
    }
}

fn srv_record(zone: &Zone, instance: &Instance<'_>, location: Location) -> Option<Data> {
    let (host, ips) = match location {
        Location::Member(ip) => (zone.host(&instance.host.member.name, ip)?, vec![ip]),
        Location::Ip(ip) => (zone.address(ip)?, vec![ip]),
        Location::Name(name) => (name, Vec::new()),
    };
    Some(Data::Service {
        priority: PRIORITY + u16::from(instance.is_marked()),
        port: instance.service().port,
        weight: instance.weight(),
        host,
        ips,
    })
}

/// The name of the member with the address `ip`, or else of a service with it.
fn name_of(zone: &Zone, catalog: Catalog<'_>, ip: IpAddr) -> Option<DnsName> {
    // A dead member's address may have been given to another.
    let hosts = || catalog.hosts_with(Property::HostAddress(ip));
    let passing = hosts().find(|host| host.health() == Health::Passing);
    match passing.or_else(|| hosts().min_by_key(|host| host.health())) {
        Some(host) => zone.host(&host.member.name, ip),
        None => zone.service(catalog.instance_at(ip)?.indexed.name(), ip),
    }
}

/// Finds what the `labels` before the cluster and the zone refer to.
fn target<'a>(catalog: Catalog<'a>, labels: &[Vec<u8>]) -> Target<'a> {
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

    match (last, rest.as_slice()) {
        (NAME_SERVER, []) => own_address(catalog).map_or(Target::Empty, Target::Host),
        (NODE | SERVICE | NEARBY | ADDRESS, []) => Target::Empty,
        (NODE, rest) => of_member(catalog, &rest.join(".")),
        (ADDRESS, [hex]) => of_address(catalog, hex),
        (SERVICE | NEARBY, rest) => of_service(catalog, rest),
        // The form `_SERVICE._TAG` may omit the label `service`.
        (_, rest) if last.starts_with('_') => of_service(catalog, &[rest, &[last]].concat()),
        _ => Target::Unknown,
    }
}

/// Resolves `consul.service.consul` and its variants, where Consul's clients look for an agent, to this agent's HTTP
/// API. It is called only if no registered service has the name.
fn of_agent<'a>(cx: Context<'_>, catalog: Catalog<'_>, labels: &[Vec<u8>]) -> Option<Target<'a>> {
    if !cx.zone.is(CONSUL) {
        return None;
    }
    let labels: Vec<_> = labels.iter().map(Vec::as_slice).collect();
    let target = |labels: &[&[u8]]| {
        let form = match labels {
            [b"consul", b"service" | b"nearby"] => Some(Form::Plain),
            [b"_consul", b"_tcp", b"service" | b"nearby"] | [b"_consul", b"_tcp"] => {
                Some(Form::SrvOnly)
            }
            // These names have no records, but exist as the ancestors of those above.
            [b"_tcp", b"service" | b"nearby"] | [b"_tcp"] => None,
            _ => return None,
        };
        let (port, ips) = consul_service::endpoint(cx, own_address(catalog))?;
        Some(form.map_or(Target::Empty, |form| Target::Agent(form, port, ips)))
    };

    let (last, rest) = labels.split_last()?;
    let ends_with_cluster = last.eq_ignore_ascii_case(catalog.cluster.as_bytes());
    match target(&labels) {
        None if ends_with_cluster => target(rest),
        found => found,
    }
}

fn of_member<'a>(catalog: Catalog<'a>, name: &str) -> Target<'a> {
    match catalog.host(name) {
        Some(host) => Target::Member(host.ip, host.tags()),
        None if catalog.contains(Property::HostDomain(name)) => Target::Empty,
        None => Target::Unknown,
    }
}

/// Resolves only addresses in the catalog, so the zone cannot be used to name arbitrary hosts.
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
    let held = |&ip: &IpAddr| {
        catalog.contains(Property::HostAddress(ip))
            || catalog.contains(Property::InstanceAddress(ip))
    };
    ip.filter(held).map_or(Target::Unknown, Target::Host)
}

/// Finds the instances that the `labels` before `service` or `nearby` select.
///
/// Tags and service names may contain dots, so `eu.db` is either the service `db` with the tag `eu`, or the service
/// `eu.db`. Every split is tried, and the shortest service name wins. Otherwise, whoever may register `eu.db` could
/// take over that tag's lookups.
fn of_service<'a>(catalog: Catalog<'a>, labels: &[&str]) -> Target<'a> {
    if let Some(found) = of_srv_only_form(catalog, labels) {
        return Target::Service(Form::SrvOnly, found);
    }
    for begin in (0..labels.len()).rev() {
        let name = labels[begin..].join(".");
        let wanted = labels[..begin].join(".");
        let found = instances(catalog, &name, &wanted);
        if !found.is_empty() {
            return Target::Service(Form::Plain, found);
        }
    }
    if is_ancestor(catalog, labels) {
        Target::Empty
    } else {
        Target::Unknown
    }
}

/// `_SERVICE._tcp` or `_SERVICE._TAG`.
fn of_srv_only_form<'a>(catalog: Catalog<'a>, labels: &[&str]) -> Option<Vec<Instance<'a>>> {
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
    let tagged =
        |instance: &Instance<'_>| wanted.is_empty() || has_tag(instance, |text| text == wanted);
    catalog.candidates(name).filter(tagged).collect()
}

/// Whether `fits` accepts one of the service's tags in lower case. The `=` in a tag may also be written as `-` or `:`.
fn has_tag(instance: &Instance<'_>, fits: impl Fn(&str) -> bool) -> bool {
    instance.service().tags().any(|tag| {
        let tag = tag.to_ascii_lowercase();
        ["=", "-", ":"]
            .iter()
            .any(|separator| fits(&tag.replacen('=', separator, 1)))
    })
}

/// Whether there are names of services below `labels`. Such a name must not get NXDOMAIN, which would deny all names
/// below it (RFC 8020).
fn is_ancestor(catalog: Catalog<'_>, labels: &[&str]) -> bool {
    // In `TAG.NAME`, both parts may contain dots. The service `eu.db` lies below `db`, which makes `db` a service
    // domain. The tag `v1.2` of `web` lies below `2.web`, which `ends_tag` detects if the name starts at label `begin`.
    let ends_tag = |begin: usize| {
        let end = labels[..begin].join(".");
        catalog
            .instances(&labels[begin..].join("."))
            .any(|instance| has_tag(&instance, |tag| is_below(tag, &end)))
    };
    if catalog.contains(Property::ServiceDomain(&labels.join(".")))
        || (1..labels.len()).any(ends_tag)
    {
        return true;
    }

    // The ancestors of `_NAME._TAG` are `_TAG`, and an end of the name before it: `db._tcp` for `_eu.db._tcp`.
    let Some((last, rest)) = labels.split_last() else {
        return false;
    };
    let Some(wanted) = last.strip_prefix('_') else {
        return false;
    };
    let domain = rest.join(".");
    let is_offered = |name: &str| {
        catalog
            .instances(name)
            .any(|instance| wanted == TCP || has_tag(&instance, |tag| tag == wanted))
    };
    match rest {
        [] if wanted == TCP => catalog.names().any(is_offered),
        [] => tags_spelled(wanted).any(|tag| catalog.contains(Property::Label(&tag))),
        // This index saves the scan of all services below.
        _ if !catalog.contains(Property::ServiceDomain(&domain)) => false,
        _ => catalog
            .names()
            .any(|name| is_below(name, &domain) && is_offered(name)),
    }
}

/// The tags that `label` may stand for. This is the inverse of the spellings in [`has_tag`].
fn tags_spelled(label: &str) -> impl Iterator<Item = String> {
    let key = label.split('=').next().unwrap_or_default();
    let separators = key.match_indices(['-', ':']);
    let pairs = separators.map(|(at, _)| format!("{}={}", &label[..at], &label[at + 1..]));
    pairs.chain([label.to_owned()])
}

/// Whether `name` ends with `.` and `end`, ignoring case.
fn is_below(name: &str, end: &str) -> bool {
    let begin = name.len().checked_sub(end.len());
    let parts = begin.and_then(|begin| name.split_at_checked(begin));
    parts.is_some_and(|(begin, rest)| {
        begin.len() > 1 && begin.ends_with('.') && rest.eq_ignore_ascii_case(end)
    })
}
