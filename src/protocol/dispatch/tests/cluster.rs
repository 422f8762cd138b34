//! Bare cores on an in-memory network, in virtual time.
//!
//! The unit tests and `fuzz/src/cluster.rs` both compile this file. They name the core by different
//! paths, so the file takes the core's types from its parent module.
//!
//! A TCP connection is an *exchange* to the node that opened it, and a *stream* to the node that
//! accepted it. A *watch* is a connection that stays open, so that its opener notices when the other
//! member's process exits.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use super::{
    Command, Effects, Event, ExchangeId, Input, Instant, Node, Notification, StreamId, Transmit,
    WatchAction, WatchEnd,
};

/// The code around the cores, which sees every input from the network and the clock.
pub trait Driver: Sized {
    /// Gives `input` to the node of host `index`.
    fn handle(cluster: &mut Cluster<Self>, index: usize, input: Input<'_>);
}

/// Passes every input straight to its core.
impl Driver for () {
    fn handle(cluster: &mut Cluster<Self>, index: usize, input: Input<'_>) {
        cluster.feed(index, input);
    }
}

/// A node and its place in the network.
#[derive(Clone)]
pub struct Host {
    pub node: Node,
    /// The host receives at all of these, on any port, and sends from the first.
    pub addresses: Vec<SocketAddr>,
    pub state: HostState,
    /// The events of the node, in order.
    pub events: Vec<Event>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HostState {
    Online,
    /// The node runs, but datagrams and requests to and from it are lost.
    CutOff,
    /// The node no longer runs. What it has sent still arrives.
    Crashed,
}

/// A message, or the end of a connection, on its way from one host to another.
#[derive(Clone)]
pub struct InFlight {
    arrives_at: Instant,
    pub from: usize,
    pub to: usize,
    pub arrival: Arrival,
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
    /// The message's bytes, unless it is the end of a connection.
    pub fn frame(&mut self) -> Option<&mut Vec<u8>> {
        match self {
            Self::Datagram(_, frame) | Self::Request(_, _, frame) | Self::Reply(_, frame) => {
                Some(frame)
            }
            Self::Closed(_) | Self::Ended(_) | Self::WatchEnded(..) => None,
        }
    }

    fn as_input(&self) -> Input<'_> {
        match *self {
            Self::Datagram(from, ref payload) => Input::Datagram { from, payload },
            Self::Request(stream, from, ref frame) => Input::Request {
                stream,
                from,
                frame,
            },
            Self::Closed(stream) => Input::StreamClosed { stream },
            Self::Reply(exchange, ref frame) => Input::Reply { exchange, frame },
            Self::Ended(exchange) => Input::ExchangeEnded { exchange },
            Self::WatchEnded(exchange, end) => Input::WatchEnded { exchange, end },
        }
    }
}

/// An open TCP connection.
#[derive(Clone, Copy)]
struct Connection {
    opener: usize,
    acceptor: usize,
    exchange: ExchangeId,
    is_watch: bool,
}

/// Hosts, known by their indices, and the network between them.
#[derive(Clone)]
pub struct Cluster<D> {
    pub hosts: Vec<Host>,
    pub now: Instant,
    /// Ordered by the time of arrival.
    pub in_flight: VecDeque<InFlight>,
    pub driver: D,
    latency: Duration,
    connections: BTreeMap<StreamId, Connection>,
    last_stream_id: u64,
}

impl<D: Driver> Cluster<D> {
    /// A cluster without hosts, in which every message takes `latency`.
    pub fn empty(driver: D, now: Instant, latency: Duration) -> Self {
        Cluster {
            hosts: Vec::new(),
            now,
            in_flight: VecDeque::new(),
            driver,
            latency,
            connections: BTreeMap::new(),
            last_stream_id: 0,
        }
    }

    pub fn add_host(&mut self, node: Node, address: SocketAddr) {
        self.hosts.push(Host {
            node,
            addresses: vec![address],
            state: HostState::Online,
            events: Vec::new(),
        });
    }

    /// Crashes a host, which closes the watches on it.
    pub fn crash(&mut self, index: usize) {
        self.hosts[index].state = HostState::Crashed;
        for (stream, connection) in self.connections.clone() {
            if connection.is_watch && connection.acceptor == index {
                self.end_connection(stream, WatchEnd::Closed);
            }
        }
    }

    /// Gives a command or an input to a node.
    pub fn feed<'a>(&mut self, index: usize, command: impl Into<Command<'a>>) {
        self.call(index, |node, now, effects| {
            node.handle_command(now, command.into(), effects)
        });
    }

    /// Calls any method of a node, and applies the effects.
    pub fn call<T>(
        &mut self,
        index: usize,
        operation: impl FnOnce(&mut Node, Instant, &mut Effects) -> T,
    ) -> T {
        let mut effects = Effects::new();
        let result = operation(&mut self.hosts[index].node, self.now, &mut effects);
        self.apply(index, effects);
        result
    }

    /// Puts what a node has sent in flight, keeps its events, and returns its notifications.
    pub fn apply(&mut self, index: usize, effects: Effects) -> Vec<Notification> {
        self.hosts[index].events.extend(effects.outbox.events);
        for transmit in effects.outbox.transmits {
            self.transmit(index, transmit);
        }
        for notification in &effects.notifications {
            if let Notification::Watch(action) = notification {
                self.apply_watch_action(index, action.clone());
            }
        }
        effects.notifications
    }

    pub fn run_for(&mut self, length: Duration) {
        let end = self.now + length;
        while self.step_until(end) {}
        self.now = end;
    }

    /// Handles the next message or deadline. Returns false if there is none until `end`.
    pub fn step_until(&mut self, end: Instant) -> bool {
        let hosts = self.hosts.iter().enumerate();
        let running = hosts.filter(|(_, host)| host.state != HostState::Crashed);
        let deadlines = running.map(|(index, host)| (host.node.next_deadline(), index));
        let Some((deadline, index)) = deadlines.min() else {
            return false;
        };
        let deadline = deadline.max(self.now);

        // A message goes first if it arrives at the same time as the deadline.
        let limit = deadline.min(end);
        if let Some(next) = self.in_flight.pop_front_if(|next| next.arrives_at <= limit) {
            self.now = self.now.max(next.arrives_at);
            self.deliver(next);
        } else if deadline <= end {
            self.now = deadline;
            D::handle(self, index, Input::Deadline);
        } else {
            return false;
        }
        true
    }

    /// Hands a message to its receiver at once, unless the state of either host loses it.
    pub fn deliver(&mut self, message: InFlight) {
        let sender = self.hosts[message.from].state;
        let receiver = self.hosts[message.to].state;
        let is_lost = sender == HostState::CutOff || receiver != HostState::Online;
        match message.arrival {
            Arrival::Datagram(..) if is_lost => {}
            Arrival::Request(stream, ..) if is_lost => {
                self.end_connection(stream, WatchEnd::Refused)
            }
            _ if receiver == HostState::Crashed => {}
            _ => D::handle(self, message.to, message.arrival.as_input()),
        }
    }

    fn transmit(&mut self, from: usize, transmit: Transmit) {
        match transmit {
            Transmit::Datagram { to, payload } => {
                if let Some(to) = self.host_at(to) {
                    let source = self.hosts[from].addresses[0];
                    self.send(from, to, Arrival::Datagram(source, payload));
                }
            }
            Transmit::Open {
                exchange,
                to,
                frames,
                ..
            } => match self.host_at(to) {
                Some(acceptor) => self.connect(
                    Connection {
                        opener: from,
                        acceptor,
                        exchange,
                        is_watch: false,
                    },
                    frames,
                ),
                None => self.send(from, from, Arrival::Ended(exchange)),
            },
            Transmit::Answer { stream, frames } => {
                // A stream closes with its first answer, so any later one is dropped.
                if self.connections.contains_key(&stream) {
                    frames
                        .into_iter()
                        .for_each(|frame| self.reply(stream, frame));
                    self.end_connection(stream, WatchEnd::Closed);
                    self.send(from, from, Arrival::Closed(stream));
                }
            }
        }
    }

    fn apply_watch_action(&mut self, from: usize, action: WatchAction) {
        match action {
            WatchAction::Connect {
                exchange,
                to,
                frame,
            } => match self.host_at(to) {
                Some(acceptor) => self.connect(
                    Connection {
                        opener: from,
                        acceptor,
                        exchange,
                        is_watch: true,
                    },
                    vec![frame],
                ),
                None => self.send(from, from, Arrival::WatchEnded(exchange, WatchEnd::Refused)),
            },
            WatchAction::Confirm {
                exchange, frame, ..
            } => {
                if let Some((stream, _)) = self.find_connection(from, exchange) {
                    self.request(stream, frame);
                }
            }
            WatchAction::Accept { stream, frame } => self.reply(stream, frame),
            WatchAction::Close { exchange } => {
                if let Some((stream, connection)) = self.find_connection(from, exchange) {
                    self.connections.remove(&stream);
                    self.send(from, connection.acceptor, Arrival::Closed(stream));
                }
            }
            #[allow(unreachable_patterns, reason = "the enum is open outside its crate")]
            other => panic!("the cluster does not support {other:?}"),
        }
    }

    fn host_at(&self, address: SocketAddr) -> Option<usize> {
        let has_address = |host: &Host| host.addresses.iter().any(|it| it.ip() == address.ip());
        self.hosts.iter().position(has_address)
    }

    fn find_connection(
        &self,
        opener: usize,
        exchange: ExchangeId,
    ) -> Option<(StreamId, Connection)> {
        let mut all = self.connections.iter().map(|(&stream, &it)| (stream, it));
        all.find(|(_, it)| it.opener == opener && it.exchange == exchange)
    }

    fn connect(&mut self, connection: Connection, frames: Vec<Vec<u8>>) {
        self.last_stream_id += 1;
        let stream = StreamId(self.last_stream_id);
        self.connections.insert(stream, connection);
        for frame in frames {
            self.request(stream, frame);
        }
    }

    fn request(&mut self, stream: StreamId, frame: Vec<u8>) {
        let Connection {
            opener, acceptor, ..
        } = self.connections[&stream];
        let source = self.hosts[opener].addresses[0];
        self.send(opener, acceptor, Arrival::Request(stream, source, frame));
    }

    fn reply(&mut self, stream: StreamId, frame: Vec<u8>) {
        if let Some(&it) = self.connections.get(&stream) {
            self.send(it.acceptor, it.opener, Arrival::Reply(it.exchange, frame));
        }
    }

    /// Ends a connection, if it is open, and tells its opener. Only a watcher learns the `cause`.
    fn end_connection(&mut self, stream: StreamId, cause: WatchEnd) {
        if let Some(it) = self.connections.remove(&stream) {
            let end = match it.is_watch {
                true => Arrival::WatchEnded(it.exchange, cause),
                false => Arrival::Ended(it.exchange),
            };
            self.send(it.acceptor, it.opener, end);
        }
    }

    fn send(&mut self, from: usize, to: usize, arrival: Arrival) {
        self.in_flight.push_back(InFlight {
            arrives_at: self.now + self.latency,
            from,
            to,
            arrival,
        });
    }
}
