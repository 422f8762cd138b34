//! A voter's reports: its gossiped advertisement, its metrics and its log messages.
//!
//! A *voter* is an agent that runs with `--voter`. It waits until the operator adds it to a *group*, the Raft group
//! that grants locks. Its *advertisement* tells the other members its id and its group.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::daemon::locks::error::LockError;
use crate::daemon::locks::gateway::Gateway;
use crate::daemon::locks::voter::Voter;
use crate::member::Attribute;
use crate::node::Node;
use crate::telemetry::Metrics;
use crate::telemetry::locks::LockGauges;

const ADVERTISE_INTERVAL: Duration = Duration::from_millis(100);
const MONITOR_INTERVAL: Duration = Duration::from_secs(1);
/// The monitor intervals after which a missing group is logged. A starting agent needs that time to join the cluster
/// and learn of the other voters.
const GROUPLESS_INTERVALS: u64 = 5;

/// Gossips the voter's id, and later its group, which never changes again.
pub(super) async fn advertise(node: Node, voter: Arc<Voter>) {
    let mut published = None;
    let mut has_warned = false;
    loop {
        let current = voter.advertisement();
        if published.as_ref() != Some(&current) {
            match node
                .set_attribute(Attribute::Voter, current.to_string())
                .await
            {
                Ok(()) if current.group.is_some() => return,
                Ok(()) => published = Some(current),
                // The attempts go on, because the operator may make room in the metadata.
                Err(_) if has_warned => {}
                Err(error) => {
                    tracing::error!(%error, "cannot advertise this voter; remove some of its tags");
                    has_warned = true;
                }
            }
        }
        sleep(ADVERTISE_INTERVAL).await;
    }
}

/// Updates the metrics and logs changes.
pub(crate) async fn monitor(gateway: Arc<Gateway>, voter: Arc<Voter>, metrics: Arc<Metrics>) {
    await_group(&gateway, &voter, &metrics).await;

    let mut was_leader = false;
    let mut last_problem = None;
    loop {
        // This voter's own faults are reported first, because they may be why it finds no leader.
        let leader = gateway.leader_status().await;
        let copied_database = voter.duplicate_problem().map(LockError::Refused);
        let problem = copied_database
            .or(voter.check().err())
            .or(leader.as_ref().err().cloned());

        // A voter that is in a group always has a status.
        let Some(own) = voter.status() else { return };
        let is_leader = own.leads && problem.is_none();
        // The leader's status is preferred, because a follower's own may lag behind.
        let status = leader.unwrap_or(own);
        let gauges = LockGauges {
            is_voter: status.membership.names.contains_key(&voter.id()),
            is_leader,
            has_quorum: problem.is_none(),
            held: status.locks,
            lacks_group: false,
        };
        metrics.recording(|| gauges.record());

        if is_leader && !was_leader {
            tracing::info!(group = %status.spec.id(), "this voter leads the lock group");
        }
        if problem != last_problem {
            match &problem {
                Some(error) => tracing::warn!(%error, "this voter is not part of a quorum"),
                None => tracing::info!("this voter is part of a quorum again"),
            }
        }
        was_leader = is_leader;
        last_problem = problem;
        sleep(MONITOR_INTERVAL).await;
    }
}

/// Waits until `voter` is in a group. Meanwhile it warns if no running voter is in one, which is the only sign that all
/// of them have lost their data.
async fn await_group(gateway: &Gateway, voter: &Voter, metrics: &Metrics) {
    let mut groupless_intervals = 0;
    loop {
        sleep(MONITOR_INTERVAL).await;
        let is_in_group = voter.advertisement().group.is_some();
        let problem = gateway.missing_group().await.filter(|_| !is_in_group);
        let gauges = LockGauges {
            lacks_group: problem.is_some(),
            ..LockGauges::default()
        };
        metrics.recording(|| gauges.record());
        if is_in_group {
            return;
        }

        groupless_intervals = if problem.is_some() {
            groupless_intervals + 1
        } else {
            0
        };
        if let Some(error) = problem
            && groupless_intervals == GROUPLESS_INTERVALS
        {
            tracing::warn!(%error, "no voter belongs to a lock group");
        }
    }
}
