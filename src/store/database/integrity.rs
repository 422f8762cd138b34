//! Finds damage when the database is opened, and repairs it if the structure is intact.
//!
//! An index is rebuilt, and a row with a wrong [checksum](checksums) is deleted. Any other damage is an error, for
//! which the caller moves the whole database aside. The checks read every row, so their time grows with the log.

use std::fs;
use std::path::Path;

use rusqlite::ffi::{SQLITE_CORRUPT, SQLITE_IOERR};
use rusqlite::{Connection, ErrorCode};

use super::{failure, watermark_of};
use crate::store::sqlite::files;
use crate::store::tables::checksums;

/// Fails if anything is damaged.
pub(super) fn check(connection: &Connection) -> rusqlite::Result<()> {
    run_pragma(connection, "integrity_check")?;
    match checksums::count_damaged(connection)? {
        0 => Ok(()),
        rows => Err(failure(
            SQLITE_CORRUPT,
            format!("{rows} rows have a wrong checksum"),
        )),
    }
}

/// Repairs the database at `path`, whose [`check`] has failed, and records any loss for the operator.
pub(super) fn repair(connection: &mut Connection, path: &Path) -> rusqlite::Result<()> {
    // Unlike the full check, this one does not compare the indexes with their tables. If it fails too, the structure
    // is damaged beyond repair.
    run_pragma(connection, "quick_check")?;

    let transaction = connection.transaction()?;
    // SQLite cannot delete a row that its indexes do not match.
    transaction.execute_batch("reindex").map_err(|error| {
        match error.sqlite_error_code() {
            // The damage has made two keys equal.
            Some(ErrorCode::ConstraintViolation) => failure(SQLITE_CORRUPT, error.to_string()),
            _ => error,
        }
    })?;

    let rows = checksums::count_damaged(&transaction)?;
    if rows > 0 {
        checksums::delete_damaged(&transaction)?;
        // The loss is recorded in a file whose name contains `-row`. That precedes the commit, so that a crash cannot
        // hide the loss.
        files::record_damage(path, "-row")
            .map_err(|error| failure(SQLITE_IOERR, error.to_string()))?;
        // The watermark file repeats the id of the newest entry. If that entry was just deleted, the file would report
        // a second loss. It may be absent.
        let _ = fs::remove_file(watermark_of(path));
    }
    transaction.commit()?;

    tracing::error!(
        deleted_rows = rows,
        "repaired the damaged database; check the disk"
    );
    Ok(())
}

fn run_pragma(connection: &Connection, check: &str) -> rusqlite::Result<()> {
    // The argument stops the check at the first error.
    let query = format!("pragma {check}(1)");
    let verdict: String = connection.query_row(&query, [], |row| row.get(0))?;
    if verdict != "ok" {
        return Err(failure(SQLITE_CORRUPT, verdict));
    }
    Ok(())
}
