//! The coordinates that a node knows, as callers see them.

use std::sync::Arc;
use std::time::Duration;

use crate::member::{Coordinate, NameHash, NodeName};
use crate::util::sorted::SortedMap;

/// The members' network coordinates at one point in time. Cheap to clone.
#[derive(Clone, Default, Debug)]
pub struct Coordinates(Arc<SortedMap<NameHash, Coordinate>>);

impl Coordinates {
    /// The latest known coordinate of `member`.
    #[must_use]
    #[doc(hidden)]
    pub fn get(&self, member: &NodeName) -> Option<Coordinate> {
        self.by_hash(member.hash())
    }

    /// The predicted round-trip time between two members, if both have a coordinate. It is zero
    /// from a member to itself.
    #[must_use]
    pub fn rtt(&self, from: &NodeName, to: &NodeName) -> Option<Duration> {
        if from.hash() == to.hash() {
            return Some(Duration::ZERO);
        }
        Some(self.get(from)?.rtt(&self.get(to)?))
    }

    /// Sorts `items` by the predicted round-trip time from the member `from`. That member comes
    /// first, and members without a coordinate come last. The sort is stable.
    pub fn sort_nearest<T>(
        &self,
        from: &NodeName,
        items: &mut [T],
        name: impl Fn(&T) -> &NodeName,
    ) {
        items.sort_by_cached_key(|item| {
            let to = name(item);
            (
                to.hash() != from.hash(),
                self.rtt(from, to).unwrap_or(Duration::MAX),
            )
        });
    }

    pub(super) fn by_hash(&self, member: NameHash) -> Option<Coordinate> {
        self.0.get(&member).copied()
    }

    pub(super) fn entries_mut(&mut self) -> &mut SortedMap<NameHash, Coordinate> {
        Arc::make_mut(&mut self.0)
    }
}
