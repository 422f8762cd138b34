//! Blocking queries of the catalog.

use std::sync::Arc;

use tokio::sync::watch;

use super::{Topic, View, Views};
use crate::node::{InterestGuard, Node};

/// A subscription to the changes of one topic.
pub(crate) struct Watcher<'a> {
    views: &'a Views,
    topic: Topic,
    _interest: InterestGuard<'a>,
    /// `None` if the node had already stopped.
    changes: Option<watch::Receiver<()>>,
}

impl Views {
    /// Applies the changes from the first use of the directory until the node stops. This wakes
    /// the watchers, and releases outdated metadata.
    pub(crate) async fn follow(self: Arc<Self>, node: Node) {
        self.used.notified().await;
        let mut changes = self.interests.changes();
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            self.latest(&node);
        }
        Self::outlast(&node).await;

        let mut state = self.lock();
        state.has_stopped = true;
        state.watchers.clear();
    }

    /// Never returns if the node has stopped and its agent is about to exit. The agent may serve a little longer, and
    /// clients whose blocking queries ended at once would repeat them in a busy loop. The server ends those queries
    /// when it stops.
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

    /// Subscribes to the changes of `topic` that later views show. Load a view before waiting.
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
