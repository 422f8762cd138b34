//! The record of the problems that handlers and webhooks were alerted to, as one JSON document.
//!
//! The table is created on first use.

use rusqlite::{Connection, OptionalExtension, Transaction};

use super::columns::has_table;

pub(crate) fn write(transaction: &Transaction, body: &str) -> rusqlite::Result<()> {
    transaction.execute_batch(
        "create table if not exists alert (body text not null) strict; delete from alert",
    )?;
    transaction
        .execute("insert into alert (body) values (?1)", [body])
        .map(drop)
}

/// Returns the empty string if nothing was written.
pub(crate) fn read(connection: &Connection) -> rusqlite::Result<String> {
    if !has_table(connection, "alert")? {
        return Ok(String::new());
    }
    let body = connection.query_row("select body from alert", [], |row| row.get(0));
    Ok(body.optional()?.unwrap_or_default())
}
