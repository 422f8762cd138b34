//! Raft's values as they are stored and sent. These types keep the formats independent of the
//! version of openraft.
//!
//! Each `...Data` type mirrors the openraft type of that name. The Raft nodes are the *voters*, the agents that
//! replicate the table of locks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use openraft::impls::leader_id_adv::LeaderId;
use openraft::{EntryPayload, LogIdOptionExt};
#[cfg(not(test))]
use openraft_rt_tokio::TokioRuntime as Runtime;
use serde::{Deserialize, Serialize};

use super::group::VoterId;
use super::table::{Command, Outcome};
#[cfg(test)]
use super::testing::Runtime;

// `D` is the content of a log entry, `R` has one outcome for each of its commands, and `Node` is a member name.
openraft::declare_raft_types!(
    pub(super) Types: D = Commands, R = Vec<Outcome>, NodeId = VoterId, Node = String, AsyncRuntime = Runtime
);

// These spell out the types, because openraft's own aliases name them through associated types. A `From` impl for
// such an alias would conflict with the `From` impls of programs that use this crate.
type Leader = LeaderId<u64, VoterId>;
pub(super) type Entry = openraft::Entry<Leader, EntryPayload<Commands, RaftMembership>>;
pub(super) type LogId = openraft::LogId<Leader>;
pub(super) type Vote = openraft::Vote<Leader>;
pub(super) type RaftMembership = openraft::Membership<VoterId, String>;
pub(super) type StoredMembership = openraft::StoredMembership<Leader, RaftMembership>;
pub(super) type SnapshotMeta = openraft::SnapshotMeta<Leader, RaftMembership>;
/// Its data is the lock table as JSON.
pub(super) type Snapshot = openraft::Snapshot<Leader, RaftMembership, Vec<u8>>;

/// The commands of one log entry.
#[derive(Clone, Debug)]
pub(super) struct Commands(pub(super) Vec<Command>);

impl fmt::Display for Commands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} commands", self.0.len())
    }
}

/// Term, leader and index.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct LogIdData(u64, VoterId, u64);

impl From<LogId> for LogIdData {
    fn from(id: LogId) -> Self {
        LogIdData(id.leader_id.term, id.leader_id.node_id, id.index)
    }
}

impl From<LogIdData> for LogId {
    fn from(LogIdData(term, node_id, index): LogIdData) -> Self {
        LogId::new(LeaderId { term, node_id }, index)
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct VoteData {
    term: u64,
    pub(super) candidate: VoterId,
    /// Whether a majority has granted the vote, which openraft calls committed.
    pub(super) elected: bool,
}

impl From<Vote> for VoteData {
    fn from(vote: Vote) -> Self {
        VoteData {
            term: vote.leader_id.term,
            candidate: vote.leader_id.node_id,
            elected: vote.committed,
        }
    }
}

impl From<VoteData> for Vote {
    fn from(data: VoteData) -> Self {
        Vote {
            committed: data.elected,
            ..Vote::new(data.term, data.candidate)
        }
    }
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(super) struct MembershipData {
    /// One set, or the old and the new one while the voters are being changed.
    pub(super) voters: Vec<BTreeSet<VoterId>>,
    /// The member names of the voters, and of the learners, which receive the log but do not vote.
    pub(super) names: BTreeMap<VoterId, String>,
}

impl MembershipData {
    pub(super) fn voter_ids(&self) -> BTreeSet<VoterId> {
        self.voters.iter().flatten().copied().collect()
    }

    /// Whether the voters that satisfy `counts` are a majority of every set.
    pub(super) fn has_majority(&self, counts: impl Fn(VoterId) -> bool) -> bool {
        let is_majority =
            |set: &BTreeSet<VoterId>| set.iter().filter(|id| counts(**id)).count() > set.len() / 2;
        !self.voters.is_empty() && self.voters.iter().all(is_majority)
    }
}

impl From<&RaftMembership> for MembershipData {
    fn from(membership: &RaftMembership) -> Self {
        MembershipData {
            voters: membership.get_joint_config().clone(),
            names: membership
                .nodes()
                .map(|(id, name)| (*id, name.clone()))
                .collect(),
        }
    }
}

impl From<MembershipData> for RaftMembership {
    fn from(mut data: MembershipData) -> Self {
        // openraft refuses a voter without a name, so a missing one becomes empty.
        for voter in data.voter_ids() {
            data.names.entry(voter).or_default();
        }
        RaftMembership::new(data.voters, data.names).expect("every voter was given a name")
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct EntryData {
    pub(super) id: LogIdData,
    pub(super) payload: Payload,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Payload {
    /// The entry with which a new leader begins its term.
    Blank,
    Commands(Vec<Command>),
    Membership(MembershipData),
}

impl From<Entry> for EntryData {
    fn from(entry: Entry) -> Self {
        let payload = match entry.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Normal(Commands(commands)) => Payload::Commands(commands),
            EntryPayload::Membership(membership) => Payload::Membership((&membership).into()),
        };
        EntryData {
            id: entry.log_id.into(),
            payload,
        }
    }
}

impl From<EntryData> for Entry {
    fn from(data: EntryData) -> Self {
        let payload = match data.payload {
            Payload::Blank => EntryPayload::Blank,
            Payload::Commands(commands) => EntryPayload::Normal(Commands(commands)),
            Payload::Membership(membership) => EntryPayload::Membership(membership.into()),
        };
        Entry {
            log_id: data.id.into(),
            payload,
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SnapshotHeader {
    /// Tells the chunks of one snapshot from those of another.
    pub(super) id: String,
    /// The last log entry that the snapshot includes.
    last: Option<LogIdData>,
    /// The log entry that set `membership`.
    membership_id: Option<LogIdData>,
    membership: MembershipData,
}

impl SnapshotHeader {
    pub(super) fn new(author: VoterId, meta: &SnapshotMeta) -> Self {
        SnapshotHeader {
            id: format!("{author:x}-{}", meta.last_log_id.next_index()),
            last: meta.last_log_id.map(Into::into),
            membership_id: meta.last_membership.log_id().map(Into::into),
            membership: meta.last_membership.membership().into(),
        }
    }
}

impl From<SnapshotHeader> for SnapshotMeta {
    fn from(header: SnapshotHeader) -> Self {
        let membership_id = header.membership_id.map(Into::into);
        SnapshotMeta {
            last_log_id: header.last.map(Into::into),
            last_membership: StoredMembership::new(membership_id, header.membership.into()),
        }
    }
}
