//! A node cannot be used for traffic amplification or port scanning.
//!
//! A node sends a non-member no more UDP bytes than it received from it, opens no stream to it and
//! never probes it for others. TCP replies may be larger than requests, because the handshake
//! proves the source address. A valid message can introduce a new member, which is then probed;
//! only encryption restricts who may do that.

use std::net::SocketAddr;
use std::time::Duration;

use proptest::prelude::*;
use rumord::internals::member::{Generation, NameHash};
use rumord::internals::wire::{self, Carrier, Gossip, Message, PingReq, ProbeSeq, Target};
use rumord::protocol::Transmit;
use support::cpu;

use crate::cases::cluster::{Bootstrap, GENERATION, address, name, recorded_traffic, tag};
use crate::cases::invariants::addresses;
use crate::cases::machine::{MEMBERS, Machine, announce_members, sender};
use crate::cases::mutation::{Rng, mutated};
use crate::cases::seeds;

/// Messages delivered before the node is replaced by a fresh one.
const PER_NODE: usize = 40;

fn stranger(number: usize) -> SocketAddr {
    let [high, low] = (number as u16).to_be_bytes();
    ([198, 51, high, low], 4000).into()
}

fn bytes_to(transmits: &[Transmit], address: SocketAddr) -> usize {
    let bytes = |transmit: &Transmit| match transmit {
        Transmit::Datagram { to, payload } if *to == address => payload.len(),
        _ => 0,
    };
    transmits.iter().map(bytes).sum()
}

fn opens_to(transmits: &[Transmit], address: SocketAddr) -> bool {
    let is_there = |transmit: &Transmit| match transmit {
        Transmit::Open { to, .. } => *to == address,
        _ => false,
    };
    transmits.iter().any(is_there)
}

/// Valid frames of every kind, half of them from members of the node's cluster.
fn frames() -> Vec<Vec<u8>> {
    let received = recorded_traffic().into_iter().filter(|sent| sent.to == 1);
    let received = received.map(|sent| sent.frame);
    received.chain(seeds::frames()).collect()
}

/// Delivers every message, intact and mutated, each from a different address.
fn flood(mutations: usize, mut each: impl FnMut(&mut Machine, SocketAddr, &[u8])) {
    cpu::background();
    let frames = frames();
    let mut rng = Rng::seeded(7);
    let mut machine = Machine::new(Bootstrap::Alone);
    for number in 0..frames.len() + mutations {
        if number % PER_NODE == PER_NODE - 1 {
            machine = Machine::new(Bootstrap::Alone);
        }
        let frame = match frames.get(number) {
            Some(frame) => frame.clone(),
            None => {
                let other = rng.below(frames.len());
                mutated(&frames[number % frames.len()], &frames[other], &mut rng)
            }
        };
        each(&mut machine, stranger(number), &frame);
    }
}

#[test]
fn udp_replies_to_non_members_are_no_larger_than_requests() {
    let mut answered = 0;
    flood(20_000, |machine, from, frame| {
        let transmits = machine.datagram(from, frame);
        let sent = bytes_to(&transmits, from);
        assert!(sent <= frame.len(), "{sent} bytes for {}", frame.len());
        assert!(
            !opens_to(&transmits, from),
            "opened a stream to a non-member"
        );
        answered += usize::from(sent > 0);
    });
    assert!(
        answered > 50,
        "only {answered} messages were answered at all"
    );
}

#[test]
fn non_members_are_answered_only_on_their_own_stream() {
    let mut answered = 0;
    flood(20_000, |machine, from, frame| {
        let transmits = machine.request(from, false, frame);
        assert_eq!(
            bytes_to(&transmits, from),
            0,
            "sent a datagram to a non-member"
        );
        assert!(
            !opens_to(&transmits, from),
            "opened a stream to a non-member"
        );
        let answers = transmits
            .iter()
            .filter(|transmit| matches!(transmit, Transmit::Answer { .. }));
        let answers = answers.count();
        assert!(answers <= 1, "{answers} answers to one request");
        answered += answers;
    });
    assert!(
        answered > 50,
        "only {answered} requests were answered at all"
    );
}

fn asked(from: u16, member: NameHash, generation: Generation, gossip: Gossip) -> Vec<u8> {
    let request = PingReq {
        sender: sender(from),
        seq: ProbeSeq(7),
        target: Target { member, generation },
        gossip,
    };
    wire::encode(tag(), &Message::PingReq(request))
}

/// Indirect probes go only to known members at their recorded addresses, whatever the request says.
#[test]
fn indirect_probes_target_only_members() {
    let newcomer = MEMBERS + 1;
    let Message::News(news) = announce_members(newcomer..newcomer + 1) else {
        panic!("expected a news message");
    };
    let (third, stranger_name) = (name(3).hash(), name(newcomer).hash());
    let none = Gossip::default;
    let cases = [
        (asked(2, third, GENERATION, none()), vec![address(3)]),
        (
            asked(2, third, Generation(GENERATION.0 + 1), none()),
            vec![],
        ),
        (asked(2, stranger_name, GENERATION, none()), vec![]),
        (asked(2, stranger_name, GENERATION, news.gossip), vec![]),
        (asked(2, name(1).hash(), GENERATION, none()), vec![]),
        (asked(newcomer, third, GENERATION, none()), vec![]),
    ];
    for (number, (request, pinged)) in cases.into_iter().enumerate() {
        let mut machine = Machine::new(Bootstrap::Alone);
        let transmits = machine.datagram(stranger(1), &request);
        let destinations: Vec<_> = transmits
            .iter()
            .map(|transmit| match transmit {
                Transmit::Datagram { to, .. } | Transmit::Open { to, .. } => *to,
                Transmit::Answer { .. } => panic!("unexpected stream response"),
            })
            .collect();
        assert_eq!(destinations, pinged, "case {number}");
    }
}

/// An ack may come from another address, through NAT or spoofing. Follow-ups go to the member.
#[test]
fn an_ack_from_another_address_triggers_no_traffic_to_it() {
    let mut machine = Machine::new(Bootstrap::Alone);
    machine.run(Duration::from_secs(2));
    let mut told = 0;
    for number in 0..machine.pinged() {
        let transmits = machine.answer_ping(0, Some(stranger(number)), &[]);
        assert_eq!(bytes_to(&transmits, stranger(number)), 0);
        told += transmits.len();
    }
    assert!(told > 0, "no follow-up was sent");
}

/// A late ack after a nack is forwarded to the requester's recorded address only.
#[test]
fn two_answers_to_one_ping_req_are_not_longer_than_it() {
    let mut machine = Machine::new(Bootstrap::Alone);
    let request = asked(2, name(3).hash(), GENERATION, Gossip::default());
    machine.datagram(stranger(1), &request);
    // Just past the ack timeout. The fixture keeps only the latest pings.
    machine.run(Duration::from_millis(30));
    let mut late = 0;
    while machine.pinged() > 0 {
        let transmits = machine.answer_ping(0, None, &[]);
        assert_eq!(bytes_to(&transmits, stranger(1)), 0);
        late += transmits.iter().filter(|it| is_relayed_ack(it)).count();
    }
    assert_eq!(late, 1, "the late ack was not forwarded");
}

fn is_relayed_ack(transmit: &Transmit) -> bool {
    let Transmit::Datagram { to, payload } = transmit else {
        return false;
    };
    let message = wire::decode(tag(), payload, Carrier::Datagram);
    matches!(message, Ok(Message::RelayedAck(_))) && *to == address(2)
}

/// Concurrent indirect probes are bounded at any request rate.
#[test]
fn a_flood_of_ping_reqs_is_cut_off() {
    let mut machine = Machine::new(Bootstrap::Alone);
    let request = asked(2, name(3).hash(), GENERATION, Gossip::default());
    let pings: usize = (0..10_000)
        .map(|number| machine.datagram(stranger(number), &request).len())
        .sum();
    assert_eq!(pings, 128);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// All invariants hold for any sequence of messages, and undecodable ones never change the
    /// table.
    #[test]
    #[ignore = "slow"]
    fn slow_invariants_hold_under_arbitrary_traffic(seed: u64, joining: bool) {
        cpu::background();
        let mut rng = Rng::seeded(seed);
        let frames = frames();
        let bootstrap = if joining { Bootstrap::Join } else { Bootstrap::Alone };
        let mut machine = Machine::new(bootstrap);
        if joining {
            machine.operate(0, "");
        }
        for _ in 0..300 {
            let frame = &frames[rng.below(frames.len())];
            let other = &frames[rng.below(frames.len())];
            let bytes = match rng.below(4) {
                0 => { let count = rng.below(1500); rng.bytes(count) }
                1 => frame.clone(),
                _ => mutated(frame, other, &mut rng),
            };
            let from = match rng.below(3) {
                0 => stranger(rng.below(5)),
                _ => address(2 + rng.below(5) as u16),
            };
            let carrier = [Carrier::Datagram, Carrier::Stream][rng.below(2)];
            let undecodable = wire::decode(tag(), &bytes, carrier).is_err();
            let before = (machine.node().revision(), addresses(machine.node(), machine.now()));
            match (carrier, rng.below(2)) {
                (Carrier::Datagram, _) => drop(machine.datagram(from, &bytes)),
                (Carrier::Stream, 0) => drop(machine.request(from, rng.below(2) == 0, &bytes)),
                (Carrier::Stream, _) => machine.reply(rng.byte(), &bytes),
            }
            let after = (machine.node().revision(), addresses(machine.node(), machine.now()));
            prop_assert!(!undecodable || before == after);
            if rng.below(4) == 0 {
                machine.run(Duration::from_millis(rng.below(400) as u64));
            }
        }
    }
}
