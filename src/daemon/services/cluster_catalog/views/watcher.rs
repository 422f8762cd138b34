//! Blocking queries of the catalog. Each waits for a change of one *topic*, such as a service.
//!
//! The *directory* is the catalog's index of services, and a *view* is a snapshot of the members with its directory.

use std::sync::Arc;

use tokio::sync::watch;

use super::{Topic, View, Views};
use crate::node::{InterestGuard, Node};

/// A subscription to the changes of one topic.
pub(crate) struct Watcher<'a> {
    views: &'a Views,
    topic: Topic,
    /// Makes the node report the topic's changes promptly. It reports others late, in batches.
    _interest: InterestGuard<'a>,
    /// `None` if the node had already stopped.
    changes: Option<watch::Receiver<()>>,
}

impl Views {
    /// Keeps the directory up to date, from its first use until the node stops. Each update wakes the watchers of what
    /// has changed, and frees the outdated metadata that the directory held.
    pub(crate) async fn follow(self: Arc<Self>, node: Node) {
        self.used.notified().await;
        let mut changes = self.interests.changes();
        // The table may have changed since that first use.
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            self.latest(&node);
        }
        Self::outlast(&node).await;

        let mut state = self.lock();
        state.has_stopped = true;
        // Dropping the senders ends the waits.
        state.watchers.clear();
    }

    /// Returns at once, unless the node has stopped and its agent is about to exit. Then it never returns, which keeps
    /// the blocking queries waiting until the server ends them. The agent may serve a little longer, and clients whose
    /// queries ended at once would repeat them in a busy loop.
    pub(crate) async fn outlast(node: &Node) {
        if node.snapshot().authority.awaits_exit {
            std::future::pending().await
        }
    }

    /// Gives the clients that this agent's leave has woken the time to read the catalog again. Call it once the node
    /// has stopped. The wait ends a second after the last wake-up, or at `leave_timeout`.
    pub(crate) async fn await_rereads(&self, node: &Node) {
        const REREAD_TIME: std::time::Duration = std::time::Duration::from_secs(1);

        let Some(leave) = node.snapshot().authority.leave.clone() else {
            return;
        };
        // The last snapshot may not have been applied yet, and may wake further watchers.
        if !self.lock().watchers.is_empty() {
            self.latest(node);
        }

        let woken = self.lock().woken_at.filter(|&at| at >= leave.period.start);
        if let Some(woken) = woken {
            tokio::time::sleep_until((woken + REREAD_TIME).min(leave.period.end)).await;
        }
    }

    /// Subscribes to the changes of `topic` that later views show. Load a view after this call and before waiting,
    /// so that no change is missed in between.
    pub(crate) fn watch(&self, topic: Topic) -> Watcher<'_> {
        let mut state = self.lock();
        let changes =
            (!state.has_stopped).then(|| state.watchers.entry(topic).or_default().subscribe());
        Watcher {
            views: self,
            topic,
            _interest: self.interests.register(topic.interest()),
            changes,
        }
    }

    #[cfg(test)]
    pub(crate) fn watchers(&self) -> usize {
        self.lock()
            .watchers
            .values()
            .map(watch::Sender::receiver_count)
            .sum()
    }
}

impl Watcher<'_> {
    /// Waits until the topic changes or the catalog becomes unavailable. Returns `false` once the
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
        // The topic's last watcher removes its sender. That counts as closed only once this receiver is gone.
        self.changes = None;
        let watchers = &mut self.views.lock().watchers;
        if watchers
            .get(&self.topic)
            .is_some_and(watch::Sender::is_closed)
        {
            watchers.remove(&self.topic);
        }
    }
}

impl View {
    /// An index since which `topic` has not changed. It increases with every change of the topic.
    pub(crate) fn index(&self, topic: Topic) -> u64 {
        self.directory.index(topic)
    }
}
