//! Starts, restarts and stops processes, and makes them join and leave a cluster.
//!
//! A process is one run of a node, so a restart creates a new process with a new [`ProcessId`].

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::{Rng, RngExt};
use rumord::internals::member::{Generation, Keyring, NameHash, NodeId, NodeName};
use rumord::internals::protocol::{
    Command, Effects, Identity, Input, Node, PeriodStart, Roster, Startup,
};
use rumord::time::Instant;

use super::data_dir::DataDir;
use super::{AddressChoice, GenerationChoice, NodeIdChoice, Restart, World, ring_key};
use crate::engine::cipher::Cipher;
use crate::engine::process::{Clock, Condition, ConditionEpoch, Lateness, Process, ProcessId};
use crate::net::network::Dropped;

/// The port of every node that is not given an address.
const PORT: u16 = 7480;
/// The number of join addresses that a restarted node gets.
const JOIN_ADDRESSES: usize = 3;
/// Members that join at a time in [`World::start_cluster`].
const START_BATCH: usize = 50;
/// The time between two such batches.
const START_BATCH_INTERVAL: Duration = Duration::from_millis(100);
/// The time within which a cluster must form.
const START_TIMEOUT: Duration = Duration::from_secs(600);
/// The polling interval while a cluster forms.
const START_POLL: Duration = Duration::from_millis(10);
/// Maximum initial reading of a monotonic clock.
const CLOCK_ORIGIN_SECONDS_MAX: u64 = 10_000_000;

/// A node's start options. Begin with [`Start::named`].
#[derive(Clone, Debug)]
pub struct Start {
    /// The member's name.
    pub name: NodeName,
    /// The cluster's name.
    pub cluster: String,
    /// The generation. Defaults to the Unix time in seconds.
    pub generation: Option<Generation>,
    /// The node id. Defaults to a random one.
    pub node_id: Option<NodeId>,
    /// The address. Defaults to an unused one.
    pub address: Option<SocketAddr>,
    /// The join addresses.
    pub join: Vec<SocketAddr>,
    /// Clock drift in parts per million.
    pub drift_ppm: i32,
    /// The signed offset of its wall clock, in seconds.
    pub wall_ahead: i64,
    /// The keyring. Defaults to one with test key 0.
    pub keyring: Option<Arc<Keyring>>,
}

impl Start {
    /// A node of the cluster `default` that joins nobody.
    ///
    /// # Panics
    /// `name` is not a member name.
    #[must_use]
    pub fn named(name: &str) -> Self {
        let name = match name.parse() {
            Ok(name) => name,
            Err(error) => panic!("{name:?}: {error}"),
        };
        Start {
            name,
            cluster: "default".into(),
            generation: None,
            node_id: None,
            address: None,
            join: Vec::new(),
            drift_ppm: 0,
            wall_ahead: 0,
            keyring: None,
        }
    }

    /// Sets the join addresses.
    #[must_use]
    pub fn joining(self, addresses: impl IntoIterator<Item = SocketAddr>) -> Self {
        let join = addresses.into_iter().collect();
        Start { join, ..self }
    }
}

/// A keyring with test key 0.
fn default_keyring() -> Arc<Keyring> {
    // A single key cannot exceed the keyring's limit.
    let ring = Keyring::of_file(&[ring_key(0)]);
    Arc::new(ring.expect("a ring of one key"))
}

impl World {
    /// Starts a node.
    ///
    /// # Panics
    /// The address is in use, or the node's configuration is invalid.
    pub fn start(&mut self, start: Start) -> ProcessId {
        self.start_from(start, DataDir::default())
    }

    /// Starts a node that finds `data` in its data directory.
    fn start_from(&mut self, start: Start, data: DataDir) -> ProcessId {
        let id = ProcessId(self.processes.len());
        let address = start.address.unwrap_or_else(|| unused_address(id));
        assert!(!self.listeners.contains_key(&address), "{address} is taken");

        let wall = self.wall_clock(start.wall_ahead);
        let generation = start.generation.unwrap_or(Generation(wall.as_secs()));
        let node_id = start.node_id.unwrap_or(NodeId(self.nodes_rng.next_u64()));
        let (tags, services) = self.presets.initial_metadata(&start.name);
        let identity = Identity {
            name: start.name.clone(),
            cluster: start.cluster.clone(),
            generation,
            node_id,
            address,
            tags,
            services,
        };

        let process = self.new_process(id, identity, &start, data);
        self.trace.note(
            self.now,
            Some(&process),
            "start",
            format_args!("{address} {generation} {node_id}"),
        );

        self.processes.push(process);
        self.listeners.insert(address, id);
        self.failed_hosts.remove(&address);
        self.request_condition_check();

        self.check_invariants(id);
        self.schedule_deadline(id);
        if !start.join.is_empty() {
            self.join(id, &start.join);
        }
        id
    }

    /// Builds a process with its clock, its event store and a started protocol state machine.
    fn new_process(
        &mut self,
        id: ProcessId,
        identity: Identity,
        start: &Start,
        data: DataDir,
    ) -> Process {
        let ring = start.keyring.clone().unwrap_or_else(default_keyring);
        let cipher = Cipher::new(&identity.cluster, Arc::clone(&ring), self.options.sealing);

        // A monotonic clock has an arbitrary origin, so no two processes may rely on sharing one.
        let seconds = self.nodes_rng.random_range(1..CLOCK_ORIGIN_SECONDS_MAX);
        let clock = Clock {
            started: self.now,
            origin: Instant::ORIGIN + Duration::from_secs(seconds),
            drift_ppm: start.drift_ppm,
        };

        let mut store = data.store.inherited_by(id);
        // Every start counts as the first until one of the node's runs has met another member.
        if !data.saved.has_known_others {
            store.first_start_ms = self.now_ms();
        }

        let preset = self.presets.configs.get(identity.name.as_str());
        let config = preset.unwrap_or(&self.options.config).clone();
        let mut startup =
            Startup::new(self.nodes_rng.next_u64(), self.wall_clock(start.wall_ahead));
        startup.join = start.join.iter().map(|&address| address.into()).collect();
        startup.saved = data.saved;
        startup.keyring = Some(ring);
        startup.stores_events = true;
        startup.detects_exits = self.exits.enabled;
        startup.serves_queries = true;
        startup.expects_scale_downs = self
            .presets
            .expecting_scale_downs
            .contains(identity.name.as_str());
        startup.marks_faulty_link = true;

        let effects = &mut Effects::new();
        let started = Node::start(
            identity.clone(),
            config.clone(),
            startup,
            clock.origin,
            effects,
        );
        let mut node = match started {
            Ok(node) => node,
            Err(error) => panic!("{}: {error}", identity.name),
        };
        if let Some(fanout) = self.presets.fanout {
            node.set_push_fanout(fanout);
        }

        Process {
            id,
            name: identity.name,
            cluster: identity.cluster,
            generation: identity.generation,
            node_id: identity.node_id,
            address: identity.address,
            joins: start.join.clone(),
            condition: Condition::Running,
            node,
            config,
            clock,
            wall_ahead: start.wall_ahead,
            lateness: Lateness::None,
            events: Vec::new(),
            store,
            disk: Default::default(),
            sent: BTreeMap::new(),
            ended_at: None,
            restored_from: data.writer,
            epoch: ConditionEpoch::default(),
            starved_until: None,
            delayed_deadline: None,
            cipher,
            inbox: Default::default(),
            unsent: Vec::new(),
        }
    }

    /// Starts `count` nodes called `n1`, `n2` and so on, which join through the first, and waits
    /// until all see all alive.
    ///
    /// # Panics
    /// The cluster does not form within ten minutes.
    pub fn start_cluster(&mut self, count: usize) -> Vec<ProcessId> {
        let mut nodes = Vec::new();
        for batch in (1..=count).collect::<Vec<_>>().chunks(START_BATCH) {
            for n in batch {
                let join = nodes.first().map(|&first| self.address(first));
                nodes.push(self.start(Start::named(&format!("n{n}")).joining(join)));
            }
            self.run_for(START_BATCH_INTERVAL);
        }

        let deadline = self.now + START_TIMEOUT;
        while !self.all_alive() {
            assert!(self.now < deadline, "{count} nodes did not come together");
            self.run_for(START_POLL);
        }
        nodes
    }

    /// Starts `count` nodes called `n1`, `n2` and so on that know each other from the start, as a
    /// cluster that came together long ago.
    pub fn start_full(&mut self, count: usize) -> Vec<ProcessId> {
        let nodes: Vec<ProcessId> = (1..=count)
            .map(|n| self.start(Start::named(&format!("n{n}"))))
            .collect();
        let own_record = |&id: &ProcessId| {
            let process = &self.processes[id.0];
            process.node.record_of(&process.name).cloned()
        };
        let roster = Roster::new(nodes.iter().filter_map(own_record));

        let period_starts = self.first_periods(&nodes);
        // A ping is answered only if both it and its ack arrive.
        let delivery_rate = 1.0 - self.options.link.loss.share();
        let miss_rate = 1.0 - delivery_rate * delivery_rate;
        for &id in &nodes {
            let process = &mut self.processes[id.0];
            let period_start = |member| {
                let &at = period_starts.get(&member)?;
                let at = process.clock.local(at);
                Some(PeriodStart { at, number: 0 })
            };
            process.node.preload(&roster, miss_rate, period_start);
            self.schedule_deadline(id);
        }

        self.request_condition_check();
        nodes
    }

    /// The start of each node's first probe period, in world time.
    fn first_periods(&self, nodes: &[ProcessId]) -> BTreeMap<NameHash, Instant> {
        let first = |&id: &ProcessId| {
            let process = &self.processes[id.0];
            let begins = process.node.first_period().at;
            (process.name.hash(), process.clock.reaches(begins))
        };
        nodes.iter().map(first).collect()
    }

    /// Restarts the node of a stopped process, which joins through running members. If it keeps its
    /// address, it runs on the same host and so keeps the offset of its wall clock.
    ///
    /// # Panics
    /// The process has not stopped, or its address is taken.
    pub fn restart(&mut self, id: ProcessId, restart: Restart) -> ProcessId {
        let join = self.join_addresses(&self.processes[id.0].cluster);
        self.restart_through(id, restart, join)
    }

    /// Like [`restart`](World::restart), but joins through `join` only.
    ///
    /// # Panics
    /// The process has not stopped, or its address is taken.
    pub fn restart_through(
        &mut self,
        id: ProcessId,
        restart: Restart,
        join: Vec<SocketAddr>,
    ) -> ProcessId {
        let old = &self.processes[id.0];
        assert!(!old.is_up(), "{} has not stopped", old.name);
        self.start_after(id, restart, join)
    }

    /// Starts a later run of the process `id`, which may still be running.
    pub(super) fn start_after(
        &mut self,
        id: ProcessId,
        restart: Restart,
        join: Vec<SocketAddr>,
    ) -> ProcessId {
        let old = &self.processes[id.0];
        let same_host = restart.address == AddressChoice::Kept;
        let same_node_id = restart.node_id == NodeIdChoice::Kept;
        let wall_ahead = if same_host { old.wall_ahead } else { 0 };
        let wall = self.wall_clock(wall_ahead).as_secs();
        let last_generation = old.node.state().generation.0;

        // The node id and the keyring are both in the data directory, and are kept or lost with it.
        let keyring = match restart.node_id {
            NodeIdChoice::Kept => old.cipher.ring().cloned(),
            NodeIdChoice::Fresh => None,
        };

        let start = Start {
            name: old.name.clone(),
            cluster: old.cluster.clone(),
            generation: Some(match restart.generation {
                GenerationChoice::Next => Generation(wall.max(last_generation + 1)),
                GenerationChoice::Clock => Generation(wall),
                GenerationChoice::Exactly(generation) => generation,
            }),
            node_id: same_node_id.then_some(old.node_id),
            address: same_host.then_some(old.address),
            join,
            drift_ppm: old.clock.drift_ppm,
            wall_ahead,
            keyring,
        };

        let data = match restart.node_id {
            NodeIdChoice::Kept => self.read_data_dir(id, restart.address),
            NodeIdChoice::Fresh => DataDir::default(),
        };
        self.start_from(start, data)
    }

    /// The addresses of the first few running members of `cluster`.
    fn join_addresses(&self, cluster: &str) -> Vec<SocketAddr> {
        self.processes
            .iter()
            .filter(|process| process.is_up() && process.cluster == cluster)
            .map(|process| process.address)
            .take(JOIN_ADDRESSES)
            .collect()
    }

    /// Makes a process join through `addresses`.
    pub fn join(&mut self, id: ProcessId, addresses: &[SocketAddr]) {
        let process = Some(&self.processes[id.0]);
        self.trace
            .note(self.now, process, "join", format_args!("{addresses:?}"));
        self.feed(id, Input::Join { addresses });
    }

    /// Replaces the join addresses of a process, as a reload does.
    pub fn set_seeds(&mut self, id: ProcessId, addresses: &[SocketAddr]) {
        self.processes[id.0].joins = addresses.to_vec();
        self.join(id, addresses);
        self.feed(id, Input::SeedsResolved(addresses));
    }

    /// Makes a process wait for convergence for `length`, gossiping its progress every `pause`.
    pub fn await_agreement(&mut self, id: ProcessId, length: Duration, pause: Duration) {
        self.feed(id, Command::AwaitAgreement { length, pause });
    }

    /// Starts a graceful leave. The process keeps running, as the daemon does while it waits for
    /// its peers to acknowledge the leave. End it with [`exit`](World::exit) or
    /// [`crash`](World::crash).
    pub fn leave(&mut self, id: ProcessId, timeout: Duration) {
        let process = Some(&self.processes[id.0]);
        self.trace
            .note(self.now, process, "leave", format_args!("{timeout:?}"));
        self.feed(id, Command::Leave { timeout });
    }

    /// Announces a restart. The process keeps running, as after [`leave`](World::leave).
    pub fn announce_restart(&mut self, id: ProcessId, timeout: Duration) {
        let process = Some(&self.processes[id.0]);
        self.trace.note(
            self.now,
            process,
            "announce-restart",
            format_args!("{timeout:?}"),
        );
        self.feed(id, Command::AnnounceRestart { timeout });
    }

    /// Makes a process forget the member `name`, as an operator can.
    pub fn forget(&mut self, id: ProcessId, name: &NodeName) {
        let process = Some(&self.processes[id.0]);
        self.trace
            .note(self.now, process, "forget", format_args!("{name}"));
        self.feed(id, Command::Forget { name });
    }

    /// Cuts the power of a process's host. Connections to it time out until it restarts.
    pub fn fail_host(&mut self, id: ProcessId) {
        if self.processes[id.0].is_up() {
            self.failed_hosts.insert(self.address(id));
            self.crash(id);
        }
    }

    /// Ends a process on a host that stays up and refuses new connections.
    ///
    /// The idle connections through which peers detect an exit stay open, so peers have to notice
    /// the silence. [`World::exit`] also closes those, and [`World::fail_host`] silences the host.
    pub fn crash(&mut self, id: ProcessId) {
        let process = &mut self.processes[id.0];
        if !process.is_up() {
            return;
        }

        process.condition = Condition::Stopped;
        process.ended_at = Some(self.now);
        process.epoch.advance();

        process.unsent.clear();
        let lost = process.waiting_datagrams();
        process.inbox.clear();
        // Every datagram must be accounted for, so those that were never read count as dropped.
        for _ in 0..lost {
            self.network.drop(Dropped::NoListener);
        }

        self.listeners.retain(|_, listener| *listener != id);
        self.reset_streams(id);
        self.trace.note(
            self.now,
            Some(&self.processes[id.0]),
            "stop",
            format_args!(""),
        );
        self.request_condition_check();
    }

    /// The process at `address`. An address from [`unused_address`] contains the id of its first
    /// process, which usually saves the search in `listeners`.
    pub(super) fn listener(&self, address: SocketAddr) -> Option<ProcessId> {
        let encoded = process_encoded_in(address).and_then(|id| self.processes.get(id.0));
        match encoded {
            Some(process) if process.address == address && process.is_up() => Some(process.id),
            _ => self.listeners.get(&address).copied(),
        }
    }
}

/// An address for the process `id` that no other process gets.
fn unused_address(id: ProcessId) -> SocketAddr {
    let number = id.0 as u32 + 1;
    let [_, a, b, c] = number.to_be_bytes();
    ([10, a, b, c], PORT).into()
}

/// The inverse of [`unused_address`]. It ignores the first byte and the port.
fn process_encoded_in(address: SocketAddr) -> Option<ProcessId> {
    let SocketAddr::V4(address) = address else {
        return None;
    };
    let [_, a, b, c] = address.ip().octets();
    let number = u32::from_be_bytes([0, a, b, c]);
    number.checked_sub(1).map(|index| ProcessId(index as usize))
}
