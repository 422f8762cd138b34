//! Catalog tests, and fixtures shared with the DNS and HTTP tests.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::*;
use crate::daemon::http::tests::snapshot;
use crate::daemon::services::cluster_catalog::{View, routable};
use crate::member::{
    Attribute, Health, MaintenanceWindow, Metadata, Service, ServiceInstance, ServiceSet, Status,
};
use crate::node::{Readiness, Snapshot};

/// A service for tests.
pub(crate) fn service(name: &str, port: u16, tags: &[(&str, &str)]) -> Service {
    let owned = |&(key, value): &(&str, &str)| (key.to_owned(), value.to_owned());
    Service {
        name: name.parse().expect("valid"),
        port,
        tags: tags.iter().map(owned).collect(),
    }
}

/// Seven members that offer `web`: n1 (this node, which also offers `db`) and n2 alive, n3 by IPv6,
/// suspect, dead, left and in maintenance.
pub(crate) fn offering() -> Snapshot {
    let mut snapshot = snapshot();
    let row = snapshot.members[1].clone();
    let metadata = row.metadata.as_deref().expect("it has some").clone();
    let member = |name: &str, ip: &str, status, services: Vec<Service>| {
        let address = std::net::SocketAddr::new(ip.parse().expect("an address"), 7480);
        let metadata = Metadata {
            address,
            services,
            ..metadata.clone()
        };
        MemberView {
            name: name.parse().expect("valid"),
            address: Some(address),
            status,
            metadata: Some(Arc::new(metadata)),
            ..row.clone()
        }
    };
    let web = || vec![service("web", 8080, &[("v", "2"), ("green", "")])];
    let mut both = vec![service("db", 5432, &[])];
    both.extend(web());
    let n1 = MemberView {
        local: true,
        rtt: None,
        ..member("n1", "10.0.0.1", Status::Alive, both)
    };
    let old = vec![service("Web", 8082, &[("v", "1")])];
    let window = MaintenanceWindow {
        length: Duration::from_secs(60),
        reason: "a new disk".into(),
    };
    let mut away = member("n7", "10.0.0.7", Status::Alive, web());
    away.maintenance_until = Some(SystemTime::UNIX_EPOCH);
    if let Some(metadata) = &mut away.metadata {
        Arc::make_mut(metadata).maintenance = Some(window);
    }
    snapshot.members = vec![
        n1,
        member("n2", "10.0.0.2", Status::Alive, old),
        member("n3", "2001:db8::3", Status::Alive, web()),
        member("n4", "10.0.0.4", Status::Suspect, web()),
        member("n5", "10.0.0.5", Status::Dead, web()),
        member("n6", "10.0.0.6", Status::Left, web()),
        away,
    ];
    snapshot
}

/// The alive members `m000.lan`, `m001.lan` and so on, at 10.1.0.N. Each has an instance of `web`, and one of its own
/// service `jobN` at 10.2.0.N with the tag `shard=N`. The `web` of the first is critical.
pub(crate) fn crowd(count: u8) -> Snapshot {
    let mut snapshot = offering();
    let row = snapshot.members[1].clone();
    let member = |number: u8| {
        let mut member = MemberView {
            name: format!("m{number:03}.lan").parse().expect("valid"),
            address: Some(([10, 1, 0, number], 7480).into()),
            ..row.clone()
        };
        let health = if number == 0 {
            Health::Critical
        } else {
            Health::Passing
        };
        let job = ServiceInstance::new(format!("job{number}"), 1)
            .with_address(format!("10.2.0.{number}"))
            .with_tag(format!("shard={number}"));
        let web = ServiceInstance::new("web", 80).with_health(health, "");
        set_instances(&mut member, vec![job, web]);
        member
    };
    snapshot.members = (0..count).map(member).collect();
    snapshot
}

pub(crate) fn set_instances(member: &mut MemberView, instances: Vec<ServiceInstance>) {
    let set = ServiceSet::new(instances, Vec::new());
    metadata_mut(member)
        .set_services(&set, &mut Default::default())
        .expect("valid");
}

/// Moves `member` to `REGION/ZONE`, either of which may be empty.
pub(crate) fn place(member: &mut MemberView, site: &str) {
    let (region, zone) = site.split_once('/').expect("a slash");
    let tags = [("region", region), ("zone", zone)].map(|(key, value)| (key.into(), value.into()));
    metadata_mut(member).tags.extend(tags);
}

/// Marks the link of `member` as faulty, with this `value`.
pub(crate) fn mark_link(member: &mut MemberView, value: &str) {
    let key = Attribute::LinkFault.key().into();
    metadata_mut(member).tags.insert(key, value.into());
}

/// Like [`offering`], but n1 offers only `db`. Of the healthy instances of `web`, n2 is in its zone, n3
/// in its region, and n4 in a zone of the same name elsewhere. The others are in its zone.
pub(crate) fn in_sites() -> Snapshot {
    let mut snapshot = offering();
    metadata_mut(&mut snapshot.members[0]).services.truncate(1);
    snapshot.members[3].status = Status::Alive;
    let sites = ["eu/a", "eu/a", "eu/b", "us/a", "eu/a", "eu/a", "eu/a"];
    for (member, site) in snapshot.members.iter_mut().zip(sites) {
        place(member, site);
    }
    snapshot
}

/// Isolates n1: it marks the alive members dead, and no longer runs `web` itself.
pub(crate) fn isolate(snapshot: &mut Snapshot) {
    snapshot.index += 1;
    snapshot.node.isolated = true;
    metadata_mut(&mut snapshot.members[0]).services.truncate(1);
    for member in &mut snapshot.members[1..] {
        if member.status == Status::Alive {
            member.status = Status::Dead;
            member.isolated_verdict = true;
        }
    }
}

/// A cloud host name that is too long for the wire format.
pub(crate) const LONG_NAME: &str =
    "gke-prod-pool-1-a1b2c3d4-x9z8.europe-west4-a.c.example-project-42.internal";

/// Renames `member` to [`LONG_NAME`].
pub(crate) fn give_long_name(member: &mut MemberView) {
    member.name = NodeName::shorten(LONG_NAME).expect("valid");
    let key = Attribute::FullName.key().into();
    metadata_mut(member).tags.insert(key, LONG_NAME.into());
}

fn metadata_mut(member: &mut MemberView) -> &mut Metadata {
    Arc::make_mut(member.metadata.as_mut().expect("metadata"))
}

fn names<'a>(instances: impl Iterator<Item = Instance<'a>>) -> Vec<&'a str> {
    let name = |one: Instance<'a>| one.host.member.name.as_str();
    instances.map(name).collect()
}

#[test]
fn only_alive_members_outside_maintenance_are_healthy() {
    let snapshot = offering();
    let view = View::of(&snapshot);
    let catalog = Catalog::of(&view).expect("ready");
    let all = names(catalog.instances("WEB"));
    assert_eq!(all, ["n1", "n2", "n3", "n4", "n5", "n7"], "n6 has left");
    let ready = routable(catalog.instances("web")).into_iter();
    assert_eq!(names(ready), ["n1", "n2", "n3"]);
    let health = |name| catalog.host(name).expect("listed").health();
    assert_eq!(health("N4"), Health::Warning);
    assert_eq!(health("n5"), Health::Critical);
    assert_eq!(health("n7"), Health::Critical, "in maintenance");
    assert!(catalog.host("n6").is_none());
    assert_eq!(names(catalog.instances("db")), ["n1"]);
    assert!(names(catalog.instances("we")).is_empty());
}

#[test]
fn names_that_differ_in_case_are_one_service_with_all_tags() {
    let snapshot = offering();
    let view = View::of(&snapshot);
    let services = Catalog::of(&view).expect("ready").services(|_| true);
    let tags = ["green", "v=1", "v=2"];
    let expected = [("db", BTreeSet::new()), ("web", BTreeSet::from(tags))];
    assert_eq!(services, BTreeMap::from(expected));
}

#[test]
fn a_member_without_an_address_or_metadata_offers_nothing() {
    let mut snapshot = snapshot();
    snapshot.members[0].metadata = None;
    let view = View::of(&snapshot);
    let catalog = Catalog::of(&view).expect("ready");
    let hosts: Vec<_> = catalog.hosts().collect();
    assert_eq!(hosts.len(), 2, "n3 has no address");
    assert_eq!(catalog.hosts().flat_map(Host::instances).count(), 0);
    assert!(hosts[0].tags().is_empty());
}

#[test]
fn ipv4_mapped_addresses_are_canonicalised() {
    let mut snapshot = offering();
    let mapped = "[::ffff:10.0.0.2]:7480".parse().expect("an address");
    snapshot.members[1].address = Some(mapped);
    let view = View::of(&snapshot);
    let catalog = Catalog::of(&view).expect("ready");
    let host = catalog.host("n2").expect("listed");
    assert_eq!(host.ip.to_string(), "10.0.0.2");
}

/// An empty list from a node that has not joined would make clients drop their targets
/// (prometheus/docs#1975, prometheus/prometheus#11781).
#[test]
fn the_catalog_requires_a_ready_node() {
    let mut snapshot = offering();
    for readiness in [
        Readiness::Joining,
        Readiness::ClockAhead,
        Readiness::Conflict,
        Readiness::Leaving,
    ] {
        snapshot.node.readiness = readiness;
        assert!(Catalog::of(&View::of(&snapshot)).is_none(), "{readiness:?}");
    }
}

/// A restarted node would otherwise briefly report an empty cluster.
#[test]
fn there_is_no_catalog_while_reconnecting_after_a_restart() {
    let mut snapshot = offering();
    assert!(
        Catalog::of(&View::of(&snapshot)).is_some(),
        "it has found some, or never had any"
    );
    snapshot.node.returning = true;
    assert!(Catalog::of(&View::of(&snapshot)).is_none());
}

#[test]
fn hosts_sort_by_round_trip_time() {
    let mut snapshot = offering();
    snapshot.members[1].rtt = None;
    snapshot.members[2].rtt = Some(Duration::from_micros(100));
    let view = View::of(&snapshot);
    let catalog = Catalog::of(&view).expect("ready");
    let mut hosts: Vec<_> = catalog.hosts().collect();
    hosts.sort_by(Host::compare_distance);
    let names: Vec<_> = hosts.iter().map(|it| it.member.name.as_str()).collect();
    assert_eq!(names, ["n1", "n3", "n4", "n5", "n7", "n2"]);
}
