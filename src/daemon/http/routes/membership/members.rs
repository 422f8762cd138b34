//! `GET /v1/members` and `GET /v1/members/{name}`: the member table, with filters and blocking.
//!
//! A *snapshot* is an immutable copy of the table, and its *index* identifies the table's content. A *blocking query*
//! sends back the index of its last response, and is answered once the table has another index or `wait` has passed.

use std::time::Duration;

use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;

use super::table::filter::Filter;
use crate::api;
use crate::api::schema;
use crate::daemon::http::caller::Caller;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::etag::is_not_modified;
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, headers, integer, string, strings};
use crate::daemon::http::render::Output;
use crate::daemon::http::state::App;
use crate::daemon::services::cluster_catalog::Views;
use crate::member::NodeName;
use crate::node::{MemberView, ServiceCache, Snapshot};

/// The default `wait` of a blocking query.
const WAIT_DEFAULT: Duration = Duration::from_mins(5);
/// The upper limit for `wait`.
const WAIT_MAX: Duration = Duration::from_mins(10);
/// The estimated cost of preparing a member for encoding. The meter, which limits the processor time of a response,
/// counts in steps of about 10 ns.
const STEPS_PER_MEMBER: usize = 64;
/// Carries the snapshot's index.
pub(crate) const INDEX_HEADER: HeaderName = HeaderName::from_static("x-rumord-index");

pub(crate) async fn list(
    caller: Caller,
    query: Parameters,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let filter = Filter::from_query(&query)?;
    let after = query.integer("index")?.unwrap_or(0);
    let wait = wait_of(&query)?;
    let if_none_match = copy_if_none_match(headers);

    wait_for_change(&caller, after, wait).await?;

    let app = caller.app;
    let filter_hash = filter.hash();
    let index = app.sampled().await.index;
    let (index, response) = if is_not_modified(&if_none_match, &entity_tag(index, filter_hash)) {
        (index, StatusCode::NOT_MODIFIED.into_response())
    } else {
        table(&app, filter).await?
    };

    let head = [
        (header::ETAG, etag_value(&entity_tag(index, filter_hash))),
        (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
        (INDEX_HEADER, HeaderValue::from(index)),
    ];
    Ok((head, response).into_response())
}

/// The original headers would keep the connection's read buffer alive for as long as the query blocks.
fn copy_if_none_match(headers: HeaderMap) -> HeaderMap {
    let values = headers.get_all(header::IF_NONE_MATCH).iter();
    let copies = values.filter_map(|value| HeaderValue::from_bytes(value.as_bytes()).ok());
    copies.map(|copy| (header::IF_NONE_MATCH, copy)).collect()
}

/// The index and the matching members of the latest snapshot.
async fn table(app: &App, filter: Filter) -> Result<(u64, Response), ApiError> {
    let key = format!("members {filter:?}");
    let cache = app.views.cache.clone();

    // A view is a snapshot with its services decoded. Only a service filter needs one, so others avoid that work.
    if filter.service().is_some() {
        let read = app.read_view(&key, move |view, output| {
            let members = filter.select(view).map(|(member, ..)| member);
            write(&view.snapshot, &cache, &filter, members, output)
        });
        return read.await;
    }

    let read = app.read_snapshot(&key, move |app, output| {
        let snapshot = app.node.snapshot();
        let members = snapshot
            .members
            .iter()
            .filter(|member| filter.matches(member));
        write(&snapshot, &cache, &filter, members, output)?;
        Ok(snapshot.index)
    });
    read.await
}

fn write<'a>(
    snapshot: &'a Snapshot,
    cache: &ServiceCache,
    filter: &Filter,
    members: impl Iterator<Item = &'a MemberView>,
    output: &mut Output<'_>,
) -> Result<(), ApiError> {
    let steps = snapshot.members.len() * (filter.steps() + STEPS_PER_MEMBER);
    output.meter.spend(steps)?;
    // The members are converted one at a time to save memory. They are the last field, so they replace the empty list
    // at the end of the table's JSON.
    let head = serde_json::to_string(&api::Table::without_members(snapshot))?;
    output.text(head.trim_end_matches("[]}"))?;
    output.list(members.map(|member| Ok(api::Member::cached(member, Some(cache)))))?;
    output.text("}")
}

pub(crate) fn list_doc() -> Operation {
    let operation = Operation::new("listMembers", "List members, or wait for a change")
        .query_list::<schema::Status>(
            "status",
            "Only members with one of these statuses, ignoring case. `failed` means `dead`.",
        )
        .query(
            "tag",
            strings(),
            "Only members with this tag: KEY=VALUE, KEY:VALUE, or KEY for any value. Repeat to \
             require several.",
        )
        .query(
            "service",
            json!({"type": "string", "minLength": 1}),
            "Only members that offer this service, ignoring case.",
        )
        .query(
            "name",
            json!({"type": "string", "minLength": 1}),
            "Only members with one of these comma-separated names, ignoring case.",
        )
        .query(
            "index",
            integer(0),
            "Block while the table's index has this value. 0 returns immediately.",
        );
    wait_parameter(operation)
        .request_header(
            "If-None-Match",
            string(),
            "The ETag of an earlier response.",
        )
        .response(304, "The content is unchanged.")
        .json::<api::Table<'_>>(200, "The member table.")
        .header(&[200, 304], headers::INDEX)
        .header(&[200, 304], headers::TABLE_ETAG)
        .error(503, "There are too many blocking queries.")
}

/// The longest time for which a query blocks.
pub(crate) fn wait_of(query: &Parameters) -> Result<Duration, ApiError> {
    let wait = query.duration("wait")?;
    Ok(wait.unwrap_or(WAIT_DEFAULT).min(WAIT_MAX))
}

pub(crate) fn wait_parameter(operation: Operation) -> Operation {
    operation.query(
        "wait",
        json!({"type": "string", "default": "5m"}),
        "The longest time to block, capped at 10m. The current state is then returned.",
    )
}

pub(crate) async fn one(
    State(app): State<App>,
    path: Result<Path<String>, PathRejection>,
) -> Result<Response, ApiError> {
    let snapshot = app.sampled().await;
    let member = listed(&snapshot, path)?;
    let index = [(INDEX_HEADER, HeaderValue::from(snapshot.index))];
    Ok((index, Json(api::Member::new(member))).into_response())
}

pub(crate) fn one_doc() -> Operation {
    Operation::new("getMember", "Get a member")
        .path(
            "name",
            string(),
            "The member's name or full name, ignoring case.",
        )
        .json::<api::Member<'_>>(200, "The member.")
        .header(&[200], headers::INDEX)
        .error(404, "No member has this name.")
}

/// Finds the member named in the path.
pub(crate) fn listed(
    snapshot: &Snapshot,
    path: Result<Path<String>, PathRejection>,
) -> Result<&MemberView, ApiError> {
    let name = path_text(path)?;
    let short = NodeName::shorten(&name).ok();
    let member = short.and_then(|short| snapshot.member(short.as_str()));
    member.ok_or_else(|| unknown(&name, snapshot))
}

/// The error for an unknown member.
pub(crate) fn unknown(name: &str, snapshot: &Snapshot) -> ApiError {
    let cluster = &snapshot.cluster;
    let detail = format!(
        "no member {name:?} in cluster {cluster:?}; `rumord members`, or GET /v1/members, lists \
         them"
    );
    ApiError::new(StatusCode::NOT_FOUND, detail)
}

/// Returns once the index differs from `after`, `wait` elapses, or the node or server stops. An
/// index of 0 never blocks.
async fn wait_for_change(caller: &Caller, after: u64, wait: Duration) -> Result<(), ApiError> {
    let app = &caller.app;
    if after > 0 && app.node.snapshot().index == after {
        let mut changes = app.node.changes();
        let changed = async {
            while app.node.snapshot().index == after {
                if changes.changed().await.is_err() {
                    // The node has stopped. If the agent is about to exit, this waits until the server ends the query.
                    // A client that was answered at once would repeat its query in a busy loop.
                    return Views::outlast(&app.node).await;
                }
            }
        };
        caller.block(tokio::time::timeout(wait, changed)).await?;
    }
    Ok(())
}

/// The ETag is weak (`W/`), because phi and round-trip times in the body change while the index stays the same.
fn entity_tag(index: u64, filter_hash: u64) -> String {
    format!("W/\"{index:x}-{filter_hash:x}\"")
}

fn etag_value(tag: &str) -> HeaderValue {
    HeaderValue::from_str(tag).unwrap_or(HeaderValue::from_static("W/\"\""))
}
