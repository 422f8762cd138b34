//! Limits the stored event log by age and size.
//!
//! The writer calls [`Pruner::prune`] between transactions. The pruner measures only the rows added
//! since its last run, and deletes from the oldest end in bounded batches.

use std::time::{Duration, Instant, SystemTime};

use rusqlite::{Connection, TransactionBehavior};

use super::event_rows::{self, Order};
use super::rows::millis;
use crate::node::{EVENT_AGE_MAX, EventLog};

/// Default size limit with a data directory.
pub(super) const DISK_BYTES_DEFAULT: u64 = 256 << 20;
/// Bytes charged per row in addition to its payload, for the other columns and the indexes.
const ROW_BYTES: u64 = 160;
/// The pruner runs after this much time or this many new entries.
const PERIOD: Duration = Duration::from_secs(1);
const PERIOD_ENTRIES: u64 = 256;
/// Bounds of one deletion. Small ones waste commits and large ones delay publishers.
const BATCH_BYTES_MIN: u64 = 1 << 20;
const BATCH_ENTRIES_MAX: usize = 8192;

/// The retention limits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retention {
    /// How long user events are served to peers. Entries stay readable for at least
    /// [`EVENT_AGE_MAX`].
    pub(super) age: Duration,
    /// The size limit. `None` stores only the entries that the in-memory log holds.
    pub(super) bytes: Option<u64>,
}

impl Default for Retention {
    fn default() -> Self {
        Retention {
            age: crate::protocol::Config::lan().event_retention,
            bytes: None,
        }
    }
}

/// Tracks the size of the event tables. Replace it whenever the connection is replaced.
#[derive(Default)]
pub(super) struct Pruner {
    bytes: u64,
    /// The highest measured rowid of `user_event` and of `event`.
    measured: (i64, i64),
    /// The time and the log's head at the last run.
    last_run: Option<(Instant, u64)>,
}

impl Pruner {
    pub(super) fn is_due(&self, head: u64) -> bool {
        self.last_run
            .is_none_or(|(at, then)| at.elapsed() >= PERIOD || head >= then + PERIOD_ENTRIES)
    }

    /// Makes the pruner due.
    pub(super) fn schedule(&mut self) {
        self.last_run = None;
    }

    /// Deletes one batch of entries that exceed the limits.
    pub(super) fn prune(
        &mut self,
        connection: &mut Connection,
        retention: Retention,
        log: &EventLog,
        now: SystemTime,
    ) -> rusqlite::Result<()> {
        self.measure(connection)?;
        let keep_from = match retention.bytes {
            Some(limit) => {
                let cutoff = event_rows::cutoff_ms(now, retention.age.max(EVENT_AGE_MAX));
                self.first_to_keep(connection, limit, cutoff, log.oldest())?
            }
            None => Some(log.oldest()),
        };
        if let Some(keep_from) = keep_from {
            let copy_cutoff = event_rows::cutoff_ms(now, retention.age);
            let freed = delete_before(connection, keep_from, copy_cutoff)?;
            self.bytes = self.bytes.saturating_sub(freed);
            // SQLite reuses rowids after the highest ones are deleted.
            self.measured = highest_rowids(connection)?;
        }
        self.last_run = Some((Instant::now(), log.head()));
        Ok(())
    }

    fn measure(&mut self, connection: &Connection) -> rusqlite::Result<()> {
        let mut statement = connection.prepare_cached(
            "select (select coalesce(sum(length(payload) + ?3), 0) from user_event where rowid > ?1)
                  + (select coalesce(sum(octet_length(body) + ?3), 0) from event where id > ?2)",
        )?;
        let parameters = [self.measured.0, self.measured.1, ROW_BYTES.cast_signed()];
        let added: i64 = statement.query_row(parameters, |row| row.get(0))?;
        self.measured = highest_rowids(connection)?;
        self.bytes += added.unsigned_abs();
        Ok(())
    }

    /// The id before which to delete, or `None` if the log is within its limits.
    fn first_to_keep(
        &self,
        connection: &Connection,
        limit: u64,
        cutoff_ms: i64,
        oldest_in_memory: u64,
    ) -> rusqlite::Result<Option<u64>> {
        let mut excess = match self.bytes.saturating_sub(limit) {
            0 => 0,
            excess => excess.max(BATCH_BYTES_MIN.min(limit / 16)),
        };
        let (mut keep_from, mut entries) = (None, 0);
        event_rows::scan_log(
            connection,
            0..=u64::MAX,
            Order::OldestFirst,
            |entry, bytes| {
                let expired = entry.id < oldest_in_memory && millis(entry.time) < cutoff_ms;
                if excess == 0 && !expired {
                    return false;
                }
                excess = excess.saturating_sub(bytes as u64 + ROW_BYTES);
                keep_from = Some(entry.id + 1);
                entries += 1;
                entries < BATCH_ENTRIES_MAX
            },
        )?;
        Ok(keep_from)
    }
}

fn highest_rowids(connection: &Connection) -> rusqlite::Result<(i64, i64)> {
    let mut statement = connection.prepare_cached(
        "select coalesce((select max(rowid) from user_event), 0),
                coalesce((select max(id) from event), 0)",
    )?;
    statement.query_row([], |row| Ok((row.get(0)?, row.get(1)?)))
}

/// Deletes the entries before `id`, the copies stored among them, and expired copies. Returns the
/// bytes freed.
fn delete_before(
    connection: &mut Connection,
    id: u64,
    copy_cutoff_ms: i64,
) -> rusqlite::Result<u64> {
    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let mut freed = 0;
    for (sql, bound) in [
        (
            "delete from event where id < ?1 returning octet_length(body)",
            id.cast_signed(),
        ),
        (
            "delete from user_event where rowid <=
             (select rowid from user_event where log_id < ?1 order by log_id desc limit 1)
             returning length(payload)",
            id.cast_signed(),
        ),
        (
            "delete from user_event where log_id is null and kept_ms < ?1
             returning length(payload)",
            copy_cutoff_ms,
        ),
    ] {
        let mut statement = transaction.prepare_cached(sql)?;
        for bytes in statement.query_map([bound], |row| row.get::<_, i64>(0))? {
            freed += bytes?.unsigned_abs() + ROW_BYTES;
        }
    }
    transaction.commit()?;
    Ok(freed)
}

/// The id of the oldest stored entry.
pub(super) fn oldest_id(connection: &Connection) -> rusqlite::Result<Option<u64>> {
    let mut oldest = None;
    event_rows::scan_log(connection, 0..=u64::MAX, Order::OldestFirst, |entry, _| {
        oldest = Some(entry.id);
        false
    })?;
    Ok(oldest)
}
