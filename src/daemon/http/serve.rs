//! Starts the HTTP server and drains it at shutdown.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::agent::{Agent, AgentParts, Locks, Reloads, RestartRequests};
use super::anonymous::Rules;
use super::budgets::Budgets;
use super::router::router;
use super::server;
use super::server::connection::{Listener, connections_max};
use super::state::{App, Membership, ProblemSource, Process, Writes};
use crate::daemon::catalog::Views;
use crate::daemon::credentials::Credentials;
use crate::daemon::history::History;
use crate::daemon::registry::{Registry, Restored};
use crate::daemon::store::SqliteStore;
use crate::daemon::telemetry::Metrics;

/// How long in-flight requests may take to finish at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The dependencies of the HTTP server.
#[derive(Clone)]
pub struct State {
    /// The node.
    pub node: Arc<dyn Membership>,
    /// The store for events and idempotency keys.
    pub store: Arc<SqliteStore>,
    /// The metrics served at `/metrics`.
    pub metrics: Arc<Metrics>,
    /// Whether write requests are accepted.
    pub writes: Writes,
    /// Tokens and TLS configuration.
    pub credentials: Arc<Credentials>,
    /// The DNS server's address, if it is enabled.
    pub dns: Option<SocketAddr>,
}

/// The parts of an agent that [`State`] has no field for.
pub(crate) struct Subsystems {
    pub(crate) registry: Registry,
    pub(crate) views: Arc<Views>,
    pub(crate) history: History,
    pub(crate) reported: Vec<Box<dyn ProblemSource>>,
    pub(crate) locks: Locks,
    pub(crate) restarts: Option<RestartRequests>,
    pub(crate) reloads: Option<Reloads>,
    pub(crate) key_file: Option<PathBuf>,
    /// The setting `http_connections`.
    pub(crate) connections: Option<usize>,
    pub(crate) access: Rules,
}

/// Serves the API on `listener` until `shutdown` completes. Blocking queries then return
/// immediately, and other requests get two seconds to finish.
pub async fn serve(
    listener: TcpListener,
    state: State,
    shutdown: impl Future<Output = ()> + Send + 'static,
) {
    let connections = connections_max(None, state.credentials.tls().is_some());
    serve_on(
        Listener::new([listener], connections),
        state,
        Arc::default(),
        shutdown,
    )
    .await;
}

/// Like [`serve`], with the agent's subsystems and all of its addresses.
pub(crate) async fn serve_agent(
    arriving: mpsc::UnboundedReceiver<TcpListener>,
    state: State,
    subsystems: Subsystems,
    shutdown: impl Future<Output = ()> + Send + 'static,
) {
    let connections = connections_max(subsystems.connections, state.credentials.tls().is_some());
    let listener = Listener {
        arriving,
        ..Listener::new([], connections)
    };
    run(listener, state, subsystems, shutdown).await;
}

/// Keeps `views` current until `node` stops. Blocking queries of the catalog depend on it.
pub(crate) async fn follow_catalog(views: Arc<Views>, node: Arc<dyn Membership>) {
    views.follow(|| node.snapshot(), || node.changes()).await;
}

pub(super) async fn serve_on(
    listener: Listener,
    state: State,
    views: Arc<Views>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) {
    // No agent manages the node, so its registry saves nothing.
    let node = Arc::clone(&state.node);
    let registry = Registry::start(Restored::default(), move |changes, expected| {
        node.change_services(changes, expected)
    });

    let mut tasks = JoinSet::new();
    tasks.spawn(follow_catalog(Arc::clone(&views), Arc::clone(&state.node)));

    let subsystems = Subsystems {
        registry,
        views,
        history: History::default(),
        reported: Vec::new(),
        locks: None,
        restarts: None,
        reloads: None,
        key_file: None,
        connections: None,
        access: Rules::default(),
    };
    run(listener, state, subsystems, shutdown).await;
}

async fn run(
    listener: Listener,
    state: State,
    subsystems: Subsystems,
    shutdown: impl Future<Output = ()> + Send + 'static,
) {
    let (stopper, stop) = watch::channel(());
    let budgets = Budgets::new(listener.blocked_reads_max(), Arc::clone(&state.metrics));
    let process = Process {
        dns: state.dns,
        reported: subsystems.reported,
        config: subsystems.reloads.clone().map(|reloads| reloads.state),
        credentials: Arc::clone(&state.credentials),
        #[cfg(feature = "locks")]
        locks: subsystems.locks.clone(),
    };
    let app = App::new(
        state.node,
        state.store,
        state.metrics,
        process,
        subsystems.views,
        budgets,
        stop,
    );
    let drain_deadline = drain_deadline(app.clone());

    let agent = Agent::new(AgentParts {
        app,
        writes: state.writes,
        credentials: state.credentials,
        access: Arc::new(subsystems.access),
        registry: subsystems.registry,
        history: subsystems.history,
        locks: subsystems.locks,
        restarts: subsystems.restarts,
        reloads: subsystems.reloads,
        key_file: subsystems.key_file,
        working: Arc::default(),
    });
    let working = Arc::clone(&agent.working);

    let shutdown = async move {
        shutdown.await;
        drop(stopper);
    };
    tokio::select! {
        () = server::run(listener, agent.clone(), router(agent), shutdown) => {}
        () = drain_deadline => tracing::warn!("closing HTTP connections that did not finish within the \
                                         shutdown timeout"),
    }

    // Let idempotent requests store their results even if their clients have disconnected.
    if tokio::time::timeout(DRAIN_TIMEOUT, working.write())
        .await
        .is_err()
    {
        tracing::warn!(
            "abandoning idempotent requests that did not finish within the shutdown timeout"
        );
    }
}

/// Completes [`DRAIN_TIMEOUT`] after shutdown begins.
async fn drain_deadline(app: App) {
    app.stopping().await;
    tokio::time::sleep(DRAIN_TIMEOUT).await;
}
