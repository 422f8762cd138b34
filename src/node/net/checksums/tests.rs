//! Negotiation with current, version 1 and rolled-back peers.

use std::net::{IpAddr, Ipv4Addr};

use super::*;
use crate::member::{NodeId, NodeName, Record, Standing, Tags, Version, WireRange};
use crate::wire::{
    Age, Gossip, Join, List, PeriodPhase, Ping, ProbeSeq, RecordUpdate, Sender, Target,
};

const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 7480);
const NOW: Instant = Instant::from_nanos(1 << 40);
const LISTED: Generation = Generation(1);
const VERSION_1: WireRange = WireRange { min: 1, max: 1 };

fn cluster() -> ClusterTag {
    ClusterTag::of("default")
}

fn name() -> NodeName {
    "peer".parse().expect("valid")
}

fn metadata(wire: WireRange) -> Metadata {
    Metadata {
        generation: LISTED,
        node_id: NodeId(1),
        version: 0,
        address: PEER,
        tags: Tags::new(),
        services: Vec::new(),
        wire,
        maintenance: None,
    }
}

fn with_member(wire: WireRange) -> Checksums {
    let mut checksums = Checksums::new(cluster());
    checksums.update_members(&BTreeSet::new(), [(name().hash(), &metadata(wire))]);
    checksums
}

fn ping(generation: Generation) -> Vec<u8> {
    let member = name().hash();
    let ping = Ping {
        sender: Sender {
            member,
            generation,
            version: Version(1),
        },
        seq: ProbeSeq(1),
        target: Target { member, generation },
        period: PeriodPhase {
            period: 0,
            phase: 0,
        },
        gossip: Gossip::default(),
    };
    wire::encode(cluster(), &Message::Ping(ping))
}

fn join(range: WireRange) -> Vec<u8> {
    let record = Record {
        name: name(),
        standing: Standing::alive(LISTED, NodeId(1)),
        metadata: Some(metadata(range).into()),
    };
    let record = RecordUpdate {
        record: record.into(),
        version: Version(1),
        age: Age::default(),
        lease_left: Duration::ZERO,
    };
    wire::encode(
        cluster(),
        &Message::Join(Join {
            record,
            extensions: List::default(),
        }),
    )
}

fn checksummed(mut frame: Vec<u8>) -> Vec<u8> {
    wire::add_checksum(&mut frame);
    frame
}

/// Whether frames to the peer get a checksum. UDP and TCP must agree.
fn is_protected(checksums: &mut Checksums) -> bool {
    let (mut datagram, mut request) = (ping(LISTED), [ping(LISTED)]);
    checksums.protect_datagram(PEER, &mut datagram, NOW);
    checksums.protect_request(PEER, &mut request, NOW);
    assert_eq!(datagram, request[0]);
    wire::has_valid_checksum(cluster(), &datagram)
}

#[test]
fn only_peers_known_to_support_checksums_get_them() {
    assert!(is_protected(&mut with_member(WireRange::CURRENT)));
    assert!(!is_protected(&mut with_member(VERSION_1)));
    let mut unlisted = Checksums::new(cluster());
    assert!(!is_protected(&mut unlisted));
    assert!(unlisted.admit(PEER, &checksummed(ping(LISTED)), NOW));
    assert!(is_protected(&mut unlisted));
}

#[test]
fn only_another_generation_suspends_checksums() {
    let mut checksums = with_member(WireRange::CURRENT);
    assert!(checksums.admit(PEER, &ping(LISTED), NOW));
    assert!(is_protected(&mut checksums));
    assert!(checksums.admit(PEER, &ping(Generation(2)), NOW));
    assert!(!is_protected(&mut checksums));
    assert!(checksums.admit(PEER, &checksummed(ping(Generation(2))), NOW));
    assert!(is_protected(&mut checksums));
}

#[test]
fn only_timer_pings_to_a_silent_member_are_copied() {
    let mut checksums = with_member(WireRange::CURRENT);
    let probe = [Transmit::Datagram {
        to: PEER,
        payload: ping(LISTED),
    }];
    let send = |checksums: &mut Checksums, timer_output: &[Transmit], step: u32| {
        let now = NOW + COPY_INTERVAL * step;
        checksums.note_probes(timer_output, now);
        checksums.protect_datagram(PEER, &mut ping(LISTED), now)
    };
    assert_eq!(send(&mut checksums, &probe, 0), None);
    assert_eq!(send(&mut checksums, &[], 1), None, "requested by a peer");
    assert_eq!(send(&mut checksums, &probe, 1), Some(ping(LISTED)));
    assert_eq!(send(&mut checksums, &probe, 1), None, "too soon");
    checksums.admit(PEER, &ping(LISTED), NOW + COPY_INTERVAL);
    assert_eq!(send(&mut checksums, &probe, 2), None, "no longer silent");
}

#[test]
fn a_copy_is_dropped_even_after_a_corrupt_original() {
    for bit in 0..ping(LISTED).len() * 8 {
        let mut checksums = with_member(WireRange::CURRENT);
        let mut original = checksummed(ping(LISTED));
        original[bit / 8] ^= 1 << (bit % 8);
        checksums.admit(PEER, &original, NOW);
        assert!(!checksums.admit(PEER, &ping(LISTED), NOW), "bit {bit}");
    }
}

#[test]
fn a_join_has_no_checksum_and_a_reply_follows_its_request() {
    let mut checksums = with_member(WireRange::CURRENT);
    let mut request = [join(WireRange::CURRENT)];
    checksums.protect_request(PEER, &mut request, NOW);
    assert_eq!(request[0], join(WireRange::CURRENT));
    for (request, expected) in [
        (join(WireRange::CURRENT), true),
        (join(VERSION_1), false),
        (checksummed(ping(LISTED)), true),
        (ping(LISTED), false),
    ] {
        let mut reply = [ping(LISTED)];
        checksums.note_request(StreamId(1), &request);
        checksums.protect_reply(StreamId(1), &mut reply);
        assert_eq!(wire::has_valid_checksum(cluster(), &reply[0]), expected);
        checksums.forget_stream(StreamId(1));
    }
}
