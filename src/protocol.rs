//! The protocol core: a state machine without IO, clock or global randomness.
//!
//! [`Node`] passes each input to subsystems that own their state. Each module may use only those
//! above it in this table.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `heartbeat_phi`, `table`, `common` | The phi of missing heartbeats, the member table and other data structures |
//! | `context` | Shared state: configuration, time, table, timers, output |
//! | `coordinates` | Round-trip prediction with Vivaldi coordinates |
//! | `queries` | Requests to many members, and their responses |
//! | `keyring` | Distribution of encryption keys |
//! | `events` | User events and their delivery guarantees |
//! | `gossip` | Dissemination by push and piggyback; convergence |
//! | `metadata` | Tags, services and maintenance leases |
//! | `probe` | SWIM probes and path diagnosis |
//! | `watch` | Idle TCP connections that reveal process exits |
//! | `membership` | Failure detection, refutation and eviction |
//! | `sync` | Anti-entropy |
//! | `lifecycle` | Joining, name conflicts, leaving and forgetting |
//! | `dispatch`, `view` | Routing of inputs; read-only views |
//!
//! All state is bounded; see [`limits`].

mod command;
mod common;
pub(crate) mod config;
mod context;
mod coordinates;
mod dispatch;
mod events;
mod gossip;
mod heartbeat_phi;
mod input;
mod keyring;
mod lifecycle;
pub mod limits;
mod membership;
mod metadata;
mod outbox;
mod probe;
mod queries;
mod saved;
mod startup;
mod stats;
mod sync;
mod table;
mod view;
mod watch;

use std::sync::Arc;

use crate::member::{Metadata, NameHash};
use crate::time::Instant;
use context::{Context, LossEstimate};
use dispatch::Subsystems;
use table::Entry;

pub use command::{
    Command, Effects, EventStall, Notification, QueryAnswer, QueryToken, ReceivedQuery, Renumbering,
};
pub use config::{Config, ConfigError, Schedule, Spreading};
#[cfg(feature = "status")]
pub(crate) use context::GENERATION_AHEAD_MAX;
#[cfg(feature = "runtime")]
pub(crate) use context::TRANSFER_TIME_MAX;
pub use context::{Life, PeriodStart, RELEASE_UNIX_SECONDS};
pub use coordinates::Coordinates;
pub use events::{DeliveryState, EventBacklog};
pub use gossip::{AgreementState, Laggard, Reach, ReachCause, UnreachedPair};
pub use heartbeat_phi::{ArrivalWindow, PHI_MAX, phi_loss_aware, phi_normal};
pub use input::{Bootstrap, EventMark, Identity, Input, MetadataChange, NodeError, TrafficTally};
pub use lifecycle::{ClusterView, Forgetting, Rival};
pub use outbox::{
    Accusation, Allowance, AllowanceBasis, CasePhase, CaseReport, Decision, Event, EventKind,
    Evidence, ExchangeId, Explanation, HeartbeatReport, JoinOutcome, KeyringReport, KeysHeld,
    MemberEvent, MetadataOutcome, Outbox, OwnReport, PathReport, PathsReport, PhiSample,
    ProbeReport, ProbeWay, RefusalReason, Refutation, RefutationReport, StreamId, Thresholds,
    TrafficReport, Transmit, VerdictReport, WatchAction, WatchEnd, WitnessReport,
};
pub use probe::SharedSettings;
#[cfg(feature = "store")]
pub(crate) use saved::SEEN_PERIOD;
pub use saved::{LastRun, LastView, Peers, SavedState, StoredAges};
pub use startup::{JoinEntry, Startup};
pub use stats::{
    Counts, Direction, EventCount, ProbeKind, ProbeLoad, ProbeOutcome, Queue, Rejection, Stats,
    SuspicionOutcome, Transport,
};
pub use table::{MEMBERS_MAX, Roster};
pub use view::{MemberState, NodeState, TableCursor};

// With its 12 bytes in the index, a member costs 60 bytes in addition to its record.
const _: () = assert!(size_of::<Entry<ArrivalWindow>>() <= 48);

/// One node of the cluster.
///
/// # Contract
/// - Only [`handle_command`](Node::handle_command) and [`handle`](Node::handle) change a running
///   node; simulators may [`preload`](Node::preload) a new one. Invalid packets never fail a call.
///   They are counted and dropped.
/// - `now` must never decrease. The node panics if it does.
/// - Only [`Input::Deadline`] fires timers. Pass in everything received before it, so that a
///   waiting ack beats its timeout. An early deadline does nothing. A late one is allowed, and shows
///   the node that it is slow itself.
/// - After a deadline, [`next_deadline`](Node::next_deadline) lies in the future.
/// - All output of a call is in the buffer when the call returns.
/// - The same configuration, seed and inputs give the same bytes on every machine.
/// - Every queue, list and loop has a named limit.
///
/// # Example
/// ```
/// use std::time::Duration;
/// use rumord::member::{Generation, NodeId};
/// use rumord::protocol::{Config, Effects, Identity, Input, Node, Startup};
/// use rumord::time::Instant;
///
/// let identity = Identity {
///     name: "n1".parse()?,
///     cluster: "default".into(),
///     generation: Generation(1),
///     node_id: NodeId(7),
///     address: "127.0.0.1:7480".parse()?,
///     tags: Default::default(),
///     services: Vec::new(),
/// };
/// let since_epoch = Duration::from_secs(1_800_000_000);
/// let startup = Startup::new(42, since_epoch);
/// let mut effects = Effects::new();
/// let mut node = Node::start(identity, Config::lan(), startup, Instant::ORIGIN, &mut effects)?;
///
/// let later = node.next_deadline();
/// node.handle_command(later, Input::Deadline.into(), &mut effects);
/// assert!(effects.outbox.transmits.is_empty(), "alone, it has nobody to ping");
/// assert!(node.next_deadline() > later);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Node {
    cx: Context,
    subsystems: Subsystems,
}

impl Node {
    /// Starts a node at `now`, for the first time or from its [saved state](Node::saved_state). It appends
    /// events and notifications to `effects`, but sends nothing yet.
    ///
    /// # Errors
    /// The configuration or the identity is invalid.
    pub fn start(
        identity: Identity,
        config: Config,
        startup: Startup,
        now: Instant,
        effects: &mut Effects,
    ) -> Result<Self, NodeError> {
        let bootstrap = match startup.join.is_empty() {
            true => Bootstrap::Alone,
            false => Bootstrap::Join,
        };
        let mut node = Node::new(identity, config, bootstrap, startup.rng_seed, now)?;

        node.cx.swap_effects(effects);
        node.subsystems.start(&mut node.cx, startup);
        node.cx.swap_effects(effects);
        Ok(node)
    }

    /// Creates a node without a wall clock or saved state; see [`start`](Node::start). All its random
    /// choices derive from `rng_seed`.
    ///
    /// # Errors
    /// The configuration or the identity is invalid.
    pub fn new(
        identity: Identity,
        config: Config,
        bootstrap: Bootstrap,
        rng_seed: u64,
        now: Instant,
    ) -> Result<Self, NodeError> {
        let mut cx = Context::new(identity, config, bootstrap, rng_seed, now)?;
        let subsystems = Subsystems::new(&mut cx);
        Ok(Node { cx, subsystems })
    }

    /// Executes `command` at `now` and appends its consequences to `effects`.
    pub fn handle_command(&mut self, now: Instant, command: Command<'_>, effects: &mut Effects) {
        self.cx.swap_effects(effects);
        self.subsystems.execute(&mut self.cx, now, command);
        self.cx.swap_effects(effects);
    }

    /// Handles `input` at `now` and appends its consequences to `outbox`. Prefer
    /// [`handle_command`](Node::handle_command), which also reports [`Notification`]s.
    pub fn handle(&mut self, now: Instant, input: Input<'_>, outbox: &mut Outbox) {
        let mut effects = Effects {
            outbox: std::mem::take(outbox),
            notifications: Vec::new(),
        };
        self.handle_command(now, Command::Input(input), &mut effects);
        *outbox = effects.outbox;
    }

    /// The time at which the node next needs [`Input::Deadline`]. There always is one.
    #[must_use]
    pub fn next_deadline(&self) -> Instant {
        self.cx.next_deadline()
    }

    /// The known network coordinates. [`Command::RefreshCoordinates`] fetches the others.
    #[must_use]
    pub fn coordinates(&self) -> &Coordinates {
        self.subsystems.locator.coordinates()
    }

    /// Fixes the number of peers in the first push round, which otherwise depends on the cluster
    /// size and the packet loss. Simulators use this to study the effect of fanout.
    pub fn set_push_fanout(&mut self, peers: std::num::NonZeroU8) {
        self.cx.push_fanout = Some(peers);
    }

    /// Replaces the node's copy of the metadata of `member` by `metadata` if the two are equal, and
    /// returns whether they are. Simulators use this to keep one copy for all nodes.
    pub fn share_metadata(&mut self, member: NameHash, metadata: &Arc<Metadata>) -> bool {
        self.cx.table.share_metadata(member, metadata)
    }

    /// Adds the members of `roster` without gossip or events, and makes the node ready.
    ///
    /// Simulators use this to start a large cluster in its steady state. `misses` is the initial
    /// estimate of the share of unanswered pings, and `start` gives the start of each member's
    /// probe periods.
    ///
    /// # Panics
    /// The node already knows another member.
    pub fn preload(
        &mut self,
        roster: &Roster,
        misses: f64,
        start: impl Fn(NameHash) -> Option<PeriodStart>,
    ) {
        let no_arrivals = ArrivalWindow::new(self.cx.config.probe_period);
        self.cx.table.preload(self.cx.now, roster, no_arrivals);
        self.cx.loss = LossEstimate::of(misses);
        self.subsystems.prober.preload_schedule(&mut self.cx, start);

        lifecycle::become_ready(&mut self.cx, &mut self.subsystems.piggyback.events);
        self.subsystems.review(&mut self.cx);
        self.subsystems.piggyback.gossip.track_table(&self.cx);
    }
}
