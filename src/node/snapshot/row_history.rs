//! Tells the readers of snapshots which rows have changed, so that they need not compare them all.
//!
//! A *row* is one member's entry in `Snapshot::members`. The *publisher* is the part of the node that makes snapshots.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use super::Snapshot;

/// The number of snapshots by which a reader can fall behind before it must read every row.
const SNAPSHOTS_MAX: usize = 64;

/// Identifies a snapshot by its index and its time. The index alone would not do, because it counts only some kinds
/// of change. The snapshot itself is not held, because the publisher reuses its rows once nobody refers to it.
type SnapshotId = (u64, Instant);

/// A snapshot, and the positions of the rows in which it differs from the one before.
struct Step {
    id: SnapshotId,
    replaced: Vec<usize>,
}

/// The latest consecutive snapshots that list the same members. Only the publisher adds to it.
#[derive(Clone, Default)]
pub(crate) struct RowHistory(Arc<Mutex<VecDeque<Step>>>);

/// One reader's position in a [`RowHistory`].
#[derive(Default)]
pub(crate) struct RowCursor {
    history: RowHistory,
    last: Option<SnapshotId>,
}

fn id_of(snapshot: &Snapshot) -> SnapshotId {
    (snapshot.index, snapshot.made)
}

impl RowHistory {
    /// Records `snapshot` before it is published. `replaced` is `None` if any row may have changed.
    pub(in crate::node) fn record(&self, snapshot: &Snapshot, replaced: Option<Vec<usize>>) {
        let mut steps = self.lock();
        if replaced.is_none() {
            steps.clear();
        } else if steps.len() == SNAPSHOTS_MAX {
            steps.pop_front();
        }
        steps.push_back(Step {
            id: id_of(snapshot),
            replaced: replaced.unwrap_or_default(),
        });
    }

    /// A cursor that has seen no snapshot.
    pub(crate) fn cursor(&self) -> RowCursor {
        RowCursor {
            history: self.clone(),
            last: None,
        }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Step>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RowCursor {
    /// Moves on to `snapshot`, and returns the positions of the rows that were replaced on the way.
    /// After `None`, any row may have been replaced, added or removed.
    pub(crate) fn advance(&mut self, snapshot: &Snapshot) -> Option<BTreeSet<usize>> {
        let last = self.last.replace(id_of(snapshot))?;
        let steps = self.history.lock();
        let to = steps.iter().rposition(|step| step.id == id_of(snapshot))?;
        let from = steps.range(..=to).rposition(|step| step.id == last)?;
        // The reader has already seen the changes of the step `from`.
        let passed = steps.range(from..=to).skip(1);
        Some(passed.flat_map(|step| &step.replaced).copied().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::snapshot::tests::empty;

    #[test]
    fn a_cursor_gets_the_rows_that_it_passes_or_must_read_all() {
        let (history, mut indexes) = (RowHistory::default(), 0..);
        let mut publish = |replaced| {
            let snapshot = Snapshot {
                index: indexes.next().unwrap(),
                ..empty()
            };
            history.record(&snapshot, replaced);
            snapshot
        };
        let mut cursor = history.cursor();
        assert_eq!(cursor.advance(&publish(Some(vec![1]))), None);
        let [_, second, third] = [2, 3, 4].map(|row| publish(Some(vec![row])));
        assert_eq!(cursor.advance(&second), Some([2, 3].into()));
        assert_eq!(cursor.advance(&second), Some([].into()));
        assert_eq!(cursor.advance(&third), Some([4].into()));
        assert_eq!(cursor.advance(&second), None, "an earlier snapshot");
        publish(None);
        assert_eq!(cursor.advance(&publish(Some(vec![5]))), None);
        let [.., last] = [6; SNAPSHOTS_MAX].map(|row| publish(Some(vec![row])));
        assert_eq!(cursor.advance(&last), None, "too far behind");
    }
}
