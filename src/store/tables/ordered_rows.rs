//! Queries for deliveries that run in one order across several handlers, and for the member events of handlers written
//! for Serf.
//!
//! A *delivery* is a row of the table `call`: an event that awaits sending to a *target*, a handler or webhook. It is
//! either pending, or *parked* until an operator retries it. Parked ones are skipped.

use std::time::SystemTime;

use rusqlite::{Connection, OptionalExtension, Transaction, params};

use super::call_rows;
use super::call_rows::CALL_COLUMNS;
use super::columns::{has_table, millis, time};
use crate::store::outbox::{MemberCalls, NextCall};

/// The members that Serf handlers know to be running. The table is created on first use.
const RUNNING_TABLE: &str = "create table if not exists serf_member (
    name text primary key,
    body text not null
) strict, without rowid";

/// Returns the oldest pending delivery of all `targets`, or when it is due, and the position of its target. No newer
/// delivery overtakes it. If there is none, the position means nothing.
pub(crate) fn next(
    connection: &Connection,
    targets: &[String],
    now: SystemTime,
) -> rusqlite::Result<(usize, NextCall)> {
    let mut statement = connection.prepare_cached(&format!(
        "select {CALL_COLUMNS}, due_ms from call
         where target = ?1 and parked = 0 order by id limit 1"
    ))?;
    let mut oldest = Vec::new();
    for (position, target) in targets.iter().enumerate() {
        let row = statement.query_row([target], |row| {
            Ok((position, call_rows::call(row)?, time(row.get(4)?)))
        });
        oldest.extend(row.optional()?);
    }

    let Some((position, call, due)) = oldest.into_iter().min_by_key(|(_, call, _)| call.id) else {
        return Ok((0, NextCall::Later));
    };
    // Only a retry waits. A new delivery is due at once, and seems to be due later only if the clock was set back.
    if call.attempts > 0 && due > now {
        return Ok((position, NextCall::At(due)));
    }
    Ok((position, NextCall::Now(call)))
}

/// Queues deliveries that have no log entry, each given as its target and body. A target's event ids must be unique,
/// so each gets an unused negative one. Readers of the table report those as 0.
pub(crate) fn enqueue_unlogged(
    transaction: &Transaction<'_>,
    calls: &[(String, String)],
    now: SystemTime,
) -> rusqlite::Result<()> {
    for (target, body) in calls {
        transaction.execute(
            "insert into call (target, event_id, body, due_ms, created_ms)
             values (?1, min(0, coalesce((select min(event_id) from call), 0)) - 1, ?2, ?3, ?3)",
            params![target, body, millis(now)],
        )?;
    }
    Ok(())
}

/// Queues Serf's member events, and updates the list of running members.
pub(crate) fn enqueue(
    transaction: &Transaction<'_>,
    batch: &MemberCalls,
    now: SystemTime,
) -> rusqlite::Result<()> {
    enqueue_unlogged(transaction, &batch.calls, now)?;
    transaction.execute(RUNNING_TABLE, [])?;
    for (name, body) in &batch.running {
        match body {
            Some(body) => {
                transaction.execute("replace into serf_member values (?1, ?2)", [name, body])
            }
            None => transaction.execute("delete from serf_member where name = ?1", [name]),
        }?;
    }
    Ok(())
}

/// The stored description of each member that Serf handlers know to be running.
pub(crate) fn running_members(connection: &Connection) -> rusqlite::Result<Vec<String>> {
    if !has_table(connection, "serf_member")? {
        return Ok(Vec::new());
    }
    let mut statement = connection.prepare("select body from serf_member")?;
    statement.query_map([], |row| row.get(0))?.collect()
}
