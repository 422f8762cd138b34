//! `GET /v1/paths`: an on-demand test of UDP and TCP connectivity to other members.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::api;
use crate::daemon::http::budgets::Limit;
use crate::daemon::http::error::{ApiError, stopped};
use crate::daemon::http::openapi::Operation;
use crate::daemon::http::state::App;
use crate::json::thousandths;
use crate::node::{Snapshot, is_of_this_host};
use crate::protocol::{PathReport, PathsReport};

/// Runs one test and reports its results. `limit` bounds the requests that may wait for a test at once.
pub(crate) async fn show(
    State(app): State<App>,
    Extension(limit): Extension<Limit>,
) -> Result<Response, ApiError> {
    let _permit = app.budgets.hold(&limit)?;
    let report = tokio::select! {
        report = app.node.examine() => report.map_err(stopped)?,
        () = app.stopping() => return Err(stopping()),
    };

    let head = [(header::CACHE_CONTROL, HeaderValue::from_static("no-store"))];
    let snapshot = app.node.snapshot();
    let mut paths = api::Paths::new(&snapshot, &report);
    paths.rtt_max_ms = app.node.round_trip_max().await.ok().map(ms);
    // These are the members with which small TCP messages passed, but full-sized segments did not.
    let lost = app.node.lost_segments().await.map_err(stopped)?;
    paths.segments_lost = lost.iter().map(ToString::to_string).collect();

    // Each tested member's settings are listed beside this node's, so that the client can compare them.
    for (member, settings) in app.node.shared_settings().await.map_err(stopped)? {
        let settings = settings.iter().map(|(name, value)| (name.into(), value));
        let mut tested = paths.paths.iter_mut();
        if member == snapshot.local {
            paths.settings = settings.collect();
        } else if let Some(path) = tested.find(|path| path.member == member.as_str()) {
            path.settings = settings.collect();
        }
    }

    Ok((head, Json(paths)).into_response())
}

pub(crate) fn show_doc() -> Operation {
    Operation::new("getPaths", "Test connectivity to other members")
        .description(
            "Tests small and full-size UDP packets and TCP segments, and the return path. Each \
                      request tests up to 64 members, in rotation, and takes up to five seconds.",
        )
        .json::<api::Paths>(200, "The results.")
        .error(503, "Too many tests are running.")
}

fn stopping() -> ApiError {
    ApiError::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "this node is shutting down",
    )
}

impl api::Paths {
    fn new(snapshot: &Snapshot, report: &PathsReport) -> Self {
        let own = snapshot.members.iter().find(|member| member.local);
        let advertised = own.and_then(|member| member.address);
        api::Paths {
            others: report.others,
            advertised,
            advertised_here: advertised.and_then(|address| is_of_this_host(address.ip())),
            datagram_bytes: report.datagram_bytes,
            rtt_max_ms: None,
            paths: report.paths.iter().map(api::Path::new).collect(),
            segments_lost: Vec::new(),
            settings: BTreeMap::new(),
        }
    }
}

impl api::Path {
    pub(crate) fn new(path: &PathReport) -> Self {
        api::Path {
            member: path.member.to_string(),
            address: path.address,
            datagram_ms: path.datagram.map(ms),
            largest_bytes: path.largest_bytes,
            largest_answered: path.largest_answered,
            stream_ms: path.stream.map(ms),
            back: path.back,
            back_by_stream: path.back_by_stream,
            heard: path.heard,
            clock_ahead_s: path.clock_ahead,
            settings: BTreeMap::new(),
        }
    }
}

fn ms(length: Duration) -> f64 {
    thousandths(length.as_secs_f64() * 1000.0)
}
