//! Raft's values as they are stored and sent. These types keep the formats independent of the
//! version of openraft.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;

use openraft::{CommittedLeaderId, EntryPayload};
use serde::{Deserialize, Serialize};

use super::group::VoterId;
use super::table::{Command, Outcome};

openraft::declare_raft_types!(
    pub(super) Types: D = Vec<Command>, R = Vec<Outcome>, NodeId = VoterId, Node = String
);

pub(super) type Raft = openraft::Raft<Types>;
pub(super) type Entry = openraft::Entry<Types>;
pub(super) type LogId = openraft::LogId<VoterId>;
pub(super) type Vote = openraft::Vote<VoterId>;
pub(super) type RaftMembership = openraft::Membership<VoterId, String>;
pub(super) type StoredMembership = openraft::StoredMembership<VoterId, String>;
pub(super) type SnapshotMeta = openraft::SnapshotMeta<VoterId, String>;

/// Term, leader and index.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct LogIdData(u64, VoterId, u64);

impl From<LogId> for LogIdData {
    fn from(id: LogId) -> Self {
        LogIdData(id.leader_id.term, id.leader_id.node_id, id.index)
    }
}

impl From<LogIdData> for LogId {
    fn from(LogIdData(term, leader, index): LogIdData) -> Self {
        LogId::new(CommittedLeaderId::new(term, leader), index)
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct VoteData {
    term: u64,
    pub(super) candidate: VoterId,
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
    /// One set, or two during a change.
    pub(super) voters: Vec<BTreeSet<VoterId>>,
    /// The member names of voters and learners.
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
    fn from(data: MembershipData) -> Self {
        RaftMembership::new(data.voters, data.names)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct EntryData {
    pub(super) id: LogIdData,
    pub(super) payload: Payload,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Payload {
    Blank,
    Commands(Vec<Command>),
    Membership(MembershipData),
}

impl From<Entry> for EntryData {
    fn from(entry: Entry) -> Self {
        let payload = match entry.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Normal(commands) => Payload::Commands(commands),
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
            Payload::Commands(commands) => EntryPayload::Normal(commands),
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
    id: String,
    last: Option<LogIdData>,
    membership_id: Option<LogIdData>,
    membership: MembershipData,
}

impl From<&SnapshotMeta> for SnapshotHeader {
    fn from(meta: &SnapshotMeta) -> Self {
        SnapshotHeader {
            id: meta.snapshot_id.clone(),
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
            snapshot_id: header.id,
            last_log_id: header.last.map(Into::into),
            last_membership: StoredMembership::new(membership_id, header.membership.into()),
        }
    }
}
