//! Operations that only the standalone agent needs.

use std::sync::Arc;
use std::time::SystemTime;

use rusqlite::{Transaction, params};
use tokio::sync::oneshot;

use super::SqliteStore;
use super::rows::millis;
use crate::daemon::handlers::Enqueue;

/// Routine entries that stay in memory for readers that are nearly up to date.
const RECENT_ROUTINE_ENTRIES: usize = 512;

impl SqliteStore {
    /// Evicts older routine entries from memory once they are stored. This suits only a node without
    /// subscriptions, because those do not read the database.
    pub(in crate::daemon) fn evict_stored_entries(&self) {
        self.shared.retention().routine_in_memory = RECENT_ROUTINE_ENTRIES;
    }
}

impl Enqueue for SqliteStore {
    fn enqueue(&self, target: &str, body: &str) -> oneshot::Receiver<()> {
        let (target, body) = (target.to_owned(), body.to_owned());
        let shared = Arc::clone(&self.shared);
        self.job(move |transaction, _| {
            shared.wake_callers();
            write_unlogged(transaction, &target, &body, SystemTime::now())
        })
    }
}

/// Queues a delivery that has no log entry. It gets a negative event id, because the column must be
/// unique for each target, and that id is read as 0.
fn write_unlogged(
    transaction: &Transaction<'_>,
    target: &str,
    body: &str,
    now: SystemTime,
) -> rusqlite::Result<()> {
    transaction.execute(
        "insert into call (target, event_id, body, due_ms, created_ms)
         values (?1, min(0, coalesce((select min(event_id) from call), 0)) - 1, ?2, ?3, ?3)",
        params![target, body, millis(now)],
    )?;
    Ok(())
}
