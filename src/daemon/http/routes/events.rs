//! `GET /v1/events` and `GET /v1/events/{id}`: the log, a page at a time or as a live stream.
//!
//! The ids of the entries increase, and the *head* is the latest. A client's *cursor* is the id after which it reads.
//! Each page gives the cursor for the following read as `next`.

pub(crate) mod filter;
pub(crate) mod publish;
pub(super) mod stream;

use std::time::Duration;

use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Extension, Path, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;

use self::filter::{EventFilter, HeldPage};
use self::stream::reason;
use crate::api;
use crate::daemon::http::budgets::Limit;
use crate::daemon::http::budgets::work::Lane;
use crate::daemon::http::caller::Caller;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::path::path_id;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, integer, string};
use crate::daemon::http::render::SMALL_BYTES;
use crate::daemon::http::state::App;
use crate::member::{EventRange, EventRef, NodeName};
use crate::node::{LogEntry, Logged, Lookup, Page};
use crate::protocol::DeliveryState;
use crate::store::Unreadable;

/// Default and maximum page size.
const LIMIT_DEFAULT: u64 = 100;
const LIMIT_MAX: u64 = 1000;
/// Upper limit for the `wait` parameter.
const WAIT_MAX: Duration = Duration::from_mins(10);

/// The cost of preparing an entry for encoding, in steps of the meter that bounds a request's processor time.
const STEPS_PER_ENTRY: usize = 64;
/// The typical size of an encoded entry without its payload.
const ENTRY_BYTES: usize = 512;

/// The header with which an SSE client resumes.
const LAST_EVENT_ID: &str = "last-event-id";

impl api::Events {
    fn new(page: &Page) -> Self {
        let entries = page.entries.iter();
        api::Events {
            events: entries.map(|entry| api::Event::new(entry)).collect(),
            next: page.next,
            head: page.head,
            reset: page.reset.map(|reset| reason(reset).into()),
        }
    }
}

/// Serves the entries after a cursor as a page, a blocking read or a stream.
pub(crate) async fn list(
    caller: Caller,
    Extension(streams): Extension<Limit>,
    query: Parameters,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let filter = EventFilter::from_query(&query)?;
    let after = query.integer("after")?;
    let limit = query.integer("limit")?.unwrap_or(LIMIT_DEFAULT);
    let wait = query.duration("wait")?.unwrap_or_default().min(WAIT_MAX);

    if wants_stream(&headers) {
        let after = last_event_id(&headers)?.or(after).unwrap_or(0);
        return stream::serve(caller, &streams, after, filter);
    }

    // The headers would keep the connection's read buffer alive during the wait.
    drop(headers);
    let limit = limit.min(LIMIT_MAX) as usize;
    let held = wait_for_page(&caller, after.unwrap_or(0), limit, &filter, wait).await?;

    let fresh = [(header::CACHE_CONTROL, "no-store")];
    let sizes = held
        .page()
        .entries
        .iter()
        .map(|entry| ENTRY_BYTES + entry.what.payload_bytes());
    // Encoding a few entries costs less than handing them to another thread.
    if sizes.sum::<usize>() <= SMALL_BYTES {
        return Ok((fresh, Json(api::Events::new(held.page()))).into_response());
    }

    let response = caller.app.renderer.json(Lane::Plain, move |output| {
        let page = held.page();
        output.meter.spend(page.entries.len() * STEPS_PER_ENTRY)?;
        output.json(&api::Events::new(page))
    });
    Ok((fresh, Box::pin(response).await?).into_response())
}

pub(crate) fn list_doc() -> Operation {
    Operation::new("listEvents", "Read or stream the event log")
        .description(
            "With Accept: text/event-stream, each entry is a server-sent event with its \
                      id as `id`, its kind as `event` and its JSON as `data`. The stream starts \
                      after Last-Event-ID, or else after `after`, or else at the oldest retained \
                      entry. A `reset` event means that the cursor has expired or is from another \
                      node.",
        )
        .query(
            "after",
            json!({"type": "integer", "minimum": 0, "default": 0}),
            "The id of the last entry seen, or 0 to read from the start.",
        )
        .query(
            "limit",
            json!({"type": "integer", "minimum": 0, "default": LIMIT_DEFAULT}),
            "The page size, capped at 1000. A page also ends at 1 MiB of payloads. Ignored for \
             streams.",
        )
        .query(
            "kind",
            string(),
            "Only entries of these comma-separated kinds. The cursor advances past the others.",
        )
        .query(
            "name",
            string(),
            "The name of a user event, or of a service if `kind` includes `service-health`.",
        )
        .query(
            "wait",
            json!({"type": "string", "default": "0s"}),
            "The longest time to wait for an entry, capped at 10m. Ignored for streams.",
        )
        .request_header("Last-Event-ID", string(), "Resumes a stream after this id.")
        .json::<api::Events>(200, "The entries.")
        .content(200, "text/event-stream", string())
        .error(
            503,
            "There are too many readers, or the store is unavailable.",
        )
}

/// One event.
pub(crate) async fn one(
    State(app): State<App>,
    path: Result<Path<String>, PathRejection>,
) -> Result<Response, ApiError> {
    let id = path_id(path, "/v1/events")?;
    let log = app.node.events();
    match app.store.lookup(log, id).await? {
        Lookup::Found(entry) => Ok(Json(one_json(&app, &entry).await).into_response()),
        Lookup::Gone => Err(gone(id, app.store.oldest_id(log))),
        Lookup::Unknown => {
            let head = log.head();
            let detail = format!("no event {id} yet: the latest id is {head}");
            Err(ApiError::new(StatusCode::NOT_FOUND, detail))
        }
    }
}

pub(crate) fn one_doc() -> Operation {
    Operation::new("getEvent", "Get an event and its delivery state")
        .path("id", integer(1), "The id in this node's log.")
        .json::<api::EventDetails>(200, "The event.")
        .error(404, "The id has not been assigned yet.")
        .error(410, "The event has expired or was lost in a crash.")
        .error(503, "The store is unavailable.")
}

/// An entry with its delivery state, which only user events have.
async fn one_json(app: &App, entry: &LogEntry) -> api::EventDetails {
    let delivery = match &entry.what {
        Logged::User(event) => {
            let delivery = app.node.delivery(event.event_ref()).await;
            let gaps = app.node.reported_gaps().await.unwrap_or_default();
            // An error means that the node has stopped, and so has no delivery state.
            delivery
                .unwrap_or_default()
                .map(|state| api::DeliveryState::new(&event.event_ref(), state, &gaps))
        }
        _ => None,
    };
    api::EventDetails {
        event: api::Event::new(entry),
        delivery,
    }
}

impl api::DeliveryState {
    fn new(event: &EventRef, state: DeliveryState, gaps: &[(NodeName, EventRange)]) -> Self {
        let names = |names: Vec<NodeName>| {
            let mut names: Vec<_> = names.iter().map(NodeName::to_string).collect();
            names.sort();
            names.dedup();
            names
        };
        // A member reports a gap if it has given up on a range of events, so it has missed any event in that range.
        let covering = gaps.iter().filter(|(_, range)| range.contains(event));
        let missed = names(covering.map(|(member, _)| member.clone()).collect());
        let gaps = gaps.iter().map(|(member, range)| api::ReportedGap {
            member: member.to_string(),
            range: range.into(),
        });
        api::DeliveryState {
            // The event is still `owed` to the members that have not acknowledged it.
            complete: state.owed.is_empty() && missed.is_empty(),
            missed,
            gaps: gaps.collect(),
            delivered: names(state.delivered),
            owed: names(state.owed),
        }
    }
}

impl From<Unreadable> for ApiError {
    fn from(_: Unreadable) -> Self {
        let detail = "older events cannot be read from the store; check /readyz?verbose and retry";
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    }
}

fn gone(id: u64, oldest: u64) -> ApiError {
    let detail = if id < oldest {
        format!("event {id} has expired or is from another node; the oldest is {oldest}")
    } else {
        format!("event {id} has expired, was never assigned, or was lost when the agent crashed")
    };
    ApiError::new(StatusCode::GONE, detail)
}

fn wants_stream(headers: &HeaderMap) -> bool {
    accepts(headers, "text/event-stream")
}

/// Whether the `Accept` header names `media_type`.
pub(super) fn accepts(headers: &HeaderMap, media_type: &str) -> bool {
    let accepted = headers.get_all(header::ACCEPT).iter();
    let mut kinds = accepted
        .filter_map(|value| value.to_str().ok())
        .flat_map(|list| list.split(','))
        .filter_map(|kind| kind.split(';').next());
    kinds.any(|kind| kind.trim().eq_ignore_ascii_case(media_type))
}

pub(crate) fn last_event_id(headers: &HeaderMap) -> Result<Option<u64>, ApiError> {
    let Some(value) = headers.get(LAST_EVENT_ID) else {
        return Ok(None);
    };
    let text = value.to_str().unwrap_or_default().trim();
    match text.parse() {
        Ok(id) => Ok(Some(id)),
        // Browsers send an empty value before their first event.
        Err(_) if text.is_empty() => Ok(None),
        Err(_) => {
            let detail = "Last-Event-ID must be the id of an event of this log, an integer";
            Err(ApiError::new(StatusCode::BAD_REQUEST, detail))
        }
    }
}

/// Waits for a page with a match, or with a reset, which tells the client that its cursor is no longer valid. Returns
/// an empty page when `wait` elapses or the server stops.
async fn wait_for_page(
    caller: &Caller,
    after: u64,
    limit: usize,
    filter: &EventFilter,
    wait: Duration,
) -> Result<HeldPage, ApiError> {
    let app = &caller.app;
    let read = |after| Box::pin(filter.read(app, after, limit));
    let mut held = read(after).await?;
    if is_ready(held.page(), limit) || wait.is_zero() {
        return Ok(held);
    }

    let grown = async {
        let mut changes = app.node.events().changes();
        while !is_ready(held.page(), limit) {
            // The empty page must not keep its permit for database reads during the wait.
            held.release();
            let seen = held.page().next;
            // The log outlives this read, so the wait cannot fail.
            let _ = changes.wait_for(|&head| head != seen).await;
            held = read(seen).await?;
        }
        Ok::<(), ApiError>(())
    };
    // `block` gives `None` if the wait is interrupted, and the timeout gives `Err`. In both cases, `held` is still the
    // latest empty page.
    if let Some(Ok(result)) = caller.block(tokio::time::timeout(wait, grown)).await? {
        result?;
    }
    Ok(held)
}

/// Whether `page` ends a blocking read. With a limit of 0, a page never has entries, so any entry after the cursor ends
/// the read.
fn is_ready(page: &Page, limit: usize) -> bool {
    !page.entries.is_empty() || page.reset.is_some() || (limit == 0 && page.next != page.head)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::Generation;

    #[test]
    fn an_event_in_a_reported_gap_is_not_complete() {
        let name = |text: &str| text.parse::<NodeName>().expect("valid");
        let gaps = [(
            name("n2"),
            EventRange::new(name("n1"), Generation(7), 2..=5),
        )];
        for (sequence, lost) in [(1, false), (2, true), (5, true), (6, false)] {
            let event = EventRef {
                sequence,
                ..gaps[0].1.last_event()
            };
            let state = DeliveryState {
                delivered: Vec::new(),
                owed: Vec::new(),
            };
            let json = api::DeliveryState::new(&event, state, &gaps);
            assert_eq!((json.missed == ["n2"], json.complete), (lost, !lost));
        }
    }
}
