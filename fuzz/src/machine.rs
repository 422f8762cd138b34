//! A harness that drives the protocol core of one node with arbitrary inputs.
//!
//! The node has no real peers. The harness remembers its latest pings, streams and events, so that a
//! script can answer them without having to guess their ids.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rumord::internals::member::{
    EventRef, MaintenanceWindow, NodeId, Record, ServiceChange, ServiceInstance, SharedTags,
    StatusClaim, Tags, Version, WireRange,
};
use rumord::internals::protocol::{
    Command, Event, ExchangeId, Input, MetadataChange, Node, Outgoing, SavedState, StreamId,
    TrafficTally, Transmit,
};
use rumord::internals::wire::{
    self, Ack, Age, Announcement, Carrier, Gossip, Message, News, Ping, RecordUpdate, Sender,
    Update,
};
use rumord::member::{Metadata, NodeName};
use rumord::time::Instant;

use super::cluster::{
    Bootstrap, GENERATION, START, address, echo, event, name, restarted_node, tag,
};
use super::commands::Call;
use super::invariants::Checker;

/// The `choice` of [`Machine::operate`] that joins a cluster.
pub const JOIN: u8 = 0;
/// The `choice` that forgets a member.
const FORGET: u8 = 1;
/// The `choice` that tests the paths to the members.
const EXAMINE: u8 = 2;
/// The `choice` that waits until the members agree.
const AWAIT_AGREEMENT: u8 = 3;
/// The `choice` that sets the wall clock.
const SET_WALL_CLOCK: u8 = 4;
/// The `choice` that leaves the cluster.
pub const LEAVE: u8 = 5;
/// The `choice` that reports answered and failed calls to a member. The next one changes the metadata.
const REPORT_TRAFFIC: u8 = 6;
/// The choices repeat with this period.
pub const OPERATIONS: u8 = 8;

/// The `choice` that picks the most recent stream or ping.
pub const LATEST: u8 = 0;

/// The member number of the node that the harness drives.
pub const OWN_NUMBER: u16 = 1;
/// Members that the core knows at the start, itself included.
pub const MEMBERS: u16 = 6;
/// The number of recent pings, streams and events that a script can refer to.
const RECENT_MAX: usize = 16;
/// Maximum deadlines fired per step.
const DEADLINES_MAX: usize = 200;

/// The core of node 1 and its pending requests.
pub struct Machine {
    node: Node,
    now: Instant,
    checker: Checker,
    last_stream_id: u64,
    last_event_sequence: u64,
    /// The unanswered pings and their destinations. These three queues start with the newest entry.
    pings: VecDeque<(SocketAddr, Ping)>,
    open_exchanges: VecDeque<ExchangeId>,
    unstored_events: VecDeque<EventRef>,
}

impl Machine {
    /// With [`Bootstrap::Alone`], the node founds a cluster and learns of the members 2 to 6. Otherwise
    /// it has not joined yet, and knows nobody.
    pub fn new(bootstrap: Bootstrap) -> Self {
        Machine::restarted(bootstrap, SavedState::default())
    }

    /// Like [`new`](Self::new), for a node that has run before.
    pub fn restarted(bootstrap: Bootstrap, saved: SavedState) -> Self {
        let mut machine = Machine {
            checker: Checker::with_saved(&saved),
            node: restarted_node(OWN_NUMBER, bootstrap, Tags::new(), saved),
            now: START,
            last_stream_id: 0,
            last_event_sequence: 0,
            pings: VecDeque::new(),
            open_exchanges: VecDeque::new(),
            unstored_events: VecDeque::new(),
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
    pub fn request(
        &mut self,
        from: SocketAddr,
        on_last_stream: bool,
        frame: &[u8],
    ) -> Vec<Transmit> {
        if !on_last_stream {
            self.last_stream_id += 1;
        }
        let stream = StreamId(self.last_stream_id);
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
        self.open_exchanges.retain(|open| *open != exchange);
        self.execute(Input::ExchangeEnded { exchange });
    }

    /// Picks one of the open outgoing streams, or else makes up an id.
    fn exchange(&self, choice: u8) -> ExchangeId {
        let open = self.open_exchanges.get(usize::from(choice) % RECENT_MAX);
        open.copied().unwrap_or(ExchangeId(choice.into()))
    }

    /// Closes an incoming stream. Zero stands for the latest one.
    pub fn close_stream(&mut self, streams_ago: u8) {
        let stream = StreamId(self.last_stream_id.saturating_sub(streams_ago.into()));
        self.execute(Input::StreamClosed { stream });
    }

    /// Acknowledges the ping that `choice` picks. The ack comes from the ping's destination unless
    /// `from` is given. It carries the gossip of `news`, if that is a valid gossip message.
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
    pub fn suspend(&mut self, length: Duration) {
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
    pub fn fire_deadline(&mut self) {
        self.execute(Input::Deadline);
    }

    /// Publishes an event.
    pub fn publish(&mut self, payload: &[u8]) {
        self.last_event_sequence += 1;
        let events = [event(
            OWN_NUMBER,
            self.last_event_sequence,
            payload.to_vec(),
        )];
        self.execute(Command::Publish { events: &events });
    }

    /// Marks the received events as durable.
    pub fn store(&mut self) {
        let events: Vec<_> = self.unstored_events.drain(..).collect();
        self.execute(Input::Stored { events: &events });
    }

    /// Performs an operator command. `choice` selects it and also supplies its numeric arguments.
    /// A command about a member uses the one that `text` names, or a fixed one if that is no valid name.
    pub fn operate(&mut self, choice: u8, text: &str) {
        let named: Result<NodeName, _> = text.parse();
        let length = Duration::from_millis(u64::from(choice) * 50);

        match choice % OPERATIONS {
            JOIN => drop(self.execute(Input::Join {
                addresses: &[address(MEMBERS + 1)],
            })),
            FORGET => {
                let name = named.unwrap_or_else(|_| name(3));
                self.execute(Command::Forget { name: &name });
            }
            EXAMINE => drop(self.execute(Command::Examine)),
            AWAIT_AGREEMENT => {
                let pause = Duration::from_millis(200);
                self.execute(Command::AwaitAgreement { length, pause });
            }
            SET_WALL_CLOCK => {
                let since_epoch = Duration::from_secs(GENERATION.0) + length;
                self.execute(Input::WallClock { since_epoch });
            }
            LEAVE => drop(self.execute(Command::Leave { timeout: length })),
            REPORT_TRAFFIC => {
                let about = named.unwrap_or_else(|_| name(2));
                let tally = TrafficTally {
                    answered: u32::from(choice / 16),
                    failed: u32::from(choice / 32),
                };
                let member = about.hash();
                self.execute(Input::Traffic { member, tally });
            }
            _ => self.change_metadata(choice / OPERATIONS, text),
        }
    }

    fn change_metadata(&mut self, choice: u8, text: &str) {
        let put = [ServiceChange::Put(ServiceInstance::new(text, 80))];
        let remove = [ServiceChange::Remove(text.into())];
        let window = MaintenanceWindow {
            length: Duration::from_secs(60),
            reason: text.into(),
        };

        self.execute(match choice % 5 {
            0 => Call::ChangeMetadata(MetadataChange::Tags(Tags::from([(
                "key".into(),
                text.into(),
            )]))),
            1 => Call::ChangeServices(&put),
            2 => Call::ChangeServices(&remove),
            3 => Call::ChangeMetadata(MetadataChange::BeginMaintenance(window)),
            _ => Call::ChangeMetadata(MetadataChange::EndMaintenance),
        });
    }

    /// Runs a command, and answers the queries that it delivers.
    pub fn execute<'a>(&mut self, command: impl Into<Call<'a>>) -> Vec<Transmit> {
        let effects = self
            .checker
            .execute(&mut self.node, self.now, command.into());
        self.remember_pending(&effects.outbox);

        let mut transmits = effects.outbox.transmits;
        for answer in effects.notifications.iter().filter_map(echo) {
            transmits.extend(self.execute(answer));
        }
        transmits
    }

    /// Remembers the pings, streams and events that later inputs can refer to.
    fn remember_pending(&mut self, outbox: &Outgoing) {
        for transmit in &outbox.transmits {
            match transmit {
                Transmit::Datagram { to, payload } => {
                    let message = wire::decode(tag(), payload, Carrier::Datagram);
                    if let Ok(Message::Ping(ping)) = message {
                        self.pings.push_front((*to, ping));
                    }
                }
                Transmit::Open { exchange, .. } => self.open_exchanges.push_front(*exchange),
                Transmit::Answer { .. } => {}
            }
        }

        for event in &outbox.events {
            if let Event::User(event) = event {
                self.unstored_events.push_front(event.event_ref());
            }
        }

        self.pings.truncate(RECENT_MAX);
        self.open_exchanges.truncate(RECENT_MAX);
        self.unstored_events.truncate(RECENT_MAX);
    }
}

/// A message from member 2 that announces these members as alive.
pub fn announce_members(numbers: impl Iterator<Item = u16>) -> Message {
    news(
        numbers
            .map(|number| Update::Record(record_update(number, WireRange::CURRENT)))
            .collect(),
    )
}

/// The messages that announce a new member, and then reveal that its wire version is incompatible.
pub fn announce_incompatible_member() -> [Message; 2] {
    let number = MEMBERS + 1;
    let update = record_update(number, WireRange { min: 1, max: 4 });
    let metadata = update
        .record
        .metadata
        .as_ref()
        .expect("the record is complete");
    let announcement = Announcement {
        name: name(number),
        claim: update.record.claim,
        version: update.version,
        age: update.age,
        address: address(number),
        digest: wire::metadata_digest(metadata),
        holder: name(2).hash(),
    };
    [Update::Announced(announcement), Update::Record(update)].map(|update| news(vec![update]))
}

/// A message from member 2.
fn news(updates: Vec<Update>) -> Message {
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

/// The record of the alive member with this number.
fn record_update(number: u16, wire: WireRange) -> RecordUpdate {
    let claim = StatusClaim::alive(GENERATION, NodeId(number.into()));
    let metadata = Metadata {
        generation: GENERATION,
        node_id: claim.node_id,
        version: 0,
        address: address(number),
        tags: SharedTags::default(),
        services: Vec::new(),
        wire,
        maintenance: None,
    };
    let record = Record {
        name: name(number),
        claim,
        metadata: Some(Arc::new(metadata)),
    };
    RecordUpdate {
        record: record.into(),
        version: Version(1),
        age: Age(0),
        window_left: Duration::ZERO,
    }
}
