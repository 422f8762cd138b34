//! Gives rows a checksum, because SQLite notices damage only to the structure of a database.
//!
//! Triggers maintain the column `checksum`, so no other statement mentions it. A null means that the row is unchecked.
//! There are two kinds of trigger:
//!
//! - Permanent ones, stored in the database, clear the checksum of a changed row, whichever program changes it.
//! - Temporary ones, which only rumord's own connection has, set it.
//!
//! An edit with `sqlite3` therefore does not count as damage, and neither do the rows of an older release.

use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Transaction};

use super::columns::has_column;

/// The tables with checksums. The others hold only summaries of these, or hints and remarks about earlier runs.
const TABLES: [&str; 8] = [
    "node",
    "member",
    "event",
    "user_event",
    "event_key",
    "event_mark",
    "idempotency",
    "call",
];

/// The checksum of a row that was already damaged when it was updated. No CRC has this value.
const DAMAGED: i64 = -1;

/// Adds the columns and the triggers that clear them, unless they exist.
pub(crate) fn add_columns(transaction: &Transaction) -> rusqlite::Result<()> {
    if has_checksums(transaction)? {
        return Ok(());
    }
    for table in TABLES {
        transaction.execute_batch(&format!("alter table {table} add column checksum integer"))?;
        let columns = covered_columns(transaction, table)?;
        let is_new_row = new_row_condition(transaction, table)?;
        transaction.execute_batch(&format!(
            "create trigger {table}_checksum_cleared after update of {columns} on {table}
             begin update {table} set checksum = null where {is_new_row} and checksum is not {DAMAGED}; end"
        ))?;
    }
    Ok(())
}

/// Makes `connection` set the checksum of each row that it writes.
pub(crate) fn maintain(connection: &Connection) -> rusqlite::Result<()> {
    if !has_checksums(connection)? {
        return Ok(());
    }
    define_function(connection)?;
    for table in TABLES {
        let columns = covered_columns(connection, table)?;
        let is_new_row = new_row_condition(connection, table)?;
        let set = format!("update {table} set checksum = crc({columns}) where {is_new_row}");
        // This turns "a, b" into "a, old.b". The SQL supplies the first prefix.
        let old_values = columns.replace(", ", ", old.");
        // The triggers set the checksum of a new row, renew it after a change has cleared it, and keep a damaged row
        // from getting a valid one through an update.
        connection.execute_batch(&format!(
            "create temp trigger {table}_checksum_added after insert on {table} begin {set}; end;
             create temp trigger {table}_checksum_renewed after update of checksum on {table}
                 when new.checksum is null begin {set}; end;
             create temp trigger {table}_checksum_checked after update of {columns} on {table}
                 when old.checksum != crc(old.{old_values})
                 begin update {table} set checksum = {DAMAGED} where {is_new_row}; end"
        ))?;
    }
    Ok(())
}

/// Counts the rows that do not match their checksums.
pub(crate) fn count_damaged(connection: &Connection) -> rusqlite::Result<i64> {
    let count = |rows: &String| {
        let query = format!("select count(*) from {rows}");
        connection.query_row(&query, [], |row| row.get::<_, i64>(0))
    };
    damaged_rows(connection)?.iter().map(count).sum()
}

/// Deletes the damaged rows, except the node's own. Without that one, the whole database would be lost.
pub(crate) fn delete_damaged(transaction: &Transaction) -> rusqlite::Result<()> {
    // A row with a cleared checksum no longer counts as damaged.
    transaction.execute("update node set checksum = null", [])?;
    for rows in damaged_rows(transaction)? {
        transaction.execute(&format!("delete from {rows}"), [])?;
    }
    Ok(())
}

/// For each table, the SQL after `from` that selects its damaged rows.
fn damaged_rows(connection: &Connection) -> rusqlite::Result<Vec<String>> {
    if !has_checksums(connection)? {
        return Ok(Vec::new());
    }
    define_function(connection)?;
    let select = |table: &&str| {
        let columns = covered_columns(connection, table)?;
        Ok(format!("{table} where checksum != crc({columns})"))
    };
    TABLES.iter().map(select).collect()
}

fn has_checksums(connection: &Connection) -> rusqlite::Result<bool> {
    has_column(connection, "node", "checksum")
}

/// Lists the columns before `checksum`. A column that is added later must not change the stored checksums.
fn covered_columns(connection: &Connection, table: &str) -> rusqlite::Result<String> {
    let query = "select group_concat(name, ', ') from pragma_table_info(?1)
         where cid < (select cid from pragma_table_info(?1) where name = 'checksum')";
    connection.query_row(query, [table], |row| row.get(0))
}

/// The condition that finds a trigger's new row by its primary key.
fn new_row_condition(connection: &Connection, table: &str) -> rusqlite::Result<String> {
    let query = "select group_concat(name || ' = new.' || name, ' and ') from pragma_table_info(?1) where pk";
    connection.query_row(query, [table], |row| row.get(0))
}

/// Defines the SQL function `crc`, which takes any number of values.
fn define_function(connection: &Connection) -> rusqlite::Result<()> {
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC;
    let any_argument_count = -1;
    connection.create_scalar_function("crc", any_argument_count, flags, |values| Ok(crc(values)))
}

/// The CRC-32 of the values, each after a byte for its type. This is part of the stored format.
fn crc(values: &Context) -> u32 {
    let mut bytes = Vec::with_capacity(512);
    let mut add = |kind: u8, value: &[u8]| {
        bytes.push(kind);
        bytes.extend_from_slice(value);
    };
    for index in 0..values.len() {
        match values.get_raw(index) {
            ValueRef::Null => add(0, &[]),
            ValueRef::Integer(number) => add(1, &number.to_be_bytes()),
            ValueRef::Real(number) => add(2, &number.to_be_bytes()),
            ValueRef::Text(text) => add(3, text),
            ValueRef::Blob(blob) => add(4, blob),
        }
    }
    crc32fast::hash(&bytes)
}
