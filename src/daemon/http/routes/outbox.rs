//! `/v1/outbox`: pending and failed deliveries to handlers and webhooks.
//!
//! A delivery is called a *call* in the code. It is *waiting* while it will be attempted again, and *parked* once it
//! has failed for good. A *redrive* queues it again.

use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;

use crate::api;
use crate::daemon::diagnostics::history::Audit;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::body::EmptyBody;
use crate::daemon::http::extract::path::path_id;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, integer};
use crate::daemon::http::state::App;
use crate::json::timestamp;
use crate::store::outbox::{CallCursor, CallView, Calls, Redriven};

const LIST: &str = "/v1/outbox";
/// The default and maximum page size.
const LIMIT_MAX: u64 = 1000;

const PARKED: &str = "parked";
const WAITING: &str = "waiting";

const fn state(parked: bool) -> &'static str {
    if parked { PARKED } else { WAITING }
}

impl From<CallView> for api::Call {
    fn from(call: CallView) -> Self {
        api::Call {
            id: call.id,
            target: call.target,
            event: call.event,
            state: state(call.parked).into(),
            attempts: call.attempts,
            due: (!call.parked).then(|| timestamp(call.due)),
            error: call.error,
            created: timestamp(call.created),
        }
    }
}

/// Parses a cursor such as `parked-17`.
fn cursor(text: &str) -> Option<CallCursor> {
    let (word, id) = text.split_once('-')?;
    let parked = [true, false]
        .into_iter()
        .find(|&parked| state(parked) == word)?;
    let id = id.parse().ok()?;
    Some(CallCursor { parked, id })
}

/// Lists the deliveries, parked ones first.
pub(crate) async fn list(State(app): State<App>, query: Parameters) -> Result<Response, ApiError> {
    let wrong = || ApiError::parameter("after", "expected the next field of the previous page");
    let after = query.one("after")?;
    let after = after
        .map(|text| cursor(text).ok_or_else(wrong))
        .transpose()?;
    let limit = query.integer("limit")?.unwrap_or(LIMIT_MAX).min(LIMIT_MAX);
    let calls = app.store.list_calls(after, limit as usize).await;
    let calls = calls.map_err(|_| no_store())?;
    let is_full_page = calls.len() as u64 == limit;
    let last = if is_full_page { calls.last() } else { None };
    let json = api::Calls {
        next: last.map(|last| format!("{}-{}", state(last.parked), last.id)),
        calls: calls.into_iter().map(api::Call::from).collect(),
    };
    Ok(([(header::CACHE_CONTROL, "no-store")], Json(json)).into_response())
}

pub(crate) fn list_doc() -> Operation {
    Operation::new(
        "listCalls",
        "List pending and failed handler and webhook deliveries",
    )
    .query(
        "after",
        json!({"type": "string", "pattern": "^(parked|waiting)-[0-9]+$"}),
        "The `next` field of the previous page.",
    )
    .query(
        "limit",
        json!({"type": "integer", "minimum": 0, "default": LIMIT_MAX}),
        "The page size, capped at 1000.",
    )
    .json::<api::Calls>(200, "The deliveries, parked ones first.")
    .error(503, "The store is unavailable.")
}

/// Retries a delivery and resets its attempt count.
pub(crate) async fn redrive(
    State(app): State<App>,
    path: Result<Path<String>, PathRejection>,
    audit: Audit,
) -> Result<Response, ApiError> {
    let id = path_id(path, LIST)?;
    match app.store.redrive_call(id).await.map_err(|_| no_store())? {
        Redriven::Again(call) => {
            audit.record(&format!("retried delivery {id}"));
            Ok((StatusCode::ACCEPTED, Json(api::Call::from(call))).into_response())
        }
        Redriven::Unknown => Err(unknown(id)),
        Redriven::NoTarget(target) => {
            let detail = format!(
                "delivery {id} is for {target:?}, which is no longer configured; restore it and \
                 reload the agent (SIGHUP)"
            );
            Err(ApiError::new(StatusCode::CONFLICT, detail))
        }
    }
}

pub(crate) fn redrive_doc() -> Operation {
    Operation::new("redriveCall", "Retry a delivery")
        .path("id", integer(1), "The delivery id.")
        .error(404, "There is no such delivery.")
        .optional_body::<EmptyBody>()
        .json::<api::Call>(202, "The delivery was queued and its attempts reset.")
        .error(409, "The handler or webhook is no longer configured.")
}

/// Discards a delivery.
pub(crate) async fn discard(
    State(app): State<App>,
    path: Result<Path<String>, PathRejection>,
    audit: Audit,
) -> Result<Response, ApiError> {
    let id = path_id(path, LIST)?;
    if app.store.discard_call(id).await.map_err(|_| no_store())? {
        audit.record(&format!("discarded delivery {id}"));
        Ok(StatusCode::NO_CONTENT.into_response())
    } else {
        Err(unknown(id))
    }
}

pub(crate) fn discard_doc() -> Operation {
    Operation::new("discardCall", "Discard a delivery")
        .description("An attempt in progress is not retried.")
        .path("id", integer(1), "The delivery id.")
        .error(404, "There is no such delivery.")
        .response(204, "The delivery was discarded.")
}

fn unknown(id: u64) -> ApiError {
    let detail = format!("no delivery {id} in the outbox; GET {LIST} lists the deliveries");
    ApiError::new(StatusCode::NOT_FOUND, detail)
}

fn no_store() -> ApiError {
    let detail = "the store is unavailable; see /readyz?verbose";
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, detail)
}
