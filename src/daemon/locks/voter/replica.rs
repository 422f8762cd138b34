//! A running member, or *voter*, of the Raft group that grants locks, with linearizable reads and writes.
//!
//! A write goes through the Raft log. A read uses the local table, once [`ReadIndex`] has shown it to be current.
//!
//! A client that wants a held lock is a *waiter*, and takes two steps. It repeats `await_turn`, which keeps its place
//! in the leader's [`Queues`], until its turn has come. It then sends a *claim*, the write that acquires the lock.
//!
//! The error `NotExecuted` makes the requesting agent look for the leader again, and retry.

use std::sync::{self, Arc, MutexGuard};
use std::time::{Duration, SystemTime};

use openraft::errors::{InitializeError, RaftError};
use openraft::rt::WatchReceiver;
use openraft::{Config, Instant as _, LogIdOptionExt, SnapshotPolicy};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::contacts::Contacts;
use super::proposals::Proposals;
use super::queues::Queues;
use super::read_index::ReadIndex;
use super::rpc;
use super::rpc::{Network, Raft};
use super::snapshots::Download;
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::format::{MembershipData, Vote};
use crate::daemon::locks::group::{GroupSpec, VoterId};
use crate::daemon::locks::message::{
    REQUEST_TIMEOUT, RaftRequest, RaftResponse, Reply, Response, Status, WAIT_MAX,
};
use crate::daemon::locks::store::database::Database;
use crate::daemon::locks::store::log::Log;
use crate::daemon::locks::store::machine::{Machine, State};
use crate::daemon::locks::table::{Claim, Command, Outcome};
use crate::daemon::locks::timing::Timing;
use crate::daemon::locks::transport::Transport;
use crate::util::mutex::locked;

/// A leader that has not heard from a majority for this long turns requests away. This only makes the requesting agents
/// look for another leader; safety does not depend on it.
const QUORUM_SILENCE: Duration = Duration::from_millis(1500);
/// A voter whose Raft task makes no progress for this long reports a storage error.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the others wait for a waiter that is between two requests.
const RETURN_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long the others wait for the claim of a waiter whose turn has come.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(1);

/// The parameters that tests vary.
#[derive(Clone, Copy)]
pub(crate) struct Tuning {
    /// Selects the election timeout.
    pub(crate) random: u64,
    /// Log entries between snapshots.
    pub(crate) snapshot_entries: u64,
    /// The size of the pieces in which a snapshot is sent.
    pub(crate) chunk_bytes: u64,
    pub(crate) wall_clock: fn() -> SystemTime,
    /// Maximum blocked readers and waiters. Further ones return at once, and their agents poll.
    pub(crate) blocked_max: usize,
}

impl Tuning {
    pub(crate) fn new(random: u64, blocked_max: usize) -> Self {
        Tuning {
            random,
            snapshot_entries: 10_000,
            chunk_bytes: 32 * 1024,
            wall_clock: SystemTime::now,
            blocked_max,
        }
    }

    fn config(self, timing: &Timing) -> Config {
        let range = &timing.election_ms;
        let election_ms = range.start + self.random % (range.end - range.start);
        Config {
            heartbeat_interval: timing.heartbeat.as_millis() as u64,
            // The module `office` enables elections only while a majority lacks a leader. A restarted leader must not
            // bypass that by campaigning at once.
            enable_elect: false,
            enable_leader_restore: Some(false),
            // An unreachable voter is retried at a constant interval.
            backoff: Some("200ms ...200ms".into()),
            // The range has one value, so that `random` decides the timeout and tests are reproducible.
            election_timeout_min: election_ms,
            election_timeout_max: election_ms + 1,
            install_snapshot_timeout: (REQUEST_TIMEOUT * timing.scale).as_secs() * 1000,
            max_payload_entries: 16,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_entries),
            snapshot_max_chunk_size: self.chunk_bytes,
            max_in_snapshot_log_to_keep: self.snapshot_entries / 10,
            ..Config::default()
        }
    }
}

pub(super) struct Replica {
    pub(super) id: VoterId,
    pub(super) spec: GroupSpec,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) raft: Raft,
    pub(super) database: Database,
    /// The lock table, with all applied entries.
    pub(super) machine: Machine,
    pub(super) proposals: Proposals,
    pub(super) queues: Queues,
    /// Held while the voters are being changed.
    pub(super) changing: Mutex<()>,
    /// When this voter has last tried to transfer its leadership.
    pub(super) last_transfer: sync::Mutex<Option<Instant>>,
    timing: Timing,
    /// This voter's record of its recent contact with the others.
    contacts: Arc<sync::Mutex<Contacts>>,
    read_index: ReadIndex,
    /// One permit for each request that may block.
    waiters: Semaphore,
    /// The snapshot that is arriving from the leader.
    download: Download,
}

impl Replica {
    pub(super) async fn start(
        spec: GroupSpec,
        database: Database,
        transport: Arc<dyn Transport>,
        tuning: Tuning,
        tasks: &mut JoinSet<()>,
    ) -> Result<Self, LockError> {
        let id = database.voter;
        let machine = Machine::load(database.clone()).await?;
        let log = Log::new(database.clone()).purging_after(machine.clone());

        let timing = transport.timing();
        let contacts = Arc::new(sync::Mutex::new(Contacts::new(id, timing.clone())));
        let network = Network {
            group: spec.id(),
            transport: Arc::clone(&transport),
            contacts: Arc::clone(&contacts),
        };
        let config = Arc::new(tuning.config(&timing));
        let raft = Raft::new(id, config, network, log, machine.clone())
            .await
            .map_err(|error| LockError::Storage(error.to_string()))?;

        Ok(Replica {
            id,
            spec,
            transport,
            proposals: Proposals::start(raft.clone(), REQUEST_TIMEOUT * timing.scale, tasks),
            queues: Queues::default(),
            timing,
            contacts,
            read_index: ReadIndex::default(),
            download: Download::default(),
            raft,
            database,
            machine,
            changing: Mutex::default(),
            last_transfer: sync::Mutex::default(),
            waiters: Semaphore::new(tuning.blocked_max),
        })
    }

    pub(super) fn contacts(&self) -> MutexGuard<'_, Contacts> {
        locked(&self.contacts)
    }

    /// The latest membership in the log, which need not be committed.
    pub(super) fn membership(&self) -> MembershipData {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().into()
    }

    /// Fails if Raft has stopped or hangs.
    pub(super) fn check(&self) -> Result<(), LockError> {
        if let Err(error) = &self.raft.metrics().borrow_watched().running_state {
            return Err(LockError::Storage(error.to_string()));
        }
        match self.contacts().raft_answered {
            // A panic stops the task without reporting an error.
            None => Err(LockError::Storage("Raft has stopped".into())),
            Some(answered) if answered.elapsed() > STALL_TIMEOUT => {
                Err(LockError::Storage("a write to the disk hangs".into()))
            }
            Some(_) => Ok(()),
        }
    }

    /// The vote that made this voter the leader, if it is not resigning and is still in contact with a majority.
    pub(super) fn leadership(&self) -> Option<Vote> {
        let raft_answered = {
            let contacts = self.contacts();
            if contacts.is_yielding {
                return None;
            }
            contacts.raft_answered?
        };

        // A sole voter hears from no other, so only a stall of its own Raft task counts as silence.
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let is_alone = metrics.membership_config.voter_ids().eq([self.id]);
        let silence = if is_alone {
            raft_answered.elapsed()
        } else {
            metrics.last_quorum_acked?.elapsed()
        };
        let is_current = silence < QUORUM_SILENCE * self.timing.scale;
        (metrics.state.is_leader() && is_current).then_some(metrics.vote)
    }

    pub(super) fn status(&self) -> Status {
        let membership = self.membership();
        let leads = self.leadership().is_some();
        let term = self.raft.metrics().borrow_watched().current_term;
        let follows = self.contacts().follows();
        let latency = self.contacts().latency(&membership);
        let state = self.machine.state();
        Status {
            spec: self.spec.clone(),
            membership,
            leads,
            is_open: state.table.is_open(),
            applied: state.applied.index(),
            locks: state.table.locks().len(),
            term,
            follows,
            latency,
            disk: self.database.speed(),
        }
    }

    /// Serves a Raft message from another voter, and notes the contact if that is the leader.
    pub(super) async fn replicate(&self, request: RaftRequest) -> Reply {
        let leader_vote = match &request {
            RaftRequest::Append { vote, .. } | RaftRequest::Snapshot { vote, .. } => Some(*vote),
            RaftRequest::Vote { .. } => None,
        };
        let response = rpc::serve(&self.raft, &self.download, request).await?;
        if let Some(vote) = leader_vote {
            let is_accepted = match response {
                RaftResponse::HigherVote(_) => false,
                // A deposed leader's chunk gets this response too. It carries this voter's own vote, which then names
                // another leader.
                RaftResponse::ChunkReceived(own) => own.candidate == vote.candidate,
                _ => true,
            };
            if is_accepted {
                self.contacts().leader = Some((vote.candidate, Instant::now()));
            }
        }
        Ok(Response::Raft(response))
    }

    /// Writes the first log entry. It lists the group's first voters and is the same on each of them, so repeating
    /// this is safe.
    pub(super) async fn initialize(&self) -> Reply {
        match self.raft.initialize(self.spec.founders.clone()).await {
            // `NotAllowed` means that this voter is already initialized.
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(Response::Done),
            Err(error) => Err(LockError::Refused(error.to_string())),
        }
    }

    pub(super) async fn write(&self, command: Command) -> Reply {
        self.leadership().ok_or(LockError::NotExecuted)?;
        let outcome = match command {
            Command::Acquire(claim) => self.acquire(claim).await?,
            command => self.propose(command).await?,
        };
        Ok(Response::Written(outcome))
    }

    async fn propose(&self, command: Command) -> Result<Outcome, LockError> {
        match self.proposals.submit(command)?.await {
            Ok(Ok(Outcome::Closed)) => Err(self.closed()),
            Ok(proposed) => proposed,
            Err(_) => Err(LockError::OutcomeUnknown),
        }
    }

    /// Lets the first waiter claim a free lock before anybody else, if it does so in time.
    async fn acquire(&self, claim: Claim) -> Result<Outcome, LockError> {
        let name = claim.name.clone();
        let holder = claim.holder.clone();
        // A waiter keeps its place while its claim is under way, in case another claim wins.
        self.queues
            .keep(&name, &holder, RETURN_TIMEOUT * self.timing.scale);

        // The current holder may always repeat its claim, as it does if the reply was lost.
        let may_claim = |state: &State| {
            state.table.holder(&name) == Some(holder.as_str())
                || self.queues.is_next(&name, &holder)
        };
        if !may_claim(&self.machine.state()) {
            // Others are queued ahead, so the claim is not proposed yet: it could overtake them. The refusal is read
            // from the table instead.
            self.prepare_read(Instant::now()).await?;

            // A refusal must name the holder, but the lock may be free. The first waiter then gets a moment to take it.
            let is_settled = |state: &State| state.table.get(&name).is_some() || may_claim(state);
            let _ = timeout(CLAIM_TIMEOUT, self.machine.wait_for_lock(&name, is_settled)).await;
            let state = self.machine.state();
            if let Some(lock) = state.table.get(&name)
                && !may_claim(&state)
            {
                return Ok(Outcome::Held(lock.clone()));
            }
        }

        // Either it is this claim's turn, or the first waiter has missed its own.
        let outcome = self.propose(Command::Acquire(claim)).await?;
        // Only a claim that has lost to another goes on waiting.
        if !matches!(outcome, Outcome::Held(_)) {
            self.queues.leave(&name, &holder);
        }
        Ok(outcome)
    }

    /// Queues `holder`, and waits until it has the lock or is next for the free lock.
    pub(super) async fn await_turn(&self, name: &str, holder: &str, wait: Duration) -> Reply {
        self.leadership().ok_or(LockError::NotExecuted)?;
        let arrived = Instant::now();
        // `presence` keeps the waiter's place during this request, and for its `grace` afterwards.
        let grace = RETURN_TIMEOUT * self.timing.scale;
        let mut presence = self.queues.join(name, holder, grace)?;
        let has_turn = |state: &State| match state.table.holder(name) {
            Some(current) => current == holder,
            None => self.queues.is_next(name, holder),
        };
        self.block(name, wait, has_turn).await;

        // A turn only invites a claim, which goes through the log, so it needs no current table.
        if has_turn(&self.machine.state()) {
            presence.grace = CLAIM_TIMEOUT * self.timing.scale;
            return Ok(Response::Turn);
        }
        self.prepare_read(arrived).await?;
        Ok(Response::Queued(
            self.machine.state().table.get(name).cloned(),
        ))
    }

    /// Wakes the waiters of free locks, because those ahead of them may have become overdue.
    pub(super) fn review_queues(&self) {
        let state = self.machine.state();
        self.queues.prune(|name| {
            if state.table.get(name).is_none() {
                self.machine.wake(name);
            }
        });
    }

    /// Waits up to `wait` for `condition` on the lock `name`, unless too many requests are blocked.
    async fn block(&self, name: &str, wait: Duration, condition: impl Fn(&State) -> bool) {
        if !wait.is_zero()
            && let Ok(_permit) = self.waiters.try_acquire()
        {
            let fulfilled = self.machine.wait_for_lock(name, condition);
            let _ = timeout(wait.min(WAIT_MAX), fulfilled).await;
        }
    }

    /// The error for a *closed* table, which grants nothing yet. The leader of a new group opens it at once, so a retry
    /// succeeds. A group that replaces a lost one first waits until the old leases have ended.
    fn closed(&self) -> LockError {
        match self.spec.replaces {
            Some(_) => LockError::Recovering,
            None => LockError::NotExecuted,
        }
    }

    /// Has a majority confirm this leader, and waits until the table has all earlier writes.
    pub(super) async fn catch_up(&self) -> Result<(), LockError> {
        self.read_index.catch_up(&self.raft, &self.machine).await
    }

    /// Makes the table readable for a request that `arrived` at that time.
    async fn prepare_read(&self, arrived: Instant) -> Result<(), LockError> {
        // If a majority has confirmed this leader since the request arrived, as is likely after it has blocked, that
        // confirmation serves it too.
        let is_current = self.read_index.has_writes_before(arrived) && self.leadership().is_some();
        if !is_current {
            self.catch_up().await?;
        }

        // A closed table is not readable, because a replaced group's leases may still be running.
        let is_open = self.machine.state().table.is_open();
        is_open.ok_or_else(|| self.closed())
    }

    pub(super) async fn list(&self) -> Reply {
        self.prepare_read(Instant::now()).await?;
        Ok(Response::Locks(
            self.machine.state().table.locks().cloned().collect(),
        ))
    }

    /// Reads a lock, after waiting up to `wait` while it has `token`. A free lock has token 0.
    pub(super) async fn read(&self, name: &str, token: u64, wait: Duration) -> Reply {
        self.leadership().ok_or(LockError::NotExecuted)?;
        let arrived = Instant::now();
        let has_changed =
            |state: &State| state.table.get(name).map_or(0, |lock| lock.token) != token;
        self.block(name, wait, has_changed).await;
        self.prepare_read(arrived).await?;
        let lock = self.machine.state().table.get(name).cloned();
        Ok(Response::Locks(lock.into_iter().collect()))
    }
}
