//! Long-polls one agent's member table over a single connection.

use std::time::Duration;

use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, StatusCode, Uri, header};
use hyper_util::rt::TokioIo;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::FollowError;
use super::table::{View, read};

/// Long-poll timeout.
const WAIT: Duration = Duration::from_secs(10);
/// Timeout for connecting, and for a response after the long poll expires.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum response size, enough for several hundred thousand members.
const ANSWER_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The HTTP interface of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Agent(String);

/// The reason for failing over to the next agent.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum AgentError {
    /// The agent is unreachable or closed the connection.
    #[error("the connection failed ({0})")]
    Connection(String),
    /// The request timed out.
    #[error("the request timed out")]
    Silent,
    /// The agent returned an error status.
    #[error("the agent returned {0}")]
    Status(StatusCode),
    /// The response could not be parsed.
    #[error("invalid member table ({0})")]
    Table(String),
    /// The agent is isolated, so another may have a better view.
    #[error("the agent has lost contact with all other members")]
    Isolated,
}

/// A connection that is closed when it is dropped.
struct Connection {
    sender: SendRequest<Empty<Bytes>>,
    task: JoinHandle<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Agent {
    /// Reads `host:port` or `http://host:port`.
    pub(super) fn parse(text: &str) -> Result<Self, FollowError> {
        let refuse = |reason| {
            Err(FollowError::Address {
                address: text.to_owned(),
                reason,
            })
        };
        if text.starts_with("https://") {
            return refuse("uses TLS, which followers do not support");
        }
        let rest = text.strip_prefix("http://").unwrap_or(text);
        let rest = rest.trim_end_matches('/');
        match rest.parse::<Uri>().map(Uri::into_parts) {
            Ok(parts) if parts.scheme.is_none() && parts.path_and_query.is_none() => {}
            _ => return refuse("is not a valid address"),
        }
        match rest.rsplit_once(':') {
            Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => {
                Ok(Agent(rest.to_owned()))
            }
            _ => refuse("has no port"),
        }
    }

    /// Its `host:port`.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.0
    }

    /// Passes the current table and every later one to `publish`, until an error occurs.
    pub(super) async fn follow(
        &self,
        mut publish: impl FnMut(View) -> Result<(), AgentError>,
    ) -> AgentError {
        let mut connection = match self.connect().await {
            Ok(connection) => connection,
            Err(error) => return error,
        };
        let mut shown = 0;
        loop {
            let received = match self.fetch(&mut connection, shown).await {
                Ok(view) => view,
                Err(error) => return error,
            };
            let index = received.index;
            // The wait may end without a change.
            if index != shown
                && let Err(error) = publish(received)
            {
                return error;
            }
            shown = index;
        }
    }

    async fn connect(&self) -> Result<Connection, AgentError> {
        let failed = |error: &dyn std::fmt::Display| AgentError::Connection(error.to_string());
        let connected = timeout(TIMEOUT, TcpStream::connect(&self.0)).await;
        let stream = connected.map_err(|_| AgentError::Silent)?;
        let stream = TokioIo::new(stream.map_err(|error| failed(&error))?);
        let (sender, connection) = http1::handshake(stream)
            .await
            .map_err(|error| failed(&error))?;
        let task = tokio::spawn(async move {
            // A closed connection makes the next request fail.
            let _ = connection.await;
        });
        Ok(Connection { sender, task })
    }

    /// The table once its index is above `shown`, or as it is after [`WAIT`].
    async fn fetch(&self, connection: &mut Connection, shown: u64) -> Result<View, AgentError> {
        let path = format!("/v1/members?index={shown}&wait={}s", WAIT.as_secs());
        let request = Request::get(path).header(header::HOST, &self.0);
        let request = request
            .body(Empty::new())
            .map_err(|error| AgentError::Connection(error.to_string()))?;
        let answered = timeout(WAIT + TIMEOUT, connection.sender.send_request(request)).await;
        let answer = answered
            .map_err(|_| AgentError::Silent)?
            .map_err(|error| AgentError::Connection(error.to_string()))?;
        if answer.status() != StatusCode::OK {
            return Err(AgentError::Status(answer.status()));
        }
        let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect();
        let body = timeout(WAIT + TIMEOUT, body).await;
        let body = body
            .map_err(|_| AgentError::Silent)?
            .map_err(|error| AgentError::Connection(error.to_string()))?;
        read(&body.to_bytes(), &self.0).map_err(AgentError::Table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_and_invalid_ones_are_reported() {
        for text in ["n1:7481", "http://n1:7481", "http://n1:7481/"] {
            assert_eq!(Agent::parse(text), Ok(Agent("n1:7481".into())), "{text}");
        }
        assert_eq!(Agent::parse("[::1]:7481"), Ok(Agent("[::1]:7481".into())));
        for wrong in [
            "",
            "n1",
            "n1:",
            ":7481",
            "n1:x",
            "https://n1:1",
            "ftp://n1:1",
            "n1:1/x",
        ] {
            let error = Agent::parse(wrong).expect_err(wrong).to_string();
            assert!(error.contains(&format!("{wrong:?}")), "{error}");
        }
    }
}
