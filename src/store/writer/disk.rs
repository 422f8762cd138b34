//! Recovery from write errors and from damaged or deleted files, and the final flush.
//!
//! The files are checked before each write, and once a second if the store is idle:
//!
//! - If the database is deleted while in use, the agent restores it without loss.
//! - If the whole directory is deleted, writes fail until it is recreated. The agent then restores the database, but
//!   not `keyring.json`.
//! - If the database is replaced, writes fail until the agent restarts.
//!
//! After a failed write, the write-ahead log (WAL) may have pages that exist only in the kernel's cache. The writer
//! therefore disconnects and calls `prepare_recovery`, and rewrites the WAL before it writes anything new.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{fmt, io};

use rusqlite::Connection;
use rusqlite::config::DbConfig;

use super::retention::Pruner;
use super::{Medium, Writer, Written};
use crate::store::database::{self, lock};
use crate::store::error::WriteError;
use crate::store::opening::generation;
use crate::store::sqlite::files::{FileState, OpenFiles};
use crate::store::sqlite::{files, wal};
use crate::store::tables::key_rows::KeyCount;
use crate::store::tables::rows;
use crate::time::doubled;

/// Bounds of the exponential backoff after a failed write.
const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(2);

impl Writer {
    /// Starts the writer on a full disk. The connection can only read, so the writer behaves as after a failed write.
    pub(in crate::store) fn await_room(&mut self, disk_full: io::Error) {
        let reason = disk_full.to_string();
        self.is_run_unrecorded = true;
        self.failed(&disk_full.into(), &reason);
    }

    /// Records the generation (the number of this run) in the name of a file after the database has failed to store it,
    /// so that the next start does not reuse it.
    pub(super) fn mark_generation(&self) {
        if let Some(dir) = self.medium.dir() {
            // The caller reports the database's failure.
            let _ = generation::mark(dir, self.identity.generation);
        }
    }

    /// Runs `work` on an open database and records its success or failure.
    pub(super) fn attempt<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, WriteError>,
    ) -> Result<T, String> {
        let _watched = self.shared.watchdog.watch();
        match self.ensure_writable().and_then(|()| work(self)) {
            Ok(result) => {
                if let Some((mark, connection)) =
                    self.log_mark.as_mut().zip(self.connection.as_ref())
                {
                    // Record the newest entry's id outside the database, so that the next start notices lost commits.
                    mark.follow(connection);
                }
                self.recovered();
                Ok(result)
            }
            Err(error) => {
                let reason = error.to_string();
                self.failed(&error, &reason);
                Err(reason)
            }
        }
    }

    /// Runs a query. Success does not clear a write failure, because a full disk is still readable.
    pub(super) fn read(&mut self, read: impl FnOnce(&Connection) -> rusqlite::Result<()>) {
        let _watched = self.shared.watchdog.watch();
        let opened = self.ensure_open();
        if let Err(error) =
            opened.and_then(|()| Ok(self.connection.as_ref().map_or(Ok(()), read)?))
        {
            self.failed(&error, &error.to_string());
        }
    }

    /// Opens the database, and completes whatever must precede a write.
    fn ensure_writable(&mut self) -> Result<(), WriteError> {
        self.ensure_open()?;
        let (Medium::File(path), Some(connection)) = (&self.medium, &mut self.connection) else {
            return Ok(());
        };

        if self.has_unsynced_wal {
            database::rewrite_wal(connection, path)?;
            self.has_unsynced_wal = false;
        }
        wal::checkpoint_if_due(connection, path)?;

        if self.is_run_unrecorded {
            rows::begin_run(connection, &self.identity)?;
            self.is_run_unrecorded = false;
            if let Some(dir) = self.medium.dir() {
                // The database now has the generation, so the files that stood in for it are obsolete.
                generation::remove_marks(dir, self.identity.generation);
            }
        }
        Ok(())
    }

    fn ensure_open(&mut self) -> Result<(), WriteError> {
        let Medium::File(path) = &self.medium else {
            return Ok(());
        };
        match (&self.connection, self.open_files.state(path)) {
            (Some(_), FileState::Intact) => {}
            (Some(_), FileState::Deleted) => self.restore_deleted(&path.clone())?,
            (Some(_), FileState::Replaced) => return Err(WriteError::Replaced),
            (None, _) if path.exists() => {
                // `disconnect` has done this already, but a backup's connection may since have closed with a failed
                // checkpoint.
                database::prepare_recovery(path);
                self.set_connection(database::reconnect(path)?);
            }
            (None, _) => self.start_afresh(&path.clone())?,
        }
        Ok(())
    }

    /// Writes a deleted database back from the open connection, which can still read all of it.
    fn restore_deleted(&mut self, path: &Path) -> Result<(), WriteError> {
        let (Some(connection), Some(dir)) = (&self.connection, path.parent()) else {
            return Ok(());
        };
        if !dir.exists() {
            return Err(WriteError::NoDirectory);
        }
        if let Some(lock) = lock::relock_if_deleted(dir)? {
            self.replacement_lock = Some(lock);
        }
        let staged = database::stage_copy(connection, path)?;
        // The old connection stays open until the copy is in place. Closing it must not touch the
        // WAL, whose name then belongs to the copy.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        self.set_connection(database::install(&staged, path)?);
        self.shared.progress().failures += 1;
        tracing::error!(path = %path.display(), "a database file was deleted while in use; restored it without loss");
        Ok(())
    }

    fn set_connection(&mut self, connection: Connection) {
        self.connection = Some(connection);
        self.has_unsynced_wal = true;
        self.open_files = self.medium.open_files();
        self.pruner = Pruner::default();
    }

    /// Switches to an empty database, to be refilled from memory. Idempotency keys and pending
    /// deliveries are lost.
    fn start_afresh(&mut self, path: &Path) -> Result<(), WriteError> {
        let connection = database::create(path, &self.identity)?;
        // The error is returned last, because the new file must be refilled even if the clock cannot be saved.
        let saved = self.shared.clock.save(&connection);
        self.set_connection(connection);
        self.written = Written::default();
        self.count = KeyCount::default();
        self.doubt = None;
        {
            // The new database has none of the notes of the agent's history, so all are saved again.
            crate::util::mutex::locked(&self.shared.notes).saved = 0;
        }
        Ok(saved?)
    }

    /// Records a failure and starts the backoff. Replaces a damaged database, and otherwise prepares to reconnect.
    fn failed(&mut self, error: &WriteError, reason: &str) {
        // The write may have been committed after all, so the idempotency keys must be counted again.
        self.is_count_in_doubt = true;
        if matches!(error, WriteError::Overdue) {
            // The watchdog has reported it, and the disk has answered after all.
            return;
        }
        if self.failing == 0 {
            tracing::error!(
                medium = %self.medium, reason,
                "cannot write to the store; retrying while membership continues in memory"
            );
        }
        let pause = doubled(RETRY_MIN, self.failing, RETRY_MAX);
        self.pruner = Pruner::default();
        self.failing = self.failing.saturating_add(1);
        self.retry_at = Instant::now() + pause;
        let mut progress = self.shared.progress();
        progress.failure = Some(reason.to_owned());
        progress.failures += 1;
        drop(progress);
        let Medium::File(path) = &self.medium else {
            return;
        };
        if matches!(error, WriteError::Sqlite(error) if database::is_damage(error)) {
            self.connection = None;
            self.rebuild();
        } else if self.open_files.state(path) == FileState::Intact {
            // Reconnect, because a connection can stay in an error state. A connection to deleted
            // files is kept: it has the only copy of the data.
            self.disconnect();
        }
    }

    /// Closing a connection checkpoints the WAL, which can fail unnoticed. The recovery is prepared at once, because
    /// the next connection may be that of a backup instead of this writer's.
    fn disconnect(&mut self) {
        self.connection = None;
        if let Medium::File(path) = &self.medium {
            database::prepare_recovery(path);
        }
    }

    fn recovered(&mut self) {
        if self.failing > 0 {
            tracing::warn!(medium = %self.medium, "the store is writable again");
            self.failing = 0;
            self.retry_at = Instant::now();
            self.shared.progress().failure = None;
        }
    }

    /// Replaces a database that was damaged while in use.
    fn rebuild(&mut self) {
        let Medium::File(path) = &self.medium else {
            return;
        };
        match files::move_aside(path) {
            Ok(kept) => tracing::error!(
                kept = %kept.display(),
                "moved the damaged database aside; rebuilding it from memory"
            ),
            Err(error) => tracing::error!(%error, "cannot move the damaged database away"),
        }
        match self.start_afresh(&path.clone()) {
            Ok(()) => self.retry_at = Instant::now(),
            Err(error) => tracing::error!(%error, "cannot create the database"),
        }
    }

    /// Flushes everything and records a clean shutdown.
    pub(super) fn close(&mut self) {
        // Retry any failed write of the keyring file now.
        let is_urgent = true;
        self.shared.settle_ring(is_urgent);
        // A failure is logged.
        let _ = self.attempt(|writer| {
            // Make the periodic work due.
            writer.written.members.mark_dirty();
            writer.pruner.schedule();
            (writer.flush_at, writer.notes_at) = (Instant::now(), Instant::now());
            writer.save()?;
            // A stored next id is what marks the shutdown as clean.
            let next = writer.kept.as_ref().map(|kept| kept.events.head() + 1);
            let Some(connection) = &mut writer.connection else {
                return Ok(());
            };
            let transaction = connection.transaction()?;
            rows::note_time(&transaction, writer.shared.clock, next)?;
            Ok(transaction.commit()?)
        });
        if let Some(mark) = &mut self.log_mark {
            // An operator may now restore a backup, which must not look like lost commits.
            mark.clear();
        }
        self.disconnect();
    }
}

impl Medium {
    fn dir(&self) -> Option<&Path> {
        match self {
            Medium::File(path) => path.parent(),
            Medium::Memory => None,
        }
    }

    pub(super) fn open_files(&self) -> OpenFiles {
        match self {
            Medium::File(path) => OpenFiles::at(path),
            Medium::Memory => OpenFiles::default(),
        }
    }
}

impl fmt::Display for Medium {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Medium::File(path) => path.display().fmt(f),
            Medium::Memory => f.write_str("memory"),
        }
    }
}
