//! Shows built snapshots to the readers of a node, for states that real nodes cannot cheaply reach.

use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::sync::watch;

use crate::member::Generation;
use crate::node::{EventLog, Node, Snapshot};

/// Takes the place of a node's publisher.
pub(super) struct Stage {
    pub(super) slot: Arc<ArcSwap<Snapshot>>,
    changes: watch::Sender<u64>,
    catalog: watch::Sender<u64>,
}

impl Stage {
    /// Returns a handle that shows `snapshot` and an empty log. Its requests still go to `node`.
    pub(super) fn new(node: Node, snapshot: Snapshot) -> (Stage, Node) {
        let stage = Stage {
            changes: watch::Sender::new(snapshot.index),
            catalog: watch::Sender::new(snapshot.index),
            slot: Arc::new(ArcSwap::from_pointee(snapshot)),
        };
        let staged = node.showing(
            Arc::clone(&stage.slot),
            stage.changes.subscribe(),
            stage.catalog.subscribe(),
            EventLog::new(Generation(0), Vec::new(), None),
        );
        (stage, staged)
    }

    /// Publishes an edited snapshot, and wakes all watchers.
    pub(super) fn change(&self, edit: impl FnOnce(&mut Snapshot)) {
        let mut next = Snapshot::clone(&self.slot.load());
        edit(&mut next);
        let index = next.index;

        self.slot.store(Arc::new(next));
        self.changes.send_replace(index);
        self.catalog.send_replace(index);
    }

    /// The number of handles, plus that of the readers that watch the index.
    pub(super) fn receivers(&self) -> usize {
        self.changes.receiver_count()
    }
}
