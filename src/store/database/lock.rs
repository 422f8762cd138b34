//! The lock that limits a data directory to one process.

use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::store::StoreError;

pub(crate) const LOCK_FILE: &str = "lock";
/// How long to wait for the lock. If an agent is killed while forking a handler, the child holds
/// the lock until it calls `exec`.
const TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(10);

/// Creates `dir` with mode 0700 if it is missing, and locks it.
pub(crate) fn lock(dir: &Path) -> Result<File, StoreError> {
    let failed = |source| StoreError::Directory {
        dir: dir.into(),
        source,
    };
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .map_err(failed)?;
    let path = dir.join(LOCK_FILE);
    let opened = OpenOptions::new()
        .create(true)
        .write(true)
        .truncate(false)
        .mode(0o600)
        .open(&path);
    let file = match opened {
        Err(source) if path.exists() => return Err(StoreError::Access { path, source }),
        opened => opened.map_err(failed)?,
    };

    let begun = Instant::now();
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::Error(source)) => return Err(failed(source)),
            Err(TryLockError::WouldBlock) if begun.elapsed() < TIMEOUT => sleep(PAUSE),
            Err(TryLockError::WouldBlock) => return Err(StoreError::InUse { dir: dir.into() }),
        }
    }
}

/// Locks `dir` again if its lock file was deleted. A deleted directory is not recreated, because
/// its volume may have been unmounted.
pub(crate) fn relock_if_deleted(dir: &Path) -> Result<Option<File>, StoreError> {
    let deleted = dir.exists() && !dir.join(LOCK_FILE).exists();
    deleted.then(|| lock(dir)).transpose()
}
