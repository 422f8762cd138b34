//! Reads the event log for API clients, including the entries that only the database holds.
//!
//! `log` is the part of the log that is in memory, from which old entries are *evicted*. Its *head* is the newest id.
//! A reader's *cursor*, `after`, is the id after which it wants to continue.

use std::ops::Range;
use std::sync::Arc;

use rusqlite::Connection;
use tokio::sync::oneshot;

use crate::api::Note;
use crate::node::{EventLog, LogEntry, Lookup, Page, Reset};
use crate::store::tables::event_rows::{self, Budget, Order};
use crate::store::tables::routine_rows;
use crate::store::tables::span_rows::{self, NextRead, Search};
use crate::store::{SqliteStore, TIMEOUT};
use crate::util::mutex::locked;

/// Payload bytes in one read of the database. Reads run on the writer thread, so a long one would delay commits.
const PAGE_BYTES_MAX: usize = 256 << 10;

/// The database failed or did not answer in time.
#[derive(Debug)]
pub(crate) struct Unreadable;

impl SqliteStore {
    /// The id of the oldest entry in `log` or in the database.
    pub(crate) fn oldest_id(&self, log: &EventLog) -> u64 {
        let stored = self.shared.progress().oldest;
        stored.unwrap_or(u64::MAX).min(log.oldest())
    }

    /// Whether the entries after the cursor `after` may have to be copied from the database.
    pub(crate) fn needs_database(&self, log: &EventLog, after: u64) -> bool {
        !self.evicted_after(log, after, log.head()).is_empty()
    }

    /// Narrows a read of `limit` entries after the cursor `after` to the next ones that may match.
    pub(crate) async fn narrow(
        &self,
        log: &EventLog,
        after: u64,
        limit: usize,
        search: &Search,
    ) -> Result<NextRead, Unreadable> {
        let read = NextRead { after, limit };
        let is_far_behind = log.head().saturating_sub(after) > limit as u64;
        // The index of the stored log helps only a reader that has a filter, and more than a page to read from disk.
        if search.matches_everything() || !is_far_behind || !self.needs_database(log, after) {
            return Ok(read);
        }
        let search = search.clone();
        self.ask(move |connection| span_rows::narrow(connection, read, &search))
            .await
    }

    /// Like [`EventLog::read`], but includes the entries that only the database holds.
    pub(crate) async fn read_log(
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

    /// Like [`Self::read_log`], for a reader that skips the routine entries `member-updated` and `service-health`.
    /// Those are *trimmed* (deleted) before the others, which is not reported to this reader as a gap.
    pub(crate) async fn read_log_ignoring_trimmed(
        &self,
        log: &EventLog,
        after: u64,
        limit: usize,
    ) -> Result<Page, Unreadable> {
        let mut page = self.read_across_gaps(log, after, limit).await?;
        if page.reset == Some(Reset::Gap) {
            // The gap reaches from the cursor to the first entry of the page, or to the end of an empty page.
            let missing = after + 1..page.entries.first().map_or(page.next + 1, |first| first.id);
            // Memory and the database each record the runs of ids that they have trimmed. One must cover the whole gap.
            let trimmed = log.was_trimmed(&missing) || {
                let last = missing.end - 1;
                let run = self.ask(move |connection| routine_rows::trimmed_run(connection, last));
                matches!(run.await, Ok(Some(run)) if run.start <= missing.start)
            };
            if trimmed {
                page.reset = None;
            }
        }
        Ok(page)
    }

    /// Merges the database with `log`. Their limits differ, so each may have entries that the other
    /// lacks.
    pub(crate) async fn read_across_gaps(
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
            // If the database's page was full, later entries from memory would skip the stored ones in between.
            entries.retain(|entry| read_upto.is_none_or(|last| entry.id <= last));
            entries.extend(stored);
            entries.sort_by_key(|entry| entry.id);
            entries.dedup_by_key(|entry| entry.id);
        }
        Ok(Page::new(entries.into_iter(), after, limit, head))
    }

    /// The ids for which the database may have entries that `log` lacks. The range is empty if the database has none.
    fn evicted_ids(&self, log: &EventLog) -> Range<u64> {
        let oldest = self.shared.progress().oldest;
        oldest.unwrap_or(u64::MAX)..log.complete_from()
    }

    /// The part of [`Self::evicted_ids`] that follows the cursor `after`. A cursor beyond `head` is invalid, and its
    /// reader starts again from the oldest entry.
    fn evicted_after(&self, log: &EventLog, after: u64, head: u64) -> Range<u64> {
        let evicted = self.evicted_ids(log);
        evicted.start.max(if after > head { 0 } else { after + 1 })..evicted.end
    }

    /// Like [`EventLog::get`], but includes the entries that only the database holds.
    pub(crate) async fn lookup(&self, log: &EventLog, id: u64) -> Result<Lookup, Unreadable> {
        match log.get(id) {
            Lookup::Gone if self.evicted_ids(log).contains(&id) => {
                let entry = self.read_entries(id, id, 1).await?.0.pop();
                Ok(entry.map_or(Lookup::Gone, Lookup::Found))
            }
            found => Ok(found),
        }
    }

    /// Reads the stored entries with the ids `first..=last`. If they filled the page, also returns the id of the last
    /// one that was read.
    async fn read_entries(
        &self,
        first: u64,
        last: u64,
        limit: usize,
    ) -> Result<(Vec<Arc<LogEntry>>, Option<u64>), Unreadable> {
        // Later rows may be left over from a failed commit.
        let last = last.min(self.shared.progress().written);
        self.ask(move |connection| {
            let mut entries = Vec::new();
            let mut read_upto = None;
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
                    // The scan continues while the page has room.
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

impl SqliteStore {
    /// Adds a note to the agent's history. The writer saves it later.
    pub(crate) fn add_note(&self, note: Note) {
        let mut notes = locked(&self.shared.notes);
        // `push` gives the note the number `last`.
        notes.last += 1;
        notes.push(note);
        self.wake_writer();
    }

    /// All notes, oldest first.
    pub(crate) fn notes(&self) -> impl Iterator<Item = Arc<Note>> + use<> {
        locked(&self.shared.notes)
            .after(0)
            .into_iter()
            .map(|(_, note)| note)
    }
}
