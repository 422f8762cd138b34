//! Connects locks to the agent: starts the voter, advertises it and reports its state.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::error::LockError;
use super::gateway::Gateway;
use super::message::REQUEST_TIMEOUT;
use super::pin::GroupPin;
use super::store::database::Database;
use super::tcp::Tcp;
use super::voter::{Tuning, Voter};
use crate::daemon::settings::AgentConfig;
use crate::daemon::telemetry::Metrics;
use crate::daemon::telemetry::locks::LockGauges;
use crate::member::Attribute;
use crate::node::Node;

const ADVERTISE_INTERVAL: Duration = Duration::from_millis(100);
const MONITOR_INTERVAL: Duration = Duration::from_secs(1);

/// An agent's part in the lock service.
pub(crate) struct Service {
    gateway: Arc<Gateway>,
    voter: Option<Arc<Voter>>,
    tasks: JoinSet<()>,
}

impl Service {
    /// A storage error keeps the agent from voting, but not from running.
    pub(crate) async fn start(node: &Node, settings: &AgentConfig, metrics: &Arc<Metrics>) -> Self {
        let data_dir = settings.data_dir.as_deref();
        let tcp = Arc::new(Tcp::new(node.clone()));
        let pin = Arc::new(GroupPin::new(data_dir));
        let gateway = Arc::new(Gateway::new(tcp.clone(), Arc::clone(&pin)));
        let mut service = Service {
            gateway: Arc::clone(&gateway),
            voter: None,
            tasks: JoinSet::new(),
        };
        let Some(dir) = data_dir.filter(|_| settings.voter) else {
            return service;
        };
        match start_voter(dir, Arc::clone(&tcp), pin).await.map(Arc::new) {
            Ok(voter) => {
                let tasks = &mut service.tasks;
                tasks.spawn(tcp.listen(Arc::clone(&voter)));
                tasks.spawn(advertise(node.clone(), Arc::clone(&voter)));
                tasks.spawn(monitor(gateway, Arc::clone(&voter), Arc::clone(metrics)));
                service.voter = Some(voter);
            }
            Err(error) => {
                tracing::error!(%error, "this agent cannot vote");
                let gauges = LockGauges {
                    is_voter: true,
                    ..LockGauges::default()
                };
                metrics.recording(|| gauges.record());
            }
        }
        service
    }

    pub(crate) fn gateway(&self) -> Option<Arc<Gateway>> {
        Some(Arc::clone(&self.gateway))
    }

    pub(crate) async fn stop(mut self) {
        self.tasks.shutdown().await;
        if let Some(voter) = self.voter {
            // Everything acknowledged is durable, so a stalled disk need not delay the exit.
            let _ = timeout(REQUEST_TIMEOUT, voter.stop()).await;
        }
    }
}

async fn start_voter(dir: &Path, tcp: Arc<Tcp>, pin: Arc<GroupPin>) -> Result<Voter, LockError> {
    let random = getrandom::u64().map_err(|error| LockError::Storage(error.to_string()))?;
    let dir = dir.to_owned();
    let database = tokio::task::spawn_blocking(move || Database::open(&dir, random))
        .await
        .map_err(|error| LockError::Storage(error.to_string()))??;
    Voter::start(database, tcp, pin, Tuning::new(random)).await
}

/// Gossips the voter's id, and later its group, which never changes again.
async fn advertise(node: Node, voter: Arc<Voter>) {
    let (mut published, mut has_warned) = (None, false);
    loop {
        let current = voter.advertisement();
        if published != Some(current) {
            match node
                .set_attribute(Attribute::Voter, current.to_string())
                .await
            {
                Ok(()) if current.group.is_some() => return,
                Ok(()) => published = Some(current),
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
async fn monitor(gateway: Arc<Gateway>, voter: Arc<Voter>, metrics: Arc<Metrics>) {
    let (mut was_leader, mut last_problem) = (false, None);
    loop {
        sleep(MONITOR_INTERVAL).await;
        if voter.advertisement().group.is_none() {
            continue;
        }
        let leader = gateway.leader_status().await;
        let problem = voter.check().and(leader.clone()).err();
        let Some(own) = voter.status() else { continue };
        let is_leader = own.leads && problem.is_none();
        let status = leader.unwrap_or(own);
        let gauges = LockGauges {
            is_voter: status.membership.names.contains_key(&voter.id()),
            is_leader,
            has_quorum: problem.is_none(),
            held: status.locks,
        };
        metrics.recording(|| gauges.record());
        if is_leader && !was_leader {
            tracing::info!(group = %status.spec.id(), "this voter leads the lock group");
        }
        match &problem {
            _ if problem == last_problem => {}
            Some(error) => tracing::warn!(%error, "this voter is not part of a quorum"),
            None => tracing::info!("this voter is part of a quorum again"),
        }
        (was_leader, last_problem) = (is_leader, problem);
    }
}
