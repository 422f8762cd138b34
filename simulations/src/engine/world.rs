//! The event loop of the simulation.
//!
//! A [`World`] owns the processes, the network and a queue of scheduled events. A process is one
//! run of a node. Its core is the protocol state machine that the daemon also runs, a [`Node`].
//!
//! Each step advances virtual time to the earliest event or deadline, passes it to the core of one
//! process, and carries out what the core asks for: it sends messages, stores events and moves the
//! deadline. The submodules add the methods with which a scenario starts nodes, injects faults and
//! reads results.

mod commands;
mod copies;
mod cpu;
mod data_dir;
pub(crate) mod datagrams;
mod disks;
mod encryption;
mod events;
mod exits;
mod faults;
mod hosts;
mod injected_bugs;
mod lifecycle;
mod presets;
mod queries;
mod restart;
mod spread;
mod streams;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rumord::internals::protocol::{
    Command, Config, Effects, Event, EventCount, Input, Node, Notification, RELEASE_UNIX_SECONDS,
};
use rumord::internals::wire::SealingMode;
use rumord::member::EventRef;
use rumord::time::Instant;

pub use copies::Snapshot;
pub use cpu::CpuId;
pub use encryption::ring_key;
pub use injected_bugs::{INJECTED_BUG_NAMES, InjectedBug};
pub use lifecycle::Start;
pub use queries::ObservedEvent;
pub use restart::{AddressChoice, GenerationChoice, NodeIdChoice, Restart};
pub use spread::WatchId;

use crate::engine::deadlines::Deadlines;
use crate::engine::digest::Digest;
use crate::engine::invariants::{Checker, Violation};
use crate::engine::odometer;
use crate::engine::process::{ConditionEpoch, Process, ProcessId};
use crate::engine::queue::Queue;
use crate::engine::store::Published;
use crate::engine::streams::{ConnectionId, Connections, Step};
use crate::engine::trace::{Trace, Tracing};
use crate::net::link::Link;
use crate::net::network::{Network, Packet};
use crate::rng::{Consumer, fork};

/// The initial wall clock: one day after the release.
const EPOCH: Duration = Duration::from_secs(RELEASE_UNIX_SECONDS + 24 * 3600);
/// Maximum events at one instant before a run counts as stuck.
const STEPS_PER_INSTANT_MAX: usize = 10_000_000;

/// The reaction to a violated invariant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnViolation {
    /// Panic, with the seed and the instant.
    Panic,
    /// Record the violation and continue.
    Keep,
}

/// Which events of the nodes are kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Recording {
    /// All except measurements.
    Events,
    /// None. A thousand joining nodes emit a million events.
    Nothing,
}

/// Whether invariants are checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Checking {
    /// After every event.
    Everything,
    /// Never. With thousands of nodes, checking takes longer than the run.
    Nothing,
}

/// Simulation options.
#[derive(Clone, Debug)]
pub struct Options {
    /// The random seed.
    pub seed: u64,
    /// The protocol's parameters, for every node.
    pub config: Config,
    /// The default link.
    pub link: Link,
    /// Whether to write a trace.
    pub tracing: Tracing,
    /// Which events to keep.
    pub recording: Recording,
    /// Whether invariants are checked.
    pub checking: Checking,
    /// The reaction to a violated invariant.
    pub on_violation: OnViolation,
    /// The injected bug, if any.
    pub injected_bug: InjectedBug,
    /// The encryption mode. Keyrings are replicated in every mode.
    pub sealing: SealingMode,
}

impl Options {
    /// The default parameters on a lossless LAN.
    #[must_use]
    pub fn seeded(seed: u64) -> Self {
        Options {
            seed,
            config: Config::lan(),
            link: Link::LAN,
            tracing: Tracing::Off,
            recording: Recording::Events,
            checking: Checking::Everything,
            on_violation: OnViolation::Panic,
            injected_bug: InjectedBug::None,
            sealing: SealingMode::Accept,
        }
    }
}

/// A scheduled event.
#[derive(Debug)]
enum Scheduled {
    /// A datagram reaches an address.
    Datagram(Packet),
    /// A connection advances by one step.
    Stream(ConnectionId, Step),
    /// A watch connection, which serves exit detection, advances by one step.
    Exit(exits::Step),
    /// A process resumes, unless its condition has changed since.
    Resume(ProcessId, ConditionEpoch),
    /// A starved process stalls again, unless its condition has changed since.
    Stall(ProcessId, ConditionEpoch),
    /// A process rereads its wall clock.
    ReadWallClock(ProcessId),
    /// A shared CPU is free for the next process.
    Turn(CpuId),
    /// A write of a process becomes durable.
    Sync(ProcessId),
}

/// A simulated cluster, which runs the daemon's protocol cores in virtual time.
pub struct World {
    options: Options,
    now: Instant,
    queue: Queue<Scheduled>,
    /// The next timer deadline of each running process.
    deadlines: Deadlines,
    scheduler: cpu::Scheduler,
    pub(crate) network: Network,
    pub(crate) presets: presets::Presets,
    /// The TCP connections that carry one request and its answer.
    connections: Connections,
    /// The idle TCP connections of exit detection.
    exits: exits::Sockets,
    processes: Vec<Process>,
    disk_latency: Duration,
    /// The process that is reachable at each address.
    listeners: BTreeMap<SocketAddr, ProcessId>,
    /// Addresses that answer no TCP segment until a process starts there again.
    failed_hosts: BTreeSet<SocketAddr>,
    rejecting_hosts: Vec<faults::RejectingHost>,
    /// The output of the core that ran last. Its buffers are reused.
    effects: Effects,
    /// The events and received queries of all processes. `None` until the scenario asks for them.
    output: Option<commands::Output>,
    checker: Checker,
    /// Every event that clients sent.
    published: Published,
    /// Events that were displaced from `published`, because their origin was reverted to a snapshot
    /// and reused their sequence number. They return once it has renumbered the newer events.
    displaced: Published,
    /// The new identities of renumbered events.
    renumbered: BTreeMap<EventRef, EventRef>,
    /// The claims whose spread is being timed.
    claim_watches: Vec<spread::ClaimWatch>,
    pub(crate) versions: versions::Versions,
    trace: Trace,
    /// Set while a digest is being recorded.
    pub(crate) digest: Option<Digest>,
    nodes_rng: Xoshiro256PlusPlus,
    nonces_rng: Xoshiro256PlusPlus,
    hosts_rng: Xoshiro256PlusPlus,
    /// Whether anything that a [`run_until`](Self::run_until) condition may read has changed since
    /// the condition was last evaluated.
    needs_condition_check: bool,
    /// Events handled at the current instant.
    events_at_instant: u64,
    /// Total events handled.
    events: u64,
}

impl World {
    /// An empty world.
    #[must_use]
    pub fn new(options: Options) -> Self {
        World {
            now: Instant::ORIGIN,
            queue: Queue::new(),
            deadlines: Deadlines::default(),
            scheduler: cpu::Scheduler::default(),
            network: Network::new(options.seed, options.link),
            presets: presets::Presets::default(),
            connections: Connections::default(),
            exits: exits::Sockets::new(options.seed),
            processes: Vec::new(),
            disk_latency: Duration::ZERO,
            listeners: BTreeMap::new(),
            failed_hosts: BTreeSet::new(),
            rejecting_hosts: Vec::new(),
            effects: Effects::new(),
            output: None,
            checker: Checker::default(),
            published: Published::new(),
            displaced: Published::new(),
            renumbered: BTreeMap::new(),
            claim_watches: Vec::new(),
            versions: versions::Versions::default(),
            trace: Trace::new(options.tracing),
            digest: None,
            nodes_rng: fork(options.seed, Consumer::Nodes),
            nonces_rng: fork(options.seed, Consumer::Nonces),
            hosts_rng: fork(options.seed, Consumer::Hosts),
            needs_condition_check: false,
            events_at_instant: 0,
            events: 0,
            options,
        }
    }

    /// Advances virtual time by `length`.
    pub fn run_for(&mut self, length: Duration) {
        let end = self.now + length;
        while self.step_until(end) {}
        self.check_packet_conservation();
    }

    /// Runs until `holds` and returns the time taken, or `None` after `bound`. The condition is
    /// checked after every relevant change.
    pub fn run_until(
        &mut self,
        bound: Duration,
        mut holds: impl FnMut(&World) -> bool,
    ) -> Option<Duration> {
        let start = self.now;
        let end = start + bound;

        // The condition may hold already.
        self.request_condition_check();
        loop {
            if self.needs_condition_check {
                self.needs_condition_check = false;
                if holds(self) {
                    self.check_packet_conservation();
                    return Some(self.now.since(start));
                }
            }
            if !self.step_until(end) {
                self.check_packet_conservation();
                return None;
            }
        }
    }

    /// Makes [`run_until`](Self::run_until) evaluate its condition before the next step. Conditions
    /// may scan the whole cluster, so they are not evaluated after steps that change nothing.
    fn request_condition_check(&mut self) {
        self.needs_condition_check = true;
    }

    /// Handles the next event due by `end`. If there is none, advances to `end` and returns false.
    fn step_until(&mut self, end: Instant) -> bool {
        let deadline = self.deadlines.first_at();
        let next = self.queue.pop_until(end.min(deadline));
        let at = next.as_ref().map_or(deadline, |(at, _)| *at);
        odometer::advance(self.now, at.min(end));
        if at > end {
            self.now = end;
            self.events_at_instant = 0;
            return false;
        }

        self.events_at_instant = if at == self.now {
            self.events_at_instant + 1
        } else {
            0
        };
        assert!(
            self.events_at_instant as usize <= STEPS_PER_INSTANT_MAX,
            "time stands still at {at:?}"
        );
        self.now = at;
        self.events += 1;

        let Some((_, scheduled_event)) = next else {
            // No queued event is due before the earliest deadline.
            let id = ProcessId(self.deadlines.first());
            let is_queued_for_cpu = self.wait_for_cpu(id);
            if is_queued_for_cpu {
                // Its turn on the CPU runs the timers and sets the next deadline.
                self.deadlines.clear(id.0);
            } else {
                self.on_deadline(id);
            }
            return true;
        };

        match scheduled_event {
            Scheduled::Datagram(packet) => self.on_datagram(packet),
            Scheduled::Stream(id, step) => self.on_stream(id, step),
            Scheduled::Exit(step) => self.on_watch_step(step),
            Scheduled::Resume(id, epoch) => self.on_resume(id, epoch),
            Scheduled::Stall(id, epoch) => self.on_stall(id, epoch),
            Scheduled::ReadWallClock(id) => self.read_wall_clock(id),
            Scheduled::Turn(cpu) => self.on_turn(cpu),
            Scheduled::Sync(id) => self.on_sync(id),
        }
        true
    }

    /// Runs the timers of a process if they are due by its own clock, and otherwise reschedules them.
    fn on_deadline(&mut self, id: ProcessId) {
        let process = &self.processes[id.0];
        if !process.runs() {
            // A suspended process gets its deadline back when it resumes.
            return self.deadlines.clear(id.0);
        }

        let local = process.clock.local(self.now);
        let due = process.node.next_deadline();
        if due > local {
            return self.schedule_deadline(id);
        }

        if self.trace.is_on() {
            let late = local.since(due).as_secs_f64();
            self.trace
                .note(self.now, Some(process), "wake", format_args!("{late:.6}"));
        }
        self.feed(id, Input::Deadline);

        let result = self
            .checker
            .invariant_deadline_moves_on(self.now, &self.processes[id.0]);
        self.report_if_violated(result);
    }

    /// The digest of the run, including what the nodes show now. `None` unless one is recorded.
    pub(crate) fn final_digest(&self) -> Option<Digest> {
        let mut digest = self.digest?;
        for process in &self.processes {
            digest.add_views(&process.node, process.clock.local(self.now));
        }
        Some(digest)
    }

    /// Passes an input or a command to a core, and applies the effects.
    pub(crate) fn feed<'a>(&mut self, id: ProcessId, command: impl Into<Command<'a>>) {
        let command = command.into();
        let source = spread::Source::of(&command);
        self.call_from(source, id, |node, now, effects| {
            node.handle_command(now, command, effects);
        });
    }

    /// Runs a local operation of a core, applies the effects and returns the result.
    fn call<T>(
        &mut self,
        id: ProcessId,
        operation: impl FnOnce(&mut Node, Instant, &mut Effects) -> T,
    ) -> T {
        self.call_from(None, id, operation)
    }

    /// Like [`call`](Self::call), for an operation that may handle a message from `source`.
    fn call_from<T>(
        &mut self,
        source: Option<spread::Source<'_>>,
        id: ProcessId,
        operation: impl FnOnce(&mut Node, Instant, &mut Effects) -> T,
    ) -> T {
        let process = &mut self.processes[id.0];
        let revision_before = process.node.revision();
        let cursor = process.node.table_cursor();
        let acks_before = event_acks_received(&process.node);

        let local = process.clock.local(self.now);
        let result = operation(&mut process.node, local, &mut self.effects);
        let notifications = std::mem::take(&mut self.effects.notifications);
        if let Some(digest) = &mut self.digest {
            digest.add_step(&process.node, &self.effects.outbox);
        }

        let has_events = !self.effects.outbox.events.is_empty();
        let stored = self.record_events(id);
        for notification in &notifications {
            if let Notification::Watch(action) = notification {
                self.apply_watch_action(id, action.clone());
            }
        }
        self.send_transmits(id);

        let node = &self.processes[id.0].node;
        let table_changed = node.revision() != revision_before;
        // An ack changes no table and emits no event, but `sender_knows` depends on it.
        if has_events || table_changed || event_acks_received(node) != acks_before {
            self.request_condition_check();
        }
        if table_changed {
            self.update_claim_watches(id, source);
            self.versions
                .update(&mut self.processes[id.0], cursor, self.now);
        }

        self.check_invariants(id);
        self.schedule_deadline(id);

        // These steps call the core again, so they wait until all of its output has been applied.
        if !stored.is_empty() {
            self.confirm_stored(id, &stored);
        }
        for notification in notifications {
            match (notification, &mut self.output) {
                (Notification::ReadEvents { stream, ranges }, _) => {
                    self.read_events(id, stream, &ranges)
                }
                (Notification::QueryReceived(query), Some(output)) => {
                    output.queries.push((id, query))
                }
                _ => {}
            }
        }
        result
    }

    /// Checks the invariants of a process.
    fn check_invariants(&mut self, id: ProcessId) {
        if self.options.checking == Checking::Everything {
            let result = self.checker.inspect(self.now, &self.processes[id.0]);
            self.report_if_violated(result);
        }
    }

    /// Records a core's events and writes its user events. Returns those that are durable.
    fn record_events(&mut self, id: ProcessId) -> Vec<EventRef> {
        if let Some(output) = &mut self.output {
            output.add_events(id, &self.effects.outbox.events);
        }
        if self.effects.outbox.events.iter().all(Event::is_measurement) {
            self.effects.outbox.events.clear();
            return Vec::new();
        }

        let mut events = std::mem::take(&mut self.effects.outbox.events);
        events.retain(|event| !event.is_measurement());
        for event in events.drain(..) {
            self.on_event(id, event);
        }
        self.effects.outbox.events = events;

        self.store_durable_writes(id)
    }

    /// Sends a core's outgoing messages in order.
    fn send_transmits(&mut self, id: ProcessId) {
        // Popping keeps the buffer for the next call, and does not borrow it while a message is sent.
        self.effects.outbox.transmits.reverse();
        while let Some(transmit) = self.effects.outbox.transmits.pop() {
            self.transmit(id, transmit);
        }
    }

    /// Stores, checks and traces one event of a core.
    fn on_event(&mut self, id: ProcessId, event: Event) {
        let store = &mut self.processes[id.0].store;
        match &event {
            Event::UserMissed { first, last } => self.note_unobtainable(id, first, *last),
            Event::Reverted(renumbering) => self.renumber(id, renumbering),
            Event::EventsPartlyHandedOver(count) => store.partly_handed_over = *count,
            Event::EventsNotHandedOver(count) => store.not_handed_over = *count,
            _ => {}
        }
        self.start_write(id, &event);

        let process = &mut self.processes[id.0];
        let result = self
            .checker
            .inspect_event(self.now, process, &event, &process.config);
        if let Event::KeyringChanged(ring) = &event {
            process.cipher.set_ring(ring);
        }

        self.trace
            .note(self.now, Some(process), "event", format_args!("{event:?}"));
        if self.options.recording == Recording::Events {
            process.events.push((self.now, event));
        }
        self.report_if_violated(result);
    }

    /// Schedules the next wake-up of a process.
    fn schedule_deadline(&mut self, id: ProcessId) {
        let process = &mut self.processes[id.0];
        if process.runs() {
            let due = process.fires_at(&mut self.hosts_rng).max(self.now);
            self.deadlines.set(id.0, due);
        }
    }

    fn report_if_violated(&mut self, outcome: Result<(), Violation>) {
        if let Err(violation) = outcome {
            self.report_violation(violation);
        }
    }

    fn report_violation(&mut self, violation: Violation) {
        self.trace
            .note(self.now, None, "violation", format_args!("{violation}"));
        if self.options.on_violation == OnViolation::Panic {
            panic!("seed {}, at {:?}: {violation}", self.options.seed, self.now);
        }
        self.checker.keep(violation);
    }

    /// Checks that every datagram was delivered, was dropped, or is still on its way.
    fn check_packet_conservation(&mut self) {
        let in_flight = self
            .queue
            .iter()
            .filter(|scheduled_event| matches!(scheduled_event, Scheduled::Datagram(_)))
            .count();
        let waiting: usize = self.processes.iter().map(Process::waiting_datagrams).sum();
        let open = (in_flight + waiting + self.network.held()) as u64;

        let result =
            self.checker
                .invariant_packets_are_conserved(self.now, self.network.tally(), open);
        self.report_if_violated(result);
    }
}

/// The number of acknowledgements of user events that a node has received.
fn event_acks_received(node: &Node) -> u64 {
    node.stats().events.get(EventCount::Acks)
}
