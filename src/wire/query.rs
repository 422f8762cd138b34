//! Query messages. Each may travel over UDP or TCP. A is the query's *origin*, and B one of its recipients.
//!
//! ```text
//!             A --QueryRequest--> B   repeated until A has the result
//!             A <--QueryStatus--- B   one for each request
//!             A <--QueryStatus--- B   when the handler finishes, if A allowed it
//! ```

use bincode::{Decode, Encode};

use super::values::list::List;
use super::values::peer::Target;
use crate::member::{EventName, QUERY_BYTES_MAX};

/// The maximum length of the reason for a failure.
pub const FAILURE_BYTES_MAX: usize = 1024;

/// Identifies a query and one of its recipients. A `Target` names a member and its generation, one run of its process.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct QueryHeader {
    pub origin: Target,
    /// Increases with each query of the origin's generation.
    pub id: u64,
    pub recipient: Target,
}

/// The input of a handler.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct QueryBody {
    pub name: EventName,
    pub payload: List<u8, QUERY_BYTES_MAX>,
}

/// Delivers a query, or polls for its result.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct QueryRequest {
    pub header: QueryHeader,
    /// The time until the origin stops waiting.
    pub remaining_ms: u32,
    /// Whether the recipient may send its result without being polled. The origin allows that to only a limited number
    /// of recipients at a time.
    pub may_push: bool,
    /// Omitted once the recipient has acknowledged the query.
    pub body: Option<QueryBody>,
}

/// Acknowledges a query and reports its progress.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct QueryStatus {
    pub header: QueryHeader,
    pub state: QueryState,
}

/// The state of a query on a recipient.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum QueryState {
    Running,
    /// The origin must fetch the result over TCP, because it is too large for UDP or was sent that way too often.
    Truncated,
    NoHandler,
    Failed(List<u8, FAILURE_BYTES_MAX>),
    Response(List<u8, QUERY_BYTES_MAX>),
    /// The query is no longer cached, and may have been handled.
    Evicted,
}

impl QueryState {
    /// A failure whose `reason` is cut to [`FAILURE_BYTES_MAX`].
    pub fn failed(reason: &str) -> Self {
        let end = reason.floor_char_boundary(FAILURE_BYTES_MAX);
        QueryState::Failed(reason.as_bytes()[..end].to_vec().into())
    }
}
