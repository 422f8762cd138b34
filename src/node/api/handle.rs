//! The handle to a running node.
//!
//! The node itself is one task, the `Driver`. A handle reads the immutable snapshots that the driver publishes, and
//! sends it closures to run.

use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use thiserror::Error;
use tokio::sync::{oneshot, watch};

use crate::member::EventError;
use crate::node::driver::Driver;
use crate::node::driver::publisher::sampling::Sampling;
use crate::node::driver::requests::inbox::{Requests, Turn, with_reply};
use crate::node::driver::requests::results::LeaveReport;
use crate::node::driver::traffic::Traffic;
use crate::node::error::{StopCause, Stopped};
use crate::node::events::backlog::Backlog;
use crate::node::events::first_second::FirstSecond;
use crate::node::events::log::EventLog;
use crate::node::events::store::{AcceptError, Store};
use crate::node::net::stream::channels::Channels;
use crate::node::queries::responder::Responders;
use crate::node::snapshot::Snapshot;
use crate::node::snapshot::interests::Interests;
use crate::node::snapshot::rings::RingCache;
use crate::node::snapshot::row_history::RowHistory;
use crate::node::snapshot::service_cache::ServiceCache;
use crate::protocol::Coordinates;

/// The reason an event was not published. The event was not stored.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PublishError {
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// The node is not ready; wait until it has joined.
    #[error("this node is not part of the cluster; wait until it is ready")]
    NotReady,
    /// Too many events are awaiting delivery.
    #[error("too many events are awaiting delivery; retry in a second")]
    Full,
    /// The event is invalid.
    #[error(transparent)]
    Event(#[from] EventError),
    /// The store rejected the event.
    #[error(transparent)]
    Store(#[from] AcceptError),
}

/// A handle to a running node. Cheap to clone.
///
/// | Task | Methods |
/// |---|---|
/// | Start a node, and wait until it has joined | [`builder`](Self::builder), [`wait_ready`](Self::wait_ready) |
/// | Shut down | [`leave`](Self::leave), [`announce_restart`](Self::announce_restart) |
/// | List members | [`members`](Self::members), [`member`](Self::member), [`alive`](Self::alive) |
/// | React to joins, failures and events | [`subscribe`](Self::subscribe) |
/// | Wait for members, or for any condition | [`wait_for`](Self::wait_for), [`wait_until`](Self::wait_until) |
/// | Offer a service | [`register_instance`](Self::register_instance), [`set_health`](Self::set_health) |
/// | Withdraw a service | [`deregister_instance`](Self::deregister_instance) |
/// | Call a service | [`follow_service`](Self::follow_service); `endpoints` with the feature `tower` |
/// | Change this member's tags | [`set_tag`](Self::set_tag), [`update_tags`](Self::update_tags) |
/// | Announce planned downtime | [`begin_maintenance`](Self::begin_maintenance) |
/// | Follow all members' tags | [`follow_tags`](Self::follow_tags) |
/// | Shard work | [`ring`](Self::ring), [`follow_ring`](Self::follow_ring) |
/// | Send an event to all members | [`send_event`](Self::send_event) |
/// | Send and answer queries | [`query`](Self::query), [`responder`](Self::responder) |
/// | Find the closest members | [`nearest`](Self::nearest) |
/// | Join after startup, or remove a member | [`join`](Self::join), [`forget`](Self::forget) |
/// | Wait until all members have a change | [`wait_converged`](Self::wait_converged) |
/// | Rotate the gossip key | [`keys`](Self::keys), [`change_keys`](Self::change_keys) |
/// | Find out why a member is suspect or dead | [`explain`](Self::explain), [`examine`](Self::examine) |
/// | Check that this node responds | [`turn`](Self::turn) |
///
/// The [tutorial](crate) has examples.
///
/// No method panics, or blocks on IO or on the node. Every future may be cancelled: a command is
/// either executed in full or not at all. The handle can be used from any task, because readers use
/// snapshots and the node never waits for them.
///
/// # Shutdown
///
/// - [`leave`](Node::leave) shuts down gracefully. Other members list this one as left.
/// - [`announce_restart`](Node::announce_restart) shuts down for a moment. They keep it alive.
/// - [`stop`](Node::stop) shuts down at once, like a crash. Other members declare it dead.
/// - Dropping the last handle stops the node in the background. Subscriptions, logs, rings and
///   snapshots do not keep it running, and stay readable.
///
/// In each case the tasks have ended and the sockets are closed when [`stopped`](Node::stopped)
/// returns. That also holds if the node's task panics: its last snapshot is not ready, and
/// [`stop_cause`](Node::stop_cause) has the message.
///
/// A clone in a background task keeps the node running. A task that only reads should take a subscription or a followed
/// service instead. Give any other task a weak reference:
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use std::{sync::Arc, time::Duration};
///
/// let node = Arc::new(rumord::Node::builder().name("web-1").spawn().await?);
/// let weak = Arc::downgrade(&node);
/// tokio::spawn(async move {
///     loop {
///         tokio::time::sleep(Duration::from_secs(1)).await;
///         let Some(node) = weak.upgrade() else { break };
///         let _ = node.set_tag("load", "0.4").await;
///     }
/// });
///
/// // The subscription ends when the node has stopped.
/// let mut subscription = node.subscribe();
/// drop(node);
/// while subscription.next().await.is_some() {}
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Node {
    pub(super) snapshot: Arc<ArcSwap<Snapshot>>,
    /// The members' services, indexed for lookups.
    pub(crate) services: ServiceCache,
    /// Tells readers which members have changed between snapshots.
    pub(crate) history: RowHistory,
    /// The services that readers are waiting for.
    pub(crate) interests: Interests,
    /// The runtime of the node's task.
    pub(super) runtime: tokio::runtime::Handle,
    /// The hash rings of recent selections.
    pub(super) rings: RingCache,
    /// The members that are known to encrypt with the current primary key.
    pub(super) primary_users: Arc<std::sync::Mutex<super::keys::PrimaryUsers>>,
    /// Tracks whether anybody reads the values that are costly to refresh, such as phi.
    pub(super) sampling: Sampling,
    /// The snapshot's index. It signals changes of the table and of the readiness.
    pub(super) changes: watch::Receiver<u64>,
    /// Signals every snapshot, and holds the cause of the stop with the last one.
    pub(super) published: watch::Receiver<Option<StopCause>>,
    pub(super) converged: watch::Receiver<bool>,
    pub(super) coordinates: watch::Receiver<Coordinates>,
    /// The program's handlers of queries. The driver owns them, so they end with it.
    pub(super) responders: Weak<Responders>,
    pub(super) requests: Requests,
    pub(super) events: EventLog,
    pub(super) store: Arc<dyn Store>,
    /// Delays the first event of a node without a persistent store.
    pub(super) first_second: FirstSecond,
    pub(super) backlog: Backlog,
    /// The program's reports of successful and failed requests to members.
    pub(super) traffic: Traffic,
    /// The connections on the gossip port that bypass the protocol core, as for locks.
    pub(super) channels: Arc<Channels>,
    /// The lock service derives its own timeouts from this.
    pub(crate) ack_timeout: std::time::Duration,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let snapshot = self.snapshot();
        f.debug_struct("Node")
            .field("name", &snapshot.local)
            .field("address", &snapshot.node.bound)
            .finish_non_exhaustive()
    }
}

/// # Starting and stopping
impl Node {
    /// Waits until the node has joined and [lists its cluster](Snapshot::is_complete). A node whose
    /// name is taken or whose seeds are down keeps trying, so limit the wait with
    /// `tokio::time::timeout`. The snapshot's [readiness](crate::Readiness) then gives the reason.
    ///
    /// A node that starts a new cluster is ready at once. [`join_attempts`](Self::join_attempts) has the last
    /// outcome of each join address, with a remedy.
    ///
    /// A restarted node also waits for a former peer. To carry on without one, wait for
    /// [`Snapshot::is_serving`] instead.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped, or stops.
    pub async fn wait_ready(&self) -> Result<Arc<Snapshot>, Stopped> {
        self.wait_until(Snapshot::is_complete).await
    }

    /// Stops accepting events, waits until all active members have stored the accepted ones, announces
    /// the leave to all alive members, and stops the node. The leave timeout limits the waits; see
    /// [`Backlog::not_handed_over`] and [`Backlog::partly_handed_over`]. The sockets are closed when this
    /// returns. Concurrent calls get the same report.
    ///
    /// # Errors
    /// [`Stopped`] when the node had stopped already.
    pub async fn leave(&self) -> Result<LeaveReport, Stopped> {
        self.depart(Driver::leave).await
    }

    /// Like [`leave`](Self::leave), for a program that starts its node again at once. Members keep
    /// this one alive, with its services, for twice their pause tolerance and at most a minute.
    ///
    /// # Errors
    /// [`Stopped`] when the node had stopped already.
    pub async fn announce_restart(&self) -> Result<LeaveReport, Stopped> {
        self.depart(Driver::announce_restart).await
    }

    /// Stops the node without notifying other members, and waits until its sockets are closed.
    ///
    /// For a graceful shutdown, use [`leave`](Self::leave).
    pub async fn stop(&self) {
        // An error means that it has stopped.
        let _ = self.submit(Driver::stop).await;
        self.stopped().await;
    }

    /// Waits until the node has stopped, its tasks have ended and its sockets are closed.
    /// [`stop_cause`](Self::stop_cause) then says why.
    pub async fn stopped(&self) {
        // `changes` closes last, after the sockets. Waiting for the request queue first keeps the caller from waking at
        // every change of the table until then.
        self.requests.closed().await;
        let mut changes = self.changes.clone();
        while changes.changed().await.is_ok() {}
    }

    /// Why the node has stopped, or `None` while it runs.
    #[must_use]
    #[doc(hidden)]
    pub fn stop_cause(&self) -> Option<StopCause> {
        self.published.borrow().clone()
    }

    /// Waits until members have this node's events, as [`leave`](Self::leave) does, but announces no leave. Members
    /// list this one as dead.
    pub(crate) async fn hand_over_and_stop(&self) -> Result<LeaveReport, Stopped> {
        self.depart(Driver::hand_over).await
    }

    /// Has the driver `begin` one of the orderly shutdowns, and waits until the node has stopped.
    async fn depart(
        &self,
        begin: fn(&mut Driver, oneshot::Sender<LeaveReport>),
    ) -> Result<LeaveReport, Stopped> {
        let (reply, report) = oneshot::channel();
        // The departure waits behind the queued changes of tags, because a departing node would refuse them.
        let request = Box::new(move |driver: &mut Driver| begin(driver, reply));
        self.requests.send_in_turn(request, None).await?;

        let report = report.await.map_err(|_| Stopped)?;
        self.stopped().await;
        Ok(report)
    }
}

// Requests to the driver, on which the other methods are built.
impl Node {
    /// Queues `action` for the driver, without waiting for it to run.
    pub(super) async fn submit(
        &self,
        action: impl FnOnce(&mut Driver) + Send + Sync + 'static,
    ) -> Result<(), Stopped> {
        self.requests.send(Box::new(action)).await
    }

    /// Has the driver `start` an operation, and waits for its reply.
    pub(super) async fn request<T: Send + 'static>(
        &self,
        start: impl FnOnce(&mut Driver, oneshot::Sender<T>) + Send + Sync + 'static,
    ) -> Result<T, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.submit(|driver| start(driver, reply)).await?;
        answer.await.map_err(|_| Stopped)
    }

    /// Runs `action` on the driver, and returns its result once its effects are in the snapshot.
    pub(super) async fn call<T: Send + 'static>(
        &self,
        action: impl FnOnce(&mut Driver) -> T + Send + Sync + 'static,
    ) -> Result<T, Stopped> {
        let (request, result) = with_reply(action);
        self.requests.send(request).await?;
        result.await.map_err(|_| Stopped)
    }

    /// Like [`call`](Self::call), after all earlier writers of tags. A caller that reads the tags in order to change
    /// them passes a `turn`, which makes later writers wait for that change, for a limited time.
    pub(super) async fn call_for_tags<T: Send + 'static>(
        &self,
        action: impl FnOnce(&mut Driver) -> T + Send + Sync + 'static,
        turn: Option<Turn>,
    ) -> Result<T, Stopped> {
        let (request, result) = with_reply(action);
        self.requests.send_in_turn(request, turn).await?;
        result.await.map_err(|_| Stopped)
    }
}

// For the tests of the HTTP API.
#[cfg(all(test, feature = "daemon"))]
impl Node {
    /// A handle whose readers see the test's snapshots and log. Its requests still go to this node.
    pub(crate) fn showing(
        self,
        snapshot: Arc<ArcSwap<Snapshot>>,
        changes: watch::Receiver<u64>,
        catalog_changes: watch::Receiver<u64>,
        events: EventLog,
    ) -> Node {
        Node {
            snapshot,
            changes,
            interests: Interests::new(catalog_changes),
            events,
            history: RowHistory::default(),
            services: ServiceCache::default(),
            ..self
        }
    }

    /// The number of requests for samples since the last call.
    pub(crate) fn take_sample_requests(&self) -> usize {
        self.sampling.take_requests()
    }
}
