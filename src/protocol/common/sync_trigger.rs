//! Decides when a mismatch of fingerprints, the hashes of two nodes' tables, starts a *sync*: an exchange of the
//! records that differ. That is rare, because pushes usually deliver every change. A table is *quiet* if it has not
//! changed for a moment.

use std::time::Duration;

use crate::member::NameHash;
use crate::time::{Instant, doubled};

/// Consecutive mismatches required while tables keep changing.
const MISMATCHES_MIN: u32 = 3;
/// The minimum time between syncs.
const SPACING: Duration = Duration::from_millis(100);
/// Consecutive syncs without effect before backing off.
const FRUITLESS_MAX: u32 = 4;
/// The first and the longest backoff.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(8);

/// The result of comparing an ack's fingerprint with the local one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Comparison {
    /// The tables are equal.
    Equal,
    /// The tables differ, but one changed recently, so an update may be in flight.
    Unsettled,
    /// The tables differ although both are quiet, so an update was missed.
    Missed,
}

/// Starts a sync at once if both tables are quiet, and otherwise after `mismatch_timeout`.
#[derive(Clone, Debug)]
pub struct SyncTrigger {
    /// A sync that moved many records is repeated, because more may have arrived meanwhile. This holds the peer for
    /// the next repetition, and the number that may follow it.
    pub follow_up: Option<(NameHash, u8)>,
    mismatch_timeout: Duration,
    differing_since: Option<Instant>,
    /// The number of consecutive mismatches, the first of which was at `differing_since`.
    differing: u32,
    running: bool,
    not_before: Instant,
    /// The number of consecutive syncs that transferred nothing.
    fruitless: u32,
}

impl SyncTrigger {
    #[must_use]
    pub fn new(mismatch_timeout: Duration) -> Self {
        SyncTrigger {
            follow_up: None,
            mismatch_timeout,
            differing_since: None,
            differing: 0,
            running: false,
            not_before: Instant::ORIGIN,
            fruitless: 0,
        }
    }

    /// Records a comparison. Returns whether to start a sync.
    pub fn compared(&mut self, now: Instant, comparison: Comparison) -> bool {
        if comparison == Comparison::Equal {
            self.differing_since = None;
            self.differing = 0;
            return false;
        }
        self.differing += 1;
        let since = *self.differing_since.get_or_insert(now);
        let lasting = self.differing >= MISMATCHES_MIN && now.since(since) >= self.mismatch_timeout;
        let start = !self.running
            && now >= self.not_before
            && (comparison == Comparison::Missed || lasting);
        self.running |= start;
        start
    }

    /// Starts a sync unconditionally. Returns `false` if one is running.
    pub fn begin(&mut self) -> bool {
        let start = !self.running;
        self.running = true;
        start
    }

    /// Whether the last comparison found a difference.
    #[must_use]
    pub fn differs(&self) -> bool {
        self.differing > 0
    }

    /// Records the end of a sync that transferred `moved` records.
    pub fn ended(&mut self, now: Instant, moved: usize) {
        self.running = false;
        self.fruitless = if moved == 0 { self.fruitless + 1 } else { 0 };
        // When two nodes start a sync at once, the slower one finds nothing. That is normal, so only a series of
        // fruitless syncs causes a backoff.
        let spacing = match self.fruitless.checked_sub(FRUITLESS_MAX) {
            Some(excess) => doubled(BACKOFF_MIN, excess, BACKOFF_MAX),
            None => SPACING,
        };
        self.not_before = now + spacing;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_missed_update_starts_one_sync_immediately() {
        let mut repair = SyncTrigger::new(2000 * MS);
        let now = Instant::ORIGIN + 1000 * MS;
        assert!(!repair.compared(now, Comparison::Equal));
        assert!(repair.compared(now, Comparison::Missed));
        assert!(!repair.compared(now, Comparison::Missed), "one at a time");
        repair.ended(now, 5);
        assert!(!repair.compared(now + 99 * MS, Comparison::Missed));
        assert!(repair.compared(now + 100 * MS, Comparison::Missed));
    }

    #[test]
    fn under_steady_change_a_difference_must_last() {
        let mut repair = SyncTrigger::new(2000 * MS);
        let now = Instant::ORIGIN + 1000 * MS;
        assert!(!repair.compared(now, Comparison::Unsettled));
        assert!(!repair.compared(now + 1999 * MS, Comparison::Unsettled));
        assert!(repair.compared(now + 2000 * MS, Comparison::Unsettled));
    }

    /// The loser of two racing syncs must not back off while records are still missing.
    #[test]
    fn only_repeated_empty_syncs_back_off() {
        let mut repair = SyncTrigger::new(2000 * MS);
        let mut now = Instant::ORIGIN + 1000 * MS;
        let mut waits = Vec::new();
        for _ in 0..9 {
            assert!(repair.compared(now, Comparison::Missed));
            repair.ended(now, 0);
            waits.push(repair.not_before.since(now).as_millis());
            now = repair.not_before;
        }
        assert_eq!(waits, [100, 100, 100, 1000, 2000, 4000, 8000, 8000, 8000]);
    }
}
