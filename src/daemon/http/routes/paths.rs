//! `GET /v1/paths`: an on-demand test of UDP and TCP connectivity to other members.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::Operation;
use crate::daemon::http::permits::Pool;
use crate::daemon::http::problem::{Problem, stopped};
use crate::daemon::http::state::App;
use crate::daemon::json::thousandths;
use crate::node::{Snapshot, is_of_this_host};
use crate::protocol::{PathReport, PathsReport};

/// The results of a connectivity test.
#[derive(Serialize, ToSchema)]
#[schema(as = Paths)]
struct PathsJson<'a> {
    /// The number of other active members.
    others: usize,
    /// This node's advertised address.
    #[schema(value_type = Option<String>, required)]
    advertised: Option<SocketAddr>,
    /// Whether a local interface has the advertised address. Null if unknown.
    #[schema(required)]
    advertised_here: Option<bool>,
    /// The largest UDP payload that this node sends.
    datagram_bytes: usize,
    /// The members tested, sorted by name.
    paths: Vec<PathJson<'a>>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Path)]
struct PathJson<'a> {
    member: &'a str,
    #[schema(value_type = String)]
    address: SocketAddr,
    /// The round-trip time of a small UDP packet. Null if there was no reply.
    #[schema(required)]
    datagram_ms: Option<f64>,
    /// The largest UDP payload that reached the member, or 0 if none did.
    largest_bytes: usize,
    /// Whether a full-size packet got a full-size reply.
    largest_answered: bool,
    /// The TCP round-trip time, including connection setup. Null if there was no reply.
    #[schema(required)]
    stream_ms: Option<f64>,
    /// Whether the member reached this node's advertised address over UDP.
    back: bool,
    /// Whether it did so over TCP. Null if the member's version cannot test this.
    #[schema(required)]
    back_by_stream: Option<bool>,
    /// Whether any UDP packet arrived from the member during the test.
    heard: bool,
    /// Seconds by which the member's clock is ahead of this node's. Null if unknown.
    #[schema(required)]
    clock_ahead_s: Option<i32>,
}

pub(crate) async fn show(State(app): State<App>, query: Parameters) -> Result<Response, Problem> {
    query.allow(&[])?;
    let _permit = app.permits.take(Pool::Diagnoses).ok_or_else(|| {
        let detail = "too many connectivity tests are running; retry later";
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

pub(crate) fn show_doc() -> Operation {
    Operation::new("getPaths", "Test connectivity to other members")
        .description(
            "Tests small and full-size UDP packets, TCP and the return path. Each \
                      request tests up to 64 members, in rotation, and takes up to five seconds.",
        )
        .json::<PathsJson<'_>>(200, "The results.")
        .error(503, "Too many tests are running.")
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
