//! A checksum for every row, because SQLite verifies only the structure of its file.
//!
//! The database has two tables of JSON rows: `state`, by a text key, and `log`, by an integer position. The checksums
//! of both are in a third table, whose `id` is that key or position.
//!
//! Triggers remove the checksum of a row that is replaced or deleted. They are stored in the file, so even a version
//! that knows no checksums leaves no stale one behind.

use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Row, ToSql};
use serde::de::DeserializeOwned;

use super::error::DatabaseError;

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS checksums (id ANY PRIMARY KEY, crc INTEGER NOT NULL)
        STRICT, WITHOUT ROWID;
    CREATE TRIGGER IF NOT EXISTS state_written AFTER INSERT ON state
        BEGIN DELETE FROM checksums WHERE id = NEW.key; END;
    CREATE TRIGGER IF NOT EXISTS state_deleted AFTER DELETE ON state
        BEGIN DELETE FROM checksums WHERE id = OLD.key; END;
    CREATE TRIGGER IF NOT EXISTS log_written AFTER INSERT ON log
        BEGIN DELETE FROM checksums WHERE id = +NEW.position; END;
    CREATE TRIGGER IF NOT EXISTS log_deleted AFTER DELETE ON log
        BEGIN DELETE FROM checksums WHERE id = +OLD.position; END;";
/// Selects rows for [`decode`], as JSON (column 0), checksum (1) and id (2).
///
/// Without the unary `+`, here and in the triggers, SQLite would convert `id` to a number for the comparison, and so
/// could not use the index on it.
pub(super) const LOG_ROWS: &str =
    "SELECT json, crc, position FROM log LEFT JOIN checksums ON id = +position";
pub(super) const STATE_ROWS: &str =
    "SELECT json, crc, key FROM state LEFT JOIN checksums ON id = key";
/// Detects lost rows: there must be as many checksums as rows (`?1`), and the log must have no gap.
const IS_COMPLETE: &str = "
    SELECT (SELECT count(*) FROM checksums) = ?1
       AND (SELECT count(*) = coalesce(max(position) - min(position) + 1, 0) FROM log)";

/// Records the checksum of the row with the key or position `id`, after that was written.
pub(super) fn record(db: &Connection, id: impl ToSql, json: &[u8]) -> Result<(), DatabaseError> {
    db.prepare_cached("INSERT INTO checksums VALUES (?1, ?2)")?
        .execute((id, crc32fast::hash(json)))?;
    Ok(())
}

pub(super) fn decode<T: DeserializeOwned>(row: &Row<'_>) -> Result<T, DatabaseError> {
    Ok(serde_json::from_slice(verified(row)?)?)
}

fn json<'a>(row: &'a Row<'_>) -> Result<&'a [u8], DatabaseError> {
    let json = row.get_ref(0)?.as_bytes();
    json.map_err(|_| DatabaseError::Damaged)
}

fn verified<'a>(row: &'a Row<'_>) -> Result<&'a [u8], DatabaseError> {
    let json = json(row)?;
    let is_intact = row.get_ref(1)? == ValueRef::Integer(crc32fast::hash(json).into());
    is_intact.then_some(json).ok_or(DatabaseError::Damaged)
}

/// Verifies all rows, and adds the missing checksums. Rows written by 0.2.0 have none.
pub(super) fn verify_all(db: &Connection) -> Result<(), DatabaseError> {
    db.execute_batch(SCHEMA)?;
    let mut count = 0_i64;
    for sql in [STATE_ROWS, LOG_ROWS] {
        let mut statement = db.prepare(sql)?;
        let mut rows = statement.query([])?;
        while let Some(row) = rows.next()? {
            if row.get_ref(1)? == ValueRef::Null {
                record(db, row.get::<_, Value>(2)?, json(row)?)?;
            } else {
                verified(row)?;
            }
            count += 1;
        }
    }
    let is_complete: bool = db.query_row(IS_COMPLETE, [count], |row| row.get(0))?;
    is_complete.ok_or(DatabaseError::Damaged)
}
