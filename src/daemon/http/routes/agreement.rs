//! `GET /v1/agreement`: convergence of the members on this node's table.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::permits::Pool;
use crate::daemon::http::problem::{Problem, too_many_blocked};
use crate::daemon::http::state::App;
use crate::daemon::http::table::json::fingerprint;
use crate::daemon::json::millis;
use crate::node::Snapshot;

/// The upper limit for `wait`.
const WAIT_MAX: Duration = Duration::from_secs(10 * 60);
/// The default interval between convergence messages while a client is waiting.
const PAUSE_DEFAULT: Duration = Duration::from_millis(200);
/// The allowed range of that interval.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Convergence of the members on this node's table.
#[derive(Serialize, ToSchema)]
#[schema(as = Agreement)]
pub(crate) struct AgreementJson<'a> {
    /// Alive and suspect members, including this node and members that are shown as dead only
    /// because it is isolated.
    alive: usize,
    /// Reachable members known to have held a table identical to this node's.
    agree: usize,
    /// The names of the remaining members, sorted.
    laggards: Vec<&'a str>,
    /// Whether there are no laggards and this node is ready and connected. Another member may still
    /// hold a newer update.
    converged: bool,
    /// Time since this node's table last changed.
    stable_for_ms: u64,
    /// The fingerprint of this node's table.
    #[schema(pattern = "^[0-9a-f]{16}$")]
    fingerprint: String,
    laggard_ages: Vec<LaggardJson<'a>>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Laggard)]
struct LaggardJson<'a> {
    name: &'a str,
    /// Time since the member last sent its fingerprint directly to this node. Null if it never has.
    #[schema(required)]
    heard_ms_ago: Option<u64>,
}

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
    Ok((head, Json(AgreementJson::new(&snapshot))).into_response())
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
        .json::<AgreementJson<'_>>(200, "The state of convergence.")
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

impl<'a> AgreementJson<'a> {
    pub(crate) fn new(snapshot: &'a Snapshot) -> Self {
        let agreement = &snapshot.agreement;
        let laggards = || agreement.laggards.iter();
        AgreementJson {
            alive: agreement.alive,
            agree: agreement.agree,
            laggards: laggards().map(|laggard| laggard.name.as_str()).collect(),
            converged: agreement.converged,
            stable_for_ms: millis(snapshot.stable_for()),
            fingerprint: fingerprint(snapshot),
            laggard_ages: laggards()
                .map(|laggard| LaggardJson {
                    name: laggard.name.as_str(),
                    heard_ms_ago: laggard.heard.map(millis),
                })
                .collect(),
        }
    }
}
