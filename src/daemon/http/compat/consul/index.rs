//! Converts between the table's index and `X-Consul-Index`.
//!
//! Lua prints a number with at most 14 digits, and the table's index has 16. Both count the changes
//! since the start of the node's range, and Consul's range starts at a hundredth of the table's. It
//! therefore also differs between nodes, and grows with each restart.

use crate::node::{Snapshot, index_base};

/// Brings 2^53 below 10^14.
const SCALE: u64 = 100;

/// The start of the table's range in one generation of this node.
#[derive(Clone, Copy)]
pub(super) struct IndexRange(u64);

impl IndexRange {
    pub(super) fn of(snapshot: &Snapshot) -> Self {
        let own = snapshot.member(snapshot.local.as_str());
        let base = own.map(|own| index_base(&own.name, own.generation));
        IndexRange(base.filter(|&base| base <= snapshot.index).unwrap_or(0))
    }

    /// The range for a result at `index`, if the generation may have changed during its request.
    pub(super) fn or_later(self, later: Self, index: u64) -> Self {
        if index >= later.0 { later } else { self }
    }

    /// Clients treat 0 as "no index", so the result is at least 1.
    pub(super) fn to_consul(self, index: u64) -> u64 {
        (self.0 / SCALE + index.saturating_sub(self.0)).max(1)
    }

    /// Returns 0 for an index before the range.
    pub(super) fn to_table(self, index: u64) -> u64 {
        let changes = index.checked_sub(self.0 / SCALE);
        changes.map_or(0, |changes| self.0.saturating_add(changes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_have_14_digits_and_grow_across_generations() {
        let (old, new) = (IndexRange((1 << 53) - (1 << 20)), IndexRange(1 << 53));
        let given = old.or_later(new, old.0 + 7).to_consul(old.0 + 7);
        assert_eq!((old.to_table(given), new.to_table(given)), (old.0 + 7, 0));
        // A result from the earlier generation gets an index on which the next query blocks.
        assert_eq!(new.to_table(new.to_consul(old.0 + 7)), new.0);
        let last = old.or_later(new, new.0).to_consul(new.0 + (1 << 40));
        assert!(given < new.to_consul(0) && last < 10_u64.pow(14));
    }
}
