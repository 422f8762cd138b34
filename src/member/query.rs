//! Limits and results of queries.

use std::time::Duration;

use thiserror::Error;

use super::{EVENT_NAME_BYTES_MAX, NodeName};

/// The maximum size of a query's payload, and of each response.
pub const QUERY_BYTES_MAX: usize = 64 * 1024;
/// The maximum timeout of a query.
pub const QUERY_TIMEOUT_MAX: Duration = Duration::from_secs(300);

/// The result of a query for one member.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum QueryOutcome {
    /// The member's handler returned this response.
    Response(Vec<u8>),
    /// The member could not respond, for this reason.
    Failed(String),
    /// The member has no handler for the query.
    NoHandler,
    /// The member acknowledged the query, but its response did not arrive in time.
    TimedOut,
    /// The member never acknowledged the query, or it died, left or restarted before responding.
    /// Its handler may have run.
    Unreachable,
}

impl QueryOutcome {
    /// The name used in the HTTP API and in metrics.
    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        match self {
            QueryOutcome::Response(_) => "responded",
            QueryOutcome::Failed(_) => "failed",
            QueryOutcome::NoHandler => "no-handler",
            QueryOutcome::TimedOut => "timed-out",
            QueryOutcome::Unreachable => "unreachable",
        }
    }
}

/// A selected member and its result. A query yields exactly one for each member.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct QueryReply {
    /// The member that was asked.
    pub member: NodeName,
    /// The response, or the reason why there is none.
    pub outcome: QueryOutcome,
    /// The time since the query started.
    pub elapsed: Duration,
}

/// The reason a query was refused. No member has received it.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum QueryError {
    /// The name is empty, too long or contains a control character.
    #[error("a query name must have 1 to {EVENT_NAME_BYTES_MAX} bytes and no control characters")]
    InvalidName,
    /// The payload has this many bytes, which exceeds [`QUERY_BYTES_MAX`].
    #[error("the payload has {0} bytes; the limit is {QUERY_BYTES_MAX}")]
    PayloadTooLarge(usize),
    /// The timeout is zero or exceeds [`QUERY_TIMEOUT_MAX`].
    #[error("the timeout must be above zero and at most {}s", QUERY_TIMEOUT_MAX.as_secs())]
    InvalidTimeout,
    /// A member that was selected by name is not in the table.
    #[error("no member is named {0:?}; check the member list")]
    UnknownMember(String),
    /// Too many queries are running or were started recently.
    #[error("too many queries; retry in a second")]
    RateLimited,
    /// The node has not joined yet, or is leaving.
    #[error("this node is not part of the cluster; wait until it is ready")]
    NotReady,
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
}
