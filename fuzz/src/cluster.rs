//! The unit tests' in-memory cluster, with checks of the invariants and a record of its traffic.
//!
//! The `peers` and `patches` targets tamper with its messages in flight, and the recorded traffic
//! seeds other targets. Members are numbered from 1, and a number determines the name and address.

#[path = "../../src/protocol/dispatch/tests/cluster.rs"]
mod shared;

use std::collections::BTreeMap;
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

pub use self::shared::Arrival;
use self::shared::{Driver, HostState, InFlight};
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

/// The identity of the member with this number, without tags.
pub fn identity(number: u16) -> Identity {
    Identity {
        name: name(number),
        cluster: "default".into(),
        generation: GENERATION,
        node_id: NodeId(number.into()),
        address: address(number),
        tags: Tags::new(),
        services: Vec::new(),
    }
}

/// Creates a node without peers.
pub fn node(number: u16, bootstrap: Bootstrap, tags: Tags) -> Node {
    restarted_node(number, bootstrap, tags, SavedState::default())
}

/// Creates a node from the state of an earlier run.
pub fn restarted_node(number: u16, bootstrap: Bootstrap, tags: Tags, saved: SavedState) -> Node {
    let identity = Identity {
        tags,
        ..identity(number)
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

impl SentFrame {
    fn of(message: &InFlight) -> Option<Self> {
        let (channel, frame) = match &message.arrival {
            Arrival::Datagram(_, frame) => (Channel::Datagram, frame),
            Arrival::Request(_, _, frame) => (Channel::Request, frame),
            Arrival::Reply(_, frame) => (Channel::Reply, frame),
            Arrival::Closed(_) | Arrival::Ended(_) | Arrival::WatchEnded(..) => return None,
        };
        Some(SentFrame {
            from: number_of(message.from),
            to: number_of(message.to),
            channel,
            frame: frame.clone(),
        })
    }
}

/// Nodes whose invariants are checked after every input.
pub type Cluster = shared::Cluster<Observer>;

/// Checks and records what the nodes do.
#[derive(Clone, Default)]
pub struct Observer {
    checkers: BTreeMap<u16, Checker>,
    /// The notifications of all nodes, in order.
    pub notifications: Vec<Notification>,
    /// Every frame that was sent to a member, in order.
    traffic: Vec<SentFrame>,
}

impl Driver for Observer {
    fn handle(cluster: &mut Cluster, index: usize, input: Input<'_>) {
        cluster.execute(number_of(index), input);
    }
}

/// The index of the host of the member with this number.
pub fn index_of(number: u16) -> usize {
    usize::from(number) - 1
}

fn number_of(index: usize) -> u16 {
    index as u16 + 1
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

        let mut cluster = Cluster::empty(Observer::default(), START, LATENCY);
        cluster.add_host(node(1, Bootstrap::Alone, tags(1)), address(1));
        for number in 2..=count {
            cluster.add_host(node(number, Bootstrap::Join, tags(number)), address(number));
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
                cluster.run_for(Duration::from_secs(20));
                cluster.driver.traffic.clear();
                cluster.driver.notifications.clear();
                cluster.hosts.iter_mut().for_each(|host| host.events.clear());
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
        &self.hosts[index_of(number)].node
    }

    /// Runs a command on a node, unless it has crashed, and applies its effects.
    pub fn execute<'a>(&mut self, number: u16, command: impl Into<Call<'a>>) {
        let index = index_of(number);
        let host = &mut self.hosts[index];
        if host.state == HostState::Crashed {
            return;
        }
        let checker = self.driver.checkers.entry(number).or_default();
        let effects = checker.execute(&mut host.node, self.now, command.into());

        let user_event = |event: &Event| match event {
            Event::User(event) => Some(event.event_ref()),
            _ => None,
        };
        let events = &Vec::from_iter(effects.outbox.events.iter().filter_map(user_event));

        let sent_earlier = self.in_flight.len();
        let notifications = self.apply(index, effects);
        let sent = self.in_flight.range(sent_earlier..);
        self.driver.traffic.extend(sent.filter_map(SentFrame::of));

        for notification in notifications {
            if let Some(answer) = echo(&notification) {
                self.execute(number, answer);
            }
            self.driver.notifications.push(notification);
        }

        // The harness has no store, so user events count as durable at once.
        if !events.is_empty() {
            self.execute(number, Input::Stored { events });
        }
    }

    /// Runs a command that is given as for [`commands::encode`].
    pub fn execute_opcode(&mut self, node: u16, opcode: Opcode, number: u8, text: &[u8]) {
        let encoded = commands::encode(opcode, number, text);
        commands::read(&mut Cursor::new(&encoded), node, |command| {
            self.execute(node, command)
        });
    }

    /// Handles the next message or deadline. Returns false if all nodes have crashed.
    pub fn step(&mut self) -> bool {
        self.step_until(Instant::FAR_FUTURE)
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
    cluster.run_for(Duration::from_millis(20));
    for number in [1, OWNER] {
        cluster.execute(number, Command::RefreshCoordinates);
    }
    cluster.run_for(Duration::from_secs(3));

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
    cluster.run_for(Duration::from_secs(3));

    // Node 1 waits for a checkpoint, while its tags outgrow a record and shrink again.
    let wait_seconds = 10;
    let oversized_tag_pairs = 130;
    for (opcode, number) in [
        (Opcode::AwaitCheckpoint, wait_seconds),
        (Opcode::SetTags, oversized_tag_pairs),
        (Opcode::SetTags, 0),
    ] {
        cluster.execute_opcode(1, opcode, number, b"");
        cluster.run_for(Duration::from_millis(1100));
    }

    // Member 4 crashes, and later member 3 leaves.
    cluster.crash(index_of(4));
    cluster.run_for(Duration::from_secs(12));

    let timeout = Duration::from_secs(1);
    cluster.execute(3, Command::Leave { timeout });
    cluster.run_for(Duration::from_secs(3));
    cluster.driver.traffic
}
