//! Sends requests to one agent, and long-polls its member table.

use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::header::HeaderValue;
use hyper::http::request::Builder;
use hyper::http::uri::Authority;
use hyper::{Request, Response, StatusCode, header};

use super::table::{View, read};
use super::{AgentError, FollowError};
use crate::connector::{self, Connection, Encryption, Endpoint, within};

/// How long the agent may hold a request while its table is unchanged. Together with [`TIMEOUT`], it bounds the time
/// until a hung agent is noticed.
const WAIT: Duration = Duration::from_secs(10);
/// Timeout for connecting, and for a response after the long poll expires.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum response size, enough for several hundred thousand members.
const ANSWER_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The HTTP interface of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Agent {
    address: String,
    endpoint: Endpoint,
    pub(super) is_https: bool,
}

/// [`Credentials`](super::Credentials) that have been validated and prepared for requests.
pub(super) struct Access {
    pub(super) authorization: Option<HeaderValue>,
    /// `None` if no agent uses TLS.
    pub(super) tls: Option<Box<dyn Encryption + Send>>,
}

impl Agent {
    /// Reads `host:port`, with or without a scheme.
    pub(super) fn parse(text: &str) -> Result<Self, FollowError> {
        // This comes first, because the other errors quote the whole text, which would reveal a password.
        if let Some((_, address)) = text.rsplit_once('@') {
            return Err(FollowError::Address {
                address: address.to_owned(),
                reason: "follows a user name or password; give a token in `Credentials` instead",
            });
        }
        let refuse = |reason| {
            Err(FollowError::Address {
                address: text.to_owned(),
                reason,
            })
        };
        let (is_https, rest) = match text.strip_prefix("https://") {
            Some(rest) if cfg!(feature = "follower-tls") => (true, rest),
            Some(_) => return refuse("uses TLS, which needs the feature follower-tls"),
            None => (false, text.trim_prefix("http://")),
        };
        let address = rest.trim_end_matches('/');
        let Ok(authority) = address.parse::<Authority>() else {
            return refuse("is not a valid address");
        };
        let has_host = !address.starts_with(':');
        match authority.port_u16() {
            Some(port) if has_host => Ok(Agent {
                address: address.to_owned(),
                endpoint: Endpoint::new(authority.host(), port),
                is_https,
            }),
            _ => refuse("has no port"),
        }
    }

    /// Its `host:port`.
    #[must_use]
    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// Passes the current table and every later one to `publish`, until an error occurs.
    pub(super) async fn follow(
        &self,
        access: &Access,
        mut publish: impl FnMut(View) -> Result<(), AgentError>,
    ) -> AgentError {
        let mut connection = match self.connect(access).await {
            Ok(connection) => connection,
            Err(error) => return error,
        };
        // The agent raises its index with each change of its table. It answers a request for index 0 at once.
        let mut known_index = 0;
        loop {
            let received = match self.fetch(&mut connection, access, known_index).await {
                Ok(table) => table,
                Err(error) => return error,
            };
            let index = received.index;
            // The wait may end without a change.
            if index != known_index
                && let Err(error) = publish(received)
            {
                return error;
            }
            known_index = index;
        }
    }

    /// The table once its index is above `known_index`, or as it is after [`WAIT`].
    async fn fetch(
        &self,
        connection: &mut Connection,
        access: &Access,
        known_index: u64,
    ) -> Result<View, AgentError> {
        let path = format!("/v1/members?index={known_index}&wait={}s", WAIT.as_secs());
        let response = self
            .exchange(connection, access, Request::get(path), Bytes::new(), WAIT)
            .await?;
        if response.status() != StatusCode::OK {
            return Err(AgentError::Status(response.status()));
        }
        read(response.body(), &self.address)
    }

    pub(super) async fn connect(&self, access: &Access) -> Result<Connection, AgentError> {
        let tls = if self.is_https {
            access.tls.as_deref()
        } else {
            None
        };
        let tls = tls.map(|tls| tls as &dyn Encryption);
        let opening = Connection::open(&self.endpoint, tls);
        within(TIMEOUT, opening).await.map_err(AgentError::of)
    }

    /// Sends a request that the agent may hold for `wait`, and reads the whole response.
    pub(super) async fn exchange(
        &self,
        connection: &mut Connection,
        access: &Access,
        request: Builder,
        body: Bytes,
        wait: Duration,
    ) -> Result<Response<Bytes>, AgentError> {
        let mut request = request.header(header::HOST, self.endpoint.to_string());
        if let Some(authorization) = &access.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }

        let send = async { connection.send(request.body(Full::new(body))?).await };
        let response = within(wait + TIMEOUT, send).await.map_err(AgentError::of)?;

        let (head, body) = response.into_parts();
        let body = Limited::new(body, ANSWER_BYTES_MAX);
        let collect = async { body.collect().await.map_err(connector::Error::Protocol) };
        let body = within(wait + TIMEOUT, collect)
            .await
            .map_err(AgentError::of)?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_and_invalid_ones_are_reported() {
        for text in ["n1:7481", "http://n1:7481", "http://n1:7481/"] {
            assert_eq!(Agent::parse(text).expect(text).address(), "n1:7481");
        }
        let agent = Agent::parse("[::1]:7481").expect("valid");
        assert_eq!(agent.address(), "[::1]:7481");
        assert_eq!(agent.endpoint, Endpoint::new("[::1]", 7481));
        for wrong in [
            "",
            "n1",
            "n1:",
            ":7481",
            "n1:x",
            "https://n1",
            "ftp://n1:1",
            "n1:1/x",
        ] {
            let error = Agent::parse(wrong).expect_err(wrong).to_string();
            assert!(error.contains(&format!("{wrong:?}")), "{error}");
        }
        let error = Agent::parse("http://me:secret@n1:1").expect_err("a password");
        assert!(!error.to_string().contains("secret"), "{error}");
    }
}
