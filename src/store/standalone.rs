//! Operations on the store that only the standalone agent needs, and not a program that embeds the library.
//!
//! A *call* is the delivery of one event to a *target*, a handler or webhook. Calls wait in the *outbox*. A `job` runs
//! in one of the writer thread's transactions, and its result arrives after the commit.

use std::sync::Arc;
use std::time::SystemTime;

use tokio::sync::oneshot;

use super::SqliteStore;
use super::outbox::{MemberCalls, NextCall, Outbox};
use super::tables::{alert_row, call_rows, ordered_rows};
use super::writer::inbox::Shared;
use crate::protocol::LastRun;
use crate::util::mutex::locked;

/// The number of routine entries (`member-updated` and `service-health`) that stay in memory, for readers that are
/// nearly up to date. Other readers get them from the database.
const RECENT_ROUTINE_ENTRIES: usize = 512;

/// Reports a failure to save the files of registered services as a failure of the store.
#[derive(Default)]
pub(crate) struct FailureReport(Arc<Shared>);

impl FailureReport {
    /// Records the error of the latest write, or its success.
    pub(crate) fn set(&self, failure: Option<String>) {
        let mut progress = self.0.progress();
        progress.failures += u64::from(failure.is_some());
        progress.services_failure = failure;
    }
}

impl SqliteStore {
    pub(crate) fn failure_report(&self) -> FailureReport {
        FailureReport(Arc::clone(&self.shared))
    }

    /// Whether the last run has saved members, and all of them are on loopback.
    pub(crate) fn has_only_local_members(&self) -> bool {
        let members = &locked(&self.restored).members;
        !members.is_empty() && members.iter().all(|peer| peer.address.ip().is_loopback())
    }

    /// Drops what the last run has saved about its cluster. No node may have loaded the store yet.
    pub(crate) fn forget_cluster(&self) {
        locked(&self.restored).members.clear();
        *locked(&self.shared.last_run) = LastRun::default();
        self.shared.progress().has_forgotten_cluster = true;
    }

    pub(crate) fn has_forgotten_cluster(&self) -> bool {
        self.shared.progress().has_forgotten_cluster
    }

    /// Reads what [`Self::save_alerts`] has stored. This works on a full disk too.
    pub(crate) fn load_alerts(&self) -> oneshot::Receiver<String> {
        let (reply, answer) = oneshot::channel();
        self.query(reply, alert_row::read);
        answer
    }

    /// Stores the `records` of the problems for which alerts were sent. The same transaction queues the new alerts,
    /// `calls`, each given as its target and body.
    pub(crate) fn save_alerts(
        &self,
        records: String,
        calls: Vec<(String, String)>,
    ) -> oneshot::Receiver<()> {
        let shared = Arc::clone(&self.shared);
        self.job(move |transaction, _| {
            // The tasks that deliver calls may be woken first, because they read through the writer, after this job.
            shared.wake_callers();
            ordered_rows::enqueue_unlogged(transaction, &calls, SystemTime::now())?;
            alert_row::write(transaction, &records)
        })
    }

    /// Evicts older routine entries from memory once they are stored. This suits only a node without
    /// subscriptions, because those do not read the database.
    pub(crate) fn evict_stored_entries(&self) {
        self.shared.retention().routine_in_memory = RECENT_ROUTINE_ENTRIES;
    }
}

impl Outbox for SqliteStore {
    fn next_in_order(
        &self,
        targets: Vec<String>,
        now: SystemTime,
    ) -> oneshot::Receiver<(usize, NextCall)> {
        self.job(move |transaction, _| ordered_rows::next(transaction, &targets, now))
    }

    fn next_due(&self, target: &str, now: SystemTime) -> oneshot::Receiver<NextCall> {
        let target = target.to_owned();
        self.job(move |transaction, _| call_rows::next(transaction, &target, now))
    }

    fn enqueue(&self, calls: MemberCalls) -> oneshot::Receiver<()> {
        let shared = Arc::clone(&self.shared);
        self.job(move |transaction, _| {
            shared.wake_callers();
            ordered_rows::enqueue(transaction, &calls, SystemTime::now())
        })
    }

    fn running_members(&self) -> oneshot::Receiver<Vec<String>> {
        self.job(|transaction, _| ordered_rows::running_members(transaction))
    }
}
