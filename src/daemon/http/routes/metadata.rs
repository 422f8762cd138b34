//! `/v1/self/tags` and `/v1/self/services/{name}`: this node's metadata.

use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::json;
use utoipa::ToSchema;

use crate::daemon::http::extract::body::RequiredBody;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::extract::values;
use crate::daemon::http::openapi::{Operation, headers, string};
use crate::daemon::http::problem::Problem;
use crate::daemon::http::state::App;
use crate::daemon::json::{ServiceJson, UserTags, schema};
use crate::member::{Generation, MetadataError, NodeName, Service, Tags};
use crate::node::{DescribeError, Described, Expected, MetadataVersion, Snapshot};
use crate::protocol::{MetadataChange, MetadataOutcome};

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ServiceBody {
    /// Must match the name in the path. Accepted so that the body of a GET can be sent back.
    name: Option<String>,
    #[serde(deserialize_with = "values::port")]
    #[schema(minimum = 1, maximum = 65535)]
    port: u16,
    /// A list such as `["primary", "v=2"]` is also accepted.
    #[serde(default, deserialize_with = "values::tags")]
    #[schema(value_type = schema::Tags)]
    tags: Tags,
}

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
    let tags = metadata.map(|metadata| &metadata.tags);
    let json = Json(UserTags(tags));
    Ok((entity_tag(&snapshot).map(etag_header), json).into_response())
}

pub(crate) fn tags_doc() -> Operation {
    Operation::new("getTags", "Get this node's tags")
        .json::<schema::Tags>(200, "The tags.")
        .header(&[200], headers::METADATA_ETAG)
}

/// Returns one service and the metadata's ETag.
pub(crate) async fn service(
    State(app): State<App>,
    path: Result<Path<String>, PathRejection>,
    query: Parameters,
) -> Result<Response, Problem> {
    query.allow(&[])?;
    let name = service_name(path)?;
    let snapshot = app.node.snapshot();
    let own = snapshot.members.iter().find(|member| member.local);
    let services = own.and_then(|member| member.metadata.as_deref());
    let mut services = services.iter().flat_map(|metadata| &metadata.services);
    let Some(service) = services.find(|service| service.name.hash() == name.hash()) else {
        return Err(no_service(&name));
    };
    let json = Json(ServiceJson::new(service));
    Ok((entity_tag(&snapshot).map(etag_header), json).into_response())
}

pub(crate) fn service_doc() -> Operation {
    Operation::new("getService", "Get one of this node's services")
        .path("name", string(), "The service name, ignoring case.")
        .json::<ServiceJson<'_>>(200, "The service.")
        .header(&[200], headers::METADATA_ETAG)
        .error(404, "This node has no such service.")
}

/// Replaces all tags of this node.
pub(crate) async fn put_tags(
    State(app): State<App>,
    query: Parameters,
    headers: HeaderMap,
    RequiredBody(TagsBody(tags)): RequiredBody<TagsBody>,
) -> Result<Response, Problem> {
    query.allow(&[])?;
    let expected = expected(&headers)?;
    tracing::info!(tags = tags.len(), "tag update requested over HTTP");
    let change = MetadataChange::Tags(tags.clone());
    let described = describe(&app, change, expected).await?;
    let etag = etag_header(tag_text(described.version));
    Ok((etag, Json(UserTags(Some(&tags)))).into_response())
}

pub(crate) fn put_tags_doc() -> Operation {
    conditional_doc("setTags", "Replace this node's tags")
        .description(
            "Numbers and booleans are stored as strings. The change lasts until the \
                      agent stops.",
        )
        .body::<schema::Tags>()
        .json::<schema::Tags>(200, "The new tags.")
        .header(&[200], headers::METADATA_ETAG)
}

/// Registers or replaces a service.
pub(crate) async fn put_service(
    State(app): State<App>,
    path: Result<Path<String>, PathRejection>,
    query: Parameters,
    headers: HeaderMap,
    RequiredBody(body): RequiredBody<ServiceBody>,
) -> Result<Response, Problem> {
    query.allow(&[])?;
    let name = service_name(path)?;
    if let Some(other) = body
        .name
        .filter(|given| !given.eq_ignore_ascii_case(name.as_str()))
    {
        let detail =
            format!("the body names service {other:?} but the path names {name}; use one name");
        return Err(Problem::new(StatusCode::BAD_REQUEST, detail));
    }
    let service = Service {
        name,
        port: body.port,
        tags: body.tags,
    };
    tracing::info!(
        service = %service.name,
        port = service.port,
        "service registration requested over HTTP"
    );
    let expected = expected(&headers)?;
    let change = MetadataChange::PutService(service.clone());
    let described = describe(&app, change, expected).await?;
    let etag = etag_header(tag_text(described.version));
    let json = Json(ServiceJson::new(&service));
    if described.outcome != MetadataOutcome::Added {
        return Ok((etag, json).into_response());
    }
    // Valid names need no percent-encoding.
    let location = format!("/v1/self/services/{}", service.name);
    let location = HeaderValue::try_from(location).map(|value| [(header::LOCATION, value)]);
    Ok((StatusCode::CREATED, etag, location.ok(), json).into_response())
}

pub(crate) fn put_service_doc() -> Operation {
    conditional_doc("setService", "Register or replace a service")
        .description("The change lasts until the agent stops.")
        .path("name", string(), "The service name, ignoring case.")
        .request_header(
            "If-None-Match",
            json!({"const": "*"}),
            "Fail if the service already exists.",
        )
        .body::<ServiceBody>()
        .json::<ServiceJson<'_>>(200, "The service was replaced.")
        .json::<ServiceJson<'_>>(201, "The service was created.")
        .header(&[201], headers::LOCATION)
        .header(&[200, 201], headers::METADATA_ETAG)
}

/// Stops offering a service.
pub(crate) async fn remove_service(
    State(app): State<App>,
    path: Result<Path<String>, PathRejection>,
    query: Parameters,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    query.allow(&[])?;
    let name = service_name(path)?;
    tracing::info!(service = %name, "service removal requested over HTTP");
    let change = MetadataChange::RemoveService(name.clone());
    let described = describe(&app, change, expected(&headers)?).await?;
    if described.outcome == MetadataOutcome::Absent {
        return Err(no_service(&name));
    }
    let etag = etag_header(tag_text(described.version));
    Ok((StatusCode::NO_CONTENT, etag).into_response())
}

pub(crate) fn remove_service_doc() -> Operation {
    conditional_doc("removeService", "Remove a service")
        .path("name", string(), "The service name, ignoring case.")
        .response(204, "The service was removed.")
        .header(&[204], headers::METADATA_ETAG)
        .error(404, "This node has no such service.")
}

fn conditional_doc(id: &'static str, summary: &str) -> Operation {
    Operation::new(id, summary)
        .request_header(
            "If-Match",
            string(),
            "Apply the change only if this node's metadata still has this ETag. `*` requires \
             only that the service exists.",
        )
        .error(412, "A precondition header did not match.")
}

fn no_service(name: &NodeName) -> Problem {
    let detail = format!("this node has no service {name}; GET /v1/self lists its services");
    Problem::new(StatusCode::NOT_FOUND, detail)
}

fn service_name(path: Result<Path<String>, PathRejection>) -> Result<NodeName, Problem> {
    let Path(text) = path.map_err(|error| Problem::new(error.status(), error.body_text()))?;
    text.parse().map_err(|error| {
        let detail = format!("service {text:?}: {error}");
        Problem::new(StatusCode::BAD_REQUEST, detail)
    })
}

/// Updates this node's metadata.
pub(crate) async fn describe(
    app: &App,
    change: MetadataChange,
    expected: Expected,
) -> Result<Described, Problem> {
    app.node.describe(change, expected).await.map_err(refusal)
}

fn refusal(error: DescribeError) -> Problem {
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

/// The ETag of this node's metadata.
pub(crate) fn entity_tag(snapshot: &Snapshot) -> Option<String> {
    let own = snapshot.members.iter().find(|member| member.local)?;
    let metadata = own.metadata.as_deref()?;
    Some(tag_text(MetadataVersion {
        generation: metadata.generation,
        version: metadata.version,
    }))
}

fn tag_text(version: MetadataVersion) -> String {
    format!("\"{}-{}\"", version.generation, version.version)
}

/// The header that carries a tag made by [`entity_tag`].
pub(crate) fn etag_header(tag: String) -> [(header::HeaderName, HeaderValue); 1] {
    let value = HeaderValue::try_from(tag).unwrap_or(HeaderValue::from_static("\"\""));
    [(header::ETAG, value)]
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
