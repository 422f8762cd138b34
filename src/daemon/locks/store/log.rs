//! Stores the Raft log and vote in SQLite, for openraft.
//!
//! Entries are removed at both ends: *truncating* drops the newest, which conflict with the leader's log, and *purging*
//! drops the oldest, which a snapshot has replaced.

use std::collections::BTreeMap;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::{Arc, Mutex};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogIdOptionExt, LogState, RaftLogReader};
use rusqlite::{Connection, Params};

use super::checksums;
use super::checksums::LOG_ROWS;
use super::database::{Database, get, put};
use super::error::DatabaseError;
use super::machine::Machine;
use crate::daemon::locks::format::{Entry, EntryData, LogId, LogIdData, Types, Vote, VoteData};
use crate::util::mutex::locked;

const VOTE_KEY: &str = "vote";
/// The key under which the id of the last purged entry is stored.
const PURGED_KEY: &str = "purged";
/// Raft usually reads back only the last few entries. Older ones come from the database.
const CACHED_ENTRIES: usize = 32;

#[derive(Clone)]
pub(crate) struct Log {
    database: Database,
    /// The latest durable entries, which Raft reads back to replicate and apply them.
    tail: Arc<Mutex<BTreeMap<u64, Entry>>>,
    /// The last vote that was saved in this run, which Raft reads back for every replicated entry.
    vote: Arc<Mutex<Option<Vote>>>,
    /// The state machine for whose snapshots a purge waits.
    snapshots: Option<Machine>,
}

impl Log {
    pub(crate) fn new(database: Database) -> Self {
        Log {
            database,
            tail: Arc::default(),
            vote: Arc::default(),
            snapshots: None,
        }
    }

    /// Delays each purge until `machine` has stored a snapshot that covers it. openraft purges
    /// while a received snapshot is still being installed, and a crash then would lose both.
    pub(crate) fn purging_after(self, machine: Machine) -> Self {
        Log {
            snapshots: Some(machine),
            ..self
        }
    }

    /// The entries in `range`, if the cache has all of them.
    fn cached(&self, range: Range<u64>) -> Option<Vec<Entry>> {
        let tail = locked(&self.tail);
        range.map(|index| tail.get(&index).cloned()).collect()
    }
}

/// Converts a log index to SQLite's signed integer. Only the open end of a range is too large for that.
fn position(index: u64) -> i64 {
    i64::try_from(index).unwrap_or(i64::MAX)
}

fn select(
    db: &Connection,
    clauses: &str,
    parameters: impl Params,
) -> Result<Vec<Entry>, DatabaseError> {
    db.prepare_cached(&format!("{LOG_ROWS} {clauses}"))?
        .query_and_then(parameters, |row| {
            checksums::decode::<EntryData>(row).map(Entry::from)
        })?
        .collect()
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let start = match range.start_bound() {
            Bound::Included(&index) => index,
            Bound::Excluded(&index) => index.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(&index) => index.saturating_add(1),
            Bound::Excluded(&index) => index,
            Bound::Unbounded => u64::MAX,
        };
        if let Some(entries) = self.cached(start..end) {
            return Ok(entries);
        }
        let clauses = "WHERE position >= ?1 AND position < ?2 ORDER BY position";
        let read = move |db: &Connection| select(db, clauses, [start, end].map(position));
        Ok(self.database.run(read).await?)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        if let Some(vote) = *locked(&self.vote) {
            return Ok(Some(vote));
        }
        let stored = self.database.run(|db| get::<VoteData>(db, VOTE_KEY));
        Ok(stored.await?.map(Into::into))
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let read = |db: &Connection| {
            let purged = get::<LogIdData>(db, PURGED_KEY)?.map(LogId::from);
            let last = select(db, "ORDER BY position DESC LIMIT 1", [])?;
            Ok(LogState {
                last_purged_log_id: purged,
                last_log_id: last.first().map(|entry| entry.log_id).or(purged),
            })
        };
        Ok(self.database.run(read).await?)
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let data = VoteData::from(*vote);
        self.database
            .run(move |db| put(db, VOTE_KEY, &data))
            .await?;
        *locked(&self.vote) = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let write = move |db: &Connection| {
            let mut insert = db.prepare_cached("REPLACE INTO log VALUES (?1, ?2)")?;
            for entry in &entries {
                let json = serde_json::to_string(&EntryData::from(entry.clone()))?;
                insert.execute((position(entry.log_id.index), &json))?;
                checksums::record(db, position(entry.log_id.index), json.as_bytes())?;
            }
            Ok(entries)
        };
        let entries = self.database.run(write).await?;
        let mut tail = locked(&self.tail);
        tail.extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));
        while tail.len() > CACHED_ENTRIES {
            tail.pop_first();
        }
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        locked(&self.tail).clear();
        let delete = move |db: &Connection| {
            db.execute(
                "DELETE FROM log WHERE position >= ?1",
                [position(last.next_index())],
            )?;
            Ok(())
        };
        Ok(self.database.run(delete).await?)
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        if let Some(machine) = &self.snapshots {
            machine.await_snapshot(last.index).await?;
        }
        locked(&self.tail).clear();
        let delete = move |db: &Connection| {
            db.execute(
                "DELETE FROM log WHERE position <= ?1",
                [position(last.index)],
            )?;
            put(db, PURGED_KEY, &LogIdData::from(last))
        };
        Ok(self.database.run(delete).await?)
    }
}
