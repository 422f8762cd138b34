//! Detects a database that has lost commits. SQLite silently drops a missing or damaged WAL.
//!
//! A small file repeats the id of the database's owner and a count of its progress. It is written after a commit
//! and never synced, so it can lag behind an intact database, but it is never ahead of one.
//!
//! A *voter*, a member that stores the state of the optional locks, commits nothing more after an error. It then
//! *seals* the count by writing a second copy of it, which says that the count is exact and does not lag. If the next
//! start finds the end of the WAL unreadable, it can thus tell whether that end held a commit or only a failed append.

#![cfg_attr(not(feature = "locks"), allow(dead_code))]

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The file has three big-endian words: the owner's id, the count, and the seal (the count again, or 0).
pub(crate) struct Watermark(File);

impl Watermark {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map(Watermark)
    }

    /// Whether the database of `owner`, whose own count is `commits`, has lost some.
    pub(crate) fn is_ahead_of(&self, owner: u64, commits: u64) -> bool {
        self.read()
            .is_some_and(|[id, count]| id == owner && count > commits)
    }

    pub(crate) fn has_progress(&self) -> bool {
        self.read().is_some_and(|[_, count]| count > 0)
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.read()
            .is_some_and(|[_, count, copy]| count != 0 && copy == count)
    }

    /// Removes any seal from the disk. This must precede the next commit.
    pub(crate) fn reopen(&self, owner: u64, commits: u64) -> io::Result<()> {
        self.write([owner, commits, 0])?;
        self.0.sync_all()
    }

    /// Records a commit. Errors are ignored, because they only make the count lag.
    pub(crate) fn advance(&self, owner: u64, commits: u64) {
        let _ = self.write([owner, commits, 0]);
    }

    /// Records that the count is exact. Errors are ignored, because without a seal the next start assumes the worst.
    pub(crate) fn seal(&self, owner: u64, commits: u64) {
        let _ = self.write([owner, commits, commits]);
    }

    /// Reads the first `N` words.
    fn read<const N: usize>(&self) -> Option<[u64; N]> {
        let mut words = [[0; 8]; N];
        self.0.read_exact_at(words.as_flattened_mut(), 0).ok()?;
        Some(words.map(u64::from_be_bytes))
    }

    fn write(&self, words: [u64; 3]) -> io::Result<()> {
        self.0
            .write_all_at(words.map(u64::to_be_bytes).as_flattened(), 0)
    }
}
