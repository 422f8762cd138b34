//! A small in-memory cluster that records its traffic.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rumord::member::{
    Delivery, EventName, Generation, KEY_BYTES, Key, Keyring, NodeId, NodeName, Tags, UserEvent,
};
use rumord::protocol::{
    Bootstrap, Config, ExchangeId, Identity, Input, Node, Outbox, RELEASE_UNIX_SECONDS, StreamId,
    Transmit,
};
use rumord::time::Instant;
use rumord::wire::ClusterTag;

/// The start time.
pub const START: Instant = Instant::from_nanos(1_000_000_000);
/// The generation of every node.
pub const GENERATION: Generation = Generation(RELEASE_UNIX_SECONDS);
/// The latency of every message.
const LATENCY: Duration = Duration::from_millis(1);

/// The tag of the cluster that is tested.
pub fn tag() -> ClusterTag {
    ClusterTag::of("default")
}

/// The name of the member with this number.
pub fn name(number: u16) -> NodeName {
    let name = format!("n{number}").parse();
    name.expect("a letter and a number make a name")
}

/// Where the member with this number is reached.
pub fn address(number: u16) -> SocketAddr {
    let [high, low] = number.to_be_bytes();
    ([10, 0, high, low], 7480).into()
}

/// Creates a node without peers.
pub fn node(number: u16, bootstrap: Bootstrap, tags: Tags) -> Node {
    let identity = Identity {
        name: name(number),
        cluster: "default".into(),
        generation: GENERATION,
        node_id: NodeId(number.into()),
        address: address(number),
        tags,
        services: Vec::new(),
    };
    let node = Node::new(identity, Config::lan(), bootstrap, number.into(), START);
    let mut node = node.expect("the identity keeps the rules");
    let since_epoch = Duration::from_secs(GENERATION.0);
    node.handle(START, Input::WallClock { since_epoch }, &mut Outbox::new());
    let ring = ring();
    node.handle(START, Input::Keyring { ring: &ring }, &mut Outbox::new());
    node
}

/// The shared keyring.
pub fn ring() -> Arc<Keyring> {
    let ring = Keyring::of_file(&[key(1)]);
    ring.expect("one key").into()
}

/// A key that is made of one byte.
pub fn key(byte: u8) -> Key {
    Key::new([byte; KEY_BYTES].into())
}

/// An event of the member with this number.
pub fn event(origin: u16, sequence: u64, payload: Vec<u8>) -> Arc<UserEvent> {
    UserEvent {
        origin: name(origin),
        generation: GENERATION,
        delivery: Delivery::AtLeastOnce,
        sequence,
        key: None,
        unix_ms: 0,
        name: EventName::new("deploy").expect("a plain word"),
        payload,
    }
    .into()
}

/// A recorded message.
#[derive(Clone, Debug)]
pub enum Carried {
    /// A datagram.
    Datagram(Vec<u8>),
    /// A frame of a request on a stream.
    Request(Vec<u8>),
    /// A frame of the answer.
    Reply(Vec<u8>),
}

/// A message in flight.
enum Flight {
    Datagram(SocketAddr, Vec<u8>),
    Request(StreamId, SocketAddr, Vec<u8>),
    Closed(StreamId),
    Reply(ExchangeId, Vec<u8>),
    Ended(ExchangeId),
}

/// The cores.
pub struct Cluster {
    nodes: BTreeMap<u16, Node>,
    now: Instant,
    under_way: VecDeque<(Instant, u16, Flight)>,
    streams: u64,
    /// The caller and exchange id of each open stream.
    openers: BTreeMap<StreamId, (u16, ExchangeId)>,
    /// Every message with its endpoints, in order.
    pub traffic: Vec<(u16, u16, Carried)>,
}

impl Cluster {
    /// Creates nodes numbered from 1 that will join through the first. The last one's tags are too
    /// large for a datagram.
    pub fn of(count: u16) -> Self {
        let tags = |number: u16| -> Tags {
            let many = if number == count { 150 } else { 1 };
            let tag = |n: u16| (format!("tag{n}"), format!("value {n} of {number}"));
            (0..many).map(tag).collect()
        };
        let mut cluster = Cluster {
            nodes: BTreeMap::new(),
            now: START,
            under_way: VecDeque::new(),
            streams: 0,
            openers: BTreeMap::new(),
            traffic: Vec::new(),
        };
        for number in 1..=count {
            let bootstrap = match number {
                1 => Bootstrap::Alone,
                _ => Bootstrap::Join,
            };
            cluster
                .nodes
                .insert(number, node(number, bootstrap, tags(number)));
        }
        for number in 2..=count {
            let addresses = &[address(1)][..];
            cluster.hand(number, Input::Join { addresses });
        }
        cluster
    }

    /// The core with this number.
    pub fn node(&self, number: u16) -> &Node {
        &self.nodes[&number]
    }

    /// The current virtual time.
    pub fn now(&self) -> Instant {
        self.now
    }

    /// Crashes one node.
    pub fn crash(&mut self, number: u16) {
        self.nodes.remove(&number);
    }

    /// Hands an input to a core, and sends what comes out.
    pub fn hand(&mut self, number: u16, input: Input<'_>) {
        let mut outbox = Outbox::new();
        if let Some(node) = self.nodes.get_mut(&number) {
            node.handle(self.now, input, &mut outbox);
        }
        for transmit in outbox.transmits {
            self.carry(number, transmit);
        }
        let arrived: Vec<_> = outbox
            .events
            .iter()
            .filter_map(|event| match event {
                rumord::protocol::Event::User(event) => Some(event.event_ref()),
                _ => None,
            })
            .collect();
        if !arrived.is_empty() {
            self.hand(number, Input::Stored { events: &arrived });
        }
    }

    /// Runs the cluster for `length`.
    pub fn run(&mut self, length: Duration) {
        let end = self.now + length;
        loop {
            let arrival = self.under_way.front().map(|(at, ..)| *at);
            let due = self
                .nodes
                .iter()
                .map(|(n, node)| (node.next_deadline(), *n))
                .min();
            let Some((due, number)) = due else { return };
            let at = arrival.unwrap_or(due).min(due).max(self.now);
            if at > end {
                self.now = end;
                return;
            }
            self.now = at;
            // Deliver arrivals before firing deadlines.
            let has_come = arrival.is_some_and(|arrives| arrives <= at);
            let arrived = match has_come {
                true => self.under_way.pop_front(),
                false => None,
            };
            match arrived {
                Some((_, to, flight)) => self.land(to, flight),
                None => self.hand(number, Input::Deadline),
            }
        }
    }

    fn land(&mut self, to: u16, flight: Flight) {
        match flight {
            Flight::Datagram(from, payload) => {
                let payload = &payload[..];
                self.hand(to, Input::Datagram { from, payload });
            }
            Flight::Request(stream, from, frame) => {
                let frame = &frame[..];
                self.hand(
                    to,
                    Input::Request {
                        stream,
                        from,
                        frame,
                    },
                );
            }
            Flight::Closed(stream) => self.hand(to, Input::StreamClosed { stream }),
            Flight::Reply(exchange, frame) => {
                let frame = &frame[..];
                self.hand(to, Input::Reply { exchange, frame });
            }
            Flight::Ended(exchange) => self.hand(to, Input::ExchangeEnded { exchange }),
        }
    }

    fn carry(&mut self, from: u16, transmit: Transmit) {
        match transmit {
            Transmit::Datagram { to, payload } => {
                let to = number_at(to);
                self.traffic
                    .push((from, to, Carried::Datagram(payload.clone())));
                self.send(to, Flight::Datagram(address(from), payload));
            }
            Transmit::Open {
                exchange,
                to,
                frames,
                ..
            } => {
                let to = number_at(to);
                if !self.nodes.contains_key(&to) {
                    self.send(from, Flight::Ended(exchange));
                    return;
                }
                self.streams += 1;
                let stream = StreamId(self.streams);
                self.openers.insert(stream, (from, exchange));
                for frame in frames {
                    self.traffic
                        .push((from, to, Carried::Request(frame.clone())));
                    self.send(to, Flight::Request(stream, address(from), frame));
                }
            }
            Transmit::Answer { stream, frames } => {
                // A second answer has nowhere to go.
                let Some((opener, exchange)) = self.openers.remove(&stream) else {
                    return;
                };
                for frame in frames {
                    self.traffic
                        .push((from, opener, Carried::Reply(frame.clone())));
                    self.send(opener, Flight::Reply(exchange, frame));
                }
                self.send(opener, Flight::Ended(exchange));
                self.send(from, Flight::Closed(stream));
            }
        }
    }

    fn send(&mut self, to: u16, flight: Flight) {
        self.under_way.push_back((self.now + LATENCY, to, flight));
    }
}

/// The member number for an address; an unused number if it belongs to no member.
pub fn number_at(address: SocketAddr) -> u16 {
    match address {
        SocketAddr::V4(v4) => {
            let [_, _, high, low] = v4.ip().octets();
            u16::from_be_bytes([high, low])
        }
        SocketAddr::V6(_) => 0,
    }
}

/// Records the traffic of five nodes that join, publish events and detect a crash.
pub fn talk() -> Vec<(u16, u16, Carried)> {
    let mut cluster = Cluster::of(5);
    cluster.run(Duration::from_secs(3));
    let small = [event(2, 1, b"v1".to_vec()), event(2, 2, vec![7; 900])];
    cluster.hand(2, Input::Publish { events: &small });
    let large = [event(3, 1, vec![8; 5000])];
    cluster.hand(3, Input::Publish { events: &large });
    let (length, pause) = (Duration::from_secs(2), Duration::from_millis(200));
    cluster.hand(4, Input::AwaitAgreement { length, pause });
    cluster.run(Duration::from_secs(3));
    cluster.crash(4);
    cluster.run(Duration::from_secs(12));
    cluster.hand(
        3,
        Input::Leave {
            timeout: Duration::from_secs(1),
        },
    );
    cluster.run(Duration::from_secs(3));
    cluster.traffic
}
