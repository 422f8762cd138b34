//! Golden encodings and malformed input.

use super::*;
use std::sync::Arc;
use std::time::Duration;

use zeroize::Zeroizing;

use crate::member::{
    Delivery, EVENT_PAYLOAD_BYTES_MAX, EventKey, EventName, Generation, Incarnation, KEY_BYTES,
    Key, Keyring, KeyringChange, METADATA_BYTES_MAX, METADATA_ENTRIES_MAX, MaintenanceWindow,
    Metadata, NameHash, NodeId, Record, Service, Status, StatusClaim, Tags, Version, WireRange,
};

const SENDER_GENERATION: Generation = Generation(1_764_516_000);

fn cluster() -> ClusterTag {
    ClusterTag::of("default")
}

fn sender() -> Sender {
    let name: crate::member::NodeName = "n1".parse().expect("valid");
    Sender {
        member: name.hash(),
        generation: SENDER_GENERATION,
        version: Version(345),
    }
}

fn record() -> RecordUpdate {
    let claim = StatusClaim {
        incarnation: Incarnation(2),
        status: Status::Suspect,
        ..StatusClaim::alive(SENDER_GENERATION, NodeId(0x0102_0304_0506_0708))
    };
    let metadata = Metadata {
        generation: claim.generation,
        node_id: claim.node_id,
        version: 3,
        address: "10.0.0.1:7480".parse().expect("valid"),
        tags: Tags::from([("zone".into(), "a".into())]).into(),
        services: vec![Service {
            name: "web".parse().expect("valid"),
            port: 8080,
            tags: Tags::new(),
        }],
        wire: WireRange { min: 1, max: 1 },
        maintenance: Some(MaintenanceWindow {
            length: Duration::from_secs(60),
            reason: "deploy".into(),
        }),
    };
    RecordUpdate {
        record: Record {
            name: "n1".parse().expect("valid"),
            claim,
            metadata: Some(metadata.into()),
        }
        .into(),
        version: Version(345),
        age: Age(0),
        window_left: Duration::from_millis(59_500),
    }
}

fn status_update() -> StatusUpdate {
    StatusUpdate::of(sender().member, &record().record.claim, Age(7))
}

fn announcement() -> Announcement {
    let told = record();
    Announcement {
        name: told.record.name.clone(),
        claim: told.record.claim,
        version: told.version,
        age: Age(0),
        address: "10.0.0.1:7480".parse().expect("valid"),
        digest: MetadataDigest {
            version: 3,
            bytes: 65_000,
            hash: 0x0102_0304_0506_0708,
        },
        holder: sender().member,
    }
}

fn gossip() -> Gossip {
    Gossip {
        fingerprint: Fingerprint(0x9f86_d081_884c_7d65),
        flags: Flags { quiet: true },
        updates: vec![
            Update::Status(status_update()),
            Update::Record(record()),
            Update::Announced(announcement()),
        ]
        .into(),
        heartbeats: vec![HeartbeatEntry {
            member: NameHashHigh::of(sender().member),
            generation: GenerationLow::of(SENDER_GENERATION),
            version: VersionLow::of(Version(250)),
            age: Centiseconds(42),
        }]
        .into(),
        holders: Holders::Some(HolderMap {
            members: 300,
            wish: Wish {
                left: Centiseconds(1000),
                pause: Centiseconds(20),
            },
            places: HolderPlaces::Missing(vec![4, 260].into()),
        }),
        extensions: vec![Extension {
            tag: 300,
            bytes: vec![1, 2].into(),
        }]
        .into(),
    }
}

fn period() -> PeriodPhase {
    PeriodPhase {
        period: 345,
        phase: 0x8000,
    }
}

/// One message of every kind.
fn messages() -> Vec<Message> {
    let target = Target {
        member: sender().member,
        generation: SENDER_GENERATION,
    };
    let seq = ProbeSeq(0xdead_beef);
    let mut messages = vec![
        Message::Ping(Ping {
            sender: sender(),
            seq,
            target,
            period: period(),
            gossip: gossip(),
        }),
        Message::Ack(Ack {
            sender: sender(),
            seq,
            period: period(),
            gossip: Gossip::default(),
        }),
        Message::PingReq(PingReq {
            sender: sender(),
            seq,
            target,
            gossip: Gossip::default(),
        }),
        Message::Nack(Nack {
            sender: sender(),
            seq,
            miss_rate: MissRate::from_share(0.5),
            answered: Centiseconds::UNKNOWN,
            extensions: List::default(),
        }),
        Message::RelayedAck(RelayedAck {
            sender: sender(),
            seq,
            extensions: List::default(),
        }),
        Message::WrongTarget(WrongTarget {
            sender: sender(),
            seq,
            updates: List::default(),
        }),
        Message::News(News {
            sender: sender(),
            gossip: gossip(),
        }),
    ];
    messages.extend(messages_of_an_exchange());
    messages.extend(messages_of_a_join());
    messages.extend(messages_of_events());
    messages.extend(messages_of_keys());
    messages
}

fn user_event() -> UserEvent {
    UserEvent {
        origin: "n1".parse().expect("valid"),
        generation: SENDER_GENERATION,
        delivery: Delivery::AtLeastOnce,
        sequence: 7,
        key: Some(EventKey([0xab; 16])),
        unix_ms: 1_764_516_000_123,
        name: EventName::new("deploy").expect("valid"),
        payload: b"v1".to_vec(),
    }
}

fn messages_of_events() -> [Message; 5] {
    let event = Arc::new(user_event());
    let head = EventHead::at(&event.event_ref());
    let span = EventSpan {
        origin: head.origin,
        generation: head.generation,
        delivery: Delivery::AtMostOnce,
        first: 3,
        last: 300,
    };
    let told = |hop, collects, what| GossipedEvent {
        hop,
        collects,
        what,
    };
    let set = |who| AckSet { head, who };
    [
        Message::Events(Events {
            sender: sender(),
            asked: vec![head].into(),
            items: vec![
                told(1, true, EventContent::Whole(Arc::clone(&event))),
                told(255, false, EventContent::Announced(event.event_ref())),
            ]
            .into(),
        }),
        Message::EventAcks(EventAcks {
            sender: sender(),
            own: vec![head].into(),
            sets: vec![
                set(AckHolders::Places {
                    table: Fingerprint(0x9f86_d081_884c_7d65),
                    holders: Holders::All,
                }),
                set(AckHolders::Names(
                    vec![(head.origin, GenerationLow::of(SENDER_GENERATION))].into(),
                )),
            ]
            .into(),
        }),
        Message::EventHeads(EventHeads {
            sender: sender(),
            heads: vec![head].into(),
            asks: true,
        }),
        Message::EventPull(EventPull {
            sender: sender(),
            wanted: vec![span].into(),
        }),
        Message::EventValues(EventValues {
            sender: sender(),
            events: vec![event].into(),
            kept: vec![span].into(),
            last: true,
        }),
    ]
}

fn messages_of_an_exchange() -> [Message; 3] {
    [
        Message::Digest(Digest {
            sender: sender(),
            ask: Ask(0xdead_beef),
            cookie: Some(Cookie(0x1122_3344_5566_7788)),
            salt: Salt(0x0102_0304_0506_0708),
            summary: Summary::Buckets(vec![BucketSum(0x0a0b), BucketSum(0)].into()),
            extensions: List::default(),
        }),
        Message::Difference(Difference {
            sender: sender(),
            ask: Ask(0xdead_beef),
            place: Place { part: 1, of: 3 },
            cookie: Cookie(0x1122_3344_5566_7788),
            advice: Advice::ProveAddress,
            adopted: 2,
            buckets: vec![Bucket {
                number: 511,
                ids: vec![ShortId(0x0a0b_0c0d)].into(),
            }]
            .into(),
            wanted: vec![ShortId(7)].into(),
            records: vec![record()].into(),
            extensions: List::default(),
        }),
        Message::Delta(Delta {
            sender: sender(),
            ask: Ask(0xdead_beef),
            cookie: None,
            salt: Salt(0x0102_0304_0506_0708),
            wanted: vec![ShortId(0x0a0b_0c0d)].into(),
            records: vec![record()].into(),
            last: true,
            extensions: List::default(),
        }),
    ]
}

fn messages_of_a_join() -> [Message; 7] {
    [
        Message::Join(Join {
            record: record(),
            extensions: List::default(),
        }),
        Message::Table(Table {
            sender: sender(),
            records: vec![record()].into(),
            last: true,
        }),
        Message::Busy(Busy {
            others: vec!["10.0.0.1:7480".parse().expect("valid")].into(),
            extensions: List::default(),
        }),
        Message::Refused(Refused {
            reason: RefusalCode::NAME_CONFLICT,
            holder: vec![record()].into(),
        }),
        Message::Superseded(Superseded {
            generation: SENDER_GENERATION,
        }),
        Message::Pull(Pull {
            sender: sender(),
            member: sender().member,
            generation: SENDER_GENERATION,
            node_id: NodeId(0x0102_0304_0506_0708),
            digest: announcement().digest,
        }),
        Message::Values(Values {
            sender: sender(),
            records: vec![record()].into(),
        }),
    ]
}

/// A keyring with a primary key and a removed key.
fn ring() -> Keyring {
    let key = |n: u8| Key::new(Zeroizing::new([n; KEY_BYTES]));
    let author = sender().member;
    let mut ring = Keyring::of_file(&[key(1), key(2)]).expect("two keys");
    let remove = KeyringChange::Remove(key(2).id());
    ring.change(&remove, author).expect("it is not in use");
    ring
}

fn messages_of_keys() -> [Message; 2] {
    [
        Message::KeyringPush(KeyringPush {
            sender: sender(),
            ring: ring(),
            asks: true,
        }),
        Message::KeyringSummary(KeyringSummary::of(sender(), &ring())),
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Sender, status update and record as they appear in several messages.
const SENDER_HEX: &str = "65c45503cfc8c4f7fca0602c69fb5901";
const STATUS_HEX: &str = "65c45503cfc8c4f7fca0602c69070802000107";
const RECORD_HEX: &str = "026e31fca0602c690001020304050607080201fb590101030\
                          00a000001fb381d01047a6f6e6501610103776562\
                          1f9000010101fb60ea066465706c6f79fb6ce800";
const DIGEST_HEX: &str = "03fbe8fd0102030405060708";
const ANNOUNCEMENT_HEX: &str = "026e31fca0602c690001020304050607080201fb590100\
                                000a000001fb381d03fbe8fd010203040506070865c45503cf\
                                c8c4f7";
const HEAD_HEX: &str = "65c45503cfc8c4f7fca0602c690107";
const SPAN_HEX: &str = "65c45503cfc8c4f7fca0602c690003fb2c01";
const EVENT_HEX: &str = "026e31fca0602c69010701abababababababababababababababab\
                         fd7b7159d59a010000066465706c6f79027631";
const EMPTY_GOSSIP_HEX: &str = "00000000000000000000000000";

#[test]
fn golden_bytes() {
    let record = RECORD_HEX.replace(' ', "");
    let announced = ANNOUNCEMENT_HEX.replace(' ', "");
    let gossip = format!(
        "9f86d081884c7d65010301{STATUS_HEX}00{record}02{announced}0165c4550360a000fa002a\
         02fb2c0103e80014010204fb040101fb2c01020102"
    );
    let frame = |kind: &str| format!("724d0100{}{kind}", hex(&cluster().0));
    let target = "65c45503cfc8c4f7fca0602c69";
    let table = format!("{SENDER_HEX}01{record}01");
    let expected = [
        format!(
            "{}{SENDER_HEX}deadbeef{target}01598000{gossip}",
            frame("01")
        ),
        format!(
            "{}{SENDER_HEX}deadbeef01598000{EMPTY_GOSSIP_HEX}",
            frame("02")
        ),
        format!(
            "{}{SENDER_HEX}deadbeef{target}{EMPTY_GOSSIP_HEX}",
            frame("03")
        ),
        format!("{}{SENDER_HEX}deadbeef7fffffff00", frame("04")),
        format!("{}{SENDER_HEX}deadbeef00", frame("05")),
        format!("{}{SENDER_HEX}deadbeef00", frame("06")),
        format!("{}{SENDER_HEX}{gossip}", frame("07")),
        format!(
            "{}{SENDER_HEX}deadbeef01112233445566778801020304050607080102{}",
            frame("08"),
            "0a0b000000"
        ),
        format!(
            "{}{SENDER_HEX}{}{record}00",
            frame("09"),
            "deadbeef01031122334455667788010201fbff01010a0b0c0d010000000701"
        ),
        format!(
            "{}{SENDER_HEX}deadbeef000102030405060708010a0b0c0d01{record}0100",
            frame("0a")
        ),
        format!("{}{record}00", frame("10")),
        format!("{}{table}", frame("11")),
        format!("{}01000a000001fb381d00", frame("12")),
        format!("{}0201{record}", frame("13")),
        format!("{}fca0602c69", frame("14")),
        format!(
            "{}{SENDER_HEX}{target}0102030405060708{DIGEST_HEX}",
            frame("20")
        ),
        format!("{}{SENDER_HEX}01{record}", frame("21")),
    ];
    encodes_as(&messages()[..expected.len()], &expected);
}

/// A request for a reverse TCP probe, and its confirmation.
#[test]
fn golden_bytes_of_the_mark_for_streams() {
    let mark = || vec![Extension::mark(Extension::BY_STREAM)];
    let asked = Message::PingReq(PingReq {
        sender: sender(),
        seq: ProbeSeq(0xdead_beef),
        target: Target {
            member: sender().member,
            generation: SENDER_GENERATION,
        },
        gossip: Gossip {
            extensions: mark().into(),
            ..Gossip::default()
        },
    });
    let answered = Message::RelayedAck(RelayedAck {
        sender: sender(),
        seq: ProbeSeq(0xdead_beef),
        extensions: mark().into(),
    });
    let frame = |kind: &str| format!("724d0100{}{kind}", hex(&cluster().0));
    let target = "65c45503cfc8c4f7fca0602c69";
    let gossip = EMPTY_GOSSIP_HEX.strip_suffix("00").expect("no extensions");
    let expected = [
        format!("{}{SENDER_HEX}deadbeef{target}{gossip}010700", frame("03")),
        format!("{}{SENDER_HEX}deadbeef010700", frame("05")),
    ];
    encodes_as(&[asked.clone(), answered.clone()], &expected);
    for message in [asked, answered] {
        let bytes = encode(cluster(), &message);
        assert_eq!(decode(cluster(), &bytes, Carrier::Datagram), Ok(message));
    }
}

fn encodes_as(messages: &[Message], expected: &[String]) {
    assert_eq!(messages.len(), expected.len());
    for (message, expected) in messages.iter().zip(expected) {
        let bytes = hex(&encode(cluster(), message));
        assert_eq!(&bytes, expected, "{:?}", message.kind());
    }
}

#[test]
fn golden_bytes_of_events() {
    let frame = |kind: &str| format!("724d0100{}{kind}", hex(&cluster().0));
    let expected = [
        format!(
            "{}{SENDER_HEX}01{HEAD_HEX}02010100{EVENT_HEX}ff0001{HEAD_HEX}",
            frame("28")
        ),
        format!(
            "{}{SENDER_HEX}01{HEAD_HEX}02{HEAD_HEX}009f86d081884c7d6501{HEAD_HEX}0101{}",
            frame("29"),
            "65c45503cfc8c4f760a0"
        ),
        format!("{}{SENDER_HEX}01{HEAD_HEX}01", frame("2a")),
        format!("{}{SENDER_HEX}01{SPAN_HEX}", frame("2b")),
        format!("{}{SENDER_HEX}01{EVENT_HEX}01{SPAN_HEX}01", frame("2c")),
    ];
    encodes_as(&messages_of_events(), &expected);
}

/// The messages with the ages and samples of events.
fn messages_of_ages() -> [Message; 3] {
    let [Message::Events(events), ..] = messages_of_events() else {
        panic!("the first message holds events");
    };
    let series = SeriesAges {
        origin: user_event().origin,
        generation: SENDER_GENERATION,
        ages: vec![(3, 60_000), (7, 250)].into(),
    };
    let ages = EventAges {
        recipient: Some((NodeId(0x0102_0304_0506_0708), 1000)),
        series: vec![series].into(),
        samples: vec![(user_event().event_ref(), 9)].into(),
        renumbered: Some(Generation(5)),
    };
    let acks = EventAcks {
        sender: sender(),
        own: events.asked.to_vec().into(),
        sets: List::default(),
    };
    [
        Message::EventAges(ages.clone()),
        Message::SampledAcks((ages.samples.clone(), acks)),
        Message::AgedEvents((ages, events)),
    ]
}

fn message_of_a_revert() -> Message {
    let ahead = Ahead {
        generation: SENDER_GENERATION,
        version: Version(346),
        reused: Some(7),
    };
    assert_eq!(Extension::ahead(&ahead).as_ahead(), Some(ahead));
    Message::News(News {
        sender: sender(),
        gossip: Gossip {
            extensions: vec![Extension::ahead(&ahead)].into(),
            ..Gossip::default()
        },
    })
}

/// The messages for metadata beyond one record, for checkpoints and for a return.
fn messages_of_tables() -> [Message; 4] {
    let Sender {
        member, generation, ..
    } = sender();
    let progress = Progress {
        claim: record().record.claim,
        version: Some(7),
    };
    let checkpoint = Checkpoint {
        changed: vec![(member, Some(progress))].into(),
        others: Fingerprint(9),
    };
    let node_id = record().record.claim.node_id;
    [
        Message::MetadataPart(vec![1, 2, 3].into()),
        Message::Checkpoint(checkpoint),
        Message::CheckpointReached(Target { member, generation }),
        Message::Returned((node_id, ([10, 0, 0, 1], 7480).into())),
    ]
}

/// One message of each kind.
fn all_messages() -> Vec<Message> {
    let request = QueryRequest {
        header: QUERY_HEADER,
        remaining_ms: 6,
        may_push: true,
        body: None,
    };
    let status = QueryStatus {
        header: QUERY_HEADER,
        state: QueryState::Running,
    };
    let exchange = CoordinateExchange {
        sender: TARGET.member,
        coordinate: PackedCoordinate([7; 12]),
        is_request: false,
    };

    let mut all = Vec::from_iter(messages());
    all.extend(messages_of_ages());
    all.extend(messages_of_tables());
    all.extend([
        Message::QueryRequest(request),
        Message::QueryStatus(status),
        Message::Coordinate(exchange),
    ]);
    all
}

/// The fuzzer reads its seeds from `golden.txt`, which must match these messages.
#[test]
fn the_golden_file_is_up_to_date() {
    let line = |name: &str, message| format!("{name} {}\n", hex(&encode(cluster(), &message)));
    let by_kind = |message: Message| line(message.kind().as_str(), message);
    let expected: String = (messages()
        .into_iter()
        .chain(messages_of_ages())
        .map(by_kind))
    .chain([line("ahead", message_of_a_revert())])
    .chain(messages_of_tables().map(by_kind))
    .collect();
    let file = include_str!("golden.txt");
    assert!(
        file == expected,
        "src/wire/golden.txt should be\n{expected}"
    );
}

#[test]
fn golden_bytes_of_keys() {
    /// The two key ids, the author of the change and the keyring checksum.
    const GONE: &str = "4571e14b8ad43b7f";
    const KEPT: &str = "90be15620e53c792";
    const AUTHOR: &str = "65c45503cfc8c4f7";
    const SUM: &str = "d953305d448f80f4";
    let frame = |kind: &str| format!("724d0100{}{kind}", hex(&cluster().0));
    let expected = [
        format!(
            "{}{SENDER_HEX}02{GONE}02{AUTHOR}0100{KEPT}01{AUTHOR}0001{}{KEPT}01{AUTHOR}0001",
            frame("30"),
            "01".repeat(KEY_BYTES)
        ),
        format!("{}{SENDER_HEX}fd{SUM}01{KEPT}{KEPT}", frame("31")),
    ];
    encodes_as(&messages_of_keys(), &expected);
}

#[test]
fn the_cluster_tag_is_pinned() {
    assert_eq!(hex(&cluster().0), "152c566c");
    assert_ne!(ClusterTag::of("Default"), cluster());
}

#[test]
fn every_message_round_trips() {
    assert_eq!(
        all_messages().len(),
        MessageKind::ALL.len(),
        "one of each kind"
    );
    for message in all_messages() {
        let bytes = encode(cluster(), &message);
        assert_eq!(decode(cluster(), &bytes, Carrier::Datagram), Ok(message));
    }
}

#[test]
fn golden_bytes_of_the_checksum() {
    let mut frame = *b"rM\x01\x00\x11\x22\x33\x44\x01body";
    add_checksum(&mut frame);
    assert_eq!(&frame, b"rM\x02\x00\xcb\xf5\xf7\xb2\x01body");
}

#[test]
fn the_checksum_rejects_every_flipped_bit() {
    for message in all_messages() {
        let mut frame = encode(cluster(), &message);
        add_checksum(&mut frame);
        let decoded = |frame: &[u8]| decode(cluster(), frame, Carrier::Stream);
        assert_eq!(decoded(&frame), Ok(message));
        assert!(decode(ClusterTag::of("other"), &frame, Carrier::Stream).is_err());
        for bit in 0..frame.len() * 8 {
            let mut corrupt = frame.clone();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert!(decoded(&corrupt).is_err(), "bit {bit} of {frame:?}");
        }
        assert!((0..frame.len()).all(|length| decoded(&frame[..length]).is_err()));
        frame[2] = VERSION;
        assert_eq!(decoded(&frame), Err(DecodeError::Cluster));
    }
}

/// hashicorp/memberlist#236, hashicorp/serf#339, caio/foca#35: truncated and garbage packets
/// crashed the process.
#[test]
fn truncation_at_every_length_and_trailing_bytes_are_refused() {
    for message in all_messages() {
        let bytes = encode(cluster(), &message);
        for len in 0..bytes.len() {
            let expected = if len < HEADER_BYTES {
                DecodeError::NotOurs
            } else {
                DecodeError::Malformed
            };
            let cut = decode(cluster(), &bytes[..len], Carrier::Datagram);
            assert_eq!(cut, Err(expected), "{:?} cut to {len}", message.kind());
        }
        let longer = [&bytes[..], &[0]].concat();
        let decoded = decode(cluster(), &longer, Carrier::Datagram);
        assert_eq!(decoded, Err(DecodeError::Malformed), "{:?}", message.kind());
    }
}

#[test]
fn foreign_frames_are_rejected_by_their_header() {
    let bytes = encode(cluster(), &messages()[0]);
    let changed = |place: usize, byte: u8| {
        let mut other = bytes.clone();
        other[place] = byte;
        decode(cluster(), &other, Carrier::Datagram).expect_err("refused")
    };
    assert_eq!(changed(0, b'x'), DecodeError::NotOurs);
    assert_eq!(changed(2, 2), DecodeError::Malformed);
    assert_eq!(changed(2, 3), DecodeError::Version);
    assert_eq!(changed(3, 0x80), DecodeError::Sealed);
    assert_eq!(changed(4, !bytes[4]), DecodeError::Cluster);
    assert_eq!(changed(8, 0xee), DecodeError::UnknownType);
    let other = decode(ClusterTag::of("other"), &bytes, Carrier::Datagram);
    assert_eq!(other, Err(DecodeError::Cluster));
}

#[test]
fn hostile_lengths_take_no_memory() {
    let frame = &encode(cluster(), &messages()[6])[..HEADER_BYTES];
    let head = [frame, &[0; 10], &[0; 9]].concat();
    for length in [
        vec![129],
        vec![0xfb, 0xff, 0xff],
        vec![0xfc, 0xff, 0xff, 0xff, 0xff],
        vec![0xfd, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    ] {
        let bytes = [&head[..], &length, &[0; 64]].concat();
        let decoded = decode(cluster(), &bytes, Carrier::Datagram);
        assert_eq!(decoded, Err(DecodeError::Malformed), "{length:02x?}");
    }
}

#[test]
fn invalid_values_inside_a_body_are_refused() {
    let message = Message::Join(Join {
        record: record(),
        extensions: List::default(),
    });
    let bytes = encode(cluster(), &message);
    let name = HEADER_BYTES + 1;
    for (place, byte) in [(name, b' '), (name, 0xff), (name, 0)] {
        let mut other = bytes.clone();
        other[place] = byte;
        let decoded = decode(cluster(), &other, Carrier::Stream);
        assert_eq!(
            decoded,
            Err(DecodeError::Malformed),
            "{byte:02x} at {place}"
        );
    }
}

/// The largest metadata fits one frame of a stream, and an announcement of it any datagram.
#[test]
fn the_largest_metadata_fits_a_frame() {
    let tags = |count: usize| Tags::from_iter((0..count).map(|n| (n.to_string(), String::new())));
    let mut record = Record::clone(&record().record);
    let mut metadata = (**record.metadata.as_ref().expect("given")).clone();
    metadata.tags = tags(METADATA_ENTRIES_MAX).into();
    metadata.services = (1..=16)
        .map(|n| Service {
            name: format!("s{n}").parse().expect("valid"),
            port: n,
            tags: tags(METADATA_ENTRIES_MAX - 17),
        })
        .collect();
    metadata.maintenance = None;
    let named = |service: &Service| {
        let tags = service.tags.keys().map(String::len).sum::<usize>();
        service.name.as_str().len() + tags
    };
    let bytes = metadata.services.iter().map(named).sum::<usize>();
    let bytes = bytes
        + metadata
            .tags
            .iter()
            .map(|(key, _)| key.len())
            .sum::<usize>();
    let rest = "v".repeat(METADATA_BYTES_MAX - bytes);
    metadata.tags.insert("0".into(), rest);
    assert_eq!(
        metadata.check_record_limits(),
        Ok(()),
        "as much as a record holds"
    );
    record.metadata = Some(metadata.into());
    let told = RecordUpdate {
        record: record.into(),
        ..self::record()
    };
    let message = Message::Values(Values {
        sender: sender(),
        records: vec![told].into(),
    });
    let frame = encode(cluster(), &message);
    assert!(frame.len() <= STREAM_FRAME_BYTES_MAX / 2, "{}", frame.len());
    let decoded = decode(cluster(), &frame, Carrier::Stream);
    let expected = match message {
        Message::Values(mut values) => {
            let mut records = std::mem::take(&mut values.records).into_vec();
            // The remaining time is not encoded without a window.
            records[0].window_left = Duration::ZERO;
            values.records = records.into();
            Message::Values(values)
        }
        other => other,
    };
    assert_eq!(decoded, Ok(expected));
    let longest = Announcement {
        name: "n".repeat(63).parse().expect("valid"),
        address: "[2001:db8::1]:65535".parse().expect("valid"),
        ..announcement()
    };
    assert!(update_bytes(&Update::Announced(longest)) <= 200);
}

/// The largest event fits a stream frame, and its announcement fits a datagram.
#[test]
fn the_largest_event_fits_a_frame() {
    let event = UserEvent {
        origin: "n".repeat(63).parse().expect("valid"),
        name: EventName::new(&"é".repeat(64)).expect("valid"),
        payload: vec![0xff; EVENT_PAYLOAD_BYTES_MAX],
        ..user_event()
    };
    assert!(event_bytes(&event) <= EVENT_PAYLOAD_BYTES_MAX + 300);
    let values = Message::EventValues(EventValues {
        sender: sender(),
        events: vec![Arc::new(event)].into(),
        kept: List::default(),
        last: false,
    });
    let frame = encode(cluster(), &values);
    assert!(frame.len() <= STREAM_FRAME_BYTES_MAX, "{}", frame.len());
    assert_eq!(decode(cluster(), &frame, Carrier::Stream), Ok(values));
}

#[test]
fn an_event_that_breaks_a_rule_is_refused() {
    let bytes = encode(cluster(), &messages()[21]);
    let text = hex(&bytes);
    for (good, bad) in [
        // A delivery that does not exist, a name with a control character, one that is empty.
        ("fca0602c69010701", "fca0602c69020701"),
        ("066465706c6f79", "066465700a6f79"),
        ("066465706c6f79", "00"),
        ("066465706c6f79", "0664657070ff79"),
    ] {
        let hostile = text.replacen(good, bad, 1);
        assert_ne!(hostile, text);
        let bytes: Vec<u8> = (0..hostile.len() / 2)
            .filter_map(|n| u8::from_str_radix(&hostile[2 * n..2 * n + 2], 16).ok())
            .collect();
        let decoded = decode(cluster(), &bytes, Carrier::Stream);
        assert_eq!(decoded, Err(DecodeError::Malformed), "{bad}");
    }
}

#[test]
fn an_unknown_status_is_refused() {
    let news = News {
        sender: sender(),
        gossip: Gossip {
            updates: vec![Update::Status(status_update())].into(),
            ..Gossip::default()
        },
    };
    let bytes = encode(cluster(), &Message::News(news));
    let place = bytes.len() - 5;
    assert_eq!(bytes[place], Status::Suspect as u8);
    for byte in [4, 0x7f, 0x84] {
        let mut other = bytes.clone();
        other[place] = byte;
        let decoded = decode(cluster(), &other, Carrier::Datagram);
        assert_eq!(decoded, Err(DecodeError::Malformed), "{byte:02x}");
    }
}

proptest::proptest! {
    /// Whatever the bytes, decoding ends with a message or an error.
    #[test]
    fn decoding_is_total(
        kind in 0..64u8,
        body in proptest::collection::vec(proptest::num::u8::ANY, 0..300),
    ) {
        let mut bytes = encode(cluster(), &messages()[1])[..HEADER_BYTES].to_vec();
        bytes[8] = kind;
        bytes.extend(body);
        for carrier in [Carrier::Datagram, Carrier::Stream] {
            if let Ok(message) = decode(cluster(), &bytes, carrier) {
                let again = encode(cluster(), &message);
                proptest::prop_assert_eq!(decode(cluster(), &again, carrier), Ok(message));
            }
        }
    }

    /// One flipped byte in a good message never makes the decoder panic.
    #[test]
    fn mutated_messages_decode_or_fail(n in 0..messages().len(), place in 0..400usize, byte: u8) {
        let mut bytes = encode(cluster(), &messages()[n]);
        let place = place % bytes.len();
        bytes[place] = byte;
        let _ = decode(cluster(), &bytes, Carrier::Datagram);
    }
}

const TARGET: Target = Target {
    member: NameHash::from_wire([1; 8]),
    generation: Generation(2),
};
const QUERY_HEADER: QueryHeader = QueryHeader {
    origin: TARGET,
    id: 3,
    recipient: Target {
        member: NameHash::from_wire([4; 8]),
        generation: Generation(5),
    },
};
const QUERY_HEADER_BYTES: &[u8] = &[1, 1, 1, 1, 1, 1, 1, 1, 2, 3, 4, 4, 4, 4, 4, 4, 4, 4, 5];

fn assert_layout(message: Message, parts: &[&[u8]]) {
    let (cluster, carrier) = (ClusterTag::of("test"), Carrier::Datagram);
    let frame = encode(cluster, &message);
    assert_eq!(frame[HEADER_BYTES - 1..], parts.concat());
    assert_eq!(decode(cluster, &frame, carrier), Ok(message));
    for end in 0..=frame.len() {
        let is_valid = decode(cluster, &frame[..end], carrier).is_ok();
        assert_eq!(is_valid, end == frame.len());
    }
}

#[test]
fn query_messages_have_a_fixed_layout() {
    let body = QueryBody {
        name: EventName::new("q").unwrap(),
        payload: vec![7].into(),
    };
    let request = QueryRequest {
        header: QUERY_HEADER,
        remaining_ms: 6,
        may_push: false,
        body: Some(body),
    };
    assert_layout(
        Message::QueryRequest(request),
        &[&[56], QUERY_HEADER_BYTES, &[6, 0, 1, 1, b'q', 1, 7]],
    );
    for (state, bytes) in [
        (QueryState::Running, &[0][..]),
        (QueryState::Truncated, &[1]),
        (QueryState::NoHandler, &[2]),
        (QueryState::failed("x"), &[3, 1, b'x']),
        (QueryState::Response(vec![9].into()), &[4, 1, 9]),
        (QueryState::Evicted, &[5]),
    ] {
        let status = QueryStatus {
            header: QUERY_HEADER,
            state,
        };
        assert_layout(
            Message::QueryStatus(status),
            &[&[57], QUERY_HEADER_BYTES, bytes],
        );
    }
}

#[test]
fn a_coordinate_exchange_has_a_fixed_layout() {
    let exchange = CoordinateExchange {
        sender: TARGET.member,
        coordinate: PackedCoordinate([7; 12]),
        is_request: true,
    };
    assert_layout(
        Message::Coordinate(exchange),
        &[&[58], &[1; 8], &[7; 12], &[1]],
    );
}
