//! Errors of the HTTP API as problem documents (RFC 9457).
//!
//! Only a request that is not valid HTTP, or whose headers exceed the limits, gets a status without a body.
//!
//! An error message that would exceed 4 KiB, usually because it quotes long input, keeps only its start and its end.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::api;
use crate::node::Stopped;
use crate::store::Answer;
use crate::util::text::shorten;

/// The media type of a problem document.
pub(crate) const KIND: &str = "application/problem+json";

/// An error response. Its detail states the cause and the remedy.
#[derive(Debug)]
pub(crate) struct ApiError {
    status: StatusCode,
    detail: String,
    /// This and the next two are optional fields of the document; see their `with_` methods.
    state: Option<&'static str>,
    results: Vec<api::JoinResult>,
    lock: Option<Box<serde_json::Value>>,
    retry_after: Option<u32>,
    challenge: Option<&'static str>,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        ApiError {
            status,
            detail: shorten(&detail.into()),
            state: None,
            results: Vec::new(),
            lock: None,
            retry_after: None,
            challenge: None,
        }
    }

    /// An invalid query parameter.
    pub(crate) fn parameter(name: &str, remedy: &str) -> Self {
        Self::new(
            StatusCode::BAD_REQUEST,
            format!("query parameter {name:?}: {remedy}"),
        )
    }

    /// Adds a `Retry-After` header.
    pub(crate) fn with_retry_after(self, seconds: u32) -> Self {
        ApiError {
            retry_after: Some(seconds),
            ..self
        }
    }

    /// Adds the lock that somebody else holds.
    #[cfg(feature = "locks")]
    pub(crate) fn with_lock(self, lock: serde_json::Value) -> Self {
        ApiError {
            lock: Some(Box::new(lock)),
            ..self
        }
    }

    fn document(&self) -> Vec<u8> {
        let document = api::ErrorDocument {
            kind: "about:blank",
            title: self.status.canonical_reason().unwrap_or("Error"),
            status: self.status.as_u16(),
            detail: &self.detail,
            state: self.state,
            results: &self.results,
            lock: self.lock.as_deref(),
        };
        // Strings and integers always serialize.
        serde_json::to_vec(&document).unwrap_or_default()
    }
}

impl From<serde_json::Error> for ApiError {
    fn from(error: serde_json::Error) -> Self {
        let detail = format!("cannot encode the response as JSON: {error}; please report this bug");
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, detail)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let body = self.document();
        let kind = [(header::CONTENT_TYPE, HeaderValue::from_static(KIND))];
        let retry = self
            .retry_after
            .map(|seconds| [(header::RETRY_AFTER, HeaderValue::from(seconds))]);
        let challenge = self
            .challenge
            .map(|text| [(header::WWW_AUTHENTICATE, HeaderValue::from_static(text))]);
        (self.status, kind, retry, challenge, body).into_response()
    }
}

/// A discovery response would be empty only because this node is leaving.
pub(crate) fn withdrawn() -> ApiError {
    let detail = "this node is leaving, and has withdrawn itself and its instances; keep the \
                  previous result, or ask another agent";
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, detail)
}

/// A discovery response would deny something that this node cannot know.
pub(crate) fn isolated() -> ApiError {
    let detail = "this node has lost contact with other members, awaits their restart or cannot \
                  fetch their services; `rumord doctor` names them, and `rumord forget --force NAME` \
                  removes one that is permanently gone";
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, detail)
}

impl ApiError {
    /// Adds the machine-readable `state` field.
    pub(crate) fn with_state(self, state: &'static str) -> Self {
        ApiError {
            state: Some(state),
            ..self
        }
    }

    /// Adds a `WWW-Authenticate` header.
    pub(crate) fn with_challenge(self, challenge: &'static str) -> Self {
        ApiError {
            challenge: Some(challenge),
            ..self
        }
    }

    /// Converts to a response that can be stored under an idempotency key.
    pub(crate) fn into_answer(self) -> Answer {
        let kind = ("content-type".to_owned(), KIND.to_owned());
        let retry = self
            .retry_after
            .map(|seconds| ("retry-after".to_owned(), seconds.to_string()));
        Answer {
            status: self.status.as_u16(),
            headers: [kind].into_iter().chain(retry).collect(),
            body: self.document(),
        }
    }

    /// Adds the result of each join address.
    pub(crate) fn with_results(self, results: Vec<api::JoinResult>) -> Self {
        ApiError { results, ..self }
    }
}

pub(crate) fn stopped(Stopped: Stopped) -> ApiError {
    let detail = "the node is leaving or has stopped; start the agent again";
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, detail)
}
