//! The rule of nearby lookups, which every discovery interface shares.
//!
//! A lookup tries the asking member's zone, then its region, and skips a level whose tag that member lacks. An
//! instance is in its member's zone, even if its address is a `.service` name that resolves to every site. All DNS
//! record types describe the same instances.
//!
//! A blocking query wakes when its answer changes, also through a changed tag of this node or of an instance's
//! member. It sleeps through changes in zones that it does not use.

use std::num::NonZeroUsize;

use super::Distance;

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

    /// Keeps the `instances` of the zone if they are enough, or else those of the region, or else all.
    /// Pass those of one service that receive traffic, after all other filters. An instance of weight 0 does
    /// not count, because a proxy sends it nothing.
    pub(crate) fn narrow<T>(
        self,
        instances: &mut Vec<T>,
        distance: impl Fn(&T) -> Distance,
        weight: impl Fn(&T) -> u16,
    ) {
        let has_enough = |limit: &Distance| {
            let mut within = instances
                .iter()
                .filter(|it| distance(it) <= *limit && weight(it) > 0);
            within.nth(self.minimum.get() - 1).is_some()
        };
        let limits = [Distance::SameZone, Distance::SameRegion];
        if let Some(limit) = limits.into_iter().find(has_enough) {
            instances.retain(|it| distance(it) <= limit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Distance::{Remote, SameRegion, SameZone};
    use super::*;

    #[test]
    fn a_lookup_widens_by_whole_steps_until_it_has_enough() {
        let all = [Remote, SameZone, SameRegion, SameZone, SameRegion];
        for (instances, minimum, expected) in [
            (&all[..], 1, &[SameZone, SameZone][..]),
            (&all, 2, &[SameZone, SameZone]),
            (&all, 3, &all[1..]),
            (&all, 4, &all[1..]),
            (&all, 5, &all),
            (&all, usize::MAX, &all),
            (&[Remote, SameRegion], 1, &[SameRegion]),
            (&[Remote], 1, &[Remote]),
            (&[], 1, &[]),
        ] {
            let (mut found, minimum) = (instances.to_vec(), minimum.try_into().unwrap());
            Nearby { minimum }.narrow(&mut found, |it| *it, |_| 1);
            assert_eq!(found, expected, "{minimum} of {instances:?}");
        }
    }
}
