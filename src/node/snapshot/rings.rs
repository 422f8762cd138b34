//! Keeps the consistent-hash rings that assign keys to members up to date. A member's ring entry is computed again
//! only when its metadata has changed, because that may require decoding its services.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use arc_swap::ArcSwap;

use super::row_history::{RowCursor, RowHistory};
use super::selection::Selection;
use super::{MemberView, Snapshot};
use crate::member::ring::{Ring, RingMember};
use crate::member::{Metadata, NodeName};

/// The number of selections whose rings are kept.
const RINGS_MAX: usize = 16;

/// The [ring](Snapshot::ring) of one selection.
pub(in crate::node) struct RingTracker {
    selection: Selection,
    cursor: RowCursor,
    /// One for each member of the last snapshot, in the same order, which is by name.
    rows: Vec<Row>,
    ring: Ring,
}

#[derive(Clone)]
struct Row {
    name: NodeName,
    /// The metadata from which `entry` was made, kept only to compare pointers. It is empty for an absent member.
    source: Weak<Metadata>,
    /// `None` if the member is not on this ring.
    entry: Option<RingMember>,
}

impl RingTracker {
    pub(in crate::node) fn new(selection: &Selection, history: &RowHistory) -> Self {
        RingTracker {
            selection: selection.clone(),
            cursor: history.cursor(),
            rows: Vec::new(),
            ring: Ring::default(),
        }
    }

    /// Moves on to `snapshot`, and returns its ring.
    pub(in crate::node) fn advance(&mut self, snapshot: &Snapshot) -> Ring {
        // A node that does not know its peers yet would claim every key.
        if !snapshot.knows_owners() {
            return Ring::default();
        }
        let mut has_changed = false;
        // The cursor knows which rows have changed, unless members were added or removed, or this tracker is far
        // behind.
        if let Some(replaced) = self.cursor.advance(snapshot) {
            for at in replaced {
                let row = self.row(snapshot, &snapshot.members[at]);
                has_changed |= row.entry != self.rows[at].entry;
                self.rows[at] = row;
            }
        } else {
            let rows = Vec::from_iter(
                snapshot
                    .members
                    .iter()
                    .map(|member| self.row(snapshot, member)),
            );
            has_changed = !entries(&rows).eq(entries(&self.rows));
            self.rows = rows;
        }
        if has_changed {
            self.ring = Ring::new(entries(&self.rows).cloned());
        }
        self.ring.clone()
    }

    /// The row of `member`. The previous one is reused if it was made from the same metadata.
    fn row(&self, snapshot: &Snapshot, member: &MemberView) -> Row {
        let metadata = if member.is_present() {
            member.metadata.as_ref()
        } else {
            None
        };
        let source = metadata.map(Arc::downgrade).unwrap_or_default();
        match self.rows.binary_search_by(|row| row.name.cmp(&member.name)) {
            Ok(at) if self.rows[at].source.ptr_eq(&source) => self.rows[at].clone(),
            _ => Row {
                name: member.name.clone(),
                source,
                entry: snapshot.ring_member(member, &self.selection),
            },
        }
    }
}

fn entries(rows: &[Row]) -> impl Iterator<Item = &RingMember> {
    rows.iter().filter_map(|row| row.entry.as_ref())
}

/// The trackers of the selections that were last asked for, most recent first.
#[derive(Clone, Default)]
pub(in crate::node) struct RingCache(Arc<Mutex<VecDeque<(Selection, SharedTracker)>>>);

type SharedTracker = Arc<Mutex<RingTracker>>;

impl RingCache {
    /// The ring of the `latest` snapshot. Concurrent callers with one selection share the work.
    pub(in crate::node) fn ring(
        &self,
        selection: &Selection,
        latest: &ArcSwap<Snapshot>,
        history: &RowHistory,
    ) -> Ring {
        let tracker = self.tracker(selection, history);
        let mut tracker = tracker.lock().unwrap_or_else(PoisonError::into_inner);
        // The snapshot is loaded under the lock, so the tracker never goes back to an older one.
        tracker.advance(&latest.load())
    }

    fn tracker(&self, selection: &Selection, history: &RowHistory) -> SharedTracker {
        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = recent.iter().position(|(key, _)| key == selection);
        let (key, tracker) = known.and_then(|at| recent.remove(at)).unwrap_or_else(|| {
            let tracker = RingTracker::new(selection, history);
            (selection.clone(), Arc::new(Mutex::new(tracker)))
        });
        recent.truncate(RINGS_MAX - 1);
        recent.push_front((key, Arc::clone(&tracker)));
        tracker
    }
}
