//! The store's implementation of the delivery outbox.
//!
//! A *call* is one delivery of an event to a *target*, a handler or webhook.

use std::sync::Arc;
use std::time::SystemTime;

use rusqlite::Transaction;
use tokio::sync::{oneshot, watch};

use super::SqliteStore;
use super::outbox::{CallCursor, CallView, Calls, NextCall, Redriven, Settled, Target};
use super::tables::call_queues::FailingCalls;
use super::tables::{call_heads, call_rows};
use super::writer::task::{Job, Task, Waiting};

impl SqliteStore {
    /// Sets the handlers and webhooks that receive events. Pending deliveries to others are parked, which means that
    /// only an operator can retry them.
    pub fn tell(&self, targets: Vec<Target>) {
        if let Some(log) = self.events.get() {
            // Deliveries are queued when a log entry is saved, and an entry that no target wants may wait for a later
            // batch. Such entries are marked as handled here, so that the new targets do not get events from before
            // they were configured. The head is read first, so that the check covers every entry up to it.
            let head = log.head();
            let can_all_wait = !self.shared.must_save(log);
            if can_all_wait {
                self.shared.note_told(head);
            }
        }
        self.shared.targets.store(targets.into());
    }

    /// The deliveries that were failing at the writer's last periodic sweep of the database.
    pub(crate) fn failing_calls(&self) -> Vec<FailingCalls> {
        self.shared.progress().failing_calls.clone()
    }

    /// Runs `work` in the next transaction and returns its result after the commit.
    pub(super) fn job<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Transaction<'_>, &[Target]) -> rusqlite::Result<T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        // The result must not reach the caller before the commit. The job therefore leaves it in `result`, and the
        // writer runs `forward` once it has committed.
        let (reply, answer) = oneshot::channel();
        let (done, mut result) = oneshot::channel();
        // An error means that the caller has gone, here and below.
        let job: Job = Box::new(move |transaction, targets| {
            drop(done.send(work(transaction, targets)?));
            Ok(())
        });
        let forward = move || drop(result.try_recv().map(|outcome| reply.send(outcome)));
        // If the queue is full, the caller sees its reply channel close.
        let _ = self.submit(Task::Job(job), Waiting::Job(Box::new(forward)));
        answer
    }
}

impl Calls for SqliteStore {
    fn next_call(&self, target: &str, now: SystemTime) -> oneshot::Receiver<NextCall> {
        let target = target.to_owned();
        self.job(move |transaction, _| call_heads::next(transaction, &target, now))
    }

    fn predates_start(&self, id: u64) -> bool {
        id <= self.last_earlier_call
    }

    fn settle_call(&self, id: u64, settled: Settled) -> oneshot::Receiver<()> {
        self.job(move |transaction, _| call_rows::settle(transaction, id, &settled))
    }

    fn list_calls(
        &self,
        after: Option<CallCursor>,
        limit: usize,
    ) -> oneshot::Receiver<Vec<CallView>> {
        self.job(move |transaction, _| call_rows::list(transaction, after, limit))
    }

    fn redrive_call(&self, id: u64) -> oneshot::Receiver<Redriven> {
        let shared = Arc::clone(&self.shared);
        self.job(move |transaction, targets| {
            // Waking the delivery tasks before the commit is safe. They read through the writer, which answers them
            // only after this transaction.
            shared.wake_callers();
            call_rows::redrive(transaction, id, targets, SystemTime::now())
        })
    }

    fn discard_call(&self, id: u64) -> oneshot::Receiver<bool> {
        let shared = Arc::clone(&self.shared);
        self.job(move |transaction, _| {
            // Later deliveries may have been waiting for this one.
            shared.wake_callers();
            call_rows::discard(transaction, id)
        })
    }

    fn calls_changed(&self) -> watch::Receiver<u64> {
        self.shared.calls.subscribe()
    }
}
