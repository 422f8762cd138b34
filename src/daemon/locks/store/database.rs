//! The database of a *voter*, a member of the Raft group that grants locks: the SQLite connection and its thread. Every
//! write is synced, and the first error is final.
//!
//! A voter that forgets a vote or a log entry could let a lock be granted twice, and SQLite silently drops a damaged
//! write-ahead log (WAL). The database therefore counts its commits, and a separate *watermark* file repeats the count.
//! A watermark that is ahead of the database reveals a loss.
//!
//! The watermark is normally not synced, so it may be too low and miss a loss. After an error no commit follows, and
//! the watermark is *sealed*: it is marked as exact.

use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, mpsc};

use rusqlite::Connection;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use super::FILE_NAME;
use super::checksums;
use super::checksums::STATE_ROWS;
use super::error::DatabaseError;
use super::speed::CommitTimer;
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::group::VoterId;
use crate::daemon::locks::message::DiskSpeed;
use crate::store::sqlite::files::move_aside;
use crate::store::sqlite::wal::{self, Unreadable};
use crate::store::sqlite::watermark::Watermark;
use crate::util::mutex::locked;

const SCHEMA_VERSION: i64 = 1;
const SCHEMA: &str = "
    CREATE TABLE state (key TEXT PRIMARY KEY, json TEXT NOT NULL) STRICT;
    CREATE TABLE log (position INTEGER PRIMARY KEY, json TEXT NOT NULL) STRICT;";
/// `fullfsync` matters on macOS, where a plain sync does not flush the drive. A negative cache size is in KiB.
const PRAGMAS: &str = "
    PRAGMA locking_mode = EXCLUSIVE;
    PRAGMA fullfsync = ON;
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = FULL;
    PRAGMA cache_size = -512;";
const VOTER_KEY: &str = "voter";
const COMMITS_KEY: &str = "commits";

pub(crate) type Job = Box<dyn FnOnce(&mut Connection) + Send>;

#[derive(Clone)]
pub(crate) struct Database {
    pub(crate) voter: VoterId,
    /// Hands a job to the thread that owns the connection. Tests supply their own.
    execute: Arc<dyn Fn(Job) + Send + Sync>,
    /// The first error, with which all later jobs fail.
    failure: Arc<OnceLock<LockError>>,
    timer: Arc<Mutex<CommitTimer>>,
}

impl Database {
    /// Opens the file in `dir`. A missing or damaged file is replaced by an empty one with the voter id `fresh_id`, so
    /// that the group does not mistake it for the voter that has forgotten its votes.
    pub(crate) fn open(dir: &Path, fresh_id: VoterId) -> Result<Self, DatabaseError> {
        let path = dir.join(FILE_NAME);
        let watermark = Watermark::open(&dir.join("locks.commits"))?;
        let (mut connection, voter) = match connect(&path, fresh_id, &watermark) {
            Err(error) if error.is_damage() => {
                tracing::error!(
                    %error,
                    "moving the damaged locks.db aside; this agent cannot vote until `rumord \
                     voters replace` adds it again"
                );
                move_aside(&path)?;
                connect(&path, fresh_id, &watermark)?
            }
            result => result?,
        };
        // Commits are about to resume, so any seal must go.
        watermark.reopen(voter, commits(&connection)?)?;

        let (jobs, queue) = mpsc::channel::<Job>();
        let database = Self::new(voter, move |job| drop(jobs.send(job)));
        let failure = Arc::clone(&database.failure);
        std::thread::Builder::new()
            .name("locks-store".into())
            .spawn(move || {
                for job in queue {
                    job(&mut connection);
                    if let Ok(commits) = commits(&connection) {
                        match failure.get() {
                            None => watermark.advance(voter, commits),
                            Some(_) => watermark.seal(voter, commits),
                        }
                    }
                    if failure.get().is_none()
                        && let Err(error) = wal::checkpoint_if_due(&connection, &path)
                    {
                        failure.get_or_init(|| DatabaseError::from(error).into());
                    }
                }
            })?;
        Ok(database)
    }

    /// A database whose jobs `execute` runs, in order, on a [prepared](prepare) connection.
    pub(crate) fn new(voter: VoterId, execute: impl Fn(Job) + Send + Sync + 'static) -> Self {
        Database {
            voter,
            execute: Arc::new(execute),
            failure: Arc::default(),
            timer: Arc::new(Mutex::new(CommitTimer::new())),
        }
    }

    /// Returns the first error, if there has been one.
    pub(crate) fn check(&self) -> Result<(), LockError> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    pub(crate) fn speed(&self) -> DiskSpeed {
        locked(&self.timer).speed()
    }

    /// Starts a commit if the disk was slow and has been idle since, so that a recovery is noticed.
    pub(crate) fn retest_if_slow(&self) {
        if locked(&self.timer).needs_retest() {
            // Any write will do, so the count is rewritten. Nobody waits for the result.
            drop(self.submit(|db| put(db, COMMITS_KEY, &commits(db)?)));
        }
    }

    /// Runs `work` in a transaction and returns once that is durable.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, DatabaseError> + Send + 'static,
    ) -> Result<T, LockError> {
        self.submit(work)
            .await
            .map_err(|_| LockError::Storage("the store's thread has stopped".into()))?
    }

    fn submit<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, DatabaseError> + Send + 'static,
    ) -> oneshot::Receiver<Result<T, LockError>> {
        let (reply, result) = oneshot::channel();
        let database = self.clone();
        locked(&self.timer).submit();
        (self.execute)(Box::new(move |connection| {
            let changes = connection.total_changes();
            let result = database.check().and_then(|()| {
                transact(connection, work)
                    .map_err(|error| database.failure.get_or_init(|| error.into()).clone())
            });
            let has_written = connection.total_changes() != changes;
            locked(&database.timer).finish(has_written);
            let _ = reply.send(result);
        }));
        result
    }
}

/// Runs `work` in a transaction, and counts the commit if it has changed anything.
fn transact<T>(
    connection: &mut Connection,
    work: impl FnOnce(&Connection) -> Result<T, DatabaseError>,
) -> Result<T, DatabaseError> {
    let transaction = connection.transaction()?;
    let changes = transaction.total_changes();
    let result = work(&transaction)?;
    if transaction.total_changes() != changes {
        put(&transaction, COMMITS_KEY, &(commits(&transaction)? + 1))?;
    }
    transaction.commit()?;
    Ok(result)
}

pub(crate) fn commits(db: &Connection) -> Result<u64, DatabaseError> {
    Ok(get(db, COMMITS_KEY)?.unwrap_or_default())
}

fn connect(
    path: &Path,
    fresh_id: VoterId,
    watermark: &Watermark,
) -> Result<(Connection, VoterId), DatabaseError> {
    // An empty file after earlier commits has lost them, but SQLite would take it for a new one. A missing file is no
    // damage, because the operator may have deleted it on purpose.
    if path.metadata().is_ok_and(|file| file.len() == 0) && watermark.has_progress() {
        return Err(DatabaseError::Damaged);
    }
    // Creating the file here makes it private to its owner.
    OpenOptions::new()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path)?;

    // The last frames of the WAL may be unreadable. If the watermark is sealed, they are cut off, and `is_ahead_of`
    // below tells whether they held a commit. Otherwise a loss must be assumed. The WAL is then left as it is, so that
    // the next start finds the damage too if this one is interrupted.
    let is_sealed = watermark.is_sealed();
    if wal::prepare_recovery(path, is_sealed) == Some(Unreadable::LastFrames) && !is_sealed {
        return Err(DatabaseError::Damaged);
    }
    // After a failed sync, the WAL's contents may exist only in the page cache. This makes them durable.
    wal::rewrite(path)?;

    let mut connection = Connection::open(path)?;
    let voter = prepare(&mut connection, fresh_id)?;
    wal::disable_automatic_checkpoints(&connection)?;
    if watermark.is_ahead_of(voter, commits(&connection)?) {
        return Err(DatabaseError::Damaged);
    }
    Ok((connection, voter))
}

/// Verifies or creates the contents, and returns the voter's id.
pub(crate) fn prepare(
    connection: &mut Connection,
    fresh_id: VoterId,
) -> Result<VoterId, DatabaseError> {
    connection.execute_batch(PRAGMAS)?;
    transact(connection, |db| {
        if db.query_row("PRAGMA quick_check", [], |row| row.get::<_, String>(0))? != "ok" {
            return Err(DatabaseError::Damaged);
        }
        match db.query_row("PRAGMA user_version", [], |row| row.get(0))? {
            // The file is new.
            0 => {
                db.execute_batch(SCHEMA)?;
                db.pragma_update(None, "user_version", SCHEMA_VERSION)?;
                // This also creates the table of checksums, which `put` needs.
                checksums::verify_all(db)?;
                put(db, VOTER_KEY, &fresh_id)?;
                Ok(fresh_id)
            }
            SCHEMA_VERSION => {
                checksums::verify_all(db)?;
                get(db, VOTER_KEY)?.ok_or(DatabaseError::Damaged)
            }
            newer => Err(DatabaseError::Newer(newer)),
        }
    })
}

pub(crate) fn get<T: DeserializeOwned>(
    db: &Connection,
    key: &str,
) -> Result<Option<T>, DatabaseError> {
    let mut statement = db.prepare_cached(&format!("{STATE_ROWS} WHERE key = ?1"))?;
    let mut rows = statement.query([key])?;
    rows.next()?.map(checksums::decode).transpose()
}

pub(crate) fn put(db: &Connection, key: &str, value: &impl Serialize) -> Result<(), DatabaseError> {
    let json = serde_json::to_string(value)?;
    db.prepare_cached("REPLACE INTO state VALUES (?1, ?2)")?
        .execute((key, &json))?;
    checksums::record(db, key, json.as_bytes())
}
