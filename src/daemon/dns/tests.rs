//! DNS queries and responses.

mod aliases;
mod consul_service;
mod cost;
mod mock;
mod policy;
mod recursors;
mod serving;
mod sites;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use domain::base::iana::{Class, Opcode, OptRcode, Rcode, Rtype};
use domain::base::name::ParsedName;
use domain::base::{Message, MessageBuilder, Name, ParsedRecord};
use domain::rdata::{A, Aaaa, AllRecordData, Ns, Soa, Srv};

use super::answer::{DATAGRAM_BYTES_MAX, STREAM_BYTES_MAX, answer};
use super::context::{Client, Context, Transport};
use super::zone::Zone;
use crate::daemon::services::cluster_catalog::tests::{
    LONG_NAME, give_long_name, isolate, offering, service,
};
use crate::daemon::services::cluster_catalog::{Catalog, View};
use crate::member::{Health, ServiceInstance, ServiceSet, Status, Tags, initial_metadata};
use crate::node::{Readiness, Snapshot};
use crate::telemetry::counters::DnsOutcome;

/// A client outside the network of the members.
const UDP: Client = Client {
    transport: Transport::Udp,
    ip: IpAddr::V4(Ipv4Addr::new(203, 0, 113, 9)),
    local: None,
};
const TCP: Client = Client {
    transport: Transport::Tcp,
    ..UDP
};

/// Encodes a query, optionally with an EDNS version and payload size.
fn question(name: &str, kind: Rtype, edns: Option<(u8, u16)>) -> Vec<u8> {
    let mut builder = MessageBuilder::new_vec();
    builder.header_mut().set_id(0x1234);
    builder.header_mut().set_rd(true);
    let mut builder = builder.question();
    let name = Name::vec_from_str(name).expect("a name");
    builder.push((name, kind, Class::IN)).expect("room");
    let mut builder = builder.additional();
    if let Some((version, payload)) = edns {
        let opt = builder.opt(|opt| {
            opt.set_version(version);
            opt.set_udp_payload_size(payload);
            Ok(())
        });
        opt.expect("room");
    }
    builder.finish()
}

/// A parsed response.
struct Response(Message<Vec<u8>>);

impl Response {
    fn code(&self) -> OptRcode {
        self.0.opt_rcode()
    }

    fn counts(&self) -> [u16; 3] {
        let counts = self.0.header_counts();
        [counts.ancount(), counts.nscount(), counts.arcount()]
    }

    fn records(&self) -> Vec<ParsedRecord<'_, Vec<u8>>> {
        let records = self.0.answer().expect("readable");
        records.map(|record| record.expect("readable")).collect()
    }

    /// The data of all answers as text, sorted.
    fn texts(&self) -> Vec<String> {
        let mut texts = self.texts_in_order();
        texts.sort();
        texts
    }

    fn texts_in_order(&self) -> Vec<String> {
        let text = |record: ParsedRecord<'_, Vec<u8>>| {
            assert_eq!(record.ttl().as_secs(), 0);
            let record = record.into_any_record::<AllRecordData<_, ParsedName<_>>>();
            record.expect("readable").data().to_string()
        };
        self.records().into_iter().map(text).collect()
    }

    /// Names and addresses in the additional section.
    fn addresses(&self) -> BTreeSet<(String, String)> {
        let mut found = BTreeSet::new();
        let section = self.0.additional().expect("readable");
        for record in section.limit_to_in::<A>() {
            let record = record.expect("readable");
            found.insert((record.owner().to_string(), record.data().to_string()));
        }
        for record in section.limit_to_in::<Aaaa>() {
            let record = record.expect("readable");
            found.insert((record.owner().to_string(), record.data().to_string()));
        }
        found
    }

    fn targets(&self) -> BTreeSet<String> {
        let section = self.0.answer().expect("readable");
        let records = section.limit_to_in::<Srv<_>>();
        records
            .map(|record| record.expect("readable").data().target().to_string())
            .collect()
    }
}

fn ask_raw(snapshot: &Snapshot, bytes: &[u8], client: Client, seed: u64) -> (Response, DnsOutcome) {
    let zone: Zone = "rumord".parse().expect("a zone");
    let view = View::of(snapshot);
    let answer = answer(bytes, Context::new(&zone, client), Catalog::of(&view), seed);
    let bytes = answer.bytes.expect("it answers");
    let message = Message::from_octets(bytes).expect("a message");
    assert!(message.header().qr());
    assert_eq!(message.header().id(), 0x1234);
    (Response(message), answer.outcome)
}

/// Sends a UDP query with a large EDNS payload size.
fn ask(snapshot: &Snapshot, name: &str, kind: Rtype) -> (Response, DnsOutcome) {
    let bytes = question(name, kind, Some((0, 4096)));
    ask_raw(snapshot, &bytes, UDP, 1)
}

fn texts(snapshot: &Snapshot, name: &str, kind: Rtype) -> Vec<String> {
    let (response, outcome) = ask(snapshot, name, kind);
    assert_eq!(response.code(), OptRcode::NOERROR, "{name}");
    assert_eq!(outcome, DnsOutcome::Answered, "{name}");
    assert!(response.0.header().aa(), "{name}");
    response.texts()
}

#[test]
fn members_have_addresses_whatever_their_status() {
    let snapshot = offering();
    assert_eq!(texts(&snapshot, "n1.node.rumord.", Rtype::A), ["10.0.0.1"]);
    assert_eq!(texts(&snapshot, "N1.NODE.Rumord.", Rtype::A), ["10.0.0.1"]);
    let v6 = texts(&snapshot, "n3.node.rumord.", Rtype::AAAA);
    assert_eq!(v6, ["2001:db8::3"]);
    for (name, ip) in [("n4", "10.0.0.4"), ("n5", "10.0.0.5"), ("n7", "10.0.0.7")] {
        let name = format!("{name}.node.rumord.");
        assert_eq!(texts(&snapshot, &name, Rtype::A), [ip], "{name}");
    }
}

/// Consul's clients may name the datacenter, which is the cluster.
#[test]
fn names_may_include_the_cluster() {
    let snapshot = offering();
    for name in [
        "n1.node",
        "web.service",
        "_web._tcp.service",
        "0a000001.addr",
    ] {
        for kind in [Rtype::A, Rtype::SRV] {
            let [short, long] = ["", ".Default"].map(|cluster| {
                let (response, outcome) = ask(&snapshot, &format!("{name}{cluster}.rumord."), kind);
                let texts = response.texts();
                (outcome, texts.len())
            });
            assert_eq!(short, long, "{name} {kind}");
        }
    }
    let (_, outcome) = ask(&snapshot, "default.rumord.", Rtype::A);
    assert_eq!(outcome, DnsOutcome::NoData);
    for name in ["web.default.rumord.", "web.service.other.rumord."] {
        let (_, outcome) = ask(&snapshot, name, Rtype::A);
        assert_eq!(outcome, DnsOutcome::NoName, "{name}");
    }
}

#[test]
fn services_resolve_to_healthy_instances() {
    let snapshot = offering();
    let v4 = ["10.0.0.1", "10.0.0.2"];
    assert_eq!(texts(&snapshot, "web.service.rumord.", Rtype::A), v4);
    let v6 = texts(&snapshot, "WEB.service.rumord.", Rtype::AAAA);
    assert_eq!(v6, ["2001:db8::3"]);
    let all = [
        "1 1 8080 n1.node.rumord",
        "1 1 8080 n3.node.rumord",
        "1 1 8082 n2.node.rumord",
    ];
    let names = [
        "web.service.rumord.",
        "_web._tcp.service.rumord.",
        "_WEB._TCP.Service.RUMORD.",
        "_web._tcp.rumord.",
    ];
    for name in names {
        assert_eq!(texts(&snapshot, name, Rtype::SRV), all, "{name}");
    }
    let green = &all[..2];
    for name in [
        "green.web.service.rumord.",
        "_web._green.service.rumord.",
        "v-2.web.service.rumord.",
    ] {
        assert_eq!(texts(&snapshot, name, Rtype::SRV), green, "{name}");
    }
    let (response, _) = ask(&snapshot, "_web._tcp.service.rumord.", Rtype::SRV);
    let pair = |name: &str, ip: &str| (format!("{name}.node.rumord"), ip.to_owned());
    let expected = [
        pair("n1", "10.0.0.1"),
        pair("n2", "10.0.0.2"),
        pair("n3", "2001:db8::3"),
    ];
    assert_eq!(response.addresses(), expected.into());
}

#[test]
fn two_members_at_one_address_are_one_address_and_two_ports() {
    let mut snapshot = offering();
    snapshot.members[1].address = snapshot.members[0].address;
    assert_eq!(
        texts(&snapshot, "web.service.rumord.", Rtype::A),
        ["10.0.0.1"]
    );
    let services = texts(&snapshot, "web.service.rumord.", Rtype::SRV);
    assert_eq!(services.len(), 3);
}

#[test]
fn the_apex_has_soa_and_ns_records() {
    let snapshot = offering();
    let soa = "ns.rumord. hostmaster.rumord. 42 3600 600 86400 0";
    assert_eq!(texts(&snapshot, "rumord.", Rtype::SOA), [soa]);
    let (response, _) = ask(&snapshot, "rumord.", Rtype::NS);
    let record = &response.records()[0];
    let record = record
        .to_record::<Ns<_>>()
        .expect("readable")
        .expect("an NS");
    assert_eq!(record.data().nsdname().to_string(), "ns.rumord");
    let glue = ("ns.rumord".to_owned(), "10.0.0.1".to_owned());
    assert_eq!(response.addresses(), [glue].into());
    assert_eq!(texts(&snapshot, "ns.rumord.", Rtype::A), ["10.0.0.1"]);
}

/// Both negative responses carry the zone's SOA.
#[test]
fn nodata_is_distinguished_from_nxdomain() {
    let mut snapshot = offering();
    for member in [0, 1, 2, 3] {
        snapshot.members[member].status = Status::Dead;
    }
    let gone = "web.service.rumord.";
    for (name, kind) in [
        ("n1.node.rumord.", Rtype::AAAA),
        ("n1.node.rumord.", Rtype::SRV),
        ("n1.node.rumord.", Rtype::MX),
        ("_tcp.rumord.", Rtype::SRV),
        ("rumord.", Rtype::A),
        ("node.rumord.", Rtype::A),
        ("service.rumord.", Rtype::SRV),
        ("addr.rumord.", Rtype::A),
        ("_tcp.service.rumord.", Rtype::SRV),
        ("_green.service.rumord.", Rtype::SRV),
        // The service exists but has no healthy instance.
        (gone, Rtype::A),
        (gone, Rtype::SRV),
        ("green.web.service.rumord.", Rtype::A),
    ] {
        let (response, outcome) = ask(&snapshot, name, kind);
        assert_eq!(response.code(), OptRcode::NOERROR, "{name} {kind}");
        assert_eq!(outcome, DnsOutcome::NoData, "{name} {kind}");
        assert_eq!(response.counts(), [0, 1, 1], "{name} {kind}");
        has_authority(&response);
    }
    for kind in [Rtype::SRV, Rtype::A, Rtype::ANY] {
        let code = |snapshot: &Snapshot| ask(snapshot, "_web._tcp.service.rumord.", kind).0.code();
        assert_eq!(code(&snapshot), OptRcode::NXDOMAIN, "{kind}");
        assert_eq!(code(&offering()), OptRcode::NOERROR, "{kind}");
    }
    for name in [
        "n6.node.rumord.",
        "nobody.node.rumord.",
        "a.n1.node.rumord.",
        "other.service.rumord.",
        "red.web.service.rumord.",
        "_web._red.service.rumord.",
        "_other._tcp.service.rumord.",
        "n1.rumord.",
        "a.ns.rumord.",
        "0a000063.addr.rumord.",
        "0a00000.addr.rumord.",
        "+a000001.addr.rumord.",
        "\\255.node.rumord.",
    ] {
        let (response, outcome) = ask(&snapshot, name, Rtype::A);
        assert_eq!(response.code(), OptRcode::NXDOMAIN, "{name}");
        assert_eq!(outcome, DnsOutcome::NoName, "{name}");
        assert_eq!(response.counts(), [0, 1, 1], "{name}");
        has_authority(&response);
    }
}

fn has_authority(response: &Response) {
    let mut section = response
        .0
        .authority()
        .expect("readable")
        .limit_to_in::<Soa<_>>();
    let record = section.next().expect("one").expect("an SOA");
    assert_eq!(record.owner().to_string(), "rumord");
    assert!(response.0.header().aa());
}

#[test]
fn dotted_names_resolve_and_create_empty_non_terminals() {
    let mut snapshot = offering();
    snapshot.members[0].name = "db.eu".parse().expect("valid");
    let metadata = snapshot.members[0].metadata.as_mut().expect("it has some");
    Arc::make_mut(metadata).services = vec![
        service("api.v2", 80, &[("release", "1.7"), ("blue", "")]),
        service("web", 80, &[("c.d", "")]),
    ];
    for name in [
        "db.eu.node.rumord.",
        "api.v2.service.rumord.",
        "blue.api.v2.service.rumord.",
        "release-1.7.api.v2.service.rumord.",
        "c.d.web.service.rumord.",
    ] {
        assert_eq!(texts(&snapshot, name, Rtype::A), ["10.0.0.1"], "{name}");
    }
    for name in [
        "_api.v2._tcp.service.rumord.",
        "_api.v2._blue.service.rumord.",
    ] {
        let found = texts(&snapshot, name, Rtype::SRV);
        assert_eq!(found, ["1 1 80 db.eu.node.rumord"], "{name}");
    }
    for name in [
        "eu.node.rumord.",
        "v2.service.rumord.",
        "7.api.v2.service.rumord.",
        "d.web.service.rumord.",
        "v2._tcp.service.rumord.",
    ] {
        let (response, outcome) = ask(&snapshot, name, Rtype::A);
        assert_eq!(outcome, DnsOutcome::NoData, "{name} {}", response.code());
    }
    for name in [
        "u.node.rumord.",
        "2.service.rumord.",
        "1.7.web.service.rumord.",
        // One label with a dot in it is not two labels.
        "db\\.eu.node.rumord.",
        "api\\.v2.service.rumord.",
        "_api\\.v2._tcp.service.rumord.",
    ] {
        assert_eq!(
            ask(&snapshot, name, Rtype::A).1,
            DnsOutcome::NoName,
            "{name}"
        );
    }
}

#[test]
fn invalid_host_names_use_address_targets() {
    let mut snapshot = offering();
    snapshot.members[0].name = "a_b".parse().expect("valid");
    let (response, _) = ask(&snapshot, "_web._tcp.service.rumord.", Rtype::SRV);
    assert!(response.targets().contains("0a000001.addr.rumord"));
    let glue = ("0a000001.addr.rumord".to_owned(), "10.0.0.1".to_owned());
    assert!(response.addresses().contains(&glue));
    let v4 = texts(&snapshot, "0A000001.addr.rumord.", Rtype::A);
    assert_eq!(v4, ["10.0.0.1"]);
    let v6 = "20010db8000000000000000000000003.addr.rumord.";
    assert_eq!(texts(&snapshot, v6, Rtype::AAAA), ["2001:db8::3"]);
    assert_eq!(texts(&snapshot, "a_b.node.rumord.", Rtype::A), ["10.0.0.1"]);
}

#[test]
fn any_queries_get_a_minimal_response() {
    let snapshot = offering();
    let note = texts(&snapshot, "web.service.rumord.", Rtype::ANY);
    assert_eq!(note, ["\"RFC8482\" \"\""]);
    let (response, _) = ask(&snapshot, "other.service.rumord.", Rtype::ANY);
    assert_eq!(response.code(), OptRcode::NXDOMAIN);
}

#[test]
fn queries_outside_the_zone_are_refused() {
    let snapshot = offering();
    let transfer = question("rumord.", Rtype::AXFR, None);
    let mut chaos = question("version.bind.", Rtype::TXT, None);
    let last = chaos.len() - 1;
    chaos[last] = 3;
    for bytes in [
        question("example.org.", Rtype::A, None),
        question(".", Rtype::NS, None),
        question("notrumord.", Rtype::A, None),
        transfer,
        chaos,
    ] {
        let (response, outcome) = ask_raw(&snapshot, &bytes, UDP, 1);
        assert_eq!(response.code(), OptRcode::REFUSED);
        assert_eq!(outcome, DnsOutcome::Refused);
        assert_eq!(response.0.as_slice().len(), bytes.len(), "not a byte more");
        assert!(!response.0.header().aa());
    }
}

/// A node that has not joined cannot know that a name does not exist.
#[test]
fn an_unready_node_returns_servfail() {
    let mut snapshot = offering();
    for readiness in [Readiness::Joining, Readiness::Leaving] {
        snapshot.node.readiness = readiness;
        for name in ["web.service.rumord.", "other.service.rumord.", "rumord."] {
            let (response, outcome) = ask(&snapshot, name, Rtype::A);
            assert_eq!(response.code(), OptRcode::SERVFAIL, "{name}");
            assert_eq!(outcome, DnsOutcome::NotReady);
        }
        let (response, _) = ask(&snapshot, "example.org.", Rtype::A);
        assert_eq!(response.code(), OptRcode::REFUSED);
    }
}

#[test]
fn invalid_messages_are_rejected_or_ignored() {
    let snapshot = offering();
    let good = question("web.service.rumord.", Rtype::A, None);
    let with = |change: fn(&mut Vec<u8>)| {
        let mut bytes = good.clone();
        change(&mut bytes);
        bytes
    };
    let zone: Zone = "rumord".parse().expect("a zone");
    let view = View::of(&snapshot);
    let answer = |bytes: &[u8]| answer(bytes, Context::new(&zone, UDP), Catalog::of(&view), 1);
    for silent in [
        Vec::new(),
        good[..11].to_vec(),
        with(|bytes| bytes[2] |= 0x80),
    ] {
        let answer = answer(&silent);
        assert!(answer.bytes.is_none());
        assert_eq!(answer.outcome, DnsOutcome::Ignored);
    }
    let malformed: [fn(&mut Vec<u8>); 6] = [
        |bytes| bytes[5] = 0,
        |bytes| bytes[5] = 2,
        |bytes| bytes.truncate(20),
        // A label that overruns the message, and a pointer loop.
        |bytes| bytes[12] = 63,
        |bytes| bytes[12..14].copy_from_slice(&[0xc0, 12]),
        // An additional record that is not there.
        |bytes| bytes[11] = 1,
    ];
    for change in malformed {
        let answer = answer(&with(change));
        let bytes = answer.bytes.expect("it answers");
        assert_eq!(bytes.len(), 12, "a head alone");
        assert_eq!(bytes[3] & 15, Rcode::FORMERR.to_int());
        assert_eq!(answer.outcome, DnsOutcome::Malformed);
    }
    for opcode in [
        Opcode::NOTIFY,
        Opcode::UPDATE,
        Opcode::STATUS,
        Opcode::from_int(9),
    ] {
        let mut bytes = good.clone();
        bytes[2] = (bytes[2] & 0x87) | (opcode.to_int() << 3);
        let (response, outcome) = ask_raw(&snapshot, &bytes, UDP, 1);
        assert_eq!(response.code(), OptRcode::NOTIMP);
        assert_eq!(response.0.header().opcode(), opcode);
        assert_eq!(outcome, DnsOutcome::NotImplemented);
    }
}

#[test]
fn edns_is_answered_with_edns_and_a_later_version_with_badvers() {
    let snapshot = offering();
    let (response, outcome) = ask_raw(
        &snapshot,
        &question("web.service.rumord.", Rtype::A, Some((1, 4096))),
        UDP,
        1,
    );
    assert_eq!(response.code(), OptRcode::BADVERS);
    assert_eq!(response.counts(), [0, 0, 1]);
    assert_eq!(outcome, DnsOutcome::BadVersion);
    let plain = question("web.service.rumord.", Rtype::A, None);
    let (response, _) = ask_raw(&snapshot, &plain, UDP, 1);
    assert!(response.0.opt().is_none());
    let (response, _) = ask(&snapshot, "web.service.rumord.", Rtype::A);
    let opt = response.0.opt().expect("one");
    assert_eq!((opt.version(), opt.udp_payload_size()), (0, 1232));
    // Two OPT records are an error.
    let mut twice = question("web.service.rumord.", Rtype::A, Some((0, 4096)));
    let opt = twice[twice.len() - 11..].to_vec();
    twice.extend(opt);
    twice[11] = 2;
    let (response, _) = ask_raw(&snapshot, &twice, UDP, 1);
    assert_eq!(response.code(), OptRcode::FORMERR);
}

/// A snapshot in which `members` members with long names offer `web`.
fn large_cluster(members: u16) -> Snapshot {
    let mut snapshot = offering();
    let row = snapshot.members[0].clone();
    snapshot.members = (0..members)
        .map(|number| {
            let [high, low] = number.to_be_bytes();
            let mut row = row.clone();
            row.local = number == 0;
            row.name = format!("{}{number:05}", "n".repeat(58))
                .parse()
                .expect("valid");
            row.address = Some(([10, 1, high, low], 7480).into());
            row
        })
        .collect();
    snapshot.local = snapshot.members[0].name.clone();
    snapshot
}

/// Large responses must not be emptied, silently truncated or dropped (hashicorp/consul#1931,
/// hashicorp/consul#788, hashicorp/consul#17228).
#[test]
#[ignore = "slow"]
fn slow_large_responses_are_truncated_but_never_empty() {
    for members in [9, 100, 5000] {
        let snapshot = large_cluster(members);
        for kind in [Rtype::A, Rtype::SRV] {
            for (edns, bytes_max) in [
                (None, 512),
                (Some((0, 100)), 512),
                (Some((0, 1232)), 1232),
                (Some((0, u16::MAX)), DATAGRAM_BYTES_MAX),
            ] {
                let bytes = question("web.service.rumord.", kind, edns);
                let (response, outcome) = ask_raw(&snapshot, &bytes, UDP, 1);
                let [answers, _, additional] = response.counts();
                let length = response.0.as_slice().len();
                assert!(
                    length <= usize::from(bytes_max),
                    "{members} {kind} {length}"
                );
                assert!(answers > 0, "{members} {kind} {bytes_max}");
                let cut = answers < members;
                assert_eq!(
                    response.0.header().tc(),
                    cut,
                    "{members} {kind} {bytes_max}"
                );
                assert_eq!(outcome == DnsOutcome::Truncated, cut);
                matches_answers(&response);
                assert!(additional <= answers + u16::from(edns.is_some()));
            }
            let bytes = question("web.service.rumord.", kind, Some((0, 512)));
            let (response, outcome) = ask_raw(&snapshot, &bytes, TCP, 1);
            let [answers, _, _] = response.counts();
            assert!(!response.0.header().tc(), "a stream carries what there is");
            assert_eq!(outcome, DnsOutcome::Answered);
            let length = response.0.as_slice().len();
            assert!(answers == members || length > usize::from(STREAM_BYTES_MAX) - 200);
            assert!(length <= usize::from(STREAM_BYTES_MAX));
            matches_answers(&response);
        }
    }
}

#[test]
fn only_internal_clients_get_more_than_4096_bytes() {
    let mut snapshot = large_cluster(300);
    snapshot.members[1].address = Some(([192, 0, 2, 1], 7480).into());
    let bytes = question("web.service.rumord.", Rtype::A, Some((0, 8192)));
    for (client, is_internal) in [
        ("::ffff:127.0.0.1", true),
        ("172.17.0.2", true),
        ("fd00::1", true),
        ("192.0.2.1", true),
        ("192.0.2.2", false),
        ("2001:db8::1", false),
    ] {
        let sender = Client::new(Transport::Udp, client.parse().expect("an address"), None);
        let (response, _) = ask_raw(&snapshot, &bytes, sender, 1);
        assert_eq!(response.counts()[0] == 300, is_internal, "{client}");
    }
}

/// Asserts that every additional record belongs to an SRV target in the answer.
fn matches_answers(response: &Response) {
    let targets = response.targets();
    for (name, _) in response.addresses() {
        assert!(targets.contains(&name), "{name}");
    }
}

#[test]
fn records_are_shuffled_before_truncation() {
    let snapshot = large_cluster(100);
    let bytes = question("web.service.rumord.", Rtype::A, None);
    let mut seen = BTreeSet::new();
    let mut orders = BTreeSet::new();
    for seed in 0..50 {
        let (response, _) = ask_raw(&snapshot, &bytes, UDP, seed);
        let records = response.records();
        let first = &records[0];
        let first = first.to_record::<A>().expect("readable").expect("an A");
        orders.insert(first.data().to_string());
        seen.extend(response.texts());
    }
    assert!(orders.len() > 20, "{orders:?}");
    assert_eq!(seen.len(), 100, "all come in time");
}

#[test]
fn an_isolated_node_denies_only_record_types_of_what_it_serves() {
    let mut snapshot = offering();
    isolate(&mut snapshot);
    snapshot.members[3].status = Status::Dead;
    for (name, kind, code) in [
        ("web.service", Rtype::A, OptRcode::SERVFAIL),
        ("web.service", Rtype::AAAA, OptRcode::SERVFAIL),
        ("v-1.web.service", Rtype::SRV, OptRcode::SERVFAIL),
        ("_web._tcp.service", Rtype::SRV, OptRcode::SERVFAIL),
        ("green.web.service", Rtype::A, OptRcode::SERVFAIL),
        ("other.service", Rtype::A, OptRcode::SERVFAIL),
        ("n9.node", Rtype::A, OptRcode::SERVFAIL),
        ("db.service", Rtype::AAAA, OptRcode::NOERROR),
        ("db.service", Rtype::TXT, OptRcode::NOERROR),
    ] {
        let (response, _) = ask(&snapshot, &format!("{name}.rumord."), kind);
        assert_eq!(
            (response.code(), response.counts()[0]),
            (code, 0),
            "{name} {kind}"
        );
        assert_eq!(response.0.header().aa(), code != OptRcode::SERVFAIL);
    }
    assert_eq!(
        texts(&snapshot, "db.service.rumord.", Rtype::A),
        ["10.0.0.1"]
    );
    assert_eq!(texts(&snapshot, "n2.node.rumord.", Rtype::A), ["10.0.0.2"]);
}

#[test]
fn a_shortened_member_resolves_by_both_names() {
    let mut snapshot = offering();
    give_long_name(&mut snapshot.members[1]);
    for name in [LONG_NAME, snapshot.members[1].name.as_str()] {
        let name = format!("{name}.node.rumord.");
        assert_eq!(texts(&snapshot, &name, Rtype::A), ["10.0.0.2"]);
    }
    // A resolver that minimises query names (RFC 9156) would stop at NXDOMAIN.
    let (_, parent) = ask(&snapshot, "internal.node.rumord.", Rtype::A);
    assert_eq!(parent, DnsOutcome::NoData);
}

#[test]
fn a_tag_label_accepts_every_separator() {
    for tag in ["v-1", "v=1", "v:1"] {
        let name = format!("{tag}.web.service.rumord.");
        assert_eq!(texts(&offering(), &name, Rtype::A), ["10.0.0.2"]);
    }
}

#[test]
fn suspect_members_answer_only_if_no_others_remain() {
    let mut snapshot = offering();
    for member in &mut snapshot.members[..3] {
        member.status = Status::Dead;
    }
    assert_eq!(
        texts(&snapshot, "web.service.rumord.", Rtype::A),
        ["10.0.0.4"]
    );
}

#[test]
fn member_tags_are_text_records() {
    let found = texts(&offering(), "n2.node.rumord.", Rtype::TXT);
    assert_eq!(found, ["\"canary=\"", "\"zone=b\""]);
}

#[test]
fn reverse_lookups_answer_only_for_known_addresses() {
    let v6 = format!("3.{}8.B.D.0.1.0.0.2.ip6.arpa.", "0.".repeat(23));
    for (name, member) in [("2.0.0.10.IN-ADDR.arpa.", "n2"), (&v6, "n3")] {
        assert_eq!(
            texts(&offering(), name, Rtype::PTR),
            [format!("{member}.node.rumord.")]
        );
    }
    for name in [
        "9.0.0.10.in-addr.arpa.",
        "0.10.in-addr.arpa.",
        "3.ip6.arpa.",
    ] {
        assert_eq!(ask(&offering(), name, Rtype::PTR).1, DnsOutcome::Refused);
    }
}

#[test]
fn instances_have_their_own_addresses_and_weights() {
    let instance = |name, id, port| ServiceInstance::new(name, port).with_id(id);
    let instances = vec![
        instance("api", "a", 1).with_weight(7),
        instance("api", "b", 2)
            .with_weight(7)
            .with_health(Health::Warning, ""),
        instance("api", "c", 3).with_health(Health::Critical, ""),
        instance("api", "d", 4).with_address("192.0.2.1"),
        instance("api", "e", 5).with_address("a.example"),
        instance("sql", "f", 6).with_address("b.example"),
        instance("sql", "g", 7).with_address("c.example."),
    ];
    let metadata = initial_metadata(&Tags::new(), &ServiceSet::new(instances, Vec::new()));
    let mut snapshot = offering();
    snapshot.members[0].metadata = Some(Arc::new(metadata.expect("valid")));

    let (response, _) = ask(&snapshot, "api.service.rumord.", Rtype::SRV);
    let expected = [
        "1 1 2 n1.node.rumord",
        "1 1 4 c0000201.addr.rumord",
        "1 1 5 a.example",
        "1 7 1 n1.node.rumord",
    ];
    assert_eq!(response.texts(), expected);
    assert_eq!(response.counts(), [4, 0, 3], "two addresses and OPT");
    let found = |name, kind| texts(&snapshot, name, kind);
    assert_eq!(
        found("api.service.rumord.", Rtype::A),
        ["10.0.0.1", "192.0.2.1"]
    );
    assert_eq!(found("c0000201.addr.rumord.", Rtype::A), ["192.0.2.1"]);
    assert_eq!(
        found("1.2.0.192.in-addr.arpa.", Rtype::PTR),
        ["api.service.rumord."]
    );
    let alias = found("sql.service.rumord.", Rtype::A);
    assert!(
        alias == ["b.example."] || alias == ["c.example."],
        "{alias:?}"
    );
}
