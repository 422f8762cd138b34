//! `GET /metrics`: the metrics in the Prometheus text format.

use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};

use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::state::App;

const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

pub(crate) async fn metrics(State(app): State<App>) -> Response {
    let kind = HeaderValue::from_static(METRICS_TYPE);
    let body = app.metrics.render(&*app.sampled().await);
    ([(header::CONTENT_TYPE, kind)], body).into_response()
}

pub(crate) fn metrics_doc() -> Operation {
    Operation::new("metrics", "Get metrics")
        .without_input()
        .response(200, "Metrics in the Prometheus text format.")
        .content(200, METRICS_TYPE, string())
}
