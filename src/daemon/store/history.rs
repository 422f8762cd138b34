//! Reads events that are no longer in memory, for API clients and for peers that are catching up.
//!
//! Reads run on the writer thread between transactions. They therefore work for an in-memory
//! database and survive a reconnect. Each read is bounded, so it delays commits only briefly.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rusqlite::Connection;
use tokio::sync::oneshot;

use super::event_rows::{self, Budget, Order};
use super::inbox::Request;
use super::rows::millis;
use super::{SqliteStore, TIMEOUT, routine_rows};
use crate::member::{EventRange, UserEvent};
use crate::node::{EventLog, LogEntry, Logged, Lookup, Page, Reset, Restored};

/// Payload bytes in one page of the log.
const PAGE_BYTES_MAX: usize = 4 << 20;
/// Routine entries that stay in memory for readers that are nearly up to date.
const RECENT_ROUTINE_ENTRIES: usize = 512;
/// The size of one reply to a peer.
const FETCH_BUDGET: Budget = Budget {
    entries: 4096,
    bytes: 1 << 20,
};

/// The database failed or did not answer in time.
#[derive(Debug)]
pub(in crate::daemon) struct Unreadable;

impl SqliteStore {
    /// Sets how long user events are served to absent members and, optionally, the size limit of
    /// the stored log. Call this before starting the node.
    ///
    /// The default size is 256 MiB on disk. An in-memory store by default holds only the entries
    /// of the node's [`EventLog`].
    pub fn set_retention(&self, age: Duration, bytes: Option<u64>) {
        let mut retention = self.shared.retention();
        retention.age = age;
        retention.bytes = bytes.or(retention.bytes);
    }

    /// Evicts older routine entries from memory once they are stored. This suits only a node without
    /// subscriptions, because those do not read the database.
    pub(in crate::daemon) fn evict_stored_entries(&self) {
        self.shared.retention().routine_in_memory = RECENT_ROUTINE_ENTRIES;
    }

    /// The id of the oldest entry in `log` or in the database.
    pub(in crate::daemon) fn oldest_id(&self, log: &EventLog) -> u64 {
        let stored = self.shared.progress().oldest;
        stored.unwrap_or(u64::MAX).min(log.oldest())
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
                let stored =
                    self.ask(move |connection| routine_rows::was_trimmed(connection, &missing));
                stored.await.unwrap_or(false)
            };
            page.reset = page.reset.filter(|_| !trimmed);
        }
        Ok(page)
    }

    /// Merges the database with `log`. Their limits differ, so each may have entries that the other
    /// lacks.
    async fn read_across_gaps(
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
        let evicted = self.evicted_ids(log);
        let from = evicted.start.max(if after > head { 0 } else { after + 1 });
        if from < evicted.end {
            let (stored, read_upto) = self
                .read_entries(from, head.min(evicted.end - 1), wanted)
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
                |entry, bytes| {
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

    pub(super) fn read_ranges(
        &self,
        ranges: Vec<EventRange>,
        reply: oneshot::Sender<Vec<Arc<UserEvent>>>,
    ) {
        let cutoff = self.retention_cutoff();
        self.query(reply, move |connection| {
            let (mut events, mut budget) = (Vec::new(), FETCH_BUDGET);
            for range in &ranges {
                events.extend(event_rows::read_range(
                    connection,
                    range,
                    cutoff,
                    &mut budget,
                )?);
            }
            Ok(events)
        });
    }

    /// Keeps a restart from extending the retention of events that have already expired.
    pub(super) fn drop_expired(&self, restored: &mut Restored) {
        let cutoff = self.retention_cutoff();
        let expired = restored
            .events
            .iter()
            .filter_map(|entry| match &entry.what {
                Logged::User(event) if millis(entry.time) < cutoff => Some(event.event_ref()),
                _ => None,
            });
        let expired: BTreeSet<_> = expired.collect();
        restored
            .user_events
            .retain(|event| !expired.contains(&event.event_ref()));
    }

    fn retention_cutoff(&self) -> i64 {
        event_rows::cutoff_ms(SystemTime::now(), self.shared.retention().age)
    }

    /// Runs `read` on the writer thread. Any failure, including a full queue, drops `reply`.
    fn query<T: Send + 'static>(
        &self,
        reply: oneshot::Sender<T>,
        read: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
    ) {
        let request = Request::Read(Box::new(move |connection| {
            if !reply.is_closed() {
                let _ = reply.send(read(connection)?);
            }
            Ok(())
        }));
        if let Some(requests) = &self.requests {
            let _ = requests.try_send(request);
        }
    }
}
