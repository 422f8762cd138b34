//! The files of a database: the main file, the write-ahead log (WAL) and the WAL index.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The device and inode numbers of the files that a connection has open: the main file, the WAL and the WAL index.
///
/// SQLite keeps committing to a deleted file without any error, so the writer compares these with
/// the data directory before each transaction.
#[derive(Default)]
pub(crate) struct OpenFiles([Option<(u64, u64)>; 3]);

/// Whether the open files are still the ones in the data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FileState {
    Intact,
    /// At least one file was deleted or renamed.
    Deleted,
    /// Another file has taken the name of the main file.
    Replaced,
}

impl OpenFiles {
    /// Records the files of the database that was just opened at `path`.
    pub(crate) fn at(path: &Path) -> Self {
        OpenFiles(all(path).map(|file| {
            let metadata = fs::metadata(file).ok()?;
            Some((metadata.dev(), metadata.ino()))
        }))
    }

    /// Compares the recorded files with those now at `path`.
    pub(crate) fn state(&self, path: &Path) -> FileState {
        let OpenFiles(open) = self;
        let OpenFiles(current) = Self::at(path);
        if *open == current {
            FileState::Intact
        } else if current[0].is_some() && current[0] != open[0] {
            FileState::Replaced
        } else {
            FileState::Deleted
        }
    }
}

/// Renames the files of a damaged database, and returns the new path. The main file goes first: if an interruption
/// left it behind without its WAL, it would look intact.
pub(crate) fn move_aside(path: &Path) -> io::Result<PathBuf> {
    let moved = unused_name(path, "damaged");
    for (from, to) in all(path).into_iter().zip(all(&moved)) {
        ignore_missing(fs::rename(from, to))?;
    }
    Ok(moved)
}

/// Creates an empty file whose name records that a `part` of the database was lost, such as `-wal`.
pub(crate) fn record_damage(path: &Path, part: &str) -> io::Result<()> {
    fs::write(unused_name(&with_suffix(path, part), "damaged"), "")
}

/// Renames a WAL that an earlier database left at `path`. SQLite cannot tell which database a WAL
/// belongs to, and would corrupt the next one with it. The WAL is kept because it holds the last
/// commits of a database that may only have been moved.
pub(crate) fn move_stale_wal(path: &Path) -> io::Result<()> {
    let [_, wal, index] = all(path);
    if wal.try_exists()? {
        let [_, moved, _] = all(&unused_name(path, "stale"));
        fs::rename(wal, &moved)?;
        tracing::warn!(moved_to = %moved.display(), "moved aside the write-ahead log of a previous database");
    }
    ignore_missing(fs::remove_file(index))
}

/// Removes group and world access from the database's files.
pub(crate) fn restrict_permissions(path: &Path) {
    for file in all(path) {
        crate::system::files::restrict_permissions(&file);
    }
}

/// A name for moving the database aside that none of its three files has.
fn unused_name(path: &Path, label: &str) -> PathBuf {
    let is_taken = |name: &Path| all(name).iter().any(|file| file.exists());
    crate::system::files::unused_name(path, label, is_taken)
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Returns the paths of the main file, the WAL and the WAL index.
pub(crate) fn all(path: &Path) -> [PathBuf; 3] {
    ["", "-wal", "-shm"].map(|suffix| with_suffix(path, suffix))
}

pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name: OsString = path.into();
    name.push(suffix);
    name.into()
}
