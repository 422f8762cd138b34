//! Opens the database of a data directory, and records the generation of a new run.
//!
//! On a full disk, the run records its generation in a [mark](generation), a file name that needs no free block,
//! instead of a commit. The writer makes that commit once there is room.
//!
//! The agent exits with status 1 if the mark fails too.
//!
//! An agent that starts on a full disk lists `store-failing`, and its handlers and voter wait until it can write. If
//! the database is missing at a start, the agent gets a new id, and moves a leftover write-ahead log to
//! `rumord.db.stale-SECONDS-wal`.

pub(super) mod generation;
mod inspect;
mod renumbering;

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::{fs, io};

use rusqlite::{Connection, ErrorCode};

use self::generation::next_generation;
use super::database;
use super::database::Found;
use super::error::WriteError;
use super::tables::generation_row::Bounds;

use super::tables::rows::Identity;
use super::tables::{clock, rows};
use super::{NO_EVENT_ID, StoreError, check_cluster};
use crate::member::{Generation, NodeName};
use crate::node::Restored;

/// The free space without which a failed start is attributed to a full disk.
const ROOM_BYTES: usize = 1 << 20;

/// The way in which a run makes its generation durable.
enum Record {
    Commit,
    Mark,
}

/// A run whose generation is durable.
pub(super) struct Opened {
    pub(super) connection: Connection,
    pub(super) identity: Identity,
    pub(super) restored: Restored,
    /// The time at which each restored user event was stored.
    pub(super) stored_at: Vec<clock::Reading>,
    pub(super) previous_generation: Option<Generation>,
    /// Whether the last run that could write ended without a shutdown.
    pub(super) has_crashed: bool,
    /// The next event id, which the last run stored as the sign of a clean shutdown. Opening clears it, and it is put
    /// back if no node runs on the store, so that a failed start does not look like a crash.
    pub(super) shutdown_mark: Option<u64>,
    /// The error of a full disk. The connection can then only read.
    pub(super) disk_full: Option<io::Error>,
}

/// `dir` must be locked. `random` supplies the node id for a new database.
pub(super) fn open(
    local: Option<&NodeName>,
    dir: &Path,
    cluster: &str,
    now: u64,
    random: impl FnOnce() -> u64,
) -> Result<Opened, StoreError> {
    let path = dir.join(database::FILE);
    let mut disk_full = None;
    let outcome = open_for_writing(local, dir, cluster, now, random).and_then(|mut opened| {
        rows::begin_run(&mut opened.connection, &opened.identity).map_err(|error| {
            // The indexes that an upgrade adds can need more room than `lack_of_room` asks for.
            if error.sqlite_error_code() == Some(ErrorCode::DiskFull) {
                disk_full = Some(io::ErrorKind::StorageFull.into());
            }
            WriteError::from(error).at(&path)
        })?;
        generation::remove_marks(dir, u64::MAX);
        Ok(opened)
    });
    let error = match outcome {
        Err(error @ StoreError::File { .. }) => error,
        outcome => return outcome,
    };

    // If a full disk is the cause, the run starts from the database as it is, and records its generation in a mark.
    let Some(disk_full) = lack_of_room(dir).or(disk_full) else {
        return Err(error);
    };
    let Some(found) = database::find_without_writing(&path) else {
        return Err(error);
    };
    let mut opened = resume(found, dir, cluster, now, Record::Mark)?;
    generation::mark(dir, opened.identity.generation).map_err(|_| error)?;

    opened.shutdown_mark = None;
    opened.disk_full = Some(disk_full);
    Ok(opened)
}

fn open_for_writing(
    local: Option<&NodeName>,
    dir: &Path,
    cluster: &str,
    now: u64,
    random: impl FnOnce() -> u64,
) -> Result<Opened, StoreError> {
    let path = dir.join(database::FILE);
    let failed = |error: WriteError| error.at(&path);

    let opened = match database::find(&path)? {
        Some(mut found) => {
            if let Some(local) = local {
                let marked = generation::highest_mark(dir).map_err(|error| failed(error.into()))?;
                found = renumbering::lower_own_events(found, local, marked, now)
                    .map_err(|error| failed(error.into()))?;
            }
            resume(found, dir, cluster, now, Record::Commit)?
        }
        None => {
            let identity = Identity {
                cluster: cluster.into(),
                node_id: random(),
                generation: now,
                bounds: Bounds {
                    // No member has accepted a generation of this node yet.
                    accepted: Some(0),
                    ..Bounds::default()
                },
            };
            Opened {
                connection: database::create(&path, &identity).map_err(failed)?,
                identity,
                restored: Restored::default(),
                stored_at: Vec::new(),
                previous_generation: None,
                has_crashed: false,
                shutdown_mark: Some(NO_EVENT_ID),
                disk_full: None,
            }
        }
    };
    Ok(opened)
}

/// Plans the run that follows the one in the database, and any that have only left a mark.
fn resume(
    found: Found,
    dir: &Path,
    cluster: &str,
    now: u64,
    record: Record,
) -> Result<Opened, StoreError> {
    let path = dir.join(database::FILE);
    let stored = found.identity;
    let marked =
        generation::highest_mark(dir).map_err(|error| WriteError::from(error).at(&path))?;
    let previous = stored.generation.max(marked);
    let mut restored = found.restored;

    let accepted = stored.highest_accepted(marked);
    let last = match record {
        Record::Commit => {
            let of_events = restored.marks.iter().map(|mark| mark.upto.generation.0);
            generation::to_exceed(previous, of_events.fold(accepted, u64::max), now)
        }
        // A mark below the stored generation would be taken for an earlier run's.
        Record::Mark => previous,
    };
    let generation = next_generation(last, now, &path)?;
    let generation = renumbering::first_unused(&found.connection, generation)
        .map_err(|error| WriteError::from(error).at(&path))?;
    if generation <= previous {
        tracing::warn!(
            previous,
            generation,
            "the previous generation is over a day ahead of the clock, and no member has accepted \
             it; taking a lower one"
        );
    }

    // Log ids come from a range per generation, and must never go back, even if the generation does. Skip a range for
    // each run that may have left only a mark: each of those has raised the generation by at least one.
    let last_log = stored.bounds.log.unwrap_or(stored.generation);
    let log = last_log.saturating_add(previous - stored.generation + 1);
    let bounds = Bounds {
        accepted: Some(accepted),
        log: (log > generation).then_some(log),
    };

    let shutdown_mark = restored.next_event_id;
    check_cluster(&stored.cluster, cluster, &path, || {
        !restored.members.is_empty() || !restored.user_events.is_empty()
    })?;
    if stored.cluster != cluster {
        restored = Restored::default();
    }

    // The stored next id is obsolete if a later run has left a mark, because that run has issued ids too.
    let is_latest = marked <= stored.generation;
    let next_event_id = shutdown_mark.map(|id| if is_latest { id } else { NO_EVENT_ID });
    restored.next_event_id = next_event_id.filter(|&id| id != NO_EVENT_ID);
    restored.log_generation = bounds.log.map(Generation);

    Ok(Opened {
        connection: found.connection,
        identity: Identity {
            cluster: cluster.into(),
            node_id: stored.node_id,
            generation,
            bounds,
        },
        restored,
        stored_at: found.stored_at,
        previous_generation: Some(Generation(previous)),
        has_crashed: shutdown_mark.is_none(),
        shutdown_mark: next_event_id,
        disk_full: None,
    })
}

/// Tries a write, because SQLite's errors do not always name a full disk, and the free space does not show a quota.
fn lack_of_room(dir: &Path) -> Option<io::Error> {
    use io::ErrorKind::{QuotaExceeded, StorageFull};

    let path = dir.join("room.new");
    let outcome = File::create(&path).and_then(|mut file| {
        file.write_all(&vec![1; ROOM_BYTES])?;
        file.sync_all()
    });
    // The file may not have been created.
    let _ = fs::remove_file(path);

    outcome
        .err()
        .filter(|error| matches!(error.kind(), StorageFull | QuotaExceeded))
}
