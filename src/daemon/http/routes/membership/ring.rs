//! `GET /v1/ring/{key}`: who owns a key.
//!
//! The *ring* is the consistent hash that assigns each key to members. Agents with the same member table get the same
//! owners.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;

use super::members::INDEX_HEADER;
use super::table::filter::Filter;
use super::table::json::fingerprint;
use crate::api;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, headers, string, strings};
use crate::daemon::http::routes::diagnostics::health::not_ready;
use crate::daemon::http::state::App;
use crate::daemon::services::cluster_catalog::View;
use crate::member::ring::{Ring, ZONE_TAG};
use crate::member::{NameHash, NodeName};
use crate::node::{Selection, Snapshot};

/// The default for the parameter `n`, the number of owners to return.
const OWNERS_DEFAULT: u64 = 3;
/// The upper limit for `n`.
const OWNERS_MAX: u64 = 1000;
/// Longest key, in bytes.
const KEY_BYTES_MAX: usize = 1024;

pub(crate) async fn show(
    State(app): State<App>,
    path: Result<Path<String>, PathRejection>,
    query: Parameters,
) -> Result<Response, ApiError> {
    let key = path_text(path)?;
    if key.len() > KEY_BYTES_MAX {
        let detail = format!(
            "the key is {} bytes long; the limit is {KEY_BYTES_MAX}",
            key.len()
        );
        return Err(ApiError::new(StatusCode::BAD_REQUEST, detail));
    }

    let wanted = match query.integer("n")?.unwrap_or(OWNERS_DEFAULT) {
        wanted @ 1..=OWNERS_MAX => usize::try_from(wanted).unwrap_or(usize::MAX),
        _ => return Err(ApiError::parameter("n", "expected a number from 1 to 1000")),
    };
    let filter = Filter::from_query(&query)?;

    let view = app.view();
    let snapshot = &view.snapshot;
    // A node that does not know its peers yet would claim every key for itself.
    if !snapshot.knows_owners() {
        return Err(not_ready(snapshot).with_retry_after(1));
    }

    let matched = match_patterns(&app, &query, &view).await?;
    let ring = ring(&view, &filter, matched.as_ref());
    let owners = ring.owners(&key, wanted).into_iter();
    let body = api::Owners {
        key,
        fingerprint: fingerprint(snapshot),
        index: snapshot.index,
        members: ring.len(),
        owners: owners
            .map(|owner| api::Owner::new(snapshot, owner, &filter))
            .collect(),
    };

    let head = [
        (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
        (INDEX_HEADER, HeaderValue::from(snapshot.index)),
    ];
    Ok((head, Json(body)).into_response())
}

pub(crate) fn show_doc() -> Operation {
    Operation::new("getRing", "Find the members that own a key")
        .description(
            "Uses weighted rendezvous hashing over alive and suspect members, so a \
                      member that joins or leaves moves only its own share of keys. Replicas are \
                      spread across the values of the `zone` tag. The `weight` tag of the \
                      service, or else of the member, scales a member's share (default 1; 0 for \
                      none).",
        )
        .path(
            "key",
            string(),
            "At most 1024 bytes. Slashes, including a trailing one, are part of the key.",
        )
        .query(
            "n",
            json!({
                "type": "integer", "minimum": 1, "maximum": OWNERS_MAX, "default": OWNERS_DEFAULT,
            }),
            "The maximum number of owners to return.",
        )
        .query(
            "service",
            json!({"type": "string", "minLength": 1}),
            "Only members with an instance of this service that has no critical check.",
        )
        .query(
            "tag",
            strings(),
            "Only members with this tag: KEY=VALUE, KEY:VALUE, or KEY for any value. Repeat to \
             require several.",
        )
        .query(
            "tag_pattern",
            strings(),
            "KEY=REGEX: only members whose value of this tag matches the regular expression as a \
             whole. Repeat for up to 16 keys.",
        )
        .json::<api::Owners<'_>>(200, "The owners.")
        .header(&[200], headers::INDEX)
        .error(503, "This node does not know the cluster yet.")
        .header(&[503], headers::RETRY_AFTER)
}

/// The members that match every `tag_pattern`, if the query has any.
async fn match_patterns(
    app: &App,
    query: &Parameters,
    view: &View,
) -> Result<Option<BTreeSet<NameHash>>, ApiError> {
    use crate::daemon::http::budgets::work::{Cause, Lane, Meter};
    use crate::daemon::http::routes::queries::{PATTERNS_MAX, matching};
    use crate::member::Tags;

    let invalid = || {
        let remedy = format!("expected KEY=REGEX, once for each of up to {PATTERNS_MAX} keys");
        ApiError::parameter("tag_pattern", &remedy)
    };
    let mut patterns = Tags::new();
    for text in query.all("tag_pattern") {
        let (key, pattern) = text.split_once('=').ok_or_else(invalid)?;
        let is_repeated = patterns.insert(key.into(), pattern.into()).is_some();
        if key.is_empty() || is_repeated || patterns.len() > PATTERNS_MAX {
            return Err(invalid());
        }
    }
    if patterns.is_empty() {
        return Ok(None);
    }

    let snapshot = view.snapshot.clone();
    let job = move |meter: &Meter| matching(&snapshot.members, &patterns, meter);
    Ok(Some(
        app.renderer
            .workers
            .run(Lane::Pattern, Cause::Request, job)
            .await?,
    ))
}

/// Refuses `tag_pattern`, because the feature `status` has no regular expressions.
#[cfg(not(feature = "daemon"))]
async fn match_patterns(
    _: &App,
    query: &Parameters,
    _: &View,
) -> Result<Option<BTreeSet<NameHash>>, ApiError> {
    let remedy = "this node was built without the feature `daemon`; use `tag`, or ask an agent";
    match query.all("tag_pattern").next() {
        Some(_) => Err(ApiError::parameter("tag_pattern", remedy)),
        None => Ok(None),
    }
}

/// Builds the ring of the members that pass `filter` and, if there are tag patterns, are among those that have
/// `matched`. [`Snapshot::ring`] cannot express those patterns, or a tag with any value.
fn ring(view: &View, filter: &Filter, matched: Option<&BTreeSet<NameHash>>) -> Ring {
    let eligible = filter
        .select(view)
        .filter(|(member, ..)| member.owns_keys())
        .filter(|(member, ..)| matched.is_none_or(|names| names.contains(&member.name.hash())));
    Ring::new(eligible.map(|(member, tags, instance)| {
        Selection::place_instance(
            &member.name,
            tags,
            instance.map(|instance| instance.decode()).as_ref(),
        )
    }))
}

impl<'a> api::Owner<'a> {
    fn new(snapshot: &'a Snapshot, owner: &NodeName, filter: &Filter) -> Self {
        let member = snapshot.member(owner.as_str());
        api::Owner {
            name: member.map_or("", |member| member.name.as_str()).into(),
            address: member.and_then(|member| member.address),
            status: member.map_or("", |member| member.status.as_str()).into(),
            maintenance: member.and_then(api::Maintenance::new),
            zone: member
                .and_then(|member| member.tag(ZONE_TAG))
                .map(String::from),
            service_address: member
                .zip(filter.service())
                .and_then(|(member, service)| member.service_address(service)),
        }
    }
}
