//! The event tables.
//!
//! A *user event* is one that a client has published. The member that accepted it is its *origin*, which numbers its
//! events in sequence within each *generation* (run).
//!
//! - `user_event` holds these events. A row with a `log_id` is an entry of this node's log. A row without one is a
//!   *copy*: an event with the same idempotency key was already logged, but peers still need this one to complete the
//!   origin's sequence.
//! - `event` holds all other entries of the log, as JSON.
//! - `event_mark` holds the high-water marks: for each origin and generation, the sequence number up to which no more
//!   events are expected.
//!
//! In the SQL, `delivery = 1` selects at-least-once events, and `kept_ms - lag_ms` is the time of storage on the
//! [store's clock](super::clock).

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rusqlite::{Connection, OptionalExtension, Row, Transaction, params};

use super::clock::Reading;
use super::columns::{millis, parsed, time, unreadable, unsigned};
use super::routine_rows::IS_ROUTINE;
use super::{routine_rows, stamps};
use crate::api;
use crate::member::{
    Delivery, EventKey, EventName, EventRange, EventRef, Generation, NameHash, NodeName, UserEvent,
};
use crate::node::{EVENT_BYTES_MAX, EVENTS_MAX, LogEntry, Logged, MARK_GENERATIONS_MAX, Marks};
use crate::protocol::{EventMark, Renumbering};

/// The age up to which events are loaded into the protocol's cache at a start.
const RECENT: Duration = Duration::from_hours(24);
/// A generous bound on the gaps (ranges of lost events) loaded at start.
const RESTORED_GAPS_MAX: i64 = 4096;

/// Appends an entry to the log.
pub(crate) fn log(
    transaction: &Transaction,
    entry: &LogEntry,
    now: Reading,
) -> rusqlite::Result<()> {
    if let Logged::User(event) = &entry.what {
        return write_user_event(transaction, event, entry.time, now, Some(entry.id));
    }
    let mut statement = transaction
        .prepare_cached("insert or replace into event (id, body, lag_ms) values (?1, ?2, ?3)")?;
    let body = serde_json::to_string(&api::Event::new(entry))
        .map_err(|error| rusqlite::Error::ToSqlConversionFailure(error.into()))?;
    statement.execute(params![
        entry.id.cast_signed(),
        body,
        now.lag_behind(entry.time)
    ])?;
    Ok(())
}

/// Stores a user event received at `kept`. Copies have no `log_id`.
pub(crate) fn write_user_event(
    transaction: &Transaction,
    event: &UserEvent,
    kept: SystemTime,
    now: Reading,
    log_id: Option<u64>,
) -> rusqlite::Result<()> {
    let mut statement = transaction.prepare_cached(
        "insert or replace into user_event
         (origin, generation, delivery, sequence, key, name, payload, unix_ms, kept_ms, log_id, stamp,
          lag_ms)
         values (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12)",
    )?;
    statement.execute(params![
        event.origin.as_str(),
        event.generation.0.cast_signed(),
        delivery_number(event.delivery),
        event.sequence.cast_signed(),
        event.key.map(|EventKey(bytes)| bytes),
        event.name.as_str(),
        event.payload,
        event.unix_ms.cast_signed(),
        millis(kept),
        log_id.map(u64::cast_signed),
        stamps::now(),
        now.lag_behind(kept),
    ])?;
    Ok(())
}

/// Columns read by [`user_event`] and [`scan_log`].
const COLUMNS: &str =
    "origin, generation, delivery, sequence, key, name, payload, unix_ms, kept_ms, log_id, lag_ms";

/// Bounds the memory used by one read. The entry that crosses the byte limit is included.
#[derive(Clone, Copy)]
pub(crate) struct Budget {
    pub(crate) entries: usize,
    pub(crate) bytes: usize,
}

impl Budget {
    /// Accounts for one entry and returns whether there is room for another.
    pub(crate) fn spend(&mut self, bytes: usize) -> bool {
        self.entries = self.entries.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
        self.entries > 0 && self.bytes > 0
    }
}

/// The direction of a log scan.
#[derive(Clone, Copy)]
pub(crate) enum Order {
    OldestFirst,
    NewestFirst,
}

/// Passes the log entries with the given ids to `visit`, with their payload sizes and the times at
/// which they were stored, until it returns false. Rows that this version cannot parse are skipped.
pub(crate) fn scan_log(
    connection: &Connection,
    ids: RangeInclusive<u64>,
    order: Order,
    visit: impl FnMut(LogEntry, usize, Reading) -> bool,
) -> rusqlite::Result<()> {
    scan(connection, ids, 0, order, visit)
}

/// Like [`scan_log`], but skips the [routine](Logged::is_routine) entries before the id `routine_from`.
fn scan(
    connection: &Connection,
    ids: RangeInclusive<u64>,
    routine_from: u64,
    order: Order,
    mut visit: impl FnMut(LogEntry, usize, Reading) -> bool,
) -> rusqlite::Result<()> {
    let order = match order {
        Order::OldestFirst => "asc",
        Order::NewestFirst => "desc",
    };
    // SQLite merges the two index scans lazily, without sorting. Column 10, counted from 1, is the log id.
    let mut statement = connection.prepare_cached(&format!(
        "select {COLUMNS}, null from user_event where log_id between ?1 and ?2
         union all
         select null, null, null, null, null, null, null, null, null, id, lag_ms, body from event
         where id between ?1 and ?2 and (id >= ?3 or not {IS_ROUTINE})
         order by 10 {order}"
    ))?;

    let mut rows = statement.query([*ids.start(), *ids.end(), routine_from].map(clamped))?;
    while let Some(row) = rows.next()? {
        // Counted from 0, the columns are: 8 `kept_ms`, 9 the log id, 10 `lag_ms`, and 11 the body of a row of `event`.
        let id = unsigned(row, 9)?;
        let more = match row.get::<_, Option<String>>(11)? {
            Some(body) => {
                let entry = parse_body(&body).filter(|entry| entry.id == id);
                let lag = row.get(10)?;
                entry.is_none_or(|entry| {
                    let at = Reading(millis(entry.time).saturating_sub(lag));
                    visit(entry, body.len(), at)
                })
            }
            None => {
                let what = Logged::User(user_event(row)?.into());
                let time = time(row.get(8)?);
                let bytes = what.payload_bytes();
                visit(LogEntry { id, time, what }, bytes, stored_at(row)?)
            }
        };
        if !more {
            break;
        }
    }
    Ok(())
}

/// The id of the oldest stored entry.
pub(crate) fn oldest_id(connection: &Connection) -> rusqlite::Result<Option<u64>> {
    let mut oldest = None;
    let visit = |entry: LogEntry, _, _| {
        oldest = Some(entry.id);
        false
    };
    scan_log(connection, 0..=u64::MAX, Order::OldestFirst, visit)?;
    Ok(oldest)
}

/// The id of the newest entry in the log, or 0 if it is empty.
pub(crate) fn newest_id(connection: &Connection) -> rusqlite::Result<u64> {
    let mut statement = connection.prepare_cached(
        "select max(coalesce((select max(id) from event), 0),
             coalesce((select max(log_id) from user_event where log_id is not null), 0))",
    )?;
    statement.query_row([], |row| unsigned(row, 0))
}

fn stored_at(row: &Row) -> rusqlite::Result<Reading> {
    Ok(Reading(row.get::<_, i64>(8)?.saturating_sub(row.get(10)?)))
}

/// Whether any user event is younger than `RECENT`. A database that has not been migrated lacks the store's clock, so
/// ages are then measured from `seen`, the time of its last write.
pub(crate) fn has_recent(connection: &Connection, seen: SystemTime) -> bool {
    let (stored, now) = match super::clock::Clock::resume(connection) {
        Ok(clock) => ("kept_ms - lag_ms", clock.now()),
        Err(_) => ("kept_ms", Reading(millis(seen))),
    };
    let query = connection.prepare(&format!("select 1 from user_event where {stored} >= ?1"));
    query.and_then(|mut statement| statement.exists([now.before(RECENT).0])) == Ok(true)
}

fn parse_body(body: &str) -> Option<LogEntry> {
    serde_json::from_str::<api::Event>(body).ok()?.into_entry()
}

/// User events, each with the time at which it was stored.
type Recent = Vec<(Arc<UserEvent>, Reading)>;

/// Reads as much of the end of the log as a node holds in memory, in id order, and the recent user
/// events for the protocol's cache, in sequence order.
pub(crate) fn read_log(
    connection: &Connection,
    now: Reading,
) -> rusqlite::Result<(Vec<LogEntry>, Recent)> {
    let mut entries = Vec::new();
    let mut events = Vec::new();
    let mut budget = Budget {
        entries: EVENTS_MAX,
        bytes: EVENT_BYTES_MAX,
    };
    let cutoff = now.before(RECENT);

    let routine_from = routine_rows::start_of_newest(connection, EVENTS_MAX)?;
    scan(
        connection,
        0..=u64::MAX,
        routine_from,
        Order::NewestFirst,
        |entry, _, at| {
            if let Logged::User(event) = &entry.what
                && at >= cutoff
            {
                events.push((Arc::clone(event), at));
            }
            // Routine entries have their own limit, which `routine_from` applies.
            let more = entry.what.is_routine() || budget.spend(entry.what.payload_bytes());
            entries.push(entry);
            more
        },
    )?;
    entries.reverse();

    // The recent copies get what is left of the budget.
    let mut statement = connection.prepare(&format!(
        "select {COLUMNS} from user_event where log_id is null and kept_ms - lag_ms >= ?1
         order by kept_ms desc"
    ))?;
    for copy in statement.query_map([cutoff.0], |row| Ok((user_event(row)?, stored_at(row)?)))? {
        let (copy, at) = copy?;
        if !budget.spend(copy.payload.len()) {
            break;
        }
        events.push((copy.into(), at));
    }

    events.sort_by_cached_key(|(event, _)| (event.generation, event.event_ref()));
    Ok((entries, events))
}

/// Reads the most recent gap entries, oldest first.
pub(crate) fn read_gaps(connection: &Connection) -> rusqlite::Result<Vec<EventRange>> {
    let mut statement = connection.prepare(
        r#"select body from event where instr(body, '"kind":"gap"') order by id desc limit ?1"#,
    )?;
    let mut gaps = Vec::new();
    for body in statement.query_map([RESTORED_GAPS_MAX], |row| row.get::<_, String>(0))? {
        if let Some(Logged::Gap(gap)) = parse_body(&body?).map(|entry| entry.what) {
            gaps.push(gap);
        }
    }
    gaps.reverse();
    Ok(gaps)
}

/// Reads the origins of the at-least-once events, each with the time at which its last was stored.
pub(crate) fn read_origins(connection: &Connection) -> rusqlite::Result<Vec<(NodeName, Reading)>> {
    let query =
        "select origin, max(kept_ms - lag_ms) from user_event where delivery = 1 group by origin";
    let mut statement = connection.prepare(query)?;
    let rows = statement.query_map([], |row| Ok((row.get::<_, String>(0)?, row.get(1)?)))?;
    let rows = rows.collect::<rusqlite::Result<Vec<_>>>()?;
    let valid = |(name, stored): (String, i64)| Some((name.parse().ok()?, Reading(stored)));
    Ok(rows.into_iter().filter_map(valid).collect())
}

/// Reads the events of `range` stored at or after `cutoff`. The first one is returned even if
/// the budget is exhausted.
pub(crate) fn read_range(
    connection: &Connection,
    range: &EventRange,
    cutoff: Reading,
    budget: &mut Budget,
) -> rusqlite::Result<Vec<Arc<UserEvent>>> {
    let mut statement = connection.prepare_cached(&format!(
        "select {COLUMNS} from user_event
         where origin = ?1 and generation = ?2 and delivery = 1 and sequence between ?3 and ?4
         order by sequence"
    ))?;
    let last = clamped(range.last);
    let from = |first: i64| {
        (
            range.origin.as_str(),
            range.generation.0.cast_signed(),
            first,
            last,
        )
    };

    // Events stay in the log for longer than they are served to peers, so the range may begin with many from before
    // `cutoff`. Bisect to avoid scanning them. The first probe is at the start, which settles it if there are none.
    let (mut low, mut high) = (clamped(range.first), last.saturating_add(1));
    let mut probe = low;
    while low < high {
        let stored = statement.query_row(from(probe), stored_at);
        match stored.optional()? {
            Some(stored) if stored < cutoff => low = probe + 1,
            _ => high = probe,
        }
        probe = low.midpoint(high);
    }

    let mut events = Vec::new();
    for event in statement.query_map(from(low), user_event)? {
        let event = event?;
        let more = budget.spend(event.payload.len());
        events.push(Arc::new(event));
        if !more {
            break;
        }
    }
    Ok(events)
}

fn clamped(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn user_event(row: &Row) -> rusqlite::Result<UserEvent> {
    let name: String = row.get(5)?;
    Ok(UserEvent {
        origin: parsed(row, 0)?,
        generation: Generation(unsigned(row, 1)?),
        delivery: match row.get(2)? {
            AT_MOST_ONCE => Delivery::AtMostOnce,
            _ => Delivery::AtLeastOnce,
        },
        sequence: unsigned(row, 3)?,
        key: row.get::<_, Option<[u8; 16]>>(4)?.map(EventKey),
        unix_ms: unsigned(row, 7)?,
        name: EventName::new(&name).map_err(|error| unreadable(5, error))?,
        payload: row.get(6)?,
    })
}

/// Stores a high-water mark. At-most-once marks are kept only for the origin's newest generations, because such events
/// of older generations all count as seen.
pub(crate) fn write_mark(transaction: &Transaction, upto: &EventRef) -> rusqlite::Result<()> {
    let origin = u64::from_be_bytes(upto.origin.to_wire()).cast_signed();
    let delivery = delivery_number(upto.delivery);
    let mut statement = transaction.prepare_cached(
        "insert or replace into event_mark (origin, delivery, generation, upto)
         values (?1, ?2, ?3, ?4)",
    )?;
    let generation = upto.generation.0.cast_signed();
    statement.execute(params![
        origin,
        delivery,
        generation,
        upto.sequence.cast_signed()
    ])?;
    if upto.delivery == Delivery::AtLeastOnce {
        return Ok(());
    }
    let mut statement = transaction.prepare_cached(
        "delete from event_mark where origin = ?1 and delivery = ?2 and generation not in
         (select generation from event_mark where origin = ?1 and delivery = ?2
          order by generation desc limit ?3)",
    )?;
    statement.execute(params![origin, delivery, MARK_GENERATIONS_MAX as i64])?;
    Ok(())
}

/// Moves the latest events of `local` to a new generation, as after its host was reverted to a snapshot, and updates
/// the marks of both generations. `last` is the new identity of the last event.
pub(crate) fn renumber(
    transaction: &Transaction,
    local: &NodeName,
    renumbering: &Renumbering,
    last: &EventRef,
) -> rusqlite::Result<()> {
    let first = renumbering.first;
    // This is the last sequence number that stays in the old generation. The moved events are numbered from 1.
    let sequence = first.sequence - 1;
    transaction.execute(
        "update or replace user_event set generation = ?1, sequence = sequence - ?2
         where origin = ?3 and generation = ?4 and delivery = 1 and sequence > ?2",
        params![
            renumbering.to.0.cast_signed(),
            sequence.cast_signed(),
            local.as_str(),
            first.generation.0.cast_signed()
        ],
    )?;
    write_mark(transaction, &EventRef { sequence, ..first })?;
    write_mark(transaction, last)
}

/// Reads all high-water marks.
pub(crate) fn read_marks(connection: &Connection) -> rusqlite::Result<Vec<EventMark>> {
    let mut statement =
        connection.prepare("select origin, delivery, generation, upto from event_mark")?;
    let rows = statement.query_map([], |row| {
        Ok(EventMark {
            upto: EventRef {
                origin: NameHash::from_wire(unsigned(row, 0)?.to_be_bytes()),
                delivery: match row.get(1)? {
                    AT_MOST_ONCE => Delivery::AtMostOnce,
                    _ => Delivery::AtLeastOnce,
                },
                generation: Generation(unsigned(row, 2)?),
                sequence: unsigned(row, 3)?,
            },
        })
    })?;
    rows.collect()
}

/// Removes the rows that a failed commit may have left: entries from `first` on, and the copies of `events`.
pub(crate) fn undo(
    transaction: &Transaction,
    first: u64,
    events: &[Arc<UserEvent>],
) -> rusqlite::Result<()> {
    let first = first.cast_signed();
    for statement in [
        "delete from event where id >= ?1",
        "delete from user_event where log_id >= ?1",
        "delete from event_key where log_id >= ?1",
    ] {
        transaction.execute(statement, [first])?;
    }
    for event in events {
        transaction.execute(
            "delete from user_event where log_id is null and origin = ?1 and generation = ?2
             and delivery = ?3 and sequence = ?4",
            params![
                event.origin.as_str(),
                event.generation.0.cast_signed(),
                delivery_number(event.delivery),
                event.sequence.cast_signed()
            ],
        )?;
    }
    Ok(())
}

/// Deletes the marks of the oldest generations beyond the limit.
pub(crate) fn limit_marks(transaction: &Transaction) -> rusqlite::Result<()> {
    let marks: i64 =
        transaction.query_row("select count(*) from event_mark", [], |row| row.get(0))?;
    let excess = marks - Marks::CAPACITY as i64;
    if excess > 0 {
        // The first sort key is true for an origin's newest mark, which thus goes last: that generation may still run.
        transaction.execute(
            "delete from event_mark where (origin, delivery, generation) in
             (select origin, delivery, generation from event_mark
              order by generation = max(generation) over (partition by origin, delivery), generation
              limit ?1)",
            [excess],
        )?;
    }
    Ok(())
}

const AT_MOST_ONCE: i64 = 0;

const fn delivery_number(delivery: Delivery) -> i64 {
    match delivery {
        Delivery::AtMostOnce => AT_MOST_ONCE,
        Delivery::AtLeastOnce => 1,
    }
}
