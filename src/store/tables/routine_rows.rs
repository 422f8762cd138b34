//! Deletes [routine](crate::node::Logged::is_routine) entries, the frequent `member-updated` and `service-health`, from
//! the event log while the entries around them stay.
//!
//! That leaves holes in the log's ids, which would look like lost entries. The table `event_trimmed` therefore records
//! each *run* of consecutive deleted ids as `first_id..next_id`, so that a client that reads only other kinds can be
//! told that it has missed nothing. It is created on first use.

use std::ops::Range;

use rusqlite::{Connection, OptionalExtension, Transaction};

use super::columns::{has_table, unsigned};

/// An SQL condition for a routine row of `event` or `call`. It examines only the start of the body, which holds the id,
/// time and kind, because a tag may also be named `kind`. 88 bytes leave room for the longest id.
pub(crate) const IS_ROUTINE: &str = r#"(instr(substr(body, 1, 88), '"kind":"member-updated"')
    or instr(substr(body, 1, 88), '"kind":"service-health"'))"#;

/// Deletes routine entries from the id `from` on, passing each one's size to `more` until it returns
/// false. Returns the id at which to continue.
pub(crate) fn trim(
    transaction: &Transaction,
    from: u64,
    mut more: impl FnMut(u64) -> bool,
) -> rusqlite::Result<u64> {
    transaction.execute_batch(
        "create table if not exists event_trimmed (
             next_id integer primary key,
             first_id integer not null
         ) strict",
    )?;

    let mut runs: Vec<Range<i64>> = Vec::new();
    let mut statement = transaction.prepare(&format!(
        "select id, octet_length(body) from event where id >= ?1 and {IS_ROUTINE} order by id"
    ))?;
    for row in statement.query_map([from.cast_signed()], |row| row.try_into())? {
        let (id, bytes): (i64, i64) = row?;
        match runs.last_mut() {
            Some(run) if run.end == id => run.end += 1,
            _ => runs.push(id..id + 1),
        }
        if !more(bytes.unsigned_abs()) {
            break;
        }
    }

    let mut delete = transaction.prepare("delete from event where id >= ?1 and id < ?2")?;
    let mut extend = transaction
        .prepare("update or replace event_trimmed set next_id = ?2 where next_id = ?1")?;
    let mut insert = transaction
        .prepare("insert or ignore into event_trimmed (first_id, next_id) values (?1, ?2)")?;
    for run in &runs {
        delete.execute([run.start, run.end])?;
        // Extend a recorded run that ends where this one starts, or else record a new one.
        if extend.execute([run.start, run.end])? == 0 {
            insert.execute([run.start, run.end])?;
        }
    }
    Ok(runs.last().map_or(from, |run| run.end.cast_unsigned()))
}

/// The first run of trimmed ids that includes or follows `id`.
pub(crate) fn trimmed_run(
    connection: &Connection,
    id: u64,
) -> rusqlite::Result<Option<Range<u64>>> {
    if !has_table(connection, "event_trimmed")? {
        return Ok(None);
    }
    let run = connection.query_row(
        "select first_id, next_id from event_trimmed where next_id > ?1 order by next_id limit 1",
        [id.cast_signed()],
        |row| Ok(unsigned(row, 0)?..unsigned(row, 1)?),
    );
    run.optional()
}

/// Forgets the runs that do not reach the `oldest` stored entry. Call this after [`trim`], which creates the table.
pub(crate) fn forget_before(transaction: &Transaction, oldest: u64) -> rusqlite::Result<()> {
    let sql = "delete from event_trimmed where next_id < ?1";
    transaction.execute(sql, [oldest.cast_signed()]).map(drop)
}

/// The id from which on there are at most `count` routine entries.
pub(super) fn start_of_newest(connection: &Connection, count: usize) -> rusqlite::Result<u64> {
    let sql =
        format!("select id + 1 from event where {IS_ROUTINE} order by id desc limit 1 offset ?1");
    let id = connection.query_row(&sql, [count as i64], |row| row.get(0));
    Ok(id.optional()?.map_or(0, i64::cast_unsigned))
}
