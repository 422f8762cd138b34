//! A custom driver for the protocol core: three hosts in one process, connected by channels.
//!
//! ```text
//! cargo run --example core --no-default-features
//! ```
//!
//! It uses only the standard library and the core. Every input goes to `Node::handle_command`, which
//! appends its consequences to an `Effects` buffer; see `Host::feed`. A driver must follow four rules:
//!
//! 1. Pass in received packets before firing a deadline, so that a waiting ack beats its timeout.
//! 2. Pass in `Input::Deadline` when the clock reaches `next_deadline`.
//! 3. Send everything in `transmits`. Datagrams may be lost. For a stream, pass in each response as
//!    `Input::Reply`, and always finish with `Input::ExchangeEnded`, even on failure.
//! 4. Never let time go backwards.
//!
//! To restart a node, pass its `saved_state` to `Node::start`, with a higher generation.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rumord::member::{Generation, NodeId, NodeName, Status};
use rumord::protocol::{
    Command, Config, Effects, Event, ExchangeId, Identity, Input, Node, SavedState, Startup,
    StreamId, Transmit,
};
use rumord::time::Instant;

/// A message between hosts.
enum Packet {
    Datagram(SocketAddr, Vec<u8>),
    /// A stream is opened with a request.
    Open(SocketAddr, ExchangeId, Vec<Vec<u8>>),
    /// The response, which also closes the stream.
    Answer(ExchangeId, Vec<Vec<u8>>),
}

/// Every host's inbox, by address. A stopped host's inbox is closed.
#[derive(Clone, Default)]
pub struct Network(Arc<Mutex<BTreeMap<SocketAddr, Sender<Packet>>>>);

impl Network {
    fn attach(&self, address: SocketAddr) -> Receiver<Packet> {
        let (sender, inbox) = mpsc::channel();
        self.inboxes().insert(address, sender);
        inbox
    }

    /// Sends a packet and returns whether the destination is running.
    fn send(&self, to: SocketAddr, packet: Packet) -> bool {
        let inboxes = self.inboxes();
        inboxes
            .get(&to)
            .is_some_and(|inbox| inbox.send(packet).is_ok())
    }

    fn inboxes(&self) -> std::sync::MutexGuard<'_, BTreeMap<SocketAddr, Sender<Packet>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A status change observed by a host.
pub struct Change {
    /// The observer.
    pub by: NodeName,
    /// The member that changed.
    pub of: NodeName,
    /// The new status.
    pub status: Status,
}

/// A core with its clock and network endpoint.
struct Host {
    node: Node,
    name: NodeName,
    address: SocketAddr,
    network: Network,
    inbox: Receiver<Packet>,
    began: std::time::Instant,
    /// The callers of incoming streams that await a response.
    streams: BTreeMap<StreamId, (SocketAddr, ExchangeId)>,
    next_stream: u64,
    changes: Sender<Change>,
}

/// The data that a real host would write to its disk.
#[derive(Default)]
pub struct Disk {
    generation: Generation,
    saved: SavedState,
}

/// A running host. Dropping it simulates a crash.
pub struct Running {
    /// Its address.
    pub address: SocketAddr,
    stop: Sender<()>,
    thread: Option<JoinHandle<Disk>>,
}

impl Running {
    /// Stops the host without notice, and returns its disk.
    pub fn crash(&mut self) -> Option<Disk> {
        // An error means that it has ended.
        let _ = self.stop.send(());
        self.thread.take()?.join().ok()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.crash();
    }
}

/// Starts a host of this number, which joins through `join` or the members on its `disk`.
pub fn start(
    network: &Network,
    number: u16,
    join: Option<SocketAddr>,
    disk: Disk,
    changes: Sender<Change>,
) -> Result<Running, Box<dyn std::error::Error>> {
    let address = SocketAddr::from(([127, 0, 0, 1], 1000 + number));
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let name: NodeName = format!("n{number}").parse()?;
    let identity = Identity {
        name: name.clone(),
        cluster: "example".into(),
        generation: Generation(since_epoch.as_secs().max(disk.generation.0 + 1)),
        node_id: NodeId(number.into()),
        address,
        tags: Default::default(),
        services: Vec::new(),
    };

    let mut startup = Startup::new(number.into(), since_epoch);
    startup.join.extend(join.map(Into::into));
    startup.saved = disk.saved;
    let effects = &mut Effects::new();
    let node = Node::start(identity, Config::local(), startup, Instant::ORIGIN, effects)?;

    let mut host = Host {
        node,
        name,
        address,
        network: network.clone(),
        inbox: network.attach(address),
        began: std::time::Instant::now(),
        streams: BTreeMap::new(),
        next_stream: 0,
        changes,
    };

    let (stop, stopped) = mpsc::channel();
    let thread = thread::spawn(move || {
        let join: Vec<SocketAddr> = join.into_iter().collect();
        host.feed(Input::Join { addresses: &join });
        while stopped.try_recv().is_err() {
            host.turn();
        }
        Disk {
            generation: host.node.state().generation,
            saved: host.node.saved_state(host.now()),
        }
    });

    Ok(Running {
        address,
        stop,
        thread: Some(thread),
    })
}

impl Host {
    /// The current time. Use a monotonic clock that keeps counting during suspend.
    fn now(&self) -> Instant {
        Instant::ORIGIN + self.began.elapsed()
    }

    /// Waits for the next packet or deadline and handles it.
    fn turn(&mut self) {
        let wait = self.node.next_deadline().since(self.now());
        // Wake regularly to check for a stop request.
        match self.inbox.recv_timeout(wait.min(Duration::from_millis(20))) {
            Ok(packet) => self.receive(packet),
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {}
        }
        while let Ok(packet) = self.inbox.try_recv() {
            self.receive(packet);
        }

        // The deadline comes last, so that a waiting ack beats its timeout.
        if self.now() >= self.node.next_deadline() {
            self.feed(Input::Deadline);
        }
    }

    fn receive(&mut self, packet: Packet) {
        match packet {
            Packet::Datagram(from, payload) => self.feed(Input::Datagram {
                from,
                payload: &payload,
            }),
            Packet::Open(from, exchange, frames) => {
                let stream = StreamId(self.next_stream);
                self.next_stream += 1;
                self.streams.insert(stream, (from, exchange));

                for frame in &frames {
                    self.feed(Input::Request {
                        stream,
                        from,
                        frame,
                    });
                }
            }
            Packet::Answer(exchange, frames) => {
                for frame in &frames {
                    self.feed(Input::Reply { exchange, frame });
                }
                self.feed(Input::ExchangeEnded { exchange });
            }
        }
    }

    /// Passes one input to the core and carries out its effects.
    fn feed(&mut self, input: Input<'_>) {
        let mut effects = Effects::new();
        self.node
            .handle_command(self.now(), Command::Input(input), &mut effects);

        // Membership needs only the outbox. A driver that enables queries, stored events or exit
        // detection in `Startup` also acts on `effects.notifications`.
        for event in effects.outbox.events.drain(..) {
            if let Event::Member(event) = event {
                let change = Change {
                    by: self.name.clone(),
                    of: event.member,
                    status: event.to,
                };
                // An error means that nobody listens any more.
                let _ = self.changes.send(change);
            }
        }

        for transmit in effects.outbox.transmits.drain(..) {
            self.send(transmit);
        }
    }

    fn send(&mut self, transmit: Transmit) {
        match transmit {
            Transmit::Datagram { to, payload } => {
                self.network
                    .send(to, Packet::Datagram(self.address, payload));
            }
            Transmit::Open {
                exchange,
                to,
                frames,
                ..
            } => {
                let opened = Packet::Open(self.address, exchange, frames);
                if !self.network.send(to, opened) {
                    // Nobody listens there.
                    self.feed(Input::ExchangeEnded { exchange });
                }
            }
            Transmit::Answer { stream, frames } => {
                if let Some((to, exchange)) = self.streams.remove(&stream) {
                    self.network.send(to, Packet::Answer(exchange, frames));
                }
                self.feed(Input::StreamClosed { stream });
            }
        }
    }
}

/// Starts three hosts, crashes and restarts one, and returns the status changes that they observe.
pub fn run_demo(limit: Duration) -> Result<Vec<String>, Box<dyn std::error::Error>> {
    let network = Network::default();
    let (changes, received) = mpsc::channel();
    let start_host = |number, join, disk| start(&network, number, join, disk, changes.clone());
    let first = start_host(1, None, Disk::default())?;
    let second = start_host(2, Some(first.address), Disk::default())?;
    let mut third = start_host(3, Some(second.address), Disk::default())?;

    let mut lines = Vec::new();
    let mut statuses = BTreeMap::<(NodeName, NodeName), Status>::new();
    // Waits until the other two hosts show each of `members` with `status`.
    let mut wait_for = |members: &[&str], status: Status| {
        loop {
            let shown = statuses
                .iter()
                .filter(|&((_, of), &it)| it == status && members.contains(&of.as_str()));
            if shown.count() == 2 * members.len() {
                return Ok::<(), RecvTimeoutError>(());
            }

            let change: Change = received.recv_timeout(limit)?;
            lines.push(format!("{}: {} is {}", change.by, change.of, change.status));
            statuses.insert((change.by, change.of), change.status);
        }
    };
    wait_for(&["n1", "n2", "n3"], Status::Alive)?;

    let disk = third.crash().ok_or("the host has panicked")?;
    wait_for(&["n3"], Status::Dead)?;

    // The saved members lead back to the cluster without a join address.
    let third = start_host(3, None, disk)?;
    wait_for(&["n3"], Status::Alive)?;

    drop((first, second, third));
    Ok(lines)
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for line in run_demo(Duration::from_secs(30))? {
        println!("{line}");
    }
    Ok(())
}
