//! Methods of [`Node`] that list the members and wait for changes.

use std::ops::Deref;
use std::sync::Arc;

use tokio::sync::watch;

use super::handle::Node;
use super::streams::subscription::Subscription;
use crate::member::Status;
use crate::node::error::Stopped;
use crate::node::snapshot::selection::Selection;
use crate::node::snapshot::{MemberView, Snapshot};

/// The members of one snapshot, sorted by name. Cheap to keep and to clone.
#[derive(Clone, Debug)]
pub struct Members(Arc<Snapshot>);

impl Deref for Members {
    type Target = [MemberView];

    fn deref(&self) -> &[MemberView] {
        &self.0.members
    }
}

/// # Listing members
impl Node {
    /// All members, including this node and those that are dead or have left. Never blocks.
    #[must_use]
    pub fn members(&self) -> Members {
        Members(self.snapshot())
    }

    /// The member of this name, ignoring case.
    #[must_use]
    pub fn member(&self, name: &str) -> Option<MemberView> {
        self.snapshot().member(name).cloned()
    }

    /// The alive members that match `selection`, sorted by name.
    #[must_use]
    pub fn alive(&self, selection: &Selection) -> Vec<MemberView> {
        self.snapshot().alive(selection).cloned().collect()
    }

    /// The alive members whose tag `key` has this `value`, sorted by name.
    #[must_use]
    pub fn alive_with_tag(&self, key: &str, value: &str) -> Vec<MemberView> {
        self.alive(&Selection::all().with_tag(key, value))
    }

    /// The latest snapshot. Never blocks.
    #[must_use]
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot.load_full()
    }
}

/// # Watching and waiting
impl Node {
    /// Subscribes to new events, starting with the current member table.
    #[must_use]
    pub fn subscribe(&self) -> Subscription {
        // Read the cursor before the table, so that a concurrent change is repeated, not lost.
        self.subscribe_after(self.events().head())
    }

    /// Resumes a subscription after a [`Subscription::cursor`]. Pass 0 for all retained events.
    #[must_use]
    pub fn subscribe_after(&self, cursor: u64) -> Subscription {
        let events = self.events().clone();
        Subscription::new(events, Arc::clone(&self.snapshot), self.changes(), cursor)
    }

    /// Returns the first snapshot with at least `count` alive members, including this node. Others
    /// count once this node has joined and has their metadata. Use `tokio::time::timeout` to limit
    /// the wait.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped, or stops.
    pub async fn wait_for(&self, count: usize) -> Result<Arc<Snapshot>, Stopped> {
        self.wait_until(|snapshot| {
            // This holds once the node has joined, and is no longer looking for its cluster's members.
            let has_joined = snapshot.knows_owners();
            let is_counted = |member: &&MemberView| {
                member.status == Status::Alive
                    && member.metadata.is_some()
                    && (member.local || has_joined)
            };
            snapshot.members.iter().filter(is_counted).count() >= count
        })
        .await
    }

    /// Returns the first snapshot that satisfies `condition`. Any part of a snapshot can be awaited;
    /// sampled values, such as phi, are refreshed once a second.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped, or stops.
    pub async fn wait_until(
        &self,
        mut condition: impl FnMut(&Snapshot) -> bool,
    ) -> Result<Arc<Snapshot>, Stopped> {
        let mut changes = self.published.clone();
        loop {
            // Mark as seen first, so that a later change wakes this task.
            changes.borrow_and_update();
            let snapshot = self.snapshot();
            if condition(&snapshot) {
                return Ok(snapshot);
            }
            changes.changed().await.map_err(|_| Stopped)?;
        }
    }

    /// Watches the snapshot index. `changed` also returns for a change of readiness, and returns
    /// `Err` once the node has stopped.
    ///
    /// To learn what has changed, use [`subscribe`](Self::subscribe).
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.clone()
    }
}
