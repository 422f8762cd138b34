//! Requests to a voter and its responses. They travel as JSON.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::error::LockError;
use super::format::{EntryData, LogIdData, MembershipData, SnapshotHeader, VoteData};
use super::group::{GroupId, GroupSpec, VoterId};
use super::table::{Command, Lock, Outcome};

/// The longest that a voter holds a blocking read. Gateways repeat it for longer waits.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(5);
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);

/// A request with its recipient. Any other voter refuses it, including a wiped one at the same
/// address.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Envelope {
    pub(super) group: GroupId,
    pub(super) to: VoterId,
    pub(super) request: Request,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Raft(RaftRequest),
    Status,
    Bind(GroupSpec),
    Initialize,
    Replace {
        old: String,
        new: VoterId,
        name: String,
    },
    Write(Command),
    List,
    /// Reads a lock, after waiting up to `wait` while it has `token`. A free lock has token 0.
    Read {
        name: String,
        token: u64,
        wait: Duration,
    },
}

impl Request {
    pub(super) fn timeout(&self) -> Duration {
        match self {
            Request::Status => STATUS_TIMEOUT,
            Request::Bind(_) | Request::Initialize | Request::Replace { .. } => SETUP_TIMEOUT,
            Request::Read { wait, .. } => WAIT_MAX.min(*wait) + REQUEST_TIMEOUT,
            Request::Raft(_) | Request::Write(_) | Request::List => REQUEST_TIMEOUT,
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum RaftRequest {
    Vote {
        vote: VoteData,
        last: Option<LogIdData>,
    },
    Append {
        vote: VoteData,
        previous: Option<LogIdData>,
        entries: Vec<EntryData>,
        committed: Option<LogIdData>,
    },
    Snapshot {
        vote: VoteData,
        header: SnapshotHeader,
        offset: u64,
        chunk: Vec<u8>,
        done: bool,
    },
}

pub(super) type Reply = Result<Response, LockError>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Response {
    Raft(RaftResponse),
    Status(Status),
    Done,
    Written(Outcome),
    Locks(Vec<Lock>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum RaftResponse {
    Voted {
        vote: VoteData,
        granted: bool,
        last: Option<LogIdData>,
    },
    Appended,
    AppendedUpTo(Option<LogIdData>),
    Conflict,
    HigherVote(VoteData),
    ChunkReceived(VoteData),
    /// The recipient lacks the earlier chunks, so the transfer must start again.
    ChunkUnexpected,
}

/// One voter's view of its group. No quorum has confirmed it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) spec: GroupSpec,
    pub(super) membership: MembershipData,
    /// Whether the voter is the leader and has recently heard from a majority.
    pub(super) leads: bool,
    pub(super) is_open: bool,
    pub(super) applied: Option<u64>,
    pub(super) locks: usize,
}
