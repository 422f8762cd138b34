//! Keeps an SQLite database and its write-ahead log (WAL) durable after a failed write.
//!
//! After a failed `fsync`, Linux keeps the unwritten pages in its cache and marks them as clean. A new
//! connection, also in a new process, reads them back as commits and appends after them. The next power cut
//! would then leave a hole, at which SQLite discards the rest of the log.
//!
//! Overwriting those pages is not enough. Recent versions of ext4 leave their blocks marked as unwritten, and
//! clear that mark only for pages that are new in the cache. The pages must therefore be evicted first.
//!
//! [`rewrite`] does both for the log's *frames*, its records of one page each. A checkpoint would close the hole too,
//! but it needs free space and has to wait for a running backup.

mod frames;

use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use rusqlite::Connection;
use rusqlite::config::DbConfig;
use rustix::fs::{FlockOperation, fcntl_lock};

use self::frames::{first_unreadable, has_frames, last_frames};
use super::page_cache::{evict, read_from_disk, read_through};
use crate::util::mutex::locked;

/// How much of the log `rewrite` handles at a time.
const CHUNK_BYTES: usize = 64 * 1024;
/// The length at which a log is checkpointed. This is SQLite's default.
const CHECKPOINT_FRAMES: u64 = 1000;
const INDEX_HEADER_BYTES: usize = 48;

/// Leaves the checkpoints to [`checkpoint_if_due`]. SQLite ignores the failure of an automatic checkpoint, and repeats
/// it without first evicting the unwritten pages from the cache.
pub(crate) fn disable_automatic_checkpoints(connection: &Connection) -> rusqlite::Result<()> {
    connection.pragma_update(None, "wal_autocheckpoint", 0)
}

/// Copies a long log into `database`, without waiting for readers. After an error, the caller must stop
/// writing until it has disconnected and called [`prepare_recovery`].
pub(crate) fn checkpoint_if_due(connection: &Connection, database: &Path) -> rusqlite::Result<()> {
    let is_due = match log_of(database).and_then(|log| has_frames(&log, CHECKPOINT_FRAMES)) {
        Ok(is_due) => is_due,
        // The end of the file means that the log is still short. After any other error its length is unknown. It must
        // not grow without limit, and an early checkpoint does no harm.
        Err(error) => error.kind() != io::ErrorKind::UnexpectedEof,
    };
    if !is_due {
        return Ok(());
    }

    let outcome = connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |_| Ok(()));
    if outcome.is_err() {
        // Closing would repeat the checkpoint before the eviction, and delete the log.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    }
    outcome
}

/// Keeps [`prepare_recovery`] waiting while the guard lives. Hold it while using a connection other than a store's own.
/// The recovery opens and closes the database's files, and closing any descriptor of a file releases all of the
/// process's locks on it.
pub(crate) fn delay_recovery() -> MutexGuard<'static, ()> {
    static RECOVERY: Mutex<()> = Mutex::new(());
    locked(&RECOVERY)
}

/// The unreadable part of a log. Some versions of ext4 answer `EIO` for a failed append
/// once it has left the cache, and SQLite would take the whole database for damaged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unreadable {
    /// The last frames in use. They may hold only a failed append, but they may also hold commits.
    LastFrames,
    /// The file's last block, beyond the frames in use.
    UnusedEnd,
}

/// Prepares for a connection after writes that may not have reached the disk. It evicts the database from the cache and
/// resets the log's index, so that the next connection repeats any failed checkpoint from the log. The store must not
/// be connected, because it would lose its locks.
///
/// A log with unreadable blocks is truncated, and the result says which part was unreadable. If that is the last frames
/// in use, they are cut off only if `may_lose_frames`, and the log is otherwise left as it is. If only unused blocks
/// before the file's last one are unreadable, the result is `None`.
pub(crate) fn prepare_recovery(database: &Path, may_lose_frames: bool) -> Option<Unreadable> {
    let log = log_of(database).ok().filter(|log| log.exists())?;
    let _turn = delay_recovery();

    // `rewrite` evicts only the frames in use. The unused ones need that too, because new frames will overwrite them.
    if let (Ok(file), Ok(last)) = (File::open(&log), last_frames(&log)) {
        evict(&file, last.end, None);
    }

    // Blame the log's blocks only if the database is readable. A disk that fails every read may recover with the log
    // intact.
    let has_bad_blocks = read_through(&log).is_err() && read_from_disk(database, 0, 1).is_ok();
    let outcome = reset_index(database).and_then(|_locks| {
        if has_bad_blocks {
            truncate(&log, may_lose_frames)
        } else {
            Ok(None)
        }
    });
    if let Ok(file) = File::open(database) {
        evict(&file, 0, None);
    }

    // The next connection reports whatever has made this fail.
    outcome.unwrap_or(None)
}

/// Invalidates the log's index, and returns locks that keep other programs from writing or checkpointing.
/// Fails without a change while one does.
fn reset_index(database: &Path) -> io::Result<Vec<File>> {
    // Shared locks suffice, because they conflict with the exclusive ones that SQLite takes: a writer on the index, and
    // the last connection on the database when it closes.
    let open_locked = |path: &Path| -> io::Result<File> {
        let file = File::options().read(true).write(true).open(path)?;
        fcntl_lock(&file, FlockOperation::NonBlockingLockShared)?;
        Ok(file)
    };
    let database_lock = open_locked(database)?;
    let index = match open_locked(&companion(database, "-shm")?) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(vec![database_lock]),
        opened => opened?,
    };

    // The index may count pages as checkpointed that were never synced, and it outlives this store's connection while
    // another program is connected. SQLite rebuilds an index with an invalid header. See
    // <https://sqlite.org/walformat.html#recovery>.
    index.write_all_at(&[0; INDEX_HEADER_BYTES], 0)?;
    Ok(vec![database_lock, index])
}

/// Drops the unused frames of a damaged `log`, and any unreadable end of those in use.
fn truncate(log: &Path, may_lose_frames: bool) -> io::Result<Option<Unreadable>> {
    let length = log.metadata()?.len();
    let last = last_frames(log)?;
    let (kept, unreadable) = match first_unreadable(log, last.clone()) {
        Some(_) if !may_lose_frames => return Ok(Some(Unreadable::LastFrames)),
        Some(offset) => (offset, Some(Unreadable::LastFrames)),
        None => {
            let last_byte = length.saturating_sub(1)..length;
            let end = first_unreadable(log, last_byte);
            (last.end, end.map(|_| Unreadable::UnusedEnd))
        }
    };

    if kept < length {
        File::options().write(true).open(log)?.set_len(kept)?;
        tracing::error!(log = %log.display(), kept, "truncated an unreadable write-ahead log; check the disk");
    }
    Ok(unreadable)
}

/// Writes the frames in use over themselves, and syncs them. Nobody else may write to the log meanwhile.
pub(crate) fn rewrite(database: &Path) -> io::Result<()> {
    // SQLite holds no lock on the log which closing this descriptor could release.
    let path = log_of(database)?;
    let file = match File::options().read(true).write(true).open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };

    let length = file.metadata()?.len();
    let used = last_frames(&path)?.end;

    // A copy-on-write filesystem needs free space even to overwrite. When space is short, chunks that are already on
    // the disk are therefore skipped. They are not skipped otherwise, because some filesystems silently serve direct
    // reads from the cache.
    let is_space_short = rustix::fs::fstatvfs(&file)
        .is_ok_and(|stats| stats.f_bavail.saturating_mul(stats.f_frsize) < 2 * used);

    let mut chunk = vec![0; CHUNK_BYTES];
    for offset in (0..used).step_by(CHUNK_BYTES) {
        let cached = &mut chunk[..(length - offset).min(CHUNK_BYTES as u64) as usize];
        file.read_exact_at(cached, offset)?;
        let is_on_disk = is_space_short
            && read_from_disk(&path, offset, CHUNK_BYTES).is_ok_and(|on_disk| on_disk == cached);
        if !is_on_disk {
            evict(&file, offset, NonZeroU64::new(CHUNK_BYTES as u64));
            file.write_all_at(cached, offset)?;
        }
    }
    if used > 0 {
        file.sync_all()?;
    }
    Ok(())
}

fn log_of(database: &Path) -> io::Result<PathBuf> {
    companion(database, "-wal")
}

/// SQLite puts the log and its index beside the target of a link.
fn companion(database: &Path, suffix: &str) -> io::Result<PathBuf> {
    let mut path = database.canonicalize()?.into_os_string();
    path.push(suffix);
    Ok(path.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_checkpointed_as_often_as_by_sqlite() {
        let dir = tempfile::tempdir().unwrap();
        let [(own, own_path), (automatic, automatic_path)] = ["own.db", "automatic.db"].map(|name| {
            let path = dir.path().join(name);
            let connection = Connection::open(&path).unwrap();
            connection
                .execute_batch(
                    "PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; CREATE TABLE rows (data BLOB)",
                )
                .unwrap();
            (connection, path)
        });
        disable_automatic_checkpoints(&own).unwrap();

        let sizes = |path: &Path| {
            [path.to_owned(), log_of(path).unwrap()].map(|file| file.metadata().unwrap().len())
        };
        for _ in 0..CHECKPOINT_FRAMES {
            for connection in [&own, &automatic] {
                connection
                    .execute("INSERT INTO rows VALUES (zeroblob(5000))", [])
                    .unwrap();
            }
            checkpoint_if_due(&own, &own_path).unwrap();
            assert_eq!(sizes(&own_path), sizes(&automatic_path));
        }
        assert!(sizes(&own_path)[0] > 3_000_000, "too few checkpoints");
    }
}
