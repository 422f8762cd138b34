//! `GET /v1/reachability`: connectivity problems between members, and their likely causes.

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};

use super::problems;
use crate::api;
use crate::api::ProblemKind;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::openapi::Operation;
use crate::daemon::http::state::App;
use crate::node::Snapshot;

pub(crate) async fn show(State(app): State<App>) -> Result<Response, ApiError> {
    let snapshot = app.sampled().await;
    let head = [(header::CACHE_CONTROL, HeaderValue::from_static("no-store"))];
    let failures = problems::of_members(&app, &snapshot).await.into_iter();
    let partitions = failures.filter(|problem| problem.kind() == Some(ProblemKind::Partition));
    let body = api::Reachability {
        pairs: snapshot
            .unreached
            .iter()
            .map(api::UnreachablePair::new)
            .collect(),
        isolated: snapshot.node.isolated,
        failed_together: partitions.flat_map(|problem| problem.members).collect(),
    };
    Ok((head, Json(body)).into_response())
}

pub(crate) fn show_doc() -> Operation {
    Operation::new(
        "getReachability",
        "List connectivity problems between members",
    )
    .json::<api::Reachability>(200, "The affected pairs and likely causes.")
}

impl api::PairCounts {
    pub(crate) fn new(snapshot: &Snapshot) -> Self {
        api::PairCounts {
            datagram: snapshot.unreached_by_datagram(),
            stream: snapshot.unreached_by_stream(),
        }
    }
}
