//! Connects locks to the agent: starts the voter, advertises it and reports its state.
//!
//! A *voter* is a member of the Raft group that grants locks. Every agent has a *gateway*, which forwards requests to
//! that group, and a *pin*, which records the group's id so that the agent never uses an unrelated one.

mod client_limits;
mod monitor;
mod tcp;

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use self::monitor::{advertise, monitor};
use self::tcp::{Tcp, blocked_max};
use super::error::LockError;
use super::gateway::Gateway;
use super::message::REQUEST_TIMEOUT;
use super::pin::GroupPin;
use super::store::database::Database;
use super::timing::Timing;
use super::voter::{Tuning, Voter};
use crate::daemon::settings::{AgentConfig, Profile};
use crate::node::Node;
use crate::protocol::Config;
use crate::telemetry::Metrics;
use crate::telemetry::locks::LockGauges;
use crate::util::task::SpawnBoxed;

/// The first and the longest pause between attempts to start the voter.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);

/// An agent's part in the lock service.
pub(crate) struct Service {
    gateway: Arc<Gateway>,
    /// Set once the voter has started.
    voter: Arc<OnceLock<Arc<Voter>>>,
    tasks: JoinSet<()>,
}

impl Service {
    /// Starts the gateway, which forwards this agent's lock requests, and the voter if the settings ask for one. A
    /// voter that cannot open its storage is retried in the background, while the rest of the agent runs.
    pub(crate) async fn start(node: &Node, settings: &AgentConfig, metrics: &Arc<Metrics>) -> Self {
        let data_dir = settings.data_dir.as_deref();
        let tcp = Arc::new(Tcp::new(node.clone(), Timing::of(settings.profile)));
        let pin = Arc::new(GroupPin::new(data_dir));
        let gateway = Arc::new(Gateway::new(tcp.clone(), Arc::clone(&pin)));
        let mut service = Service {
            gateway: Arc::clone(&gateway),
            voter: Arc::default(),
            tasks: JoinSet::new(),
        };
        // Clients may still hold locks from before a restart. Gossiping their group keeps others from forming a second.
        let showing = Arc::clone(&gateway);
        service
            .tasks
            .spawn_boxed(async move { showing.show_pinned_group().await });
        if !settings.voter {
            return service;
        }
        // Validation refuses a voter without a data directory.
        let Some(dir) = data_dir else {
            return service;
        };

        let mut attempt = start_voter(node, dir, Arc::clone(&tcp), Arc::clone(&pin)).await;
        let dir = dir.to_owned();
        let node = node.clone();
        let metrics = Arc::clone(metrics);
        let started = Arc::clone(&service.voter);
        service.tasks.spawn_boxed(async move {
            let mut pause = RETRY_PAUSE_MIN;
            let voter = loop {
                match attempt {
                    Ok(voter) => break started.get_or_init(|| Arc::new(voter)),
                    Err(error) => tracing::error!(%error, "this agent cannot vote; retrying"),
                }

                // Until it starts, the metrics show a voter without a quorum.
                let gauges = LockGauges {
                    is_voter: true,
                    ..LockGauges::default()
                };
                metrics.recording(|| gauges.record());
                tokio::time::sleep(pause).await;
                pause = RETRY_PAUSE_MAX.min(pause * 2);
                attempt = start_voter(&node, &dir, Arc::clone(&tcp), Arc::clone(&pin)).await;
            };

            tokio::join!(
                tcp.listen(Arc::clone(voter)),
                advertise(node, Arc::clone(voter)),
                monitor(gateway, Arc::clone(voter), metrics),
            );
        });
        service
    }

    /// A gateway for an embedded node, which never votes.
    pub(crate) fn client(node: &Node, data_dir: Option<&Path>) -> Arc<Gateway> {
        let tcp = Arc::new(Tcp::new(node.clone(), Timing::of(profile_of(node))));
        Arc::new(Gateway::new(tcp, Arc::new(GroupPin::new(data_dir))))
    }

    /// Always `Some`. A build without locks has a stand-in that returns `None`.
    pub(crate) fn gateway(&self) -> Option<Arc<Gateway>> {
        Some(Arc::clone(&self.gateway))
    }

    pub(crate) async fn stop(mut self) {
        self.tasks.shutdown().await;
        if let Some(voter) = self.voter.get() {
            // Everything acknowledged is durable, so a stalled disk need not delay the exit.
            let _ = timeout(REQUEST_TIMEOUT, voter.stop()).await;
        }
    }
}

/// An embedded node has no profile, but its ack timeout tells how distant it expects members to be.
fn profile_of(node: &Node) -> Profile {
    if node.ack_timeout >= Config::wan().ack_timeout {
        Profile::Wan
    } else {
        Profile::Lan
    }
}

async fn start_voter(
    node: &Node,
    dir: &Path,
    tcp: Arc<Tcp>,
    pin: Arc<GroupPin>,
) -> Result<Voter, LockError> {
    // The agent's main store is in the same directory. If that has failed, say on a full disk, the voter would fail its
    // first write too, and then need a restart. Failing here lets the caller retry instead.
    if let Some(failure) = node.snapshot().node.store.failure.clone() {
        return Err(LockError::Storage(failure));
    }

    // This becomes the voter's id if the database is new, and also selects its election timeout.
    let random = getrandom::u64().map_err(|error| LockError::Storage(error.to_string()))?;
    let dir = dir.to_owned();
    let database = tokio::task::spawn_blocking(move || Database::open(&dir, random))
        .await
        .map_err(|error| LockError::Storage(error.to_string()))??;
    Voter::start(database, tcp, pin, Tuning::new(random, blocked_max())).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_embedded_node_gets_the_timing_of_its_preset() {
        for profile in [Profile::Local, Profile::Lan, Profile::Wan] {
            let builder = Node::builder().name("web").config(profile.config());
            let node = builder.spawn().await.unwrap();
            assert_eq!(
                Timing::of(profile_of(&node)).scale,
                Timing::of(profile).scale
            );
        }
    }
}
