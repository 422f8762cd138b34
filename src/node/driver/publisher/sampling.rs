//! Tracks whether anybody reads the sampled parts of the snapshot.
//!
//! *Samples* are the values that drift while the member table stays the same: phi, round-trip times, heartbeats, the
//! members that lag behind, and the evidence for verdicts. Reading them takes time proportional to the size of the
//! cluster, so the publisher does so only while a [`SampleGuard`] exists.

use tokio::sync::watch;

#[derive(Clone, Default)]
pub(in crate::node) struct Sampling {
    /// Holds whether the latest snapshot has current samples. Each receiver is a reader.
    current: watch::Sender<bool>,
    #[cfg(test)]
    requests: watch::Sender<usize>,
}

/// Keeps the sampled values in a node's snapshots current until it is dropped.
#[derive(Debug)]
pub struct SampleGuard(watch::Receiver<bool>);

impl Sampling {
    pub(in crate::node) fn guard(&self) -> SampleGuard {
        #[cfg(test)]
        self.requests.send_modify(|count| *count += 1);
        SampleGuard(self.current.subscribe())
    }

    /// The number of guards given out since the last call.
    #[cfg(all(test, feature = "daemon"))]
    pub(in crate::node) fn take_requests(&self) -> usize {
        self.requests.send_replace(0)
    }

    /// Whether a reader is waiting for samples.
    pub(super) fn is_awaited(&self) -> bool {
        self.current.receiver_count() > 0 && !*self.current.borrow()
    }

    /// Returns whether the next snapshot gets samples, which it does if there is a reader. Otherwise the samples are
    /// marked as outdated.
    pub(super) fn begin(&self) -> bool {
        let mut wanted = false;
        // Decide under the lock, so that a new reader is either counted or made to wait.
        self.current.send_if_modified(|current| {
            wanted = self.current.receiver_count() > 0;
            *current &= wanted;
            // No reader waits for the samples to become outdated, so none is notified.
            false
        });
        wanted
    }

    /// Reports that a snapshot with samples has been published.
    pub(super) fn finish(&self) {
        self.current.send_replace(true);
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
