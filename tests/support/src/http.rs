//! A blocking HTTP client.

use std::time::Duration;

use serde_json::Value;
use ureq::config::ConfigBuilder;
use ureq::http::Request;
use ureq::typestate::AgentScope;

use crate::BOUND;

const BODY_BYTES_MAX: u64 = 64 << 20;
/// The header for a JSON body.
pub const JSON: (&str, &str) = ("Content-Type", "application/json");

/// An HTTP response.
#[derive(Debug)]
pub struct Answer {
    /// Status code.
    pub status: u16,
    /// Body.
    pub body: String,
}

impl Answer {
    /// Parses the body as JSON.
    #[track_caller]
    pub fn json(&self) -> Value {
        match serde_json::from_str(&self.body) {
            Ok(value) => value,
            Err(error) => panic!("invalid JSON ({error}): {self:?}"),
        }
    }
}

/// The settings of every client: no proxy, a bounded time, and no error for any status. Use them
/// directly for TLS, streams and response headers.
pub fn config() -> ConfigBuilder<AgentScope> {
    ureq::Agent::config_builder()
        .proxy(None)
        .timeout_global(Some(BOUND))
        .http_status_as_error(false)
}

/// A client of one server that keeps its connection open. Requests return `None` if there is no
/// complete response.
#[derive(Clone)]
pub struct Client {
    url: String,
    agent: ureq::Agent,
    authorization: Option<String>,
}

impl Client {
    /// Creates a client of the server at `HOST:PORT`.
    pub fn new(address: &str) -> Self {
        Self::with_timeout(address, BOUND)
    }

    /// Like [`Client::new`], for a server that may not answer.
    pub fn with_timeout(address: &str, timeout: Duration) -> Self {
        Self::with_config(
            format!("http://{address}"),
            config().timeout_global(Some(timeout)),
        )
    }

    /// Creates a client of the server at `url`, with an extended [`config`].
    pub fn with_config(url: String, config: ConfigBuilder<AgentScope>) -> Self {
        Client {
            url,
            agent: config.build().into(),
            authorization: None,
        }
    }

    /// Sends this `Authorization` header with every request.
    pub fn authorized(mut self, authorization: String) -> Self {
        self.authorization = Some(authorization);
        self
    }

    /// Sends any request.
    pub fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<&str>,
    ) -> Option<Answer> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.url));
        for &(name, value) in headers {
            request = request.header(name, value);
        }
        if let Some(authorization) = &self.authorization {
            request = request.header("Authorization", authorization);
        }
        let response = match body {
            Some(body) => self.agent.run(request.body(body).expect(path)),
            None => self.agent.run(request.body(()).expect(path)),
        };
        let mut response = response.ok()?;
        let body = response.body_mut().with_config().limit(BODY_BYTES_MAX);
        Some(Answer {
            body: body.read_to_string().ok()?,
            status: response.status().as_u16(),
        })
    }

    /// `GET path`.
    pub fn get(&self, path: &str) -> Option<Answer> {
        self.send("GET", path, &[], None)
    }

    /// The JSON at `path`, if the status is 200.
    pub fn json(&self, path: &str) -> Option<Value> {
        let answer = self.get(path).filter(|answer| answer.status == 200)?;
        serde_json::from_str(&answer.body).ok()
    }

    /// `POST path` with a JSON body.
    pub fn post(&self, path: &str, body: &str) -> Option<Answer> {
        self.send("POST", path, &[JSON], Some(body))
    }

    /// `POST path` with a JSON body and an idempotency key.
    pub fn post_once(&self, path: &str, body: &str, key: &str) -> Option<Answer> {
        self.send("POST", path, &[JSON, ("Idempotency-Key", key)], Some(body))
    }

    /// `PUT path` with a JSON body.
    pub fn put(&self, path: &str, body: &str) -> Option<Answer> {
        self.send("PUT", path, &[JSON], Some(body))
    }
}
