//! Instances whose address is a name in the zone.

use super::*;

/// The usual members, with n1 running an instance for each service name and address.
pub(super) fn with_instances(instances: &[(&str, &str)]) -> Snapshot {
    let instances = instances.iter().zip(1..).map(|(&(name, address), port)| {
        ServiceInstance::new(name, port)
            .with_id(format!("i{port}"))
            .with_address(address)
    });
    let services = ServiceSet::new(instances.collect::<Vec<_>>(), Vec::new());
    let mut snapshot = offering();
    let metadata = initial_metadata(&Tags::new(), &services).expect("valid");
    snapshot.members[0].metadata = Some(Arc::new(metadata));
    snapshot
}

fn ask_service(snapshot: &Snapshot, service: &str, kind: Rtype) -> Response {
    ask(snapshot, &format!("{service}.service.rumord."), kind).0
}

/// The owner and data of each answer, in order, without the zone.
pub(super) fn answers(response: &Response) -> Vec<String> {
    assert_eq!(response.code(), OptRcode::NOERROR);
    let line = |record: ParsedRecord<'_, Vec<u8>>| {
        let record = record.into_any_record::<AllRecordData<_, ParsedName<_>>>();
        let record = record.expect("readable");
        let line = format!("{}. {}", record.owner(), record.data());
        line.replace(".rumord.", "")
    };
    response.records().into_iter().map(line).collect()
}

#[test]
fn aliases_are_followed_to_an_address_or_out_of_the_zone() {
    let snapshot = with_instances(&[
        ("a", "n2.node.rumord"),
        ("b", "A.service.default.rumord."),
        ("c", "d.service.rumord"),
        ("d", "db.example"),
    ]);
    let found = |service, kind| answers(&ask_service(&snapshot, service, kind));
    assert_eq!(
        found("a", Rtype::A),
        ["a.service n2.node", "n2.node 10.0.0.2"]
    );
    assert_eq!(found("b", Rtype::A).len(), 3);
    assert_eq!(found("b", Rtype::A)[2], "n2.node 10.0.0.2");
    assert_eq!(found("a", Rtype::CNAME), ["a.service n2.node"]);
    let outside = ask_service(&snapshot, "c", Rtype::A);
    assert_eq!(
        answers(&outside),
        ["c.service d.service", "d.service db.example."]
    );
    assert_eq!(outside.counts(), [2, 0, 1], "no SOA");
}

#[test]
fn an_alias_without_records_is_negative_and_is_the_last_resort() {
    let snapshot = with_instances(&[
        ("a", "nobody.node.rumord"),
        ("b", "nobody.node.rumord"),
        ("b", "n2.node.rumord"),
        ("b", "n3.node.rumord"),
    ]);
    let dangling = ask_service(&snapshot, "a", Rtype::A);
    assert_eq!(answers(&dangling), ["a.service nobody.node"]);
    assert_eq!(dangling.counts(), [1, 1, 1], "an SOA");
    for seed in 0..20 {
        for (kind, expected) in [
            (Rtype::A, "n2.node 10.0.0.2"),
            (Rtype::AAAA, "n3.node 2001:db8::3"),
        ] {
            let query = question("b.service.rumord.", kind, None);
            let (response, _) = ask_raw(&snapshot, &query, UDP, seed);
            assert_eq!(answers(&response)[1], expected);
        }
    }
}

#[test]
fn host_names_beside_ip_addresses_become_addresses() {
    let snapshot = with_instances(&[
        ("a", "10.0.0.2"),
        ("a", "n2.node.rumord"),
        ("a", "n3.node.rumord"),
        ("a", "n4.node.rumord"),
        ("a", "db.example"),
    ]);
    let found = |kind| texts(&snapshot, "a.service.rumord.", kind);
    assert_eq!(found(Rtype::A), ["10.0.0.2", "10.0.0.4"]);
    assert_eq!(found(Rtype::AAAA), ["2001:db8::3"]);
}

#[test]
fn srv_targets_in_the_zone_have_additional_addresses() {
    let snapshot = with_instances(&[
        ("a", "n2.node.rumord"),
        ("a", "web.service.rumord"),
        ("a", "nobody.node.rumord"),
    ]);
    let response = ask_service(&snapshot, "a", Rtype::SRV);
    let expected = [
        ("n2.node.rumord", "10.0.0.2"),
        ("web.service.rumord", "10.0.0.2"),
        ("web.service.rumord", "2001:db8::3"),
    ];
    let expected = expected.map(|(name, ip)| (name.to_owned(), ip.to_owned()));
    assert_eq!(response.addresses(), expected.into());
    assert_eq!(response.counts(), [3, 0, 4]);
}

#[test]
fn an_instance_named_after_its_service_has_its_members_address() {
    let snapshot = with_instances(&[("a", "A.service.rumord")]);
    let found = |kind| texts(&snapshot, "a.service.rumord.", kind);
    assert_eq!(found(Rtype::A), ["10.0.0.1"]);
    assert_eq!(found(Rtype::SRV), ["1 1 1 n1.node.rumord"]);
}

#[test]
fn loops_end_in_a_negative_answer() {
    // Each service names all others, so there are far too many chains to try.
    let names: Vec<_> = (0..20)
        .map(|number| (format!("s{number}"), format!("s{number}.service.rumord")))
        .collect();
    let mut instances = vec![("a", "b.service.rumord"), ("b", "a.service.rumord")];
    for (service, own) in &names {
        let others = names.iter().filter(|(_, address)| address != own);
        instances.extend(others.map(|(_, address)| (service.as_str(), address.as_str())));
    }
    let snapshot = with_instances(&instances);
    for service in ["a", "s0"] {
        let [aliases, authority, _] = ask_service(&snapshot, service, Rtype::A).counts();
        assert!(aliases <= 8 && authority == 1, "{service}: {aliases}");
        let response = ask_service(&snapshot, service, Rtype::SRV);
        assert!(!response.targets().is_empty() && response.addresses().is_empty());
    }
}

#[test]
fn an_alias_of_a_service_that_isolation_hides_fails() {
    let mut snapshot = with_instances(&[("a", "web.service.rumord")]);
    let own = snapshot.members[0].clone();
    isolate(&mut snapshot);
    snapshot.members[0] = own;
    snapshot.members.remove(3);
    let response = ask_service(&snapshot, "a", Rtype::A);
    assert_eq!(response.code(), OptRcode::SERVFAIL);
}

#[test]
fn an_address_that_is_only_text_is_left_out() {
    let text = crate::daemon::services::cluster_catalog::address::PLACEHOLDER;
    let mut snapshot =
        with_instances(&[("a", text), ("b", text), ("b", "db.example"), ("web", text)]);
    for kind in [Rtype::A, Rtype::SRV] {
        let only_text = ask_service(&snapshot, "a", kind);
        assert!(answers(&only_text).is_empty());
    }
    let found = texts(&snapshot, "b.service.rumord.", Rtype::SRV);
    assert_eq!(found, ["1 1 3 db.example"]);
    // It must not displace the suspect member's instance either.
    snapshot.members.drain(1..3);
    assert_eq!(
        texts(&snapshot, "web.service.rumord.", Rtype::A),
        ["10.0.0.4"]
    );
}
