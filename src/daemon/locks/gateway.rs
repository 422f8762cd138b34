//! Finds the group and its leader, and forwards requests to it. An idle gateway does nothing.

pub(super) mod overview;
mod setup;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::error::LockError;
use super::group::{GroupId, VoterId};
use super::message::{Reply, Request, Response, Status, WAIT_MAX};
use super::pin::GroupPin;
use super::table::{Command, Lock, Outcome};
use super::transport::{Transport, call};
use crate::daemon::mutex::locked;

/// How long a request waits for a leader. This covers a normal election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The minimum interval between the reads of one blocking query.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Gateway {
    transport: Arc<dyn Transport>,
    pin: Arc<GroupPin>,
    /// The voter that served the last request.
    leader: Mutex<Option<VoterId>>,
}

impl Gateway {
    pub(super) fn new(transport: Arc<dyn Transport>, pin: Arc<GroupPin>) -> Self {
        Gateway {
            transport,
            pin,
            leader: Mutex::default(),
        }
    }

    /// Executes `command` at most once.
    pub(crate) async fn write(&self, command: Command) -> Result<Outcome, LockError> {
        match self
            .forward(Request::Write(command), LEADER_TIMEOUT)
            .await?
        {
            Response::Written(outcome) => Ok(outcome),
            _ => Err(LockError::OutcomeUnknown),
        }
    }

    pub(crate) async fn list(&self) -> Result<Vec<Lock>, LockError> {
        self.fetch(Request::List, LEADER_TIMEOUT).await
    }

    /// Reads a lock, after waiting up to `wait` while it has `token`. A free lock has token 0.
    pub(crate) async fn read(
        &self,
        name: &str,
        token: u64,
        wait: Duration,
    ) -> Result<Option<Lock>, LockError> {
        let deadline = Instant::now() + wait;
        loop {
            let began = Instant::now();
            let wait = WAIT_MAX.min(deadline - began);
            let request = Request::Read {
                name: name.into(),
                token,
                wait,
            };
            let lock = self.fetch(request, wait + LEADER_TIMEOUT).await?.pop();
            if lock.as_ref().map_or(0, |lock| lock.token) != token || Instant::now() >= deadline {
                return Ok(lock);
            }
            sleep_until(deadline.min(began + POLL_INTERVAL)).await;
        }
    }

    async fn fetch(&self, request: Request, limit: Duration) -> Result<Vec<Lock>, LockError> {
        match self.forward(request, limit).await? {
            Response::Locks(locks) => Ok(locks),
            _ => Err(LockError::NotExecuted),
        }
    }

    /// The status of a leader that is in contact with a majority.
    pub(super) async fn leader_status(&self) -> Result<Status, LockError> {
        match self.forward(Request::Status, LEADER_TIMEOUT).await? {
            Response::Status(status) => Ok(status),
            _ => Err(LockError::NotExecuted),
        }
    }

    /// Sends `request` to the leader, starting new attempts for up to `limit`.
    async fn forward(&self, request: Request, limit: Duration) -> Reply {
        let deadline = Instant::now() + limit;
        let is_repeatable = !matches!(request, Request::Write(_));
        loop {
            let error = match self.attempt(self.group().await?, request.clone()).await {
                Err(error @ LockError::NotExecuted) => error,
                Err(error @ LockError::OutcomeUnknown) if is_repeatable => error,
                reply => return reply,
            };
            if Instant::now() >= deadline {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn attempt(&self, group: GroupId, request: Request) -> Reply {
        let known = *locked(&self.leader);
        let leader = match known {
            Some(leader) => leader,
            None => self.find_leader(group).await?,
        };
        let reply = match call(Arc::clone(&self.transport), group, leader, request).await {
            Ok(Response::Status(Status { leads: false, .. })) | Err(LockError::Storage(_)) => {
                Err(LockError::NotExecuted)
            }
            Err(LockError::Busy) => return Err(LockError::Busy),
            reply => reply,
        };
        *locked(&self.leader) = reply.is_ok().then_some(leader);
        reply
    }

    async fn find_leader(&self, group: GroupId) -> Result<VoterId, LockError> {
        let mut replies = self.survey(group);
        while let Some(reply) = replies.join_next().await {
            if let Ok((voter, Ok(Response::Status(Status { leads: true, .. })))) = reply {
                return Ok(voter);
            }
        }
        Err(LockError::NotExecuted)
    }

    /// Asks all voters for their status, including those that gossip considers dead.
    fn survey(&self, group: GroupId) -> JoinSet<(VoterId, Reply)> {
        let mut replies = JoinSet::new();
        for peer in self.transport.peers().iter() {
            let voter = peer.advertisement.voter;
            let reply = call(Arc::clone(&self.transport), group, voter, Request::Status);
            replies.spawn(async move { (voter, reply.await) });
        }
        replies
    }

    /// The one group that this agent may use.
    async fn group(&self) -> Result<GroupId, LockError> {
        let peers = self.transport.peers();
        let mut live: BTreeMap<GroupId, Option<GroupId>> = peers
            .iter()
            .filter(|peer| peer.is_live)
            .filter_map(|peer| Some((peer.advertisement.group?, peer.advertisement.replaces)))
            .collect();
        match (live.pop_first(), live.pop_first()) {
            (Some((one, _)), Some((other, _))) => Err(LockError::TwoGroups(one, other)),
            (Some((group, replaces)), None) => self.pin.set(group, replaces).await.map(|()| group),
            (None, _) => match self.pin.get().await? {
                Some(group) => Ok(group),
                None if peers.iter().any(|peer| peer.advertisement.group.is_some()) => {
                    Err(LockError::NotExecuted)
                }
                None => Err(LockError::NoGroup),
            },
        }
    }
}
