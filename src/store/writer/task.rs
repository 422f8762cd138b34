//! The work that callers give to the database's writer thread, and the channels on which they await its results.
//!
//! A request with an idempotency key (`Keyed`) first claims the key and gets a `Token`. With that token it later
//! stores its response, which retries then get, or abandons the key.

use std::time::Duration;

use rusqlite::Transaction;
use tokio::sync::oneshot;

use crate::node::{AcceptError, Accepted, Draft, Place};
use crate::store::idempotency::{Answer, Keyed, Outcome, Post, Reply, Token};
use crate::store::outbox::Target;

/// A unit of work in a transaction.
pub(crate) enum Task {
    /// Numbers and logs an event that the local node publishes. `place` is its slot in the send queue.
    Accept { draft: Draft, place: Place },
    /// Logs a client's event, and stores the response under its idempotency key, if it has one.
    Post(Post),
    /// Claims an idempotency key for the time `lease`.
    Begin { keyed: Keyed, lease: Duration },
    /// Stores the response under a claimed key.
    Complete {
        keyed: Keyed,
        token: Token,
        answer: Answer,
    },
    /// Releases a claimed key without a response.
    Abandon { keyed: Keyed, token: Token },
    /// Runs other SQL, such as that on the queues of handlers and webhooks.
    Job(Job),
    /// A job without a caller.
    Record(Job),
}

impl Task {
    /// Whether the task is skipped once its caller has been told of a failure, as happens while the disk hangs. The
    /// other tasks record something that has already happened, so they run anyway.
    pub(crate) fn needs_caller(&self) -> bool {
        self.can_be_undone() || matches!(self, Task::Job(_))
    }

    /// Whether the writer keeps track of the task's rows, so that it can delete them if they were committed although
    /// the caller was told of a failure.
    pub(super) fn can_be_undone(&self) -> bool {
        matches!(
            self,
            Task::Accept { .. } | Task::Post(_) | Task::Begin { .. }
        )
    }
}

/// The channel on which a task's result is awaited.
pub(crate) enum Waiting {
    Accept(oneshot::Sender<Result<Accepted, AcceptError>>),
    Outcome(Reply),
    /// A request that may wait for another one under its key.
    Begin(Keyed, Duration, Reply),
    /// The caller of `Complete` or `Abandon`, which learns whether the task took effect.
    Done(oneshot::Sender<bool>),
    /// Passes on the result of a job after the commit.
    Job(Box<dyn FnOnce() + Send>),
    Nobody,
}

impl Waiting {
    /// Tells the caller that the write has failed.
    pub(super) fn refuse(self, reason: &str) {
        match self {
            Waiting::Accept(reply) => {
                // An error means that the caller has gone, here and below.
                let _ = reply.send(Err(AcceptError::Failed(reason.into())));
            }
            Waiting::Outcome(reply) | Waiting::Begin(_, _, reply) => {
                let _ = reply.send(Outcome::Failed(reason.into()));
            }
            Waiting::Done(reply) => {
                let _ = reply.send(false);
            }
            // The caller of a job sees its reply channel close.
            Waiting::Job(_) | Waiting::Nobody => {}
        }
    }
}

/// Work that needs only the database and the configured handlers.
pub(crate) type Job = Box<dyn FnOnce(&Transaction<'_>, &[Target]) -> rusqlite::Result<()> + Send>;

/// A task's result, sent after the commit.
pub(super) enum TaskResult {
    Accept(Result<Accepted, AcceptError>),
    Outcome(Outcome),
    /// The key was released or completed, so the retries that wait for it can proceed. The flag is false if the task's
    /// token no longer held the key.
    Settled(Keyed, bool),
    Job,
}
