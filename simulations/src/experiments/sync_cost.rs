//! The exact cost of an anti-entropy sync between two nodes on a lossless link.
//!
//! The two nodes, called sides 0 and 1, are driven directly, without a simulated world. Their tables
//! are filled with members that have left, so that the nodes talk only to each other.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rumord::internals::member::{
    Generation, Incarnation, Metadata, NodeId, NodeName, Record, SharedTags, Status, StatusClaim,
    Tags, Version, WireRange,
};
use rumord::internals::protocol::{
    Config, Effects, ExchangeId, Identity, Input, Node, Startup, StreamId, Transmit,
};
use rumord::internals::wire::{
    self, Age, Carrier, ClusterTag, Message, MessageKind, RecordUpdate, Sender, Table,
};
use rumord::time::Instant;

const ONE_WAY_LATENCY: Duration = Duration::from_micros(250);
const CLUSTER: &str = "default";
const GENERATION: Generation = Generation(1_764_000_000);
const RECORDS_PER_FRAME: usize = 2000;
/// Every table starts with the records of the two sides.
const OWN_RECORDS: usize = 2;
/// Time for piggybacked gossip to drain.
const DRAIN_TIME: Duration = Duration::from_secs(20);
/// The measurement window.
pub const WINDOW: Duration = Duration::from_secs(20);

/// The traffic caused by a difference between the tables.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SyncCost {
    /// Bytes by kind of message, without IP, UDP and TCP headers.
    pub bytes: BTreeMap<&'static str, u64>,
    /// Messages by kind.
    pub messages: BTreeMap<&'static str, u64>,
    /// Records sent during the sync.
    pub records: usize,
    /// The time until the tables were equal.
    pub equal_after: Option<Duration>,
    /// Bytes of both whole tables, as they would be exchanged without a digest.
    pub whole_tables: u64,
}

impl SyncCost {
    /// Bytes of the sync's own messages: digests, differences and deltas.
    #[must_use]
    pub fn exchange_bytes(&self) -> u64 {
        let kinds = [
            MessageKind::Digest,
            MessageKind::Difference,
            MessageKind::Delta,
        ];
        let bytes = kinds
            .iter()
            .filter_map(|kind| self.bytes.get(kind.as_str()));
        bytes.sum()
    }
}

/// An input in flight to one side.
enum Delivery {
    Datagram(Vec<u8>),
    Request(StreamId, Vec<Vec<u8>>),
    Reply(ExchangeId, Vec<Vec<u8>>),
    Closed(StreamId),
}

struct InFlight {
    arrives_at: Instant,
    /// The receiving side.
    to: usize,
    delivery: Delivery,
}

/// Two nodes and the link between them.
struct Pair {
    now: Instant,
    sides: [Node; 2],
    in_flight: Vec<InFlight>,
    /// The opening side and the exchange id of each stream, indexed by stream id.
    streams: Vec<(usize, ExchangeId)>,
    /// The number of calls to [`Pair::load`], each of which uses a new seed address.
    seeds_used: u16,
    cost: SyncCost,
}

/// Syncs two tables of `count` records, of which `differing` are newer on alternating sides.
#[must_use]
pub fn exchange(count: usize, differing: usize) -> SyncCost {
    exchange_with_initiators(count, differing).0
}

/// Like [`exchange`], and also counts the sides that started a sync while the tables differed.
///
/// Both sides get their newer records at the same instant. If those are enough to form a batch,
/// both check for differences at the same instant too, and their syncs cross.
pub(crate) fn exchange_with_initiators(count: usize, differing: usize) -> (SyncCost, usize) {
    let mut pair = Pair::new();

    // Give both sides the same table.
    let departed = count - OWN_RECORDS;
    let batch: Vec<RecordUpdate> = (0..departed)
        .map(|n| departed_record(n, Incarnation(0)))
        .collect();
    pair.load(0, &batch);
    pair.load(1, &batch);
    pair.run(DRAIN_TIME);
    assert_eq!(pair.sides[0].fingerprint(), pair.sides[1].fingerprint());

    // Make evenly spaced records newer, on alternating sides.
    for side in [0, 1] {
        let newer: Vec<RecordUpdate> = (0..differing.min(departed))
            .filter(|n| n % 2 == side)
            .map(|n| departed_record(n * departed / differing.max(1), Incarnation(1)))
            .collect();
        pair.load(side, &newer);
    }

    // Count the traffic of the whole window, and note when the tables become equal.
    let start = pair.now;
    let syncs = |pair: &Pair| pair.sides.each_ref().map(|side| side.stats().exchanges);
    let syncs_before = syncs(&pair);
    let mut initiators = 0;
    pair.cost = SyncCost {
        whole_tables: pair.whole_tables(),
        ..SyncCost::default()
    };
    while pair.now.since(start) < WINDOW {
        let equal = pair.sides[0].fingerprint() == pair.sides[1].fingerprint();
        if pair.cost.equal_after.is_none() {
            initiators = std::iter::zip(syncs_before, syncs(&pair))
                .filter(|(old, new)| new > old)
                .count();
            pair.cost.equal_after = equal.then(|| pair.now.since(start));
        }
        pair.run(Duration::from_millis(1));
    }
    (pair.cost, initiators)
}

impl Pair {
    fn new() -> Self {
        let node = |side: usize| {
            let identity = Identity {
                name: name(&format!("side-{side}")),
                cluster: CLUSTER.into(),
                generation: GENERATION,
                node_id: NodeId(side as u64 + 1),
                address: address(side),
                tags: Tags::new(),
                services: Vec::new(),
            };
            let startup = Startup::new(side as u64 + 1, Duration::from_secs(GENERATION.0));
            Node::start(
                identity,
                Config::lan(),
                startup,
                Instant::ORIGIN,
                &mut Effects::new(),
            )
            .unwrap_or_else(|error| panic!("{error}"))
        };

        let mut pair = Pair {
            now: Instant::ORIGIN,
            sides: [node(0), node(1)],
            in_flight: Vec::new(),
            streams: Vec::new(),
            seeds_used: 0,
            cost: SyncCost::default(),
        };

        let addresses = [address(1)];
        let join = Input::Join {
            addresses: &addresses,
        };
        pair.feed(0, join);
        pair.run(Duration::from_secs(2));
        pair
    }

    /// Loads `records` through a join. They are not gossiped, so only a sync can find them.
    fn load(&mut self, side: usize, records: &[RecordUpdate]) {
        self.seeds_used += 1;
        let seed: SocketAddr = ([10, 9, 9, 9], self.seeds_used).into();
        let mut effects = Effects::new();
        let addresses = [seed];
        let join = Input::Join {
            addresses: &addresses,
        };
        self.sides[side].handle_command(self.now, join.into(), &mut effects);

        let opened = effects
            .outbox
            .transmits
            .iter()
            .find_map(|transmit| match transmit {
                Transmit::Open { exchange, to, .. } if *to == seed => Some(*exchange),
                _ => None,
            });
        let exchange = opened.unwrap_or_else(|| panic!("{side} does not ask {seed}"));

        let parts = records.len().div_ceil(RECORDS_PER_FRAME).max(1);
        for part in 0..parts {
            let from = (part * RECORDS_PER_FRAME).min(records.len());
            let until = (from + RECORDS_PER_FRAME).min(records.len());
            let table = Message::Table(Table {
                sender: fake_seed(),
                records: records[from..until].to_vec().into(),
                last: part + 1 == parts,
            });
            let frame = &wire::encode(ClusterTag::of(CLUSTER), &table);
            self.feed(side, Input::Reply { exchange, frame });
        }
    }

    fn run(&mut self, length: Duration) {
        let end = self.now + length;
        loop {
            let arrival = self.in_flight.iter().map(|input| input.arrives_at).min();
            let deadline = self.sides.iter().map(Node::next_deadline).min();
            let next = [arrival, deadline].into_iter().flatten().min();
            let Some(at) = next.filter(|&at| at <= end) else {
                self.now = end;
                return;
            };
            self.now = self.now.max(at);

            // At the same instant, an arrival comes before a deadline.
            match self
                .in_flight
                .iter()
                .position(|input| input.arrives_at == at)
            {
                Some(index) => {
                    let input = self.in_flight.remove(index);
                    self.deliver(input.to, input.delivery);
                }
                None => {
                    for side in [0, 1] {
                        if self.sides[side].next_deadline() <= at {
                            self.feed(side, Input::Deadline);
                        }
                    }
                }
            }
        }
    }

    fn deliver(&mut self, side: usize, delivery: Delivery) {
        let from = address(1 - side);
        match delivery {
            Delivery::Datagram(payload) => {
                let payload = &payload;
                self.feed(side, Input::Datagram { from, payload });
            }
            Delivery::Request(stream, frames) => {
                for frame in &frames {
                    let request = Input::Request {
                        stream,
                        from,
                        frame,
                    };
                    self.feed(side, request);
                }
            }
            Delivery::Reply(exchange, frames) => {
                for frame in &frames {
                    self.feed(side, Input::Reply { exchange, frame });
                }
                self.feed(side, Input::ExchangeEnded { exchange });
            }
            Delivery::Closed(stream) => self.feed(side, Input::StreamClosed { stream }),
        }
    }

    /// Passes `input` to a side, and sends on whatever it transmits to the other side.
    fn feed(&mut self, side: usize, input: Input<'_>) {
        let mut effects = Effects::new();
        self.sides[side].handle_command(self.now, input.into(), &mut effects);

        let arrival = self.now + ONE_WAY_LATENCY;
        let other = 1 - side;
        for transmit in effects.outbox.transmits {
            match transmit {
                Transmit::Datagram { to, payload } if to == address(other) => {
                    self.count(&payload, Carrier::Datagram);
                    self.send(arrival, other, Delivery::Datagram(payload));
                }
                Transmit::Open {
                    exchange,
                    to,
                    frames,
                    ..
                } if to == address(other) => {
                    for frame in &frames {
                        self.count(frame, Carrier::Stream);
                    }
                    let stream = StreamId(self.streams.len() as u64);
                    self.streams.push((side, exchange));
                    // Opening a stream is charged one more latency than a datagram.
                    let request = Delivery::Request(stream, frames);
                    self.send(arrival + ONE_WAY_LATENCY, other, request);
                }
                Transmit::Answer { stream, frames } => {
                    let opened = self.streams.get(stream.0 as usize).copied();
                    if let Some((opener, exchange)) = opened {
                        for frame in &frames {
                            self.count(frame, Carrier::Stream);
                        }
                        let reply = Delivery::Reply(exchange, frames);
                        self.send(arrival, opener, reply);
                        self.send(arrival, side, Delivery::Closed(stream));
                    }
                }
                // Nobody listens at any other address.
                Transmit::Datagram { .. } | Transmit::Open { .. } => {}
            }
        }
    }

    fn send(&mut self, arrives_at: Instant, to: usize, delivery: Delivery) {
        self.in_flight.push(InFlight {
            arrives_at,
            to,
            delivery,
        });
    }

    /// Adds one message to the cost.
    fn count(&mut self, frame: &[u8], carrier: Carrier) {
        let decoded = wire::decode(ClusterTag::of(CLUSTER), frame, carrier);
        let message = decoded.unwrap_or_else(|error| panic!("{error:?}"));
        let kind = message.kind().as_str();
        *self.cost.bytes.entry(kind).or_default() += frame.len() as u64;
        *self.cost.messages.entry(kind).or_default() += 1;
        self.cost.records += match message {
            Message::Difference(batch) => batch.records.len(),
            Message::Delta(batch) => batch.records.len(),
            _ => 0,
        };
    }

    /// The encoded size of both whole tables.
    fn whole_tables(&self) -> u64 {
        let bytes = |node: &Node| {
            let records: Vec<RecordUpdate> = node.records().map(update).collect();
            let frames = records.chunks(RECORDS_PER_FRAME).map(|part| {
                let table = Message::Table(Table {
                    sender: fake_seed(),
                    records: part.to_vec().into(),
                    last: true,
                });
                wire::encode(ClusterTag::of(CLUSTER), &table).len() as u64
            });
            frames.sum::<u64>()
        };
        self.sides.iter().map(bytes).sum()
    }
}

fn name(text: &str) -> NodeName {
    text.parse().unwrap_or_else(|error| panic!("{error}"))
}

fn address(side: usize) -> SocketAddr {
    ([10, 0, 0, side as u8 + 1], 7480).into()
}

/// The sender of the tables that are loaded or measured. It is not a member.
fn fake_seed() -> Sender {
    Sender {
        member: name("stranger").hash(),
        generation: GENERATION,
        version: Version(1),
    }
}

/// Wraps a record for the wire, with an arbitrary version and age.
fn update(record: &std::sync::Arc<Record>) -> RecordUpdate {
    RecordUpdate {
        record: record.clone(),
        version: Version(77),
        age: Age(60),
        window_left: Default::default(),
    }
}

/// The record of a member that has left. The two sides do not probe such members.
fn departed_record(number: usize, incarnation: Incarnation) -> RecordUpdate {
    let claim = StatusClaim {
        incarnation,
        ..StatusClaim::alive(GENERATION, NodeId(number as u64 + 100)).with_status(Status::Left)
    };
    let [high, low] = (number as u16).to_be_bytes();
    let metadata = Metadata {
        generation: GENERATION,
        node_id: claim.node_id,
        version: 0,
        address: ([10, 1, high, low], 7480).into(),
        tags: SharedTags::default(),
        services: Vec::new(),
        wire: WireRange::CURRENT,
        maintenance: None,
    };
    let record = Record {
        name: name(&format!("member-{number:04}")),
        claim,
        metadata: Some(metadata.into()),
    };
    update(&record.into())
}
