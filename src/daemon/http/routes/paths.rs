//! `GET /v1/paths`: how members answer when they are asked by every way, now.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::problem::{Problem, stopped};
use crate::daemon::http::state::App;
use crate::daemon::json::thousandths;
use crate::node::{Snapshot, is_of_this_host};
use crate::protocol::{PathReport, PathsReport};

#[derive(Serialize)]
struct PathsJson<'a> {
    /// Active members beside this one; of many some are asked, and others the next time.
    others: usize,
    /// What this node tells others as its address.
    advertised: Option<SocketAddr>,
    /// Whether an interface of its host has that; null where the system does not say.
    advertised_here: Option<bool>,
    /// Bytes of the largest datagram that this node sends.
    datagram_bytes: usize,
    /// Those asked, sorted by name.
    paths: Vec<PathJson<'a>>,
}

#[derive(Serialize)]
struct PathJson<'a> {
    member: &'a str,
    address: SocketAddr,
    /// Round trip of a short datagram; null without an answer.
    datagram_ms: Option<f64>,
    /// Bytes of the largest datagram that reached it.
    largest_bytes: usize,
    /// Whether the largest was answered by as large a one.
    largest_answered: bool,
    /// Round trip over a stream; null without an answer.
    stream_ms: Option<f64>,
    /// Whether it reached this node by datagram, where that says that it is.
    back: bool,
    /// The same by stream; null where its version cannot tell.
    back_by_stream: Option<bool>,
    /// Whether any datagram of it came meanwhile.
    heard: bool,
    /// How many seconds its clock is ahead; null where it did not say.
    clock_ahead_s: Option<i32>,
}

/// Asks, and says how they answered.
pub(crate) async fn show(State(app): State<App>, query: Parameters) -> Result<Response, Problem> {
    query.allow(&[])?;
    let _place = app.blocked.try_acquire().map_err(|_| {
        let detail = "too many blocking queries; retry later";
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    })?;
    let report = tokio::select! {
        report = app.node.examine() => report.map_err(stopped)?,
        () = app.stopping() => return Err(stopping()),
    };
    let head = [(header::CACHE_CONTROL, HeaderValue::from_static("no-store"))];
    let snapshot = app.node.snapshot();
    Ok((head, Json(PathsJson::new(&snapshot, &report))).into_response())
}

fn stopping() -> Problem {
    Problem::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "this node is shutting down",
    )
}

impl<'a> PathsJson<'a> {
    fn new(snapshot: &Snapshot, report: &'a PathsReport) -> Self {
        let own = snapshot.members.iter().find(|member| member.local);
        let advertised = own.and_then(|member| member.address);
        PathsJson {
            others: report.others,
            advertised,
            advertised_here: advertised.and_then(|address| is_of_this_host(address.ip())),
            datagram_bytes: report.datagram_bytes,
            paths: report.paths.iter().map(PathJson::new).collect(),
        }
    }
}

impl<'a> PathJson<'a> {
    fn new(path: &'a PathReport) -> Self {
        let ms = |length: Duration| thousandths(length.as_secs_f64() * 1000.0);
        PathJson {
            member: path.member.as_str(),
            address: path.address,
            datagram_ms: path.datagram.map(ms),
            largest_bytes: path.largest_bytes,
            largest_answered: path.largest_answered,
            stream_ms: path.stream.map(ms),
            back: path.back,
            back_by_stream: path.back_by_stream,
            heard: path.heard,
            clock_ahead_s: path.clock_ahead,
        }
    }
}
