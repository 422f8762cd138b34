//! Errors from opening and writing the store.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use thiserror::Error;

/// Exit code for a failure that may be temporary. The service manager restarts the agent.
const FAILED: u8 = 1;
/// Exit code of a bad configuration: `EX_CONFIG` in `sysexits.h`.
const BAD_CONFIGURATION: u8 = 78;

/// An error from opening the store. No stored data was changed, but the directory and its lock file
/// may have been created.
#[derive(Debug, Error)]
pub enum StoreError {
    /// The data directory cannot be created or locked.
    #[error("{}: cannot create or lock the data directory ({source}); check --data-dir", dir.display())]
    Directory {
        /// The data directory.
        dir: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// An existing file in the data directory cannot be opened for writing.
    #[error(
        "{}: cannot write to this file ({source}); the agent's user must own the data directory and all its files",
        path.display()
    )]
    Access {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// Another process uses the directory.
    #[error(
        "{}: another rumord process is using this data directory; stop it, or use a different \
         --data-dir",
        dir.display()
    )]
    InUse {
        /// The directory.
        dir: PathBuf,
    },
    /// The database cannot be read or written.
    #[error(
        "{}: cannot be read or written ({}); check permissions and free space",
        path.display(), in_one_line(reason)
    )]
    File {
        /// The database.
        path: PathBuf,
        /// The error from SQLite or the operating system.
        reason: String,
    },
    /// The file system cannot map the index of the write-ahead log into memory.
    #[error(
        "{}: this file system has no shared memory mappings, which the database needs; put the \
         data directory on a local disk",
        path.display()
    )]
    NoSharedMemory {
        /// The database.
        path: PathBuf,
    },
    /// Memory or a thread could not be allocated.
    #[error("cannot create the in-memory store ({0}); check the process's resource limits")]
    Memory(String),
    /// The file is another application's SQLite database.
    #[error(
        "{}: not a rumord database; move it away, or use a different --data-dir",
        path.display()
    )]
    Foreign {
        /// The database.
        path: PathBuf,
    },
    /// The database contains another cluster's members or events.
    #[error(
        "{}: contains members or events of cluster {stored:?}, but the configured cluster is \
         {cluster:?}; set --cluster {stored}, or use a different --data-dir",
        path.display()
    )]
    Cluster {
        /// The database.
        path: PathBuf,
        /// The cluster name in the database.
        stored: String,
        /// The configured cluster name.
        cluster: String,
    },
    /// A newer release wrote the database.
    #[error(
        "{}: written by a newer rumord (schema {found}; this version supports up to {known}); run \
         the newer version, restore an older backup, or move the file away to start as a new node",
        path.display()
    )]
    Newer {
        /// The database.
        path: PathBuf,
        /// The database's schema version.
        found: u32,
        /// The newest supported schema version.
        known: u32,
    },
    /// The stored generation is too far ahead of the system clock.
    #[error(
        "{}: stored generation {generation} is {ahead_days} days ahead of the system clock, so \
         peers would reject it; set the clock, or remove the file if the clock is correct (peers \
         that remember the higher generation may then reject this member name)",
        path.display()
    )]
    Poisoned {
        /// The database.
        path: PathBuf,
        /// The stored generation.
        generation: u64,
        /// How many days it is ahead, rounded down.
        ahead_days: u64,
    },
}

/// The reason why the database could not be created or written.
#[derive(Debug, Error)]
pub(super) enum WriteError {
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Lock(#[from] StoreError),
    #[error("no node runs on the store")]
    Detached,
    #[error(
        "the database file was replaced while in use; restart the agent to open the new file, or \
         move that file away"
    )]
    Replaced,
    #[error("the data directory is missing or inaccessible; recreate it")]
    NoDirectory,
    #[error("the disk has not finished a write in {WRITE_TIMEOUT:?}")]
    Overdue,
}

impl WriteError {
    /// Converts this to the error with which opening the database at `path` fails.
    pub(super) fn at(&self, path: &Path) -> StoreError {
        let path = path.into();
        if let WriteError::Sqlite(rusqlite::Error::SqliteFailure(error, _)) = self
            && error.extended_code.get() == rusqlite::ffi::SQLITE_IOERR_SHMMAP
        {
            return StoreError::NoSharedMemory { path };
        }
        let reason = self.to_string();
        StoreError::File { path, reason }
    }
}

/// Joins the lines of an SQLite error, which may quote a statement or damaged file contents.
fn in_one_line(reason: &str) -> String {
    let words = reason.split(char::is_control).map(str::trim);
    words
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join(" ")
}

impl StoreError {
    /// Returns the process exit code: 1 for conditions that may pass (a full disk, no memory, an
    /// unset clock), and 78 for those that need an operator.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            StoreError::File { .. } | StoreError::Memory(_) | StoreError::Poisoned { .. } => FAILED,
            StoreError::Directory { .. }
            | StoreError::Access { .. }
            | StoreError::NoSharedMemory { .. }
            | StoreError::InUse { .. }
            | StoreError::Foreign { .. }
            | StoreError::Cluster { .. }
            | StoreError::Newer { .. } => BAD_CONFIGURATION,
        }
    }
}

/// The time after which a write to the data directory counts as failed.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
