//! `/v1/self/tags`, and the preconditions for changes of this node's metadata.

use std::borrow::Cow;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::local::{entity_tag, etag_header, tag_text};
use crate::api::{UserTags, schema};
use crate::daemon::http::agent::Agent;
use crate::daemon::http::extract::body::RequiredBody;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::extract::values;
use crate::daemon::http::openapi::{Operation, headers, string};
use crate::daemon::http::problem::Problem;
use crate::daemon::http::state::App;
use crate::member::{Generation, MetadataError, Tags};
use crate::node::{DescribeError, Described, Expected, MetadataVersion};
use crate::protocol::MetadataChange;

/// All tags of this node.
#[derive(Deserialize)]
#[serde(transparent)]
pub(crate) struct TagsBody(#[serde(deserialize_with = "values::tags")] Tags);

/// Returns this node's tags and their ETag.
pub(crate) async fn tags(State(app): State<App>, query: Parameters) -> Result<Response, Problem> {
    query.allow(&[])?;
    let snapshot = app.node.snapshot();
    let own = snapshot.members.iter().find(|member| member.local);
    let metadata = own.and_then(|member| member.metadata.as_deref());
    let json = Json(UserTags::of(metadata));
    Ok((entity_tag(&snapshot).map(etag_header), json).into_response())
}

pub(crate) fn tags_doc() -> Operation {
    Operation::new("getTags", "Get this node's tags")
        .json::<schema::Tags>(200, "The tags.")
        .header(&[200], headers::METADATA_ETAG)
}

/// Replaces all tags of this node.
pub(crate) async fn put_tags(
    State(app): State<Agent>,
    query: Parameters,
    headers: HeaderMap,
    RequiredBody(TagsBody(tags)): RequiredBody<TagsBody>,
) -> Result<Response, Problem> {
    query.allow(&["persist"])?;
    let persist = persists(&app, &query).await?;
    let expected = expected(&headers)?;
    tracing::info!(tags = tags.len(), "tag update requested over HTTP");
    let change = MetadataChange::Tags(tags.clone());
    let described = describe(&app, change, expected).await?;
    if persist && let Err(error) = app.registry.save_tags(tags.clone()).await {
        let detail = format!("the tags were changed but not saved: {error}");
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail));
    }
    let etag = etag_header(tag_text(described.version));
    Ok((etag, Json(UserTags(Cow::Owned(tags)))).into_response())
}

pub(crate) fn put_tags_doc() -> Operation {
    persist_doc(conditional_doc("setTags", "Replace this node's tags"))
        .description("Numbers and booleans are stored as strings.")
        .body::<schema::Tags>()
        .json::<schema::Tags>(200, "The new tags.")
        .header(&[200], headers::METADATA_ETAG)
}

/// Reads `?persist`, which needs a data directory.
pub(super) async fn persists(app: &Agent, query: &Parameters) -> Result<bool, Problem> {
    let persist = query.flag("persist")?;
    if persist && !app.registry.is_persistent().await {
        return Err(Problem::parameter(
            "persist",
            "the agent has no data directory; start it with --data-dir",
        ));
    }
    Ok(persist)
}

pub(super) fn persist_doc(operation: Operation) -> Operation {
    operation.flag(
        "persist",
        "Save the change in the data directory. Otherwise it lasts until the agent stops.",
    )
}

pub(super) fn conditional_doc(id: &'static str, summary: &str) -> Operation {
    Operation::new(id, summary)
        .request_header(
            "If-Match",
            string(),
            "Apply the change only if this node's metadata still has this ETag. `*` requires \
             only that the service exists.",
        )
        .error(412, "A precondition header did not match.")
}

/// Updates this node's metadata.
pub(crate) async fn describe(
    app: &App,
    change: MetadataChange,
    expected: Expected,
) -> Result<Described, Problem> {
    app.node.describe(change, expected).await.map_err(refusal)
}

pub(super) fn refusal(error: DescribeError) -> Problem {
    let status = match &error {
        DescribeError::Stopped(_) => {
            let detail = "the node has stopped; start the agent again";
            return Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail);
        }
        DescribeError::Stale => {
            let detail = "If-Match failed because this node's metadata has changed; fetch the \
                          current ETag with GET /v1/self/tags and retry";
            return Problem::new(StatusCode::PRECONDITION_FAILED, detail);
        }
        DescribeError::Exists => {
            let detail = "If-None-Match: * failed because the resource already exists; omit the \
                          header to replace it";
            return Problem::new(StatusCode::PRECONDITION_FAILED, detail);
        }
        DescribeError::Missing => {
            let detail = "If-Match: * failed because the service does not exist; omit the header \
                          to create it";
            return Problem::new(StatusCode::PRECONDITION_FAILED, detail);
        }
        DescribeError::Refused(MetadataError::TooLarge(_) | MetadataError::TooMany(_)) => {
            StatusCode::PAYLOAD_TOO_LARGE
        }
        DescribeError::Refused(_) => StatusCode::BAD_REQUEST,
    };
    Problem::new(status, error.to_string())
}

/// Parses the precondition headers.
pub(crate) fn expected(headers: &HeaderMap) -> Result<Expected, Problem> {
    let mut absent = headers.get_all(header::IF_NONE_MATCH).iter().peekable();
    if absent.peek().is_none() {
        return matching(headers);
    }
    if !absent.all(|value| value.as_bytes().trim_ascii() == b"*") {
        let detail = "If-None-Match must be * on a write request";
        return Err(Problem::new(StatusCode::BAD_REQUEST, detail));
    }
    if headers.contains_key(header::IF_MATCH) {
        let detail = "If-Match and If-None-Match cannot be used together";
        return Err(Problem::new(StatusCode::BAD_REQUEST, detail));
    }
    Ok(Expected::Absent)
}

/// Parses `If-Match`. Comparison is strong (RFC 9110 13.1.1), so a weak ETag never matches.
fn matching(headers: &HeaderMap) -> Result<Expected, Problem> {
    let mut versions = Vec::new();
    let mut given = false;
    for value in headers.get_all(header::IF_MATCH) {
        let text = value.to_str().map_err(|_| wrong_if_match())?;
        for tag in text.split(',').map(str::trim) {
            given = true;
            if tag == "*" {
                return Ok(Expected::Present);
            }
            let opaque = tag
                .trim_start_matches("W/")
                .strip_prefix('"')
                .and_then(|rest| rest.strip_suffix('"'))
                .ok_or_else(wrong_if_match)?;
            if !tag.starts_with("W/") {
                versions.extend(version_of(opaque));
            }
        }
    }
    Ok(if given {
        Expected::OneOf(versions)
    } else {
        Expected::Any
    })
}

fn version_of(opaque: &str) -> Option<MetadataVersion> {
    let (generation, version) = opaque.split_once('-')?;
    Some(MetadataVersion {
        generation: Generation(generation.parse().ok()?),
        version: version.parse().ok()?,
    })
}

fn wrong_if_match() -> Problem {
    let detail = "If-Match must be * or an ETag from GET /v1/self/tags, including its quotes";
    Problem::new(StatusCode::BAD_REQUEST, detail)
}
