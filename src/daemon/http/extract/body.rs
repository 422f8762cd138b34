//! JSON request bodies, with size and time limits.

use std::fmt;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, FromRequest, Request};
use axum::http::{HeaderMap, StatusCode, header};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use utoipa::ToSchema;

use crate::daemon::credentials::redact::redact;
use crate::daemon::http::error::ApiError;
use crate::util::text;

/// Largest request body, in bytes.
pub(crate) const BODY_BYTES_MAX: usize = 64 * 1024;
/// The limit for tags and services. JSON escaping can make a service six times longer.
pub(crate) const METADATA_BODY_BYTES_MAX: usize = 512 * 1024;
/// The limit for events, with the same allowance for escaping.
pub(crate) const EVENT_BODY_BYTES_MAX: usize = 512 * 1024;
/// How long a client may take to send its body.
pub(crate) const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The body limit of a request's route, in bytes.
#[derive(Clone, Copy)]
pub(crate) struct BodyLimit(pub(crate) usize);

/// The body of a request that has no fields.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct EmptyBody {}

/// A JSON body; an empty one stands for `{}`.
pub(crate) struct JsonBody<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let bytes = read(request).await?;
        parse(bytes.as_deref().unwrap_or(b"{}")).map(JsonBody)
    }
}

/// A JSON body that must not be empty, so that omitting it cannot erase all tags.
pub(crate) struct RequiredBody<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for RequiredBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let bytes = read(request).await?;
        let Some(bytes) = bytes else {
            let detail = "the request body is empty; send a JSON object (see /openapi.json)";
            return Err(ApiError::new(StatusCode::BAD_REQUEST, detail));
        };
        parse(&bytes).map(RequiredBody)
    }
}

/// Reads the body, or `None` if it is empty.
async fn read(request: Request) -> Result<Option<Bytes>, ApiError> {
    let is_json = is_json(request.headers());
    let limit = request.extensions().get::<BodyLimit>();
    let limit = limit.map_or(BODY_BYTES_MAX, |limit| limit.0);
    let bytes = collect(request.into_body(), limit).await?;
    if bytes.is_empty() {
        return Ok(None);
    }
    if !is_json {
        let detail = "the request body must be JSON; add the header Content-Type: \
                      application/json (curl --json does this)";
        return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, detail));
    }
    Ok(Some(bytes))
}

/// Buffers a body of at most `limit` bytes.
pub(crate) async fn collect(body: Body, limit: usize) -> Result<Bytes, ApiError> {
    let mut request = Request::new(body);
    DefaultBodyLimit::max(limit).apply(&mut request);
    let read = tokio::time::timeout(BODY_TIMEOUT, Bytes::from_request(request, &()));
    read.await
        .map_err(|_| slow())?
        .map_err(|error| unread(error.status(), limit))
}

/// Parses a JSON object.
pub(crate) fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    let text = text::decode(bytes).map_err(|_| refuse("invalid encoding; send UTF-8"))?;
    // Serde would also accept an array of the fields in order.
    if !text.trim_ascii_start().starts_with('{') {
        return Err(refuse("expected a JSON object"));
    }
    serde_json::from_str(&text).map_err(refuse)
}

fn refuse(error: impl fmt::Display) -> ApiError {
    let error = redact(&error.to_string());
    let detail = format!("invalid request body: {error}; see /openapi.json");
    ApiError::new(StatusCode::BAD_REQUEST, detail)
}

fn is_json(headers: &HeaderMap) -> bool {
    let Some(Ok(value)) = headers
        .get(header::CONTENT_TYPE)
        .map(|value| value.to_str())
    else {
        return false;
    };
    let essence = value.split(';').next().unwrap_or_default();
    essence.trim().eq_ignore_ascii_case("application/json")
}

fn slow() -> ApiError {
    let detail =
        format!("the request body did not arrive within {BODY_TIMEOUT:?}; retry the request");
    ApiError::new(StatusCode::REQUEST_TIMEOUT, detail)
}

fn unread(status: StatusCode, limit: usize) -> ApiError {
    let detail = match status {
        StatusCode::PAYLOAD_TOO_LARGE => {
            format!("the request body exceeds the limit of {limit} bytes; shorten it")
        }
        _ => "the request body is incomplete; retry the request".into(),
    };
    ApiError::new(status, detail)
}
