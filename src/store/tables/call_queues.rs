//! The sizes of the outbox's queues, so that nobody has to read a backlog to measure it. The *outbox* is the table
//! `call`, in which each row is a *delivery*: an event that awaits sending to a handler or webhook.
//!
//! The table `call_queue` has a row for each target (a handler or webhook), state and kind of delivery. The state is
//! pending, or *parked* if only an operator can retry it. The kind is [routine](crate::node::Logged::is_routine) or
//! not. The column `attempted` counts the deliveries that have failed at least once. Triggers maintain it, whichever
//! statement changes a delivery.

use rusqlite::{Connection, OptionalExtension, Row, Transaction, params};

use super::columns::{has_table, unsigned};
use super::routine_rows::IS_ROUTINE;

const TABLE: &str = "
    create table call_queue (
        target text not null,
        parked integer not null,
        routine integer not null,
        calls integer not null,
        bytes integer not null,
        attempted integer not null,
        primary key (target, parked, routine)
    ) strict, without rowid;
";

/// Adds the table, unless it exists.
fn create(transaction: &Transaction<'_>) -> rusqlite::Result<()> {
    if has_table(transaction, "call_queue")? {
        return Ok(());
    }
    let add = tally("new", 1, "");
    let subtract = tally("old", -1, "");
    transaction.execute_batch(&format!(
        "{TABLE}
         create trigger call_queue_added after insert on call begin {add} end;
         create trigger call_queue_changed after update of parked, attempts on call
             begin {subtract} {add} end;
         create trigger call_queue_deleted after delete on call begin {subtract} end;"
    ))
}

/// Computes the table from the deliveries. Each start does that, because damage to its rows would otherwise go
/// unnoticed: they have no checksum.
pub(crate) fn rebuild(transaction: &Transaction<'_>) -> rusqlite::Result<()> {
    create(transaction)?;
    transaction.execute_batch("delete from call_queue")?;
    transaction.execute_batch(&tally("call", 1, "from call"))
}

/// A statement that adds the delivery `row` to the totals of its queue, or subtracts it if `sign` is -1. In a trigger,
/// `row` is `new` or `old`, and `from` is empty. Otherwise `from` is the clause that supplies the rows.
fn tally(row: &str, sign: i8, from: &str) -> String {
    let is_routine = IS_ROUTINE.replace("body", &format!("{row}.body"));
    // Without `where true`, SQLite would parse the `on` of `on conflict` as that of a join.
    format!(
        "insert into call_queue
         select {row}.target, {row}.parked, {is_routine}, {sign},
             {sign} * length(cast({row}.body as blob)), {sign} * ({row}.attempts > 0)
         {from} where true
         on conflict do update set calls = calls + excluded.calls, bytes = bytes + excluded.bytes,
             attempted = attempted + excluded.attempted;"
    )
}

/// The targets that have parked deliveries, or pending ones.
pub(super) fn targets(connection: &Connection, parked: bool) -> rusqlite::Result<Vec<String>> {
    let mut statement = connection
        .prepare_cached("select distinct target from call_queue where parked = ?1 and calls > 0")?;
    statement.query_map([parked], |row| row.get(0))?.collect()
}

/// The number of deliveries in one queue, and the bytes of their bodies.
pub(super) fn size(
    connection: &Connection,
    target: &str,
    parked: bool,
    routine: bool,
) -> rusqlite::Result<(u64, u64)> {
    let mut statement = connection.prepare_cached(
        "select calls, bytes from call_queue where target = ?1 and parked = ?2 and routine = ?3",
    )?;
    let size = statement.query_row(params![target, parked, routine], pair);
    Ok(size.optional()?.unwrap_or_default())
}

/// Returns the numbers of pending and parked deliveries.
pub(super) fn count(connection: &Connection) -> rusqlite::Result<(u64, u64)> {
    let mut statement = connection.prepare_cached(
        "select coalesce(sum(calls * (not parked)), 0), coalesce(sum(calls * parked), 0)
         from call_queue",
    )?;
    statement.query_row([], pair)
}

fn pair(row: &Row<'_>) -> rusqlite::Result<(u64, u64)> {
    Ok((unsigned(row, 0)?, unsigned(row, 1)?))
}

/// Deliveries to handlers and webhooks that have failed at least once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailingCalls {
    pub(crate) are_parked: bool,
    pub(crate) count: u32,
    /// The target of one of them. Its error is left out, because this appears in the list of problems, which every
    /// client may read.
    pub(crate) target: String,
}

/// The deliveries that have failed, in up to two groups: all parked ones, then the pending ones that await a retry.
pub(crate) fn failing(connection: &Connection) -> rusqlite::Result<Vec<FailingCalls>> {
    let mut statement = connection.prepare_cached(
        "select parked, sum(iif(parked, calls, attempted)), min(target) from call_queue
         where iif(parked, calls, attempted) > 0 group by parked order by parked desc",
    )?;
    let group = |row: &Row<'_>| {
        Ok(FailingCalls {
            are_parked: row.get(0)?,
            count: row.get(1)?,
            target: row.get(2)?,
        })
    };
    statement.query_map([], group)?.collect()
}
