//! Keeps the directory in step with the node's snapshots, and wakes the watchers of what changed.
//!
//! A snapshot is an immutable copy of the member table, and the directory indexes its services. A *watcher* is a
//! blocking query, which waits for a change of one *topic*, such as a service.
//!
//! An update reads only the changed members, unless members were added or removed or their measurements were
//! refreshed. Instances are decoded on demand, and every read first brings the directory up to date.

mod watcher;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::directory::{Directory, Topic};
use crate::member::{ServiceIndex, Tags};
use crate::node::{Interests, MemberView, Node, RowCursor, ServiceCache, Snapshot};

/// A snapshot with its directory. Read it through a [`ServiceTable`](super::table::ServiceTable).
///
/// Drop it before a long wait: while a view exists, an update has to copy the directory.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) snapshot: Arc<Snapshot>,
    pub(super) directory: Arc<Directory>,
}

/// The source of views for one node.
pub(crate) struct Views {
    /// The latest services of each member, which the node has already read from their metadata.
    pub(crate) cache: ServiceCache,
    /// The values of `X-Consul-Index` that this agent has sent.
    pub(crate) consul_indexes: super::indexes::Indexes,
    /// Tells the node which changes the watchers are waiting for.
    interests: Interests,
    state: Mutex<State>,
    /// Starts the task `follow`, which keeps the directory up to date, at the first read. An agent that is never asked
    /// thus builds no directory.
    used: Notify,
}

#[derive(Default)]
struct State {
    /// The snapshot that the directory describes. A strong reference would keep the node from reusing its memory.
    snapshot: Weak<Snapshot>,
    /// Finds the members that have changed since that snapshot.
    cursor: RowCursor,
    directory: Arc<Directory>,
    watchers: HashMap<Topic, watch::Sender<()>>,
    /// Whether the node has stopped, so that no more changes will come.
    has_stopped: bool,
    /// The last time that a watcher was woken. A leaving agent gives that client time to read the catalog again.
    woken_at: Option<Instant>,
}

impl Views {
    /// With `keep_suspects`, discovery treats suspect members as alive.
    pub(crate) fn new(keep_suspects: bool, node: &Node) -> Self {
        let state = State {
            cursor: node.history.cursor(),
            directory: Arc::new(Directory::empty(keep_suspects, node.services.clone())),
            ..State::default()
        };
        Views {
            cache: node.services.clone(),
            consul_indexes: Default::default(),
            interests: node.interests.clone(),
            state: Mutex::new(state),
            used: Notify::new(),
        }
    }

    /// Returns the view of the latest snapshot of `node`.
    pub(crate) fn latest(&self, node: &Node) -> View {
        // The snapshot is loaded under the lock, so that the directory never goes back to an older one.
        let mut state = self.lock();
        let snapshot = node.snapshot();

        if !std::ptr::eq(state.snapshot.as_ptr(), Arc::as_ptr(&snapshot)) {
            state.advance(&snapshot);
            if !state.has_stopped {
                self.used.notify_one();
            }
        }
        View {
            snapshot,
            directory: Arc::clone(&state.directory),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Brings the directory up to `snapshot`, and wakes the watchers of what changed.
    fn advance(&mut self, snapshot: &Arc<Snapshot>) {
        self.snapshot = Arc::downgrade(snapshot);
        let replaced = self.cursor.advance(snapshot);
        let directory = Arc::make_mut(&mut self.directory);
        // While this node leaves, lookups fall back on the instances that its leave has removed.
        if let Some(rows) = snapshot.rows_before_leave() {
            directory.set_withdrawn(rows);
        }
        directory.doubts = Arc::clone(&snapshot.authority.doubts);
        let changed = directory.update(&snapshot.members, replaced, snapshot.index);
        // `may_deny` means that the table is complete enough to say that a service does not exist.
        let is_same_completeness = directory.set_authority(snapshot.may_deny(), snapshot.index);

        let mut has_woken = false;
        let wake = |watchers: &watch::Sender<()>| {
            watchers.send_replace(());
            has_woken = true;
        };
        // If the node cannot answer, or its table has become complete or incomplete, any query's result may change.
        if snapshot.may_answer() && is_same_completeness {
            changed
                .iter()
                .filter_map(|topic| self.watchers.get(topic))
                .for_each(wake);
        } else {
            self.watchers.values().for_each(wake);
        }
        if has_woken {
            self.woken_at = Some(Instant::now());
        }
    }
}

impl View {
    /// The view of a built snapshot.
    #[cfg(test)]
    pub(crate) fn of(snapshot: &Snapshot) -> Self {
        let snapshot = Arc::new(snapshot.clone());
        let mut state = State::default();
        state.advance(&snapshot);
        View {
            snapshot,
            directory: state.directory,
        }
    }

    /// Every member with its tags and services.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&MemberView, &Tags, &ServiceIndex)> {
        let members = self.snapshot.members.iter().zip(&self.directory.rows);
        members.map(|(member, row)| (member, &*row.tags, &*row.services))
    }

    /// Like [`members`](Self::members), but only those with an instance of `service`, if one is given.
    pub(crate) fn members_of<'a>(
        &'a self,
        service: Option<&str>,
    ) -> impl Iterator<Item = (&'a MemberView, &'a Tags, &'a ServiceIndex)> + use<'a> {
        let providers = &self.directory.providers;
        let providers = service.and_then(|name| providers.get(&name.to_ascii_lowercase()));
        let listed = providers.into_iter().flatten().map(|&position| {
            let row = &self.directory.rows[position];
            (&self.snapshot.members[position], &*row.tags, &*row.services)
        });
        let all = service.is_none().then(|| self.members());
        listed.chain(all.into_iter().flatten())
    }

    /// The `X-Consul-Index` of the last change of `topic`.
    pub(crate) fn consul_index(&self, topic: Topic) -> u64 {
        super::indexes::EPOCH + self.directory.last_change(topic).time
    }
}
