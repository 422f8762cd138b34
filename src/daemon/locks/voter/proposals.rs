//! Combines concurrent commands into one entry of the Raft log, so that they share a disk sync.

use std::time::Duration;

use openraft::errors::{ClientWriteError, RaftError};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::rpc::Raft;
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::format::Commands;
use crate::daemon::locks::table::{Command, LOCKS_MAX, Outcome};
use crate::util::task::SpawnBoxed;

/// Bounds the size of a log entry, and thereby that of the messages which replicate it.
const BATCH_MAX: usize = 32;
/// Enough to expire all locks at once and still accept requests.
const QUEUE_MAX: usize = 2 * LOCKS_MAX;

type Proposed = Result<Outcome, LockError>;
type Proposal = (Command, oneshot::Sender<Proposed>);

pub(super) struct Proposals(mpsc::Sender<Proposal>);

impl Proposals {
    /// Starts the task that proposes the commands. It waits up to `limit` for each entry to be applied.
    pub(super) fn start(raft: Raft, limit: Duration, tasks: &mut JoinSet<()>) -> Self {
        let (sender, queue) = mpsc::channel(QUEUE_MAX);
        tasks.spawn_boxed(propose(raft, limit, queue));
        Proposals(sender)
    }

    /// Queues a command, unless the queue is full. If the returned channel closes without a value, the command may or
    /// may not have been executed.
    pub(super) fn submit(
        &self,
        command: Command,
    ) -> Result<oneshot::Receiver<Proposed>, LockError> {
        let (reply, outcome) = oneshot::channel();
        self.0
            .try_send((command, reply))
            .map_err(|_| LockError::NotExecuted)?;
        Ok(outcome)
    }
}

async fn propose(raft: Raft, limit: Duration, mut queue: mpsc::Receiver<Proposal>) {
    let mut batch = Vec::new();
    while queue.recv_many(&mut batch, BATCH_MAX).await > 0 {
        // A command whose caller has stopped waiting is skipped.
        let (commands, replies): (Vec<_>, Vec<_>) = batch
            .drain(..)
            .filter(|(_, reply)| !reply.is_closed())
            .unzip();
        if commands.is_empty() {
            continue;
        }
        match timeout(limit, raft.client_write(Commands(commands))).await {
            Ok(Ok(written)) => {
                for (reply, outcome) in replies.into_iter().zip(written.data) {
                    let _ = reply.send(Ok(outcome));
                }
            }
            // Only this error means that nothing was appended.
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) => {
                for reply in replies {
                    let _ = reply.send(Err(LockError::NotExecuted));
                }
            }
            // A later leader may still commit a copy of the entry. Dropping the replies reports the outcome as unknown.
            Ok(Err(_)) | Err(_) => {}
        }
    }
}
