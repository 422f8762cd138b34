//! A harness that drives one core with arbitrary inputs.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rumord::member::{
    EventRef, Lease, NodeId, Record, Service, Standing, Tags, Version, WireRange,
};
use rumord::member::{Metadata, NodeName};
use rumord::protocol::{
    Bootstrap, Command, Event, ExchangeId, Input, MetadataChange, Node, Outbox, StreamId,
    TrafficTally, Transmit,
};
use rumord::time::Instant;
use rumord::wire::{
    self, Ack, Age, Carrier, Gossip, Message, News, Ping, RecordUpdate, Sender, Update,
};

use super::cluster::{GENERATION, START, address, echo, event, name, node, tag};
use super::invariants::Checker;

/// Members that the core knows at the start, itself included.
pub const MEMBERS: u16 = 6;
/// The number of recent pings, streams and events that a script can refer to.
const KEPT: usize = 16;
/// Maximum deadlines fired per step.
const DEADLINES_MAX: usize = 200;

/// The core of node 1 and its pending requests.
pub struct Machine {
    node: Node,
    now: Instant,
    checker: Checker,
    streams: u64,
    published: u64,
    pings: VecDeque<(SocketAddr, Ping)>,
    opened: VecDeque<ExchangeId>,
    arrived: VecDeque<EventRef>,
}

impl Machine {
    /// A core that knows the members 2 to 6, or one that has not joined.
    pub fn new(bootstrap: Bootstrap) -> Self {
        let mut machine = Machine {
            node: node(1, bootstrap, Tags::new()),
            now: START,
            checker: Checker::default(),
            streams: 0,
            published: 0,
            pings: VecDeque::new(),
            opened: VecDeque::new(),
            arrived: VecDeque::new(),
        };
        if bootstrap == Bootstrap::Alone {
            let news = wire::encode(tag(), &announce_members(2..=MEMBERS));
            machine.datagram(address(2), &news);
        }
        machine
    }

    /// The core.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// The current virtual time.
    pub fn now(&self) -> Instant {
        self.now
    }

    /// Delivers a datagram.
    pub fn datagram(&mut self, from: SocketAddr, payload: &[u8]) -> Vec<Transmit> {
        self.execute(Input::Datagram { from, payload })
    }

    /// Delivers a request frame on a new incoming stream, or on the last one.
    pub fn request(&mut self, from: SocketAddr, again: bool, frame: &[u8]) -> Vec<Transmit> {
        self.streams += u64::from(!again);
        let stream = StreamId(self.streams);
        self.execute(Input::Request {
            stream,
            from,
            frame,
        })
    }

    /// Delivers a reply frame on an outgoing stream, which may not exist.
    pub fn reply(&mut self, choice: u8, frame: &[u8]) {
        let exchange = self.exchange(choice);
        self.execute(Input::Reply { exchange, frame });
    }

    /// Ends an outgoing stream.
    pub fn end_exchange(&mut self, choice: u8) {
        let exchange = self.exchange(choice);
        self.opened.retain(|opened| *opened != exchange);
        self.execute(Input::ExchangeEnded { exchange });
    }

    fn exchange(&self, choice: u8) -> ExchangeId {
        let opened = self.opened.get(usize::from(choice) % KEPT);
        opened.copied().unwrap_or(ExchangeId(choice.into()))
    }

    /// Closes an incoming stream.
    pub fn close_stream(&mut self, back: u8) {
        let stream = StreamId(self.streams.saturating_sub(back.into()));
        self.execute(Input::StreamClosed { stream });
    }

    /// Acknowledges a ping, optionally with the gossip in `news` or from another address.
    pub fn answer_ping(
        &mut self,
        choice: u8,
        from: Option<SocketAddr>,
        news: &[u8],
    ) -> Vec<Transmit> {
        let count = self.pings.len().max(1);
        let Some((to, ping)) = self.pings.remove(usize::from(choice) % count) else {
            return Vec::new();
        };
        let gossip = match wire::decode(tag(), news, Carrier::Datagram) {
            Ok(Message::News(News { gossip, .. })) => gossip,
            _ => Gossip::default(),
        };
        let ack = Message::Ack(Ack {
            sender: Sender {
                member: ping.target.member,
                generation: ping.target.generation,
                version: Version(5),
            },
            seq: ping.seq,
            period: ping.period,
            gossip,
        });
        self.datagram(from.unwrap_or(to), &wire::encode(tag(), &ack))
    }

    /// The number of unanswered pings.
    pub fn pinged(&self) -> usize {
        self.pings.len()
    }

    /// Advances time without firing deadlines.
    pub fn wait(&mut self, length: Duration) {
        self.now = self.now + length;
    }

    /// Advances time and fires all due deadlines.
    pub fn run(&mut self, length: Duration) {
        let end = self.now + length;
        for _ in 0..DEADLINES_MAX {
            let due = self.node.next_deadline().max(self.now);
            if due > end {
                break;
            }
            self.now = due;
            self.execute(Input::Deadline);
        }
        self.now = end;
    }

    /// Fires a deadline, whether or not one is due.
    pub fn fire(&mut self) {
        self.execute(Input::Deadline);
    }

    /// Publishes an event.
    pub fn publish(&mut self, payload: &[u8]) {
        self.published += 1;
        let events = [event(1, self.published, payload.to_vec())];
        self.execute(Input::Publish { events: &events });
    }

    /// Marks the received events as durable.
    pub fn store(&mut self) {
        let events: Vec<_> = self.arrived.drain(..).collect();
        self.execute(Input::Stored { events: &events });
    }

    /// Performs one operator command.
    pub fn operate(&mut self, choice: u8, text: &str) {
        let given: Result<NodeName, _> = text.parse();
        let length = Duration::from_millis(u64::from(choice) * 50);
        match choice % 8 {
            0 => drop(self.execute(Input::Join {
                addresses: &[address(7)],
            })),
            1 => {
                let name = given.unwrap_or_else(|_| name(3));
                self.execute(Input::Forget { name: &name });
            }
            2 => drop(self.execute(Input::Return)),
            3 => {
                let pause = Duration::from_millis(200);
                self.execute(Input::AwaitAgreement { length, pause });
            }
            4 => {
                let since_epoch = Duration::from_secs(GENERATION.0) + length;
                self.execute(Input::WallClock { since_epoch });
            }
            5 => drop(self.execute(Input::Leave { timeout: length })),
            6 => {
                let about = given.unwrap_or_else(|_| name(2));
                let tally = TrafficTally {
                    answered: u32::from(choice / 16),
                    failed: u32::from(choice / 32),
                };
                let member = about.hash();
                self.execute(Input::Traffic { member, tally });
            }
            _ => self.describe(choice / 8, text),
        }
    }

    fn describe(&mut self, choice: u8, text: &str) {
        let name = || text.parse::<NodeName>().unwrap_or_else(|_| name(9));
        let change = match choice % 5 {
            0 => MetadataChange::Tags(Tags::from([("key".into(), text.into())])),
            1 => MetadataChange::PutService(Service {
                name: name(),
                port: 80,
                tags: Tags::new(),
            }),
            2 => MetadataChange::RemoveService(name()),
            3 => MetadataChange::BeginMaintenance(Lease {
                length: Duration::from_secs(60),
                reason: text.into(),
            }),
            _ => MetadataChange::EndMaintenance,
        };
        self.execute(Input::Describe { change: &change });
    }

    /// Runs a command, and answers the queries that it delivers.
    pub fn execute<'a>(&mut self, command: impl Into<Command<'a>>) -> Vec<Transmit> {
        let effects = self
            .checker
            .execute(&mut self.node, self.now, command.into());
        self.record(&effects.outbox);
        let mut transmits = effects.outbox.transmits;
        for answer in effects.notifications.iter().filter_map(echo) {
            transmits.extend(self.execute(answer));
        }
        transmits
    }

    fn record(&mut self, outbox: &Outbox) {
        for transmit in &outbox.transmits {
            match transmit {
                Transmit::Datagram { to, payload } => {
                    let message = wire::decode(tag(), payload, Carrier::Datagram);
                    if let Ok(Message::Ping(ping)) = message {
                        self.pings.push_front((*to, ping));
                    }
                }
                Transmit::Open { exchange, .. } => self.opened.push_front(*exchange),
                Transmit::Answer { .. } => {}
            }
        }
        for event in &outbox.events {
            if let Event::User(event) = event {
                self.arrived.push_front(event.event_ref());
            }
        }
        self.pings.truncate(KEPT);
        self.opened.truncate(KEPT);
        self.arrived.truncate(KEPT);
    }
}

/// A message that announces these members as alive.
pub fn announce_members(numbers: impl Iterator<Item = u16>) -> Message {
    let updates: Vec<_> = numbers
        .map(|number| Update::Record(record_update(number)))
        .collect();
    Message::News(News {
        sender: sender(2),
        gossip: Gossip {
            updates: updates.into(),
            ..Gossip::default()
        },
    })
}

/// The sender header of the member with this number.
pub fn sender(number: u16) -> Sender {
    Sender {
        member: name(number).hash(),
        generation: GENERATION,
        version: Version(1),
    }
}

fn record_update(number: u16) -> RecordUpdate {
    let standing = Standing::alive(GENERATION, NodeId(number.into()));
    let metadata = Metadata {
        generation: GENERATION,
        node_id: standing.node_id,
        version: 0,
        address: address(number),
        tags: Tags::new(),
        services: Vec::new(),
        // Every other member runs the first release.
        wire: match number % 2 {
            0 => WireRange::CURRENT,
            _ => WireRange { min: 1, max: 1 },
        },
        maintenance: None,
    };
    let record = Record {
        name: name(number),
        standing,
        metadata: Some(Arc::new(metadata)),
    };
    RecordUpdate {
        record: record.into(),
        version: Version(1),
        age: Age(0),
        lease_left: Duration::ZERO,
    }
}
