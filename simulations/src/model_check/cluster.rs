//! One search state: the cores and the messages in flight.
//!
//! All nodes share one clock, which jumps from deadline to deadline. Nodes are copied on write.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use rumord::member::{Generation, NodeId, NodeName, Status};
use rumord::protocol::{
    Config, Effects, Event, Identity, Input, Node, Outbox, RELEASE_UNIX_SECONDS, SavedState,
    Startup,
};
use rumord::time::Instant;

use super::in_flight::{Connection, InFlight};
pub use super::snapshot::CLUSTER;
use super::snapshot::{Owners, Seen};
use super::transitions;
use super::violation::Violation;
pub use crate::compat::cluster::*;
use crate::engine::world::InjectedBug;

/// The port of every node.
const PORT: u16 = 7480;
/// The initial wall clock.
const EPOCH: Duration = Duration::from_secs(RELEASE_UNIX_SECONDS + 24 * 3600);
/// Maximum time that a deadline step skips while nothing is sent.
const SILENCE_MAX: Duration = Duration::from_secs(2);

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
    pub seen: Seen,
    /// The number of starts.
    pub(super) life: u32,
    /// The state stored in the data directory.
    generation: Generation,
    node_id: NodeId,
    saved: Rc<SavedState>,
    ended_at: Instant,
    /// A hash of the state that determines the process's behaviour.
    hash: u64,
}

/// The kind of restart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum RestartKind {
    /// With its data directory: the same node id, a later generation, and the members it knew.
    Kept,
    /// Without: another node id, and the generation that the clock shows, which may be the last.
    Fresh,
}

/// One search state: the cores and the messages in flight.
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
    owners: Rc<Owners>,
    config: Rc<Config>,
    pub(super) tampering: InjectedBug,
}

impl Cluster {
    /// Creates `count` stopped nodes. `tampering` selects an injected bug.
    ///
    /// # Panics
    /// `count` exceeds 200.
    #[must_use]
    pub fn new(count: usize, tampering: InjectedBug) -> Self {
        assert!(count <= 200, "{count} nodes have no addresses here");
        let seat = |place: usize| NodeSlot {
            name: match format!("n{}", place + 1).parse() {
                Ok(name) => name,
                Err(error) => panic!("n{place}: {error}"),
            },
            address: ([10, 0, 0, place as u8 + 1], PORT).into(),
            node: None,
            seen: Seen::default(),
            life: 0,
            generation: Generation::default(),
            node_id: NodeId::default(),
            saved: Rc::default(),
            ended_at: Instant::ORIGIN,
            hash: 0,
        };
        Cluster {
            now: Instant::ORIGIN + Duration::from_secs(1000),
            seats: (0..count).map(seat).collect(),
            flights: InFlight::default(),
            connections: Vec::new(),
            owners: Rc::default(),
            config: Rc::new(Config::lan()),
            tampering,
        }
    }

    /// The parameters of every node.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The highest counters that each instance has reached itself.
    #[must_use]
    pub fn owners(&self) -> &Owners {
        &self.owners
    }

    /// A hash that is equal for equivalent states.
    #[must_use]
    pub fn hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.now.hash(&mut hasher);
        for seat in &self.seats {
            let dir = (seat.life, seat.generation, seat.node_id);
            (seat.node.is_some(), seat.hash, dir).hash(&mut hasher);
        }
        self.flights.hash(&mut hasher);
        let mut connections = self.connections.clone();
        connections.sort_by_key(|connection| connection.stream);
        connections.hash(&mut hasher);
        self.owners.hash(&mut hasher);
        hasher.finish()
    }

    /// Starts the node at `seat`, which joins through `join`.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub fn start(
        &mut self,
        seat: usize,
        again: RestartKind,
        join: &[SocketAddr],
    ) -> Result<(), Violation> {
        let wall = EPOCH + self.now.since(Instant::ORIGIN);
        let held = &mut self.seats[seat];
        held.life += 1;
        let clock = Generation(wall.as_secs());
        if again == RestartKind::Fresh || held.life == 1 {
            held.node_id = NodeId((seat as u64 + 1) << 32 | u64::from(held.life));
            held.saved = Rc::default();
            held.generation = clock;
        } else {
            held.generation = clock.max(Generation(held.generation.0 + 1));
        }
        let identity = Identity {
            name: held.name.clone(),
            cluster: CLUSTER.into(),
            generation: held.generation,
            node_id: held.node_id,
            address: held.address,
            tags: BTreeMap::new(),
            services: Vec::new(),
        };
        let rng_seed = (seat as u64) << 32 | u64::from(held.life);
        let config = Config::clone(&self.config);
        let mut startup = Startup::new(rng_seed, wall);
        startup.join = join.iter().map(|&it| it.into()).collect();
        startup.saved = SavedState::clone(&held.saved).after(self.now.since(held.ended_at));
        let node = match Node::start(identity, config, startup, self.now, &mut Effects::new()) {
            Ok(node) => node,
            Err(error) => panic!("{}: {error}", held.name),
        };
        held.seen = Seen::of(&node, self.now);
        held.node = Some(Rc::new(node));
        if let Some(own) = held.seen.own() {
            Rc::make_mut(&mut self.owners).note(own);
        }
        self.feed(seat, Input::Join { addresses: join })
    }

    /// Starts a node, again or for the first time, which joins through all others.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub fn restart(&mut self, seat: usize, again: RestartKind) -> Result<(), Violation> {
        let others = (0..self.seats.len()).filter(|&other| other != seat);
        let join: Vec<SocketAddr> = others.map(|other| self.seats[other].address).collect();
        self.start(seat, again, &join)
    }

    /// Crashes a node and resets its connections.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub fn crash(&mut self, seat: usize) -> Result<(), Violation> {
        let held = &mut self.seats[seat];
        let Some(node) = held.node.take() else {
            return Ok(());
        };
        held.saved = Rc::new(node.saved_state(self.now));
        held.generation = held.generation.max(node.state().generation);
        held.ended_at = self.now;
        held.hash = 0;
        let broken = |connection: &Connection| {
            connection.caller.0 == seat || connection.callee == Some(seat)
        };
        let broken: Vec<_> = self.connections.iter().copied().filter(broken).collect();
        broken
            .into_iter()
            .try_for_each(|connection| self.end(connection.stream))
    }

    /// Whether the process at `seat` runs.
    #[must_use]
    pub fn runs(&self, seat: usize) -> bool {
        self.seats[seat].node.is_some()
    }

    /// The index of the node at `address`.
    #[must_use]
    pub fn seat_at(&self, address: SocketAddr) -> Option<usize> {
        self.seats.iter().position(|seat| seat.address == address)
    }

    /// Passes an input to the node at `seat`.
    ///
    /// # Errors
    /// An invariant does not hold afterwards.
    pub fn feed(&mut self, seat: usize, input: Input<'_>) -> Result<(), Violation> {
        let held = &mut self.seats[seat];
        let Some(node) = &mut held.node else {
            return Ok(());
        };
        let node = Rc::make_mut(node);
        let mut outbox = Outbox::new();
        node.handle(self.now, input, &mut outbox);
        held.hash = 0;
        for transmit in outbox.transmits {
            self.transmit(seat, transmit)?;
        }
        self.inspect(seat, input, &outbox.events)
    }

    fn inspect(
        &mut self,
        seat: usize,
        input: Input<'_>,
        events: &[Event],
    ) -> Result<(), Violation> {
        let Some(node) = self.seats[seat].node.as_deref() else {
            return Ok(());
        };
        let after = Seen::of(node, self.now);
        if let Some(own) = after.own().filter(|own| self.owners.lacks(own)) {
            Rc::make_mut(&mut self.owners).note(own);
        }
        let checked = check_step(self, seat, &after, input, events);
        self.seats[seat].seen = after;
        checked
    }

    /// The time of the next deadline or connection timeout.
    #[must_use]
    pub fn next_at(&self) -> Instant {
        let nodes = self.seats.iter().filter_map(|seat| seat.node.as_deref());
        let deadlines = nodes.map(Node::next_deadline);
        let ends = self.connections.iter().map(|connection| connection.until);
        let next = deadlines.chain(ends).min().unwrap_or(Instant::FAR_FUTURE);
        next.max(self.now)
    }

    /// Advances to the next deadline and fires it. Returns the node it belonged to.
    ///
    /// # Errors
    /// An invariant does not hold afterwards.
    pub fn wake(&mut self) -> Result<Option<usize>, Violation> {
        let next = self.next_at();
        self.now = next;
        let over = self
            .connections
            .iter()
            .find(|connection| connection.until <= next);
        if let Some(stream) = over.map(|connection| connection.stream) {
            self.end(stream)?;
            return Ok(None);
        }
        let due = |seat: &NodeSlot| {
            seat.node
                .as_deref()
                .is_some_and(|it| it.next_deadline() <= next)
        };
        let seat = self.seats.iter().position(due);
        match seat {
            Some(seat) => self.feed(seat, Input::Deadline)?,
            None => self.now = next,
        }
        Ok(seat)
    }

    /// Fires deadlines until a message is in flight.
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
        for seat in &mut self.seats {
            if let Some(node) = seat.node.as_deref().filter(|_| seat.hash == 0) {
                seat.hash = node.state_hash();
            }
        }
    }

    /// The nodes that run and take part, by seat.
    pub fn live(&self) -> impl Iterator<Item = (usize, &Node)> {
        let running = self.seats.iter().enumerate();
        let running = running.filter_map(|(seat, held)| Some((seat, held.node.as_deref()?)));
        running.filter(|(_, node)| {
            let state = node.state();
            !state.leaving && state.rival.is_none_or(|it| !it.prevails)
        })
    }

    /// Each running node's table, one per line.
    #[must_use]
    pub fn tables(&self) -> Vec<String> {
        let line = |seat: &NodeSlot| match seat.node.as_deref() {
            None => format!("{} has stopped", seat.name),
            Some(node) => {
                let held = node.records().map(|record| {
                    let it = record.standing;
                    let gone = if it.forgotten { " forgotten" } else { "" };
                    format!(
                        "{} {} {}/{}{gone}",
                        record.name, it.status, it.generation, it.incarnation
                    )
                });
                format!("{}: {}", seat.name, held.collect::<Vec<_>>().join(", "))
            }
        };
        self.seats.iter().map(line).collect()
    }

    /// The status of the member at `seat`, as `node` shows it.
    #[must_use]
    pub fn shown(&self, node: &Node, seat: usize) -> Option<Status> {
        node.status_of(&self.seats[seat].name)
    }
}

/// Checks the node at `seat` after it handled `input` and emitted `events`.
///
/// # Errors
/// The first invariant that does not hold.
pub fn check_step(
    cluster: &Cluster,
    seat: usize,
    after: &Seen,
    input: Input<'_>,
    events: &[Event],
) -> Result<(), Violation> {
    let (before, name) = (&cluster.seats[seat].seen, &cluster.seats[seat].name);
    let by = |violation: Violation| Violation {
        detail: format!("{name} at {:?}: {}", cluster.clock(), violation.detail),
        ..violation
    };
    transitions::check(before, after, cluster.owners(), input, events).map_err(by)?;
    check_tables(cluster, seat, after).map_err(by)?;
    transitions::check_events(name, events).map_err(by)?;
    let node = cluster.seats[seat].node.as_deref();
    match (input, node.map(Node::next_deadline)) {
        (Input::Deadline, Some(next)) if next <= cluster.now => Err(by(Violation::new(
            "what-is-sent-can-be-read",
            format!("the next deadline is {next:?}"),
        ))),
        _ => Ok(()),
    }
}

fn check_tables(cluster: &Cluster, seat: usize, after: &Seen) -> Result<(), Violation> {
    for (other, held) in cluster.seats.iter().enumerate() {
        let equal = held.node.is_some() && held.seen.fingerprint == after.fingerprint;
        if other != seat && equal && held.seen.digest != after.digest {
            let detail = format!("{:016x} as {} holds it", after.fingerprint, held.name);
            return Err(Violation::new(
                "equal-fingerprints-mean-equal-tables",
                detail,
            ));
        }
    }
    Ok(())
}
