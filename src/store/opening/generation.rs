//! Chooses the *generation*, the number by which peers tell a new run of this node from its earlier ones. It is the
//! Unix time in seconds, or the previous generation plus one if that is higher.
//!
//! Members refuse a generation that is over a day ahead of their clocks. Under that rule alone, one start with a clock
//! that is a week ahead would keep the host out of its cluster for days after the clock is corrected. A run therefore
//! *goes back* below the previous generation if members would refuse that one, and none has *accepted* it by admitting
//! or probing the node. The run stays above every accepted generation, and above every one that numbers a stored
//! event, so it first [renumbers](super::renumbering) its own events.
//!
//! The agent can crash after a member has accepted its generation, but before it has recorded that. If the next run
//! then goes back, the members make it raise its generation, as they do for a host that has lost its data.
//!
//! A generation that the database cannot take is recorded in a *mark*, the name `generation-NUMBER` in the data
//! directory. A mark is a hard link to the lock file, so it needs no free block, and on most filesystems no inode.
//! The directory may have no room for another name, which on XFS happens with about eight files. The mark then
//! overwrites the lock file's contents, whose block an earlier run has allocated. A run that has to use a mark never
//! goes back, and a marked generation counts as accepted.
//!
//! A clock that is behind does not prevent a join. If a generation that must be kept is over a year ahead, the agent
//! does not start, unless its clock has not been set yet.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::protocol::{GENERATION_AHEAD_MAX, RELEASE_UNIX_SECONDS};
use crate::store::database::lock::LOCK_FILE;
use crate::store::error::StoreError;

const MARK_PREFIX: &str = "generation-";

/// A stored generation up to this far ahead is attributed to a slow clock, which the protocol
/// tolerates. A larger lead suggests that the clock was wrong when it was stored.
const GENERATION_LEAD_SECONDS_MAX: u64 = 365 * 24 * 3600;

/// Whether members would refuse the generation after `last` at Unix time `now`.
pub(super) fn is_refused(last: u64, now: u64) -> bool {
    last >= now.saturating_add(GENERATION_AHEAD_MAX)
}

/// Returns the generation that a run at Unix time `now` must exceed: `previous`, or else `floor` if the run goes back.
/// `floor` is the highest generation that was accepted or numbers a stored event.
pub(super) fn to_exceed(previous: u64, floor: u64, now: u64) -> u64 {
    // The clock itself is wrong if it shows a time before this release, or if even the floor seems too far ahead.
    // `previous` may then be right, and is kept.
    let is_clock_plausible = now >= RELEASE_UNIX_SECONDS && !is_refused(floor, now);
    if is_clock_plausible && is_refused(previous, now) {
        floor
    } else {
        previous
    }
}

/// Returns the generation that follows `last` at Unix time `now`.
///
/// # Errors
/// Fails if `last` is implausibly far ahead of the clock.
pub(crate) fn next_generation(last: u64, now: u64, path: &Path) -> Result<u64, StoreError> {
    let latest = if now < RELEASE_UNIX_SECONDS {
        // The clock has not been set, so only absurd values can be recognised: those after the year 2106.
        u32::MAX.into()
    } else {
        now.saturating_add(GENERATION_LEAD_SECONDS_MAX)
    };
    if last > latest {
        return Err(StoreError::Poisoned {
            path: path.into(),
            generation: last,
            ahead_days: (last - now) / (24 * 3600),
        });
    }
    Ok(now.max(last.saturating_add(1)))
}

/// Records `generation` durably, in place of any lower one.
pub(crate) fn mark(dir: &Path, generation: u64) -> io::Result<()> {
    let name = format!("{MARK_PREFIX}{generation}");
    match fs::hard_link(dir.join(LOCK_FILE), dir.join(name)) {
        Ok(()) => File::open(dir)?.sync_all()?,
        Err(_) => write_lock_file(dir, generation)?,
    }
    remove_marks(dir, generation.saturating_sub(1));
    Ok(())
}

/// The highest marked generation, or 0.
pub(super) fn highest_mark(dir: &Path) -> io::Result<u64> {
    let generations = marks(dir)?.into_iter().map(|(generation, _)| generation);
    Ok(generations.chain(read_lock_file(dir)).max().unwrap_or(0))
}

/// Removes the marks up to `last`. One that remains does no harm.
pub(crate) fn remove_marks(dir: &Path, last: u64) {
    for (generation, path) in marks(dir).unwrap_or_default() {
        if generation <= last {
            let _ = fs::remove_file(path);
        }
    }

    // Clear a mark in the lock file too, where 0 stands for none. A new lock file is empty, and writing the 0 allocates
    // the block that a later mark may need.
    if read_lock_file(dir).is_none_or(|marked| (1..=last).contains(&marked)) {
        let _ = write_lock_file(dir, 0);
    }
}

fn read_lock_file(dir: &Path) -> Option<u64> {
    let bytes = fs::read(dir.join(LOCK_FILE)).ok()?;
    Some(u64::from_be_bytes(bytes.try_into().ok()?))
}

fn write_lock_file(dir: &Path, generation: u64) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(dir.join(LOCK_FILE))?;
    file.write_all_at(&generation.to_be_bytes(), 0)?;
    file.sync_data()
}

fn marks(dir: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut marks = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let number = name
            .to_str()
            .and_then(|name| name.strip_prefix(MARK_PREFIX));
        if let Some(Ok(generation)) = number.map(str::parse) {
            marks.push((generation, entry.path()));
        }
    }
    Ok(marks)
}
