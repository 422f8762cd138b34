//! Forwards an agent's lock requests to the leader of the voters. An idle gateway does nothing.
//!
//! The *voters* are the agents that grant locks, and together they form one Raft *group*. Each gossips an
//! *advertisement* with its group's id. If the leader cannot be reached directly, another voter relays the requests.
//!
//! An agent *pins* the first group that it uses: it records the id, and then refuses any unrelated group, which could
//! grant the same locks again.
//!
//! Two errors decide about retries. `NotExecuted` means that a request certainly had no effect, and `OutcomeUnknown`
//! that it may have had one.

pub(super) mod overview;
mod setup;
mod survey;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use self::survey::Survey;
use super::error::LockError;
use super::group::GroupId;
use super::message::{Reply, Request, Response, Status, WAIT_MAX};
use super::pin::GroupPin;
use super::table::{Claim, Command, Lock, Outcome};
use super::transport::{Route, Transport, call};
use crate::util::mutex::locked;
use crate::util::single_flight::SingleFlight;

/// How long a request waits for a leader. This covers a normal election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The minimum interval between the reads of one blocking query.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The same for a client that waits to acquire a lock. It is shorter, because the client has to ask again before its
/// place in the leader's queue expires.
const QUEUE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long `are_voters_absent` waits for the pin's file, so that a hanging disk does not hold up the metrics.
const PIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long requests are relayed before the direct route is tried again.
const RELAY_LIFETIME: Duration = Duration::from_secs(30);

pub(crate) struct Gateway {
    transport: Arc<dyn Transport>,
    pin: Arc<GroupPin>,
    /// The route to the leader and the time when it was found, until a request fails.
    leader: Mutex<Option<(Route, Instant)>>,
    /// The search for the leader, which concurrent requests share.
    search: SingleFlight<Option<Route>>,
}

impl Gateway {
    pub(super) fn new(transport: Arc<dyn Transport>, pin: Arc<GroupPin>) -> Self {
        Gateway {
            transport,
            pin,
            leader: Mutex::default(),
            search: SingleFlight::default(),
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

    /// Acquires a lock, after waiting up to `wait` behind earlier callers. The lease counts from
    /// the start of this call.
    pub(crate) async fn acquire(&self, claim: Claim, wait: Duration) -> Result<Outcome, LockError> {
        if wait.is_zero() {
            return self.write(Command::Acquire(claim)).await;
        }
        let deadline = Instant::now() + wait;
        let mut last_token = None;
        // Errors are retried for the length of an election, even if `wait` is shorter. That is safe after an unknown
        // outcome too, because a holder that repeats its claim gets the same grant.
        let last_attempt = deadline.max(Instant::now() + LEADER_TIMEOUT);
        loop {
            let began = Instant::now();
            let result = self.contend(&claim, deadline - began).await;
            let is_late = Instant::now() >= deadline;
            match result {
                Ok(Some(Outcome::Held(lock))) if !is_late => {
                    // A leader with too many blocked requests answers at once instead of waiting. If the lock has not
                    // changed hands since the last answer, this pause prevents a busy loop.
                    if last_token.replace(lock.token) == Some(lock.token) {
                        sleep_until(deadline.min(began + QUEUE_POLL_INTERVAL)).await;
                    }
                }
                Ok(Some(outcome)) => return Ok(outcome),
                // The wait is over, but there is no holder to name in a refusal yet. The leader answers a plain claim
                // once the earlier waiter has taken the lock or missed its turn.
                Ok(None) if is_late => return self.write(Command::Acquire(claim)).await,
                Ok(None) => sleep_until(began + RETRY_PAUSE).await,
                Err(LockError::NotExecuted | LockError::OutcomeUnknown)
                    if Instant::now() < last_attempt =>
                {
                    sleep(RETRY_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits once for the turn of `claim`, and sends it if that comes.
    /// Returns `None` if the lock is passing to an earlier waiter.
    async fn contend(&self, claim: &Claim, wait: Duration) -> Result<Option<Outcome>, LockError> {
        let request = Request::Read {
            name: claim.name.clone(),
            // The leader ignores the token of a waiter.
            token: 0,
            wait: wait.min(WAIT_MAX),
            waiter: Some(claim.holder.clone()),
        };
        // This makes one attempt only, because `acquire` does the retrying.
        match self.forward(request, Duration::ZERO).await? {
            Response::Queued(lock) => Ok(lock.map(Outcome::Held)),
            // The response is `Turn`.
            _ => self.write(Command::Acquire(claim.clone())).await.map(Some),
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
                waiter: None,
            };
            let lock = self.fetch(request, wait + LEADER_TIMEOUT).await?.pop();
            if lock.as_ref().map_or(0, |lock| lock.token) != token || Instant::now() >= deadline {
                return Ok(lock);
            }
            // A leader with too many blocked requests answers at once, so this pause prevents a busy loop.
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
        // A write whose outcome is unknown may have been executed, so it is not sent again.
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
        let leader = self.route(group).await.ok_or(LockError::NotExecuted)?;
        let reply = match call(Arc::clone(&self.transport), group, leader, request).await {
            // This voter no longer leads, or its disk has failed. The error makes the next attempt search again.
            Ok(Response::Status(Status { leads: false, .. })) | Err(LockError::Storage(_)) => {
                Err(LockError::NotExecuted)
            }
            // An overload says nothing against the route, so that is kept.
            Err(LockError::Busy) => return Err(LockError::Busy),
            reply => reply,
        };
        // The failed route is forgotten, unless another request has already found a different one.
        if reply.is_err() {
            locked(&self.leader).take_if(|(route, _)| *route == leader);
        }
        reply
    }

    /// The known route to the leader, or else the result of a new search.
    async fn route(&self, group: GroupId) -> Option<Route> {
        if let Some((route, found)) = *locked(&self.leader)
            && (route.via.is_none() || found.elapsed() < RELAY_LIFETIME)
        {
            return Some(route);
        }
        let search = async {
            let route = Survey::start(&self.transport, group).find_leader().await;
            *locked(&self.leader) = route.map(|route| (route, Instant::now()));
            route
        };
        self.search.join(search).await
    }

    /// Explains why no live voter belongs to a group, if that is so.
    pub(super) async fn missing_group(&self) -> Option<LockError> {
        let peers = self.transport.peers();
        if peers
            .iter()
            .any(|peer| peer.is_live && peer.advertisement.group.is_some())
        {
            return None;
        }
        let reason = match self.pin.get().await {
            Ok(pinned) => pinned.map_or(LockError::NoGroup, LockError::DataLost),
            Err(error) => error,
        };
        Some(reason)
    }

    /// Whether a group has existed, but none of its voters is running. No member is asked.
    pub(crate) async fn are_voters_absent(&self) -> bool {
        let peers = self.transport.peers();
        let mut voters = peers
            .iter()
            .filter(|peer| peer.advertisement.group.is_some());
        if voters.clone().next().is_some() {
            return !voters.any(|peer| peer.is_live);
        }

        // Gossip may have dropped them all, but the pin outlasts that.
        let pinned = tokio::time::timeout(PIN_TIMEOUT, self.pin.get()).await;
        matches!(pinned, Ok(Ok(Some(_))))
    }

    /// Gossips the group that an earlier run of this agent has used. A client may still hold one of that group's locks,
    /// so other members must not form a second group.
    pub(super) async fn show_pinned_group(&self) {
        // The first lock request reports an unreadable pin.
        if let Ok(Some(group)) = self.pin.get().await {
            self.transport.show_group(group).await;
        }
    }

    /// The one group that this agent may use. Other members learn of it, so that they do not form
    /// another while its leases run.
    async fn group(&self) -> Result<GroupId, LockError> {
        let group = self.choose_group().await?;
        self.transport.show_group(group).await;
        Ok(group)
    }

    async fn choose_group(&self) -> Result<GroupId, LockError> {
        let peers = self.transport.peers();
        // The groups of the live voters, each with the lost groups that it replaces.
        let mut live: BTreeMap<GroupId, &[GroupId]> = peers
            .iter()
            .filter(|peer| peer.is_live)
            .filter_map(|peer| Some((peer.advertisement.group?, &peer.advertisement.replaces[..])))
            .collect();
        match (live.pop_first(), live.pop_first()) {
            (Some((one, _)), Some((other, _))) => Err(LockError::TwoGroups(one, other)),
            (Some((group, replaces)), None) => self.pin.set(group, replaces).await.map(|()| group),
            // Gossip shows no live voter, but it may be wrong, so the pinned group is still tried.
            (None, _) => match self.pin.get().await? {
                Some(group) => Ok(group),
                // A group exists, but all of its voters are down.
                None if peers.iter().any(|peer| peer.advertisement.group.is_some()) => {
                    Err(LockError::NotExecuted)
                }
                None => Err(LockError::NoGroup),
            },
        }
    }
}
