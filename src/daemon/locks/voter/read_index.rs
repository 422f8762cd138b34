//! Makes the leader's table safe to read, with Raft's ReadIndex protocol.
//!
//! A deposed leader may not know of its successor yet, and would miss that one's writes. Before a read, the leader
//! therefore has a majority confirm that it still leads, and waits until it has applied everything that was committed.
//! Such a *round* serves every request that arrived before it began.

use std::sync::Mutex;

use openraft::{LogIdOptionExt, ReadPolicy};
use tokio::time::Instant;

use super::rpc::Raft;
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::store::machine::Machine;
use crate::util::mutex::locked;
use crate::util::single_flight::SingleFlight;

#[derive(Default)]
pub(super) struct ReadIndex {
    /// Concurrent callers share a round, whose result is the commit index.
    rounds: SingleFlight<Result<u64, LockError>>,
    /// The table is known to have all writes from before this time.
    current_as_of: Mutex<Option<Instant>>,
}

impl ReadIndex {
    /// Waits until the table in `machine` has all writes from before this call.
    pub(super) async fn catch_up(&self, raft: &Raft, machine: &Machine) -> Result<(), LockError> {
        let began = Instant::now();
        let round = async {
            let confirmed = raft.get_read_log_id(ReadPolicy::ReadIndex).await;
            let (committed, _) = confirmed.map_err(|_| LockError::NotExecuted)?;
            Ok(committed.index())
        };
        // A round that is already running could miss a write from just before this call.
        let committed = self.rounds.join_next(round).await?;
        machine
            .wait_until(|state| state.applied.index() >= Some(committed))
            .await;

        let mut current_as_of = locked(&self.current_as_of);
        *current_as_of = Some(began).max(*current_as_of);
        Ok(())
    }

    /// Whether the table is known to have all writes from before `time`.
    pub(super) fn has_writes_before(&self, time: Instant) -> bool {
        *locked(&self.current_as_of) > Some(time)
    }
}
