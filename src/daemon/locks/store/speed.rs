//! Times the store's commits, so that a leader with a slow disk can resign before leases are lost.

use std::time::Duration;

use tokio::time::Instant;

use crate::daemon::locks::message::DiskSpeed;

/// A commit that takes this long is slow. That is a whole Raft heartbeat or more.
const SLOW_COMMIT: Duration = Duration::from_millis(500);
/// A disk is slow once consecutive slow commits have taken this long in total, so that one hiccup does not count.
const SLOW_TOTAL: Duration = Duration::from_millis(1500);
/// How long a slow disk may be idle before it is measured again.
const RETEST_INTERVAL: Duration = Duration::from_secs(3);

/// Follows transactions that run one at a time.
pub(super) struct CommitTimer {
    pending: usize,
    /// When the current transaction began, or else when the last one ended.
    since: Instant,
    /// The duration of the last commit.
    latest: Duration,
    /// The total duration of the slow commits since the last fast one.
    slow_total: Duration,
}

impl CommitTimer {
    pub(super) fn new() -> Self {
        CommitTimer {
            pending: 0,
            since: Instant::now(),
            latest: Duration::ZERO,
            slow_total: Duration::ZERO,
        }
    }

    pub(super) fn submit(&mut self) {
        if self.pending == 0 {
            self.since = Instant::now();
        }
        self.pending += 1;
    }

    /// A transaction that has only read says nothing about syncs.
    pub(super) fn finish(&mut self, has_written: bool) {
        if has_written {
            self.latest = self.since.elapsed();
            self.slow_total = if self.latest >= SLOW_COMMIT {
                self.slow_total + self.latest
            } else {
                Duration::ZERO
            };
        }
        self.pending -= 1;
        self.since = Instant::now();
    }

    pub(super) fn speed(&self) -> DiskSpeed {
        // A transaction that is still running counts as soon as it is slow, because it may never end.
        let current = Some(self.since.elapsed())
            .filter(|elapsed| self.pending > 0 && *elapsed >= SLOW_COMMIT)
            .unwrap_or_default();
        DiskSpeed {
            commit: self.latest.max(current),
            is_slow: self.slow_total + current >= SLOW_TOTAL,
        }
    }

    pub(super) fn needs_retest(&self) -> bool {
        self.pending == 0 && self.speed().is_slow && self.since.elapsed() >= RETEST_INTERVAL
    }
}
