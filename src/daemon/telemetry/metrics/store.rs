//! Measurements that the store reports.

use std::time::Duration;

use metrics::histogram;

use super::{Metrics, STORE_COMMIT, STORE_WORK, set_calls};

impl Metrics {
    /// Records the numbers of pending and parked deliveries.
    pub(in crate::daemon) fn measured_calls(&self, calls: (u64, u64)) {
        self.recording(|| set_calls(calls));
    }

    /// Records the statement time and commit time of a transaction.
    pub(in crate::daemon) fn committed(&self, work: Duration, commit: Duration) {
        self.recording(|| {
            histogram!(STORE_WORK).record(work);
            histogram!(STORE_COMMIT).record(commit);
        });
    }
}
