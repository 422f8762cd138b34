//! Reads the event log for API clients, including the entries that only the database holds.

use std::ops::Range;
use std::sync::Arc;

use rusqlite::{Connection, OptionalExtension};
use tokio::sync::oneshot;

use super::event_rows::{self, Budget, Order};
use super::rows::has_table;
use super::{SqliteStore, TIMEOUT};
use crate::node::{EventLog, LogEntry, Lookup, Page, Reset};

/// Payload bytes in one read of the database.
const PAGE_BYTES_MAX: usize = 256 << 10;

/// The database failed or did not answer in time.
#[derive(Debug)]
pub(in crate::daemon) struct Unreadable;

impl SqliteStore {
    /// The id of the oldest entry in `log` or in the database.
    pub(in crate::daemon) fn oldest_id(&self, log: &EventLog) -> u64 {
        let stored = self.shared.progress().oldest;
        stored.unwrap_or(u64::MAX).min(log.oldest())
    }

    /// Whether the entries after the cursor `after` may have to be copied from the database.
    pub(in crate::daemon) fn needs_database(&self, log: &EventLog, after: u64) -> bool {
        !self.evicted_after(log, after, log.head()).is_empty()
    }

    /// Like [`EventLog::read`], but includes the entries that only the database holds.
    pub(in crate::daemon) async fn read_log(
        &self,
        log: &EventLog,
        after: u64,
        limit: usize,
    ) -> Result<Page, Unreadable> {
        Ok(self
            .read_across_gaps(log, after, limit)
            .await?
            .until_gap(after))
    }

    /// Like [`Self::read_log`], for a reader that skips routine entries. Their loss is no gap to it.
    pub(in crate::daemon) async fn read_log_ignoring_trimmed(
        &self,
        log: &EventLog,
        after: u64,
        limit: usize,
    ) -> Result<Page, Unreadable> {
        let mut page = self.read_across_gaps(log, after, limit).await?;
        if page.reset == Some(Reset::Gap) {
            let missing = after + 1..page.entries.first().map_or(page.next + 1, |first| first.id);
            let trimmed = log.was_trimmed(&missing) || {
                let stored = self.ask(move |connection| was_trimmed(connection, &missing));
                stored.await.unwrap_or(false)
            };
            page.reset = page.reset.filter(|_| !trimmed);
        }
        Ok(page)
    }

    /// Merges the database with `log`. Their limits differ, so each may have entries that the other
    /// lacks.
    pub(in crate::daemon) async fn read_across_gaps(
        &self,
        log: &EventLog,
        after: u64,
        limit: usize,
    ) -> Result<Page, Unreadable> {
        // Even an empty page needs the id of the following entry.
        let wanted = limit.max(1);
        let Page {
            mut entries, head, ..
        } = log.read_across_gaps(after, wanted);
        let evicted = self.evicted_after(log, after, head);
        if !evicted.is_empty() {
            let (stored, read_upto) = self
                .read_entries(evicted.start, head.min(evicted.end - 1), wanted)
                .await?;
            entries.retain(|entry| read_upto.is_none_or(|last| entry.id <= last));
            entries.extend(stored);
            entries.sort_by_key(|entry| entry.id);
            entries.dedup_by_key(|entry| entry.id);
        }
        Ok(Page::new(entries.into_iter(), after, limit, head))
    }

    /// The ids for which the database may have entries that `log` lacks.
    fn evicted_ids(&self, log: &EventLog) -> Range<u64> {
        let oldest = self.shared.progress().oldest;
        oldest.unwrap_or(u64::MAX)..log.complete_from()
    }

    /// The part of [`Self::evicted_ids`] that follows the cursor `after`.
    fn evicted_after(&self, log: &EventLog, after: u64, head: u64) -> Range<u64> {
        let evicted = self.evicted_ids(log);
        evicted.start.max(if after > head { 0 } else { after + 1 })..evicted.end
    }

    /// Like [`EventLog::get`], but includes the entries that only the database holds.
    pub(in crate::daemon) async fn lookup(
        &self,
        log: &EventLog,
        id: u64,
    ) -> Result<Lookup, Unreadable> {
        match log.get(id) {
            Lookup::Gone if self.evicted_ids(log).contains(&id) => {
                let entry = self.read_entries(id, id, 1).await?.0.pop();
                Ok(entry.map_or(Lookup::Gone, Lookup::Found))
            }
            found => Ok(found),
        }
    }

    /// Returns the entries and, if they filled the page, the id of the last one.
    async fn read_entries(
        &self,
        first: u64,
        last: u64,
        limit: usize,
    ) -> Result<(Vec<Arc<LogEntry>>, Option<u64>), Unreadable> {
        // Later rows may be left over from a failed commit.
        let last = last.min(self.shared.progress().written);
        self.ask(move |connection| {
            let (mut entries, mut read_upto) = (Vec::new(), None);
            let mut budget = Budget {
                entries: limit,
                bytes: PAGE_BYTES_MAX,
            };
            event_rows::scan_log(
                connection,
                first..=last,
                Order::OldestFirst,
                |entry, bytes, _| {
                    read_upto = (!budget.spend(bytes)).then_some(entry.id);
                    entries.push(Arc::new(entry));
                    read_upto.is_none()
                },
            )?;
            Ok((entries, read_upto))
        })
        .await
    }

    /// Runs `read` on the writer thread and waits for its result.
    async fn ask<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, Unreadable> {
        let (reply, answer) = oneshot::channel();
        self.query(reply, read);
        match tokio::time::timeout(TIMEOUT, answer).await {
            Ok(Ok(result)) => Ok(result),
            _ => Err(Unreadable),
        }
    }
}

/// Whether [`trim`](super::routine_rows::trim) deleted all of `ids`.
fn was_trimmed(connection: &Connection, ids: &Range<u64>) -> rusqlite::Result<bool> {
    if !has_table(connection, "event_trimmed")? {
        return Ok(false);
    }
    let covered = connection.query_row(
        "select first_id <= ?1 from event_trimmed where next_id >= ?2 order by next_id limit 1",
        [ids.start.cast_signed(), ids.end.cast_signed()],
        |row| row.get(0),
    );
    Ok(covered.optional()?.unwrap_or(false))
}
