//! Starts the HTTP server and drains it at shutdown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

use super::router;
use crate::daemon::credentials::Credentials;
use crate::daemon::diagnostics::history::History;
use crate::daemon::http::agent::{Agent, AgentParts, Locks};
use crate::daemon::http::budgets::Budgets;
use crate::daemon::http::server::connection::{Listener, connections_max};
use crate::daemon::http::state::{App, Process};
use crate::daemon::http::{ProblemSource, Reloads, RestartRequests, Rules, Writes, server};
use crate::daemon::services::cluster_catalog::Views;
use crate::daemon::services::local_registry::Registry;
use crate::node::Node;
use crate::store::SqliteStore;
use crate::telemetry::Metrics;

/// How long in-flight requests may take to finish at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The parts of an agent that its HTTP server uses.
pub(crate) struct Subsystems {
    pub(crate) node: Node,
    pub(crate) store: Arc<SqliteStore>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) registry: Registry,
    pub(crate) views: Arc<Views>,
    pub(crate) history: History,
    /// The parts of the agent that contribute to `/v1/problems`.
    pub(crate) reported: Vec<Box<dyn ProblemSource>>,
    pub(crate) locks: Locks,
    pub(crate) restarts: RestartRequests,
    pub(crate) reloads: Reloads,
    /// The DNS server's address, if it is enabled.
    pub(crate) dns: Option<SocketAddr>,
    /// The setting `http_connections`.
    pub(crate) connections: Option<usize>,
    pub(crate) writes: Writes,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) access: Rules,
}

/// An agent's API that is not served yet.
pub(crate) struct Api {
    listener: Listener,
    /// The state of all routes. It includes `app`, the part that the read-only routes need.
    agent: Agent,
    app: App,
    /// Dropping this ends the blocking queries, which are the requests that wait for a change.
    stopper: watch::Sender<()>,
}

impl Api {
    /// Prepares to serve the listening sockets. There are none at first: all of them come through `arriving`.
    pub(crate) fn new(
        arriving: mpsc::UnboundedReceiver<TcpListener>,
        subsystems: Subsystems,
    ) -> Self {
        let has_tls = subsystems.credentials.tls().is_some();
        let listener = Listener {
            arriving,
            ..Listener::new([], connections_max(subsystems.connections, has_tls))
        };
        Api::with_listener(listener, subsystems)
    }

    pub(crate) fn with_listener(listener: Listener, subsystems: Subsystems) -> Self {
        let (stopper, stop) = watch::channel(());
        let budgets = Budgets::new(
            listener.blocked_reads_max(),
            Arc::clone(&subsystems.metrics),
        );
        let process = Process {
            dns: subsystems.dns,
            reported: subsystems.reported,
            config: Some(subsystems.reloads.state.clone()),
            credentials: Arc::clone(&subsystems.credentials),
            #[cfg(feature = "locks")]
            locks: subsystems.locks.clone(),
        };
        let app = App::new(
            subsystems.node,
            subsystems.store,
            subsystems.metrics,
            process,
            subsystems.views,
            budgets,
            stop,
        );
        let agent = Agent::new(AgentParts {
            app: app.clone(),
            writes: subsystems.writes,
            credentials: subsystems.credentials,
            access: Arc::new(subsystems.access),
            registry: subsystems.registry,
            history: subsystems.history,
            locks: subsystems.locks,
            restarts: subsystems.restarts,
            reloads: subsystems.reloads,
            working: Arc::default(),
        });
        Api {
            listener,
            agent,
            app,
            stopper,
        }
    }

    /// The state of the read-only routes.
    pub(crate) fn app(&self) -> App {
        self.app.clone()
    }

    /// Serves until `shutdown` completes. Blocking queries then return immediately, and other requests get two seconds
    /// to finish.
    pub(crate) async fn serve(self, shutdown: impl Future<Output = ()> + Send + 'static) {
        let Api {
            listener,
            agent,
            app,
            stopper,
        } = self;
        let working = Arc::clone(&agent.working);

        let shutdown = async move {
            shutdown.await;
            drop(stopper);
        };
        tokio::select! {
            () = server::run(listener, agent.clone(), router(agent), shutdown) => {}
            () = drain_deadline(app) => tracing::warn!("closing HTTP connections that did not finish within the \
                                             shutdown timeout"),
        }

        // A request with an idempotency key keeps running if its client disconnects, and holds a read lock on
        // `working`. Taking the write lock therefore waits until all such requests have stored their results.
        if tokio::time::timeout(DRAIN_TIMEOUT, working.write())
            .await
            .is_err()
        {
            tracing::warn!(
                "abandoning idempotent requests that did not finish within the shutdown timeout"
            );
        }
    }
}

/// Completes [`DRAIN_TIMEOUT`] after shutdown begins.
async fn drain_deadline(app: App) {
    app.stopping().await;
    tokio::time::sleep(DRAIN_TIMEOUT).await;
}
