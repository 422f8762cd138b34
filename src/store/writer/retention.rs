//! Limits the stored event log by age and size.
//!
//! The writer calls [`Pruner::prune`] between transactions. The pruner measures only the rows added since its last run,
//! and deletes from the oldest end in bounded batches. *Routine* entries (`member-updated` and `service-health`) do not
//! count against the others: they get the space that those leave, or a small reserve.

use std::time::{Duration, Instant};

use rusqlite::{Connection, Row, TransactionBehavior};

use crate::node::{EVENT_AGE_MAX, EVENTS_MAX, EventLog};
use crate::store::tables::clock::Reading;
use crate::store::tables::event_rows::Order;
use crate::store::tables::routine_rows::IS_ROUTINE;
use crate::store::tables::{event_rows, routine_rows};

/// Default size limit with a data directory.
pub(crate) const DISK_BYTES_DEFAULT: u64 = 256 << 20;
/// Bytes charged per row in addition to its payload, for the other columns and the indexes.
const ROW_BYTES: u64 = 160;
/// Routine entries may always take the size limit divided by this.
const ROUTINE_RESERVE_DIVISOR: u64 = 16;
/// The pruner runs after this much time or this many new entries.
const PERIOD: Duration = Duration::from_secs(1);
const PERIOD_ENTRIES: u64 = 256;
/// Bounds of one deletion. Small ones waste commits and large ones delay publishers.
const BATCH_BYTES_MIN: u64 = 1 << 20;
const BATCH_ENTRIES_MAX: usize = 8192;

/// The retention limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retention {
    /// How long user events are served to peers. Log entries expire only after the longer of this and
    /// [`EVENT_AGE_MAX`], so that local clients can still read them.
    pub(crate) age: Duration,
    /// The size limit. `None` stores only the entries that the in-memory log holds.
    pub(crate) bytes: Option<u64>,
    /// The number of routine entries that stay in the in-memory log once they are stored.
    pub(crate) routine_in_memory: usize,
}

impl Default for Retention {
    fn default() -> Self {
        Retention {
            age: crate::protocol::Config::lan().event_retention,
            bytes: None,
            routine_in_memory: EVENTS_MAX,
        }
    }
}

/// Tracks the size of the event tables. Replace it after an error or a new connection.
#[derive(Default)]
pub(crate) struct Pruner {
    /// The size of all but the routine entries.
    bytes: u64,
    routine_bytes: u64,
    /// No routine entry is stored before this id.
    routine_from: u64,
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
    pub(crate) fn prune(
        &mut self,
        connection: &mut Connection,
        retention: Retention,
        log: &EventLog,
        now: Reading,
    ) -> rusqlite::Result<()> {
        self.measure(connection)?;
        let keep_from = match retention.bytes {
            Some(limit) => {
                let cutoff = now.before(retention.age.max(EVENT_AGE_MAX));
                self.first_to_keep(connection, limit, cutoff, log)?
            }
            // The database only mirrors the in-memory log.
            None => Some(log.oldest()),
        };
        if let Some(keep_from) = keep_from {
            let copy_cutoff = now.before(retention.age);
            self.delete_before(connection, keep_from, copy_cutoff)?;
            // SQLite reuses rowids after the highest ones are deleted, and `measure` must not skip such new rows.
            self.measured = highest_rowids(connection)?;
        }
        if let Some(limit) = retention.bytes {
            self.trim(connection, limit)?;
        }
        self.last_run = Some((Instant::now(), log.head()));
        Ok(())
    }

    fn size_mut(&mut self, routine: bool) -> &mut u64 {
        if routine {
            &mut self.routine_bytes
        } else {
            &mut self.bytes
        }
    }

    /// Adds the sizes of the rows that are new since the last call.
    fn measure(&mut self, connection: &Connection) -> rusqlite::Result<()> {
        let highest = highest_rowids(connection)?;
        if highest == self.measured {
            return Ok(());
        }
        let mut statement = connection.prepare_cached(&format!(
            "select length(payload), false from user_event where rowid > ?1
             union all select octet_length(body), {IS_ROUTINE} from event where id > ?2"
        ))?;
        for row in statement.query_map(self.measured, charge)? {
            let (bytes, routine) = row?;
            *self.size_mut(routine) += bytes;
        }
        self.measured = highest;
        Ok(())
    }

    /// Deletes one batch of the routine entries for which there is no room.
    fn trim(&mut self, connection: &mut Connection, limit: u64) -> rusqlite::Result<()> {
        let room = limit
            .saturating_sub(self.bytes)
            .max(limit / ROUTINE_RESERVE_DIVISOR);
        let excess = bytes_to_delete(self.routine_bytes, room);
        if excess == 0 {
            return Ok(());
        }

        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let mut freed = 0;
        let mut entries = 0;
        let next = routine_rows::trim(&transaction, self.routine_from, |bytes| {
            freed += bytes + ROW_BYTES;
            entries += 1;
            freed < excess && entries < BATCH_ENTRIES_MAX
        })?;
        let oldest = event_rows::oldest_id(&transaction)?.unwrap_or(next);
        routine_rows::forget_before(&transaction, oldest)?;
        transaction.commit()?;

        self.routine_from = next;
        self.routine_bytes = self.routine_bytes.saturating_sub(freed);
        Ok(())
    }

    /// Deletes the entries before `id`, the copies stored among them, and expired copies. A *copy* is a user event
    /// without a log entry, which is kept only for peers.
    fn delete_before(
        &mut self,
        connection: &mut Connection,
        id: u64,
        copy_cutoff: Reading,
    ) -> rusqlite::Result<()> {
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let entries =
            format!("delete from event where id < ?1 returning octet_length(body), {IS_ROUTINE}");
        let deletions = [
            (entries.as_str(), id.cast_signed()),
            // Rowids follow the order of storage, so this also covers the copies before the last deleted entry.
            (
                "delete from user_event where rowid <=
                 (select rowid from user_event where log_id < ?1 order by log_id desc limit 1)
                 returning length(payload), false",
                id.cast_signed(),
            ),
            // `kept_ms - lag_ms` is the time of storage on the store's clock.
            (
                "delete from user_event where log_id is null and kept_ms - lag_ms < ?1
                 returning length(payload), false",
                copy_cutoff.0,
            ),
        ];

        for (sql, bound) in deletions {
            let mut statement = transaction.prepare_cached(sql)?;
            for row in statement.query_map([bound], charge)? {
                let (bytes, routine) = row?;
                let size = self.size_mut(routine);
                *size = size.saturating_sub(bytes);
            }
        }
        transaction.commit()
    }

    /// The id before which to delete, or `None` if the log is within its limits. Expired entries are also evicted from
    /// the in-memory `log`, which cannot tell the age of an earlier run's entries itself.
    fn first_to_keep(
        &self,
        connection: &Connection,
        limit: u64,
        cutoff: Reading,
        log: &EventLog,
    ) -> rusqlite::Result<Option<u64>> {
        let mut excess = bytes_to_delete(self.bytes, limit);
        let mut keep_from = None;
        let mut entries = 0;
        event_rows::scan_log(
            connection,
            0..=u64::MAX,
            Order::OldestFirst,
            |entry, bytes, stored_at| {
                if stored_at < cutoff {
                    log.evict_while(|logged| logged.id <= entry.id);
                } else if excess == 0 {
                    return false;
                }
                // The entry is deleted, because it has expired or the log is too large. `excess` counts no routine
                // entries, so deleting one does not reduce it.
                if !entry.what.is_routine() {
                    excess = excess.saturating_sub(bytes as u64 + ROW_BYTES);
                }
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

/// Reads a row's size and whether it is routine.
fn charge(row: &Row) -> rusqlite::Result<(u64, bool)> {
    Ok((
        row.get::<_, i64>(0)?.unsigned_abs() + ROW_BYTES,
        row.get(1)?,
    ))
}

/// The excess of `size` over `limit`, raised to a batch that is worth a commit. That batch is at most a sixteenth of
/// the limit, so that it does not empty a small log.
fn bytes_to_delete(size: u64, limit: u64) -> u64 {
    match size.saturating_sub(limit) {
        0 => 0,
        excess => excess.max(BATCH_BYTES_MIN.min(limit / 16)),
    }
}
