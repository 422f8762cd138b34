//! The requests that commands make, and the answers that they get.

use std::time::Duration;

use http::Method;
use serde_json::Value;

use crate::cli::output::escape;
use crate::cli::{EXIT_FAILED, Failure};

/// A request for [`Client::send`](super::Client::send).
pub(in crate::cli) struct Request<'a> {
    pub(super) method: Method,
    pub(super) path: &'a str,
    pub(super) body: Option<String>,
    pub(super) header: Option<(&'static str, &'a str)>,
    /// The time that the agent may take to answer.
    pub(super) wait: Duration,
}

impl<'a> Request<'a> {
    fn new(method: Method, path: &'a str, body: Option<&Value>, wait: Duration) -> Self {
        Request {
            method,
            path,
            body: body.map(Value::to_string),
            header: None,
            wait,
        }
    }

    pub(in crate::cli) fn get(path: &'a str, wait: Duration) -> Self {
        Self::new(Method::GET, path, None, wait)
    }

    pub(in crate::cli) fn put(path: &'a str, body: &Value, wait: Duration) -> Self {
        Self::new(Method::PUT, path, Some(body), wait)
    }

    pub(in crate::cli) fn post(path: &'a str, body: &Value, wait: Duration) -> Self {
        Self::new(Method::POST, path, Some(body), wait)
    }

    pub(in crate::cli) fn delete(path: &'a str, wait: Duration) -> Self {
        Self::new(Method::DELETE, path, None, wait)
    }

    pub(in crate::cli) fn header(self, name: &'static str, value: Option<&'a str>) -> Self {
        let header = Some(name).zip(value);
        Request { header, ..self }
    }
}

/// An HTTP response.
pub(in crate::cli) struct Answer {
    /// The HTTP status code.
    pub(in crate::cli) status: u16,
    /// The body, or null if it is not JSON.
    pub(in crate::cli) body: Value,
    /// The `ETag` header, for use in `If-Match`.
    pub(in crate::cli) etag: Option<String>,
    /// A likely explanation, in case the response is not from an agent or asks for credentials.
    pub(in crate::cli) hint: Option<String>,
}

impl Answer {
    /// Turns a non-2xx response into an error.
    ///
    /// # Errors
    /// The message of the agent's problem document.
    pub(in crate::cli) fn done(self) -> Result<Self, Failure> {
        if (200..300).contains(&self.status) {
            return Ok(self);
        }
        Err(Failure::new(EXIT_FAILED, self.problem()))
    }

    /// Whether the same request may succeed later.
    pub(in crate::cli) fn is_temporary_failure(&self) -> bool {
        matches!(self.status, 408 | 429 | 500..)
    }

    /// The message of the agent's error response (an RFC 9457 problem document), on one line.
    pub(in crate::cli) fn problem(&self) -> String {
        let text = |field: &str| self.body.get(field).and_then(Value::as_str);
        let message = match (text("title"), text("detail")) {
            (_, Some(detail)) => match (self.status, &self.hint) {
                // The hint says how to get the credentials, so it comes first.
                (401 | 403, Some(hint)) => format!("{hint} ({detail})"),
                _ => detail.to_owned(),
            },
            (Some(title), None) => title.to_owned(),
            (None, None) => {
                let hint = self.hint.as_deref().unwrap_or("check --http");
                format!("unexpected HTTP status {}; {hint}", self.status)
            }
        };
        escape(&message)
    }
}
