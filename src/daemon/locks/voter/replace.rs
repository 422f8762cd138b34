//! Changes the *voters*, the nodes of the Raft group that grants locks. This runs on the leader.
//!
//! A new voter first joins as a *learner*, which receives the log but does not vote. Raft's joint consensus then
//! switches from the old set of voters to the new one. Every step can be repeated after an interruption.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::rt::WatchReceiver;
use tokio::time::Instant;

use super::replica::Replica;
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::format::RaftMembership;
use crate::daemon::locks::group::VoterId;
use crate::daemon::locks::message::{Reply, Response};
use crate::util::mutex::locked;

/// After a failed transfer of the leadership, the same leader may be elected again. For this long it tries no further
/// transfer, and removes itself directly.
const TRANSFER_PAUSE: Duration = Duration::from_secs(60);

/// Replaces the voter named `old` by the voter `new`, whose member is `name`.
pub(super) async fn run(replica: &Replica, old: &str, new: VoterId, name: String) -> Reply {
    let _changing = replica.changing.lock().await;
    let membership = finish_earlier_change(replica).await?;
    let voters: BTreeSet<VoterId> = membership.voter_ids().collect();
    // Finds a voter other than `new` by its member name. A member that has lost its data returns with a new id and
    // replaces its former self, so `new` may have the name `old` too.
    let other_voter_named = |wanted: &str| {
        let mut others = membership
            .nodes()
            .filter(|(id, _)| **id != new && voters.contains(*id));
        others
            .find(|(_, name)| name.eq_ignore_ascii_case(wanted))
            .map(|(id, _)| *id)
    };

    let refuse = |reason| Err(LockError::Refused(format!("{reason}; see `rumord voters`")));
    let outgoing = match (other_voter_named(old), voters.contains(&new)) {
        // The command is repeated after the replacement has finished.
        (None, true) if old.eq_ignore_ascii_case(&name) || was_voter(replica, old) => {
            return Ok(Response::Done);
        }
        (None, _) => return refuse(format!("{old} is not a voter")),
        // The usual case. The new voter's name must be unused, except by the voter that it replaces.
        (Some(id), false) if other_voter_named(&name).is_none_or(|namesake| namesake == id) => id,
        (Some(_), _) => return refuse(format!("{name} is already a voter")),
    };

    let mut goal: BTreeMap<VoterId, String> = membership
        .nodes()
        .filter(|(id, _)| **id != outgoing && voters.contains(*id))
        .map(|(id, name)| (*id, name.clone()))
        .collect();
    goal.insert(new, name);
    change_voters(replica, &membership, goal).await
}

/// Makes exactly the members of `goal` the voters.
pub(super) async fn set(replica: &Replica, goal: BTreeMap<VoterId, String>) -> Reply {
    let _changing = replica.changing.lock().await;
    change_voters(replica, &finish_earlier_change(replica).await?, goal).await
}

/// Distinguishes the repetition of a finished replacement from a mistyped name.
fn was_voter(replica: &Replica, name: &str) -> bool {
    let state = replica.machine.state();
    let mut names = replica.spec.founders.values().chain(&state.past_voters);
    names.any(|past| past.eq_ignore_ascii_case(name))
}

async fn change_voters(
    replica: &Replica,
    current: &RaftMembership,
    goal: BTreeMap<VoterId, String>,
) -> Reply {
    let voters: BTreeSet<VoterId> = goal.keys().copied().collect();
    // An interrupted change may have left learners that this one does not want.
    let abandoned: BTreeSet<VoterId> = current
        .non_write_voter_ids()
        .filter(|id| !voters.contains(id))
        .collect();
    if !abandoned.is_empty() {
        change(replica, ChangeMembers::RemoveNodes(abandoned)).await?;
    }
    for (id, name) in goal {
        if current.voter_ids().all(|voter| voter != id) {
            add_learner(replica, id, name).await?;
        }
    }

    if let Some(successor) = successor(replica, current, &voters) {
        *locked(&replica.last_transfer) = Some(Instant::now());
        // `NotExecuted` makes the requesting agent repeat the request at the new leader, which finishes the change.
        let transfer = replica.raft.trigger().transfer_leader(successor).await;
        transfer.map_err(|_| LockError::OutcomeUnknown)?;
        return Err(LockError::NotExecuted);
    }
    change(replica, ChangeMembers::ReplaceAllVoters(voters)).await?;
    Ok(Response::Done)
}

/// The voter to which this leader should hand over before the change, if it is not in `goal` itself. A leader that
/// removes itself would never learn the outcome of its last entries.
///
/// Of the reachable voters that stay, the one with the most of the log is chosen.
fn successor(
    replica: &Replica,
    current: &RaftMembership,
    goal: &BTreeSet<VoterId>,
) -> Option<VoterId> {
    let has_tried = locked(&replica.last_transfer).is_some_and(|at| at.elapsed() < TRANSFER_PAUSE);
    if goal.contains(&replica.id) || has_tried {
        return None;
    }
    let progress = replica
        .raft
        .metrics()
        .borrow_watched()
        .replication
        .clone()?;
    let staying = current.voter_ids().filter(|id| goal.contains(id));
    staying
        .filter(|&id| replica.contacts().has_answered(id))
        .max_by_key(|id| progress.get(id))
}

/// Finishes an interrupted change, and returns the committed membership.
async fn finish_earlier_change(replica: &Replica) -> Result<RaftMembership, LockError> {
    loop {
        // This confirms the leadership, and waits until all committed entries are applied.
        replica.catch_up().await?;
        let committed = replica.machine.state().membership.clone();
        // The log has a later membership that is not committed yet, so the requesting agent must try again.
        if *replica.raft.metrics().borrow_watched().membership_config != committed {
            return Err(LockError::NotExecuted);
        }
        match &committed.membership().get_joint_config()[..] {
            // Two sets of voters mean that a change has stopped halfway.
            [_, goal] => change(replica, ChangeMembers::ReplaceAllVoters(goal.clone())).await?,
            _ => return Ok(committed.membership().clone()),
        }
    }
}

/// Adds a learner and waits until it has the log.
async fn add_learner(replica: &Replica, id: VoterId, name: String) -> Result<(), LockError> {
    let blocking = false;
    let added = replica.raft.add_learner(id, name, blocking).await;
    let added = added.map_err(|_| LockError::OutcomeUnknown)?.log_id;
    let mut metrics = replica.raft.metrics();
    loop {
        let progress = metrics.borrow_and_update().replication.clone();
        // `progress` has the last entry that each node has received. It is `None` if this voter no longer leads.
        if progress.ok_or(LockError::OutcomeUnknown)?.get(&id) >= Some(&Some(added)) {
            return Ok(());
        }
        metrics
            .changed()
            .await
            .map_err(|_| LockError::OutcomeUnknown)?;
    }
}

async fn change(
    replica: &Replica,
    change: ChangeMembers<VoterId, String>,
) -> Result<(), LockError> {
    let keep_removed_as_learners = false;
    let changed = replica
        .raft
        .change_membership(change, keep_removed_as_learners)
        .await;
    changed.map(drop).map_err(|_| LockError::OutcomeUnknown)
}
