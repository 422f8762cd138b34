//! `GET /v1/agreement`: convergence of the members on this node's table.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};

use crate::api;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::permits::Pool;
use crate::daemon::http::problem::{Problem, too_many_blocked};
use crate::daemon::http::state::App;
use crate::node::Snapshot;

/// The upper limit for `wait`.
const WAIT_MAX: Duration = Duration::from_secs(10 * 60);
/// The default interval between convergence messages while a client is waiting.
const PAUSE_DEFAULT: Duration = Duration::from_millis(200);
/// The allowed range of that interval.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Reports convergence, optionally waiting for it.
pub(crate) async fn show(State(app): State<App>, query: Parameters) -> Result<Response, Problem> {
    query.allow(&["wait", "pause"])?;
    let pause = query.duration("pause")?.unwrap_or(PAUSE_DEFAULT);
    if !(PAUSE_MIN..=PAUSE_MAX).contains(&pause) {
        return Err(Problem::parameter(
            "pause",
            "expected a duration from 50ms to 1s",
        ));
    }
    let snapshot = match query.duration("wait")? {
        Some(wait) => converged(&app, wait.min(WAIT_MAX), pause).await?,
        None => app.sampled().await,
    };
    let head = [(header::CACHE_CONTROL, HeaderValue::from_static("no-store"))];
    Ok((head, Json(api::Agreement::new(&snapshot))).into_response())
}

pub(crate) fn show_doc() -> Operation {
    Operation::new("getAgreement", "Check or wait for convergence")
        .query(
            "wait",
            string(),
            "Block until all members have the same table, for at most this long (capped at 10m).",
        )
        .query(
            "pause",
            string(),
            "The interval between members' convergence messages while blocking: 50ms to 1s, \
             default 200ms.",
        )
        .json::<api::Agreement>(200, "The state of convergence.")
        .error(503, "There are too many blocking queries.")
}

/// Returns a snapshot once the cluster converges, `wait` elapses, or the node or server stops.
async fn converged(app: &App, wait: Duration, pause: Duration) -> Result<Arc<Snapshot>, Problem> {
    if app.node.snapshot().agreement.converged || wait.is_zero() {
        return Ok(app.sampled().await);
    }
    let _permit = app
        .permits
        .take(Pool::Blocked)
        .ok_or_else(|| too_many_blocked("wait"))?;
    let agreed = async {
        if let Ok(mut converged) = app.node.await_agreement(wait, pause).await {
            // An error means that the node has stopped.
            let _ = converged.wait_for(|converged| *converged).await;
        }
    };
    tokio::select! {
        () = agreed => {}
        () = tokio::time::sleep(wait) => {}
        () = app.stopping() => {}
    }
    Ok(app.sampled().await)
}
