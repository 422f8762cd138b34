//! `/v1/self/tags`, and the preconditions for changes of this node's metadata, which the routes for service instances
//! use too.
//!
//! `If-Match` accepts two kinds of ETag:
//!
//! - A *digest* covers one resource: the tags, or a service instance. That of an instance changes with its definition,
//!   checks or persistence, and when the agent restarts, but not with its health or maintenance.
//! - A *version*, from `GET /v1/self`, covers everything that the agent gossips. That excludes the targets and
//!   intervals of checks.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::etag_header;
use crate::api::{UserTags, schema};
use crate::daemon::diagnostics::history::Audit;
use crate::daemon::http::agent::Agent;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::body::RequiredBody;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::extract::values;
use crate::daemon::http::openapi::{Operation, headers, string};
use crate::daemon::http::state::App;
use crate::daemon::services::local_registry::Precondition;
use crate::member::metadata::tags::unescape;
use crate::member::{ChangedKey, Generation, Metadata, MetadataError, Tags, keyed_hash};
use crate::node::{DescribeError, Described, Expected, MetadataVersion};
use crate::protocol::MetadataChange;

/// All tags of this node.
#[derive(Deserialize)]
#[serde(transparent)]
pub(crate) struct TagsBody(#[serde(deserialize_with = "values::tags")] Tags);

/// Returns this node's tags and their ETag.
pub(crate) async fn tags(State(app): State<App>) -> Result<Response, ApiError> {
    respond(&UserTags::of(own_metadata(&app).as_deref()))
}

fn own_metadata(app: &App) -> Option<Arc<Metadata>> {
    let snapshot = app.node.snapshot();
    snapshot
        .members
        .iter()
        .find(|member| member.local)?
        .metadata
        .clone()
}

fn respond(tags: &UserTags<'_>) -> Result<Response, ApiError> {
    Ok((etag_header(digest_text(digest(tags)?)), Json(tags)).into_response())
}

/// Hashes the tags as a client sees them. Some are stored with escaped keys, which sort differently, so they are
/// unescaped and sorted first.
fn digest(tags: &UserTags<'_>) -> serde_json::Result<u64> {
    let sorted = BTreeMap::from_iter(unescape(tags));
    Ok(keyed_hash(0, &serde_json::to_vec(&sorted)?))
}

/// The ETag of a resource with this digest.
pub(crate) fn digest_text(digest: u64) -> String {
    format!("\"{digest:016x}\"")
}

pub(crate) fn tags_doc() -> Operation {
    Operation::new("getTags", "Get this node's tags")
        .json::<schema::Tags>(200, "The tags.")
        .header(&[200], headers::RESOURCE_ETAG)
}

/// Replaces all tags of this node.
pub(crate) async fn put_tags(
    State(app): State<Agent>,
    audit: Audit,
    query: Parameters,
    headers: HeaderMap,
    RequiredBody(TagsBody(tags)): RequiredBody<TagsBody>,
) -> Result<Response, ApiError> {
    let persist = persists(&app, &query)? == Some(true);
    let precondition = precondition(&headers)?;
    let before = own_metadata(&app);
    replace_tags(&app, &tags, precondition).await?;
    let old = UserTags::of(before.as_deref());
    let new = UserTags::from(tags.clone());
    let keys = Vec::from_iter(ChangedKey::of_tags(&old, &new).map(|key| key.to_string()));
    if !keys.is_empty() {
        audit.record(&format!("changed {}", keys.join(", ")));
    }

    // Saved tags survive a crash or an announced restart. Only persistent ones survive any stop.
    app.registry.save_tags(&app.node).await;
    if persist && let Err(error) = app.registry.persist_tags(tags).await {
        let detail = format!("the tags were changed but are not persistent: {error}");
        return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, detail));
    }
    respond(&new)
}

/// Replaces the tags if `precondition` holds. A client's ETag is either a digest of the tags, or a version of all
/// metadata.
async fn replace_tags(
    app: &App,
    tags: &Tags,
    precondition: Precondition,
) -> Result<Described, ApiError> {
    let change = || MetadataChange::Tags(tags.clone());
    let mut last_tried = None;
    // The node can check only a version, not a digest. If the client's digest matches the current tags, the change is
    // therefore made on condition of the current version. An unrelated change, such as of a service, may raise that
    // version first and make the attempt stale. The loop then checks the digest again, and tries each version once.
    while let Some(own) = own_metadata(app)
        && let version = (MetadataVersion {
            generation: own.generation,
            version: own.version,
        })
        && last_tried.replace(version) != Some(version)
        && precondition
            .digests
            .contains(&digest(&UserTags::of(Some(&own)))?)
    {
        match app
            .node
            .describe(change(), Expected::OneOf(vec![version]))
            .await
        {
            Err(DescribeError::Stale) => {}
            result => return result.map_err(refusal),
        }
    }
    // No digest matches, so the node decides by the rest of the precondition.
    describe(app, change(), precondition.expected).await
}

pub(crate) fn put_tags_doc() -> Operation {
    persist_doc(conditional_doc("setTags", "Replace this node's tags"))
        .description("Numbers and booleans are stored as strings.")
        .body::<schema::Tags>()
        .json::<schema::Tags>(200, "The new tags.")
        .header(&[200], headers::RESOURCE_ETAG)
}

/// Reads `?persist`, which needs a data directory. Returns `None` if it is absent.
pub(crate) fn persists(app: &Agent, query: &Parameters) -> Result<Option<bool>, ApiError> {
    let persist = query.flag("persist")?;
    if persist && !app.registry.is_persistent() {
        return Err(ApiError::parameter(
            "persist",
            "the agent has no data directory; start it with --data-dir",
        ));
    }
    Ok(query.one("persist")?.map(|_| persist))
}

pub(crate) fn persist_doc(operation: Operation) -> Operation {
    operation.flag(
        "persist",
        "Keep the change after any stop or a reboot. Otherwise it survives only a crash or an \
         announced restart of the agent.",
    )
}

pub(crate) fn conditional_doc(id: &'static str, summary: &str) -> Operation {
    Operation::new(id, summary)
        .request_header(
            "If-Match",
            string(),
            "Apply the change only if the resource, or GET /v1/self, still has this ETag. `*` \
             requires only that the service exists.",
        )
        .error(412, "A precondition header did not match.")
}

/// Changes the metadata with which this node describes itself to the cluster: its tags, services and maintenance.
pub(crate) async fn describe(
    app: &App,
    change: MetadataChange,
    expected: Expected,
) -> Result<Described, ApiError> {
    app.node.describe(change, expected).await.map_err(refusal)
}

pub(crate) fn refusal(error: DescribeError) -> ApiError {
    let status = match &error {
        DescribeError::Stopped(_) => {
            let detail = "the node is leaving or has stopped; start the agent again";
            return ApiError::new(StatusCode::SERVICE_UNAVAILABLE, detail);
        }
        DescribeError::Stale => {
            let detail = "If-Match failed because the resource has changed; fetch its current \
                          ETag with GET /v1/self/tags or /v1/self/services/ID and retry";
            return ApiError::new(StatusCode::PRECONDITION_FAILED, detail);
        }
        DescribeError::Exists => {
            let detail = "If-None-Match: * failed because the resource already exists; omit the \
                          header to replace it";
            return ApiError::new(StatusCode::PRECONDITION_FAILED, detail);
        }
        DescribeError::Missing => {
            let detail = "If-Match: * failed because the service does not exist; omit the header \
                          to create it";
            return ApiError::new(StatusCode::PRECONDITION_FAILED, detail);
        }
        DescribeError::Refused(MetadataError::TooLarge(_) | MetadataError::TooMany(_)) => {
            StatusCode::PAYLOAD_TOO_LARGE
        }
        DescribeError::Refused(_) => StatusCode::BAD_REQUEST,
    };
    ApiError::new(status, error.to_string())
}

/// Parses `If-Match`, or `If-None-Match: *`, which requires that the resource does not exist yet.
pub(crate) fn precondition(headers: &HeaderMap) -> Result<Precondition, ApiError> {
    let mut none_match = headers.get_all(header::IF_NONE_MATCH).iter().peekable();
    if none_match.peek().is_none() {
        return matching(headers);
    }
    if !none_match.all(|value| value.as_bytes().trim_ascii() == b"*") {
        let detail = "If-None-Match must be * on a write request";
        return Err(ApiError::new(StatusCode::BAD_REQUEST, detail));
    }
    if headers.contains_key(header::IF_MATCH) {
        let detail = "If-Match and If-None-Match cannot be used together";
        return Err(ApiError::new(StatusCode::BAD_REQUEST, detail));
    }
    Ok(Precondition {
        expected: Expected::Absent,
        ..Precondition::NONE
    })
}

/// Parses `If-Match`. Comparison is strong (RFC 9110 13.1.1), so a weak ETag never matches.
fn matching(headers: &HeaderMap) -> Result<Precondition, ApiError> {
    let mut versions = Vec::new();
    let mut digests = Vec::new();
    let mut given = false;
    for value in headers.get_all(header::IF_MATCH) {
        let text = value.to_str().map_err(|_| wrong_if_match())?;
        for tag in text.split(',').map(str::trim) {
            given = true;
            if tag == "*" {
                return Ok(Precondition {
                    expected: Expected::Present,
                    ..Precondition::NONE
                });
            }
            let opaque = tag
                .trim_start_matches("W/")
                .strip_prefix('"')
                .and_then(|rest| rest.strip_suffix('"'))
                .ok_or_else(wrong_if_match)?;
            if !tag.starts_with("W/") {
                // An ETag is `GENERATION-VERSION` or a digest in hexadecimal, so at most one of these adds it.
                versions.extend(version_of(opaque));
                digests.extend(u64::from_str_radix(opaque, 16));
            }
        }
    }
    // If the header has only digests or weak ETags, the list of versions is empty, and no version matches.
    let expected = if given {
        Expected::OneOf(versions)
    } else {
        Expected::Any
    };
    Ok(Precondition { digests, expected })
}

fn version_of(opaque: &str) -> Option<MetadataVersion> {
    let (generation, version) = opaque.split_once('-')?;
    Some(MetadataVersion {
        generation: Generation(generation.parse().ok()?),
        version: version.parse().ok()?,
    })
}

fn wrong_if_match() -> ApiError {
    let detail = "If-Match must be * or an ETag from a GET of the resource, including its quotes";
    ApiError::new(StatusCode::BAD_REQUEST, detail)
}
