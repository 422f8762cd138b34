//! Tracks whether anybody reads the sampled parts of the snapshot.
//!
//! Phi, round trips, heartbeats, laggards and explanations take time proportional to the cluster
//! size. The publisher refreshes them only while a [`SampleGuard`] exists.

use tokio::sync::watch;

/// Holds whether the latest snapshot has current samples. Each receiver is a reader.
#[derive(Clone, Default)]
pub(in crate::node) struct Sampling(watch::Sender<bool>);

/// Keeps the sampled values in a node's snapshots current until it is dropped.
#[derive(Debug)]
pub struct SampleGuard(watch::Receiver<bool>);

impl Sampling {
    pub(in crate::node) fn guard(&self) -> SampleGuard {
        SampleGuard(self.0.subscribe())
    }

    /// Whether a reader is waiting for samples.
    pub(super) fn is_awaited(&self) -> bool {
        self.0.receiver_count() > 0 && !*self.0.borrow()
    }

    /// Decides whether the next snapshot gets samples.
    pub(super) fn begin(&self) -> bool {
        let mut wanted = false;
        // Decide under the lock, so that a new reader is either counted or made to wait.
        self.0.send_if_modified(|current| {
            wanted = self.0.receiver_count() > 0;
            *current &= wanted;
            false
        });
        wanted
    }

    /// Reports that a snapshot with samples has been published.
    pub(super) fn finish(&self) {
        self.0.send_replace(true);
    }
}

impl SampleGuard {
    pub(in crate::node) fn is_current(&self) -> bool {
        *self.0.borrow()
    }

    pub(in crate::node) async fn until_current(&mut self) {
        // The caller's node handle keeps the channel open.
        let _ = self.0.wait_for(|&current| current).await;
    }
}
