//! Reads events that are no longer in memory, for API clients and for peers that are catching up.
//!
//! Reads run on the writer thread between transactions. They therefore work for an in-memory
//! database and survive a reconnect. Each read is bounded, so it delays commits only briefly.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rusqlite::Connection;
use tokio::sync::oneshot;

use super::event_rows::{self, Budget, Order};
use super::inbox::Request;
use super::rows::millis;
use super::{SqliteStore, TIMEOUT};
use crate::member::{EventRange, UserEvent};
use crate::node::{EventLog, LogEntry, Logged, Lookup, Page, Reset, Restored};

/// Payload bytes in one page of the log.
const PAGE_BYTES_MAX: usize = 4 << 20;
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
        let recent = log.read(after, limit);
        let ahead = recent.reset == Some(Reset::Ahead);
        let from = self.oldest_id(log).max(if ahead { 0 } else { after + 1 });
        if from >= log.oldest() {
            return Ok(recent);
        }
        let entries = self.read_entries(from, recent.head, limit).await?;
        let first = match entries.first() {
            Some(first) => first.id,
            None if limit == 0 => from,
            None => return Ok(recent),
        };
        let missing = after > 0 && first - 1 > after;
        Ok(Page {
            next: entries.last().map_or(first - 1, |last| last.id),
            reset: if ahead {
                recent.reset
            } else {
                missing.then_some(Reset::Gap)
            },
            head: recent.head,
            entries,
        })
    }

    /// Like [`EventLog::get`], but includes the entries that only the database holds.
    pub(in crate::daemon) async fn lookup(
        &self,
        log: &EventLog,
        id: u64,
    ) -> Result<Lookup, Unreadable> {
        match log.get(id) {
            Lookup::Gone if (self.oldest_id(log)..log.oldest()).contains(&id) => {
                let entry = self.read_entries(id, id, 1).await?.pop();
                Ok(entry.map_or(Lookup::Gone, Lookup::Found))
            }
            found => Ok(found),
        }
    }

    async fn read_entries(
        &self,
        first: u64,
        last: u64,
        limit: usize,
    ) -> Result<Vec<Arc<LogEntry>>, Unreadable> {
        if limit == 0 {
            return Ok(Vec::new());
        }
        // Later rows may be left over from a failed commit.
        let last = last.min(self.shared.progress().written);
        let (reply, answer) = oneshot::channel();
        self.query(reply, move |connection| {
            let mut entries = Vec::new();
            let mut budget = Budget {
                entries: limit,
                bytes: PAGE_BYTES_MAX,
            };
            event_rows::scan_log(
                connection,
                first..=last,
                Order::OldestFirst,
                |entry, bytes| {
                    entries.push(Arc::new(entry));
                    budget.spend(bytes)
                },
            )?;
            Ok(entries)
        });
        match tokio::time::timeout(TIMEOUT, answer).await {
            Ok(Ok(entries)) => Ok(entries),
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
