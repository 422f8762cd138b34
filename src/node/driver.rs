//! The event loop: one task that owns the core and feeds it.

mod address;
pub(super) mod clock;
pub(super) mod command;
mod coordinates;
mod encryption;
mod events;
mod input;
mod metadata;
mod output;
mod paths;
mod peers;
pub(super) mod publisher;
pub(super) mod queries;
pub(super) mod traffic;
mod watches;

use std::collections::{HashMap, HashSet};
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Sleep, sleep};

use crate::member::NameHash;
use crate::node::crypto::encryption::Encryption;
use crate::node::discovery::joins::{Joined, Joins, Lookup};
use crate::node::discovery::resolve::Family;
use crate::node::events::backlog::Backlog;
use crate::node::events::health::HealthTracker;
use crate::node::events::log::EventLog;
use crate::node::events::marks::Marks;
use crate::node::events::store::{Arrival, Durable, Store};
use crate::node::net::advertise::Advertised;
use crate::node::net::checksums::Checksums;
use crate::node::net::inbound;
use crate::node::net::rate_limit::RateLimiter;
use crate::node::net::sockets::Sockets;
use crate::node::net::stream::{Reply, StreamInput};
use crate::node::net::udp::Udp;
use crate::node::options::{Observer, Options};
use crate::node::queries::responder::{Answer, Responders};
use crate::protocol::{
    Coordinates, Event, Input, KeyringReport, Node, Outbox, PathsReport, StreamId,
};
use crate::time::Instant;
use crate::wire::ClusterTag;
use clock::{Clock, WallClock};
use command::{Command, LeaveReport};
use publisher::Publisher;
use queries::QueryRouter;
use traffic::Traffic;

/// Maximum datagrams per wake-up. A flood cannot starve the timers, yet after a stall the queued
/// acks are read before probes time out.
const RECEIVE_BATCH_MAX: usize = 1024;
/// Maximum TCP inputs per wake-up.
const STREAM_BATCH_MAX: usize = 32;
/// Largest datagram that can arrive.
const RECEIVE_BYTES: usize = 65_536;
/// Capacity of the channel from the connection tasks.
const STREAM_INPUTS_MAX: usize = 256;
/// Maximum concurrent outbound connections. Further ones fail at once and are retried.
const OUTBOUND_MAX: usize = 64;
/// Interval between checks for a wall clock step.
const WALL_CLOCK_PERIOD: Duration = Duration::from_secs(5);

/// Why the loop woke.
enum Wake {
    Command(Option<Command>),
    Readable,
    Stream(StreamInput),
    Lookup(Lookup),
    Durable(Durable),
    EventsRead(events::EventsRead),
    QueryAnswer(Answer),
    Traffic,
    Timer,
}

/// The components that a driver takes over at startup.
pub(super) struct Parts {
    pub(super) core: Node,
    pub(super) clock: Clock,
    pub(super) sockets: Sockets,
    pub(super) advertised: Advertised,
    pub(super) publisher: Publisher,
    pub(super) changed: watch::Sender<u64>,
    pub(super) coordinates: watch::Sender<Coordinates>,
    pub(super) responders: Arc<Responders>,
    pub(super) events: EventLog,
    pub(super) durable: mpsc::UnboundedReceiver<Durable>,
    pub(super) backlog: Backlog,
    pub(super) marks: Marks,
    pub(super) encryption: Encryption,
    pub(super) traffic: Traffic,
}

/// Owns the core, its sockets and its clock.
pub(super) struct Driver {
    core: Node,
    clock: Clock,
    udp: Udp,
    cluster: ClusterTag,
    advertised: Advertised,
    address_review_at: Instant,
    probe_period: Duration,
    checksums: Checksums,
    /// Addresses already reported as advertised by several members.
    shared_addresses: HashSet<SocketAddr>,
    rate_limiter: RateLimiter,
    streams: mpsc::Receiver<StreamInput>,
    stream_sender: mpsc::Sender<StreamInput>,
    acceptor: JoinHandle<()>,
    /// Tasks of outbound connections.
    opened: JoinSet<()>,
    outbound: Arc<Semaphore>,
    answers: HashMap<StreamId, oneshot::Sender<Reply>>,
    watches: watches::Watches,
    encryption: Encryption,
    joins: Joins,
    lookups: mpsc::Receiver<Lookup>,
    look_up_at: Option<Instant>,
    wall_clock_at: Instant,
    publisher: Publisher,
    changed: watch::Sender<u64>,
    observer: Arc<dyn Observer>,
    store: Arc<dyn Store>,
    events: EventLog,
    /// Commit notifications from the store.
    durable: mpsc::UnboundedReceiver<Durable>,
    backlog: Backlog,
    traffic: Traffic,
    /// Received events to pass to the store after this step.
    arrivals: Vec<Arrival>,
    /// High-water mark per origin, including writes that the store still has queued.
    marks: Marks,
    /// Whether the next flush compares `marks` with the core's.
    marks_due: bool,
    /// Store reads for peers that are catching up.
    event_reads: JoinSet<events::EventsRead>,
    local: NameHash,
    leave_timeout: Duration,
    leaving: Vec<oneshot::Sender<LeaveReport>>,
    /// Metadata results to send once the snapshot is published.
    described: Vec<metadata::Waiting>,
    health: HealthTracker,
    /// Callers waiting for a key listing.
    key_waiters: Vec<oneshot::Sender<KeyringReport>>,
    /// Callers waiting for a path diagnosis.
    path_waiters: Vec<oneshot::Sender<PathsReport>>,
    queries: QueryRouter,
    coordinates: watch::Sender<Coordinates>,
    /// Callers waiting for a coordinate refresh.
    coordinate_waiters: Vec<oneshot::Sender<()>>,
    outbox: Outbox,
    buffer: Vec<u8>,
    stopped: bool,
}

impl Driver {
    pub(super) fn new(parts: Parts, options: Options) -> Self {
        let Parts {
            mut core,
            clock,
            sockets,
            advertised,
            publisher,
            changed,
            coordinates,
            responders,
            events,
            durable,
            backlog,
            marks,
            encryption,
            traffic,
        } = parts;
        let (stream_sender, streams) = mpsc::channel(STREAM_INPUTS_MAX);
        let acceptor = tokio::spawn(inbound::serve(sockets.tcp, stream_sender.clone()));
        let (joins, lookups) = Joins::new(options.join, Family::of(sockets.listening));
        let now = clock.now();
        let since_epoch = clock.since_epoch();
        let mut outbox = Outbox::new();
        core.handle(now, Input::WallClock { since_epoch }, &mut outbox);
        let cluster = ClusterTag::of(&options.cluster);
        Driver {
            core,
            clock,
            udp: sockets.udp,
            cluster,
            advertised,
            address_review_at: now,
            probe_period: options.config.probe_period,
            checksums: Checksums::new(cluster),
            shared_addresses: HashSet::new(),
            rate_limiter: RateLimiter::default(),
            streams,
            stream_sender,
            acceptor,
            opened: JoinSet::new(),
            outbound: Arc::new(Semaphore::new(OUTBOUND_MAX)),
            answers: HashMap::new(),
            watches: watches::Watches::default(),
            encryption,
            joins,
            lookups,
            look_up_at: Some(now),
            wall_clock_at: now + WALL_CLOCK_PERIOD,
            publisher,
            changed,
            observer: options.observer,
            store: options.store,
            events,
            durable,
            backlog,
            traffic,
            arrivals: Vec::new(),
            marks,
            marks_due: false,
            event_reads: JoinSet::new(),
            local: options.name.hash(),
            leave_timeout: options.leave_timeout,
            leaving: Vec::new(),
            described: Vec::new(),
            health: HealthTracker::default(),
            key_waiters: Vec::new(),
            path_waiters: Vec::new(),
            queries: QueryRouter::new(responders),
            coordinates,
            coordinate_waiters: Vec::new(),
            outbox,
            buffer: vec![0; RECEIVE_BYTES],
            stopped: false,
        }
    }

    /// Runs until the node has left, or every handle is gone.
    pub(super) async fn run(mut self, mut commands: mpsc::Receiver<Command>) {
        self.attach_store();
        // No member event announces this node, so record its initial health here.
        let local = self.publisher.slot().load().local.clone();
        self.log_health(&local);
        self.execute(crate::protocol::Command::ServeQueries);
        loop {
            self.run_due();
            self.flush();
            if self.stopped {
                return self.end().await;
            }
            let wake = self.wait(&mut commands).await;
            if self.core.has_overslept(self.clock.now()) {
                self.drop_backlog();
            }
            self.on_wake(wake);
            // Handle input before timers, whatever woke the loop.
            self.receive_batch();
            self.take_stream_batch();
            self.take_durable_batch();
            self.take_query_answers();
            self.take_traffic();
        }
    }

    /// Ends all tasks and closes their sockets before handles see the node as stopped.
    async fn end(mut self) {
        // Closing the channel stops the acceptor.
        self.streams.close();
        self.answers.clear();
        // A runtime that shuts down cancels the task, which is not a failure.
        if let Err(error) = (&mut self.acceptor).await
            && error.is_panic()
        {
            tracing::error!(%error, "the TCP accept task failed");
        }
        self.opened.shutdown().await;
        self.joins.end().await;
    }

    /// Runs all timers that are due.
    fn run_due(&mut self) {
        let now = self.clock.now();
        if now >= self.wall_clock_at {
            self.check_wall_clock(now);
        }
        if now >= self.address_review_at {
            self.review_address(now);
        }
        if self.look_up_at.is_some_and(|at| now >= at) {
            self.joins.look_up_list();
            let joined = if self.core.state().ready {
                Joined::Yes
            } else {
                Joined::NotYet
            };
            self.look_up_at = self.joins.look_up_again(joined).map(|pause| now + pause);
        }
        if now >= self.core.next_deadline() {
            let queued = self.outbox.transmits.len();
            self.handle(now, Input::Deadline);
            self.checksums
                .note_probes(&self.outbox.transmits[queued..], now);
            self.publish_coordinates();
        }
    }

    fn check_wall_clock(&mut self, now: Instant) {
        if self.clock.check_wall_clock() == WallClock::Stepped {
            tracing::info!("the system clock was stepped");
            let since_epoch = self.clock.since_epoch();
            self.handle(now, Input::WallClock { since_epoch });
        }
        self.events.expire(SystemTime::now());
        self.marks_due = true;
        self.wall_clock_at = now + WALL_CLOCK_PERIOD;
    }

    /// Discards input queued during a long suspend, which may predate expired tombstones.
    fn drop_backlog(&mut self) {
        self.udp.discard_queued(&mut self.buffer);
        while let Ok(input) = self.streams.try_recv() {
            if let StreamInput::Closed { stream } | StreamInput::Request { stream, .. } = input {
                self.forget_stream(stream);
            }
        }
    }

    async fn wait(&mut self, commands: &mut mpsc::Receiver<Command>) -> Wake {
        let sleep = self.sleep_until_due();
        tokio::select! {
            biased;
            command = commands.recv() => Wake::Command(command),
            _ = self.udp.readable() => Wake::Readable,
            Some(input) = self.streams.recv() => Wake::Stream(input),
            Some(lookup) = self.lookups.recv() => Wake::Lookup(lookup),
            Some(durable) = self.durable.recv() => Wake::Durable(durable),
            Some(Ok(read)) = self.event_reads.join_next() => Wake::EventsRead(read),
            Some(answer) = self.queries.answers.recv() => Wake::QueryAnswer(answer),
            () = self.traffic.has_failure() => Wake::Traffic,
            () = sleep => Wake::Timer,
            else => pending().await,
        }
    }

    /// Sleeps until the next deadline. `run_due` rechecks the clock, since a sleep may end early.
    fn sleep_until_due(&self) -> Sleep {
        let due = self.core.next_deadline().min(self.wall_clock_at);
        let due = self.look_up_at.map_or(due, |at| at.min(due));
        sleep(due.since(self.clock.now()))
    }

    fn on_wake(&mut self, wake: Wake) {
        match wake {
            Wake::Command(Some(command)) => self.on_command(command),
            // The last handle was dropped.
            Wake::Command(None) => self.stopped = true,
            Wake::Stream(input) => self.on_stream_input(input),
            Wake::Lookup(lookup) => self.on_lookup(lookup),
            Wake::Durable(durable) => self.on_durable(durable),
            Wake::EventsRead(read) => self.on_events_read(read),
            Wake::QueryAnswer(answer) => self.on_query_answer(answer),
            Wake::Readable | Wake::Traffic | Wake::Timer => {}
        }
    }

    fn on_command(&mut self, command: Command) {
        match command {
            Command::Join { addresses, reply } => {
                // An explicit join revives a forgotten node.
                self.handle(self.clock.now(), Input::Return);
                self.joins.look_up(addresses, reply);
            }
            Command::Forget { name, force, reply } => {
                self.execute(if force {
                    crate::protocol::Command::ForceForget(&name)
                } else {
                    Input::Forget { name: &name }.into()
                });
                // The caller may have stopped waiting.
                let _ = reply.send(self.core.forgetting(&name));
            }
            Command::Delivery { event, reply } => {
                // The caller may have stopped waiting.
                let _ = reply.send(self.core.delivery(&event));
            }
            Command::ReportedGaps { reply } => {
                // The caller may have stopped waiting.
                let _ = reply.send(self.core.reported_gaps());
            }
            Command::Decision { name, reply } => {
                // The caller may have stopped waiting.
                let _ = reply.send(self.core.decision(&name));
            }
            Command::Query {
                query,
                members,
                caller,
            } => self.start_query(&query, &members, caller),
            Command::RefreshCoordinates { reply } => self.refresh_coordinates(reply),
            Command::PollKeyrings { reply } => self.poll_keyrings(reply),
            Command::Examine { reply } => self.examine(reply),
            Command::ChangeKeyring { change, reply } => {
                // The caller may have stopped waiting.
                let _ = reply.send(self.change_keyring(&change));
            }
            Command::SetSealing { mode } => self.encryption.set_mode(mode),
            Command::Stop => self.stopped = true,
            Command::AwaitAgreement { length, pause } => {
                let input = Input::AwaitAgreement { length, pause };
                self.handle(self.clock.now(), input);
            }
            Command::SetJoin { addresses } => {
                self.joins.set_list(addresses);
                self.look_up_at = Some(self.clock.now());
            }
            Command::SampleOnDemand => self.publisher.sample_on_demand(),
            Command::Turn { reply } => {
                // The caller may have stopped waiting.
                let _ = reply.send(());
            }
            Command::Leave { reply } => {
                self.leaving.push(reply);
                let timeout = self.leave_timeout;
                self.handle(self.clock.now(), Input::Leave { timeout });
            }
            Command::Describe {
                change,
                expected,
                reply,
            } => {
                let outcome = self.describe(&change, &expected);
                self.reply_after_flush(reply, outcome);
            }
            #[cfg(feature = "locks")]
            Command::SetAttribute(key, value, reply) => self.set_attribute(key, &value, reply),
            Command::ChangeServices {
                changes,
                expected,
                reply,
            } => {
                let outcome = self.change_services(&changes, &expected);
                self.reply_after_flush(reply, outcome);
            }
        }
    }

    /// Finds the result of a command among the core's latest events.
    fn latest<T>(&self, pick: impl Fn(&Event) -> Option<T>) -> Option<T> {
        self.outbox.events.iter().rev().find_map(pick)
    }

    fn on_lookup(&mut self, lookup: Lookup) {
        let addresses = self.joins.take(lookup);
        // The join request should already carry the right address.
        self.advertised.add_targets(&addresses);
        self.review_address(self.clock.now());
        let input = Input::Join {
            addresses: &addresses,
        };
        self.handle(self.clock.now(), input);
    }

    fn on_stream_input(&mut self, input: StreamInput) {
        let now = self.clock.now();
        match input {
            StreamInput::Opened { stream, reply } => {
                self.answers.insert(stream, reply);
            }
            StreamInput::Request {
                stream,
                from,
                frame,
            } => self.on_request(stream, from, frame),
            StreamInput::Closed { stream } => {
                self.forget_stream(stream);
                self.handle(now, Input::StreamClosed { stream });
            }
            StreamInput::Reply {
                exchange,
                from,
                frame,
            } => self.on_reply(exchange, from, frame),
            StreamInput::WatchEnded { exchange, end } => self.on_watch_ended(exchange, end),
            StreamInput::Ended { exchange } => {
                self.handle(now, Input::ExchangeEnded { exchange });
            }
        }
    }

    fn forget_stream(&mut self, stream: StreamId) {
        self.answers.remove(&stream);
        self.encryption.forget_stream(stream);
        self.checksums.forget_stream(stream);
    }

    fn receive_batch(&mut self) {
        for _ in 0..RECEIVE_BATCH_MAX {
            let now = self.clock.now();
            match self.udp.try_receive(&mut self.buffer, now) {
                Ok(datagram) => {
                    if self.rate_limiter.admit(datagram.from, now) {
                        let mut buffer = std::mem::take(&mut self.buffer);
                        self.on_datagram(datagram, &mut buffer, now);
                        self.buffer = buffer;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                // A delayed error from an earlier send. The socket is still usable.
                Err(error) => tracing::debug!(%error, "UDP receive failed"),
            }
        }
    }

    /// Passes the application's traffic reports to the core.
    fn take_traffic(&mut self) {
        for (member, tally) in self.traffic.take() {
            let input = Input::Traffic { member, tally };
            self.handle(self.clock.now(), input);
        }
    }

    /// Handles queued TCP inputs and lookups. `wait` prefers the UDP socket, so a flood would
    /// otherwise starve joins and anti-entropy.
    fn take_stream_batch(&mut self) {
        for _ in 0..STREAM_BATCH_MAX {
            let Ok(input) = self.streams.try_recv() else {
                break;
            };
            self.on_stream_input(input);
        }
        if let Ok(lookup) = self.lookups.try_recv() {
            self.on_lookup(lookup);
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.acceptor.abort();
    }
}
