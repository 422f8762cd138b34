//! The lock table in memory, and its snapshots. After a restart, Raft applies the log again from
//! the stored snapshot.

use std::collections::BTreeSet;
use std::io::Cursor;
use std::sync::{Arc, Mutex, MutexGuard};

use openraft::storage::RaftStateMachine;
use openraft::{EntryPayload, LogIdOptionExt, RaftSnapshotBuilder, Snapshot, StorageError};
use rusqlite::Connection;
use tokio::sync::Notify;

use super::database::{Database, DatabaseError, get, put};
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::format::{
    Entry, LogId, SnapshotHeader, SnapshotMeta, StoredMembership, Types,
};
use crate::daemon::locks::group::VoterId;
use crate::daemon::locks::table::{Outcome, Table};
use crate::daemon::mutex::locked;

const HEADER_KEY: &str = "snapshot";
const TABLE_KEY: &str = "table";

type Stored<T> = Result<T, StorageError<VoterId>>;
type SnapshotData = Box<Cursor<Vec<u8>>>;

#[derive(Default)]
pub(in crate::daemon::locks) struct State {
    pub(in crate::daemon::locks) applied: Option<LogId>,
    pub(in crate::daemon::locks) membership: StoredMembership,
    pub(in crate::daemon::locks) table: Table,
    /// The member names of all voters since the snapshot that was loaded.
    pub(in crate::daemon::locks) past_voters: BTreeSet<String>,
    /// The last index in the stored snapshot.
    stored: Option<u64>,
}

#[derive(Clone)]
pub(in crate::daemon::locks) struct Machine {
    database: Database,
    state: Arc<Mutex<State>>,
    changed: Arc<Notify>,
}

impl Machine {
    pub(in crate::daemon::locks) async fn load(database: Database) -> Result<Self, LockError> {
        let snapshot = database.run(read_snapshot).await?;
        let machine = Machine {
            database,
            state: Arc::default(),
            changed: Arc::default(),
        };
        if let Some((meta, table)) = snapshot {
            machine.restore(&meta, table);
        }
        Ok(machine)
    }

    pub(in crate::daemon::locks) fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }

    pub(in crate::daemon::locks) async fn wait_until(&self, condition: impl Fn(&State) -> bool) {
        loop {
            let changed = self.changed.notified();
            if condition(&self.state()) {
                return;
            }
            changed.await;
        }
    }

    /// Makes [`Machine::wait_until`] check conditions that also depend on other data.
    pub(in crate::daemon::locks) fn wake(&self) {
        self.changed.notify_waiters();
    }

    /// Waits until a stored snapshot includes `index`.
    pub(super) async fn await_snapshot(&self, index: u64) -> Result<(), LockError> {
        self.wait_until(|state| state.stored >= Some(index) || self.database.check().is_err())
            .await;
        self.database.check()
    }

    fn restore(&self, meta: &SnapshotMeta, table: Table) {
        *self.state() = State {
            applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
            table,
            past_voters: BTreeSet::new(),
            stored: meta.last_log_id.index(),
        };
        self.changed.notify_waiters();
    }

    /// Stores a snapshot, unless a later one was installed while this one was being built.
    async fn store(&self, meta: &SnapshotMeta, json: Vec<u8>) -> Result<Table, LockError> {
        let (header, last) = (SnapshotHeader::from(meta), meta.last_log_id);
        let write = move |db: &Connection| {
            let table: Table = serde_json::from_slice(&json)?;
            if read_meta(db)?.is_none_or(|stored| stored.last_log_id <= last) {
                put(db, HEADER_KEY, &header)?;
                put(db, TABLE_KEY, &table)?;
            }
            Ok(table)
        };
        let result = self.database.run(write).await;
        if result.is_ok() {
            let mut state = self.state();
            state.stored = state.stored.max(last.index());
        }
        self.changed.notify_waiters();
        result
    }
}

fn read_meta(db: &Connection) -> Result<Option<SnapshotMeta>, DatabaseError> {
    Ok(get::<SnapshotHeader>(db, HEADER_KEY)?.map(Into::into))
}

fn read_snapshot(db: &Connection) -> Result<Option<(SnapshotMeta, Table)>, DatabaseError> {
    Ok(read_meta(db)?.zip(get(db, TABLE_KEY)?))
}

fn encode(meta: SnapshotMeta, table: &Table) -> Result<Snapshot<Types>, LockError> {
    let json = serde_json::to_vec(table).map_err(DatabaseError::from)?;
    Ok(Snapshot {
        meta,
        snapshot: Box::new(Cursor::new(json)),
    })
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        let built = {
            let state = self.state();
            let meta = SnapshotMeta {
                last_log_id: state.applied,
                last_membership: state.membership.clone(),
                snapshot_id: format!("{:x}-{}", self.database.voter, state.applied.next_index()),
            };
            encode(meta, &state.table)?
        };
        self.store(&built.meta, built.snapshot.get_ref().clone())
            .await?;
        Ok(built)
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Stored<(Option<LogId>, StoredMembership)> {
        let state = self.state();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Stored<Vec<Vec<Outcome>>>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        let mut state = self.state();
        let apply = |entry: Entry| {
            state.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => Vec::new(),
                EntryPayload::Normal(commands) => commands
                    .into_iter()
                    .map(|command| state.table.apply(command))
                    .collect(),
                EntryPayload::Membership(membership) => {
                    let names = membership
                        .voter_ids()
                        .filter_map(|id| membership.get_node(&id));
                    state.past_voters.extend(names.cloned());
                    state.membership = StoredMembership::new(Some(entry.log_id), membership);
                    Vec::new()
                }
            }
        };
        let outcomes = entries.into_iter().map(apply).collect();
        self.changed.notify_waiters();
        Ok(outcomes)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<SnapshotData> {
        Ok(Box::default())
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: SnapshotData) -> Stored<()> {
        let table = self.store(meta, data.into_inner()).await?;
        self.restore(meta, table);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        let stored = self.database.run(read_snapshot).await?;
        Ok(stored
            .map(|(meta, table)| encode(meta, &table))
            .transpose()?)
    }
}
