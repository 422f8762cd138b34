//! The state of the lock group, as `rumord voters` shows it. It is available without a quorum.
//!
//! The *group* is the Raft group of the *voters*, the agents that grant locks. A *peer* is any member that gossip
//! shows to run with `--voter`, and a *spare* is a peer outside the group.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Gateway;
use super::survey::Survey;
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::format::MembershipData;
use crate::daemon::locks::group::VoterId;
use crate::daemon::locks::message::{Reply, status_of};
use crate::daemon::locks::transport::duplicate_problem;

/// The lock group as one agent sees it.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = LockGroup)]
pub(crate) struct Overview {
    /// The group's id.
    pub(crate) group: Option<String>,
    pub(crate) state: GroupState,
    /// Why locks are unavailable, with the remedy.
    pub(crate) problem: Option<String>,
    /// Whether a change of the voters has been started but not finished.
    pub(crate) changing: bool,
    /// The number of held locks. Null without a quorum.
    pub(crate) locks: Option<usize>,
    pub(crate) voters: Vec<VoterRow>,
}

/// Locks are granted only in the state `ready`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = LockGroupState)]
pub(crate) enum GroupState {
    Ready,
    NoGroup,
    NoQuorum,
    Recovering,
    Conflict,
}

/// A voter, or a member that could become one.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Voter)]
pub(crate) struct VoterRow {
    pub(crate) name: String,
    /// The voter id, which changes when the member loses its data.
    pub(crate) id: String,
    pub(crate) role: Role,
    /// The index of the last log entry that it has applied.
    pub(crate) applied: Option<u64>,
    /// A copied database, excessive latency or a storage error, with the remedy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) problem: Option<String>,
}

/// A `spare` runs with `--voter` outside the group. A `failed` voter has had a storage error, or its
/// disk hangs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = VoterRole)]
pub(crate) enum Role {
    Leader,
    Follower,
    Learner,
    Spare,
    Unreachable,
    Failed,
}

impl Gateway {
    pub(crate) async fn overview(&self) -> Overview {
        let group = self.group().await;
        let (leader_id, replies) = match group {
            Ok(group) => Survey::start(&self.transport, group).finish().await,
            // Without a usable group, there is nobody to ask.
            Err(_) => Default::default(),
        };
        let leader = leader_id.and_then(|id| status_of(replies.get(&id)?));

        // Without a leader, the voter that has applied the most knows the membership best.
        let statuses = replies.values().filter_map(status_of);
        let best = leader.or(statuses.max_by_key(|status| status.applied));
        let membership = best
            .map(|status| status.membership.clone())
            .unwrap_or_default();

        // `NotExecuted` serves as the error for "no quorum".
        let problem = match (&group, leader) {
            (Err(error), _) => Some(error.clone()),
            // This agent remembers a group that no voter has, so they may all have lost their data.
            (Ok(_), None) if best.is_none() && self.has_only_spares() => {
                self.missing_group().await.or(Some(LockError::NotExecuted))
            }
            (Ok(_), None) => Some(LockError::NotExecuted),
            // A group that replaces a lost one is not open, and so grants nothing, until the old leases have run out.
            (Ok(_), Some(leader)) if !leader.is_open && leader.spec.replaces.is_some() => {
                Some(LockError::Recovering)
            }
            (Ok(_), Some(_)) => None,
        };

        // The operator needs a group's id even if this agent cannot use the group.
        let peers = self.transport.peers();
        let advertised = peers.iter().find_map(|peer| peer.advertisement.group);

        // Normally one set of voters contains all members. A change first adds learners, which are in no set, and then
        // keeps the old and the new set side by side. In both phases some set lacks a member.
        let members = membership.names.len();
        let changing = membership.voters.iter().any(|set| set.len() != members);

        Overview {
            group: group.ok().or(advertised).map(|group| group.to_string()),
            state: match problem {
                None => GroupState::Ready,
                Some(LockError::NoGroup) => GroupState::NoGroup,
                Some(LockError::Recovering) => GroupState::Recovering,
                Some(LockError::TwoGroups(..) | LockError::Pinned { .. }) => GroupState::Conflict,
                Some(_) => GroupState::NoQuorum,
            },
            problem: problem.map(|error| error.to_string()),
            changing,
            locks: leader.map(|status| status.locks),
            voters: self.rows(&membership, leader_id, &replies),
        }
    }

    /// Whether members run with `--voter`, but none of them belongs to a group.
    fn has_only_spares(&self) -> bool {
        let peers = self.transport.peers();
        !peers.is_empty() && peers.iter().all(|peer| peer.advertisement.group.is_none())
    }

    /// One row for each member of the group and each spare. `replies` has the answers to a status request.
    fn rows(
        &self,
        membership: &MembershipData,
        leader: Option<VoterId>,
        replies: &BTreeMap<VoterId, Reply>,
    ) -> Vec<VoterRow> {
        let peers = self.transport.peers();
        let row = |id: VoterId, name: &str, role| VoterRow {
            name: name.into(),
            id: format!("{id:016x}"),
            role,
            applied: replies
                .get(&id)
                .and_then(status_of)
                .and_then(|status| status.applied),
            problem: duplicate_problem(&peers, id).or_else(|| voter_problem(replies.get(&id)?)),
        };

        let mut rows = Vec::new();
        for (id, name) in &membership.names {
            let role = match replies.get(id) {
                _ if leader == Some(*id) => Role::Leader,
                Some(Ok(_)) if membership.voters.iter().any(|set| set.contains(id)) => {
                    Role::Follower
                }
                Some(Ok(_)) => Role::Learner,
                Some(Err(LockError::Storage(_))) => Role::Failed,
                _ => Role::Unreachable,
            };
            rows.push(row(*id, name, role));
        }

        // Gossip adds the spares. If no voter has reported the membership, it is also the only source of the voters.
        for peer in peers.iter() {
            let id = peer.advertisement.voter;
            if membership.names.is_empty() && peer.advertisement.group.is_some() {
                rows.push(row(id, &peer.name, Role::Unreachable));
            } else if peer.is_live && !membership.names.contains_key(&id) {
                rows.push(row(id, &peer.name, Role::Spare));
            }
        }

        rows.sort_by(|one, other| one.name.cmp(&other.name));
        rows
    }
}

/// The worst problem that a voter's `reply` shows, with the remedy.
fn voter_problem(reply: &Reply) -> Option<String> {
    if let Err(error @ LockError::Storage(_)) = reply {
        return Some(error.to_string());
    }

    let status = status_of(reply)?;
    if status.disk.is_slow {
        return Some(format!(
            "the disk is slow and takes {} ms per commit; reduce its load, or move the data \
             directory to a faster disk",
            status.disk.commit.as_millis()
        ));
    }

    let latency = status.latency.filter(|latency| latency.is_excessive())?;
    Some(format!(
        "the latency to a majority of the voters is {} ms per round trip, and the limit is {} ms; \
         use the wan profile on all agents, or choose voters that are closer together",
        latency.round_trip.as_millis(),
        latency.limit.as_millis()
    ))
}
