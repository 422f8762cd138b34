//! Path diagnosis: on-demand probes over every transport, in both directions.

use std::net::SocketAddr;
use std::time::Duration;

use rumord::internals::protocol::{
    Command, Event, ExchangeId, Input, Node, Outgoing, PathsReport, Queue, Transmit,
};
use rumord::internals::wire::{
    self, Ack, Carrier, Extension, Gossip, List, Message, PeriodPhase, PingReq, ProbeSeq,
    RelayedAck, Target,
};
use rumord::time::Instant;

use super::{Feed, GENERATION, NOW, address, cluster, hand, name, news, node, record, sender};

/// Longer than a diagnosis takes.
const LONG: Duration = Duration::from_secs(6);
/// Maximum probes per member in one diagnosis.
const QUESTIONS_MAX: usize = 60;

/// A node that knows n2 and n3.
fn knowing() -> Node {
    let mut node = node();
    let members = [record("n2", GENERATION, 2), record("n3", GENERATION, 3)];
    hand(&mut node, &news(members.to_vec()));
    node
}

fn append(all: &mut Outgoing, more: Outgoing) {
    all.transmits.extend(more.transmits);
    all.events.extend(more.events);
}

/// Runs the node until `until` and collects its output.
fn run(node: &mut Node, until: Instant) -> Outgoing {
    let mut outbox = Outgoing::default();
    while node.next_deadline() <= until {
        let due = node.next_deadline();
        append(&mut outbox, node.feed(due, Input::Deadline));
    }
    outbox
}

fn report(outbox: &Outgoing) -> Option<PathsReport> {
    let mut events = outbox.events.iter();
    events.find_map(|event| match event {
        Event::Examined(report) => Some(report.clone()),
        _ => None,
    })
}

fn decoded(frame: &[u8], carrier: Carrier) -> Message {
    wire::decode(cluster(), frame, carrier).unwrap()
}

type Datagrams = Vec<(Message, usize)>;
type Streams = Vec<(ExchangeId, Message)>;

/// The datagrams, with their lengths, and the streams sent to `to`.
fn sent(outbox: &Outgoing, to: SocketAddr) -> (Datagrams, Streams) {
    let (mut datagrams, mut streams) = (Vec::new(), Vec::new());
    for transmit in &outbox.transmits {
        match transmit {
            Transmit::Datagram { to: at, payload } if *at == to => {
                datagrams.push((decoded(payload, Carrier::Datagram), payload.len()));
            }
            Transmit::Open {
                exchange,
                to: at,
                frames,
                ..
            } if *at == to => {
                streams.push((*exchange, decoded(&frames[0], Carrier::Stream)));
            }
            _ => {}
        }
    }
    (datagrams, streams)
}

fn has_mark(extensions: &[Extension]) -> bool {
    extensions.iter().any(|it| it.tag == Extension::BY_STREAM)
}

fn ack(of: &str, seq: ProbeSeq) -> Message {
    Message::Ack(Ack {
        sender: sender(of, 2),
        seq,
        period: PeriodPhase::default(),
        gossip: Gossip::default(),
    })
}

/// Makes `member` answer every probe and reverse-probe request.
fn answer_all(
    node: &mut Node,
    at: Instant,
    member: &str,
    outbox: &Outgoing,
    to: SocketAddr,
) -> Outgoing {
    let (datagrams, streams) = sent(outbox, to);
    let mut out = Outgoing::default();
    for (message, _) in datagrams {
        let answer = match message {
            Message::Ping(ping) => ack(member, ping.seq),
            Message::PingReq(request) => {
                assert_eq!(
                    request.target.member,
                    name("n1").hash(),
                    "the requester itself"
                );
                let extensions: List<Extension, 16> = match has_mark(&request.gossip.extensions) {
                    true => vec![Extension::mark(Extension::BY_STREAM)].into(),
                    false => List::default(),
                };
                Message::RelayedAck(RelayedAck {
                    sender: sender(member, 2),
                    seq: request.seq,
                    extensions,
                })
            }
            _ => continue,
        };
        let payload = wire::encode(cluster(), &answer);
        let input = Input::Datagram {
            from: to,
            payload: &payload,
        };
        append(&mut out, node.feed(at, input));
    }
    for (exchange, message) in streams {
        let Message::Ping(ping) = message else {
            continue;
        };
        let frame = wire::encode(cluster(), &ack(member, ping.seq));
        let input = Input::Reply {
            exchange,
            frame: &frame,
        };
        append(&mut out, node.feed(at, input));
    }
    out
}

#[test]
fn every_transport_is_probed_and_success_is_reported_immediately() {
    let mut node = knowing();
    let mut out = Outgoing::default();
    append(&mut out, node.feed(NOW, Command::Examine));
    // A concurrent request shares the result.
    append(&mut out, node.feed(NOW, Command::Examine));
    let soon = NOW + Duration::from_millis(1);
    let asked = run(&mut node, soon);
    let (datagrams, streams) = sent(&asked, address(2));
    let pings = datagrams
        .iter()
        .filter(|it| matches!(it.0, Message::Ping(_)));
    let mut lengths: Vec<usize> = pings.map(|it| it.1).collect();
    lengths.sort_unstable();
    assert_eq!(lengths.len(), 2);
    assert!(lengths[0] < 500 && lengths[1] > 1340, "{lengths:?}");
    let requests = datagrams
        .iter()
        .filter(|it| matches!(it.0, Message::PingReq(_)));
    assert_eq!((requests.count(), streams.len()), (2, 2));

    let first = answer_all(&mut node, soon, "n2", &asked, address(2));
    assert_eq!(report(&first), None, "n3 has not answered");
    let second = answer_all(&mut node, soon, "n3", &asked, address(3));
    let report = report(&second).unwrap();
    assert_eq!((report.others, report.paths.len()), (2, 2));
    for (path, n) in report.paths.iter().zip(2..) {
        assert_eq!(path.member, name(&format!("n{n}")));
        assert_eq!(path.address, address(n));
        assert!(path.datagram.is_some() && path.stream.is_some() && path.heard);
        assert!(path.back && path.largest_answered);
        assert!(path.back_by_stream);
        assert_eq!(path.largest_bytes, report.datagram_bytes);
    }
}

#[test]
fn a_silent_member_is_reported_after_bounded_retries() {
    let mut node = knowing();
    node.feed(NOW, Command::Examine);
    let outbox = run(&mut node, NOW + LONG);
    let report = report(&outbox).unwrap();
    for path in &report.paths {
        assert_eq!(
            (path.datagram, path.stream, path.largest_bytes),
            (None, None, 0)
        );
        assert!(!path.back && !path.heard && !path.back_by_stream);
    }
    let (datagrams, streams) = sent(&outbox, address(2));
    let asked_back = |it: &&(Message, usize)| match &it.0 {
        Message::PingReq(request) => request.target.member == name("n1").hash(),
        _ => false,
    };
    assert_eq!(datagrams.iter().filter(asked_back).count(), 7);
    // The failure detector probes the silent member too.
    let (detector_udp, detector_tcp) = sent(&run(&mut knowing(), NOW + LONG), address(2));
    let questions = datagrams.len() + streams.len() - detector_udp.len() - detector_tcp.len();
    assert!(questions < QUESTIONS_MAX, "{questions}");
    // A later request starts a new diagnosis.
    node.feed(NOW + LONG, Command::Examine);
    assert!(self::report(&run(&mut node, NOW + 2 * LONG)).is_some());
}

#[test]
fn a_lone_node_sends_no_probes() {
    let mut node = node();
    node.feed(NOW, Command::Examine);
    let outbox = run(&mut node, NOW + Duration::from_millis(1));
    let report = report(&outbox).unwrap();
    assert_eq!((report.paths.len(), report.others), (0, 0));
}

/// A request from n2 to ping `target` over TCP.
fn by_stream(target: &str, seq: u32) -> Message {
    let gossip = Gossip {
        extensions: vec![Extension::mark(Extension::BY_STREAM)].into(),
        ..Gossip::default()
    };
    Message::PingReq(PingReq {
        sender: sender("n2", 1),
        seq: ProbeSeq(seq),
        target: Target {
            member: name(target).hash(),
            generation: GENERATION,
        },
        gossip,
    })
}

fn hand_all(node: &mut Node, message: &Message) -> Outgoing {
    let payload = wire::encode(cluster(), message);
    let input = Input::Datagram {
        from: address(9),
        payload: &payload,
    };
    node.feed(NOW, input)
}

/// A reverse TCP probe goes only to the requester's recorded address.
#[test]
fn reverse_tcp_probes_go_only_to_the_requester() {
    let mut node = knowing();
    let outbox = hand_all(&mut node, &by_stream("n2", 7));
    let (_, streams) = sent(&outbox, address(2));
    assert_eq!(outbox.transmits.len(), 1);
    let [(exchange, Message::Ping(ping))] = &streams[..] else {
        panic!("{streams:?}");
    };
    let clock = ping.gossip.extensions.iter().find_map(Extension::as_clock);
    assert!(clock.is_some(), "the reply must carry the clock");
    let frame = wire::encode(cluster(), &ack("n2", ping.seq));
    let input = Input::Reply {
        exchange: *exchange,
        frame: &frame,
    };
    let confirmed = node.feed(NOW, input);
    let (datagrams, _) = sent(&confirmed, address(9));
    let confirms = |it: &(Message, usize)| match &it.0 {
        Message::RelayedAck(ack) => ack.seq == ProbeSeq(7) && has_mark(&ack.extensions),
        _ => false,
    };
    assert!(datagrams.iter().any(confirms), "{datagrams:?}");

    let outbox = hand_all(&mut node, &by_stream("n3", 8));
    let (datagrams, streams) = sent(&outbox, address(3));
    assert_eq!(
        (datagrams.len(), streams.len()),
        (1, 0),
        "another target is probed over UDP"
    );
}

#[test]
fn reverse_tcp_probes_are_limited() {
    let mut node = knowing();
    let mut opened = 0;
    for seq in 0..40 {
        opened += sent(&hand_all(&mut node, &by_stream("n2", seq)), address(2))
            .1
            .len();
    }
    assert_eq!(opened, 16);
    assert_eq!(node.stats().dropped.get(Queue::Relays), 24);
    // Finished probes free their slots.
    run(&mut node, NOW + LONG);
    let payload = wire::encode(cluster(), &by_stream("n2", 99));
    let input = Input::Datagram {
        from: address(9),
        payload: &payload,
    };
    let outbox = node.feed(NOW + LONG, input);
    assert_eq!(sent(&outbox, address(2)).1.len(), 1);
}
