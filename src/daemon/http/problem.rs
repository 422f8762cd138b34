//! Errors of the HTTP API as problem documents (RFC 9457).

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use crate::daemon::json::schema;
use crate::daemon::store::Answer;
use crate::node::Stopped;

/// The media type of a problem document.
pub(crate) const KIND: &str = "application/problem+json";

/// An error response. Its detail states the cause and the remedy.
#[derive(Debug)]
pub(crate) struct Problem {
    status: StatusCode,
    detail: String,
    state: Option<&'static str>,
    results: Vec<JoinJson>,
    retry_after: Option<u32>,
    challenge: Option<&'static str>,
}

/// An error (RFC 9457).
#[derive(Serialize, ToSchema)]
#[schema(as = Problem)]
pub(crate) struct Document<'a> {
    #[serde(rename = "type")]
    #[schema(format = "uri-reference")]
    kind: &'static str,
    title: &'a str,
    status: u16,
    /// The cause and remedy, for people to read. The wording may change.
    detail: &'a str,
    /// Present if a member was not forgotten because it is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = schema::ForgetRefusal)]
    state: Option<&'static str>,
    /// The result for each address of a failed join.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    results: &'a [JoinJson],
}

impl Problem {
    pub(crate) fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Problem {
            status,
            detail: detail.into(),
            state: None,
            results: Vec::new(),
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

    /// Adds the machine-readable `state` field.
    pub(crate) fn with_state(self, state: &'static str) -> Self {
        Problem {
            state: Some(state),
            ..self
        }
    }

    /// Adds a `Retry-After` header.
    pub(crate) fn with_retry_after(self, seconds: u32) -> Self {
        Problem {
            retry_after: Some(seconds),
            ..self
        }
    }

    /// Adds a `WWW-Authenticate` header.
    pub(crate) fn with_challenge(self, challenge: &'static str) -> Self {
        Problem {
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

    fn document(&self) -> Vec<u8> {
        let document = Document {
            kind: "about:blank",
            title: self.status.canonical_reason().unwrap_or("Error"),
            status: self.status.as_u16(),
            detail: &self.detail,
            state: self.state,
            results: &self.results,
        };
        // Strings and integers always serialize.
        serde_json::to_vec(&document).unwrap_or_default()
    }

    /// Adds the result of each join address.
    pub(crate) fn with_results(self, results: Vec<JoinJson>) -> Self {
        Problem { results, ..self }
    }
}

impl From<serde_json::Error> for Problem {
    fn from(error: serde_json::Error) -> Self {
        let detail = format!("cannot encode the response as JSON: {error}; please report this bug");
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, detail)
    }
}

impl IntoResponse for Problem {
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

/// The limit on blocking queries was reached. `parameter` is the one that made this query block.
pub(crate) fn too_many_blocked(parameter: &str) -> Problem {
    let detail =
        format!("too many blocking queries; retry later or omit the {parameter} parameter");
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail)
}

pub(crate) fn stopped(Stopped: Stopped) -> Problem {
    let detail = "the node has stopped; start the agent again";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail)
}

/// The result of joining through one address.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = JoinResult)]
pub(crate) struct JoinJson {
    /// The address as given.
    pub(crate) address: String,
    #[schema(value_type = schema::JoinOutcome)]
    pub(crate) outcome: &'static str,
    /// The cause and remedy, unless the join succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) detail: Option<String>,
    /// The number of members in the peer's table.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) members: Option<usize>,
}

/// A discovery response would omit instances only because this node is isolated.
pub(crate) fn isolated() -> Problem {
    let detail = "this node has lost contact with all other members and cannot tell which \
                  services are healthy; check this host's network, or run `rumord forget --force \
                  NAME` for members that are permanently gone";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail)
}
