//! Questions and answers, as bytes and over sockets.

mod serving;

use std::collections::BTreeSet;
use std::sync::Arc;

use domain::base::iana::{Class, Opcode, OptRcode, Rcode, Rtype};
use domain::base::name::ParsedName;
use domain::base::{Message, MessageBuilder, Name, ParsedRecord};
use domain::rdata::{A, Aaaa, AllRecordData, Ns, Soa, Srv};

use super::answer::{Carrier, DATAGRAM_BYTES_MAX, STREAM_BYTES_MAX, answer};
use super::zone::Zone;
use crate::daemon::catalog::Catalog;
use crate::daemon::catalog::tests::{LONG_NAME, give_long_name, isolate, offering, service};
use crate::daemon::telemetry::DnsOutcome;
use crate::member::Status;
use crate::node::{Readiness, Snapshot};

/// The bytes of a question, with EDNS of this version and size if wished.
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

/// An answer, read by the library.
struct Heard(Message<Vec<u8>>);

impl Heard {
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
        let text = |record: ParsedRecord<'_, Vec<u8>>| {
            assert_eq!(record.ttl().as_secs(), 0);
            let record = record.into_any_record::<AllRecordData<_, ParsedName<_>>>();
            record.expect("readable").data().to_string()
        };
        let mut texts: Vec<_> = self.records().into_iter().map(text).collect();
        texts.sort();
        texts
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

fn ask_of(shown: &Snapshot, bytes: &[u8], carrier: Carrier, seed: u64) -> (Heard, DnsOutcome) {
    let zone: Zone = "rumord".parse().expect("a zone");
    let answer = answer(bytes, carrier, &zone, Catalog::of(shown), seed);
    let bytes = answer.bytes.expect("it answers");
    let message = Message::from_octets(bytes).expect("a message");
    assert!(message.header().qr());
    assert_eq!(message.header().id(), 0x1234);
    (Heard(message), answer.outcome)
}

/// Asks by a datagram that allows for enough.
fn ask(shown: &Snapshot, name: &str, kind: Rtype) -> (Heard, DnsOutcome) {
    let bytes = question(name, kind, Some((0, 4096)));
    ask_of(shown, &bytes, Carrier::Datagram, 1)
}

fn texts(shown: &Snapshot, name: &str, kind: Rtype) -> Vec<String> {
    let (heard, outcome) = ask(shown, name, kind);
    assert_eq!(heard.code(), OptRcode::NOERROR, "{name}");
    assert_eq!(outcome, DnsOutcome::Answered, "{name}");
    assert!(heard.0.header().aa(), "{name}");
    heard.texts()
}

#[test]
fn members_have_addresses_whatever_their_status() {
    let shown = offering();
    assert_eq!(texts(&shown, "n1.node.rumord.", Rtype::A), ["10.0.0.1"]);
    assert_eq!(texts(&shown, "N1.NODE.Rumord.", Rtype::A), ["10.0.0.1"]);
    let v6 = texts(&shown, "n3.node.rumord.", Rtype::AAAA);
    assert_eq!(v6, ["2001:db8::3"]);
    for (name, ip) in [("n4", "10.0.0.4"), ("n5", "10.0.0.5"), ("n7", "10.0.0.7")] {
        let name = format!("{name}.node.rumord.");
        assert_eq!(texts(&shown, &name, Rtype::A), [ip], "{name}");
    }
}

/// Consul's clients may name the datacenter, which is the cluster.
#[test]
fn the_cluster_may_stand_behind() {
    let shown = offering();
    for name in [
        "n1.node",
        "web.service",
        "_web._tcp.service",
        "0a000001.addr",
    ] {
        for kind in [Rtype::A, Rtype::SRV] {
            let [short, long] = ["", ".Default"].map(|cluster| {
                let (heard, outcome) = ask(&shown, &format!("{name}{cluster}.rumord."), kind);
                let texts = heard.texts();
                (outcome, texts.len())
            });
            assert_eq!(short, long, "{name} {kind}");
        }
    }
    let (_, outcome) = ask(&shown, "default.rumord.", Rtype::A);
    assert_eq!(outcome, DnsOutcome::NoData);
    for name in ["web.default.rumord.", "web.service.other.rumord."] {
        let (_, outcome) = ask(&shown, name, Rtype::A);
        assert_eq!(outcome, DnsOutcome::NoName, "{name}");
    }
}

#[test]
fn services_are_their_ready_members() {
    let shown = offering();
    let v4 = ["10.0.0.1", "10.0.0.2"];
    assert_eq!(texts(&shown, "web.service.rumord.", Rtype::A), v4);
    let v6 = texts(&shown, "WEB.service.rumord.", Rtype::AAAA);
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
    ];
    for name in names {
        assert_eq!(texts(&shown, name, Rtype::SRV), all, "{name}");
    }
    let green = &all[..2];
    for name in [
        "green.web.service.rumord.",
        "_web._green.service.rumord.",
        "v-2.web.service.rumord.",
    ] {
        assert_eq!(texts(&shown, name, Rtype::SRV), green, "{name}");
    }
    let (heard, _) = ask(&shown, "_web._tcp.service.rumord.", Rtype::SRV);
    let pair = |name: &str, ip: &str| (format!("{name}.node.rumord"), ip.to_owned());
    let expected = [
        pair("n1", "10.0.0.1"),
        pair("n2", "10.0.0.2"),
        pair("n3", "2001:db8::3"),
    ];
    assert_eq!(heard.addresses(), expected.into());
}

#[test]
fn two_members_at_one_address_are_one_address_and_two_ports() {
    let mut shown = offering();
    shown.members[1].address = shown.members[0].address;
    assert_eq!(texts(&shown, "web.service.rumord.", Rtype::A), ["10.0.0.1"]);
    let services = texts(&shown, "web.service.rumord.", Rtype::SRV);
    assert_eq!(services.len(), 3);
}

#[test]
fn the_zone_itself_has_an_authority_and_a_name_server() {
    let shown = offering();
    let soa = "ns.rumord. hostmaster.rumord. 42 3600 600 86400 0";
    assert_eq!(texts(&shown, "rumord.", Rtype::SOA), [soa]);
    let (heard, _) = ask(&shown, "rumord.", Rtype::NS);
    let record = &heard.records()[0];
    let record = record
        .to_record::<Ns<_>>()
        .expect("readable")
        .expect("an NS");
    assert_eq!(record.data().nsdname().to_string(), "ns.rumord");
    let glue = ("ns.rumord".to_owned(), "10.0.0.1".to_owned());
    assert_eq!(heard.addresses(), [glue].into());
    assert_eq!(texts(&shown, "ns.rumord.", Rtype::A), ["10.0.0.1"]);
}

/// A name without data is told from no name, and both have the zone's authority with them.
#[test]
fn no_data_and_no_name_are_kept_apart() {
    let mut shown = offering();
    for member in [0, 1, 2] {
        shown.members[member].status = Status::Dead;
    }
    let gone = "web.service.rumord.";
    for (name, kind) in [
        ("n1.node.rumord.", Rtype::AAAA),
        ("n1.node.rumord.", Rtype::SRV),
        ("n1.node.rumord.", Rtype::TXT),
        ("rumord.", Rtype::A),
        ("node.rumord.", Rtype::A),
        ("service.rumord.", Rtype::SRV),
        ("addr.rumord.", Rtype::A),
        ("_tcp.service.rumord.", Rtype::SRV),
        ("_green.service.rumord.", Rtype::SRV),
        ("_web._tcp.service.rumord.", Rtype::A),
        // It is offered, but by nobody who is ready.
        (gone, Rtype::A),
        (gone, Rtype::SRV),
        ("_web._tcp.service.rumord.", Rtype::SRV),
        ("green.web.service.rumord.", Rtype::A),
    ] {
        let (heard, outcome) = ask(&shown, name, kind);
        assert_eq!(heard.code(), OptRcode::NOERROR, "{name} {kind}");
        assert_eq!(outcome, DnsOutcome::NoData, "{name} {kind}");
        assert_eq!(heard.counts(), [0, 1, 1], "{name} {kind}");
        has_authority(&heard);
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
        let (heard, outcome) = ask(&shown, name, Rtype::A);
        assert_eq!(heard.code(), OptRcode::NXDOMAIN, "{name}");
        assert_eq!(outcome, DnsOutcome::NoName, "{name}");
        assert_eq!(heard.counts(), [0, 1, 1], "{name}");
        has_authority(&heard);
    }
}

fn has_authority(heard: &Heard) {
    let mut section = heard
        .0
        .authority()
        .expect("readable")
        .limit_to_in::<Soa<_>>();
    let record = section.next().expect("one").expect("an SOA");
    assert_eq!(record.owner().to_string(), "rumord");
    assert!(heard.0.header().aa());
}

#[test]
fn dots_in_names_and_tags_are_found_and_make_names_between() {
    let mut shown = offering();
    shown.members[0].name = "db.eu".parse().expect("valid");
    let metadata = shown.members[0].metadata.as_mut().expect("it has some");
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
        assert_eq!(texts(&shown, name, Rtype::A), ["10.0.0.1"], "{name}");
    }
    for name in [
        "_api.v2._tcp.service.rumord.",
        "_api.v2._blue.service.rumord.",
    ] {
        let found = texts(&shown, name, Rtype::SRV);
        assert_eq!(found, ["1 1 80 db.eu.node.rumord"], "{name}");
    }
    for name in [
        "eu.node.rumord.",
        "v2.service.rumord.",
        "7.api.v2.service.rumord.",
        "d.web.service.rumord.",
        "v2._tcp.service.rumord.",
    ] {
        let (heard, outcome) = ask(&shown, name, Rtype::A);
        assert_eq!(outcome, DnsOutcome::NoData, "{name} {}", heard.code());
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
        assert_eq!(ask(&shown, name, Rtype::A).1, DnsOutcome::NoName, "{name}");
    }
}

#[test]
fn members_that_are_no_hosts_are_targets_by_their_address() {
    let mut shown = offering();
    shown.members[0].name = "a_b".parse().expect("valid");
    let (heard, _) = ask(&shown, "_web._tcp.service.rumord.", Rtype::SRV);
    assert!(heard.targets().contains("0a000001.addr.rumord"));
    let glue = ("0a000001.addr.rumord".to_owned(), "10.0.0.1".to_owned());
    assert!(heard.addresses().contains(&glue));
    let v4 = texts(&shown, "0A000001.addr.rumord.", Rtype::A);
    assert_eq!(v4, ["10.0.0.1"]);
    let v6 = "20010db8000000000000000000000003.addr.rumord.";
    assert_eq!(texts(&shown, v6, Rtype::AAAA), ["2001:db8::3"]);
    assert_eq!(texts(&shown, "a_b.node.rumord.", Rtype::A), ["10.0.0.1"]);
}

#[test]
fn any_gets_a_note_only() {
    let shown = offering();
    let note = texts(&shown, "web.service.rumord.", Rtype::ANY);
    assert_eq!(note, ["\"RFC8482\" \"\""]);
    let (heard, _) = ask(&shown, "other.service.rumord.", Rtype::ANY);
    assert_eq!(heard.code(), OptRcode::NXDOMAIN);
}

#[test]
fn what_is_not_of_the_zone_is_refused() {
    let shown = offering();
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
        let (heard, outcome) = ask_of(&shown, &bytes, Carrier::Datagram, 1);
        assert_eq!(heard.code(), OptRcode::REFUSED);
        assert_eq!(outcome, DnsOutcome::Refused);
        assert_eq!(heard.0.as_slice().len(), bytes.len(), "not a byte more");
        assert!(!heard.0.header().aa());
    }
}

/// Before a node knows its cluster, no name is known not to be.
#[test]
fn who_does_not_know_the_cluster_fails() {
    let mut shown = offering();
    for readiness in [Readiness::Joining, Readiness::Leaving, Readiness::Forgotten] {
        shown.node.readiness = readiness;
        for name in ["web.service.rumord.", "other.service.rumord.", "rumord."] {
            let (heard, outcome) = ask(&shown, name, Rtype::A);
            assert_eq!(heard.code(), OptRcode::SERVFAIL, "{name}");
            assert_eq!(outcome, DnsOutcome::NotReady);
        }
        let (heard, _) = ask(&shown, "example.org.", Rtype::A);
        assert_eq!(heard.code(), OptRcode::REFUSED);
    }
}

#[test]
fn what_is_no_question_gets_the_right_refusal_or_none() {
    let shown = offering();
    let good = question("web.service.rumord.", Rtype::A, None);
    let with = |change: fn(&mut Vec<u8>)| {
        let mut bytes = good.clone();
        change(&mut bytes);
        bytes
    };
    let zone: Zone = "rumord".parse().expect("a zone");
    let answer = |bytes: &[u8]| answer(bytes, Carrier::Datagram, &zone, Catalog::of(&shown), 1);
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
        // A label that goes on behind the end, and a pointer to itself.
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
        let (heard, outcome) = ask_of(&shown, &bytes, Carrier::Datagram, 1);
        assert_eq!(heard.code(), OptRcode::NOTIMP);
        assert_eq!(heard.0.header().opcode(), opcode);
        assert_eq!(outcome, DnsOutcome::NotImplemented);
    }
}

#[test]
fn edns_is_answered_with_edns_and_a_later_version_with_badvers() {
    let shown = offering();
    let (heard, outcome) = ask_of(
        &shown,
        &question("web.service.rumord.", Rtype::A, Some((1, 4096))),
        Carrier::Datagram,
        1,
    );
    assert_eq!(heard.code(), OptRcode::BADVERS);
    assert_eq!(heard.counts(), [0, 0, 1]);
    assert_eq!(outcome, DnsOutcome::BadVersion);
    let plain = question("web.service.rumord.", Rtype::A, None);
    let (heard, _) = ask_of(&shown, &plain, Carrier::Datagram, 1);
    assert!(heard.0.opt().is_none());
    let (heard, _) = ask(&shown, "web.service.rumord.", Rtype::A);
    let opt = heard.0.opt().expect("one");
    assert_eq!((opt.version(), opt.udp_payload_size()), (0, 1232));
    // Two of them are none.
    let mut twice = question("web.service.rumord.", Rtype::A, Some((0, 4096)));
    let opt = twice[twice.len() - 11..].to_vec();
    twice.extend(opt);
    twice[11] = 2;
    let (heard, _) = ask_of(&shown, &twice, Carrier::Datagram, 1);
    assert_eq!(heard.code(), OptRcode::FORMERR);
}

/// A table in which so many members with long names offer `web`.
fn crowd(members: u16) -> Snapshot {
    let mut shown = offering();
    let row = shown.members[0].clone();
    shown.members = (0..members)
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
    shown.local = shown.members[0].name.clone();
    shown
}

/// hashicorp/consul#1931, hashicorp/consul#788, hashicorp/consul#17228: answers were cut to
/// nothing, without a sign, or not sent at all where they passed what TCP carries.
#[test]
fn what_does_not_fit_is_cut_and_said_so_but_never_all_of_it() {
    for members in [9, 100, 5000] {
        let shown = crowd(members);
        for kind in [Rtype::A, Rtype::SRV] {
            for (edns, bytes_max) in [
                (None, 512),
                (Some((0, 100)), 512),
                (Some((0, 1232)), 1232),
                (Some((0, u16::MAX)), DATAGRAM_BYTES_MAX),
            ] {
                let bytes = question("web.service.rumord.", kind, edns);
                let (heard, outcome) = ask_of(&shown, &bytes, Carrier::Datagram, 1);
                let [answers, _, additional] = heard.counts();
                let length = heard.0.as_slice().len();
                assert!(
                    length <= usize::from(bytes_max),
                    "{members} {kind} {length}"
                );
                assert!(answers > 0, "{members} {kind} {bytes_max}");
                let cut = answers < members;
                assert_eq!(heard.0.header().tc(), cut, "{members} {kind} {bytes_max}");
                assert_eq!(outcome == DnsOutcome::Truncated, cut);
                matches_answers(&heard);
                assert!(additional <= answers + u16::from(edns.is_some()));
            }
            let bytes = question("web.service.rumord.", kind, Some((0, 512)));
            let (heard, outcome) = ask_of(&shown, &bytes, Carrier::Stream, 1);
            let [answers, _, _] = heard.counts();
            assert!(!heard.0.header().tc(), "a stream carries what there is");
            assert_eq!(outcome, DnsOutcome::Answered);
            let length = heard.0.as_slice().len();
            assert!(answers == members || length > usize::from(STREAM_BYTES_MAX) - 200);
            assert!(length <= usize::from(STREAM_BYTES_MAX));
            matches_answers(&heard);
        }
    }
}

/// Every further record is the address of a target that was told.
fn matches_answers(heard: &Heard) {
    let targets = heard.targets();
    for (name, _) in heard.addresses() {
        assert!(targets.contains(&name), "{name}");
    }
}

#[test]
fn the_order_and_what_is_cut_change_from_answer_to_answer() {
    let shown = crowd(100);
    let bytes = question("web.service.rumord.", Rtype::A, None);
    let mut seen = BTreeSet::new();
    let mut orders = BTreeSet::new();
    for seed in 0..50 {
        let (heard, _) = ask_of(&shown, &bytes, Carrier::Datagram, seed);
        let records = heard.records();
        let first = &records[0];
        let first = first.to_record::<A>().expect("readable").expect("an A");
        orders.insert(first.data().to_string());
        seen.extend(heard.texts());
    }
    assert!(orders.len() > 20, "{orders:?}");
    assert_eq!(seen.len(), 100, "all come in time");
}

#[test]
fn servfail_replaces_nodata_only_when_isolation_is_the_cause() {
    let mut shown = offering();
    isolate(&mut shown);
    for (name, kind, code) in [
        ("web.service", Rtype::A, OptRcode::SERVFAIL),
        ("web.service", Rtype::AAAA, OptRcode::SERVFAIL),
        ("v-1.web.service", Rtype::SRV, OptRcode::SERVFAIL),
        ("_web._tcp.service", Rtype::SRV, OptRcode::SERVFAIL),
        // The IPv4 instances with this tag are suspect, dead or in maintenance.
        ("green.web.service", Rtype::A, OptRcode::NOERROR),
        ("web.service", Rtype::TXT, OptRcode::NOERROR),
        ("other.service", Rtype::A, OptRcode::NXDOMAIN),
    ] {
        let (heard, _) = ask(&shown, &format!("{name}.rumord."), kind);
        assert_eq!(
            (heard.code(), heard.counts()[0]),
            (code, 0),
            "{name} {kind}"
        );
        assert_eq!(heard.0.header().aa(), code != OptRcode::SERVFAIL);
    }
    assert_eq!(texts(&shown, "db.service.rumord.", Rtype::A), ["10.0.0.1"]);
    assert_eq!(texts(&shown, "n2.node.rumord.", Rtype::A), ["10.0.0.2"]);
}

#[test]
fn a_shortened_member_resolves_by_both_names() {
    let mut shown = offering();
    give_long_name(&mut shown.members[1]);
    for name in [LONG_NAME, shown.members[1].name.as_str()] {
        let name = format!("{name}.node.rumord.");
        assert_eq!(texts(&shown, &name, Rtype::A), ["10.0.0.2"]);
    }
    // A resolver that minimises query names (RFC 9156) would stop at NXDOMAIN.
    let (_, parent) = ask(&shown, "internal.node.rumord.", Rtype::A);
    assert_eq!(parent, DnsOutcome::NoData);
}

#[test]
fn a_tag_label_accepts_every_separator() {
    for tag in ["v-1", "v=1", "v:1"] {
        let name = format!("{tag}.web.service.rumord.");
        assert_eq!(texts(&offering(), &name, Rtype::A), ["10.0.0.2"]);
    }
}
