//! Decides when to verify that a batch of changes has spread.
//!
//! After many changes, gossip is more likely to have missed a member. The node then *checks*: it pings a random member
//! to compare the fingerprints of their tables, and repeats that until one is equal.

/// The number of changes that form a batch. Fewer are left to the comparisons of the regular probes.
const BATCH: u64 = 8;
/// The maximum number of checks per batch, so that a lasting difference does not cause endless pings.
const CHECKS_MAX: u8 = 5;

/// Counts changes and the checks that follow them.
#[derive(Clone, Debug, Default)]
pub struct BatchCheck {
    revision: u64,
    changes: u64,
    checks: u8,
}

impl BatchCheck {
    /// Records the table's `revision`, which counts its changes. Returns whether a batch awaits its checks.
    pub fn count(&mut self, revision: u64) -> bool {
        let new_changes = revision.saturating_sub(self.revision);
        self.changes = self.changes.saturating_add(new_changes);
        self.revision = revision;
        self.changes >= BATCH
    }

    /// Records a check. Returns whether another may follow.
    pub fn checked(&mut self) -> bool {
        self.checks += 1;
        let more = self.checks < CHECKS_MAX;
        if !more {
            self.end_batch();
        }
        more
    }

    /// Ends the checks after equal fingerprints, and returns whether any had started. Before the
    /// first check, the batch may still be spreading.
    pub fn is_over(&mut self) -> bool {
        let begun = self.checks > 0;
        if begun {
            self.end_batch();
        }
        begun
    }

    fn end_batch(&mut self) {
        self.changes = 0;
        self.checks = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_batches_are_checked_and_checks_are_bounded() {
        let mut settle = BatchCheck::default();
        assert!(!settle.count(7));
        assert!(settle.count(8) && !settle.is_over(), "not begun");
        let looks = 1 + (0..100).take_while(|_| settle.checked()).count();
        assert_eq!(looks, usize::from(CHECKS_MAX));
        assert!(!settle.count(15));
    }

    #[test]
    fn equal_tables_end_the_checks() {
        let mut settle = BatchCheck::default();
        settle.count(100);
        settle.checked();
        assert!(settle.is_over() && !settle.count(107) && settle.count(108));
    }
}
