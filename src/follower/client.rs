//! The client of a program that runs beside an agent.

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Bytes;
use hyper::http::request::Builder;
use hyper::{Request, Response, header};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::runtime::Handle;

use super::{Access, Agent, AgentError, Credentials, FollowError};
use crate::connector::Connection;

/// The pause after a failed request. The agent is on the same host, so retries are cheap.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The time that an agent may take to save a change.
const SAVE_TIME: Duration = Duration::from_secs(10);

/// A client of the agent on this host, for a program that is not a member. Cheap to clone.
///
/// ```no_run
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// use rumord::follower::AgentClient;
/// use rumord::{Selection, ServiceInstance};
///
/// let agent = AgentClient::new("127.0.0.1:7481")?;
/// let registration = agent.register(ServiceInstance::new("web", 8080)).await?;
///
/// let databases = agent.follow_service(&Selection::all().with_service("db"));
/// databases.wait_for(1).await?;
/// println!("{:?}", databases.pick());
///
/// registration.deregister().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct AgentClient {
    pub(super) agent: Agent,
    access: Arc<Access>,
    pub(super) runtime: Handle,
}

impl AgentClient {
    /// Creates a client of the agent at `host:port`, `http://host:port` or `https://host:port`. It does not
    /// connect yet. Its tasks run on the current tokio runtime.
    ///
    /// # Errors
    /// The address is invalid, or there is no runtime.
    pub fn new(address: &str) -> Result<Self, FollowError> {
        Self::with_credentials(address, &Credentials::default())
    }

    /// Like [`new`](Self::new), with a token or certificates. A token needs the scope `read`, and
    /// `services:NAME` for each service that the program registers.
    ///
    /// # Errors
    /// Also if the credentials are malformed.
    pub fn with_credentials(address: &str, credentials: &Credentials) -> Result<Self, FollowError> {
        let agent = Agent::parse(address)?;
        let access = credentials.validate(std::slice::from_ref(&agent))?;
        Ok(AgentClient {
            agent,
            access: Arc::new(access),
            runtime: Handle::try_current().map_err(|_| FollowError::NoRuntime)?,
        })
    }

    pub(super) async fn connect(&self) -> Result<Connection, AgentError> {
        let outcome = self.agent.connect(&self.access).await;
        outcome.map_err(|error| self.explain(error))
    }

    /// Sends a blocking query: the agent may hold it for `wait`, until the result changes. `path` must already have a
    /// query string.
    pub(super) async fn poll<T: DeserializeOwned>(
        &self,
        connection: &mut Connection,
        path: &str,
        wait: Duration,
    ) -> Result<T, AgentError> {
        let request = Request::get(format!("{path}&wait={}s", wait.as_secs()));
        let response = self
            .agent
            .exchange(connection, &self.access, request, Bytes::new(), wait)
            .await
            .map_err(|error| self.explain(error))?;
        parse(&successful(response)?)
    }

    /// Sends a request on a connection of its own.
    pub(super) async fn send(
        &self,
        mut request: Builder,
        json: Option<&Value>,
    ) -> Result<Response<Bytes>, AgentError> {
        let mut body = Bytes::new();
        if let Some(json) = json {
            request = request.header(header::CONTENT_TYPE, "application/json");
            body = json.to_string().into();
        }

        let mut connection = self.connect().await?;
        let response = self
            .agent
            .exchange(&mut connection, &self.access, request, body, SAVE_TIME)
            .await
            .map_err(|error| self.explain(error))?;
        successful(response)
    }

    /// Adds the agent's address and a remedy to a failure of the connection.
    fn explain(&self, error: AgentError) -> AgentError {
        let AgentError::Connection(cause) = error else {
            return error;
        };

        let address = self.agent.address();
        let security = if self.agent.is_https {
            "that the credentials have its CA certificate"
        } else {
            "whether it needs https"
        };
        AgentError::Connection(format!(
            "{cause}; check that an agent serves its API at {address}, and {security}"
        ))
    }
}

impl fmt::Debug for AgentClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AgentClient")
            .field(&self.agent.address())
            .finish()
    }
}

/// Turns an error status into `Refused`. An agent explains its errors in the JSON field `detail`, so a response without
/// one probably comes from another server.
fn successful(response: Response<Bytes>) -> Result<Response<Bytes>, AgentError> {
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }

    let problem: Value = parse(&response).unwrap_or_default();
    let detail = problem["detail"]
        .as_str()
        .unwrap_or("check the agent's address and whether it needs https");
    Err(AgentError::Refused {
        status,
        detail: detail.replace(char::is_control, " "),
    })
}

pub(super) fn parse<T: DeserializeOwned>(response: &Response<Bytes>) -> Result<T, AgentError> {
    serde_json::from_slice(response.body()).map_err(|error| AgentError::Response(error.to_string()))
}

/// Escapes a path segment or the value of a parameter.
pub(super) fn escape(text: &str) -> impl fmt::Display {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

/// A number that differs between calls and between processes.
pub(super) fn random() -> u64 {
    RandomState::new().hash_one(())
}
