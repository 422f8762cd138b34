//! Nearby names, and names that include the cluster.

use super::aliases::with_instances;
use super::*;
use crate::daemon::services::cluster_catalog::tests::{in_sites, mark_link};

/// The SRV targets of `name`. The zone is left out of both.
fn targets(snapshot: &Snapshot, name: &str) -> String {
    let (response, _) = ask(snapshot, &format!("{name}.rumord."), Rtype::SRV);
    let targets = Vec::from_iter(response.targets()).join(" ");
    targets.to_lowercase().replace(".rumord", "")
}

#[test]
fn nearby_names_have_every_form_and_apply_after_the_tag() {
    let snapshot = in_sites();
    for (name, expected) in [
        ("web.service", "n2.node n3.node n4.node"),
        ("_web._tcp", "n2.node n3.node n4.node"),
        ("WEB.Nearby", "n2.node"),
        ("_web._tcp.nearby", "n2.node"),
        ("green.web.nearby", "n3.node"),
        ("_web._green.nearby", "n3.node"),
        ("web.nearby.default", "n2.node.default"),
    ] {
        assert_eq!(targets(&snapshot, name), expected, "{name}");
    }
    assert_eq!(
        texts(&snapshot, "web.nearby.rumord.", Rtype::A),
        ["10.0.0.2"]
    );
    assert_eq!(
        texts(&snapshot, "v-2.web.nearby.rumord.", Rtype::AAAA),
        ["2001:db8::3"]
    );
    for (name, expected) in [
        ("web.nearby", DnsOutcome::NoData),
        ("nearby", DnsOutcome::NoData),
        ("nearby.default", DnsOutcome::NoData),
        ("_tcp.nearby", DnsOutcome::NoData),
        ("mail.nearby", DnsOutcome::NoName),
        ("web.nearby.other", DnsOutcome::NoName),
    ] {
        let (_, outcome) = ask(&snapshot, &format!("{name}.rumord."), Rtype::AAAA);
        assert_eq!(outcome, expected, "{name}");
    }
}

#[test]
fn an_address_that_names_its_own_service_stands_for_the_member() {
    let snapshot = with_instances(&[
        ("own", "own.service.rumord"),
        ("alias", "own.service.rumord"),
    ]);
    assert_eq!(targets(&snapshot, "own.nearby"), "n1.node");
    assert_eq!(targets(&snapshot, "alias.nearby"), "own.service");
}

#[test]
fn an_isolated_agent_denies_no_nearby_name() {
    let mut snapshot = in_sites();
    isolate(&mut snapshot);
    assert_eq!(targets(&snapshot, "db.nearby"), "n1.node");
    for name in ["web.nearby.rumord.", "mail.nearby.rumord."] {
        assert_eq!(ask(&snapshot, name, Rtype::A).0.code(), OptRcode::SERVFAIL);
    }
}

#[test]
fn a_cluster_called_nearby_keeps_its_names() {
    let mut snapshot = in_sites();
    snapshot.cluster = "nearby".into();
    let all = "n2.node.nearby n3.node.nearby n4.node.nearby";
    for (name, expected) in [
        ("web.service.nearby", all),
        ("_web._tcp.nearby", all),
        ("web.nearby", "n2.node"),
        ("_web._tcp.nearby.nearby", "n2.node.nearby"),
    ] {
        assert_eq!(targets(&snapshot, name), expected, "{name}");
    }
    assert_eq!(
        texts(&snapshot, "n2.node.nearby.rumord.", Rtype::A),
        ["10.0.0.2"]
    );
}

#[test]
fn a_service_or_tag_called_nearby_keeps_its_names() {
    let mut snapshot = in_sites();
    for member in &mut snapshot.members[1..3] {
        let metadata = Arc::make_mut(member.metadata.as_mut().unwrap());
        metadata.services = vec![service("nearby", 80, &[("nearby", "")])];
    }
    for name in ["nearby.service", "nearby.nearby.service", "_nearby._nearby"] {
        assert_eq!(targets(&snapshot, name), "n2.node n3.node", "{name}");
    }
    assert_eq!(targets(&snapshot, "nearby.nearby"), "n2.node");
}

#[test]
fn srv_targets_in_the_zone_name_the_cluster_if_the_query_does() {
    for (address, short, long) in [
        ("10.0.0.9", "0a000009.addr", "0a000009.addr.default"),
        ("n2.node.rumord", "n2.node", "n2.node.default"),
        (
            "n2.node.default.rumord",
            "n2.node.default",
            "n2.node.default",
        ),
        ("n2.node.other.rumord", "n2.node.other", "n2.node.other"),
        ("db.node.example", "db.node.example", "db.node.example"),
    ] {
        let snapshot = with_instances(&[("db", address)]);
        assert_eq!(targets(&snapshot, "db.service"), short);
        assert_eq!(targets(&snapshot, "db.service.Default"), long);
    }
    let (response, _) = ask(&offering(), "_db._tcp.default.rumord.", Rtype::SRV);
    assert_eq!(response.texts(), ["1 1 5432 n1.node.default.rumord"]);
    let glue = ("n1.node.default.rumord".into(), "10.0.0.1".into());
    assert_eq!(response.addresses(), [glue].into());
}

#[test]
fn a_target_that_is_too_long_for_the_cluster_is_named_by_its_address() {
    let label = "a".repeat(63);
    let zone: Zone = format!("{label}.{label}").parse().unwrap();
    let ip = IpAddr::from([10, 0, 0, 1]);
    let target = zone.host(&label.parse().unwrap(), ip).unwrap();
    let name = crate::daemon::dns::zone::cluster_label::qualify(&zone, &label, &target, &[ip]);
    assert_eq!(
        name.unwrap().to_string(),
        format!("0a000001.addr.{label}.{label}.{label}")
    );
}

#[test]
fn a_marked_instance_comes_last_and_has_a_worse_priority() {
    let mut snapshot = in_sites();
    mark_link(&mut snapshot.members[1], "loss");
    let records = |kind| {
        ask(&snapshot, "web.service.rumord.", kind)
            .0
            .texts_in_order()
    };

    let addresses = records(Rtype::A);
    assert!(
        addresses.len() > 1 && addresses.ends_with(&["10.0.0.2".into()]),
        "{addresses:?}"
    );
    let priorities = Vec::from_iter(records(Rtype::SRV).iter().map(|text| text[..2].to_owned()));
    assert_eq!(priorities, ["1 ", "1 ", "2 "]);
}
