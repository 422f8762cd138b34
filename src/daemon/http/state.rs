//! State shared by the handlers, and the interface through which they reach the node.

use std::cell::LazyCell;
use std::net::SocketAddr;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use tokio::sync::watch;

use super::budgets::{Budgets, Limit};
use super::problem::Problem;
use super::render::{Output, Renderer};
use super::response_cache::{ResponseCache, Stamp};
use crate::api;
use crate::daemon::catalog::{View, Views};
use crate::daemon::store::SqliteStore;
use crate::daemon::telemetry::Metrics;
use crate::member::{
    EventRange, EventRef, KeyringChange, Metadata, NodeName, ServiceChange, ServiceError,
};
use crate::node::{
    Backlog, Coordinates, DescribeError, Described, EventLog, Expected, JoinAttempt, JoinResult,
    KeysError, LeaveReport, Node, Query, QueryError, QueryReplies, RegisterError, SampleGuard,
    Snapshot, Stopped,
};
use crate::protocol::{
    Allowance, Decision, DeliveryState, EventStall, Forgetting, KeyringReport, MetadataChange,
    PathsReport, SharedSettings,
};

/// A boxed future returned by [`Membership`].
pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The node operations that the API uses. Implemented by [`Node`].
pub trait Membership: Send + Sync + 'static {
    /// Returns the latest snapshot without blocking.
    fn snapshot(&self) -> Arc<Snapshot>;
    /// Keeps the snapshot's samples current while the guard exists; see [`Node::samples`].
    fn samples(&self) -> Pending<Option<SampleGuard>> {
        Box::pin(async { None })
    }
    /// Watches the snapshot's index. The channel closes when the node stops.
    fn changes(&self) -> watch::Receiver<u64>;
    /// Has members report convergence every `pause` for `length`, and watches whether the cluster
    /// has converged.
    fn await_agreement(
        &self,
        length: Duration,
        pause: Duration,
    ) -> Pending<Result<watch::Receiver<bool>, Stopped>>;
    /// Waits up to `length` until the members of a changing cluster have all that the table had at
    /// `index`. Otherwise names those that have not confirmed it.
    fn await_checkpoint(
        &self,
        _index: u64,
        length: Duration,
    ) -> Pending<Result<(), Vec<NodeName>>> {
        Box::pin(async move {
            tokio::time::sleep(length).await;
            Err(Vec::new())
        })
    }
    /// Returns the event log.
    fn events(&self) -> EventLog;
    /// Returns the backlog of outgoing events.
    fn backlog(&self) -> Backlog;
    /// Returns the delivery state of an event, or `None` if another node sent it.
    fn delivery(&self, event: EventRef) -> Pending<Result<Option<DeliveryState>, Stopped>>;
    /// The ranges of this node's events that members have reported as lost.
    fn reported_gaps(&self) -> Pending<Result<Vec<(NodeName, EventRange)>, Stopped>> {
        Box::pin(async { Ok(Vec::new()) })
    }
    /// The decision behind a member's suspect or dead status, if known.
    fn decision(&self, _name: NodeName) -> Pending<Result<Option<Decision>, Stopped>> {
        Box::pin(async { Ok(None) })
    }
    /// The silence that an alive or suspect member is allowed. The default knows none.
    fn allowance(&self, _name: NodeName) -> Pending<Result<Option<Allowance>, Stopped>> {
        Box::pin(async { Ok(None) })
    }
    /// The share of probes that this host loses, if that is a problem. The default has none.
    fn host_loss(&self) -> Pending<Result<Option<f64>, Stopped>> {
        Box::pin(async { Ok(None) })
    }
    /// The suspect and dead members whose process was seen to exit. The default has none.
    fn exited_members(&self) -> Pending<Result<Vec<NodeName>, Stopped>> {
        Box::pin(async { Ok(Vec::new()) })
    }
    /// The last outcome of each address in the join list. The default has none.
    fn join_attempts(&self) -> Pending<Result<Vec<JoinAttempt>, Stopped>> {
        Box::pin(async { Ok(Vec::new()) })
    }
    /// Joins through `addresses` and returns the result for each.
    fn join(&self, addresses: Vec<String>) -> Pending<Result<Vec<JoinResult>, Stopped>>;
    /// Removes a member from the whole cluster and returns the progress.
    fn forget(&self, name: NodeName) -> Pending<Result<Forgetting, Stopped>>;
    /// Removes a member without probing it first. Defaults to [`forget`](Self::forget).
    fn force_forget(&self, name: NodeName) -> Pending<Result<Forgetting, Stopped>> {
        self.forget(name)
    }
    /// Sends a query. The default refuses it.
    fn query(&self, _query: Query) -> Pending<Result<QueryReplies, QueryError>> {
        Box::pin(async { Err(QueryError::NotReady) })
    }
    /// Returns the members' network coordinates. The default has none.
    fn coordinates(&self) -> Pending<Coordinates> {
        Box::pin(async { Coordinates::default() })
    }
    /// Asks all alive members which keys they hold.
    fn keys(&self) -> Pending<Result<KeyringReport, KeysError>>;
    /// Changes the keyring on every member.
    fn change_keys(&self, change: KeyringChange) -> Pending<Result<KeyringReport, KeysError>>;
    /// Waits a limited time until the keyring is saved, and returns whether it is. The default has
    /// nothing to save.
    fn wait_for_saved_keyring(&self) -> Pending<bool> {
        Box::pin(async { true })
    }
    /// Tests UDP and TCP connectivity to other members.
    fn examine(&self) -> Pending<Result<PathsReport, Stopped>>;
    /// The members with which full TCP segments were lost in the last test. The default has none.
    fn lost_segments(&self) -> Pending<Result<Vec<NodeName>, Stopped>> {
        Box::pin(async { Ok(Vec::new()) })
    }
    /// The longest round trip that is not taken for congestion, if it is known.
    fn round_trip_max(&self) -> Pending<Option<Duration>> {
        Box::pin(async { None })
    }
    /// The cluster-wide settings that the last test collected. The default has none.
    fn shared_settings(&self) -> Pending<Result<Vec<(NodeName, SharedSettings)>, Stopped>> {
        Box::pin(async { Ok(Vec::new()) })
    }
    /// The transfers of events that make no progress. The default has none.
    fn event_stalls(&self) -> Pending<Result<Vec<EventStall>, Stopped>> {
        Box::pin(async { Ok(Vec::new()) })
    }
    /// Leaves the cluster and stops the node.
    fn leave(&self) -> Pending<Result<LeaveReport, Stopped>>;
    /// Updates the node's metadata if the precondition `expected` holds.
    fn describe(
        &self,
        change: MetadataChange,
        expected: Expected,
    ) -> Pending<Result<Described, DescribeError>>;
    /// Changes the node's service instances. The default supports only the single changes that
    /// [`describe`](Self::describe) can express.
    fn change_services(
        &self,
        changes: Vec<ServiceChange>,
        expected: Expected,
    ) -> Pending<Result<Described, RegisterError>> {
        let change: Option<MetadataChange> = changes.first().and(None);
        let described = change.map(|change| self.describe(change, expected));
        let unsupported = ServiceError::Invalid {
            field: "service",
            expected: "only a simple name, a port and key-value tags on this node",
        };
        Box::pin(async move { Ok(described.ok_or(unsupported)?.await?) })
    }
}

impl Membership for Node {
    fn snapshot(&self) -> Arc<Snapshot> {
        Node::snapshot(self)
    }

    fn samples(&self) -> Pending<Option<SampleGuard>> {
        let node = self.clone();
        Box::pin(async move { Some(node.samples().await) })
    }

    fn changes(&self) -> watch::Receiver<u64> {
        Node::changes(self)
    }

    fn await_agreement(
        &self,
        length: Duration,
        pause: Duration,
    ) -> Pending<Result<watch::Receiver<bool>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.await_agreement(length, pause).await })
    }

    fn await_checkpoint(&self, index: u64, length: Duration) -> Pending<Result<(), Vec<NodeName>>> {
        let node = self.clone();
        Box::pin(async move {
            node.await_checkpoint(index, length)
                .await
                .unwrap_or(Err(Vec::new()))
        })
    }

    fn events(&self) -> EventLog {
        Node::events(self).clone()
    }

    fn backlog(&self) -> Backlog {
        Node::backlog(self).clone()
    }

    fn delivery(&self, event: EventRef) -> Pending<Result<Option<DeliveryState>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.delivery(event).await })
    }

    fn reported_gaps(&self) -> Pending<Result<Vec<(NodeName, EventRange)>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.reported_gaps().await })
    }

    fn decision(&self, name: NodeName) -> Pending<Result<Option<Decision>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.decision(name).await })
    }

    fn allowance(&self, name: NodeName) -> Pending<Result<Option<Allowance>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.allowance(name).await })
    }

    fn host_loss(&self) -> Pending<Result<Option<f64>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.host_loss().await })
    }

    fn join_attempts(&self) -> Pending<Result<Vec<JoinAttempt>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.join_attempts().await })
    }

    fn exited_members(&self) -> Pending<Result<Vec<NodeName>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.exited_members().await })
    }

    fn join(&self, addresses: Vec<String>) -> Pending<Result<Vec<JoinResult>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.join(addresses).await })
    }

    fn forget(&self, name: NodeName) -> Pending<Result<Forgetting, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.forget(name).await })
    }

    fn force_forget(&self, name: NodeName) -> Pending<Result<Forgetting, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.force_forget(name).await })
    }

    fn query(&self, query: Query) -> Pending<Result<QueryReplies, QueryError>> {
        let node = self.clone();
        Box::pin(async move { node.query(query).await })
    }

    fn coordinates(&self) -> Pending<Coordinates> {
        let node = self.clone();
        Box::pin(async move { node.coordinates().await })
    }

    fn keys(&self) -> Pending<Result<KeyringReport, KeysError>> {
        let node = self.clone();
        Box::pin(async move { node.keys().await })
    }

    fn change_keys(&self, change: KeyringChange) -> Pending<Result<KeyringReport, KeysError>> {
        let node = self.clone();
        Box::pin(async move { node.distribute_key_change(change).await })
    }

    fn wait_for_saved_keyring(&self) -> Pending<bool> {
        let node = self.clone();
        Box::pin(async move { node.wait_for_saved_keyring().await })
    }

    fn examine(&self) -> Pending<Result<PathsReport, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.examine().await })
    }

    fn lost_segments(&self) -> Pending<Result<Vec<NodeName>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.lost_segments().await })
    }

    fn round_trip_max(&self) -> Pending<Option<Duration>> {
        let node = self.clone();
        Box::pin(async move { node.round_trip_max().await.ok() })
    }

    fn shared_settings(&self) -> Pending<Result<Vec<(NodeName, SharedSettings)>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.shared_settings().await })
    }

    fn event_stalls(&self) -> Pending<Result<Vec<EventStall>, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.event_stalls().await })
    }

    fn leave(&self) -> Pending<Result<LeaveReport, Stopped>> {
        let node = self.clone();
        Box::pin(async move { node.leave().await })
    }

    fn describe(
        &self,
        change: MetadataChange,
        expected: Expected,
    ) -> Pending<Result<Described, DescribeError>> {
        let node = self.clone();
        Box::pin(async move { node.describe(change, expected).await })
    }

    fn change_services(
        &self,
        changes: Vec<ServiceChange>,
        expected: Expected,
    ) -> Pending<Result<Described, RegisterError>> {
        let node = self.clone();
        Box::pin(async move { node.change_services(changes, expected).await })
    }
}

/// Whether the API accepts write requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Writes {
    /// Writes are accepted.
    On,
    /// Writes are rejected with 403.
    Off,
}

/// The parts of an agent that the read-only routes report on. An embedded node has the default.
#[derive(Default)]
pub(crate) struct Process {
    pub(crate) dns: Option<SocketAddr>,
    pub(crate) config: Option<watch::Receiver<ConfigState>>,
    pub(crate) reported: Vec<Box<dyn ProblemSource>>,
    #[cfg(feature = "daemon")]
    pub(crate) credentials: Arc<crate::daemon::credentials::Credentials>,
    #[cfg(feature = "locks")]
    pub(crate) locks: Option<Arc<crate::daemon::locks::Gateway>>,
}

impl Process {
    pub(crate) async fn are_voters_absent(&self) -> bool {
        #[cfg(feature = "locks")]
        if let Some(gateway) = &self.locks {
            return gateway.are_voters_absent().await;
        }
        false
    }
}

/// A part of the agent that knows of problems.
pub(crate) trait ProblemSource: Send + Sync {
    fn problems(&self) -> Pending<Vec<api::Finding>>;
}

impl ProblemSource for watch::Receiver<Option<api::Finding>> {
    fn problems(&self) -> Pending<Vec<api::Finding>> {
        Box::pin(std::future::ready(Vec::from_iter(self.borrow().clone())))
    }
}

/// The outcome of reading the configuration.
#[derive(Clone, Default)]
pub(crate) struct ConfigState {
    /// The result of the last reload, whoever asked for it.
    pub(crate) last_reload: Option<api::Reload>,
    /// One message per definition that was left out.
    pub(crate) skipped: Vec<String>,
    /// The IDs of the instances that only checks name, each with a message for when it is not registered.
    pub(crate) external: Vec<(String, String)>,
}

impl ConfigState {
    /// One message per definition that is not in effect on a node with this `metadata`.
    pub(super) fn skipped_with(&self, metadata: Option<&Metadata>) -> Vec<String> {
        let services = LazyCell::new(|| metadata.map(Metadata::service_set).unwrap_or_default());
        let waiting = self
            .external
            .iter()
            .filter(|(id, _)| services.instance(id).is_none());
        self.skipped
            .iter()
            .chain(waiting.map(|(_, note)| note))
            .cloned()
            .collect()
    }
}

/// The state of the read-only routes, which embedded nodes serve too. It is one pointer, because
/// the router clones it several times per request.
#[derive(Clone)]
pub(crate) struct App(Arc<AppParts>);

pub(crate) struct AppParts {
    pub(crate) node: Arc<dyn Membership>,
    pub(crate) store: Arc<SqliteStore>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) process: Process,
    pub(crate) views: Arc<Views>,
    pub(crate) budgets: Arc<Budgets>,
    /// Requests that hold a private copy of stored events.
    pub(crate) store_reads: Limit,
    pub(crate) renderer: Arc<Renderer>,
    pub(crate) responses: Arc<ResponseCache>,
    /// Closed when the server stops.
    pub(crate) stop: watch::Receiver<()>,
}

impl Deref for App {
    type Target = AppParts;

    fn deref(&self) -> &AppParts {
        &self.0
    }
}

impl App {
    pub(crate) fn new(
        node: Arc<dyn Membership>,
        store: Arc<SqliteStore>,
        metrics: Arc<Metrics>,
        process: Process,
        views: Arc<Views>,
        budgets: Budgets,
        stop: watch::Receiver<()>,
    ) -> Self {
        let budgets = Arc::new(budgets);
        let renderer = Arc::new(Renderer::new(Arc::clone(&budgets)));
        let responses = ResponseCache::new(Arc::clone(&budgets), Arc::clone(&renderer));
        App(Arc::new(AppParts {
            node,
            store,
            metrics,
            process,
            views,
            budgets,
            store_reads: Limit::of_route(
                4,
                "too many reads of stored events are running; retry later",
            ),
            renderer,
            responses: Arc::new(responses),
            stop,
        }))
    }

    /// The latest snapshot with its decoded services.
    pub(crate) fn view(&self) -> View {
        self.views.latest(|| self.node.snapshot())
    }

    /// A snapshot with current samples and counters. It costs time for every member, so only the
    /// routes that show them ask for it. This call waits up to a second for them.
    pub(crate) async fn sampled(&self) -> Arc<Snapshot> {
        let _guard = self.node.samples().await;
        self.node.snapshot()
    }

    /// Responds with what `write` makes of the latest snapshot, whose index it returns. Requests
    /// with the same `key` share one rendering per snapshot.
    pub(crate) async fn read_snapshot(
        &self,
        key: &str,
        write: impl Fn(&App, &mut Output<'_>) -> Result<u64, Problem> + Send + Sync + 'static,
    ) -> Result<(u64, Response), Problem> {
        let version = |app: &App| app.responses.version_of(|| app.node.snapshot());
        let app = self.clone();
        let read = self.responses.read(key, move |output| {
            let version = version(&app);
            let index = write(&app, output)?;
            Ok(Stamp { version, index })
        });
        read.get(version(self)).await
    }

    /// Like [`read_snapshot`](Self::read_snapshot), with the decoded services.
    pub(crate) async fn read_view(
        &self,
        key: &str,
        write: impl Fn(&View, &mut Output<'_>) -> Result<(), Problem> + Send + Sync + 'static,
    ) -> Result<(u64, Response), Problem> {
        let read = self.read_snapshot(key, move |app, output| {
            let view = app.view();
            write(&view, output).map(|()| view.snapshot.index)
        });
        read.await
    }

    /// Waits until the server stops.
    pub(crate) async fn stopping(&self) {
        let mut stop = self.stop.clone();
        while stop.changed().await.is_ok() {}
    }
}
