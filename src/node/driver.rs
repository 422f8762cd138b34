//! The event loop: one task that owns the core and feeds it.
//!
//! The *core* is the protocol's state machine, `protocol::Node`, which does no I/O. Each turn of [`Driver::serve`]
//! fires the timers that are due, *flushes* the core's output to the network and the store, waits, and passes what has
//! arrived to the core.
//!
//! Other tasks hold handles. These read a snapshot without blocking, and send requests through a channel.
//!
//! | Part | Owns |
//! |---|---|
//! | [`Core`] | The protocol core, and its output until the next flush |
//! | [`Transport`] | The sockets and connections; encryption, checksums and the rate limit |
//! | [`EventPipeline`] | Events on their way between the core, the store and the log |
//! | [`Publisher`] | Snapshots, and the checks of missing members' addresses |
//! | [`Joins`] | Lookups of join addresses, and their last outcomes |
//! | [`QueryRouter`], [`Waiters`] | The callers that await results |
//!
//! No part knows the [`Driver`], which only routes between them: inputs here, the handles' calls in
//! `requests`, and the core's output in `output`.
//!
//! In the agent, the driver has its own thread, runtime and resolver. It must not wait for other work:
//! it queues its output, and a lock that it shares is held only for a short update in memory. It waits
//! for the disk in two cases: up to 250 ms for a changed keyring, and up to 5 s for a raised generation.
//! A *generation* numbers the runs of a member. A running node may have to raise its own, as when it was forgotten.

mod core;
pub(super) mod events;
pub(super) mod logging;
mod output;
mod panics;
pub(super) mod publisher;
mod queries;
pub(super) mod requests;
pub(super) mod traffic;
pub(super) mod transport;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Sleep, sleep};

use self::core::Core;
use self::transport::peers;
use super::seeds::joins::{Joined, Joins, Lookup};
use super::seeds::resolve::Family;
use crate::node::clock::{Clock, WallClock};
use crate::node::error::StopCause;
use crate::node::events::store::{Durable, Store};
use crate::node::last_run::RunRecorder;
use crate::node::net::advertise::Advertised;
use crate::node::net::stream::StreamInput;
use crate::node::options::{NodeConfig, Observer};
use crate::node::queries::responder::{Answer, Responders};
use crate::protocol::{Command, Coordinates, Effects, Input, Node, Renumbering};
use crate::time::Instant;
use events::{EventPipeline, EventsRead, StoreInput};
use logging::ConditionLog;
use publisher::Publisher;
use queries::QueryRouter;
use requests::inbox::{Inbox, Request};
use requests::waiters::Waiters;
use traffic::Traffic;
use transport::Transport;

/// Maximum datagrams per wake-up. A flood cannot starve the timers, yet after a stall the queued
/// acks are read before probes time out.
const RECEIVE_BATCH_MAX: usize = 1024;
/// Maximum time for which replies wait for the rest of that batch. A busy host can take seconds to read what has
/// queued up during a pause. If it sent nothing meanwhile, the pause would look that much longer to its peers.
const REPLY_DELAY_MAX: Duration = Duration::from_millis(20);
/// Maximum TCP inputs per wake-up, so that they cannot starve the datagrams and the timers.
const STREAM_BATCH_MAX: usize = 32;
/// Maximum time for the TCP inputs of one wake-up. Merging a large table takes seconds, during which probes must be
/// answered and the table's connection must be read.
const STREAM_BATCH_TIME: Duration = Duration::from_millis(100);
/// Maximum store confirmations per wake-up, so that they cannot starve the other inputs either.
const DURABLE_BATCH_MAX: usize = 64;
/// Interval of the work that no input prompts, such as checking for a step of the wall clock.
const HOUSEKEEPING_PERIOD: Duration = Duration::from_secs(5);

/// Why the loop woke.
enum Wake {
    Request(Option<Request>),
    Stream(StreamInput),
    Lookup(Lookup),
    Store(StoreInput),
    QueryAnswer(Answer),
    /// Datagrams, traffic reports, address checks or timers, which every iteration handles.
    Other,
}

/// The components that a driver takes over at startup.
pub(super) struct Parts {
    pub(super) core: Node,
    pub(super) clock: Clock,
    pub(super) transport: Transport,
    /// The IP versions that the sockets can reach.
    pub(super) family: Family,
    pub(super) advertised: Advertised,
    pub(super) publisher: Publisher,
    pub(super) coordinates: watch::Sender<Coordinates>,
    pub(super) responders: Arc<Responders>,
    pub(super) events: EventPipeline,
    pub(super) traffic: Traffic,
}

/// Routes inputs to the core, and its output to the other parts.
pub(super) struct Driver {
    core: Core,
    clock: Clock,
    housekeeping_at: Instant,
    /// Dropped before `publisher`, whose end tells the handles that the sockets are closed.
    transport: Transport,
    /// The address that this node tells its peers.
    advertised: Advertised,
    joins: Joins,
    publisher: Publisher,
    coordinates: watch::Sender<Coordinates>,
    events: EventPipeline,
    /// Saves what the next run needs in order to rejoin.
    recorder: RunRecorder,
    /// Logs this node's own problems, once per change.
    conditions: ConditionLog,
    queries: QueryRouter,
    waiters: Waiters,
    /// The program's reports of successful and failed requests to members.
    traffic: Traffic,
    observer: Arc<dyn Observer>,
    store: Arc<dyn Store>,
    probe_period: Duration,
    leave_timeout: Duration,
    /// Whether a leave has begun. The leave waits only for earlier changes of the metadata to spread, so later ones are
    /// refused.
    is_metadata_final: bool,
    /// Set when the node finds that its virtual machine was reverted to an earlier state, so that its latest events
    /// have reused sequence numbers. It holds their new numbers until they are persisted with the raised generation.
    renumbering: Option<Renumbering>,
    /// Whether the store knows that a member has accepted this run's generation.
    is_acceptance_recorded: bool,
    /// Ends the loop after the next flush.
    stopped: Option<StopCause>,
}

impl Driver {
    pub(super) fn new(parts: Parts, options: NodeConfig) -> Self {
        Driver {
            core: Core::new(parts.core),
            housekeeping_at: parts.clock.now() + HOUSEKEEPING_PERIOD,
            clock: parts.clock,
            recorder: RunRecorder::default(),
            conditions: ConditionLog::default(),
            transport: parts.transport,
            advertised: parts.advertised,
            // A join command is a program that supplies more join addresses later.
            joins: Joins::new(options.join, parts.family, options.host)
                .incomplete(options.join_command.is_some()),
            publisher: parts.publisher,
            coordinates: parts.coordinates,
            events: parts.events,
            queries: QueryRouter::new(parts.responders),
            waiters: Waiters::default(),
            traffic: parts.traffic,
            observer: options.observer,
            store: options.store,
            probe_period: options.config.probe_period,
            leave_timeout: options.leave_timeout,
            renumbering: None,
            is_acceptance_recorded: false,
            is_metadata_final: false,
            stopped: None,
        }
    }

    /// Runs the node. Its tasks end and its sockets close before handles see it as stopped.
    pub(super) async fn run(mut self, mut requests: Inbox) {
        let cause = panics::catch(self.serve(&mut requests)).await;
        self.publisher.close(cause);
        self.transport.end().await;
        self.joins.end().await;
    }

    /// Runs until the node has left, or every handle is gone.
    async fn serve(&mut self, requests: &mut Inbox) -> StopCause {
        self.record_run();
        self.events.index_local();

        let mut has_more_input = false;
        loop {
            self.run_timers();
            self.flush();
            if let Some(cause) = self.stopped.take() {
                self.save_run();
                return cause;
            }

            // A loop that never waits would keep its thread from polling the sockets and from
            // running the connections' tasks.
            if has_more_input || !requests.is_empty() {
                yield_now().await;
            }
            let wake = self.wait(requests).await;

            // After a long suspend, queued input may describe members that the cluster has since removed and forgotten,
            // and would bring them back.
            if self.core.node().has_overslept(self.clock.now()) {
                self.transport.discard_queued();
            }
            // A node without peers may send a join request at any moment, and peers keep using the address in it. So
            // the address is reviewed first, since a better one may just have appeared, for example with a tunnel.
            if !self.publisher.slot().load().has_peers() && self.advertised.may_be_outdated() {
                self.review_address(self.clock.now());
            }
            self.on_wake(wake);

            // All input comes before the timers, so that a probe whose ack is queued does not time out.
            has_more_input = self.receive_datagrams();
            has_more_input |= self.receive_stream_inputs();
            self.receive_local_inputs();
        }
    }

    /// Runs `command` in the core. Its events and transmissions wait for the next flush.
    pub(super) fn execute<'a>(&mut self, command: impl Into<Command<'a>>) {
        self.execute_at(self.clock.now(), command);
    }

    fn execute_at<'a>(&mut self, now: Instant, command: impl Into<Command<'a>>) {
        self.call(|core, effects| core.handle_command(now, command.into(), effects));
    }

    /// Runs an operation of the core, and does the work that it asks for.
    fn call<T>(&mut self, operation: impl FnOnce(&mut Node, &mut Effects) -> T) -> T {
        let (result, notifications) = self.core.call(operation);
        self.route(notifications);
        result
    }

    /// Runs all timers that are due.
    fn run_timers(&mut self) {
        let now = self.clock.now();
        if now >= self.housekeeping_at {
            self.do_housekeeping(now);
        }

        if self.advertised.is_review_due(now) {
            self.review_address(now);
        }

        // Names in the join list are resolved again and again, because their records may change.
        if self.joins.next_renewal().is_some_and(|at| now >= at) {
            // A node without peers resolves them again sooner.
            let joined = if self.publisher.slot().load().has_peers() {
                Joined::Yes
            } else {
                Joined::NotYet
            };
            self.joins.renew_list(now, joined);
        }
        if let Some(seeds) = self.joins.take_changed_seeds() {
            let snapshot = self.publisher.slot().load_full();
            self.conditions.review_loopback(&snapshot, &seeds);

            // `execute` would read a later time than `now`. The deadline below, which passes `now`, would then make the
            // core's time go backwards.
            self.execute_at(now, Input::SeedsResolved(&seeds));
        }

        if now >= self.core.node().next_deadline() {
            self.execute_at(now, Input::Deadline);
            self.publish_coordinates();
        }
    }

    fn do_housekeeping(&mut self, now: Instant) {
        if self.clock.check_wall_clock() == WallClock::Stepped {
            tracing::info!("the system clock was stepped");
            let since_epoch = self.clock.source.since_epoch();
            self.execute_at(now, Input::WallClock { since_epoch });
        }

        self.events.maintain(self.clock.now());
        self.save_run();
        if let Some(failures) = self.transport.take_send_failures(now) {
            self.observer.send_failures(&failures);
        }
        self.housekeeping_at = now + HOUSEKEEPING_PERIOD;
    }

    /// Passes to the store what the next run needs besides the log and the members.
    fn save_run(&mut self) {
        self.events.save_handover(self.core.node());
        self.record_run();
    }

    /// Saves the node's place in its cluster and its join list, which the next run needs to rejoin.
    fn record_run(&mut self) {
        self.recorder
            .record(&*self.store, self.core.node(), self.joins.list());
    }

    /// Switches to a better address if the host's network or the peers' traffic suggests one.
    fn review_address(&mut self, now: Instant) {
        let snapshot = self.publisher.slot().load_full();
        let members = peers::addresses(&snapshot);
        let Some((address, reason)) = self.advertised.review(members, self.probe_period, now)
        else {
            return;
        };

        match self.call(|core, effects| core.set_address(now, address, effects)) {
            Ok(_) => self.advertised.adopt(address, reason),
            Err(error) => tracing::warn!(%address, %error, "cannot change the advertised address"),
        }
    }

    /// Waits for any input or deadline. Of several that are ready, the first in this list wins.
    async fn wait(&mut self, requests: &mut Inbox) -> Wake {
        let sleep = self.sleep_until_due();
        tokio::select! {
            biased;
            request = requests.next() => Wake::Request(request),
            input = self.transport.next_input() => input.map_or(Wake::Other, Wake::Stream),
            Some(lookup) = self.joins.next_lookup() => Wake::Lookup(lookup),
            Some(input) = self.events.next_input() => Wake::Store(input),
            Some(answer) = self.queries.next_answer() => Wake::QueryAnswer(answer),
            () = self.traffic.has_failure() => Wake::Other,
            () = self.publisher.await_evidence() => Wake::Other,
            () = sleep => Wake::Other,
        }
    }

    /// Sleeps until the next deadline. `run_timers` rechecks the clock, since a sleep may end early.
    fn sleep_until_due(&self) -> Sleep {
        let due = self.core.node().next_deadline().min(self.housekeeping_at);
        let due = self.joins.next_renewal().map_or(due, |at| at.min(due));
        sleep(due.since(self.clock.now()))
    }

    fn on_wake(&mut self, wake: Wake) {
        match wake {
            Wake::Request(Some(request)) => request(self),
            // The last handle was dropped.
            Wake::Request(None) => self.stop(),
            Wake::Stream(input) => self.on_stream_input(input),
            Wake::Lookup(lookup) => self.on_lookup(lookup),
            Wake::Store(StoreInput::Durable(durable)) => self.on_durable(durable),
            Wake::Store(StoreInput::Read(read)) => self.on_events_read(read),
            Wake::QueryAnswer(answer) => self.on_query_answer(answer),
            Wake::Other => {}
        }
    }

    /// Returns whether more datagrams may be queued.
    fn receive_datagrams(&mut self) -> bool {
        let mut flushed_at = self.clock.now();
        for _ in 0..RECEIVE_BATCH_MAX {
            let now = self.clock.now();
            match self.transport.receive(&mut self.advertised, now) {
                Ok(Some(input)) => {
                    // `input` borrows the transport's buffer, so it cannot go through `execute_at`.
                    let handle = |core: &mut Node, effects: &mut Effects| {
                        core.handle_command(now, input.into(), effects)
                    };
                    let ((), notifications) = self.core.call(handle);
                    self.route(notifications);
                }
                Ok(None) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                // A delayed error from an earlier send. The socket is still usable.
                Err(error) => tracing::debug!(%error, "UDP receive failed"),
            }

            if now.since(flushed_at) >= REPLY_DELAY_MAX {
                self.flush();
                flushed_at = self.clock.now();
            }
        }
        true
    }

    /// Returns whether more TCP inputs may be queued.
    fn receive_stream_inputs(&mut self) -> bool {
        let end = self.clock.now() + STREAM_BATCH_TIME;
        for _ in 0..STREAM_BATCH_MAX {
            let Some(input) = self.transport.queued_input() else {
                return false;
            };
            self.on_stream_input(input);
            if self.clock.now() >= end {
                break;
            }
        }
        true
    }

    /// Handles the inputs from other tasks. `wait` prefers the UDP socket to them, so without this, a flood of
    /// datagrams would starve them.
    fn receive_local_inputs(&mut self) {
        if let Some(lookup) = self.joins.queued_lookup() {
            self.on_lookup(lookup);
        }

        for _ in 0..DURABLE_BATCH_MAX {
            let Some(durable) = self.events.queued_durable() else {
                break;
            };
            self.on_durable(durable);
        }
        while let Some(read) = self.events.queued_read() {
            self.on_events_read(read);
        }

        self.events.count_backlog(self.core.node());
        // The backlog closes when a leave or restart begins. That waits for the events that the store is still writing,
        // so the core must be told how many remain.
        if self.events.backlog().is_closed() {
            self.expect_last_events();
        }

        while let Some(answer) = self.queries.queued_answer() {
            self.on_query_answer(answer);
        }

        for (member, tally) in self.traffic.take() {
            self.execute(Input::Traffic { member, tally });
        }
    }

    fn on_stream_input(&mut self, input: StreamInput) {
        // The core reports only that a join got no reply, so the cause is kept for the operator.
        if let StreamInput::Failed { to, fault, .. } = input {
            self.joins.note_fault(to, fault);
        }

        let mut frame = Vec::new();
        if let Some(input) = self.transport.accept(input, &mut frame, self.clock.now()) {
            self.execute(input);
        }
    }

    /// Joins through the addresses that a name has resolved to.
    fn on_lookup(&mut self, lookup: Lookup) {
        let addresses = &self.joins.take(lookup);
        // The join request should already carry the right address.
        self.advertised.add_targets(addresses);
        self.review_address(self.clock.now());
        self.execute(Input::Join { addresses });
    }

    /// Tells the core that events are stored. Only then may it send its own, or acknowledge those of others.
    fn on_durable(&mut self, durable: Durable) {
        match durable {
            Durable::Own(events) => {
                let (events, slots): (Vec<_>, Vec<_>) = events.into_iter().unzip();
                self.execute(Command::Publish { events: &events });
                // The backlog limits the events that await delivery. Each has held a slot in it so far, and now counts
                // as the core's. Releasing the slots before the recount would briefly admit too many new events.
                self.events.count_backlog(self.core.node());
                drop(slots);
            }
            Durable::Received(events) => {
                // The store refuses an event whose idempotency key belongs to another.
                let rejected = self.events.take_rejected(self.core.node());
                if !rejected.is_empty() {
                    self.execute(Input::EventsRejected(&rejected));
                }
                self.execute(Input::Stored { events: &events });
            }
        }
    }

    fn on_events_read(&mut self, (stream, events): EventsRead) {
        let events = events.as_deref();
        self.execute(Input::EventsRead { stream, events });
    }

    fn on_query_answer(&mut self, (token, answer): Answer) {
        self.execute(Command::AnswerQuery { token, answer });
    }
}
