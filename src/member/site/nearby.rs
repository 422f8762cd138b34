//! The rule of nearby lookups, which every discovery interface shares.
//!
//! A lookup tries the asking member's zone, then its region, and skips a level whose tag that member lacks. An
//! instance is in its member's zone, even if its address is a `.service` name that resolves to every site. All DNS
//! record types describe the same instances.
//!
//! A blocking query wakes when its answer changes, also through a changed tag of this node or of an instance's
//! member. It sleeps through changes in zones that it does not use.

use std::num::NonZeroUsize;

use crate::member::Distance;

/// A lookup that prefers the asking member's zone, and then its region.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Nearby {
    /// The number of instances that a zone or a region needs in order to be used alone.
    pub(crate) minimum: NonZeroUsize,
}

impl Nearby {
    /// One instance is enough.
    pub(crate) const ANY: Nearby = Nearby {
        minimum: NonZeroUsize::MIN,
    };

    /// The greatest distance that a lookup uses: the zone if its `instances` are enough, or else the region, or else
    /// any. Each has a distance and a weight. One of weight 0 does not count, because a proxy sends it nothing.
    pub(crate) fn limit(
        self,
        instances: impl Iterator<Item = (Distance, u16)> + Clone,
    ) -> Distance {
        let has_enough = |limit: &Distance| {
            let mut within = instances
                .clone()
                .filter(|&(distance, weight)| distance <= *limit && weight > 0);
            within.nth(self.minimum.get() - 1).is_some()
        };
        let mut limits = [Distance::SameZone, Distance::SameRegion].into_iter();
        limits.find(has_enough).unwrap_or(Distance::Remote)
    }
}
