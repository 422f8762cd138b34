//! Opens, creates and migrates the database.
//!
//! Two files lie beside it. SQLite's write-ahead log (*WAL*) holds the latest commits, until a *checkpoint* copies them
//! into the database. The *watermark* file repeats the id of the newest event, so that a start can detect lost commits.

mod integrity;
pub(super) mod lock;

use std::ffi::c_int;
use std::fs::{File, OpenOptions};
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use rusqlite::config::DbConfig;
use rusqlite::{Connection, ErrorCode, OpenFlags, Transaction, TransactionBehavior};

use super::StoreError;
use super::error::WriteError;
use super::sqlite::files::with_suffix;
use super::sqlite::{files, page_cache, wal};
use super::tables::clock::{Clock, Reading};
use super::tables::rows::Identity;
use super::tables::{call_rows, checksums, clock, event_rows, rows, stamps, winner_rows};
use crate::node::Restored;
use crate::system::files::{PRIVATE, rename_durably};

/// File name in the data directory.
pub(super) const FILE: &str = "rumord.db";
/// The first bytes of every SQLite database.
const MAGIC: &[u8; 16] = b"SQLite format 3\0";
/// SQLite application id: "rumd" in ASCII.
pub(super) const APPLICATION_ID: u32 = 0x7275_6d64;
/// The schema version that this release writes.
const SCHEMA: u32 = 2;
/// How long to wait for a lock held by another program, such as `sqlite3`.
const BUSY_TIMEOUT: Duration = Duration::from_secs(2);

const TABLES: &str = "
    create table node (
        only integer primary key check (only = 0),
        cluster text not null,
        node_id integer not null,
        generation integer not null,
        seen_ms integer not null,
        next_event_id integer
    ) strict;
    create table member (
        name text primary key,
        address text not null,
        node_id integer not null,
        generation integer not null,
        last_seen_ms integer
    ) strict, without rowid;
    create table event (id integer primary key, body text not null) strict;
";
/// Tables added by schema 2. `user_event` holds user events and their log ids, `event_key` the
/// winning event for each key, `event_mark` the high-water mark of each origin, and `idempotency`
/// the stored response or lease for each idempotency key.
const TABLES_SINCE_2: &str = "
    create table user_event (
        origin text not null,
        generation integer not null,
        delivery integer not null,
        sequence integer not null,
        key blob,
        name text not null,
        payload blob not null,
        unix_ms integer not null,
        kept_ms integer not null,
        log_id integer,
        primary key (origin, generation, delivery, sequence)
    ) strict;
    create unique index user_event_log on user_event (log_id) where log_id is not null;
    create index user_event_copy on user_event (kept_ms) where log_id is null;
    create table event_key (
        key blob primary key,
        log_id integer not null,
        origin text not null,
        generation integer not null,
        sequence integer not null,
        content blob not null,
        unix_ms integer not null,
        kept_ms integer not null
    ) strict, without rowid;
    create index event_key_age on event_key (kept_ms);
    create table event_mark (
        origin integer not null,
        delivery integer not null,
        generation integer not null,
        upto integer not null,
        primary key (origin, delivery, generation)
    ) strict, without rowid;
    create table idempotency (
        scope text not null,
        key text not null,
        fingerprint blob not null,
        owner integer not null,
        lease_ms integer not null,
        event_key blob,
        status integer,
        headers text,
        body blob,
        bytes integer not null,
        created_ms integer not null,
        expires_ms integer not null,
        primary key (scope, key)
    ) strict;
    create index idempotency_expiry on idempotency (expires_ms);
    create index idempotency_event on idempotency (event_key) where event_key is not null;
";
/// Capacity of the prepared statement cache, a generous bound on the statements in regular use.
const STATEMENTS_MAX: usize = 64;
/// Pages cached between transactions. The kernel caches the rest.
const CACHE_PAGES: u32 = 48;
/// Pages that a transaction may change before it starts writing them out.
const DIRTY_PAGES_MAX: u32 = 500;

/// An existing database and the state restored from it.
pub(super) struct Found {
    pub(super) connection: Connection,
    /// The identity of the previous run.
    pub(super) identity: Identity,
    pub(super) restored: Restored,
    /// The time at which each of the restored user events was stored.
    pub(super) stored_at: Vec<Reading>,
}

/// The result of inspecting the file header.
enum Header {
    Absent,
    Damaged,
    /// The SQLite database of another application.
    Foreign,
    Ours {
        schema: u32,
        wal: bool,
    },
}

/// Opens the database at `path`. Returns `None` if it is missing, or was damaged and moved aside.
pub(super) fn find(path: &Path) -> Result<Option<Found>, StoreError> {
    let failed = |reason: String| StoreError::File {
        path: path.into(),
        reason,
    };

    if prepare_recovery(path) {
        // Part of the WAL was lost, and that is now on record. The watermark, if there is one, would report it again.
        let _ = fs::remove_file(watermark_of(path));
    }
    match header(path).map_err(|error| failed(error.to_string()))? {
        Header::Absent => return Ok(None),
        Header::Foreign => return Err(StoreError::Foreign { path: path.into() }),
        Header::Ours { schema, wal } => {
            check_schema(path, schema)?;
            if !wal {
                // Only a restored backup is not in WAL mode. SQLite would apply the previous database's WAL to it.
                files::move_stale_wal(path).map_err(|error| failed(error.to_string()))?;
                // A backup lacks the later entries, which the watermark would report as a loss. A new disk has no
                // watermark.
                let _ = fs::remove_file(watermark_of(path));
            }

            // Fill the kernel's cache, or the integrity check would read the disk page by page. That check also reports
            // any read error.
            let _ = page_cache::read_through(path);

            let opened = match committed_schema(path) {
                Ok(schema) => {
                    check_schema(path, schema)?;
                    read(path, wal)
                }
                Err(error) => Err(error),
            };
            match opened {
                Ok(found) => return Ok(Some(found)),
                Err(error) if !is_damage(&error) => return Err(WriteError::from(error).at(path)),
                Err(error) => tracing::error!(%error, "the database is damaged"),
            }
        }
        Header::Damaged => tracing::error!("the database is damaged: it has no valid header"),
    }

    let kept = files::move_aside(path).map_err(|error| failed(error.to_string()))?;
    tracing::error!(
        kept = %kept.display(),
        "moved the damaged database aside; starting with a new node id and no stored members or \
         events"
    );
    Ok(None)
}

/// Reads a database that [`find`] could not open for lack of space. Returns `None` if it needs any change
/// first, such as a migration.
pub(super) fn find_without_writing(path: &Path) -> Option<Found> {
    let Ok(Header::Ours { wal: true, .. }) = header(path) else {
        return None;
    };

    // Normal locking needs the WAL's index file, which cannot be created on a full disk. That file exists if another
    // program, such as a backup, is connected. Otherwise exclusive locking is possible, and needs no such file.
    ["normal", "exclusive"].into_iter().find_map(|mode| {
        let connection = connect_as_is(path, OpenFlags::SQLITE_OPEN_READ_WRITE).ok()?;
        // A checkpoint on closing would write to the database.
        connection
            .set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)
            .ok()?;
        connection.pragma_update(None, "locking_mode", mode).ok()?;

        schema_of(&connection)
            .ok()
            .filter(|&schema| schema == SCHEMA)?;
        integrity::check(&connection).ok()?;
        restore(connection).ok()
    })
}

/// The watermark file of the database at `path`.
pub(super) fn watermark_of(path: &Path) -> PathBuf {
    path.with_extension("commits")
}

/// Opens the database without creating a WAL for it.
pub(super) fn connect_as_is(path: &Path, flags: OpenFlags) -> rusqlite::Result<Connection> {
    // SQLite creates no WAL for an immutable database, but would also ignore one that exists.
    let immutable = u8::from(!with_suffix(path, "-wal").exists());
    let bytes = path.as_os_str().as_bytes();
    let escaped = String::from_iter(bytes.iter().map(|byte| format!("%{byte:02x}")));

    let uri = format!("file:{escaped}?immutable={immutable}");
    Connection::open_with_flags(uri, flags | OpenFlags::SQLITE_OPEN_URI)
}

/// Readies the WAL after writes that may not have reached the disk; see [`wal::prepare_recovery`]. Unreadable *frames*
/// (pages in the WAL) are cut off. Records such a loss for the operator, and returns whether there was one.
pub(super) fn prepare_recovery(path: &Path) -> bool {
    let may_lose_frames = true;
    let has_lost_frames = wal::prepare_recovery(path, may_lose_frames).is_some();
    if has_lost_frames {
        // The loss has been logged, so a failure to record it hides nothing.
        let _ = files::record_damage(path, "-wal");
    }
    has_lost_frames
}

pub(super) fn check_schema(path: &Path, found: u32) -> Result<(), StoreError> {
    if found > SCHEMA {
        return Err(StoreError::Newer {
            path: path.into(),
            found,
            known: SCHEMA,
        });
    }
    Ok(())
}

/// Reads the schema version without modifying the database or its WAL. After a crash the header
/// may be out of date, because the last migration can still be in the WAL.
fn committed_schema(path: &Path) -> rusqlite::Result<u32> {
    let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    schema_of(&connection)
}

fn schema_of(connection: &Connection) -> rusqlite::Result<u32> {
    connection.pragma_query_value(None, "user_version", |row| row.get(0))
}

fn header(path: &Path) -> io::Result<Header> {
    // From SQLite's file format.
    const HEADER_BYTES: usize = 100;
    const WRITE_VERSION_OFFSET: usize = 18;
    const USER_VERSION_OFFSET: usize = 60;
    const APPLICATION_ID_OFFSET: usize = 68;
    const WRITE_VERSION_WAL: u8 = 2;

    let mut file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Header::Absent),
        Err(error) => return Err(error),
    };
    let mut bytes = [0; HEADER_BYTES];
    match file.read_exact(&mut bytes) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(Header::Damaged),
        Err(error) => return Err(error),
    }
    let number = |at: usize| {
        let [a, b, c, d] = [bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]];
        u32::from_be_bytes([a, b, c, d])
    };

    if !bytes.starts_with(MAGIC) {
        return Ok(Header::Damaged);
    }
    if number(APPLICATION_ID_OFFSET) != APPLICATION_ID {
        return Ok(Header::Foreign);
    }
    Ok(Header::Ours {
        schema: number(USER_VERSION_OFFSET),
        wal: bytes[WRITE_VERSION_OFFSET] == WRITE_VERSION_WAL,
    })
}

/// Checks, repairs and migrates the database, and reads its state. `wal` says whether it is in WAL mode already.
fn read(path: &Path, wal: bool) -> rusqlite::Result<Found> {
    files::restrict_permissions(path);
    let mut connection = connect(path)?;
    rewrite_wal(&mut connection, path)?;

    // This precedes all updates, which would give a damaged row a valid checksum.
    match integrity::check(&connection) {
        Err(error) if is_damage(&error) => integrity::repair(&mut connection, path)?,
        outcome => outcome?,
    }
    if !wal {
        // `VACUUM INTO` writes backups in rollback mode. The agent may have issued more event ids
        // after the backup was taken, so the stored next id must not be reused.
        connection.execute("update node set next_event_id = null", [])?;
        connection.pragma_update(None, "journal_mode", "wal")?;
    }
    migrate(&mut connection)?;
    checksums::maintain(&connection)?;
    restore(connection)
}

/// Reads the previous run's state.
pub(super) fn restore(connection: Connection) -> rusqlite::Result<Found> {
    let (identity, next_event_id, last_write) = rows::read_node(&connection)?;
    let (events, recent) = event_rows::read_log(&connection, Clock::resume(&connection)?.now())?;
    let (user_events, stored_at) = recent.into_iter().unzip();
    let restored = Restored {
        members: rows::read_members(&connection, last_write)?,
        events,
        next_event_id,
        user_events,
        marks: event_rows::read_marks(&connection)?,
        ..Restored::default()
    };
    Ok(Found {
        connection,
        identity,
        restored,
        stored_at,
    })
}

/// Migrates an older database to the current schema in one transaction.
fn migrate(connection: &mut Connection) -> rusqlite::Result<()> {
    let found = schema_of(connection)?;
    let transaction = connection.transaction()?;
    if found < SCHEMA {
        transaction.execute_batch(TABLES_SINCE_2)?;
        transaction.execute_batch(call_rows::TABLE)?;
        transaction.pragma_update(None, "user_version", SCHEMA)?;
    }
    add_columns(&transaction)?;
    clock::reset_if_stale(&transaction)?;
    transaction.commit()?;
    if found < SCHEMA {
        tracing::info!(from = found, to = SCHEMA, "migrated the database schema");
    }
    Ok(())
}

/// Adds the columns that a stored database of the current schema may lack.
fn add_columns(transaction: &Transaction) -> rusqlite::Result<()> {
    stamps::add_columns(transaction)?;
    clock::add_columns(transaction)?;
    winner_rows::add_columns(transaction)?;
    checksums::add_columns(transaction)
}

/// Creates an empty database in memory.
pub(super) fn create_in_memory(identity: &Identity) -> rusqlite::Result<Connection> {
    let mut connection = Connection::open_in_memory()?;
    connection.set_prepared_statement_cache_capacity(STATEMENTS_MAX);
    fill(&mut connection, identity)?;
    Ok(connection)
}

/// Creates all tables in an empty database.
fn fill(connection: &mut Connection, identity: &Identity) -> rusqlite::Result<()> {
    let transaction = connection.transaction()?;
    transaction.execute_batch(TABLES)?;
    transaction.execute_batch(TABLES_SINCE_2)?;
    transaction.execute_batch(call_rows::TABLE)?;
    add_columns(&transaction)?;
    rows::add_derived_tables(&transaction)?;
    transaction.pragma_update(None, "user_version", SCHEMA)?;
    rows::write_node(&transaction, identity)?;
    transaction.commit()
}

/// Opens an existing database.
pub(super) fn connect(path: &Path) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(path, flags)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    connection.set_prepared_statement_cache_capacity(STATEMENTS_MAX);
    // Sync every commit to disk before it returns. On macOS, only a full sync flushes the drive's cache.
    connection.pragma_update(None, "synchronous", "full")?;
    connection.pragma_update(None, "fullfsync", true)?;
    connection.pragma_update(None, "mmap_size", 0)?;
    connection.pragma_update(None, "cache_size", CACHE_PAGES)?;
    connection.pragma_update(None, "cache_spill", DIRTY_PAGES_MAX)?;
    wal::disable_automatic_checkpoints(&connection)?;
    Ok(connection)
}

/// Opens a database that needs no migration, for the writer.
pub(super) fn reconnect(path: &Path) -> rusqlite::Result<Connection> {
    let connection = connect(path)?;
    checksums::maintain(&connection)?;
    Ok(connection)
}

/// Writes the WAL over itself and syncs it. This must precede the first write of a connection to an existing database:
/// after a failed `fsync`, commits may exist only in the kernel's cache, and new ones would follow a hole. See [`wal`].
pub(super) fn rewrite_wal(connection: &mut Connection, path: &Path) -> rusqlite::Result<()> {
    let write_lock = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let Err(error) = wal::rewrite(path) else {
        return Ok(());
    };

    // The failed rewrite may have dropped a frame from the cache that never reached the disk. The next connection
    // checks for that, but the checkpoint on closing would not.
    write_lock.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    Err(failure(rusqlite::ffi::SQLITE_IOERR, error.to_string()))
}

/// Creates an empty database atomically: a crash never leaves a partial file at `path`.
pub(super) fn create(path: &Path, identity: &Identity) -> Result<Connection, WriteError> {
    let staged = stage(path)?;
    let mut connection = connect(&staged)?;
    connection.pragma_update(None, "application_id", APPLICATION_ID)?;
    fill(&mut connection, identity)?;
    connection.close().map_err(|(_, error)| error)?;
    install(&staged, path)
}

/// Copies an open database to a temporary file beside `path`, ready for [`install`]. This works
/// even after the connection's own files have been deleted.
pub(super) fn stage_copy(connection: &Connection, path: &Path) -> Result<PathBuf, WriteError> {
    let staged = stage(path)?;
    connection.execute(
        // The path is passed as bytes, because it need not be UTF-8.
        "vacuum into cast(?1 as text)",
        [staged.as_os_str().as_bytes()],
    )?;
    Ok(staged)
}

/// Creates an empty, private temporary file beside `path`.
fn stage(path: &Path) -> Result<PathBuf, WriteError> {
    let staged = with_suffix(path, ".new");
    for file in files::all(&staged) {
        // Normally absent. A file that cannot be removed causes an error below.
        let _ = fs::remove_file(file);
    }
    OpenOptions::new()
        .create(true)
        .truncate(true)
        .write(true)
        .mode(PRIVATE)
        .open(&staged)?;
    Ok(staged)
}

/// Renames the complete database `staged` to `path` and opens it.
pub(super) fn install(staged: &Path, path: &Path) -> Result<Connection, WriteError> {
    let connection = connect(staged)?;
    connection.pragma_update(None, "journal_mode", "wal")?;
    connection.close().map_err(|(_, error)| error)?;
    files::move_stale_wal(path)?;
    rename_durably(staged, path)?;
    Ok(reconnect(path)?)
}

/// Returns whether an error indicates corruption, as opposed to an I/O failure.
pub(super) fn is_damage(error: &rusqlite::Error) -> bool {
    use rusqlite::Error;
    match error.sqlite_error_code() {
        Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => true,
        // A missing table or column.
        Some(ErrorCode::Unknown) => true,
        Some(_) => false,
        None => matches!(
            error,
            Error::QueryReturnedNoRows
                // An unexpected or missing table.
                | Error::SqlInputError { .. }
                | Error::InvalidColumnType(..)
                | Error::FromSqlConversionFailure(..)
                | Error::IntegralValueOutOfRange(..)
        ),
    }
}

fn failure(code: c_int, reason: String) -> rusqlite::Error {
    rusqlite::Error::SqliteFailure(rusqlite::ffi::Error::new(code), Some(reason))
}
