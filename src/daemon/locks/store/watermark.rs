//! Detects a database that has lost commits. SQLite silently drops a missing or damaged WAL.
//!
//! `locks.commits` repeats the voter's id and its number of commits. It is written after a commit
//! and never synced, so it can lag behind an intact database, but it is never ahead of one.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::daemon::locks::group::VoterId;

pub(super) struct Watermark(File);

impl Watermark {
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(dir.join("locks.commits"))
            .map(Watermark)
    }

    pub(super) fn is_ahead_of(&self, voter: VoterId, commits: u64) -> bool {
        let mut words = [[0; 8]; 2];
        let is_complete = self.0.read_exact_at(words.as_flattened_mut(), 0).is_ok();
        let [id, count] = words.map(u64::from_be_bytes);
        is_complete && id == voter && count > commits
    }

    /// Ignores errors, which only make the mark lag.
    pub(super) fn advance(&self, voter: VoterId, commits: u64) {
        let _ = self
            .0
            .write_all_at([voter, commits].map(u64::to_be_bytes).as_flattened(), 0);
    }
}
