//! `POST /v1/events`: sends an event to all members.

use axum::extract::{Extension, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use serde::Deserialize;
use utoipa::ToSchema;

use crate::api;
use crate::api::schema;
use crate::daemon::http::budgets::held::Charge;
use crate::daemon::http::budgets::work;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::body::RequiredBody;
use crate::daemon::http::extract::values;
use crate::daemon::http::middleware::idempotency::{is_final, respond};
use crate::daemon::http::middleware::parameters::KnownParameters;
use crate::daemon::http::openapi::{Operation, headers};
use crate::daemon::http::state::App;
use crate::json::delivery;
use crate::member::{Delivery, EVENT_PAYLOAD_BYTES_MAX, EventError, EventName};
use crate::node::{Draft, Place, Readiness};
use crate::store::digest::event_key;
use crate::store::{Answer, Keyed, Outcome, Post, Verdict};
use crate::telemetry::counters::KeyOutcome;
use crate::util::task::spawn_boxed;

/// `Retry-After` for a full backlog.
const FULL_RETRY_SECONDS: u32 = 1;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct EventBody {
    /// At most 128 bytes, without control characters.
    #[schema(min_length = 1, max_length = 128)]
    name: String,
    /// A string, or any other JSON value, which is delivered as its source text. At most 65536
    /// bytes.
    #[serde(default, deserialize_with = "values::optional_text")]
    #[schema(value_type = Option<Value>)]
    pub(crate) payload: Option<String>,
    /// A binary payload of at most 65536 bytes, in place of `payload`.
    #[schema(content_encoding = "base64")]
    pub(crate) payload_base64: Option<String>,
    #[schema(value_type = Option<schema::Delivery>, default = "at-least-once")]
    delivery: Option<String>,
}

/// Stores the event and responds. It is gossiped afterwards.
///
/// `keyed` is present if the request has an idempotency key. The store records that key in the same transaction as the
/// event. `known` lists the query parameters that the route accepts.
pub(crate) async fn publish(
    State(app): State<App>,
    Extension(known): Extension<KnownParameters>,
    uri: Uri,
    keyed: Option<Extension<Keyed>>,
    charge: Option<Extension<Charge>>,
    body: Result<RequiredBody<EventBody>, ApiError>,
) -> Response {
    let keyed = keyed.map(|Extension(keyed)| keyed);
    // Errors are not returned at once. With an idempotency key they go to the store, which records them, or replays the
    // response to an earlier request with that key.
    let given = known.check(&uri).and(body);
    let draft = given.and_then(|RequiredBody(body)| draft(&app, body, keyed.as_ref()));
    let place = match &draft {
        Ok(draft) => reserve_place(&app, draft.payload.len()),
        // An invalid request reserves no room in the backlog. `Post` needs a value all the same, but the client gets
        // the error in `draft`, never this one.
        Err(_) => Err(not_ready()),
    };

    let is_keyed = keyed.is_some();
    let post = Post {
        keyed,
        draft: draft.map_err(|error| error.into_answer()),
        place: place.map_err(|error| error.into_answer()),
        render,
    };

    // Without a key, there is nothing to store for an invalid request.
    if !is_keyed && let Err(answer) = &post.draft {
        return respond(&app, Outcome::Done(answer.clone()));
    }

    // The store keeps the payload in its queue even if the client disconnects. A task of its own therefore holds the
    // request's `charge`, its share of the memory budget.
    let owner = app.clone();
    let stored = spawn_boxed(async move {
        let _charge = charge;
        owner.store.post(post).await
    });
    let Ok(outcome) = stored.await else {
        return work::interrupted().into_response();
    };

    match &outcome {
        // `respond` counts the other outcomes of a key, but not a first execution.
        Outcome::Done(answer) if is_keyed => app.metrics.counter(key_outcome(answer)).increment(1),
        // Without a key, only the store's queue can be full, whereas `respond` would blame the table of keys.
        Outcome::Full if !is_keyed => return busy().into_response(),
        _ => {}
    }
    respond(&app, outcome)
}

pub(crate) fn publish_doc() -> Operation {
    Operation::new("publishEvent", "Send an event to all members")
        .description(
            "The event is in this node's log, and in its data directory, before the \
                      response is sent. An at-least-once event is retried until every alive \
                      member acknowledges it, and is retained for dead members; GET \
                      /v1/events/{id} shows the progress. An at-most-once event is gossiped a \
                      limited number of times and may be missed. Every node logs one origin's \
                      events in sequence order. With an Idempotency-Key, the uid derives from the \
                      cluster, principal and key, so sending the request to two nodes creates one \
                      event; each node returns 201 once. If two nodes concurrently accept \
                      different events with one key, the earlier one wins (by their clocks, then \
                      by origin). A node that sees both appends a conflict event, and \
                      answers the losing request with 422.",
        )
        .body::<EventBody>()
        .json::<api::Published>(201, "The event was stored.")
        .json::<api::Published>(200, "The event was already sent with this key.")
        .header(&[200, 201], headers::LOCATION)
        .error(429, "Too many events are pending. Nothing was stored.")
        .error(503, "This node is not ready. Nothing was stored.")
}

/// The metric label for the outcome of a request with a key. A final answer is stored for retries. After any other,
/// such as 429, the key is abandoned, so that a retry runs again.
fn key_outcome(answer: &Answer) -> KeyOutcome {
    if StatusCode::from_u16(answer.status).is_ok_and(is_final) {
        KeyOutcome::Executed
    } else {
        KeyOutcome::Abandoned
    }
}

/// Validates the body.
fn draft(app: &App, body: EventBody, keyed: Option<&Keyed>) -> Result<Draft, ApiError> {
    let wrong = |error: EventError| {
        let status = match error {
            EventError::LargePayload(_) => StatusCode::PAYLOAD_TOO_LARGE,
            _ => StatusCode::BAD_REQUEST,
        };
        ApiError::new(status, error.to_string())
    };

    let payload = payload(body.payload, body.payload_base64)?;
    if payload.len() > EVENT_PAYLOAD_BYTES_MAX {
        return Err(wrong(EventError::LargePayload(payload.len())));
    }

    let cluster = &app.node.snapshot().cluster;
    Ok(Draft {
        delivery: match &body.delivery {
            Some(word) => delivery(&word.to_ascii_lowercase().replace('_', "-"))
                .ok_or_else(|| unknown_delivery(word))?,
            None => Delivery::AtLeastOnce,
        },
        key: keyed.map(|keyed| event_key(cluster, &keyed.scope, &keyed.key)),
        name: EventName::new(&body.name).map_err(wrong)?,
        payload,
    })
}

pub(crate) fn payload(text: Option<String>, base64: Option<String>) -> Result<Vec<u8>, ApiError> {
    let refuse = |detail: String| ApiError::new(StatusCode::BAD_REQUEST, detail);
    match (text, base64) {
        (Some(_), Some(_)) => Err(refuse(
            "payload and payload_base64 are both given; keep one".into(),
        )),
        (Some(text), None) => Ok(text.into()),
        (None, Some(base64)) => BASE64
            .decode(base64.split_ascii_whitespace().collect::<String>())
            .map_err(|error| refuse(format!("payload_base64 is not valid base64: {error}"))),
        (None, None) => Ok(Vec::new()),
    }
}

fn unknown_delivery(word: &str) -> ApiError {
    let detail = format!("invalid delivery {word:?}: expected at-least-once or at-most-once");
    ApiError::new(StatusCode::BAD_REQUEST, detail)
}

/// Reserves room in the backlog of events that wait to be sent or acknowledged, so that backpressure applies before
/// anything is stored.
fn reserve_place(app: &App, bytes: usize) -> Result<Place, ApiError> {
    if app.node.snapshot().node.readiness != Readiness::Ready {
        return Err(not_ready());
    }
    let backlog = app.node.backlog();
    match backlog.enter(bytes) {
        Some(place) => Ok(place),
        None if backlog.is_closed() => Err(not_ready()),
        None => Err(busy()),
    }
}

fn busy() -> ApiError {
    let detail = "too many events are waiting to be sent or acknowledged; retry in a second";
    ApiError::new(StatusCode::TOO_MANY_REQUESTS, detail).with_retry_after(FULL_RETRY_SECONDS)
}

fn not_ready() -> ApiError {
    let detail = "this node is not part of the cluster; see /readyz?verbose";
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, detail)
}

/// Builds the response that is sent and stored.
fn render(verdict: &Verdict) -> Answer {
    let accepted = match verdict {
        Verdict::Accepted(accepted) => accepted,
        Verdict::KeyReused => return Answer::key_reused(),
    };
    let published = api::Published {
        uid: accepted.uid.to_string(),
        id: accepted.id,
        origin: accepted.origin.to_string(),
        origin_generation: accepted.generation.0,
        sequence: accepted.sequence,
    };
    Answer {
        status: StatusCode::CREATED.as_u16(),
        headers: vec![
            ("content-type".into(), "application/json".into()),
            ("location".into(), format!("/v1/events/{}", accepted.id)),
        ],
        // Plain fields always serialize.
        body: serde_json::to_vec(&published).unwrap_or_default(),
    }
}
