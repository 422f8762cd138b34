//! The failures of requests to an agent.

use hyper::StatusCode;
use thiserror::Error;

use crate::connector;

/// The reason why a request to an agent has failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum AgentError {
    /// The agent is unreachable or closed the connection.
    #[error("the connection failed ({0})")]
    Connection(String),
    /// The request timed out.
    #[error("the request timed out")]
    Silent,
    /// The agent returned an error status to a `Follower`.
    #[error("the agent returned {0}")]
    Status(StatusCode),
    /// The member table that a `Follower` received could not be parsed.
    #[error("invalid member table ({0})")]
    Table(String),
    /// The agent is isolated, so another may have a better view.
    #[error("the agent has lost contact with all other members")]
    Isolated,
    /// The agent is not ready or is reconnecting, so its table may lack running members.
    #[error("the agent does not know the whole cluster at the moment")]
    Incomplete,
    /// The agent refused a request of an [`AgentClient`](super::AgentClient).
    #[error("the agent returned {status}: {detail}")]
    #[non_exhaustive]
    Refused {
        /// The HTTP status.
        status: StatusCode,
        /// The cause and the remedy, in the agent's words.
        detail: String,
    },
    /// The response to an [`AgentClient`](super::AgentClient) could not be parsed.
    #[error("invalid response ({0}); check that this is the HTTP address of an agent")]
    Response(String),
    /// A later registration has the same instance ID.
    #[error(
        "another process has registered this ID; give instances that run side by side different IDs"
    )]
    Replaced,
}

impl AgentError {
    /// Whether the agent refused an `AgentClient`'s request with this status.
    pub(super) fn has_status(&self, wanted: StatusCode) -> bool {
        matches!(self, AgentError::Refused { status, .. } if *status == wanted)
    }

    /// Whether the same request may succeed later, as after a restart of the agent.
    pub(super) fn is_temporary(&self) -> bool {
        match self {
            AgentError::Connection(_) | AgentError::Silent => true,
            AgentError::Refused { status, .. } => status.is_server_error(),
            _ => false,
        }
    }

    pub(super) fn of(error: connector::Error) -> Self {
        match error {
            connector::Error::Timeout(_) => AgentError::Silent,
            other => AgentError::Connection(other.to_string()),
        }
    }
}
