//! The clock by which stored events and keys expire.
//!
//! It advances with the host's uptime while the store is open, and the next run continues from its saved reading.
//! Neither downtime nor a change of the wall clock therefore expires anything.
//!
//! Rows keep their wall-clock times, which readers need. A row's `lag_ms` is how far this clock was behind the wall
//! clock when the row was written, so subtracting it gives the row's time on this clock. A database without a saved
//! reading has a lag of 0 in all rows, so the clock then starts at the wall-clock time of the last write.

use std::time::{Duration, SystemTime};

use rusqlite::{Connection, Transaction};

use super::columns::{has_column, millis};
use crate::protocol::RELEASE_UNIX_SECONDS;
use crate::system::clock::uptime;

/// The tables whose rows expire.
const TABLES: [&str; 4] = ["event", "user_event", "event_key", "idempotency"];

/// A reading of the [`Clock`] in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Reading(pub(crate) i64);

impl Reading {
    /// The reading `age` earlier.
    pub(crate) fn before(self, age: Duration) -> Reading {
        Reading(
            self.0
                .saturating_sub(i64::try_from(age.as_millis()).unwrap_or(i64::MAX)),
        )
    }

    /// The `lag_ms` of a row that is written now and shows the time `wall`.
    pub(crate) fn lag_behind(self, wall: SystemTime) -> i64 {
        millis(wall).saturating_sub(self.0)
    }
}

/// The store's clock.
#[derive(Clone, Copy, Default)]
pub(crate) struct Clock {
    /// The reading at the host's boot.
    boot_ms: i64,
}

impl Clock {
    /// Continues from the reading in the database.
    pub(crate) fn resume(connection: &Connection) -> rusqlite::Result<Self> {
        // `seen_ms` is the wall-clock time of the last write, or 0 before the first. The run's *generation* (its
        // number) then stands in for it, because a generation is normally the Unix time of the start, in seconds.
        let query = "select clock_ms, iif(seen_ms > 0, seen_ms, (generation & 0xffffffff) * 1000) from node";
        let (saved, seen): (Option<i64>, i64) =
            connection.query_row(query, [], |row| row.try_into())?;
        // Without a saved reading, take the earlier of the last write and now. A time before this release comes from a
        // wall clock that was not set, and is ignored.
        let earliest = RELEASE_UNIX_SECONDS.cast_signed() * 1000;
        let wall = [seen, millis(SystemTime::now())]
            .into_iter()
            .filter(|&time| time >= earliest)
            .min();
        let reading = saved.or(wall).unwrap_or(seen);
        Ok(Clock {
            // The default clock reads the host's uptime.
            boot_ms: reading.saturating_sub(Clock::default().now().0),
        })
    }

    pub(crate) fn now(self) -> Reading {
        Reading(self.boot_ms.saturating_add(uptime().as_millis() as i64))
    }

    /// Saves the reading. After a crash, the time since then counts as downtime.
    pub(crate) fn save(self, connection: &Connection) -> rusqlite::Result<()> {
        connection
            .execute("update node set clock_ms = ?1", [self.now().0])
            .map(drop)
    }
}

/// Adds the columns and their indexes, unless they exist.
pub(crate) fn add_columns(transaction: &Transaction) -> rusqlite::Result<()> {
    if has_column(transaction, "node", "clock_ms")? {
        return Ok(());
    }
    for table in TABLES {
        let sql = format!("alter table {table} add column lag_ms integer not null default 0");
        transaction.execute_batch(&sql)?;
    }
    transaction.execute_batch(
        "alter table node add column clock_ms integer;
         alter table node add column clock_generation integer;
         drop index event_key_age;
         drop index idempotency_expiry;
         create index event_key_age on event_key (kept_ms - lag_ms);
         create index idempotency_expiry on idempotency (expires_ms - lag_ms);",
    )
}

/// Drops the saved reading and the lags, so that the rows' wall-clock times count again, if an older release ran last.
/// Such a release does not maintain this clock. It changes `generation` without copying it to `clock_generation`.
pub(crate) fn reset_if_stale(transaction: &Transaction) -> rusqlite::Result<()> {
    let reset = "update node set clock_ms = null where clock_generation != generation";
    if transaction.execute(reset, [])? > 0 {
        for table in TABLES {
            transaction.execute(
                &format!("update {table} set lag_ms = 0 where lag_ms != 0"),
                [],
            )?;
        }
    }
    Ok(())
}
