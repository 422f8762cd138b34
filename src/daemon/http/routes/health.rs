//! `GET /livez` and `GET /readyz`: the status code is the answer, `?verbose` explains it.

use std::fmt::Write as _;
use std::net::SocketAddr;

use axum::extract::State;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::problem::Problem;
use crate::daemon::http::state::App;
use crate::member::Status;
use crate::node::{Readiness, Snapshot};
use crate::protocol::ClusterView;

const TEXT: [(HeaderName, HeaderValue); 2] = [
    (
        header::CONTENT_TYPE,
        HeaderValue::from_static("text/plain; charset=utf-8"),
    ),
    (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
];

const JOINING: &str = "this node has not joined a cluster yet and keeps retrying; check the join \
                       addresses and that an agent is running at one of them, with the same \
                       cluster name and key";
const CLOCK_AHEAD: &str = "this node's generation is more than a day ahead of its seed's clock, \
                           so the join was refused; set the clock that is wrong. If it was this \
                           host's, restart the agent with an empty data directory";
const LEAVING: &str = "this node is leaving or has left; start the agent again to rejoin";
const FORGOTTEN: &str = "this node was removed from the cluster (rumord forget); to rejoin, \
                         restart the agent or run rumord join ADDRESS";
const ISOLATED: &str = "no contact with the rest of the cluster; check this host's network (UDP and \
                        TCP), or run `rumord forget --force NAME` for each member that \
                        is gone for good";

const EVICTED: &str = "this node was evicted for heavy packet loss and will rejoin once its \
                       probes succeed, after a minute at the earliest; check this host's network \
                       (does not affect readiness)";

const RETURNING: &str = "this node has restarted and is still reconnecting to its previous \
                         peers; retry in a few seconds";

/// The process runs and serves HTTP.
pub(crate) async fn live(query: Parameters) -> Result<Response, Problem> {
    query.allow(&["verbose"])?;
    let body = match query.one("verbose")? {
        Some(_) => "[+]process ok\nlivez check passed\n",
        None => "ok\n",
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
pub(crate) async fn ready(State(app): State<App>, query: Parameters) -> Result<Response, Problem> {
    query.allow(&["verbose"])?;
    let snapshot = app.sampled().await;
    let cause = cause(&snapshot);
    let status = match cause {
        Some(_) => StatusCode::SERVICE_UNAVAILABLE,
        None => StatusCode::OK,
    };
    match (query.one("verbose")?, cause) {
        (Some(_), _) => Ok((status, TEXT, explain(&snapshot, app.process.dns)).into_response()),
        (None, Some(detail)) => Err(Problem::new(status, detail)),
        (None, None) => Ok((TEXT, "ok\n").into_response()),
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

/// The error for a node whose view of the cluster is incomplete.
pub(crate) fn not_ready(snapshot: &Snapshot) -> Problem {
    let detail = cause(snapshot).unwrap_or_else(|| match snapshot.view() {
        ClusterView::Alone => ISOLATED.into(),
        _ => RETURNING.into(),
    });
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail)
}

/// Why the node is not ready.
fn cause(snapshot: &Snapshot) -> Option<String> {
    match snapshot.node.readiness {
        Readiness::Joining => Some(JOINING.into()),
        Readiness::ClockAhead => Some(CLOCK_AHEAD.into()),
        Readiness::Conflict => Some(conflict(snapshot)),
        Readiness::Ready => None,
        Readiness::Leaving => Some(LEAVING.into()),
        Readiness::Forgotten => Some(FORGOTTEN.into()),
    }
}

/// Describes a name conflict and its remedy.
fn conflict(snapshot: &Snapshot) -> String {
    let place = |address: Option<SocketAddr>| match address {
        Some(address) => format!("at {address}"),
        None => "at an unknown address".to_owned(),
    };
    let own = snapshot.members.iter().find(|member| member.local);
    let here = place(own.and_then(|member| member.address));
    let there = place(snapshot.node.rival.and_then(|rival| rival.address));
    let name = &snapshot.local;
    let copied = snapshot.node.rival.map(|rival| rival.node_id) == Some(snapshot.node.node_id);
    let remedy = match copied {
        true => "they share one identity, so empty the copied --data-dir or stop one process",
        false => "give one of them another --name or stop it",
    };
    format!(
        "two processes are called {name}, this one {here} and one {there}; {remedy}. The \
         conflict is rechecked periodically, or immediately by `rumord join`"
    )
}

pub(super) fn explain(snapshot: &Snapshot, dns: Option<SocketAddr>) -> String {
    let node = &snapshot.node;
    let readiness = node.readiness;
    let only = |wrong: Readiness| cause(snapshot).filter(|_| readiness == wrong);
    let name = node.rival.map(|rival| match rival.prevails {
        true => conflict(snapshot),
        false => {
            let reason = conflict(snapshot);
            format!("{reason} (does not affect readiness: this node keeps the name)")
        }
    });
    let in_view = |view, reason| {
        (snapshot.view() == view).then(|| format!("{reason} (does not affect readiness)"))
    };
    let mut own = snapshot.members.iter().filter(|member| member.local);
    let evicted = own.any(|member| member.status == Status::Dead);
    let checks = [
        ("join", only(Readiness::Joining)),
        ("clock", only(Readiness::ClockAhead)),
        ("name", name),
        ("serving", only(Readiness::Leaving)),
        ("membership", only(Readiness::Forgotten)),
        ("cluster", in_view(ClusterView::Searching, RETURNING)),
        ("contact", in_view(ClusterView::Alone, ISOLATED)),
        ("network", evicted.then(|| EVICTED.to_owned())),
    ];
    let store = node.store.failure.as_ref();
    let mut text = String::new();
    // Writing to a string cannot fail.
    for (name, reason) in checks {
        let _ = match reason {
            Some(reason) => writeln!(text, "[-]{name} {reason}"),
            None => writeln!(text, "[+]{name} ok"),
        };
    }
    let _ = match store {
        Some(reason) => writeln!(
            text,
            "[-]store the data directory cannot be written ({reason}), so the node is serving \
             from memory; free space or repair the disk (does not affect readiness)"
        ),
        None => writeln!(text, "[+]store ok"),
    };
    if let Some(address) = dns {
        let _ = writeln!(text, "[+]dns {address}");
    }
    text.push_str(&explain_others(snapshot));
    text.push_str(if cause(snapshot).is_none() {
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
        (false, true) => (
            '-',
            ", but this node's view may be incomplete; see the checks above (does not affect \
             readiness)",
        ),
    };
    let (agree, alive) = (agreement.agree, agreement.alive);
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
