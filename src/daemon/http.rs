//! The HTTP API and the web page.
//!
//! Reads are served from the node's latest snapshot, so they never wait for the protocol task.
//! Writes go through the node's handle.
//!
//! A request passes through `server` (connections and TLS), `router` and `middleware` to a handler
//! in `routes`, `compat` or `page`. Handlers parse it with `extract`, reach the node through
//! `state` and report errors with `problem`.

mod access;
mod compat;
mod extract;
mod fuzz;
mod middleware;
mod openapi;
mod page;
mod problem;
mod route;
mod router;
mod routes;
mod server;
mod state;
mod table;

#[cfg(test)]
pub(in crate::daemon) mod tests;

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};

use self::access::Hosts;
pub use self::access::Writes;
#[doc(hidden)]
pub use self::fuzz::read_untrusted;
use self::router::router;
use self::routes::events::stream::STREAMS_MAX;
pub(crate) use self::routes::lifecycle::refusal;
use self::server::connection::{CONNECTIONS_MAX, Listener};
use self::state::App;
pub use self::state::{Membership, Pending, State};

/// How long in-flight requests may take to finish at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves the API on `listener` until `shutdown` completes. Blocking queries then return
/// immediately, and other requests get two seconds to finish.
pub async fn serve(
    listener: TcpListener,
    state: State,
    shutdown: impl Future<Output = ()> + Send + 'static,
) {
    serve_on(Listener::new(listener, CONNECTIONS_MAX), state, shutdown).await;
}

async fn serve_on(
    listener: Listener,
    state: State,
    shutdown: impl Future<Output = ()> + Send + 'static,
) {
    let (stopper, stop) = watch::channel(());
    let app = App {
        node: state.node,
        store: state.store,
        metrics: state.metrics,
        writes: state.writes,
        credentials: state.credentials,
        dns: state.dns,
        hosts: listener
            .socket
            .local_addr()
            .map_or(Hosts::Loopback, Hosts::of),
        tables: Arc::default(),
        blocked: Arc::new(Semaphore::new(listener.blocked_reads_max())),
        streams: Arc::new(Semaphore::new(STREAMS_MAX)),
        working: Arc::default(),
        stop,
    };
    let working = Arc::clone(&app.working);
    let drain_deadline = drain_deadline(app.clone());
    let shutdown = async move {
        shutdown.await;
        drop(stopper);
    };
    tokio::select! {
        () = server::run(listener, app.clone(), router(app), shutdown) => {}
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
