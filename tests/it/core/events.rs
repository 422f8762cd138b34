//! User events, and acknowledgements of them, that no honest member would send.

use std::sync::Arc;

use rumord::internals::member::{
    Delivery, EventName, EventRef, Generation, NameHash, NodeName, UserEvent,
};
use rumord::internals::protocol::{Command, Event, EventCount, Input, Node, Rejection, Transmit};
use rumord::internals::wire::{
    self, AckHolders, AckSet, EventAcks, EventContent, EventHead, EventHeads, EventPull, EventSpan,
    Events, Fingerprint, GossipedEvent, HolderMap, HolderPlaces, Holders, List, Message, Sender,
    Wish,
};

use super::{
    Feed, GENERATION, NOW, address, cluster, hand, name, news, node, record, rejected, sender,
};

fn event(origin: &str, generation: Generation, sequence: u64) -> Arc<UserEvent> {
    UserEvent {
        origin: name(origin),
        generation,
        delivery: Delivery::AtLeastOnce,
        sequence,
        key: None,
        unix_ms: 0,
        name: EventName::new("e").unwrap(),
        payload: vec![7; 50],
    }
    .into()
}

fn tell(sender: Sender, events: Vec<Arc<UserEvent>>, asked: Vec<EventHead>) -> Message {
    let told = |event| GossipedEvent {
        hop: 1,
        collects: true,
        what: EventContent::Whole(event),
    };
    Message::Events(Events {
        sender,
        asked: asked.into(),
        items: events.into_iter().map(told).collect::<Vec<_>>().into(),
    })
}

/// The node n1 that knows n2 to n4.
fn member() -> Node {
    let mut node = node();
    let told = (2..=4).map(|n| record(&format!("n{n}"), GENERATION, n));
    hand(&mut node, &news(told.collect()));
    node
}

/// Delivers `message` and returns the resulting events and the amount sent.
fn handed(node: &mut Node, message: &Message) -> (Vec<u64>, Vec<Transmit>) {
    let payload = wire::encode(cluster(), message);
    let from = address(9);
    let payload = &payload[..];
    let outbox = node.feed(NOW, Input::Datagram { from, payload });
    let user = |event| match event {
        Event::User(event) => Some(event.sequence),
        _ => None,
    };
    let out = outbox.events.into_iter().filter_map(user).collect();
    (out, outbox.transmits)
}

fn head(origin: &str, upto: u64) -> EventHead {
    EventHead {
        origin: name(origin).hash(),
        generation: GENERATION,
        delivery: Delivery::AtLeastOnce,
        upto,
    }
}

#[test]
fn events_need_a_member_as_origin_and_sender() {
    let mut node = member();
    let good = |sequence| vec![event("n3", GENERATION, sequence)];
    let mut other_life = sender("n2", 1);
    other_life.generation = Generation(GENERATION.0 + 1);
    let later = Generation(GENERATION.0 + 5);
    for (message, why) in [
        (tell(sender("n9", 1), good(1), vec![]), "an unknown sender"),
        (
            tell(other_life, good(1), vec![]),
            "another generation of the sender",
        ),
        (
            tell(sender("n2", 1), vec![event("n9", GENERATION, 1)], vec![]),
            "an unknown origin",
        ),
        (
            tell(sender("n2", 1), vec![event("n3", later, 1)], vec![]),
            "a future generation",
        ),
        (
            tell(sender("n2", 1), vec![event("n3", GENERATION, 0)], vec![]),
            "no number",
        ),
    ] {
        let before = rejected(&node, Rejection::Event);
        let (out, sent) = handed(&mut node, &message);
        assert!(out.is_empty() && sent.is_empty(), "{why}");
        assert_eq!(rejected(&node, Rejection::Event), before + 1, "{why}");
    }
    let first = handed(&mut node, &tell(sender("n2", 1), good(1), vec![]));
    assert_eq!(first.0, [1]);
    let again = handed(&mut node, &tell(sender("n4", 1), good(1), vec![]));
    assert!(again.0.is_empty());
    // Events that claim this node as their origin are rejected.
    let own = vec![event("n1", GENERATION, 1)];
    assert!(
        handed(&mut node, &tell(sender("n2", 1), own, vec![]))
            .0
            .is_empty()
    );
    assert_eq!(node.stats().events.get(EventCount::Duplicate), 2);
}

#[test]
fn absurd_numbers_take_no_memory_and_silence_nobody() {
    let mut node = member();
    for sequence in [u64::MAX, u64::MAX - 1, 1 << 40, 100_000] {
        let far = vec![event("n3", GENERATION, sequence)];
        assert!(
            handed(&mut node, &tell(sender("n2", 1), far, vec![]))
                .0
                .is_empty()
        );
    }
    assert_eq!(node.state().held_events, 0);
    assert_eq!(node.stats().events.get(EventCount::Beyond), 4);
    for sequence in 1..=3 {
        let next = vec![event("n3", GENERATION, sequence)];
        let (out, _) = handed(&mut node, &tell(sender("n2", 1), next, vec![]));
        assert_eq!(out, [sequence]);
    }
    let heads = Message::EventHeads(EventHeads {
        sender: sender("n2", 1),
        heads: vec![head("n3", u64::MAX), head("n9", 7), head("n1", 7)].into(),
        asks: false,
    });
    hand(&mut node, &heads);
    assert_eq!(
        rejected(&node, Rejection::Unsolicited),
        1,
        "the events were not requested"
    );
}

/// Acks for unsent events or from impossible members are ignored.
#[test]
fn impossible_acks_are_rejected() {
    let mut node = member();
    let own = event("n1", GENERATION, 1);
    let events = [own.clone()];
    node.feed(NOW, Command::Publish { events: &events });
    let reference = own.event_ref();
    let owed = |node: &Node| node.delivery(&reference).unwrap().owed;
    let ack = |from: Sender, own: Vec<EventHead>, sets: Vec<AckSet>| {
        Message::EventAcks(EventAcks {
            sender: from,
            own: own.into(),
            sets: sets.into(),
        })
    };
    let places = |table: u64, members: u32| AckHolders::Places {
        table: Fingerprint(table),
        holders: Holders::Some(HolderMap {
            members,
            wish: Wish::NONE,
            places: HolderPlaces::Map(vec![0xff].into()),
        }),
    };
    let table = node.fingerprint();
    let set = |who| AckSet {
        head: head("n1", 1),
        who,
    };
    for (message, why) in [
        (
            ack(sender("n9", 1), vec![head("n1", 1)], vec![]),
            "a stranger",
        ),
        (
            ack(sender("n2", 1), vec![head("n3", 1)], vec![]),
            "of another",
        ),
        (
            ack(sender("n2", 1), vec![], vec![set(places(table, 9))]),
            "too many members",
        ),
        (
            ack(sender("n2", 1), vec![], vec![set(places(table, 4))]),
            "bits beyond the last",
        ),
    ] {
        let before = rejected(&node, Rejection::Event);
        hand(&mut node, &message);
        assert_eq!(rejected(&node, Rejection::Event), before + 1, "{why}");
        assert_eq!(owed(&node).len(), 3, "{why}");
    }
    hand(
        &mut node,
        &ack(sender("n2", 1), vec![], vec![set(places(table + 1, 4))]),
    );
    assert_eq!(
        owed(&node).len(),
        3,
        "a bitmap for another table must be ignored"
    );
    hand(
        &mut node,
        &ack(sender("n2", 1), vec![head("n1", 1)], vec![]),
    );
    let names = ["n3", "n4"].map(|text| {
        let low = wire::GenerationLow::of(GENERATION);
        (name(text).hash(), low)
    });
    let named = set(AckHolders::Names(names.to_vec().into()));
    hand(&mut node, &ack(sender("n2", 1), vec![], vec![named]));
    assert_eq!(owed(&node), Vec::<NodeName>::new());
}

/// Such an ack shows that the origin was reverted to a snapshot, so it refers to other events.
#[test]
fn an_ack_of_an_unsent_event_is_rejected_and_starts_a_new_generation() {
    let mut node = member();
    let events = [event("n1", GENERATION, 1)];
    node.feed(NOW, Command::Publish { events: &events });
    let acks = EventAcks {
        sender: sender("n2", 1),
        own: vec![head("n1", 2)].into(),
        sets: List::default(),
    };
    hand(&mut node, &Message::EventAcks(acks));
    assert_eq!(rejected(&node, Rejection::Event), 1);
    assert!(node.state().generation > GENERATION);
    assert_eq!(node.delivery(&events[0].event_ref()).unwrap().owed.len(), 3);
}

/// An ack request covers only the requester's own events. The reply goes to its recorded address
/// and is no larger than the request.
#[test]
fn ack_requests_cannot_amplify_traffic() {
    let mut node = member();
    let question = tell(sender("n2", 1), vec![], vec![head("n2", 3)]);
    let (_, sent) = handed(&mut node, &question);
    let asked = wire::encode(cluster(), &question).len();
    let [Transmit::Datagram { to, payload }] = &sent[..] else {
        panic!("one answer: {sent:?}");
    };
    assert_eq!(*to, address(2), "the reply must go to the recorded address");
    assert!(payload.len() <= asked, "{} for {asked}", payload.len());
    let before = rejected(&node, Rejection::Event);
    let of_another = tell(sender("n2", 1), vec![], vec![head("n3", 3)]);
    assert!(handed(&mut node, &of_another).1.is_empty());
    assert_eq!(rejected(&node, Rejection::Event), before + 1);
}

/// Replies to an unverified address are no larger than the request.
#[test]
fn replies_to_heads_are_no_larger_than_the_request() {
    let mut node = member();
    for sequence in 1..=2 {
        for origin in ["n2", "n3", "n4"] {
            let told = tell(
                sender("n2", 1),
                vec![event(origin, GENERATION, sequence)],
                vec![],
            );
            hand(&mut node, &told);
        }
    }
    let question = Message::EventHeads(EventHeads {
        sender: sender("n2", 1),
        heads: List::default(),
        asks: true,
    });
    let asked = wire::encode(cluster(), &question).len();
    let sent: usize = hand(&mut node, &question)
        .iter()
        .map(|(_, bytes)| bytes.len())
        .sum();
    assert!(sent <= asked, "{sent} for {asked}");
}

/// Non-members get no events over TCP either.
#[test]
fn non_members_cannot_fetch_events() {
    let mut node = member();
    hand(
        &mut node,
        &tell(sender("n2", 1), vec![event("n3", GENERATION, 1)], vec![]),
    );
    let pull = |from: &str| {
        Message::EventPull(EventPull {
            sender: sender(from, 1),
            wanted: vec![EventSpan {
                origin: name("n3").hash(),
                generation: GENERATION,
                delivery: Delivery::AtLeastOnce,
                first: 1,
                last: u64::MAX,
            }]
            .into(),
        })
    };
    let mut answer = |from: &str| {
        let frame = wire::encode(cluster(), &pull(from));
        let stream = rumord::protocol::StreamId(7);
        let (from, frame) = (address(9), &frame[..]);
        let request = Input::Request {
            stream,
            from,
            frame,
        };
        let outbox = node.feed(NOW, request);
        match &outbox.transmits[..] {
            [Transmit::Answer { frames, .. }] => frames.len(),
            other => panic!("one answer: {other:?}"),
        }
    };
    assert_eq!(answer("n9"), 0);
    assert_eq!(answer("n2"), 2, "the ages and the events");
}

/// Marking an undelivered event as stored sends no ack.
#[test]
fn only_delivered_events_can_become_durable() {
    let mut node = member();
    let unknown = EventRef {
        origin: NameHash::from_wire([7; 8]),
        ..event("n3", GENERATION, 9).event_ref()
    };
    let events = [unknown, event("n3", GENERATION, 9).event_ref()];
    node.feed(NOW, Input::Stored { events: &events });
    assert_eq!(node.event_marks().count(), 0);
    hand(
        &mut node,
        &tell(sender("n2", 1), vec![event("n3", GENERATION, 1)], vec![]),
    );
    node.feed(NOW, Input::Stored { events: &events });
    let marks: Vec<u64> = node.event_marks().map(|mark| mark.upto.sequence).collect();
    assert_eq!(marks, [1]);
}
