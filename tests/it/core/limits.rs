//! Limits on the work and state that peers can cause.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use rumord::internals::protocol::{Input, MEMBERS_MAX, Node, Queue, Rejection, Roster, Transmit};
use rumord::internals::wire::{
    self, Carrier, Gossip, Message, PingReq, ProbeSeq, StatusUpdate, Target,
};
use rumord::member::{Generation, Status};
use rumord::time::Instant;

use super::{
    Feed, GENERATION, NOW, address, cluster, hand, name, news, node, record, rejected, sender,
};

fn ask(target: &str, generation: Generation, gossip: Gossip) -> Message {
    Message::PingReq(PingReq {
        sender: sender("n2", 1),
        seq: ProbeSeq(7),
        target: Target {
            member: name(target).hash(),
            generation,
        },
        gossip,
    })
}

/// A node that knows n2 and n3.
fn relay() -> Node {
    let mut node = node();
    let members = [record("n2", GENERATION, 2), record("n3", GENERATION, 3)];
    hand(&mut node, &news(members.to_vec()));
    node
}

/// Advances to `at`, delivers `message` and returns what the node sends.
pub fn hand_at(node: &mut Node, at: Instant, message: &Message) -> Vec<(SocketAddr, Vec<u8>)> {
    while node.next_deadline() <= at {
        let due = node.next_deadline();
        node.feed(due, Input::Deadline);
    }
    let payload = wire::encode(cluster(), message);
    let from = address(9);
    let payload = payload.as_slice();
    let outbox = node.feed(at, Input::Datagram { from, payload });
    let datagram = |transmit| match transmit {
        Transmit::Datagram { to, payload } => Some((to, payload)),
        _ => None,
    };
    outbox.transmits.into_iter().filter_map(datagram).collect()
}

fn pings_to(sent: &[(SocketAddr, Vec<u8>)], to: SocketAddr) -> usize {
    let is_ping = |payload: &[u8]| {
        let message = wire::decode(cluster(), payload, Carrier::Datagram);
        matches!(message, Ok(Message::Ping(_)))
    };
    let pings = sent
        .iter()
        .filter(|(at, payload)| *at == to && is_ping(payload));
    pings.count()
}

/// Requester and target must be members, and the probe goes to the recorded address. Otherwise the
/// node could be used as a scanner.
#[test]
fn indirect_probes_require_members_at_both_ends() {
    let mut node = relay();
    let sent = hand(&mut node, &ask("n3", GENERATION, Gossip::default()));
    let addresses: BTreeSet<_> = sent.iter().map(|(to, _)| *to).collect();
    assert_eq!(addresses, BTreeSet::from([address(3)]));
    for (target, generation) in [
        ("n1", GENERATION),
        ("n3", Generation(5)),
        ("stranger", GENERATION),
    ] {
        let sent = hand(&mut node, &ask(target, generation, Gossip::default()));
        assert!(sent.is_empty(), "{target}: {sent:?}");
    }
    assert_eq!(rejected(&node, Rejection::WrongTarget), 3);
    let mut other = super::node();
    let known = record("n3", GENERATION, 3);
    hand(&mut other, &news(vec![known]));
    let sent = hand(&mut other, &ask("n3", GENERATION, Gossip::default()));
    assert!(sent.is_empty(), "a non-member was served: {sent:?}");
}

/// A forgotten member is no longer a valid target.
#[test]
fn forgotten_members_are_not_probed_indirectly() {
    let mut node = relay();
    let held = node.record_of(&name("n3")).unwrap().claim;
    let gone = held.with_status(Status::Dead).forgotten();
    let told = wire::Update::Status(StatusUpdate::of(name("n3").hash(), &gone, wire::Age(0)));
    let gossip = Gossip {
        updates: vec![told].into(),
        ..Gossip::default()
    };
    let sender = sender("n2", 1);
    hand(&mut node, &Message::News(wire::News { sender, gossip }));
    let sent = hand(&mut node, &ask("n3", GENERATION, Gossip::default()));
    assert_eq!(pings_to(&sent, address(3)), 0);
}

/// An unverified requester causes at most a few more bytes than it sent, whatever gossip is queued.
#[test]
fn indirect_probes_for_unverified_requesters_carry_no_extra_gossip() {
    let mut node = relay();
    let many = (10..80).map(|n| record(&format!("m{n}"), GENERATION, n));
    hand(&mut node, &news(many.collect()));
    let request = ask("n3", GENERATION, Gossip::default());
    let bytes = wire::encode(cluster(), &request).len();
    let sent = hand(&mut node, &request);
    let largest = sent.iter().map(|(_, payload)| payload.len()).max();
    // A ping carries the period phase, which a ping-req lacks.
    assert!(
        largest.is_some_and(|largest| largest <= bytes + 8),
        "{largest:?} for {bytes}"
    );
}

#[test]
fn indirect_probes_have_concurrency_and_rate_limits() {
    let mut node = relay();
    let request = ask("n3", GENERATION, Gossip::default());
    let (mut pinged, mut asked) = (0, 0);
    for step in 0..20_000_u32 {
        let at = NOW + Duration::from_millis(1) * step;
        let sent = hand_at(&mut node, at, &request);
        pinged += pings_to(&sent, address(3));
        asked += 1;
    }
    // A burst, and 128 a second for 20 seconds.
    assert!((2_500..=512 + 128 * 20 + 1).contains(&pinged), "{pinged}");
    let dropped = node.stats().dropped.get(Queue::Relays);
    assert_eq!(dropped + pinged as u64, asked);
    assert_eq!(rejected(&node, Rejection::Limit), dropped);
    let mut node = relay();
    let sent: usize = (0..5_000).map(|_| hand(&mut node, &request).len()).sum();
    assert_eq!(sent, 128, "pending indirect probes");
    assert_eq!(node.state().relaying, 128);
}

#[test]
fn a_full_table_counts_rejected_members() {
    let mut node = node();
    let known = (1..MEMBERS_MAX).map(|n| record(&format!("m{n}"), GENERATION, 7));
    let roster = Roster::new(known.map(Into::into));
    node.preload(&roster, 0.0, |_| None);
    let others = (0..20).map(|n| record(&format!("x{n}"), GENERATION, 7));
    hand(&mut node, &news(others.collect()));
    assert_eq!(node.members(NOW).count(), MEMBERS_MAX);
    assert_eq!(node.stats().dropped.get(Queue::Members), 20);
    assert_eq!(rejected(&node, Rejection::Limit), 20);
}
