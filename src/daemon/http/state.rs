//! State shared by the HTTP handlers.
//!
//! The handlers read a *snapshot*, which is an immutable copy of the member table, or a *view*, which is a snapshot
//! with its services decoded.

use std::cell::LazyCell;
use std::net::SocketAddr;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;

use axum::response::Response;
use tokio::sync::watch;

use super::budgets::{Budgets, Limit};
use super::error::ApiError;
use super::render::response_cache::{ResponseCache, Stamp};
use super::render::{Output, Renderer};
use crate::api;
use crate::daemon::services::cluster_catalog::{View, Views};
use crate::member::Metadata;
use crate::node::{Node, Snapshot};
use crate::store::SqliteStore;
use crate::telemetry::Metrics;

/// Whether the API accepts write requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Writes {
    /// Writes are accepted.
    On,
    /// Writes are rejected with 403.
    Off,
}

/// The parts of an agent that the read-only routes report on. An embedded node has the default.
#[derive(Default)]
pub(crate) struct Process {
    /// The address of the DNS server, if it is enabled.
    pub(crate) dns: Option<SocketAddr>,
    pub(crate) config: Option<watch::Receiver<ConfigState>>,
    /// The parts of the agent that contribute to `/v1/problems`.
    pub(crate) reported: Vec<Box<dyn ProblemSource>>,
    pub(crate) credentials: Arc<crate::daemon::credentials::Credentials>,
    #[cfg(feature = "locks")]
    pub(crate) locks: Option<Arc<crate::daemon::locks::Gateway>>,
}

impl Process {
    /// Whether the cluster has had *voters*, the members that grant locks, but none of them is running. This is for a
    /// metric. A process without locks knows of no voters, so it reports none as absent.
    pub(crate) async fn are_voters_absent(&self) -> bool {
        #[cfg(feature = "locks")]
        if let Some(gateway) = &self.locks {
            return gateway.are_voters_absent().await;
        }
        false
    }
}

pub(crate) type PendingProblems = Pin<Box<dyn Future<Output = Vec<api::Problem>> + Send>>;

/// A part of the agent that knows of problems.
pub(crate) trait ProblemSource: Send + Sync {
    fn problems(&self) -> PendingProblems;
}

impl ProblemSource for watch::Receiver<Option<api::Problem>> {
    fn problems(&self) -> PendingProblems {
        Box::pin(std::future::ready(Vec::from_iter(self.borrow().clone())))
    }
}

/// The outcome of reading the configuration.
#[derive(Clone, Default)]
pub(crate) struct ConfigState {
    /// The result of the last reload, whoever asked for it.
    pub(crate) last_reload: Option<api::Reload>,
    /// One message per service or check in the files that was left out as unusable.
    pub(crate) skipped: Vec<String>,
    /// The IDs of the instances for which the files define checks, but which a client has to register. Each has a
    /// message to show while it is not registered.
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
    pub(crate) node: Node,
    pub(crate) store: Arc<SqliteStore>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) process: Process,
    /// Builds and keeps the latest view.
    pub(crate) views: Arc<Views>,
    /// The limits on memory and on concurrent requests that all clients share.
    pub(crate) budgets: Arc<Budgets>,
    /// Limits the requests that read stored events, because each holds its own copy of them in memory.
    pub(crate) store_reads: Limit,
    /// Encodes responses within those limits.
    pub(crate) renderer: Arc<Renderer>,
    /// Lets identical requests share one encoded response.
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
        node: Node,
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
        self.views.latest(&self.node)
    }

    /// A snapshot whose measurements, such as phi and round-trip times, are current. Refreshing them costs time for
    /// every member, so only the routes that show them call this. It waits up to a second for the refresh.
    pub(crate) async fn sampled(&self) -> Arc<Snapshot> {
        // The node keeps the measurements in its snapshots current only while such a guard exists.
        let _guard = self.node.samples().await;
        self.node.snapshot()
    }

    /// Renders a response with `write`, which reads the latest snapshot and returns its index. Requests with the same
    /// `key` share one rendering per snapshot.
    ///
    /// The *index* is for clients, and ignores changes of measurements. A response may show those, so the cache has its
    /// own *version*, which rises with every new snapshot.
    pub(crate) async fn read_snapshot(
        &self,
        key: &str,
        write: impl Fn(&App, &mut Output<'_>) -> Result<u64, ApiError> + Send + Sync + 'static,
    ) -> Result<(u64, Response), ApiError> {
        let current_version = |app: &App| app.responses.version_of(|| app.node.snapshot());
        let app = self.clone();
        let read = self.responses.read(key, move |output| {
            // The version is read first. If a snapshot arrives in between, new data gets an old version and is merely
            // rendered again. In the other order, old data would pass for current.
            let version = current_version(&app);
            let index = write(&app, output)?;
            Ok(Stamp { version, index })
        });
        // A cached rendering will do if it is at least as new as the snapshot at the time of this request.
        read.get(current_version(self)).await
    }

    /// Like [`read_snapshot`](Self::read_snapshot), with the decoded services.
    pub(crate) async fn read_view(
        &self,
        key: &str,
        write: impl Fn(&View, &mut Output<'_>) -> Result<(), ApiError> + Send + Sync + 'static,
    ) -> Result<(u64, Response), ApiError> {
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
