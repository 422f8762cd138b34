//! Probes the other voters, and decides whether this one may campaign and lead.
//!
//! The *voters* are the nodes of the Raft group that grants locks. A *probe* is a request for a voter's status, and
//! `Contacts` keeps the answers.
//!
//! A voter that is cut off must not keep starting elections, because its higher term would depose the leader on its
//! return. Raft's pre-vote would prevent that, but our messages include none. Instead, the election timer is enabled
//! only while probes show that a majority lacks a leader.
//!
//! A voter is *impaired* if it is unreachable, distant or slow, or if another agent runs with a copy of its database.
//! It then does not campaign, and *yields*: it sends no Raft messages, so that the others elect a new leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::rt::WatchReceiver;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::contacts::Impairment;
use super::replica::Replica;
use crate::daemon::locks::group::VoterId;
use crate::daemon::locks::message::status_of;
use crate::daemon::locks::transport::{duplicates, send_probe};
use crate::util::task::SpawnBoxed;

const TICK: Duration = Duration::from_millis(100);
/// The intervals between probes of one voter. They are shorter without a leader, because an election waits for them.
const PROBE_INTERVAL: Duration = Duration::from_millis(700);
const LEADERLESS_PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// The interval at which this voter checks that its own Raft task still responds.
const PING_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(replica: Arc<Replica>) {
    tokio::join!(ping_raft(&replica), watch_voters(&replica));
}

/// Notes when Raft's task last answered, which it cannot while it waits for the disk.
async fn ping_raft(replica: &Replica) {
    while replica.raft.with_raft_state(|_| ()).await.is_ok() {
        replica.contacts().raft_answered = Some(Instant::now());
        sleep(PING_INTERVAL).await;
    }
    replica.contacts().raft_answered = None;
}

async fn watch_voters(replica: &Arc<Replica>) {
    let mut probes = JoinSet::new();
    // The voters that have a task in `probes`. A task ends when the next probe is due, and is then started again.
    let mut probing = BTreeSet::new();
    loop {
        while let Some(Ok(voter)) = probes.try_join_next() {
            probing.remove(&voter);
        }
        let mut voters = replica.membership().voter_ids();
        // A node that is not among the voters yet probes nobody, because it cannot campaign.
        let is_voter = voters.remove(&replica.id);
        if is_voter {
            for voter in voters.into_iter().filter(|voter| probing.insert(*voter)) {
                probes.spawn_boxed(probe(Arc::clone(replica), voter));
            }
        }
        // An idle disk is not measured, so without a test write it would count as slow for ever.
        replica.database.retest_if_slow();
        decide(replica);
        sleep(TICK).await;
    }
}

fn decide(replica: &Replica) {
    let membership = replica.membership();
    let is_duplicate = duplicates(&replica.transport.peers(), replica.id).is_some();
    let is_leader = replica.raft.metrics().borrow_watched().state.is_leader();
    let mut contacts = replica.contacts();
    let impairment = if is_duplicate {
        Some(Impairment::Duplicate)
    } else {
        contacts.impairment(&membership, replica.database.speed())
    };
    if let Some(cause) = contacts.yield_for(impairment, is_leader) {
        tracing::warn!("this voter stops leading because {cause}");
    }
    let may_campaign = impairment.is_none() && contacts.majority_lacks_leader(&membership);
    replica.raft.runtime_config().elect(may_campaign);
}

/// Probes `voter` and records the answer. Returns its id when the next probe is due.
async fn probe(replica: Arc<Replica>, voter: VoterId) -> VoterId {
    let transport = Arc::clone(&replica.transport);
    let sent = Instant::now();
    let reply = send_probe(transport, replica.spec.id(), voter).await;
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
