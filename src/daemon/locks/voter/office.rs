//! Probes the other voters, and decides whether this one may campaign and lead.
//!
//! openraft 0.9 has no pre-vote and no transfer of leadership. Its election timer is therefore
//! enabled only while a majority lacks a leader, and a leader resigns by falling silent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::replica::Replica;
use crate::daemon::locks::group::VoterId;
use crate::daemon::locks::message::{Request, status_of};
use crate::daemon::locks::transport::{call, duplicates};

const TICK: Duration = Duration::from_millis(100);
const PROBE_INTERVAL: Duration = Duration::from_millis(700);
const LEADERLESS_PROBE_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn run(replica: Arc<Replica>) {
    let mut metrics = replica.raft.metrics();
    let (mut probes, mut probing) = (JoinSet::new(), BTreeSet::new());
    loop {
        if metrics.has_changed().unwrap_or(false) {
            metrics.mark_unchanged();
            replica.contacts().reported = Instant::now();
        }
        while let Some(Ok(voter)) = probes.try_join_next() {
            probing.remove(&voter);
        }
        let mut voters = replica.membership().voter_ids();
        if voters.remove(&replica.id) {
            for voter in voters.into_iter().filter(|voter| probing.insert(*voter)) {
                probes.spawn(probe(Arc::clone(&replica), voter));
            }
        }
        decide(&replica);
        sleep(TICK).await;
    }
}

fn decide(replica: &Replica) {
    let membership = replica.membership();
    let is_duplicate = duplicates(&replica.transport.peers(), replica.id).is_some();
    let mut contacts = replica.contacts();
    let is_voter = membership.voter_ids().contains(&replica.id);
    let yields = is_duplicate || (is_voter && contacts.should_yield(&membership));
    if yields && !contacts.is_yielding {
        tracing::warn!(
            "this voter will not lead while the others cannot reach it in time; see `rumord doctor`"
        );
    }
    contacts.is_yielding = yields;
    let may_campaign = !yields && contacts.majority_lacks_leader(&membership);
    replica.raft.runtime_config().elect(may_campaign);
}

/// Returns `voter` when its next probe is due.
async fn probe(replica: Arc<Replica>, voter: VoterId) -> VoterId {
    let (transport, sent) = (Arc::clone(&replica.transport), Instant::now());
    let reply = call(transport, replica.spec.id(), voter.into(), Request::Status).await;
    replica.contacts().record(voter, sent, status_of(&reply));
    let has_leader = replica.leadership().is_some() || replica.contacts().follows().is_some();
    let interval = if has_leader {
        PROBE_INTERVAL
    } else {
        LEADERLESS_PROBE_INTERVAL
    };
    sleep_until(sent + interval).await;
    voter
}
