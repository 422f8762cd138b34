//! `GET /livez` and `GET /readyz`: the status code is the answer, `?verbose` explains it.

use std::fmt::Write as _;
use std::net::SocketAddr;

use axum::extract::State;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::daemon::diagnostics::problems::conditions::Condition;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::query::{Parameters, parse_flag};
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::state::App;
use crate::node::Snapshot;
use crate::protocol::ClusterView;

const TEXT: [(HeaderName, HeaderValue); 2] = [
    (
        header::CONTENT_TYPE,
        HeaderValue::from_static("text/plain; charset=utf-8"),
    ),
    (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
];

/// The process runs and serves HTTP.
pub(crate) async fn live(query: Parameters) -> Result<Response, ApiError> {
    let body = if is_verbose(&query)? {
        "[+]process ok\nlivez check passed\n"
    } else {
        "ok\n"
    };
    Ok((TEXT, body).into_response())
}

pub(crate) fn live_doc() -> Operation {
    Operation::new("live", "Check liveness")
        .flag("verbose", "List each check as a line of text.")
        .response(200, "The process is running.")
        .content(200, "text/plain", string())
}

/// Succeeds while the node is part of a cluster.
pub(crate) async fn ready(State(app): State<App>, query: Parameters) -> Result<Response, ApiError> {
    let snapshot = app.sampled().await;
    let cause = Condition::unready(&snapshot).map(|condition| condition.message(&snapshot));
    let status = match cause {
        Some(_) => StatusCode::SERVICE_UNAVAILABLE,
        None => StatusCode::OK,
    };

    match (is_verbose(&query)?, cause) {
        (true, _) => Ok((status, TEXT, explain(&snapshot, app.process.dns)).into_response()),
        (false, Some(detail)) => Err(ApiError::new(status, detail)),
        (false, None) => Ok((TEXT, "ok\n").into_response()),
    }
}

pub(crate) fn ready_doc() -> Operation {
    Operation::new("ready", "Check readiness")
        .flag("verbose", "List each check as a line of text.")
        .response(200, "This node has joined and is not leaving.")
        .content(200, "text/plain", string())
        .error(503, "This node is not ready.")
        .content(503, "text/plain", string())
}

/// Whether `verbose` is set. An invalid value counts as true, because an error would fail an orchestrator's probe, and
/// could get the agent restarted.
fn is_verbose(query: &Parameters) -> Result<bool, ApiError> {
    Ok(parse_flag("verbose", query.one("verbose")?).unwrap_or(true))
}

/// The error for a lookup that this node cannot answer, because its view of the cluster is incomplete. The node may be
/// ready all the same. The error then says that it is isolated (`Contact`), or that it still lacks the whole member
/// table (`Cluster`).
pub(crate) fn not_ready(snapshot: &Snapshot) -> ApiError {
    let condition = Condition::unready(snapshot).unwrap_or(match snapshot.view() {
        ClusterView::Alone => Condition::Contact,
        _ => Condition::Cluster,
    });
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, condition.message(snapshot))
}

/// Lists every check as passed (`[+]`) or failed (`[-]`). At most one of them is the reason why the node is not ready.
/// The other failures are marked as not affecting readiness.
fn explain(snapshot: &Snapshot, dns: Option<SocketAddr>) -> String {
    let unready = Condition::unready(snapshot);
    let mut text = String::new();

    // Writing to a string cannot fail.
    for condition in Condition::ALL {
        let effect = match condition {
            _ if unready == Some(condition) => "",
            // Another process claims the same name, but this node has won the conflict.
            Condition::Name => " (does not affect readiness: this node keeps the name)",
            _ => " (does not affect readiness)",
        };
        let name = condition.name();
        let _ = if condition.fails(snapshot) {
            writeln!(text, "[-]{name} {}{effect}", condition.message(snapshot))
        } else {
            writeln!(text, "[+]{name} ok")
        };
    }

    if let Some(address) = dns {
        let _ = writeln!(text, "[+]dns {address}");
    }
    text.push_str(&explain_others(snapshot));

    text.push_str(if unready.is_none() {
        "readyz check passed\n"
    } else {
        "readyz check failed\n"
    });
    text
}

/// The convergence and reachability checks.
fn explain_others(snapshot: &Snapshot) -> String {
    let mut text = String::new();
    let agreement = &snapshot.agreement;
    let (sign, advice) = match (agreement.converged, agreement.laggards.is_empty()) {
        (true, _) => ('+', ""),
        (false, false) => (
            '-',
            "; /v1/agreement lists the rest (does not affect readiness)",
        ),
        // No known member lags behind, so this node's own view is what keeps it from converging.
        (false, true) => (
            '-',
            ", but this node's view may be incomplete; see the checks above (does not affect \
             readiness)",
        ),
    };
    let agree = agreement.agree;
    let alive = agreement.alive;
    let _ = writeln!(
        text,
        "[{sign}]agreement {agree} of {alive} members have the same table{advice}"
    );

    let _ = match snapshot.unreached.len() {
        0 if snapshot.node.isolated => writeln!(
            text,
            "[-]reachability this node cannot reach any member; check this host's network (does \
             not affect readiness)"
        ),
        0 => writeln!(text, "[+]reachability ok"),
        pairs => writeln!(
            text,
            "[-]reachability member pairs with connectivity problems: {pairs}; run `rumord \
             reachability` for details (does not affect readiness)"
        ),
    };
    text
}
