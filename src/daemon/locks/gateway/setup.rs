//! Forms the lock group and changes its voters, for `voters init`, `replace` and `set`.
//!
//! The group is the Raft group of the *voters*, the agents that grant locks, and its *founders* are the first of them.
//! Each new voter is first *bound* to the group, which it then belongs to for life. Repeating a command finishes an
//! interrupted run.
//!
//! A group that has lost its majority is *replaced* by a new one, which grants nothing until the old leases have run
//! out. Each agent *pins* the group that it has used, and moves only to a group that names that one as a predecessor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::survey::Survey;
use super::{Gateway, RETRY_PAUSE};
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::group::{GroupId, GroupSpec, VoterId};
use crate::daemon::locks::message::{Request, Response, status_of};
use crate::daemon::locks::pin::already_exists;
use crate::daemon::locks::transport::{call, duplicate_problem};

/// A generous limit for each step that waits for an election or a change of the voters.
const SETUP_TIMEOUT: Duration = Duration::from_secs(20);

impl Gateway {
    /// Forms a group of the named members, and waits until it has a leader. Its fencing tokens will exceed
    /// `token_floor`.
    pub(crate) async fn init(
        &self,
        names: &[String],
        replaces: Option<GroupId>,
        token_floor: u64,
    ) -> Result<(), LockError> {
        let mut spec = GroupSpec {
            founders: self.candidates(names)?,
            replaces,
            token_floor,
            earlier: Vec::new(),
        };
        spec.earlier = self.earlier_groups(&spec).await?;
        let group = spec.id();

        // The founders are bound in the order of their ids. Two concurrent commands therefore compete for the same
        // shared voter first, and the loser stops there, before it can take another that the winner needs.
        for (&voter, name) in &spec.founders {
            self.instruct(group, voter, name, Request::Bind(spec.clone()))
                .await?;
        }
        // One founder writes the first log entry, and the others receive it.
        if let Some((&voter, name)) = spec.founders.first_key_value() {
            self.instruct(group, voter, name, Request::Initialize)
                .await?;
        }
        self.pin.set(group, &spec.predecessors()).await?;

        let deadline = Instant::now() + SETUP_TIMEOUT;
        while Instant::now() < deadline {
            match self.leader_status().await {
                // An open group grants locks. A replacement opens only when the old leases have run out, which the
                // command does not wait for.
                Ok(status) if status.is_open || replaces.is_some() => return Ok(()),
                _ => sleep(RETRY_PAUSE).await,
            }
        }
        Err(LockError::OutcomeUnknown)
    }

    /// Replaces the voter `old` by the member `new`, which may have the same name.
    pub(crate) async fn replace(&self, old: &str, new: &str) -> Result<(), LockError> {
        let (new, name) = self.candidate(new)?;
        let spec = self.leader_status().await?.spec;
        self.instruct(spec.id(), new, &name, Request::Bind(spec))
            .await?;
        let request = Request::Replace {
            old: old.into(),
            new,
            name,
        };
        self.change(request).await
    }

    /// Makes exactly the named members the voters.
    pub(crate) async fn set_voters(&self, names: &[String]) -> Result<(), LockError> {
        let voters = self.candidates(names)?;
        let spec = self.leader_status().await?.spec;
        for (&voter, name) in &voters {
            self.instruct(spec.id(), voter, name, Request::Bind(spec.clone()))
                .await?;
        }
        self.change(Request::SetVoters(voters)).await
    }

    /// Has the leader change the voters, and waits until one of the new voters leads.
    async fn change(&self, request: Request) -> Result<(), LockError> {
        self.forward(request, SETUP_TIMEOUT).await?;
        // The old leader may have removed itself without handing over, and then still leads for a moment.
        let group = self.group().await?;
        let deadline = Instant::now() + SETUP_TIMEOUT;
        while Instant::now() < deadline {
            let (leader, replies) = Survey::start(&self.transport, group).finish().await;
            if let Some(leader) = leader
                && let Some(status) = replies.get(&leader).and_then(status_of)
                && status.membership.voter_ids().contains(&leader)
            {
                return Ok(());
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(LockError::NotExecuted)
    }

    /// The groups that the new one supersedes, besides `spec.replaces`.
    ///
    /// Two groups could grant the same lock, so this fails if another group still has a live voter, or if agents
    /// remember other groups and `spec.replaces` names none of them. Naming one is enough: after B has replaced A, an
    /// agent that has not used B yet still remembers A, and the new group supersedes both.
    async fn earlier_groups(&self, spec: &GroupSpec) -> Result<Vec<GroupId>, LockError> {
        let group = spec.id();
        let peers = self.transport.peers();
        // `known` collects the groups that agents have pinned or that voters belong to. `ancestors` collects the groups
        // that the voters' groups have replaced.
        let mut known = BTreeSet::from_iter(self.pin.get().await?);
        let mut ancestors = BTreeSet::new();
        for peer in peers.iter() {
            match peer.advertisement.group {
                Some(other) if other != group && peer.is_live => return Err(already_exists(other)),
                other => known.extend(other),
            }
            ancestors.extend(&peer.advertisement.replaces);
        }

        for &voter in spec.founders.keys() {
            let transport = Arc::clone(&self.transport);
            // Each founder is asked for its pin. A missing answer is safe, because binding checks the pin too.
            if let Ok(Response::Pinned(pinned)) =
                call(transport, group, voter.into(), Request::Pinned).await
            {
                known.extend(pinned);
            }
        }

        // Other members gossip the groups that they have used, whose leases may still run. That is no obstacle if the
        // new group has already formed, because repeating the command then changes nothing.
        let has_formed = spec.founders.keys().all(|&voter| {
            let mut advertised = peers.iter().map(|peer| &peer.advertisement);
            advertised.any(|advertisement| {
                advertisement.voter == voter && advertisement.group == Some(group)
            })
        });
        let used_by_members = self.transport.shown_groups();
        if !has_formed {
            known.extend(used_by_members.keys());
        }

        known.remove(&group);
        let Some(&other) = known.first() else {
            return Ok(Vec::new());
        };

        // Another group is known, so the operator must have named it or one of its ancestors.
        known.append(&mut ancestors);
        if spec
            .replaces
            .is_some_and(|replaced| known.remove(&replaced))
        {
            return Ok(Vec::from_iter(known));
        }
        Err(match used_by_members.get(&other) {
            Some(member) => LockError::Refused(format!(
                "{member} has used another lock group, whose leases may still run: {}",
                already_exists(other)
            )),
            None => already_exists(other),
        })
    }

    fn candidates(&self, names: &[String]) -> Result<BTreeMap<VoterId, String>, LockError> {
        names.iter().map(|name| self.candidate(name)).collect()
    }

    /// The voter id and exact name of the member `name`, if it can become a voter.
    fn candidate(&self, name: &str) -> Result<(VoterId, String), LockError> {
        let peers = self.transport.peers();
        let found = peers
            .iter()
            .find(|peer| peer.is_live && peer.name.eq_ignore_ascii_case(name));
        let Some(peer) = found else {
            return Err(LockError::Refused(format!(
                "{name} is not a running member with --voter; `rumord voters` lists those"
            )));
        };

        let voter = peer.advertisement.voter;
        match duplicate_problem(&peers, voter) {
            Some(problem) => Err(LockError::Refused(problem)),
            None => Ok((voter, peer.name.clone())),
        }
    }

    /// Sends `request` to one voter. An error names it.
    async fn instruct(
        &self,
        group: GroupId,
        voter: VoterId,
        name: &str,
        request: Request,
    ) -> Result<(), LockError> {
        match call(Arc::clone(&self.transport), group, voter.into(), request).await {
            Ok(_) => Ok(()),
            Err(LockError::NotExecuted | LockError::OutcomeUnknown) => {
                Err(LockError::Unreachable(name.into()))
            }
            Err(error) => Err(LockError::Refused(format!("{name}: {error}"))),
        }
    }
}
