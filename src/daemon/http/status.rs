//! The web page and the read-only API, as a router for an embedding program's own server.

use std::sync::Arc;

use axum::response::Redirect;
use axum::routing::get;
use axum::{Json, Router};
use tokio::sync::watch;

use super::access::{Hosts, Writes};
use super::openapi::document;
use super::page;
use super::permits::Permits;
use super::problem::Problem;
use super::route::Route;
use super::routes::events::stream::STREAMS_MAX;
use super::routes::{
    events, explain, health, local, members, reachability, ring, scrape, services,
};
use super::state::App;
use crate::daemon::services::Views;
use crate::daemon::store::SqliteStore;
use crate::daemon::telemetry::Metrics;
use crate::node::Node;

/// Maximum number of concurrent blocking queries.
const BLOCKED_READS_MAX: usize = 4096;

/// The routes that only read local state. The agent serves them too.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/services", services::list, services::list_doc),
        Route::get("/v1/members", members::list, members::list_doc),
        Route::get("/v1/members/{name}", members::one, members::one_doc),
        Route::get(
            "/v1/members/{name}/explain",
            explain::show,
            explain::show_doc,
        ),
        Route::get("/v1/events", events::list, events::list_doc),
        Route::get("/v1/events/{id}", events::one, events::one_doc),
        Route::get("/v1/self", local::show, local::show_doc),
        Route::get(
            "/v1/reachability",
            reachability::show,
            reachability::show_doc,
        ),
        Route::get("/v1/ring/{*key}", ring::show, ring::show_doc),
        Route::get("/livez", health::live, health::live_doc),
        Route::get("/readyz", health::ready, health::ready_doc),
        Route::get("/metrics", scrape::metrics, scrape::metrics_doc),
        Route::get("/", page::index, page::index_doc),
        Route::get("/page/{file}", page::file, page::file_doc),
    ]
}

/// Serves [`routes`] below `prefix`. Blocking queries and streams end when the node stops.
pub(in crate::daemon) fn router<S>(
    prefix: &str,
    node: &Node,
    store: &Arc<SqliteStore>,
    metrics: &Arc<Metrics>,
) -> Router<S> {
    let prefix = prefix.trim_end_matches('/');
    let mut router = Router::new().route(&format!("{prefix}/openapi.json"), get(openapi));
    for route in routes() {
        router = router.route(&format!("{prefix}{}", route.path), route.handler);
    }
    // The page's relative links need the trailing slash. A relative redirect works behind a proxy.
    if let Some((_, last)) = prefix.rsplit_once('/') {
        router = router.route(prefix, get(Redirect::temporary(&format!("./{last}/"))));
    }
    let permits = Permits::new(BLOCKED_READS_MAX, STREAMS_MAX, Arc::clone(metrics));
    router.with_state(App {
        #[cfg(feature = "locks")]
        locks: None,
        node: Arc::new(node.clone()),
        store: Arc::clone(store),
        metrics: Arc::clone(metrics),
        writes: Writes::Off,
        #[cfg(feature = "daemon")]
        credentials: Arc::default(),
        dns: None,
        hosts: Hosts::Any,
        #[cfg(feature = "daemon")]
        registry: super::state::empty_registry(Arc::new(node.clone())),
        views: Arc::new(Views::new(false, node.services.clone())),
        tables: Arc::default(),
        #[cfg(feature = "daemon")]
        responses: Arc::default(),
        permits: Arc::new(permits),
        working: Arc::default(),
        stop: closed_when_stopped(node),
    })
}

fn closed_when_stopped(node: &Node) -> watch::Receiver<()> {
    let (sender, receiver) = watch::channel(());
    // A clone of the handle would keep the node running.
    let mut changes = node.changes();
    tokio::spawn(async move {
        while changes.changed().await.is_ok() {}
        drop(sender);
    });
    receiver
}

async fn openapi() -> Result<Json<serde_json::Value>, Problem> {
    let describe = |route: Route| (route.method, route.path, route.operation());
    let mut document = document(routes().into_iter().map(describe))?;
    document["servers"] = serde_json::json!([{"url": "."}]);
    Ok(Json(document))
}
