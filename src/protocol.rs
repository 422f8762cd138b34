//! The protocol core: a state machine without IO, clock or global randomness.
//!
//! [`Node`] passes each input to subsystems that own their state. Each module may use only those
//! above it in this table.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `table`, `common` | The member table and other data structures |
//! | `interface` | The commands and inputs that a driver passes in, and the effects that it gets back |
//! | `context` | Shared state: configuration, time, table, timers, output |
//! | `coordinates` | Round-trip prediction with Vivaldi coordinates |
//! | `queries` | Requests to many members, and their responses |
//! | `keyring` | Distribution of encryption keys |
//! | `events` | User events and their delivery guarantees |
//! | `gossip` | Dissemination by push and piggyback; convergence |
//! | `metadata` | Tags, services and maintenance windows |
//! | `probe` | SWIM probes and path diagnosis |
//! | `watch` | Idle TCP connections that reveal process exits |
//! | `membership` | Failure detection, refutation and eviction |
//! | `sync` | Anti-entropy |
//! | `lifecycle` | Joining, name conflicts, leaving and forgetting |
//! | `dispatch`, `view` | Routing of inputs; read-only views |
//!
//! All state is bounded; see [`limits`].

mod common;
pub(crate) mod config;
mod context;
mod coordinates;
mod dispatch;
mod events;
mod gossip;
mod interface;
mod keyring;
mod lifecycle;
pub mod limits;
mod membership;
mod metadata;
mod probe;
mod queries;
mod stats;
mod sync;
mod table;
mod view;
mod watch;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::member::{
    KeyringChange, KeyringError, Metadata, MetadataError, NameHash, NodeName, QueryError,
    ServiceChange, ServiceError,
};
use crate::time::Instant;
use context::{Context, LossEstimate};
use dispatch::Subsystems;
use table::Entry;

pub use config::{Config, ConfigError, Schedule, Spreading};
pub(crate) use context::{GENERATION_AHEAD_MAX, TRANSFER_TIME_MAX};
pub use coordinates::Coordinates;
pub use interface::command::{Command, MetadataChange, QueryAnswer};
pub use interface::effects::{
    Effects, Event, EventKind, Evidence, ExchangeId, JoinOutcome, MemberEvent, MetadataOutcome,
    Notification, Outgoing, QueryToken, ReceivedQuery, RefusalReason, StreamId, Transmit,
    WatchAction, WatchEnd,
};
pub use interface::input::Input;
pub(crate) use interface::saved::SEEN_PERIOD;
pub use interface::saved::SavedState;
pub use interface::startup::{Identity, JoinEntry, NodeError, Startup};
pub use lifecycle::{ClusterView, Forgetting};
pub use view::NodeState;

pub(crate) use internals::*;

/// The items that the rest of the crate uses, and [`crate::internals`] exports.
pub(crate) mod internals {
    pub use super::common::heartbeat_phi::{ArrivalWindow, PHI_MAX, phi_loss_aware, phi_normal};
    pub use super::context::{PeriodStart, RELEASE_UNIX_SECONDS, RunState};
    pub use super::events::{DeliveryState, EventBacklog};
    pub use super::gossip::{AgreementState, Laggard, Reach, ReachCause, UnreachedPair};
    pub use super::interface::effects::{
        Accusation, Allowance, AllowanceBasis, CasePhase, CaseReport, Decision, EventStall,
        Explanation, HeartbeatReport, KeyringReport, KeysHeld, OwnReport, PathReport, PathsReport,
        PhiSample, ProbeReport, ProbeWay, Refutation, RefutationReport, Renumbering, Thresholds,
        TrafficReport, VerdictReport, WitnessReport,
    };
    pub use super::interface::input::TrafficTally;
    pub use super::interface::saved::{
        EventMark, LastRun, LastSeen, LastView, PeerRole, Peers, SavedPeer, StoredAges,
    };
    pub use super::lifecycle::Rival;
    pub use super::probe::SharedSettings;
    pub use super::stats::{
        Counts, Direction, EventCount, ProbeKind, ProbeLoad, ProbeOutcome, Queue, Rejection, Stats,
        SuspicionOutcome, Transport,
    };
    pub use super::table::{MEMBERS_MAX, Roster};
    pub use super::view::{MemberState, TableCursor};
}

// Every node holds one entry per member, so this guards the memory of large clusters. With its 12 bytes in the
// table's index, a member costs 60 bytes in addition to its record.
const _: () = assert!(size_of::<Entry<ArrivalWindow>>() <= 48);

/// One node of the cluster.
///
/// # Contract
/// - Only the methods that take [`Effects`] change a running node. Invalid packets never fail a call.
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
    /// events to `effects`, but sends nothing yet.
    ///
    /// # Errors
    /// The configuration, the identity or the maintenance window is invalid.
    pub fn start(
        identity: Identity,
        config: Config,
        startup: Startup,
        now: Instant,
        effects: &mut Effects,
    ) -> Result<Self, NodeError> {
        let run_state = RunState::at_start(!startup.join.is_empty());
        let mut cx = Context::new(identity, config, run_state, startup.rng_seed, now)?;
        let subsystems = Subsystems::new(&mut cx);
        let mut node = Node { cx, subsystems };

        node.cx.swap_effects(effects);
        let started = node.subsystems.start(&mut node.cx, startup);
        node.cx.swap_effects(effects);
        started?;
        Ok(node)
    }

    /// Executes `command` at `now` and appends its consequences to `effects`.
    pub fn handle_command(&mut self, now: Instant, command: Command<'_>, effects: &mut Effects) {
        let is_deadline = matches!(command, Command::Input(Input::Deadline));
        self.call(now, effects, |subsystems, cx| {
            subsystems.execute(cx, command)
        });
        debug_assert!(
            !is_deadline || self.next_deadline() > now,
            "the deadline did not advance"
        );
    }

    /// Changes the local tags or maintenance window, and gossips the result.
    ///
    /// # Errors
    /// The metadata would be invalid. Nothing is changed.
    pub fn change_metadata(
        &mut self,
        now: Instant,
        change: &MetadataChange,
        effects: &mut Effects,
    ) -> Result<MetadataOutcome, MetadataError> {
        self.call(now, effects, |subsystems, cx| {
            metadata::change_local(cx, &mut subsystems.piggyback.gossip, change)
        })
    }

    /// Changes the local service instances atomically, and gossips the result.
    ///
    /// # Errors
    /// A change is invalid or exceeds a limit. Nothing is changed.
    #[doc(hidden)]
    pub fn change_services(
        &mut self,
        now: Instant,
        changes: &[ServiceChange],
        effects: &mut Effects,
    ) -> Result<MetadataOutcome, ServiceError> {
        self.call(now, effects, |subsystems, cx| {
            metadata::change_services(cx, &mut subsystems.piggyback.gossip, changes)
        })
    }

    /// Changes the advertised address within the current generation, and announces it. The node must
    /// already receive at the new address.
    ///
    /// # Errors
    /// The address cannot be advertised. Nothing is changed.
    pub fn set_address(
        &mut self,
        now: Instant,
        address: SocketAddr,
        effects: &mut Effects,
    ) -> Result<MetadataOutcome, MetadataError> {
        self.call(now, effects, |subsystems, cx| {
            let gossip = &mut subsystems.piggyback.gossip;
            subsystems.lifecycle.set_address(cx, gossip, address)
        })
    }

    /// Changes the keyring and distributes it. Returns whether the change had an effect, or `None` if
    /// the node has no keyring.
    #[doc(hidden)]
    pub fn change_keyring(
        &mut self,
        now: Instant,
        change: &KeyringChange,
        effects: &mut Effects,
    ) -> Option<Result<bool, KeyringError>> {
        self.call(now, effects, |subsystems, cx| {
            subsystems.piggyback.keys.change(cx, change)
        })
    }

    /// Sends the query `name` to `members`, which may include this node, and returns its id. Their
    /// results are reported as [`Event::QueryReplied`] within `timeout`.
    ///
    /// # Errors
    /// The query is invalid or rate limited, or the node is not ready. Nothing was sent.
    pub fn start_query(
        &mut self,
        now: Instant,
        name: &str,
        payload: &[u8],
        members: &[NodeName],
        timeout: Duration,
        effects: &mut Effects,
    ) -> Result<u64, QueryError> {
        self.call(now, effects, |subsystems, cx| {
            subsystems
                .queries
                .start(cx, name, payload, members, timeout)
        })
    }

    /// Runs `operation` at `now`, followed by the work that it makes due.
    fn call<T>(
        &mut self,
        now: Instant,
        effects: &mut Effects,
        operation: impl FnOnce(&mut Subsystems, &mut Context) -> T,
    ) -> T {
        // The context borrows the caller's buffer for the call, and the second swap returns it.
        self.cx.swap_effects(effects);
        self.subsystems.advance(&mut self.cx, now);
        let result = operation(&mut self.subsystems, &mut self.cx);
        self.subsystems.finish_call(&mut self.cx);
        self.cx.swap_effects(effects);
        result
    }

    /// The time at which the node next needs [`Input::Deadline`]. There always is one.
    #[must_use]
    pub fn next_deadline(&self) -> Instant {
        self.cx.next_deadline()
    }

    /// The known network coordinates. [`Command::RefreshCoordinates`] fetches the others.
    #[must_use]
    #[doc(hidden)]
    pub fn coordinates(&self) -> &Coordinates {
        self.subsystems.locator.coordinates()
    }

    /// Fixes the number of peers in the first push round, which otherwise depends on the cluster
    /// size and the packet loss. Simulators use this to study the effect of fanout.
    #[doc(hidden)]
    pub fn set_push_fanout(&mut self, peers: std::num::NonZeroU8) {
        self.cx.push_fanout = Some(peers);
    }

    /// Replaces the node's copy of the metadata of `member` by `metadata` if the two are equal, and
    /// returns whether they are. Simulators use this to keep one copy for all nodes.
    #[doc(hidden)]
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
    #[doc(hidden)]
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
