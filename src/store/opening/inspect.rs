//! Predicts whether the store would open, without changing the data directory.

use std::fs::{File, TryLockError};
use std::path::Path;

use rusqlite::{Connection, OpenFlags};
use rustix::fs::{Access, access};

use super::generation::next_generation;
use crate::store::database::lock::LOCK_FILE;
use crate::store::database::{APPLICATION_ID, check_schema};
use crate::store::sqlite::wal;
use crate::store::tables::{event_rows, rows};
use crate::store::{SqliteStore, StoreError, check_cluster, database};

impl SqliteStore {
    /// Fails if this process could not write to `dir`. Its lock must be free, unless `is_own` says that this agent may
    /// already hold it.
    pub(crate) fn check_access(dir: &Path, is_own: bool) -> Result<(), StoreError> {
        let dir = dir.to_owned();
        let lock = dir.join(LOCK_FILE);
        let database = dir.join(database::FILE);
        // A missing directory is created in its nearest ancestor.
        let nearest = dir
            .ancestors()
            .find(|ancestor| ancestor.symlink_metadata().is_ok());
        // The final `.` makes the check fail if that ancestor is not a directory.
        let nearest = nearest.unwrap_or(Path::new(".")).join(".");
        for path in [&lock, &database].into_iter().filter(|path| path.exists()) {
            access(path, Access::WRITE_OK).map_err(|error| StoreError::Access {
                path: path.clone(),
                source: error.into(),
            })?;
        }
        if let Err(error) = access(&nearest, Access::WRITE_OK) {
            return Err(StoreError::Directory {
                dir,
                source: error.into(),
            });
        }
        match File::open(lock).map(|file| file.try_lock()) {
            Ok(Err(TryLockError::WouldBlock)) if !is_own => Err(StoreError::InUse { dir }),
            _ => Ok(()),
        }
    }

    /// Whether the database in `dir` can be read, and lists no other member.
    pub(crate) fn knows_no_member(dir: &Path) -> bool {
        let _recovery_guard = wal::delay_recovery();
        let members = connect(&dir.join(database::FILE)).and_then(|connection| {
            let (.., last_write) = rows::read_node(&connection)?;
            rows::read_members(&connection, last_write)
        });
        members.is_ok_and(|members| members.is_empty())
    }

    /// Fails if [`open`](Self::open) would refuse the database in `dir` for its contents. One that is
    /// missing or damaged would be replaced.
    pub(crate) fn check_contents(
        dir: &Path,
        cluster: &str,
        now_unix_seconds: u64,
    ) -> Result<(), StoreError> {
        let path = dir.join(database::FILE);
        let _recovery_guard = wal::delay_recovery();
        let Ok(connection) = connect(&path) else {
            return Ok(());
        };
        let pragma = |name| connection.pragma_query_value(None, name, |row| row.get::<_, u32>(0));
        // An empty file has no application id either, but belongs to no other program.
        if pragma("page_count").is_ok_and(|pages| pages > 0)
            && pragma("application_id").is_ok_and(|id| id != APPLICATION_ID)
        {
            return Err(StoreError::Foreign { path });
        }
        check_schema(&path, pragma("user_version").unwrap_or(0))?;
        let Ok((identity, _, last_write)) = rows::read_node(&connection) else {
            return Ok(());
        };
        check_cluster(&identity.cluster, cluster, &path, || {
            rows::read_members(&connection, last_write).is_ok_and(|members| !members.is_empty())
                || event_rows::has_recent(&connection, last_write)
        })?;
        // A stored generation (the run's number) that is far ahead of the clock prevents a start, but only if a member
        // has accepted it. Otherwise the run takes a lower one.
        let accepted = identity.bounds.accepted.unwrap_or(identity.generation);
        next_generation(accepted, now_unix_seconds, &path).map(drop)
    }
}

/// Only SQLite may open the file, because closing any other descriptor would release the locks of a
/// store in this process.
fn connect(path: &Path) -> rusqlite::Result<Connection> {
    database::connect_as_is(path, OpenFlags::SQLITE_OPEN_READ_ONLY)
}
