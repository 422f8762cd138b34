//! Keeps an SQLite database and its write-ahead log (WAL) durable after a failed write.
//!
//! After a failed `fsync`, Linux keeps the unwritten pages in its cache and marks them as clean. A new
//! connection, also in a new process, reads them back as commits and appends after them. The next power cut
//! would then leave a hole, at which SQLite discards the rest of the log.
//!
//! Overwriting those pages is not enough. Recent versions of ext4 leave their blocks marked as unwritten, and
//! clear that mark only for pages that are new in the cache. The pages must therefore be evicted first.
//!
//! A checkpoint would close the hole too, but it needs free space and has to wait for a running backup.

use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use rusqlite::Connection;
use rusqlite::config::DbConfig;
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use super::mutex::locked;

const CHUNK_BYTES: usize = 64 * 1024;
/// The length at which a log is checkpointed. This is SQLite's default.
const CHECKPOINT_FRAMES: u64 = 1000;
const INDEX_HEADER_BYTES: usize = 48;

/// Leaves the checkpoints to [`checkpoint_if_due`]. SQLite ignores the failure of an automatic checkpoint, and
/// repeats it without an eviction.
pub(super) fn disable_automatic_checkpoints(connection: &Connection) -> rusqlite::Result<()> {
    connection.pragma_update(None, "wal_autocheckpoint", 0)
}

/// Copies a long log into `database`, without waiting for readers. After an error, the caller must stop
/// writing until it has disconnected and called [`prepare_recovery`].
pub(super) fn checkpoint_if_due(connection: &Connection, database: &Path) -> rusqlite::Result<()> {
    let is_due = match has_frames(database, CHECKPOINT_FRAMES) {
        Ok(is_due) => is_due,
        // An unreadable log must not grow without limit, and an early checkpoint does no harm.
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

/// Keeps [`prepare_recovery`] waiting. A connection other than a store's own needs this, because closing any
/// descriptor of a file releases all of the process's locks on it.
pub(super) fn delay_recovery() -> MutexGuard<'static, ()> {
    static RECOVERY: Mutex<()> = Mutex::new(());
    locked(&RECOVERY)
}

/// Prepares for a connection after writes that may not have reached the disk. That connection repeats the
/// checkpoints, whose pages the log still has. The store must not be connected, because it would lose its locks.
///
/// Returns whether the log has lost an unreadable end.
pub(super) fn prepare_recovery(database: &Path) -> bool {
    if !log_of(database).is_ok_and(|log| log.exists()) {
        return false;
    }
    let _turn = delay_recovery();

    let unreadable_end = find_unreadable_end(database).unwrap_or(None);
    // The next connection reports whatever makes this fail.
    let is_reset = reset_log(database, unreadable_end).is_ok();
    if let Ok(file) = File::open(database) {
        evict(&file, 0, None);
    }

    let is_truncated = is_reset && unreadable_end.is_some();
    if is_truncated {
        tracing::error!(
            database = %database.display(),
            "dropped the unreadable end of the write-ahead log; check the disk"
        );
    }
    is_truncated
}

/// The offset from which the log is unreadable up to its end. Some versions of ext4 answer `EIO` for a failed
/// append once it has left the cache, and SQLite would take the whole database for damaged.
fn find_unreadable_end(database: &Path) -> io::Result<Option<u64>> {
    let path = log_of(database)?;
    let mut log = File::open(&path)?;
    if io::copy(&mut log, &mut io::sink()).is_ok() {
        return Ok(None);
    }

    // A disk that fails every read may come back with the whole log.
    let metadata = log.metadata()?;
    let block_bytes = metadata.blksize().clamp(512, CHUNK_BYTES as u64);
    read_from_disk(database, 0, block_bytes as usize)?;

    let is_unreadable = |offset: &u64| {
        read_from_disk(&path, *offset, block_bytes as usize)
            .is_err_and(|error| Errno::from_io_error(&error) == Some(Errno::IO))
    };
    let offsets = (0..metadata.len().div_ceil(block_bytes)).map(|block| block * block_bytes);
    Ok(offsets.rev().take_while(is_unreadable).last())
}

/// Invalidates the log's index, and truncates the log to any given `length`. Fails without a change while
/// another program is writing or checkpointing.
fn reset_log(database: &Path, length: Option<u64>) -> io::Result<()> {
    // SQLite's writers lock the index exclusively, and a last connection that closes locks the database.
    let open_locked = |path: &Path| -> io::Result<File> {
        let file = File::options().read(true).write(true).open(path)?;
        fcntl_lock(&file, FlockOperation::NonBlockingLockShared)?;
        Ok(file)
    };
    let _database_lock = open_locked(database)?;
    let index = match open_locked(&companion(database, "-shm")?) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        opened => Some(opened?),
    };

    // The index records a partial checkpoint without a sync, and lasts while another program is connected.
    // SQLite rebuilds an index with an invalid header. See <https://sqlite.org/walformat.html#recovery>.
    if let Some(index) = &index {
        index.write_all_at(&[0; INDEX_HEADER_BYTES], 0)?;
    }
    if let Some(length) = length {
        let log = File::options().write(true).open(log_of(database)?)?;
        log.set_len(length)?;
    }
    Ok(())
}

/// Writes the log of `database` over itself, and syncs it. Nobody else may write to it meanwhile.
pub(super) fn rewrite(database: &Path) -> io::Result<()> {
    // SQLite holds no lock on the log which closing this descriptor could release.
    let path = log_of(database)?;
    let file = match File::options().read(true).write(true).open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };

    // A copy-on-write filesystem needs free space even to overwrite. Comparing with the disk is only a
    // fallback, because some filesystems silently serve direct reads from the cache.
    let is_space_short = rustix::fs::fstatvfs(&file).is_ok_and(|stats| {
        let needed = file.metadata().map_or(0, |metadata| 2 * metadata.len());
        stats.f_bavail.saturating_mul(stats.f_frsize) < needed
    });

    let mut chunk = vec![0; CHUNK_BYTES];
    let mut offset = 0;
    while let length @ 1.. = file.read_at(&mut chunk, offset)? {
        let cached = &chunk[..length];
        let is_on_disk = is_space_short
            && read_from_disk(&path, offset, CHUNK_BYTES).is_ok_and(|it| it == cached);
        if !is_on_disk {
            evict(&file, offset, NonZeroU64::new(CHUNK_BYTES as u64));
            file.write_all_at(cached, offset)?;
        }
        offset += length as u64;
    }
    if offset > 0 {
        file.sync_all()?;
    }
    Ok(())
}

/// Whether the log has at least `count` frames. SQLite reuses the file after a checkpoint, so only frames
/// with the header's salt count. See <https://sqlite.org/fileformat2.html#walformat>.
fn has_frames(database: &Path, count: u64) -> io::Result<bool> {
    let log = File::open(log_of(database)?)?;
    let mut header = [0; 32];
    log.read_exact_at(&mut header, 0)?;

    let mut frame_header = [0; 24];
    let page_bytes = u32::from_be_bytes([header[8], header[9], header[10], header[11]]);
    let frame_bytes = frame_header.len() as u64 + u64::from(page_bytes);
    log.read_exact_at(
        &mut frame_header,
        header.len() as u64 + (count - 1) * frame_bytes,
    )?;

    Ok(frame_header[8..16] == header[16..24])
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

/// Drops the clean pages of a range from the page cache. Without a `length`, the range extends to the end.
#[cfg(target_os = "linux")]
fn evict(file: &File, offset: u64, length: Option<NonZeroU64>) {
    // A sandbox may forbid this call, which must not make a healthy store fail.
    let _ = rustix::fs::fadvise(file, offset, length, rustix::fs::Advice::DontNeed);
}

#[cfg(not(target_os = "linux"))]
fn evict(_: &File, _: u64, _: Option<NonZeroU64>) {}

/// Reads at most a chunk without the page cache. The range must be aligned to the filesystem's blocks.
#[cfg(target_os = "linux")]
fn read_from_disk(path: &Path, offset: u64, length: usize) -> io::Result<Vec<u8>> {
    use rustix::fs::{Mode, OFlags, open};

    let file = File::from(open(path, OFlags::DIRECT | OFlags::CLOEXEC, Mode::empty())?);
    let mut buffer = vec![0; 2 * CHUNK_BYTES];
    let start = buffer.as_ptr().align_offset(CHUNK_BYTES);
    let aligned = &mut buffer[start..][..length];

    let length = file.read_at(aligned, offset)?;
    Ok(aligned[..length].to_vec())
}

#[cfg(not(target_os = "linux"))]
fn read_from_disk(_: &Path, _: u64, _: usize) -> io::Result<Vec<u8>> {
    Err(io::ErrorKind::Unsupported.into())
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
