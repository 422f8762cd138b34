//! Keeps the directory in step with the node's snapshots, and wakes the watchers of what changed.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::sync::{Notify, watch};

use super::directory::{Directory, Scope};
use crate::member::{PackedServices, Tags};
use crate::node::{MemberView, Readiness, ServiceCache, Snapshot};

/// A snapshot with its directory. Read it through a [`Catalog`](super::catalog::Catalog).
///
/// Drop it before a long wait: while a view exists, an update has to copy the directory.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) snapshot: Arc<Snapshot>,
    pub(super) directory: Arc<Directory>,
}

/// The source of views for one node.
#[derive(Default)]
pub(crate) struct Views {
    state: Mutex<State>,
    /// Notified when the directory is updated. An agent that is never asked builds none.
    used: Notify,
}

#[derive(Default)]
struct State {
    /// The directory's snapshot. A strong reference would keep the publisher from reusing its rows.
    snapshot: Weak<Snapshot>,
    directory: Arc<Directory>,
    watchers: HashMap<Scope, watch::Sender<()>>,
    has_stopped: bool,
}

/// A subscription to the changes of one scope.
pub(crate) struct Watcher<'a> {
    views: &'a Views,
    scope: Scope,
    /// `None` if the node had already stopped.
    changes: Option<watch::Receiver<()>>,
}

impl Views {
    /// With `keep_suspects`, discovery treats suspect members as alive.
    pub(crate) fn new(keep_suspects: bool, cache: ServiceCache) -> Self {
        let views = Self::default();
        views.lock().directory = Arc::new(Directory::empty(keep_suspects, cache));
        views
    }

    /// Returns the view of the snapshot from `load`, which runs under the lock so that the
    /// directory never goes back to an older snapshot.
    pub(crate) fn latest(&self, load: impl FnOnce() -> Arc<Snapshot>) -> View {
        let mut state = self.lock();
        let snapshot = load();
        if !std::ptr::eq(state.snapshot.as_ptr(), Arc::as_ptr(&snapshot)) {
            state.snapshot = Arc::downgrade(&snapshot);
            let changed =
                Arc::make_mut(&mut state.directory).update(&snapshot.members, snapshot.index);
            let wake = |watchers: &watch::Sender<()>| watchers.send_replace(());
            if is_complete(&snapshot) {
                changed
                    .iter()
                    .filter_map(|scope| state.watchers.get(scope))
                    .for_each(wake);
            } else {
                state.watchers.values().for_each(wake);
            }
            self.used.notify_one();
        }
        View {
            snapshot,
            directory: Arc::clone(&state.directory),
        }
    }

    /// Applies every change from the first use of the directory until the node stops. This wakes
    /// the watchers, and releases outdated metadata.
    pub(crate) async fn follow(
        &self,
        load: impl Fn() -> Arc<Snapshot>,
        subscribe: impl FnOnce() -> watch::Receiver<u64>,
    ) {
        self.used.notified().await;
        let mut changes = subscribe();
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            self.latest(&load);
        }
        let mut state = self.lock();
        state.has_stopped = true;
        state.watchers.clear();
    }

    /// Subscribes to the changes of `scope` that later views show.
    pub(crate) fn watch(&self, scope: Scope) -> Watcher<'_> {
        let mut state = self.lock();
        let changes =
            (!state.has_stopped).then(|| state.watchers.entry(scope).or_default().subscribe());
        Watcher {
            views: self,
            scope,
            changes,
        }
    }

    #[cfg(test)]
    pub(in crate::daemon) fn watchers(&self) -> usize {
        self.lock()
            .watchers
            .values()
            .map(watch::Sender::receiver_count)
            .sum()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Watcher<'_> {
    /// Waits until the scope changes or the catalog becomes unavailable. Returns `false` once the
    /// node has stopped.
    pub(crate) async fn changed(&mut self) -> bool {
        match &mut self.changes {
            Some(changes) => changes.changed().await.is_ok(),
            None => false,
        }
    }
}

impl Drop for Watcher<'_> {
    fn drop(&mut self) {
        self.changes = None;
        let watchers = &mut self.views.lock().watchers;
        if watchers
            .get(&self.scope)
            .is_some_and(watch::Sender::is_closed)
        {
            watchers.remove(&self.scope);
        }
    }
}

impl View {
    /// Every member with its tags and services.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&MemberView, &Tags, &PackedServices)> {
        let members = self.snapshot.members.iter().zip(&self.directory.rows);
        members.map(|(member, row)| (member, &row.tags, &*row.services))
    }

    /// An index since which `scope` has not changed. It increases with every change of the scope.
    pub(crate) fn index(&self, scope: Scope) -> u64 {
        self.directory.index(scope)
    }
}

/// Whether the node can be expected to know the whole cluster.
pub(super) fn is_complete(snapshot: &Snapshot) -> bool {
    snapshot.node.readiness == Readiness::Ready && !snapshot.node.returning
}
