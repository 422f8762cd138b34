//! The handle to a running node.

use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use thiserror::Error;
use tokio::sync::{oneshot, watch};

use crate::member::{EVENT_PAYLOAD_BYTES_MAX, EventError, EventRange, EventRef, NodeName};
use crate::node::discovery::attempt::JoinAttempt;
use crate::node::discovery::joins::JoinResult;
use crate::node::driver::Driver;
use crate::node::driver::inbox::{Requests, Turn, with_reply};
use crate::node::driver::publisher::sampling::Sampling;
use crate::node::driver::results::{DescribeError, Described, Expected, LeaveReport};
use crate::node::driver::traffic::Traffic;
use crate::node::error::{StopCause, Stopped};
use crate::node::events::backlog::Backlog;
use crate::node::events::first_second::FirstSecond;
use crate::node::events::log::EventLog;
use crate::node::events::store::{AcceptError, Accepted, Draft, Offer, Store};
use crate::node::net::channels::Channels;
use crate::node::queries::responder::Responders;
use crate::node::snapshot::authority::Authority;
use crate::node::snapshot::interests::Interests;
use crate::node::snapshot::rings::RingCache;
use crate::node::snapshot::row_history::RowHistory;
use crate::node::snapshot::service_cache::ServiceCache;
use crate::node::snapshot::{Readiness, Snapshot};
use crate::protocol::{
    Coordinates, Decision, DeliveryState, EventStall, Forgetting, Input, MetadataChange,
    PathsReport, SharedSettings,
};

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
/// returns.
#[derive(Clone)]
pub struct Node {
    pub(super) snapshot: Arc<ArcSwap<Snapshot>>,
    pub(crate) services: ServiceCache,
    pub(crate) history: RowHistory,
    #[cfg_attr(not(feature = "status"), allow(dead_code))]
    pub(crate) interests: Interests,
    pub(crate) authority: Authority,
    /// The runtime of the node's task.
    pub(super) runtime: tokio::runtime::Handle,
    pub(super) rings: RingCache,
    pub(super) sampling: Sampling,
    pub(super) changes: watch::Receiver<u64>,
    pub(super) published: watch::Receiver<Option<StopCause>>,
    pub(super) converged: watch::Receiver<bool>,
    pub(super) coordinates: watch::Receiver<Coordinates>,
    pub(super) responders: Weak<Responders>,
    pub(super) requests: Requests,
    pub(super) events: EventLog,
    pub(super) store: Arc<dyn Store>,
    pub(super) first_second: FirstSecond,
    pub(super) backlog: Backlog,
    pub(super) traffic: Traffic,
    pub(super) channels: Arc<Channels>,
    #[cfg(feature = "locks")]
    pub(crate) ack_timeout: Duration,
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

impl Node {
    /// The latest snapshot. Never blocks.
    #[must_use]
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot.load_full()
    }

    /// Watches the snapshot index. `changed` also returns for a change of readiness, and returns
    /// `Err` once the node has stopped.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.clone()
    }

    /// The event log. It stays readable after the node stops.
    #[must_use]
    pub fn events(&self) -> &EventLog {
        &self.events
    }

    /// The events awaiting delivery.
    #[must_use]
    pub fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    /// Sends an event to all members. It is stored and logged when this returns. Without a
    /// persistent store, the first event may wait until one second after startup.
    ///
    /// # Errors
    /// The event was neither sent nor stored.
    pub async fn publish(&self, draft: Draft) -> Result<Accepted, PublishError> {
        if draft.payload.len() > EVENT_PAYLOAD_BYTES_MAX {
            return Err(EventError::LargePayload(draft.payload.len()).into());
        }
        self.first_second.over().await;
        if self.requests.is_closed() {
            return Err(Stopped.into());
        }
        if self.snapshot().node.readiness != Readiness::Ready {
            return Err(PublishError::NotReady);
        }
        let place = match self.backlog.enter(draft.payload.len()) {
            Some(place) => place,
            None if self.backlog.is_closed() => return Err(PublishError::NotReady),
            None => return Err(PublishError::Full),
        };
        let (reply, answer) = oneshot::channel();
        self.store.accept(Offer {
            draft,
            place,
            reply,
        });
        Ok(answer.await.map_err(|_| Stopped)??)
    }

    /// The delivery state of an at-least-once event from this node. `None` for other events.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn delivery(&self, event: EventRef) -> Result<Option<DeliveryState>, Stopped> {
        self.call(move |driver| driver.core().delivery(&event))
            .await
    }

    /// The ranges of this node's events that members have reported as lost, oldest first.
    ///
    /// # Errors
    /// [`Stopped`] if the node has stopped.
    pub async fn reported_gaps(&self) -> Result<Vec<(NodeName, EventRange)>, Stopped> {
        self.call(|driver| driver.core().reported_gaps()).await
    }

    /// The transfers of events that make no progress.
    ///
    /// # Errors
    /// [`Stopped`] if the node has stopped.
    pub async fn event_stalls(&self) -> Result<Vec<EventStall>, Stopped> {
        self.call(|driver| driver.core().event_stalls().to_vec())
            .await
    }

    /// The members with which small TCP messages passed in the last [diagnosis](Self::examine), but
    /// full segments did not.
    ///
    /// # Errors
    /// [`Stopped`] if the node has stopped.
    pub async fn lost_segments(&self) -> Result<Vec<NodeName>, Stopped> {
        self.call(|driver| driver.core().lost_segments().to_vec())
            .await
    }

    /// The longest round trip that is not taken for congestion.
    #[cfg(feature = "status")]
    pub(crate) async fn round_trip_max(&self) -> Result<Duration, Stopped> {
        self.call(|driver| driver.core().round_trip_max()).await
    }

    /// The cluster-wide settings of this node, and of the members that stated theirs in the last
    /// [`examine`](Self::examine). Releases before 0.4 do not.
    ///
    /// # Errors
    /// [`Stopped`] if the node has stopped.
    pub async fn shared_settings(&self) -> Result<Vec<(NodeName, SharedSettings)>, Stopped> {
        self.call(|driver| driver.core().shared_settings().to_vec())
            .await
    }

    /// Which node declared `name` suspect or dead, and on what evidence; see
    /// [`protocol::Node::decision`](crate::protocol::Node::decision).
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn decision(&self, name: NodeName) -> Result<Option<Decision>, Stopped> {
        self.call(move |driver| driver.core().decision(&name)).await
    }

    #[cfg(feature = "status")]
    pub(crate) async fn allowance(
        &self,
        name: NodeName,
    ) -> Result<Option<crate::protocol::Allowance>, Stopped> {
        self.call(move |driver| driver.core().allowance(&name))
            .await
    }

    #[cfg(feature = "status")]
    pub(crate) async fn host_loss(&self) -> Result<Option<f64>, Stopped> {
        self.call(|driver| driver.core().host_loss()).await
    }

    #[cfg(feature = "status")]
    pub(crate) async fn exited_members(&self) -> Result<Vec<NodeName>, Stopped> {
        self.call(|driver| driver.core().exited_members().collect())
            .await
    }

    /// Joins through `addresses` and waits until each has responded or failed. Each is
    /// `host[:port]` or an SRV name, which starts with `_`. Failed addresses are retried in the
    /// background. All stay join addresses until the next [`set_join`](Self::set_join).
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn join(&self, addresses: Vec<String>) -> Result<Vec<JoinResult>, Stopped> {
        self.request(|driver, reply| driver.join(addresses, reply))
            .await
    }

    /// The last outcome of each address in the join list. Read it if [`wait_ready`](Self::wait_ready) takes
    /// too long. A node needs only one address to succeed.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn join_attempts(&self) -> Result<Vec<JoinAttempt>, Stopped> {
        self.call(|driver| driver.join_attempts()).await
    }

    /// Removes the member `name` from the whole cluster and returns the progress. Repeat the call,
    /// on any node, to poll. A member listed as alive is probed first.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn forget(&self, name: NodeName) -> Result<Forgetting, Stopped> {
        self.call(move |driver| driver.forget(&name, false)).await
    }

    /// Like [`forget`](Self::forget), but without probing the member first, so it also works on an
    /// isolated node. A member that is still running returns with a new generation.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn force_forget(&self, name: NodeName) -> Result<Forgetting, Stopped> {
        self.call(move |driver| driver.forget(&name, true)).await
    }

    /// Tests the paths to the active members: small and maximum-size UDP, TCP, and the reverse
    /// direction. In a large cluster each call covers a different subset. Takes one round trip, or
    /// up to five seconds if a member does not respond.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn examine(&self) -> Result<PathsReport, Stopped> {
        self.request(Driver::examine).await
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

    /// Like [`leave`](Self::leave), without the announcement. Members list this one as dead.
    #[cfg(feature = "daemon")]
    pub(crate) async fn hand_over_and_stop(&self) -> Result<LeaveReport, Stopped> {
        self.depart(Driver::hand_over).await
    }

    async fn depart(
        &self,
        begin: fn(&mut Driver, oneshot::Sender<LeaveReport>),
    ) -> Result<LeaveReport, Stopped> {
        let (reply, report) = oneshot::channel();
        // A departing node would refuse the tags that are still queued.
        let request = Box::new(move |driver: &mut Driver| begin(driver, reply));
        self.requests.send_in_turn(request, None).await?;
        let report = report.await.map_err(|_| Stopped)?;
        self.stopped().await;
        Ok(report)
    }

    /// Stops the node without notifying other members, and waits until its sockets are closed.
    pub async fn stop(&self) {
        // An error means that it has stopped.
        let _ = self.submit(Driver::stop).await;
        self.stopped().await;
    }

    /// Updates and gossips this node's metadata if `expected` holds. The change appears in the next
    /// snapshot and is not persisted.
    ///
    /// # Errors
    /// The node has stopped, the precondition failed or the change is invalid. Nothing is changed.
    pub async fn describe(
        &self,
        change: MetadataChange,
        expected: Expected,
    ) -> Result<Described, DescribeError> {
        let is_for_tags = matches!(change, MetadataChange::Tags(_));
        let action = move |driver: &mut Driver| driver.describe(&change, &expected);
        match is_for_tags {
            true => self.call_for_tags(action, None).await?,
            false => self.call(action).await?,
        }
    }

    /// Like [`converged`](Node::converged), but speeds up detection for `length`: every member that
    /// has not yet seen convergence reports to a random peer every `pause`.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn await_agreement(
        &self,
        length: Duration,
        pause: Duration,
    ) -> Result<watch::Receiver<bool>, Stopped> {
        self.submit(move |driver| driver.execute(Input::AwaitAgreement { length, pause }))
            .await?;
        Ok(self.converged.clone())
    }

    /// Watches whether all members are known to have the same table. `changed` returns `Err` once
    /// the node has stopped.
    #[must_use]
    pub fn converged(&self) -> watch::Receiver<bool> {
        self.converged.clone()
    }

    /// Replaces the join addresses, written as for [`Node::join`]. The former ones are no longer
    /// dialled. Current members are unaffected.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn set_join(&self, addresses: Vec<String>) -> Result<(), Stopped> {
        self.submit(|driver| driver.set_join(addresses)).await
    }

    /// Waits for one iteration of the node's event loop. Use it with a timeout as a liveness check.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn turn(&self) -> Result<(), Stopped> {
        self.call(|_| ()).await
    }

    /// Waits until the node has stopped, its tasks have ended and its sockets are closed.
    /// [`stop_cause`](Self::stop_cause) then says why.
    pub async fn stopped(&self) {
        // This first wait keeps the caller from waking at every change of the table.
        self.requests.closed().await;
        let mut changes = self.changes.clone();
        while changes.changed().await.is_ok() {}
    }

    /// Why the node has stopped, or `None` while it runs.
    #[must_use]
    pub fn stop_cause(&self) -> Option<StopCause> {
        self.published.borrow().clone()
    }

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

    /// Like [`call`](Self::call), after all earlier writers of tags.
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
