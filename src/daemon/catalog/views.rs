//! Keeps the directory in step with the node's snapshots, and wakes the watchers of what changed.
//!
//! An update reads only the changed rows, unless members were added or removed or samples were
//! refreshed. Instances are decoded on demand, and every read first brings the directory up to date.

mod watcher;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::directory::{Directory, Topic};
use crate::member::{NodeName, ServiceIndex, Tags};
use crate::node::{
    Authority, Doubts, Interests, MemberView, Node, RowCursor, ServiceCache, Snapshot,
};

/// A snapshot with its directory. Read it through a [`ServiceTable`](super::table::ServiceTable).
///
/// Drop it before a long wait: while a view exists, an update has to copy the directory.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) snapshot: Arc<Snapshot>,
    pub(super) directory: Arc<Directory>,
    /// Whether the node answers lookups.
    pub(crate) is_serving: bool,
    /// Whether a list of all services would omit those of a restarting peer.
    #[cfg(feature = "daemon")]
    pub(crate) awaits_restarts: bool,
}

/// The source of views for one node.
#[derive(Default)]
pub(crate) struct Views {
    pub(crate) cache: ServiceCache,
    #[cfg(feature = "daemon")]
    pub(crate) consul_indexes: super::indexes::Indexes,
    /// `None` if the snapshots do not come from a [`Node`].
    interests: Option<Interests>,
    pub(crate) authority: Authority,
    state: Mutex<State>,
    /// Notified when the directory is updated. An agent that is never asked builds none.
    used: Notify,
}

#[derive(Default)]
struct State {
    /// The directory's snapshot. A strong reference would keep the publisher from reusing its rows.
    snapshot: Weak<Snapshot>,
    cursor: RowCursor,
    directory: Arc<Directory>,
    watchers: HashMap<Topic, watch::Sender<()>>,
    has_stopped: bool,
    /// The last time that a watcher was woken.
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
            interests: Some(node.interests.clone()),
            authority: node.authority.clone(),
            state: Mutex::new(state),
            ..Views::default()
        }
    }

    /// Returns the view of the snapshot from `load`, which runs under the lock so that the
    /// directory never goes back to an older snapshot.
    pub(crate) fn latest(&self, load: impl FnOnce() -> Arc<Snapshot>) -> View {
        let mut state = self.lock();
        let (snapshot, doubts) = self.authority.read(load);
        let is_serving = self.authority.may_answer(&snapshot);

        if !std::ptr::eq(state.snapshot.as_ptr(), Arc::as_ptr(&snapshot)) {
            state.snapshot = Arc::downgrade(&snapshot);
            let replaced = state.cursor.advance(&snapshot);
            let directory = Arc::make_mut(&mut state.directory);
            if let Some(rows) = self.authority.withdrawn(&snapshot) {
                directory.set_withdrawn(rows);
            }
            directory.doubts = doubts;
            directory.forgotten = self.authority.forgotten();
            let changed = directory.update(&snapshot.members, replaced, snapshot.index);
            let is_same_view =
                directory.set_authority(self.authority.may_deny(&snapshot), snapshot.index);

            let mut has_woken = false;
            let wake = |watchers: &watch::Sender<()>| {
                watchers.send_replace(());
                has_woken = true;
            };
            if is_serving && is_same_view {
                changed
                    .iter()
                    .filter_map(|topic| state.watchers.get(topic))
                    .for_each(wake);
            } else {
                state.watchers.values().for_each(wake);
            }
            if has_woken {
                state.woken_at = Some(Instant::now());
            }

            if !state.has_stopped {
                self.used.notify_one();
            }
        }

        View {
            #[cfg(feature = "daemon")]
            awaits_restarts: self.authority.awaits_restarts(&snapshot),
            snapshot,
            is_serving,
            directory: Arc::clone(&state.directory),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl View {
    pub(crate) fn doubts(&self) -> &Doubts {
        &self.directory.doubts
    }

    /// See [`Snapshot::known_members`].
    pub(crate) fn known_members(&self) -> impl Iterator<Item = &NodeName> {
        self.snapshot.known_members(&self.directory.forgotten)
    }

    /// Every member with its tags and services.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&MemberView, &Tags, &ServiceIndex)> {
        let members = self.snapshot.members.iter().zip(&self.directory.rows);
        members.map(|(member, row)| (member, &*row.tags, &*row.services))
    }
}
