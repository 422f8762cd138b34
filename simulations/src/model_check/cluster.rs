//! One search state: the nodes and the messages in flight.
//!
//! Each node has a slot, which outlives its crashes and restarts and is addressed by its index. An
//! instance is one process of a member, identified by its generation and node id.
//!
//! All nodes share one clock, which jumps from deadline to deadline. Nodes are copied on write.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use rumord::internals::protocol::{
    Command, Config, Effects, Event, Identity, Input, MetadataChange, Node, RELEASE_UNIX_SECONDS,
    SavedState, Startup,
};
use rumord::member::{Generation, NodeId, NodeName, Status};
use rumord::time::Instant;

use super::in_flight::{Connection, InFlight};
pub use super::snapshot::CLUSTER;
use super::snapshot::{NodeSnapshot, OwnerVersions};
use super::transitions::{self, Cause};
use super::violation::Violation;
use crate::engine::world::InjectedBug;

/// The port of every node.
const PORT: u16 = 7480;
/// The initial wall clock.
const EPOCH: Duration = Duration::from_secs(RELEASE_UNIX_SECONDS + 24 * 3600);
/// Maximum time that a deadline step skips while nothing is sent.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// The initial reading of the shared clock.
const CLOCK_START: Duration = Duration::from_secs(1000);
/// Maximum number of nodes. The last byte of an address numbers them.
const NODES_MAX: usize = 200;
/// Marks the hash of a node that has changed since [`Cluster::refresh_hashes`].
const STALE_HASH: u64 = 0;

/// A node's name, address, current process and stored state.
#[derive(Clone, Debug)]
pub struct NodeSlot {
    /// The member's name.
    pub name: NodeName,
    /// The gossip address.
    pub address: SocketAddr,
    /// The process; none after a crash.
    pub node: Option<Rc<Node>>,
    /// A snapshot to compare with after the next step.
    pub seen: NodeSnapshot,
    /// The number of starts.
    pub(super) starts: u32,
    /// The generation in the data directory.
    generation: Generation,
    /// The node id in the data directory.
    node_id: NodeId,
    /// The rest of the data directory, as of the last crash.
    saved: Rc<SavedState>,
    crashed_at: Instant,
    /// A hash of the state that determines the process's behaviour, or [`STALE_HASH`].
    hash: u64,
}

/// The kind of restart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum RestartKind {
    /// With its data directory: the same node id, a later generation, and the members it knew.
    Kept,
    /// Without its data directory: a new node id, and a generation from the wall clock, which may
    /// equal the previous one.
    Fresh,
}

/// One search state: the nodes and the messages in flight.
#[derive(Clone)]
pub struct Cluster {
    /// The shared clock.
    pub now: Instant,
    /// All nodes.
    pub seats: Vec<NodeSlot>,
    /// The messages in flight.
    pub flights: InFlight,
    pub(super) connections: Vec<Connection>,
    /// The highest counters that each instance has reached itself.
    owners: Rc<OwnerVersions>,
    config: Rc<Config>,
    pub(super) injected_bug: InjectedBug,
}

impl Cluster {
    /// Creates `count` stopped nodes. All of them will have `injected_bug`.
    ///
    /// # Panics
    /// `count` exceeds 200.
    #[must_use]
    pub fn new(count: usize, injected_bug: InjectedBug) -> Self {
        assert!(count <= NODES_MAX, "{count} nodes have no addresses here");
        let new_slot = |index: usize| NodeSlot {
            name: match format!("n{}", index + 1).parse() {
                Ok(name) => name,
                Err(error) => panic!("n{index}: {error}"),
            },
            address: ([10, 0, 0, index as u8 + 1], PORT).into(),
            node: None,
            seen: NodeSnapshot::default(),
            starts: 0,
            generation: Generation::default(),
            node_id: NodeId::default(),
            saved: Rc::default(),
            crashed_at: Instant::ORIGIN,
            hash: STALE_HASH,
        };
        Cluster {
            now: Instant::ORIGIN + CLOCK_START,
            seats: (0..count).map(new_slot).collect(),
            flights: InFlight::default(),
            connections: Vec::new(),
            owners: Rc::default(),
            config: Rc::new(Config::lan()),
            injected_bug,
        }
    }

    /// The parameters of every node.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The highest counters that each instance has reached itself.
    #[must_use]
    pub fn owners(&self) -> &OwnerVersions {
        &self.owners
    }

    /// A hash that is equal for equivalent states.
    #[must_use]
    pub fn hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.now.hash(&mut hasher);
        for slot in &self.seats {
            slot.node.is_some().hash(&mut hasher);
            slot.hash.hash(&mut hasher);
            slot.starts.hash(&mut hasher);
            slot.generation.hash(&mut hasher);
            slot.node_id.hash(&mut hasher);
        }
        self.flights.hash(&mut hasher);

        // The order in which the connections were opened does not distinguish states.
        let mut connections = self.connections.clone();
        connections.sort_by_key(|connection| connection.stream);
        connections.hash(&mut hasher);

        self.owners.hash(&mut hasher);
        hasher.finish()
    }

    /// Starts the node at `index`, which joins through `join`.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub fn start(
        &mut self,
        index: usize,
        kind: RestartKind,
        join: &[SocketAddr],
    ) -> Result<(), Violation> {
        let wall = EPOCH + self.now.since(Instant::ORIGIN);
        let slot = &mut self.seats[index];
        slot.starts += 1;

        let clock_generation = Generation(wall.as_secs());
        let has_empty_data_dir = kind == RestartKind::Fresh || slot.starts == 1;
        if has_empty_data_dir {
            // The id is unique to the slot and the start, and the same on every path of the search.
            slot.node_id = NodeId((index as u64 + 1) << 32 | u64::from(slot.starts));
            slot.saved = Rc::default();
            slot.generation = clock_generation;
        } else {
            slot.generation = clock_generation.max(Generation(slot.generation.0 + 1));
        }

        let identity = Identity {
            name: slot.name.clone(),
            cluster: CLUSTER.into(),
            generation: slot.generation,
            node_id: slot.node_id,
            address: slot.address,
            tags: BTreeMap::new(),
            services: Vec::new(),
        };
        let rng_seed = (index as u64) << 32 | u64::from(slot.starts);
        let config = Config::clone(&self.config);
        let mut startup = Startup::new(rng_seed, wall);
        startup.join = join.iter().map(|&address| address.into()).collect();
        startup.saved = SavedState::clone(&slot.saved).after(self.now.since(slot.crashed_at));
        let node = match Node::start(identity, config, startup, self.now, &mut Effects::new()) {
            Ok(node) => node,
            Err(error) => panic!("{}: {error}", slot.name),
        };

        slot.seen = NodeSnapshot::of(&node, self.now);
        slot.node = Some(Rc::new(node));
        if let Some(own) = slot.seen.own() {
            Rc::make_mut(&mut self.owners).note(own);
        }
        self.feed(index, Input::Join { addresses: join })
    }

    /// Starts or restarts a node, with all other nodes as its join addresses.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub fn restart(&mut self, index: usize, kind: RestartKind) -> Result<(), Violation> {
        let others = (0..self.seats.len()).filter(|&other| other != index);
        let join: Vec<SocketAddr> = others.map(|other| self.seats[other].address).collect();
        self.start(index, kind, &join)
    }

    /// Crashes a node and resets its connections.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub fn crash(&mut self, index: usize) -> Result<(), Violation> {
        let slot = &mut self.seats[index];
        let Some(node) = slot.node.take() else {
            return Ok(());
        };
        slot.saved = Rc::new(node.saved_state(self.now));
        slot.generation = slot.generation.max(node.state().generation);
        slot.crashed_at = self.now;
        slot.hash = STALE_HASH;

        let streams: Vec<_> = self
            .connections
            .iter()
            .filter(|connection| connection.caller.0 == index || connection.callee == Some(index))
            .map(|connection| connection.stream)
            .collect();
        streams
            .into_iter()
            .try_for_each(|stream| self.close(stream))
    }

    /// Whether the process at `index` runs.
    #[must_use]
    pub fn runs(&self, index: usize) -> bool {
        self.seats[index].node.is_some()
    }

    /// The index of the node at `address`.
    #[must_use]
    pub fn seat_at(&self, address: SocketAddr) -> Option<usize> {
        self.seats.iter().position(|slot| slot.address == address)
    }

    /// Passes an input or a command to the node at `index`.
    ///
    /// # Errors
    /// An invariant does not hold afterwards.
    pub fn feed<'a>(
        &mut self,
        index: usize,
        command: impl Into<Command<'a>>,
    ) -> Result<(), Violation> {
        let command = command.into();
        let cause = match command {
            Command::Input(input) => Cause::Input(input),
            _ => Cause::Command,
        };
        self.step(index, cause, |node, now, effects| {
            node.handle_command(now, command, effects)
        })
    }

    /// Changes the metadata of the node at `index`.
    ///
    /// # Errors
    /// An invariant does not hold afterwards.
    pub fn change_metadata(
        &mut self,
        index: usize,
        change: &MetadataChange,
    ) -> Result<(), Violation> {
        self.step(index, Cause::MetadataChange, |node, now, effects| {
            node.change_metadata(now, change, effects)
                .expect("the metadata is valid");
        })
    }

    fn step(
        &mut self,
        index: usize,
        cause: Cause<'_>,
        operation: impl FnOnce(&mut Node, Instant, &mut Effects),
    ) -> Result<(), Violation> {
        let slot = &mut self.seats[index];
        let Some(node) = &mut slot.node else {
            return Ok(());
        };

        let mut effects = Effects::new();
        operation(Rc::make_mut(node), self.now, &mut effects);
        slot.hash = STALE_HASH;

        for transmit in effects.outbox.transmits {
            self.transmit(index, transmit)?;
        }
        self.check_and_snapshot(index, cause, &effects.outbox.events)
    }

    /// Checks the step that a node has just taken, and stores its snapshot for the next one.
    fn check_and_snapshot(
        &mut self,
        index: usize,
        cause: Cause<'_>,
        events: &[Event],
    ) -> Result<(), Violation> {
        let Some(node) = self.seats[index].node.as_deref() else {
            return Ok(());
        };

        let after = NodeSnapshot::of(node, self.now);
        // `owners` is shared with other states, so it is copied only if it has to change.
        if let Some(own) = after.own().filter(|own| self.owners.lacks(own)) {
            Rc::make_mut(&mut self.owners).note(own);
        }

        let checked = check_step(self, index, &after, cause, events);
        self.seats[index].seen = after;
        checked
    }

    /// The time of the next deadline or connection timeout.
    #[must_use]
    pub fn next_at(&self) -> Instant {
        let nodes = self.seats.iter().filter_map(|slot| slot.node.as_deref());
        let deadlines = nodes.map(Node::next_deadline);
        let timeouts = self.connections.iter().map(|connection| connection.until);
        let next = deadlines
            .chain(timeouts)
            .min()
            .unwrap_or(Instant::FAR_FUTURE);
        next.max(self.now)
    }

    /// Advances to the next deadline and fires it. Returns the index of the node that it belonged
    /// to, or `None` for a connection timeout.
    ///
    /// # Errors
    /// An invariant does not hold afterwards.
    pub fn wake(&mut self) -> Result<Option<usize>, Violation> {
        let next = self.next_at();
        self.now = next;

        let timed_out = self
            .connections
            .iter()
            .find(|connection| connection.until <= next);
        if let Some(connection) = timed_out {
            self.close(connection.stream)?;
            return Ok(None);
        }

        let due = self.seats.iter().position(|slot| {
            slot.node
                .as_deref()
                .is_some_and(|node| node.next_deadline() <= next)
        });
        if let Some(index) = due {
            self.feed(index, Input::Deadline)?;
        }
        Ok(due)
    }

    /// Fires deadlines until a message is in flight or the next deadline would skip more than
    /// two seconds in total. At least one deadline fires.
    ///
    /// # Errors
    /// An invariant does not hold afterwards.
    pub fn wake_until_sent(&mut self) -> Result<(), Violation> {
        let end = self.now + SILENCE_MAX;
        loop {
            self.wake()?;
            if !self.flights.is_empty() || self.next_at() > end {
                return Ok(());
            }
        }
    }

    /// Recomputes the part of the [`hash`](Cluster::hash) for nodes that have handled input.
    pub fn refresh_hashes(&mut self) {
        for slot in &mut self.seats {
            if slot.hash == STALE_HASH
                && let Some(node) = &slot.node
            {
                slot.hash = node.state_hash();
            }
        }
    }

    /// The running nodes with their indexes, except those that are leaving or have lost a name
    /// conflict.
    pub fn live(&self) -> impl Iterator<Item = (usize, &Node)> {
        self.seats
            .iter()
            .enumerate()
            .filter_map(|(index, slot)| Some((index, slot.node.as_deref()?)))
            .filter(|(_, node)| {
                let state = node.state();
                let has_lost_name = state.rival.is_some_and(|rival| rival.prevails);
                !state.leaving && !has_lost_name
            })
    }

    /// Each running node's table, one per line.
    #[must_use]
    pub fn tables(&self) -> Vec<String> {
        let line = |slot: &NodeSlot| match slot.node.as_deref() {
            None => format!("{} has stopped", slot.name),
            Some(node) => {
                let entries = node.records().map(|record| {
                    let claim = record.claim;
                    let suffix = if claim.forgotten { " forgotten" } else { "" };
                    format!(
                        "{} {} {}/{}{suffix}",
                        record.name, claim.status, claim.generation, claim.incarnation
                    )
                });
                format!("{}: {}", slot.name, entries.collect::<Vec<_>>().join(", "))
            }
        };
        self.seats.iter().map(line).collect()
    }

    /// The status of the member at `index`, as `node` shows it.
    #[must_use]
    pub fn shown(&self, node: &Node, index: usize) -> Option<Status> {
        node.status_of(&self.seats[index].name)
    }
}

/// Checks the node at `index` after a step that emitted `events`.
///
/// # Errors
/// The first invariant that does not hold.
pub fn check_step(
    cluster: &Cluster,
    index: usize,
    after: &NodeSnapshot,
    cause: Cause<'_>,
    events: &[Event],
) -> Result<(), Violation> {
    let slot = &cluster.seats[index];
    let name = &slot.name;

    transitions::check(&slot.seen, after, cluster.owners(), cause, events)
        .and_then(|()| check_fingerprint(cluster, index, after))
        .and_then(|()| transitions::check_events(name, events))
        .and_then(|()| check_deadline(slot, cause, cluster.now))
        .map_err(|violation| Violation {
            detail: format!("{name} at {:?}: {}", cluster.clock(), violation.detail),
            ..violation
        })
}

/// Checks that every other running node with the same fingerprint has the same table.
fn check_fingerprint(
    cluster: &Cluster,
    index: usize,
    after: &NodeSnapshot,
) -> Result<(), Violation> {
    for (other, slot) in cluster.seats.iter().enumerate() {
        let same_fingerprint = slot.node.is_some() && slot.seen.fingerprint == after.fingerprint;
        if other != index && same_fingerprint && slot.seen.digest != after.digest {
            let detail = format!("{:016x} as {} holds it", after.fingerprint, slot.name);
            return Err(Violation::new(
                "equal-fingerprints-mean-equal-tables",
                detail,
            ));
        }
    }
    Ok(())
}

/// Checks that a node that has handled a deadline sets its next one in the future.
fn check_deadline(slot: &NodeSlot, cause: Cause<'_>, now: Instant) -> Result<(), Violation> {
    match (cause, slot.node.as_deref().map(Node::next_deadline)) {
        (Cause::Input(Input::Deadline), Some(next)) if next <= now => {
            let detail = format!("the next deadline is {next:?}");
            Err(Violation::new("what-is-sent-can-be-read", detail))
        }
        _ => Ok(()),
    }
}
