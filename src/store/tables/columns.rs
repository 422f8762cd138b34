//! Reads and converts the values that several tables have.

use crate::member::NodeName;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rusqlite::types::Type;
use rusqlite::{Connection, Row};

/// Converts to Unix milliseconds, clamped to the epoch.
pub(crate) fn millis(time: SystemTime) -> i64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// Converts from Unix milliseconds, clamped to the epoch.
pub(crate) fn time(millis: i64) -> SystemTime {
    let since = Duration::from_millis(u64::try_from(millis).unwrap_or(0));
    UNIX_EPOCH.checked_add(since).unwrap_or(UNIX_EPOCH)
}

/// Whether the database has a table that is created on first use.
pub(crate) fn has_table(connection: &Connection, name: &str) -> rusqlite::Result<bool> {
    connection
        .prepare("select 1 from sqlite_schema where name = ?1")?
        .exists([name])
}

/// Whether `table` has the column `name`.
pub(super) fn has_column(
    connection: &Connection,
    table: &str,
    name: &str,
) -> rusqlite::Result<bool> {
    connection
        .prepare("select 1 from pragma_table_info(?1) where name = ?2")?
        .exists([table, name])
}

/// Reads a member's name.
pub(super) fn parsed(row: &Row, column: usize) -> rusqlite::Result<NodeName> {
    let text: String = row.get(column)?;
    text.parse().map_err(|error| unreadable(column, error))
}

/// Reads a `u64`. SQLite has only signed integers, so it is stored as the `i64` with the same bits.
pub(super) fn unsigned(row: &Row, column: usize) -> rusqlite::Result<u64> {
    row.get::<_, i64>(column).map(i64::cast_unsigned)
}

pub(crate) fn unreadable(
    column: usize,
    error: impl std::error::Error + Send + Sync + 'static,
) -> rusqlite::Error {
    rusqlite::Error::FromSqlConversionFailure(column, Type::Text, error.into())
}
