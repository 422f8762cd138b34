//! Requests to a voter and its responses. They travel as JSON.
//!
//! The *voters* are the agents that grant locks, as one Raft *group*. A *gateway* is the part of every agent that
//! forwards its clients' requests to them.
//!
//! Versions can differ between agents: a voter ignores unknown fields, but closes the connection on an unknown variant.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::error::LockError;
use super::format::{EntryData, LogIdData, MembershipData, SnapshotHeader, VoteData};
use super::group::{GroupId, GroupSpec, VoterId};
use super::table::{Command, Lock, Outcome};
use super::timing::Timing;

/// The longest that a voter holds a blocking read. Gateways repeat it for longer waits.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(5);
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);

/// A request with its recipient. Any other voter refuses it, including one at the same address that has lost its
/// data and so has a new id.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Envelope {
    pub(super) group: GroupId,
    pub(super) to: VoterId,
    /// A voter that passes the request on, because the sender cannot reach the recipient.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) via: Option<VoterId>,
    /// Whether a status request is another voter's periodic probe, which shows the recipient that it is reachable.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_probe: bool,
    pub(super) request: Request,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Raft(RaftRequest),
    Status,
    /// Asks for the group that the voter's agent has *pinned*: the one that it has used as a client.
    Pinned,
    /// Makes the voter belong to this group for life.
    Bind(GroupSpec),
    /// Makes the voter write the group's first log entry.
    Initialize,
    /// Replaces the voter named `old` by the voter `new`, whose member is `name`.
    Replace {
        old: String,
        new: VoterId,
        name: String,
    },
    /// Makes exactly these members the voters.
    SetVoters(BTreeMap<VoterId, String>),
    Write(Command),
    List,
    /// Reads a lock, after waiting up to `wait` while it has `token`. A free lock has token 0.
    Read {
        name: String,
        token: u64,
        wait: Duration,
        /// The holder id of a client that wants the lock. The request then ignores `token`: it queues that client, and
        /// waits for its turn to claim the lock.
        #[serde(skip_serializing_if = "Option::is_none")]
        waiter: Option<String>,
    },
}

impl Request {
    /// The limit for the reply. `timing.scale` lengthens it for distant voters.
    pub(super) fn timeout(&self, timing: &Timing) -> Duration {
        let usual = REQUEST_TIMEOUT * timing.scale;
        match self {
            Request::Status => STATUS_TIMEOUT * timing.scale,
            Request::Bind(_)
            | Request::Initialize
            | Request::Replace { .. }
            | Request::SetVoters(_) => SETUP_TIMEOUT,
            Request::Read { wait, .. } => WAIT_MAX.min(*wait) + usual,
            Request::Raft(_) | Request::Pinned | Request::Write(_) | Request::List => usual,
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum RaftRequest {
    Vote {
        vote: VoteData,
        /// The candidate's last log entry.
        last: Option<LogIdData>,
        /// The vote of the leader that has named the candidate as its successor.
        #[serde(skip_serializing_if = "Option::is_none")]
        predecessor: Option<VoteData>,
    },
    Append {
        vote: VoteData,
        previous: Option<LogIdData>,
        entries: Vec<EntryData>,
        committed: Option<LogIdData>,
        /// Transfers the leadership. Such a request has no entries, so a voter that does not know this field takes it
        /// for a heartbeat.
        #[serde(skip_serializing_if = "Option::is_none")]
        successor: Option<Successor>,
    },
    Snapshot {
        vote: VoteData,
        header: SnapshotHeader,
        offset: u64,
        chunk: Vec<u8>,
        done: bool,
    },
}

/// The voter that should campaign as soon as its log has reached `last`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Successor {
    pub(super) voter: VoterId,
    pub(super) last: Option<LogIdData>,
}

pub(super) type Reply = Result<Response, LockError>;

pub(super) fn status_of(reply: &Reply) -> Option<&Status> {
    match reply {
        Ok(Response::Status(status)) => Some(status),
        _ => None,
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Response {
    Raft(RaftResponse),
    Status(Status),
    Done,
    Written(Outcome),
    Locks(Vec<Lock>),
    Pinned(Option<GroupId>),
    /// The waiter may send its claim.
    Turn,
    /// The waiter must go on waiting. `None` means that the lock is free, but is about to go to an earlier waiter.
    Queued(Option<Lock>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum RaftResponse {
    Voted {
        vote: VoteData,
        granted: bool,
        last: Option<LogIdData>,
    },
    Appended,
    /// The follower has accepted only the entries up to this one.
    AppendedUpTo(Option<LogIdData>),
    /// The follower's log lacks the `previous` entry of the request.
    Conflict,
    HigherVote(VoteData),
    /// Carries the recipient's vote, from which the sender learns whether it still leads.
    ChunkReceived(VoteData),
    /// The recipient lacks the earlier chunks, so the transfer must start again.
    ChunkUnexpected,
}

/// The speed of a voter's commits.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub(crate) struct DiskSpeed {
    /// The duration of the latest commit, or of the current one if that is already longer.
    pub(crate) commit: Duration,
    pub(crate) is_slow: bool,
}

/// One voter's view of its group. No quorum has confirmed it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) spec: GroupSpec,
    pub(super) membership: MembershipData,
    /// Whether the voter is the leader and has recently heard from a majority.
    pub(super) leads: bool,
    /// Whether the group grants locks yet. One that replaces another first waits for the old leases to end.
    pub(super) is_open: bool,
    /// The index of the last log entry that the voter has applied.
    pub(super) applied: Option<u64>,
    /// The number of held locks.
    pub(super) locks: usize,
    pub(super) term: u64,
    /// The leader from which this voter has recently heard.
    pub(super) follows: Option<VoterId>,
    pub(super) latency: Option<Latency>,
    pub(super) disk: DiskSpeed,
}

/// The round-trip time in which a voter reaches a majority.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Latency {
    pub(super) round_trip: Duration,
    /// The round-trip time at which replication times out.
    pub(super) limit: Duration,
}

impl Latency {
    pub(super) fn is_excessive(self) -> bool {
        self.round_trip >= self.limit
    }
}
