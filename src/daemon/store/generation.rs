//! Chooses the generation for a new run: the Unix time in seconds, or the previous one plus one.
//!
//! A generation that the database cannot take is recorded in a *mark*, the name `generation-NUMBER` in the data
//! directory. A mark is a hard link to the lock file, so it needs no free block, and on most filesystems no inode.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::error::StoreError;
use super::lock::LOCK_FILE;
use crate::protocol::RELEASE_UNIX_SECONDS;

const MARK_PREFIX: &str = "generation-";

/// A stored generation up to this far ahead is attributed to a slow clock, which the protocol
/// tolerates. A larger lead suggests that the clock was wrong when it was stored.
const GENERATION_LEAD_SECONDS_MAX: u64 = 365 * 24 * 3600;

/// Returns the generation that follows `last` at Unix time `now`.
///
/// # Errors
/// Fails if `last` is implausibly far ahead of the clock.
pub(super) fn next_generation(last: u64, now: u64, path: &Path) -> Result<u64, StoreError> {
    let latest = if now < RELEASE_UNIX_SECONDS {
        // The clock has not been set, so only absurd values can be recognised.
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
pub(super) fn mark(dir: &Path, generation: u64) -> io::Result<()> {
    fs::hard_link(
        dir.join(LOCK_FILE),
        dir.join(format!("{MARK_PREFIX}{generation}")),
    )?;
    File::open(dir)?.sync_all()?;
    remove_marks(dir, generation.saturating_sub(1));
    Ok(())
}

/// The highest marked generation, or 0.
pub(super) fn highest_mark(dir: &Path) -> io::Result<u64> {
    let generations = marks(dir)?.into_iter().map(|(generation, _)| generation);
    Ok(generations.max().unwrap_or(0))
}

/// Removes the marks up to `last`. One that remains does no harm.
pub(super) fn remove_marks(dir: &Path, last: u64) {
    for (generation, path) in marks(dir).unwrap_or_default() {
        if generation <= last {
            let _ = fs::remove_file(path);
        }
    }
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
