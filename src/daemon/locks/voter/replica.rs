//! A running member of the Raft group, with linearizable reads and writes.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use openraft::error::{InitializeError, RaftError};
use openraft::{Config, LogIdOptionExt, SnapshotPolicy};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::proposals::Proposals;
use super::rpc::Network;
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::format::{Raft, Vote};
use crate::daemon::locks::group::GroupSpec;
use crate::daemon::locks::message::{REQUEST_TIMEOUT, Reply, Response, Status, WAIT_MAX};
use crate::daemon::locks::store::database::Database;
use crate::daemon::locks::store::log::Log;
use crate::daemon::locks::store::machine::Machine;
use crate::daemon::locks::table::{Command, Outcome};
use crate::daemon::locks::transport::Transport;

const HEARTBEAT_MS: u64 = 250;
/// A leader that has not heard from a majority for this long turns requests away. This only makes
/// gateways look elsewhere; safety does not depend on it.
const QUORUM_SILENCE_MS: u64 = 1500;
/// Maximum blocking reads. Further ones return at once, and their gateways poll.
const WAITERS_MAX: usize = 128;

#[derive(Clone, Copy)]
pub(crate) struct Tuning {
    /// A follower starts an election after twice this time without a leader.
    pub(crate) election_ms: u64,
    /// Log entries between snapshots.
    pub(crate) snapshot_entries: u64,
    pub(crate) chunk_bytes: u64,
    pub(crate) wall_clock: fn() -> SystemTime,
}

impl Tuning {
    pub(crate) fn new(random: u64) -> Self {
        Tuning {
            election_ms: 750 + random % 500,
            snapshot_entries: 10_000,
            chunk_bytes: 32 * 1024,
            wall_clock: SystemTime::now,
        }
    }

    fn config(self) -> Config {
        Config {
            heartbeat_interval: HEARTBEAT_MS,
            // openraft draws its timeout only once. Drawing it here makes tests reproducible.
            election_timeout_min: self.election_ms,
            election_timeout_max: self.election_ms + 1,
            install_snapshot_timeout: REQUEST_TIMEOUT.as_secs() * 1000,
            max_payload_entries: 16,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_entries),
            snapshot_max_chunk_size: self.chunk_bytes,
            max_in_snapshot_log_to_keep: self.snapshot_entries / 10,
            ..Config::default()
        }
    }
}

pub(super) struct Replica {
    pub(super) spec: GroupSpec,
    pub(super) raft: Raft,
    pub(super) machine: Machine,
    pub(super) proposals: Proposals,
    /// Held while the voters are being changed.
    pub(super) changing: Mutex<()>,
    waiters: Semaphore,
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
        let log = Log::new(database).purging_after(machine.clone());
        log.resign().await?;
        let network = Network {
            group: spec.id(),
            transport,
        };
        let raft = Raft::new(id, Arc::new(tuning.config()), network, log, machine.clone())
            .await
            .map_err(|error| LockError::Storage(error.to_string()))?;
        Ok(Replica {
            spec,
            proposals: Proposals::start(raft.clone(), tasks),
            raft,
            machine,
            changing: Mutex::default(),
            waiters: Semaphore::new(WAITERS_MAX),
        })
    }

    pub(super) fn check(&self) -> Result<(), LockError> {
        let metrics = self.raft.metrics();
        if let Err(error) = &metrics.borrow().running_state {
            return Err(LockError::Storage(error.to_string()));
        }
        // A panic closes the channel without reporting an error.
        metrics
            .has_changed()
            .map(drop)
            .map_err(|_| LockError::Storage("Raft has stopped".into()))
    }

    /// The vote that made this voter the leader, if it is still in contact with a majority.
    pub(super) fn leadership(&self) -> Option<Vote> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let silence = metrics.millis_since_quorum_ack?;
        (metrics.state.is_leader() && silence < QUORUM_SILENCE_MS).then_some(metrics.vote)
    }

    pub(super) fn status(&self) -> Status {
        let membership = self
            .raft
            .metrics()
            .borrow()
            .membership_config
            .membership()
            .into();
        let leads = self.leadership().is_some();
        let state = self.machine.state();
        Status {
            spec: self.spec.clone(),
            membership,
            leads,
            is_open: state.table.is_open(),
            applied: state.applied.index(),
            locks: state.table.locks().len(),
        }
    }

    /// Writes the first log entry. That is the same on every founder, so repeating it is safe.
    pub(super) async fn initialize(&self) -> Reply {
        match self.raft.initialize(self.spec.founders.clone()).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(Response::Done),
            Err(error) => Err(LockError::Refused(error.to_string())),
        }
    }

    pub(super) async fn write(&self, command: Command) -> Reply {
        self.leadership().ok_or(LockError::NotExecuted)?;
        match self.proposals.submit(command)?.await {
            Ok(Outcome::Closed) => Err(self.closed()),
            Ok(outcome) => Ok(Response::Written(outcome)),
            Err(_) => Err(LockError::OutcomeUnknown),
        }
    }

    fn closed(&self) -> LockError {
        match self.spec.replaces {
            Some(_) => LockError::Recovering,
            None => LockError::NotExecuted,
        }
    }

    /// Has a majority confirm this leader, then waits until everything committed is applied.
    pub(super) async fn confirm(&self) -> Result<(), LockError> {
        let (committed, _) = self
            .raft
            .get_read_log_id()
            .await
            .map_err(|_| LockError::NotExecuted)?;
        self.machine
            .wait_until(|state| state.applied.index() >= committed.index())
            .await;
        Ok(())
    }

    /// A closed table is not readable, because a replaced group's leases may still be running.
    async fn confirm_open(&self) -> Result<(), LockError> {
        self.confirm().await?;
        let is_open = self.machine.state().table.is_open();
        is_open.then_some(()).ok_or_else(|| self.closed())
    }

    pub(super) async fn list(&self) -> Reply {
        self.confirm_open().await?;
        Ok(Response::Locks(
            self.machine.state().table.locks().cloned().collect(),
        ))
    }

    pub(super) async fn read(&self, name: &str, token: u64, wait: Duration) -> Reply {
        self.leadership().ok_or(LockError::NotExecuted)?;
        if !wait.is_zero()
            && let Ok(_permit) = self.waiters.try_acquire()
        {
            let changed = self
                .machine
                .wait_until(|state| state.table.get(name).map_or(0, |lock| lock.token) != token);
            let _ = timeout(wait.min(WAIT_MAX), changed).await;
        }
        self.confirm_open().await?;
        let lock = self.machine.state().table.get(name).cloned();
        Ok(Response::Locks(lock.into_iter().collect()))
    }
}
