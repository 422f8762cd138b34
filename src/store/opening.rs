//! Opens the database of a data directory, and records the *generation*: the number by which peers tell the new run of
//! this node from its earlier ones.
//!
//! The generation is the Unix time in seconds, or the previous generation plus one if that is higher. There is one
//! exception. Members refuse a generation that is over a day ahead of their clocks, as after a start with a fast clock.
//! If none has accepted such a generation, the new run *goes back* to a lower one; see [`generation`].
//!
//! The generation is normally committed to the database. On a full disk, the run records it in a *mark* instead: a
//! file name, which needs no free block. The store's writer thread makes the commit once there is room. Until then the
//! agent lists the problem `store-failing`, and its event handlers and its votes on locks wait. The agent exits with
//! status 1 if the mark fails too.
//!
//! If the database is missing, the agent gets a new node id, and moves a leftover write-ahead log to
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
enum RecordedBy {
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
    /// The database holds the next event id only after a clean shutdown, because each start clears it. If this start
    /// fails before its node runs, the writer puts this value back, so that the failure does not look like a crash.
    pub(super) next_id_to_put_back: Option<u64>,
    /// The error of a full disk. The connection can then only read.
    pub(super) disk_full: Option<io::Error>,
}

/// Opens or creates the database in `dir`, which must be locked, for a run that starts at Unix time `now`. `random`
/// supplies the node id for a new database.
///
/// `local` is this node's name, if the caller knows it. Without it the node's own stored events cannot be renumbered,
/// which may keep the run from going back.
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
        // The committed generation supersedes all marks.
        generation::remove_marks(dir, u64::MAX);
        Ok(opened)
    });
    // Only a failure to read or write can be due to a full disk.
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
    let mut opened = resume(found, dir, cluster, now, RecordedBy::Mark)?;
    generation::mark(dir, opened.identity.generation).map_err(|_| error)?;

    // Nothing was committed, so the stored id has not been cleared.
    opened.next_id_to_put_back = None;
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
            // A run must stay above the generations of all stored events. Events that this node published under a fast
            // clock would thus keep it from going back, so they are moved to lower generations first.
            if let Some(local) = local {
                let marked = generation::highest_mark(dir).map_err(|error| failed(error.into()))?;
                found = renumbering::lower_own_events(found, local, marked, now)
                    .map_err(|error| failed(error.into()))?;
            }
            resume(found, dir, cluster, now, RecordedBy::Commit)?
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
                next_id_to_put_back: Some(NO_EVENT_ID),
                disk_full: None,
            }
        }
    };
    Ok(opened)
}

/// Chooses the generation and the log ids of the new run, without writing anything. It follows the run in the database,
/// and any later ones that could only leave a mark.
fn resume(
    found: Found,
    dir: &Path,
    cluster: &str,
    now: u64,
    recorded_by: RecordedBy,
) -> Result<Opened, StoreError> {
    let path = dir.join(database::FILE);
    let stored = found.identity;
    let marked =
        generation::highest_mark(dir).map_err(|error| WriteError::from(error).at(&path))?;
    let previous = stored.generation.max(marked);
    let mut restored = found.restored;

    let accepted = stored.highest_accepted(marked);
    let must_exceed = match recorded_by {
        RecordedBy::Commit => {
            // Even a run that goes back stays above the accepted generations and those of the stored events. The
            // `marks` here are the high-water marks of event sequences, not files.
            let of_events = restored.marks.iter().map(|mark| mark.upto.generation.0);
            let floor = of_events.fold(accepted, u64::max);
            generation::to_exceed(previous, floor, now)
        }
        // This run cannot go back: the next start would take a mark below the stored generation for an earlier run's.
        RecordedBy::Mark => previous,
    };
    let generation = next_generation(must_exceed, now, &path)?;
    // Skip the generations that events were moved away from, because clients may have seen them in event ids.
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

    // Each generation has its own range of log ids. Ids must never go back, even if the generation does, so the run
    // uses the range of a higher generation if its own is too low. That range must follow the stored run's, and one for
    // each run that has only left a mark. Each of those runs has raised the generation by at least one.
    let stored_log_generation = stored.bounds.log.unwrap_or(stored.generation);
    let marked_runs_max = previous - stored.generation;
    let log_generation_min = stored_log_generation.saturating_add(marked_runs_max + 1);
    let bounds = Bounds {
        accepted: Some(accepted),
        log: (log_generation_min > generation).then_some(log_generation_min),
    };

    let id_at_shutdown = restored.next_event_id;

    // Another cluster's database is refused if it has members or user events. Otherwise the run starts afresh, and
    // `begin_run` deletes the remaining data.
    check_cluster(&stored.cluster, cluster, &path, || {
        !restored.members.is_empty() || !restored.user_events.is_empty()
    })?;
    if stored.cluster != cluster {
        restored = Restored::default();
    }

    // The next event id has three states:
    // - `None`: the stored run did not shut down cleanly.
    // - `Some(NO_EVENT_ID)`: nothing crashed, but there is no id to continue from. Either no node has run yet, or a
    //   later run has left a mark, and has issued ids that the database does not know.
    // - Any other id: the log continues there. In the first two states it starts a new range instead.
    let is_stored_run_latest = marked <= stored.generation;
    let next_event_id = id_at_shutdown.map(|id| {
        if is_stored_run_latest {
            id
        } else {
            NO_EVENT_ID
        }
    });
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
        has_crashed: id_at_shutdown.is_none(),
        next_id_to_put_back: next_event_id,
        disk_full: None,
    })
}

/// Returns the error of a trial write if the disk is full. A trial is needed because SQLite's errors do not always name
/// a full disk, and the free space does not show a quota.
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
