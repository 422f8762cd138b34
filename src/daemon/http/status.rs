//! The web page and the read-only API, as a router for an embedding program's own server.

use std::sync::Arc;

use axum::extract::FromRef;
use axum::handler::Handler;
use axum::response::Redirect;
use axum::routing::{MethodRouter, get};
use axum::{Extension, Json, Router};
use tokio::sync::watch;

use super::budgets::{Budgets, Limit};
use super::error::ApiError;
use super::middleware::parameters::KnownParameters;
use super::openapi::{Operation, document};
use super::page;
use super::routes::diagnostics::{health, history, problems, reachability, scrape};
use super::routes::membership::{explain, members, ring};
use super::routes::{events, local, services};
use super::state::{App, Process};
use crate::daemon::services::cluster_catalog::{Views, retirement};
use crate::embedded::EmbeddedAgent;
use crate::node::Node;
use crate::store::SqliteStore;
use crate::telemetry::Metrics;
use crate::util::task::spawn_boxed;

/// Maximum number of concurrent blocking queries.
const BLOCKED_READS_MAX: usize = 4096;

/// A GET handler with its documentation, for a server with the state `S`.
pub(crate) struct ReadRoute<S> {
    pub(crate) path: &'static str,
    pub(crate) handler: MethodRouter<S>,
    pub(crate) doc: fn() -> Operation,
}

fn read<T: 'static, S: Clone + Send + Sync + 'static>(
    path: &'static str,
    handler: impl Handler<T, S>,
    doc: fn() -> Operation,
) -> ReadRoute<S> {
    let handler = get(handler);
    ReadRoute { path, handler, doc }
}

/// The routes that only read local state. The agent serves them too.
pub(crate) fn routes<S>() -> Vec<ReadRoute<S>>
where
    S: Clone + Send + Sync + 'static,
    App: FromRef<S>,
{
    let streams = Limit::of_route(
        64,
        "too many event streams are open; close one, or read without streaming",
    );
    vec![
        read("/v1/services", services::list, services::list_doc),
        read("/v1/members", members::list, members::list_doc),
        read("/v1/members/{name}", members::one, members::one_doc),
        read(
            "/v1/members/{name}/explain",
            explain::show,
            explain::show_doc,
        ),
        read(
            "/v1/events",
            events::list.layer(Extension(streams)),
            events::list_doc,
        ),
        read("/v1/events/{id}", events::one, events::one_doc),
        read("/v1/history", history::list, history::list_doc),
        read("/v1/problems", problems::list, problems::list_doc),
        read("/v1/self", local::show, local::show_doc),
        read(
            "/v1/reachability",
            reachability::show,
            reachability::show_doc,
        ),
        read("/v1/ring/{*key}", ring::show, ring::show_doc),
        read("/livez", health::live, health::live_doc),
        read("/readyz", health::ready, health::ready_doc),
        read("/metrics", scrape::metrics, scrape::metrics_doc),
        read("/", page::index, page::index_doc),
        read("/page/{file}", page::file, page::file_doc),
    ]
}

/// Serves [`routes`] below `prefix`. Blocking queries and streams end when the node stops.
fn router<S>(
    prefix: &str,
    node: &Node,
    store: &Arc<SqliteStore>,
    metrics: &Arc<Metrics>,
) -> Router<S> {
    let prefix = prefix.trim_end_matches('/');
    let mut router = Router::new().route(&format!("{prefix}/openapi.json"), get(openapi));
    for route in routes::<App>() {
        let handler = KnownParameters::of(route.doc).guard(route.handler);
        router = router.route(&format!("{prefix}{}", route.path), handler);
    }

    // The page's relative links need the trailing slash. A relative redirect works behind a proxy.
    if let Some((_, last)) = prefix.rsplit_once('/') {
        router = router.route(prefix, get(Redirect::temporary(&format!("./{last}/"))));
    }

    let budgets = Budgets::new(BLOCKED_READS_MAX, Arc::clone(metrics));
    let keep_suspects = false;
    let views = Arc::new(Views::new(keep_suspects, node));
    let stop = follow(node.clone(), Arc::clone(&views));
    router.with_state(App::new(
        node.clone(),
        Arc::clone(store),
        Arc::clone(metrics),
        Process::default(),
        views,
        budgets,
        stop,
    ))
}

/// Runs the background work of the routes: it keeps `views` current, and answers other members' requests to stop
/// reporting a removed service as down (*retirements*). The returned channel closes when the node stops.
fn follow(node: Node, views: Arc<Views>) -> watch::Receiver<()> {
    let (sender, receiver) = watch::channel(());
    let mut changes = node.changes();
    let retirements = retirement::serve(&node);

    spawn_boxed(async move {
        tokio::select! {
            () = retirements => {}
            () = views.follow(node) => {}
            // `changed` fails once the node has stopped.
            () = async { while changes.changed().await.is_ok() {} } => {}
            // The router was dropped, with the receiver. This task must end, or it would keep the node running.
            () = sender.closed() => {}
        }
    });
    receiver
}

async fn openapi() -> Result<Json<serde_json::Value>, ApiError> {
    let describe = |route: ReadRoute<App>| ("get", route.path, (route.doc)());
    let mut document = document(routes().into_iter().map(describe))?;
    // The paths are relative to the document, because the router may have any prefix.
    document["servers"] = serde_json::json!([{"url": "."}]);
    Ok(Json(document))
}

impl EmbeddedAgent {
    /// Returns a router that serves the web page at `prefix`, such as `/cluster` or `/`. Below it
    /// are `metrics`, `livez`, `readyz` and the read-only API for members and events. Add it to
    /// your own router with [`merge`](axum::Router::merge). Needs the feature `status`.
    ///
    /// The router checks neither credentials nor the `Host` header, and it shows tags and event
    /// payloads. Protect it with your own middleware. It keeps the node running, like any handle.
    ///
    /// # Panics
    /// If `prefix` is not a valid axum path, or if there is no tokio runtime.
    pub fn status_router<S>(&self, prefix: &str) -> Router<S> {
        router(prefix, self.node(), &self.store, &self.metrics)
    }
}
