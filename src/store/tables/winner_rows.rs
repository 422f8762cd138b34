//! The winning event for each idempotency key, and the received events that lost to one.
//!
//! A client may give an event a key, so that publishing it again has no effect. The node that accepts an event is its
//! *origin*. The table `event_key` holds the winners, and `rejected_event` the losers.
//!
//! Two nodes accept different events under one key if they do so concurrently, or if one of them joined after the first
//! event. The one that was accepted first then wins on every node. A key that is reused after it has expired creates a
//! new event, even on nodes that still remember it because they were down.
//!
//! A node that has logged the winner first *rejects* the loser. It logs a `conflict` entry with the loser's origin and
//! sequence number, which a handler's filter by event name never matches. The loser's origin lists that node among
//! those that `missed` the event.

use std::time::{Duration, SystemTime};

use rusqlite::{Connection, OptionalExtension, Transaction, params};

use super::clock::Reading;
use super::columns::{has_column, millis, parsed, time, unsigned};
use crate::member::{EventKey, EventRange, Generation, NameHash, NodeName, Precedence, UserEvent};
use crate::node::{LogEntry, Logged};
use crate::store::digest::{Sum, content_of};

/// How long an event's idempotency key is remembered.
const KEY_RETENTION: Duration = Duration::from_hours(24);
/// Maximum event keys and rejected events; the oldest are evicted.
const KEYS_MAX: i64 = 131_072;
const REJECTED_MAX: i64 = 1024;

/// The winning event for an idempotency key.
pub(crate) struct Winner {
    pub(crate) log_id: u64,
    pub(crate) origin: NodeName,
    pub(crate) generation: Generation,
    pub(crate) sequence: u64,
    pub(crate) logged_at: SystemTime,
    /// A hash of the event's delivery mode, name and payload.
    pub(crate) content: Sum,
    /// The event's rank in a conflict. If several nodes accepted the same content under the key, it is that of the
    /// earliest.
    pub(crate) earliest: Precedence,
}

/// Adds the columns and the table, unless they exist.
pub(crate) fn add_columns(transaction: &Transaction) -> rusqlite::Result<()> {
    if has_column(transaction, "event_key", "earliest_origin")? {
        return Ok(());
    }
    transaction.execute_batch(
        "alter table event_key add column earliest_origin blob;
         alter table event_key add column earliest_generation integer;
         create table rejected_event (
             origin text not null,
             generation integer not null,
             sequence integer not null
         ) strict;",
    )
}

/// Records the event of `entry` as the winner of its key, if it has one. A `User` entry has found the key free, and the
/// event of a `Conflict` has taken it from another.
pub(crate) fn write(
    transaction: &Transaction,
    entry: &LogEntry,
    now: Reading,
) -> rusqlite::Result<()> {
    let event = match &entry.what {
        Logged::User(event) => event,
        Logged::Conflict(conflict) => &conflict.event,
        _ => return Ok(()),
    };
    let Some(EventKey(key)) = event.key else {
        return Ok(());
    };
    let mut statement = transaction.prepare_cached(
        "insert or replace into event_key
         (key, log_id, origin, generation, sequence, content, unix_ms, kept_ms, lag_ms)
         values (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)",
    )?;
    statement.execute(params![
        key,
        entry.id.cast_signed(),
        event.origin.as_str(),
        event.generation.0.cast_signed(),
        event.sequence.cast_signed(),
        content_of(event),
        event.unix_ms.cast_signed(),
        millis(entry.time),
        now.lag_behind(entry.time),
    ])?;
    Ok(())
}

/// Updates [`Winner::earliest`] after a duplicate has arrived.
pub(crate) fn write_earliest(
    transaction: &Transaction,
    EventKey(key): EventKey,
    earliest: Precedence,
) -> rusqlite::Result<()> {
    let mut statement = transaction.prepare_cached(
        "update event_key set unix_ms = ?2, earliest_origin = ?3, earliest_generation = ?4
         where key = ?1",
    )?;
    let unix_ms = earliest.unix_ms.cast_signed();
    let generation = earliest.generation.0.cast_signed();
    statement
        .execute((key, unix_ms, earliest.origin.to_wire(), generation))
        .map(drop)
}

pub(crate) fn read(
    transaction: &Transaction,
    EventKey(key): EventKey,
) -> rusqlite::Result<Option<Winner>> {
    // The `earliest_*` columns are null until a duplicate arrives. The winner itself is the earliest until then.
    let mut statement = transaction.prepare_cached(
        "select log_id, origin, generation, sequence, content, unix_ms, earliest_origin,
         coalesce(earliest_generation, generation), kept_ms from event_key where key = ?1",
    )?;
    let row = statement.query_row([key], |row| {
        let origin = parsed(row, 1)?;
        let earliest: Option<_> = row.get(6)?;
        Ok(Winner {
            log_id: unsigned(row, 0)?,
            generation: Generation(unsigned(row, 2)?),
            sequence: unsigned(row, 3)?,
            logged_at: time(row.get(8)?),
            content: row.get(4)?,
            earliest: Precedence {
                unix_ms: unsigned(row, 5)?,
                origin: earliest.map_or(origin.hash(), NameHash::from_wire),
                generation: Generation(unsigned(row, 7)?),
            },
            origin,
        })
    });
    row.optional()
}

/// Records an at-least-once event that was rejected, so that a later run can still report that to the event's origin.
pub(crate) fn write_rejected(transaction: &Transaction, event: &UserEvent) -> rusqlite::Result<()> {
    let row = (
        event.origin.as_str(),
        event.generation.0.cast_signed(),
        event.sequence.cast_signed(),
    );
    transaction
        .execute("insert into rejected_event values (?1, ?2, ?3)", row)
        .map(drop)
}

pub(crate) fn read_rejected(connection: &Connection) -> rusqlite::Result<Vec<EventRange>> {
    let mut statement =
        connection.prepare("select origin, generation, sequence from rejected_event")?;
    let rows = statement.query_map([], |row| {
        let generation = Generation(unsigned(row, 1)?);
        let sequence = unsigned(row, 2)?;
        Ok(EventRange::new(
            parsed(row, 0)?,
            generation,
            sequence..=sequence,
        ))
    })?;
    rows.collect()
}

/// Deletes expired keys.
pub(crate) fn expire(transaction: &Transaction, now: Reading) -> rusqlite::Result<()> {
    let sql = "delete from event_key where kept_ms - lag_ms < ?1";
    transaction
        .execute(sql, [now.before(KEY_RETENTION).0])
        .map(drop)
}

/// Deletes the oldest rows beyond the limits.
pub(crate) fn limit(transaction: &Transaction) -> rusqlite::Result<()> {
    transaction.execute(
        "delete from event_key where key in
         (select key from event_key order by kept_ms - lag_ms
          limit max(0, (select count(*) from event_key) - ?1))",
        [KEYS_MAX],
    )?;
    let sql =
        "delete from rejected_event where rowid <= (select max(rowid) from rejected_event) - ?1";
    transaction.execute(sql, [REJECTED_MAX]).map(drop)
}
