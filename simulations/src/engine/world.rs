//! The simulation's event loop and control interface.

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
mod metadata;
mod presets;
mod queries;
mod reports;
mod restart;
mod streams;
mod versions;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rumord::member::EventRef;
use rumord::protocol::{
    Command, Config, Effects, Event, EventCount, Input, Node, Notification, RELEASE_UNIX_SECONDS,
};
use rumord::time::Instant;
use rumord::wire::SealingMode;

pub use copies::Snapshot;
pub use cpu::CpuId;
pub use encryption::ring_key;
pub use injected_bugs::{INJECTED_BUG_NAMES, InjectedBug};
pub use lifecycle::Start;
pub use queries::ObservedEvent;
pub use restart::{AddressChoice, GenerationChoice, NodeIdChoice, Restart};
pub use watch::WatchId;

pub use crate::compat::world::*;
use crate::engine::deadlines::Deadlines;
use crate::engine::digest::Digest;
use crate::engine::invariants::{Checker, Violation};
use crate::engine::odometer;
use crate::engine::process::{Process, ProcessId};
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
    /// All except per-probe events.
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
    pub keeping: Recording,
    /// Whether invariants are checked.
    pub checking: Checking,
    /// The reaction to a violated invariant.
    pub on_violation: OnViolation,
    /// The injected bug, if any.
    pub tampering: InjectedBug,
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
            keeping: Recording::Events,
            checking: Checking::Everything,
            on_violation: OnViolation::Panic,
            tampering: InjectedBug::None,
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
    /// Something happens to a connection for exit detection.
    Exit(exits::Step),
    /// A process resumes, unless its condition has changed since.
    Resume(ProcessId, u64),
    /// A starved process stalls again, unless its condition has changed since.
    Stall(ProcessId, u64),
    /// A process rereads its wall clock.
    ReadWallClock(ProcessId),
    /// A shared CPU is free for the next process.
    Turn(CpuId),
    /// A write of a process becomes durable.
    Sync(ProcessId),
}

/// Real cores in virtual time.
pub struct World {
    options: Options,
    now: Instant,
    queue: Queue<Scheduled>,
    /// The next timer deadline of each running process.
    deadlines: Deadlines,
    scheduler: cpu::Scheduler,
    pub(crate) network: Network,
    pub(crate) presets: presets::Presets,
    connections: Connections,
    exits: exits::Sockets,
    processes: Vec<Process>,
    disk_latency: Duration,
    listeners: BTreeMap<SocketAddr, ProcessId>,
    /// Addresses that answer no TCP segment until a process starts there again.
    failed_hosts: BTreeSet<SocketAddr>,
    /// The hosts whose firewall rejects connections, each with one of its rules.
    rejecting: Vec<(SocketAddr, crate::net::rules::RuleId)>,
    effects: Effects,
    /// Set once a scenario runs commands of its own.
    notifications: Option<Vec<(ProcessId, Notification)>>,
    checker: Checker,
    /// Every event that clients sent.
    published: Published,
    /// Events whose number their origin has used again.
    shadowed: Published,
    /// The new identities of renumbered events.
    renumbered: BTreeMap<EventRef, EventRef>,
    watches: Vec<watch::Watch>,
    pub(crate) versions: versions::Versions,
    trace: Trace,
    /// Set while a digest is being recorded.
    pub(crate) digest: Option<Digest>,
    nodes_rng: Xoshiro256PlusPlus,
    nonces_rng: Xoshiro256PlusPlus,
    hosts_rng: Xoshiro256PlusPlus,
    /// Counts state changes that could affect a `run_until` condition.
    changes: u64,
    /// Events handled at the current instant.
    handled: u64,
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
            rejecting: Vec::new(),
            effects: Effects::new(),
            notifications: None,
            checker: Checker::default(),
            published: Published::new(),
            shadowed: Published::new(),
            renumbered: BTreeMap::new(),
            watches: Vec::new(),
            versions: versions::Versions::default(),
            trace: Trace::new(options.tracing),
            digest: None,
            nodes_rng: fork(options.seed, Consumer::Nodes),
            nonces_rng: fork(options.seed, Consumer::Nonces),
            hosts_rng: fork(options.seed, Consumer::Hosts),
            changes: 0,
            handled: 0,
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
        let mut asked = None;
        loop {
            if asked != Some(self.changes) {
                asked = Some(self.changes);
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

    /// Handles the next event due by `end`. If there is none, advances to `end` and returns false.
    fn step_until(&mut self, end: Instant) -> bool {
        let deadline = self.deadlines.first_at();
        let next = self.queue.pop_until(end.min(deadline));
        let at = next.as_ref().map_or(deadline, |(at, _)| *at);
        odometer::advance(self.now, at.min(end));
        if at > end {
            self.now = end;
            self.handled = 0;
            return false;
        }

        self.handled = if at == self.now { self.handled + 1 } else { 0 };
        assert!(
            self.handled as usize <= STEPS_PER_INSTANT_MAX,
            "time stands still at {at:?}"
        );
        self.now = at;
        self.events += 1;

        let Some((_, scheduled_event)) = next else {
            let id = ProcessId(self.deadlines.first());
            if self.wait_for_cpu(id) {
                self.deadlines.clear(id.0);
            } else {
                self.on_deadline(id);
            }
            return true;
        };
        match scheduled_event {
            Scheduled::Datagram(packet) => self.arrive(packet),
            Scheduled::Stream(id, step) => self.on_stream(id, step),
            Scheduled::Exit(step) => self.on_watch_step(step),
            Scheduled::Resume(id, change) => self.on_resume(id, change),
            Scheduled::Stall(id, change) => self.on_stall(id, change),
            Scheduled::ReadWallClock(id) => self.read_wall_clock(id),
            Scheduled::Turn(cpu) => self.on_turn(cpu),
            Scheduled::Sync(id) => self.on_sync(id),
        }
        true
    }

    fn on_deadline(&mut self, id: ProcessId) {
        let process = &self.processes[id.0];
        if !process.runs() {
            return self.deadlines.clear(id.0);
        }
        let local = process.clock.local(self.now);
        let due = process.node.next_deadline();
        if due <= local {
            if self.trace.is_on() {
                let late = local.since(due).as_secs_f64();
                let process = Some(&self.processes[id.0]);
                self.trace
                    .note(self.now, process, "wake", format_args!("{late:.6}"));
            }
            self.feed(id, Input::Deadline);
            let moved_on = self
                .checker
                .invariant_deadline_moves_on(self.now, &self.processes[id.0]);
            self.report(moved_on);
        } else {
            self.arm(id);
        }
    }

    /// The digest of the run, including what the nodes show now. `None` unless one is recorded.
    pub(crate) fn final_digest(&self) -> Option<Digest> {
        let mut digest = self.digest?;
        for process in &self.processes {
            digest.add_views(&process.node, process.clock.local(self.now));
        }
        Some(digest)
    }

    /// Passes one input to a core and applies the effects.
    fn feed(&mut self, id: ProcessId, input: Input<'_>) {
        self.execute(id, input.into());
    }

    /// Passes one command to a core and applies the effects.
    pub(crate) fn execute(&mut self, id: ProcessId, command: Command<'_>) {
        let process = &mut self.processes[id.0];
        let source = watch::Source::of(&command);
        let revision = process.node.revision();
        let cursor = process.node.table_cursor();
        let acks = acks_of(&process.node);

        let local = process.clock.local(self.now);
        process
            .node
            .handle_command(local, command, &mut self.effects);
        let notifications = std::mem::take(&mut self.effects.notifications);
        if let Some(digest) = &mut self.digest {
            digest.add_step(&process.node, &self.effects.outbox);
        }

        let has_events = !self.effects.outbox.events.is_empty();
        let stored = self.take_events(id);
        for notification in &notifications {
            match notification {
                Notification::Watch(action) => self.apply_watch_action(id, action.clone()),
                Notification::Reverted(renumbering) => self.renumber(id, renumbering),
                &Notification::EventsPartlyHandedOver(count) => {
                    self.processes[id.0].store.partly_handed_over = count;
                }
                &Notification::EventsNotHandedOver(count) => {
                    self.processes[id.0].store.not_handed_over = count;
                }
                _ => {}
            }
        }
        self.take_transmits(id);

        let node = &self.processes[id.0].node;
        let changed = node.revision() != revision;
        if has_events || changed || acks_of(node) != acks {
            self.changes += 1;
        }
        if changed {
            self.update_watches(id, source);
            self.versions
                .update(&mut self.processes[id.0], cursor, self.now);
        }

        self.inspect(id);
        self.arm(id);

        if !stored.is_empty() {
            self.confirm_stored(id, &stored);
        }
        for notification in notifications {
            if let Notification::ReadEvents { stream, ranges } = notification {
                self.read_events(id, stream, &ranges);
            } else if let Some(kept) = &mut self.notifications {
                kept.push((id, notification));
            }
        }
    }

    /// Checks the invariants of a process.
    fn inspect(&mut self, id: ProcessId) {
        if self.options.checking == Checking::Everything {
            let sound = self.checker.inspect(self.now, &self.processes[id.0]);
            self.report(sound);
        }
    }

    /// Records a core's events and writes its user events. Returns those that are durable.
    fn take_events(&mut self, id: ProcessId) -> Vec<EventRef> {
        if self.effects.outbox.events.iter().all(is_noise) {
            self.effects.outbox.events.clear();
            return Vec::new();
        }
        let mut events = std::mem::take(&mut self.effects.outbox.events);
        events.retain(|event| !is_noise(event));
        for event in events.drain(..) {
            self.on_event(id, event);
        }
        self.effects.outbox.events = events;
        self.sync(id)
    }

    /// Sends what a core wants sent, in its order.
    fn take_transmits(&mut self, id: ProcessId) {
        self.effects.outbox.transmits.reverse();
        while let Some(transmit) = self.effects.outbox.transmits.pop() {
            self.transmit(id, transmit);
        }
    }

    fn on_event(&mut self, id: ProcessId, event: Event) {
        if let Event::UserMissed { first, last } = &event {
            self.note_unobtainable(id, first, *last);
        }
        self.write(id, &event);
        let process = &mut self.processes[id.0];
        let sound = self
            .checker
            .inspect_event(self.now, process, &event, &process.config);
        if let Event::KeyringChanged(ring) = &event {
            process.cipher.set_ring(ring);
        }
        self.trace
            .note(self.now, Some(process), "event", format_args!("{event:?}"));
        if self.options.keeping == Recording::Events {
            process.events.push((self.now, event));
        }
        self.report(sound);
    }

    /// Schedules the next wake-up of a process.
    fn arm(&mut self, id: ProcessId) {
        let process = &mut self.processes[id.0];
        if process.runs() {
            let due = process.fires_at(&mut self.hosts_rng).max(self.now);
            self.deadlines.set(id.0, due);
        }
    }

    fn report(&mut self, outcome: Result<(), Violation>) {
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

    /// Checks packet conservation.
    fn check_packet_conservation(&mut self) {
        let flying = self
            .queue
            .iter()
            .filter(|scheduled_event| matches!(scheduled_event, Scheduled::Datagram(_)))
            .count();
        let waiting: usize = self.processes.iter().map(Process::waiting_datagrams).sum();
        let open = (flying + waiting + self.network.held()) as u64;
        let sound =
            self.checker
                .invariant_packets_are_conserved(self.now, self.network.tally(), open);
        self.report(sound);
    }
}

/// The number of event acknowledgement messages received.
fn acks_of(node: &Node) -> u64 {
    node.stats().events.get(EventCount::Acks)
}

/// Whether an event is about a single probe or deadline.
fn is_noise(event: &Event) -> bool {
    matches!(event, Event::ProbeAnswered(_) | Event::Late(_))
}
