//! A small in-memory cluster that records its traffic.
//!
//! The `peers` and `patches` targets tamper with its messages in flight, and the recorded traffic
//! seeds other targets. Members are numbered from 1, and a number determines the name and address.
//!
//! A TCP connection is an *exchange* to the node that opened it, and a *stream* to the node that
//! accepted it. A *watch* is a connection that stays open, so that its opener notices when the other
//! member's process exits.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use rumord::internals::member::{
    Delivery, EventName, Generation, KEY_BYTES, Key, Keyring, NodeId, NodeName, ServiceChange,
    Tags, UserEvent,
};
use rumord::internals::protocol::{
    Command, Config, Effects, Event, ExchangeId, Identity, Input, Node, Notification, QueryAnswer,
    RELEASE_UNIX_SECONDS, SavedState, Startup, StreamId, Transmit, WatchAction, WatchEnd,
};
use rumord::internals::wire::ClusterTag;
use rumord::time::Instant;

use super::commands::{self, Call, Opcode};
use super::cursor::Cursor;
use super::invariants::Checker;

/// The size of the [formed](Cluster::formed) cluster.
pub const MEMBERS: u16 = 5;
/// The member of that cluster that has service instances.
pub const OWNER: u16 = 2;
/// The virtual time at which every node starts.
pub const START: Instant = Instant::from_nanos(1_000_000_000);
/// The generation of every node.
pub const GENERATION: Generation = Generation(RELEASE_UNIX_SECONDS);
/// A number of tags that do not fit into a datagram.
const OVERSIZED_TAG_COUNT: u16 = 150;
/// The latency of every message.
const LATENCY: Duration = Duration::from_millis(1);

/// The tag of the cluster that is tested.
pub fn tag() -> ClusterTag {
    ClusterTag::of("default")
}

/// The name of the member with this number.
pub fn name(number: u16) -> NodeName {
    let name = format!("n{number}").parse();
    name.expect("the name is valid")
}

/// The address of the member with this number.
pub fn address(number: u16) -> SocketAddr {
    let [high, low] = number.to_be_bytes();
    ([10, 0, high, low], 7480).into()
}

/// The way in which a node enters its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bootstrap {
    /// The node has no join addresses and is ready at once.
    Alone,
    /// The node is ready once a join address has sent it the table.
    Join,
}

/// Creates a node without peers.
pub fn node(number: u16, bootstrap: Bootstrap, tags: Tags) -> Node {
    restarted_node(number, bootstrap, tags, SavedState::default())
}

/// Creates a node from the state of an earlier run.
pub fn restarted_node(number: u16, bootstrap: Bootstrap, tags: Tags, saved: SavedState) -> Node {
    let identity = Identity {
        name: name(number),
        cluster: "default".into(),
        generation: GENERATION,
        node_id: NodeId(number.into()),
        address: address(number),
        tags,
        services: Vec::new(),
    };

    let mut startup = Startup::new(number.into(), Duration::from_secs(GENERATION.0));
    if bootstrap == Bootstrap::Join {
        startup.join.push(address(1).into());
    }
    startup.expects_scale_downs = saved.has_known_others;
    startup.saved = saved;
    startup.keyring = Some(ring());
    startup.serves_queries = true;
    startup.detects_exits = true;
    startup.marks_faulty_link = true;

    let node = Node::start(identity, Config::lan(), startup, START, &mut Effects::new());
    node.expect("the identity is valid")
}

/// The answer of a handler that returns its input, if `notification` is a query.
pub fn echo(notification: &Notification) -> Option<Command<'static>> {
    let Notification::QueryReceived(query) = notification else {
        return None;
    };
    Some(Command::AnswerQuery {
        token: query.token,
        answer: QueryAnswer::Response(query.payload.clone()),
    })
}

/// The encryption keyring of all nodes.
pub fn ring() -> Arc<Keyring> {
    let ring = Keyring::of_file(&[key(1)]);
    ring.expect("one key fits into a keyring").into()
}

/// A key that repeats one byte.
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
        name: EventName::new("deploy").expect("the event name is valid"),
        payload,
    }
    .into()
}

/// The way that a frame has travelled.
#[derive(Clone, Copy, Debug)]
pub enum Channel {
    /// In a datagram.
    Datagram,
    /// On a stream, from the node that opened it.
    Request,
    /// On a stream, to the node that opened it.
    Reply,
}

/// A frame that one member has sent to another.
#[derive(Clone, Debug)]
pub struct SentFrame {
    pub from: u16,
    pub to: u16,
    pub channel: Channel,
    pub frame: Vec<u8>,
}

/// A message, or the end of a stream, on its way to member `to`.
#[derive(Clone)]
pub struct InFlight {
    arrives_at: Instant,
    to: u16,
    arrival: Arrival,
}

/// An input that a node receives from the network.
#[derive(Clone)]
pub enum Arrival {
    /// A datagram and its source.
    Datagram(SocketAddr, Vec<u8>),
    /// A frame on an incoming stream, and its source.
    Request(StreamId, SocketAddr, Vec<u8>),
    /// The end of an incoming stream.
    Closed(StreamId),
    /// A frame on an outgoing stream.
    Reply(ExchangeId, Vec<u8>),
    /// The end of an outgoing stream.
    Ended(ExchangeId),
    /// The end of an outgoing watch.
    WatchEnded(ExchangeId, WatchEnd),
}

impl Arrival {
    /// The message's bytes, unless it is the end of a stream.
    pub fn frame(&mut self) -> Option<&mut Vec<u8>> {
        match self {
            Self::Datagram(_, frame) | Self::Request(_, _, frame) | Self::Reply(_, frame) => {
                Some(frame)
            }
            Self::Closed(_) | Self::Ended(_) | Self::WatchEnded(..) => None,
        }
    }
}

/// Nodes whose invariants are checked after every input.
#[derive(Clone)]
pub struct Cluster {
    nodes: BTreeMap<u16, Node>,
    now: Instant,
    checkers: BTreeMap<u16, Checker>,
    /// Ordered by the time of arrival.
    pub in_flight: VecDeque<InFlight>,
    last_stream_id: u64,
    /// The caller and exchange id of each open stream.
    openers: BTreeMap<StreamId, (u16, ExchangeId)>,
    /// The watched member of each stream that is a watch.
    watched: BTreeMap<StreamId, u16>,
    /// The notifications of all nodes, in order.
    pub notifications: Vec<Notification>,
    /// The events of all nodes, in order.
    pub events: Vec<Event>,
    /// Every frame that was sent, in order.
    pub traffic: Vec<SentFrame>,
}

impl Cluster {
    /// Creates nodes numbered from 1 that will join through the first. The last one's tags are too
    /// large for a datagram.
    pub fn new(count: u16) -> Self {
        let tags = |number: u16| -> Tags {
            let is_last = number == count;
            let tag_count = if is_last { OVERSIZED_TAG_COUNT } else { 1 };
            let tag = |n: u16| (format!("tag{n}"), format!("value {n} of {number}"));
            (0..tag_count).map(tag).collect()
        };

        let mut cluster = Cluster {
            nodes: BTreeMap::new(),
            now: START,
            in_flight: VecDeque::new(),
            checkers: BTreeMap::new(),
            watched: BTreeMap::new(),
            notifications: Vec::new(),
            events: Vec::new(),
            last_stream_id: 0,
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
            cluster.execute(number, Input::Join { addresses });
        }
        cluster
    }

    /// A copy of a cluster that has converged and is idle.
    pub fn formed() -> Self {
        thread_local! {
            static FORMED: Cluster = {
                let mut cluster = Cluster::with_services();
                // Long enough for cached coordinates to expire.
                cluster.run(Duration::from_secs(20));
                cluster.traffic.clear();
                cluster.notifications.clear();
                cluster.events.clear();
                cluster
            };
        }
        FORMED.with(Clone::clone)
    }

    /// A new cluster in which [`OWNER`] has registered eight instances.
    fn with_services() -> Self {
        let mut cluster = Cluster::new(MEMBERS);
        let changes: Vec<_> = (0..8)
            .map(commands::instance)
            .map(ServiceChange::Put)
            .collect();
        cluster.execute(OWNER, Call::ChangeServices(&changes));
        cluster
    }

    /// The message that arrives next.
    pub fn next_arrival(&mut self) -> Option<&mut Arrival> {
        self.in_flight.front_mut().map(|next| &mut next.arrival)
    }

    /// The node with this number.
    pub fn node(&self, number: u16) -> &Node {
        &self.nodes[&number]
    }

    /// The current virtual time.
    pub fn now(&self) -> Instant {
        self.now
    }

    /// Crashes one node, which closes the watches on it.
    pub fn crash(&mut self, number: u16) {
        self.nodes.remove(&number);

        // An empty answer closes a stream.
        for (stream, member) in self.watched.clone() {
            if member == number {
                self.transmit(
                    number,
                    Transmit::Answer {
                        stream,
                        frames: Vec::new(),
                    },
                );
            }
        }
    }

    /// Runs a command on a node and applies its effects.
    pub fn execute<'a>(&mut self, number: u16, command: impl Into<Call<'a>>) {
        let Some(node) = self.nodes.get_mut(&number) else {
            return;
        };
        let checker = self.checkers.entry(number).or_default();
        let Effects {
            outbox,
            notifications,
            ..
        } = checker.execute(node, self.now, command.into());

        for transmit in outbox.transmits {
            self.transmit(number, transmit);
        }
        for notification in notifications {
            if let Notification::Watch(action) = &notification {
                self.apply_watch_action(number, action.clone());
            } else if let Some(answer) = echo(&notification) {
                self.execute(number, answer);
            }
            self.notifications.push(notification);
        }

        // The harness has no store, so user events count as durable at once.
        let user_events: Vec<_> = outbox
            .events
            .iter()
            .filter_map(|event| match event {
                Event::User(event) => Some(event.event_ref()),
                _ => None,
            })
            .collect();
        self.events.extend(outbox.events);
        if !user_events.is_empty() {
            self.execute(
                number,
                Input::Stored {
                    events: &user_events,
                },
            );
        }
    }

    /// Runs a command that is given as for [`commands::encode`].
    pub fn execute_opcode(&mut self, node: u16, opcode: Opcode, number: u8, text: &[u8]) {
        let encoded = commands::encode(opcode, number, text);
        commands::read(&mut Cursor::new(&encoded), node, |command| {
            self.execute(node, command)
        });
    }

    /// Runs the cluster for `length`.
    pub fn run(&mut self, length: Duration) {
        let end = self.now + length;
        while self.step_until(end) {}
        self.now = end;
    }

    /// Handles the next message or deadline. Returns false if all nodes have crashed.
    pub fn step(&mut self) -> bool {
        self.step_until(Instant::FAR_FUTURE)
    }

    /// Handles the next message or deadline. Returns false if there is none until `end`.
    fn step_until(&mut self, end: Instant) -> bool {
        let deadlines = self
            .nodes
            .iter()
            .map(|(&number, node)| (node.next_deadline(), number));
        let Some((due, number)) = deadlines.min() else {
            return false;
        };

        // A message goes first if it arrives at the same time as the deadline.
        let due = due.max(self.now);
        let message_at = self
            .in_flight
            .front()
            .map(|next| next.arrives_at)
            .filter(|&at| at <= due);
        let at = message_at.unwrap_or(due).max(self.now);
        if at > end {
            return false;
        }

        self.now = at;
        if message_at.is_some() {
            let next = self.in_flight.pop_front().expect("a message is in flight");
            self.deliver(next.to, next.arrival);
        } else {
            self.execute(number, Input::Deadline);
        }
        true
    }

    fn deliver(&mut self, to: u16, arrival: Arrival) {
        match arrival {
            Arrival::Datagram(from, payload) => {
                let payload = &payload[..];
                self.execute(to, Input::Datagram { from, payload });
            }
            Arrival::Request(stream, from, frame) => {
                let frame = &frame[..];
                self.execute(
                    to,
                    Input::Request {
                        stream,
                        from,
                        frame,
                    },
                );
            }
            Arrival::Closed(stream) => self.execute(to, Input::StreamClosed { stream }),
            Arrival::Reply(exchange, frame) => {
                let frame = &frame[..];
                self.execute(to, Input::Reply { exchange, frame });
            }
            Arrival::WatchEnded(exchange, end) => {
                self.execute(to, Input::WatchEnded { exchange, end })
            }
            Arrival::Ended(exchange) => self.execute(to, Input::ExchangeEnded { exchange }),
        }
    }

    /// Puts what member `from` has sent in flight.
    fn transmit(&mut self, from: u16, transmit: Transmit) {
        match transmit {
            Transmit::Datagram { to, payload } => {
                let to = number_at(to);
                self.record(from, to, Channel::Datagram, &payload);
                self.send(to, Arrival::Datagram(address(from), payload));
            }
            Transmit::Open {
                exchange,
                to,
                frames,
                ..
            } => {
                let to = number_at(to);
                // No node runs at that address, so the connection fails.
                if !self.nodes.contains_key(&to) {
                    self.send(from, Arrival::Ended(exchange));
                    return;
                }

                let stream = self.open_stream(from, exchange);
                for frame in frames {
                    self.send_request(from, to, stream, frame);
                }
            }
            Transmit::Answer { stream, frames } => {
                // A stream closes with its first answer, so any later one is dropped.
                let Some((opener, exchange)) = self.openers.remove(&stream) else {
                    return;
                };
                for frame in frames {
                    self.send_reply(from, opener, exchange, frame);
                }

                let end = match self.watched.remove(&stream) {
                    Some(_) => Arrival::WatchEnded(exchange, WatchEnd::Closed),
                    None => Arrival::Ended(exchange),
                };
                self.send(opener, end);
                self.send(from, Arrival::Closed(stream));
            }
        }
    }

    fn apply_watch_action(&mut self, from: u16, action: WatchAction) {
        match action {
            WatchAction::Connect {
                exchange,
                to,
                frame,
            } => {
                let to = number_at(to);
                if !self.nodes.contains_key(&to) {
                    return self.send(from, Arrival::WatchEnded(exchange, WatchEnd::Refused));
                }

                let stream = self.open_stream(from, exchange);
                self.watched.insert(stream, to);
                self.send_request(from, to, stream, frame);
            }
            WatchAction::Confirm {
                exchange, frame, ..
            } => {
                if let Some((stream, to)) = self.find_watch(from, exchange) {
                    self.send_request(from, to, stream, frame);
                }
            }
            WatchAction::Accept { stream, frame } => {
                if let Some(&(opener, exchange)) = self.openers.get(&stream) {
                    self.send_reply(from, opener, exchange, frame);
                }
            }
            WatchAction::Close { exchange } => {
                if let Some((stream, to)) = self.find_watch(from, exchange) {
                    self.openers.remove(&stream);
                    self.watched.remove(&stream);
                    self.send(to, Arrival::Closed(stream));
                }
            }
            other => panic!("the harness does not support {other:?}"),
        }
    }

    /// The stream and the watched member of an open watch.
    fn find_watch(&self, watcher: u16, exchange: ExchangeId) -> Option<(StreamId, u16)> {
        let mut watches = self
            .watched
            .iter()
            .map(|(&stream, &member)| (stream, member));
        watches.find(|(stream, _)| self.openers[stream] == (watcher, exchange))
    }

    fn open_stream(&mut self, from: u16, exchange: ExchangeId) -> StreamId {
        self.last_stream_id += 1;
        let stream = StreamId(self.last_stream_id);
        self.openers.insert(stream, (from, exchange));
        stream
    }

    fn send_request(&mut self, from: u16, to: u16, stream: StreamId, frame: Vec<u8>) {
        self.record(from, to, Channel::Request, &frame);
        self.send(to, Arrival::Request(stream, address(from), frame));
    }

    fn send_reply(&mut self, from: u16, to: u16, exchange: ExchangeId, frame: Vec<u8>) {
        self.record(from, to, Channel::Reply, &frame);
        self.send(to, Arrival::Reply(exchange, frame));
    }

    fn send(&mut self, to: u16, arrival: Arrival) {
        self.in_flight.push_back(InFlight {
            arrives_at: self.now + LATENCY,
            to,
            arrival,
        });
    }

    fn record(&mut self, from: u16, to: u16, channel: Channel, frame: &[u8]) {
        self.traffic.push(SentFrame {
            from,
            to,
            channel,
            frame: frame.to_vec(),
        });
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

/// The traffic of five nodes that join, change services, send queries and events, and detect a crash.
pub fn recorded_traffic() -> Vec<SentFrame> {
    static TRAFFIC: LazyLock<Vec<SentFrame>> = LazyLock::new(record_traffic);
    TRAFFIC.clone()
}

fn record_traffic() -> Vec<SentFrame> {
    let mut cluster = Cluster::with_services();

    // Ask for coordinates before any probe has delivered them.
    cluster.run(Duration::from_millis(20));
    for number in [1, OWNER] {
        cluster.execute(number, Command::RefreshCoordinates);
    }
    cluster.run(Duration::from_secs(3));

    // The third query is too large for a datagram.
    let timeout_seconds = 3;
    cluster.execute_opcode(1, Opcode::Query, timeout_seconds, &[b'x'; 5]);
    cluster.execute_opcode(OWNER, Opcode::Query, timeout_seconds, &[b'x'; 5]);
    cluster.execute_opcode(OWNER, Opcode::Query, timeout_seconds, &[b'x'; 1500]);

    let instance_number = 3;
    cluster.execute_opcode(OWNER, Opcode::SetHealth, instance_number, &[b'x'; 5]);

    // Member 2 publishes two events that fit into datagrams, and member 3 one that does not.
    let small = [event(2, 1, b"v1".to_vec()), event(2, 2, vec![7; 900])];
    cluster.execute(2, Command::Publish { events: &small });
    let large = [event(3, 1, vec![8; 5000])];
    cluster.execute(3, Command::Publish { events: &large });

    let length = Duration::from_secs(2);
    let pause = Duration::from_millis(200);
    cluster.execute(4, Command::AwaitAgreement { length, pause });
    cluster.run(Duration::from_secs(3));

    // Node 1 waits for a checkpoint, while its tags outgrow a record and shrink again.
    let wait_seconds = 10;
    let oversized_tag_pairs = 130;
    for (opcode, number) in [
        (Opcode::AwaitCheckpoint, wait_seconds),
        (Opcode::SetTags, oversized_tag_pairs),
        (Opcode::SetTags, 0),
    ] {
        cluster.execute_opcode(1, opcode, number, b"");
        cluster.run(Duration::from_millis(1100));
    }

    // Member 4 crashes, and later member 3 leaves.
    cluster.crash(4);
    cluster.run(Duration::from_secs(12));

    let timeout = Duration::from_secs(1);
    cluster.execute(3, Command::Leave { timeout });
    cluster.run(Duration::from_secs(3));
    cluster.traffic
}
