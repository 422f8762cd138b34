//! Reasons why a request to the voters fails.

use serde::{Deserialize, Serialize};

use super::group::GroupId;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum LockError {
    #[error(
        "locks are not set up; start three or five agents with --voter and run `rumord voters \
         init`, but if locks were used before, add --replaces with the group id that `rumord \
         voters` shows on another agent"
    )]
    NoGroup,
    #[error("two lock groups are running, {0} and {1}; stop the voters of one of them")]
    TwoGroups(GroupId, GroupId),
    #[error(
        "this agent has used lock group {pinned}, but the voters belong to {found}; once all \
         leases of the old group have ended, delete locks.group from this agent's data directory \
         and restart it"
    )]
    Pinned { pinned: GroupId, found: GroupId },
    /// The request was certainly not executed, so it can be sent again.
    #[error("no quorum: no leader with a majority of the voters is reachable; see `rumord voters`")]
    NotExecuted,
    #[error(
        "no quorum confirmed the request in time, so its outcome is unknown; repeat it, or see \
         `rumord voters`"
    )]
    OutcomeUnknown,
    #[error(
        "the lock group is waiting five minutes for the leases of the group that it replaces; \
         retry later"
    )]
    Recovering,
    #[error("cannot store the lock state ({0}); repair the disk and restart the agent")]
    Storage(String),
    #[error("voter {0} does not answer; check that it is running and repeat the command")]
    Unreachable(String),
    /// Descriptors or queue places are exhausted.
    #[error("too many lock requests are in progress; retry, or raise the limit on open files")]
    Busy,
    /// Only the agent that asks finds this out, so it never appears in a voter's reply.
    #[error(
        "no running voter has the data of lock group {0}; start its voters, or if their data is \
         lost, run `rumord voters init` with --replaces {0}"
    )]
    DataLost(GroupId),
    /// A change of the voters conflicts with the state of the cluster.
    #[error("{0}")]
    Refused(String),
}
