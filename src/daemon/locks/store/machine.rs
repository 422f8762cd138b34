//! Raft's state machine: the lock table in memory, and its snapshots. After a restart, Raft applies the log again from
//! the stored snapshot.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::hash::{DefaultHasher, Hasher};
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};

use futures_core::Stream;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, LogIdOptionExt, RaftSnapshotBuilder};
use rusqlite::Connection;
use tokio::sync::Notify;

use super::database::{Database, get, put};
use super::error::DatabaseError;
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::format::{
    Commands, Entry, LogId, Snapshot, SnapshotHeader, SnapshotMeta, StoredMembership, Types,
};
use crate::daemon::locks::table::{Command, Outcome, Table};
use crate::util::mutex::locked;

const HEADER_KEY: &str = "snapshot";
const TABLE_KEY: &str = "table";
/// Locks are hashed to this many signals, so that a change rarely wakes the waiters of another lock.
const LOCK_SIGNALS: usize = 256;

#[derive(Default)]
pub(crate) struct State {
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: StoredMembership,
    pub(crate) table: Table,
    /// The member names of all voters (Raft's voting nodes) in the entries applied since a snapshot was last restored.
    /// If `rumord voters replace` names a member that is no voter, these tell a repeated command from a mistyped name.
    pub(crate) past_voters: BTreeSet<String>,
    /// The last index in the stored snapshot.
    stored: Option<u64>,
}

#[derive(Clone)]
pub(crate) struct Machine {
    database: Database,
    state: Arc<Mutex<State>>,
    /// Signals every change of the state.
    changed: Arc<Notify>,
    /// Signals that a lock may have changed hands, by the hash of its name.
    holder_changed: Arc<[Notify]>,
}

impl Machine {
    pub(crate) async fn load(database: Database) -> Result<Self, LockError> {
        let snapshot = database.run(read_snapshot).await?;
        let machine = Machine {
            database,
            state: Arc::default(),
            changed: Arc::default(),
            holder_changed: (0..LOCK_SIGNALS).map(|_| Notify::new()).collect(),
        };
        if let Some((meta, table)) = snapshot {
            machine.restore(&meta, table);
        }
        Ok(machine)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }

    pub(crate) async fn wait_until(&self, condition: impl Fn(&State) -> bool) {
        self.wait_on(&self.changed, condition).await;
    }

    /// Like [`Machine::wait_until`], for a `condition` on who holds the lock `name`.
    pub(crate) async fn wait_for_lock(&self, name: &str, condition: impl Fn(&State) -> bool) {
        self.wait_on(self.signal_of(name), condition).await;
    }

    async fn wait_on(&self, signal: &Notify, condition: impl Fn(&State) -> bool) {
        loop {
            // Subscribing before the check ensures that no change is missed.
            let changed = signal.notified();
            if condition(&self.state()) {
                return;
            }
            changed.await;
        }
    }

    /// Makes [`Machine::wait_for_lock`] check the conditions on `name`.
    pub(crate) fn wake(&self, name: &str) {
        self.signal_of(name).notify_waiters();
    }

    fn signal_of(&self, name: &str) -> &Notify {
        let mut hasher = DefaultHasher::new();
        hasher.write(name.as_bytes());
        &self.holder_changed[hasher.finish() as usize % LOCK_SIGNALS]
    }

    pub(in crate::daemon::locks) fn apply_entry(&self, entry: Entry) -> Vec<Outcome> {
        let mut state = self.state();
        state.applied = Some(entry.log_id);
        let outcomes = match entry.payload {
            EntryPayload::Blank => Vec::new(),
            EntryPayload::Normal(Commands(commands)) => commands
                .into_iter()
                .map(|command| self.apply_command(&mut state, command))
                .collect(),
            EntryPayload::Membership(membership) => {
                let names = membership
                    .voter_ids()
                    .filter_map(|id| membership.get_node(&id));
                state.past_voters.extend(names.cloned());
                state.membership = StoredMembership::new(Some(entry.log_id), membership);
                Vec::new()
            }
        };
        self.changed.notify_waiters();
        outcomes
    }

    /// Waking the waiters before the change is safe, because they cannot look at the state until the caller unlocks it.
    fn apply_command(&self, state: &mut State, command: Command) -> Outcome {
        match &command {
            Command::Acquire(claim) => self.wake(&claim.name),
            Command::Release { name, .. } | Command::Expire { name, .. } => self.wake(name),
            // These change no holder.
            Command::Open { .. } | Command::Renew { .. } => {}
        }
        state.table.apply(command)
    }

    /// Waits until a stored snapshot includes `index`, or until the database has failed and none ever will.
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
        self.holder_changed.iter().for_each(Notify::notify_waiters);
    }

    /// Stores a snapshot, unless a later one was installed while this one was being built. Returns the table that
    /// `json` encodes.
    async fn store(&self, meta: &SnapshotMeta, json: Vec<u8>) -> Result<Table, LockError> {
        let header = SnapshotHeader::new(self.database.voter, meta);
        let last = meta.last_log_id;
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
        // `await_snapshot` must learn of a failure too.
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

fn encode(meta: SnapshotMeta, table: &Table) -> io::Result<Snapshot> {
    let snapshot = serde_json::to_vec(table)?;
    Ok(Snapshot { meta, snapshot })
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let built = {
            let state = self.state();
            let meta = SnapshotMeta {
                last_log_id: state.applied,
                last_membership: state.membership.clone(),
            };
            encode(meta, &state.table)?
        };
        self.store(&built.meta, built.snapshot.clone()).await?;
        Ok(built)
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let state = self.state();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some(next) = poll_fn(|cx| Pin::new(&mut entries).poll_next(cx)).await {
            let (entry, responder) = next?;
            let outcomes = self.apply_entry(entry);
            // Only an entry that this node has proposed has a caller waiting for it.
            if let Some(responder) = responder {
                responder.send(outcomes);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, json: Vec<u8>) -> io::Result<()> {
        let table = self.store(meta, json).await?;
        self.restore(meta, table);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let stored = self.database.run(read_snapshot).await?;
        stored.map(|(meta, table)| encode(meta, &table)).transpose()
    }
}
